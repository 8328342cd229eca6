//! Ends a link whose stream or snapshot this node cannot apply.
//!
//! A command that fails at the replica has succeeded at the primary, so their data would differ. Scripts are excepted, because
//! they fail on both sides. So are commands that a writable replica understands (`replica-read-only no`), because its own clients
//! change data, too. REPLICAOF ends the pause after a failure.

use crate::failed_effect::FailedEffect;
use crate::host::{Host, LogLevel};
use crate::node::Node;
use shoal_protocol::request::ProtocolError;
use shoal_state_machine::{Monotonic, Now};

/// The reason why a stream cannot be applied any further.
pub(super) enum Stop {
    Malformed(ProtocolError),
    Failed(FailedEffect),
    /// The append-only file cannot be written. See [`Node::is_stopped_by_disk`].
    Disk,
}

/// A pause before the next attempt to connect. A full synchronisation follows, so the pause protects the primary if the same
/// command fails again and again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pause {
    pub until: Monotonic,
    duration_ms: u64,
}

impl Pause {
    const FIRST_MS: u64 = 10_000;
    const LONGEST_MS: u64 = 320_000;

    /// The next pause takes twice as long as the last one.
    fn after(last: Option<Self>, now: Monotonic) -> Self {
        let duration_ms = last.map_or(Self::FIRST_MS, |last| (last.duration_ms * 2).min(Self::LONGEST_MS));
        Self { until: now.plus_ms(duration_ms), duration_ms }
    }
}

impl Node {
    /// Closes the link to the primary. The next synchronisation is a full one.
    pub(super) fn stop_applying(&mut self, now: Now, host: &mut dyn Host, stop: Stop) {
        match stop {
            Stop::Malformed(error) => {
                host.log(LogLevel::Warning, &format!("Protocol error from master: {error}"));
            }
            Stop::Failed(failure) => {
                let Some(upstream) = &mut self.replication.upstream else { return };
                let pause = Pause::after(upstream.pause, now.monotonic);
                upstream.pause = Some(pause);
                let text = format!(
                    "{failure} from the primary. The data would differ from now on, so the link is closed. A full \
                     synchronisation follows in {} seconds.",
                    pause.duration_ms / 1000
                );
                host.log(LogLevel::Warning, &text);
            }
            Stop::Disk => {
                let text = "This replica cannot write to its append-only file, so it has closed the link to its primary. It \
                            continues when it can write again, or with 'replica-ignore-disk-write-errors yes'.";
                host.log(LogLevel::Warning, text);
                return self.drop_link(now, host);
            }
        }
        self.replication.can_resume = false;
        self.drop_link(now, host);
    }

    /// Ends a transfer whose snapshot this node cannot store or load. Each attempt costs the primary a snapshot, so
    /// the attempts pause after the second such failure in a row.
    pub(super) fn reject_snapshot(&mut self, now: Now, host: &mut dyn Host, reason: &str) {
        self.fail_transfer(now, host, reason);
        let Some(upstream) = &mut self.replication.upstream else { return };
        if std::mem::replace(&mut upstream.has_rejected_snapshot, true) {
            let pause = Pause::after(upstream.pause, now.monotonic);
            upstream.pause = Some(pause);
            host.log(
                LogLevel::Warning,
                &format!("The next synchronisation follows in {} seconds.", pause.duration_ms / 1000),
            );
        }
    }

    /// Whether a failed append-only file keeps this replica from following its primary. `replica-ignore-disk-write-errors` allows
    /// it to continue.
    pub(super) fn is_stopped_by_disk(&self) -> bool {
        self.aof.write_error.is_some() && !self.core.config.replica_ignore_disk_write_errors
    }
}
