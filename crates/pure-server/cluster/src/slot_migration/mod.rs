//! Atomic slot migration. A primary gives slots with all their keys to another primary in one step.
//!
//! ```text
//!  source (Export)                                             target (Import)
//!   connecting … reading-establish-response  ── ESTABLISH ──▶  waiting-for-ack
//!   waiting-to-snapshot                ──────── ACK ────────▶  receiving-snapshot
//!   snapshotting                       ═════ snapshot ══════▶
//!   replicating                        ─── SNAPSHOT-EOF ────▶  its replicas have that,
//!                                                              a majority votes for it, then
//!   waiting-to-pause                   ◀─── REQUEST-PAUSE ───  waiting-for-paused
//!   failover-paused  (writes wait)     ══ changes, PAUSED ══▶  its replicas have everything, then
//!                                      ◀─ REQUEST-FAILOVER ──  failover-requested
//!   failover-granted (reads wait, too) ── FAILOVER-GRANTED ─▶  claims the slots, saves, informs all nodes
//!   success                            ◀── the cluster bus ──  success
//! ```
//!
//! The messages and the names of the states are those of Valkey 9. Source and target are state machines
//! without sockets and keys. The node that runs them carries out their outputs.
//!
//! **Why there is only one owner at a time.** Before the grant the target cannot take the slots, so after any
//! failure the source simply continues. After the grant the source does not serve the slots, and does not
//! claim them in the cluster. So the claim of the target counts, whatever the epochs of the two nodes are.
//! The source stays in this state until it *knows* the result, however long that takes. There are three
//! possible results. First, the source sees that the target owns the slots. Second, the target reports that
//! it has given up, over the link or as the answer on a new one. After that it cannot take the slots. Third,
//! a majority says that the target has failed, and no replica will replace it. Then the source takes an epoch
//! above the greatest one that the grant allowed for the claim. If the target has made a claim that no node
//! has received, this claim loses when the target returns.
//!
//! **Refused grants and claims.**
//!
//! - A primary grants nothing while a replica is about to replace it (CLUSTER FAILOVER, shutdown), or after
//!   it voted for such a replica. A manual failover starts only when earlier grants have ended.
//! - A primary grants nothing to a lost target. Such a target is a replica, or has failed and has no replica
//!   that can replace it.
//! - A primary with an open grant takes no new config epoch. A restart would forget the grant, and the node
//!   would claim the granted slots with the greater epoch. An import that needs a new epoch fails and can be
//!   retried.

mod export;
mod import;
#[cfg(test)]
mod tests;

pub use export::{Export, ExportInput, ExportOutput, ExportState, PauseLimits, SlotsOf};
pub use import::{Import, ImportInput, ImportOutput, ImportState};

use crate::NodeId;

/// The name of a job, which has 40 hexadecimal characters like the name of a node.
pub type JobName = NodeId;

/// The greatest value of [`PauseLimits::timeout_ms`].
/// The successor of a durable target relies on it, whatever its own settings.
pub const PAUSE_MAX_MS: u64 = 5000;
/// The maximum time that the target waits for its own replicas before the write pause.
/// After it the target gives up.
pub const REPLICA_CATCH_UP_MAX_MS: u64 = 30_000;
/// The maximum time that the target waits for its own replicas during the write pause.
/// After it the target gives up.
pub const REPLICA_WAIT_MAX_MS: u64 = 500;
/// The maximum time in which a majority of the primaries must agree on the epoch for the claim.
pub const AGREEMENT_MAX_MS: u64 = 10_000;
/// The interval at which each side reports that it is alive.
pub const ACK_INTERVAL_MS: u64 = 1000;
/// The interval at which the source asks the target for the result, if it has granted the slots and then lost
/// the link.
pub const ASK_INTERVAL_MS: u64 = 200;
/// The source allows a claim with an epoch up to this number above its own.
pub const EPOCHS_GRANTED: u64 = 64;

/// The error for a claim that can be repeated with another epoch.
/// The node has reached a greater epoch since the agreement.
pub const EPOCH_IS_OLD: &str = "This node has come to a greater epoch";

/// The messages between source and target on an established link. They are subcommands of CLUSTER SYNCSLOTS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkMessage {
    /// The sender is alive.
    Ack,
    /// The snapshot has ended; changes follow.
    SnapshotEof,
    /// The target has loaded the snapshot, and asks the source to stop writes soon.
    RequestPause,
    /// Writes have stopped, and the source has sent everything.
    Paused,
    /// The target has all data and asks for the slots.
    RequestFailover,
    /// The target may take the slots.
    FailoverGranted {
        /// The greatest epoch that the target may use for its claim.
        epoch_max: u64,
        /// The greatest epoch with which the source has claimed the slots.
        /// The epoch of the target must be greater.
        above: u64,
    },
    /// The target has given up and cannot take the slots any more.
    GaveUp,
}

/// The result of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The target owns the slots.
    Success,
    /// The slots still belong to the source, or to a third node.
    Failed,
    /// A user has cancelled the job. The slots still belong to the source.
    Cancelled,
}

impl Outcome {
    /// The word that Valkey shows.
    pub fn word(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}
