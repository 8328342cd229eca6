//! Threads that read requests and send replies, while the main thread runs commands (`io-threads`).
//!
//! ```text
//!            ┌───────────── I/O thread ─────────────┐        ┌───── main thread ─────┐
//! clients ─▶ │ read, find requests, send replies    │ ─────▶ │ run commands, commit  │
//!            └──────────────────────────────────────┘ ◀───── └───────────────────────┘
//!                                               connections
//! ```

mod crew;
mod give_way;
mod mailbox;
#[cfg(test)]
mod simulation;
mod visitors;
mod worker;

/// The locks of the queues. Their test uses others.
mod sync {
    pub use std::sync::{Mutex, MutexGuard};
}

pub(crate) use crew::{Crew, ThreadId};
pub(crate) use give_way::GiveWay;
