//! Transactions across shards: two-phase commit with ordered locks.
//! `docs/development/spanning.md` has the protocol.
//!
//! ```text
//!  command ─▶ Plan ─▶ calls ─▶ Attempt ── Message ──▶ Participant ── Record ──▶ the shard's stream
//!                                 ▲                       │
//!                                 └─────── Answer ────────┤
//!                              Recovery ◀─── orphans ─────┘
//! ```
//!
//! [`gather`] serves the questions for all shards that need no locks.
//!
//! The crate knows neither keys nor connections. Its owner carries the messages, and runs the commands.

mod attempt;
mod failure;
pub mod gather;
mod ledger;
mod message;
mod participant;
pub mod plans;
mod recovery;
mod reservations;
mod rule;
#[cfg(test)]
mod tests;
mod waiters;
mod words;

pub use attempt::{Attempt, Call, Owners, Peer, Progress, UNREACHABLE};
pub use failure::{CodedError, Failure};
pub use ledger::{Changes, Ledger, Record};
pub use message::{
    Answer, Connection, LockRequest, Memory, Message, Need, PartOf, SlotCommand, SpanId, StepKind, Verb,
    Wanted,
};
pub use participant::{ALIVE_MS, Branch, Commit, Participant, Refusal};
pub use recovery::{Recovery, Target};
pub use rule::Rule;
pub use words::Words;
