//! Polling, sockets and listeners for all programs with clients.
//!
//! ```text
//!             ┌────────────── one turn, see `shoal_server_core::run_turn` ─────────────┐
//! sockets ──▶ │ wait ─▶ Sockets::receive ─▶ the service works ─▶ Sockets::send ─▶ accept │ ──▶ sockets
//!             └────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! This crate makes no decisions. The service decides which requests may run, what is sent to each client,
//! and when a connection ends.

mod arrivals;
mod clock;
mod connection;
mod courtesy;
mod crash_view;
mod door;
mod error_text;
mod farewells;
mod io_threads;
mod links;
mod listener;
mod log;
mod marks;
mod named_links;
mod questions;
mod receive;
mod resolver;
mod secret_review;
mod send;
mod shared_listeners;
mod shares;
mod signals;
mod sockets;
mod source;
mod stopwatch;
mod tokens;
mod turn_time;

pub use clock::Clock;
pub use connection::{Stream, check_addresses};
pub use courtesy::Courtesy;
pub use crash_view::{CrashView, Describe, describe_crash};
pub use error_text::{error_text, trouble_kind};
pub use listener::{ListenError, Listeners};
pub use log::Log;
pub use marks::{mark_sockets, tcp_socket};
pub use questions::{Asker, Questions, ServerState, questions};
pub use resolver::{Resolved, Resolver};
pub use shared_listeners::SharedListeners;
pub use signals::{SignalRequests, Signals, TakeSignals};
pub use sockets::Sockets;
pub use source::connect;
pub use stopwatch::Stopwatch;
pub use tokens::{OwnTokens, PROGRAM_TOKENS, WAKER};
