//! The programs of the `shoal` binary, such as the server and the proxy, and the names that start them.

pub mod allocator;
pub mod certificates;
pub mod check;
pub mod links;
pub mod logging;
pub mod metrics;
pub mod process;
pub mod program;
pub mod proxy;
pub mod sentinel;
pub mod server;
mod slabs;
