//! Crash tests. The real server is killed under load at a random moment, and its data are compared afterwards.
//!
//! ```text
//!   load ──▶ server ──▶ disk:  the real one          kill -9; the page cache survives
//!     │                        RecordingDisk         kill -9; journal ──▶ what a power cut may leave ──▶ a directory
//!     │                        FaultyDisk            errors on demand
//!     ▼
//!   history ────────────────────────── compare ◀──── server, started again in what is left
//! ```
//!
//! Each client has its own keys and waits for every reply. After a crash, its keys must have the state after one of its
//! commands. That command must not be older than the last one that was safe.

pub mod faults;
pub mod faulty;
pub mod journal;
pub mod load;
pub mod model;
pub mod power;
pub mod recording;
pub mod run;
pub mod server;

pub use shoal_harness::Outcome;
