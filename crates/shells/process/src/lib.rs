//! The parts of a long-running process that the server, Sentinel and the proxy share.
//!
//! The startup code calls them in a fixed order. [`daemon::detach`] must run before the first thread starts.
//! [`title::prepare`] must run before any other code reads the environment.

pub mod allocator;
pub mod certificates;
pub mod crash;
pub mod daemon;
pub mod limits;
pub mod logging;
pub mod placement;
pub mod prepared;
pub mod program;
pub mod release;
pub mod supervisor;
pub mod title;
pub mod warnings;
