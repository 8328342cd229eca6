//! The blocking clients of the command line, the launcher, the tests and the tools.
//!
//! | name | job |
//! |---|---|
//! | [`Client`] | one connection |
//! | [`Deployment`] | requests that reach their primaries through failovers and moving slots |
//! | [`cluster_nodes`], [`primary_of_group`] | the questions for these primaries |
//! | [`Scan`] | the keys of one server |
//! | [`wait_for`] | waiting for a condition |

mod address;
mod client;
mod deployment;
mod error;
mod port_kind;
mod primaries;
mod scan;
mod stream;
mod tls;
mod wait;

pub use address::{Address, Timeouts};
pub use client::Client;
pub use deployment::{Answer, Batch, Deployment, Failure, Request, Servers, Trouble};
pub use error::{ClientError, io_error_text};
pub use port_kind::{answers_with_tls, answers_without_tls};
pub use primaries::{cluster_nodes, primary_of_group};
pub use scan::{Scan, read_scan_reply};
pub use shoal_tls::Refusal;
pub use stream::{Preferences, begin_connecting, prefer, sort_addresses};
pub use tls::{Encryption, secure, use_tls, uses_tls};
pub use wait::{Probe, TimedOut, Waiting, wait_for};
