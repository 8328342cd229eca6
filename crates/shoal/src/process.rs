//! Process management for the server: daemon, supervisor, title, limits, syslog and crash report.
//!
//! The startup code calls these functions in a fixed order. [`daemon::detach`] must run before the first thread starts.
//! [`title::prepare`] must run before any other code reads the environment.

pub mod crash;
pub mod daemon;
pub mod limits;
pub mod placement;
pub mod supervisor;
pub mod syslog;
pub mod title;
pub mod warnings;
