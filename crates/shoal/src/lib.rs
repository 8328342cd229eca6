//! The names and command lines that start the programs of the `shoal` binary, and the server process.

mod backup;
pub mod links;
mod sentinel;
pub mod server;
mod slabs;

pub use shoal_process::allocator::Jemalloc;
