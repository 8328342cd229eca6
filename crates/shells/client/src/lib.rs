//! One blocking client for the command line, the launcher, the tests and the tools.
//! Also has the map of slots for a client of a cluster, and one function that waits for a condition.

mod address;
mod client;
mod error;
mod port_kind;
mod stream;
mod tls;
mod wait;

pub use address::{Address, Timeouts};
pub use client::Client;
pub use error::{ClientError, io_error_text};
pub use port_kind::{answers_with_tls, answers_without_tls};
pub use shoal_tls::Refusal;
pub use shoal_routing::{SlotMap, redirection_in};
pub use stream::{Preferences, begin_connecting, prefer, sort_addresses};
pub use tls::{Encryption, secure, use_tls, uses_tls};
pub use wait::{Probe, TimedOut, Waiting, wait_for};
