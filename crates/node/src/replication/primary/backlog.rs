//! The part of the stream that a primary keeps: the backlog, and older bytes that replicas still need.

use super::Primary;
use super::spool::StreamSpool;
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

    /// The bytes in memory that only slow replicas need.
    pub fn lag_bytes(&self, base: &Base) -> u64 {
        backlog_start(base) - self.first_needed(base)
    }

    pub fn spool(&self) -> &StreamSpool {
        &self.spool
    }

    /// Moves the stream between memory, the temporary file and slow replicas.
    pub fn use_spool(&mut self, below: &mut Below<'_>) {
        // A replica with two connections is about to ask for its stream, and PSYNC serves only the part in memory.
        let awaited = self.replicas.readers().filter(|(_, replica)| replica.awaits_main_connection());
        let until = awaited.map(|(_, replica)| replica.position).fold(backlog_start(below), u64::min);
        self.spool.work(below, &mut self.replicas, until);
        if self.spool.file_bytes() > 0 {
            let first = self.first_needed(below);
            below.changes.stream.trim(first);
        }
    }

    pub fn can_read_spool(&self, base: &Base) -> bool {
        self.spool.can_read(base, &self.replicas)
    }

    /// Disconnects the replica that keeps the most of the stream in memory.
    pub fn disconnect_slowest(&mut self, base: &mut Base) {
        let readers = self.replicas.readers().filter(|(_, replica)| replica.needs_stream());
        if let Some((handle, _)) = readers.min_by_key(|(_, replica)| replica.position) {
            self.replicas.close_over_limit(base, handle);
        }
    }

    /// The first offset that the backlog or a replica needs in memory.
    fn first_needed(&self, base: &Base) -> u64 {
        let oldest = self.replicas.oldest_position();
        oldest.map_or(u64::MAX, |oldest| self.spool.skip_stored(oldest)).min(backlog_start(base))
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

fn backlog_start(base: &Base) -> u64 {
    base.changes.stream.end().saturating_sub(base.backlog_bytes())
}
