//! The part of the stream that a primary keeps: the backlog, and older bytes that replicas still need.

use super::Primary;
use crate::base::{Base, Below};
use shoal_config::Durability;
use shoal_replication::{Continuable, ReplicationId};

/// The number of bytes after which the backlog size and the output limits of replicas are checked again.
const FEED_CHECK_BYTES: u64 = 64 * 1024;

impl Primary {
    /// Describes the available part of the stream. This part has the size of the backlog, and older bytes that a slow replica
    /// still needs.
    pub(in crate::replication) fn history(&self, base: &Base) -> Continuable {
        let stream = &base.changes.stream;
        let first = stream.bytes().kept_from().max(self.first_needed(base));
        Continuable {
            id: stream.id(),
            second: stream.second_id(),
            first: stream.has_backlog().then_some(first),
            end: stream.end(),
        }
    }

    /// The first offset that the backlog or a replica needs.
    fn first_needed(&self, base: &Base) -> u64 {
        let backlog_start = base.changes.stream.end().saturating_sub(base.backlog_bytes());
        self.replicas.oldest_position().map_or(backlog_start, |oldest| oldest.min(backlog_start))
    }

    pub(super) fn trim_stream(&mut self, base: &mut Base) {
        self.next_check_at = base.changes.stream.end() + FEED_CHECK_BYTES;
        base.changes.stream.trim(self.first_needed(base).max(1));
    }

    /// Frees the backlog after `repl-backlog-ttl` seconds without replicas. Later writes are not recorded, so a new history
    /// begins.
    pub(super) fn free_backlog_if_due(&mut self, below: &mut Below<'_>) {
        let limit_seconds = below.core.config.repl_backlog_ttl_seconds;

        if limit_seconds == 0
            || !below.changes.stream.has_backlog()
            || below.is_replica()
            || below.core.config.durability != Durability::Async
            || self.replicas.count() > 0
            || below.changes.stream.marks.are_on()
            || below.now.monotonic.ms_since(self.no_replicas_since) <= limit_seconds.saturating_mul(1000)
        {
            return;
        }
        below.base.changes.stream.free_backlog(&mut below.base.rng);
        let text =
            format!("Replication backlog freed after {limit_seconds} seconds without connected replicas.");
        below.notice(&text);
    }
}

/// Starts to record the stream.
pub(super) fn ensure_backlog(below: &mut Below<'_>) {
    if below.changes.stream.has_backlog() {
        return;
    }
    below.base.changes.stream.begin_history(&mut below.base.rng);
    let text = format!(
        "Replication backlog created, my new replication IDs are '{}' and '{}'",
        below.changes.stream.id(),
        ReplicationId::NONE
    );
    below.notice(&text);
}
