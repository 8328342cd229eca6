//! The part of the stream that a primary keeps: the backlog, and older bytes that replicas still need.

use super::replicas::ReplicaTable;
use super::spool::StreamSpool;
use crate::base::{Base, Below};
use shoal_change_log::StreamLog;
use shoal_replication::{Continuable, ReplicationId};
use shoal_state_machine::Monotonic;

/// The number of bytes after which the backlog size and the output limits of replicas are checked again.
const FEED_CHECK_BYTES: u64 = 64 * 1024;

/// Decides from which offset the stream is kept, in memory or in a file.
#[derive(Debug)]
pub(crate) struct Backlog {
    spool: StreamSpool,
    /// The time since which there have been no replicas.
    no_replicas_since: Monotonic,
    /// The end of the stream at which the sizes are checked again.
    next_check_at: u64,
    /// The wanted size of the last warning about the budget.
    warned_bytes: u64,
}

impl Backlog {
    pub(super) fn new(now: Monotonic) -> Self {
        Self { spool: StreamSpool::default(), no_replicas_since: now, next_check_at: 0, warned_bytes: 0 }
    }

    pub fn spool(&self) -> &StreamSpool {
        &self.spool
    }

    /// Starts the time of `repl-backlog-ttl` again.
    pub fn keep(&mut self, now: Monotonic) {
        self.no_replicas_since = now;
    }

    /// Whether the stream has grown enough since the last [`Backlog::trim`] for another one.
    pub(super) fn needs_trim(&self, end: u64) -> bool {
        end >= self.next_check_at
    }

    /// Handles the loss of replicas. The file ends with its last reader.
    pub(super) fn record_loss(&mut self, below: &mut Below<'_>, replicas: &ReplicaTable) {
        if replicas.count() == 0 {
            self.keep(below.now.monotonic);
        }
        if replicas.oldest_position().is_none() {
            self.spool.close(below);
        }
    }

    /// Describes the available part of the stream.
    /// This part has the size of the backlog, and older bytes that a slow replica still needs.
    pub fn history(&self, base: &Base, replicas: &ReplicaTable) -> Continuable {
        let stream = base.stream();
        let first = stream.bytes().kept_from().max(self.first_needed(base, replicas));
        Continuable {
            id: stream.id(),
            second: stream.second_id(),
            first: stream.has_backlog().then_some(first),
            end: stream.end(),
        }
    }

    /// The bytes in memory that only slow replicas need.
    pub fn lag_bytes(&self, base: &Base, replicas: &ReplicaTable) -> u64 {
        backlog_start(base) - self.first_needed(base, replicas)
    }

    /// Moves the stream between memory, the temporary file and slow replicas.
    pub fn use_spool(&mut self, below: &mut Below<'_>, replicas: &mut ReplicaTable) {
        // A replica with two connections is about to ask for its stream, and PSYNC serves only the part in
        // memory.
        let awaited = replicas.readers().filter(|(_, replica)| replica.awaits_main_connection());
        let until = awaited.map(|(_, replica)| replica.position).fold(backlog_start(below), u64::min);
        self.spool.work(below, replicas, until);
        if self.spool.file_bytes() > 0 {
            let first = self.first_needed(below, replicas);
            below.stream_mut().trim(first);
        }
    }

    /// The first offset that the backlog or a replica needs in memory.
    fn first_needed(&self, base: &Base, replicas: &ReplicaTable) -> u64 {
        let oldest = replicas.oldest_position();
        oldest.map_or(u64::MAX, |oldest| self.spool.skip_stored(oldest)).min(backlog_start(base))
    }

    pub(super) fn trim(&mut self, base: &mut Base, replicas: &ReplicaTable) {
        self.next_check_at = base.stream().end() + FEED_CHECK_BYTES;
        let first = self.first_needed(base, replicas).max(1);
        base.stream_mut().trim(first);
    }

    /// Warns once for each size that exceeds the backlog's share of the budget.
    pub(super) fn warn_of_budget(&mut self, below: &mut Below<'_>) {
        let chosen_bytes = below.chosen_backlog_bytes();
        let wanted_bytes = chosen_bytes.max(below.backup_backlog_bytes());
        let share_bytes = below.budget().buffer_max_bytes();
        if !below.stream().has_backlog() || wanted_bytes <= share_bytes || wanted_bytes == self.warned_bytes {
            return;
        }
        self.warned_bytes = wanted_bytes;
        let text = if chosen_bytes < wanted_bytes {
            format!(
                "The backlog for backups keeps {} bytes instead of {wanted_bytes}, because the budget beside maxmemory is small. \
                 A backup-backlog-size other than the default is not cut.",
                below.backlog_bytes()
            )
        } else {
            format!(
                "The backlog keeps its configured {chosen_bytes} bytes, but the budget beside maxmemory has only {share_bytes} \
                 bytes for it. The server needs the difference in addition to maxmemory and the budget."
            )
        };
        below.warn(&text);
    }

    /// Frees the backlog after `repl-backlog-ttl` seconds without replicas.
    /// Later writes are not recorded, so a new history begins.
    pub(super) fn free_if_due(&mut self, below: &mut Below<'_>, replicas: &ReplicaTable) {
        let limit_seconds = below.config().repl_backlog_ttl_seconds;

        if limit_seconds == 0
            || !below.stream().has_backlog()
            || below.is_replica()
            || below.is_durable()
            || replicas.count() > 0
            || below.stream().marks.are_on()
            || below.now.monotonic.ms_since(self.no_replicas_since) <= limit_seconds.saturating_mul(1000)
        {
            return;
        }
        below.change_history(StreamLog::free_backlog);
        let text =
            format!("Replication backlog freed after {limit_seconds} seconds without connected replicas.");
        below.notice(&text);
    }
}

/// Starts to record the stream.
pub(super) fn ensure_backlog(below: &mut Below<'_>) {
    if below.stream().has_backlog() {
        return;
    }
    below.change_history(StreamLog::begin_history);
    let text = format!(
        "Replication backlog created, my new replication IDs are '{}' and '{}'",
        below.stream().id(),
        ReplicationId::NONE
    );
    below.notice(&text);
}

fn backlog_start(base: &Base) -> u64 {
    base.stream().end().saturating_sub(base.backlog_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::primary::replicas::Stage;
    use crate::testing::Ground;
    use shoal_server_core::Handle;

    fn one_replica(position: u64) -> ReplicaTable {
        let mut replicas = ReplicaTable::default();
        replicas.entry(Handle(0)).position = position;
        replicas.set_stage(Handle(0), Stage::Online);
        replicas
    }

    #[test]
    fn a_slow_replica_keeps_more_than_the_backlog() {
        let mut ground = Ground::new("repl-backlog-size 16kb");
        let below = &mut ground.below();
        let mut backlog = Backlog::new(below.now.monotonic);
        ensure_backlog(below);
        below.changes_mut().add_own(0, ["SET", "k", &"v".repeat(100_000)]);
        let end = below.stream().end();

        let slow = one_replica(1);
        assert!(backlog.needs_trim(end));
        backlog.trim(below, &slow);
        assert!(!backlog.needs_trim(end + FEED_CHECK_BYTES - 1));
        assert_eq!(backlog.history(below, &slow).first, Some(1));
        assert_eq!(backlog.lag_bytes(below, &slow), end - 16 * 1024 - 1);

        let fast = one_replica(end);
        backlog.trim(below, &fast);
        assert_eq!(backlog.history(below, &fast).first, Some(end - 16 * 1024));
        assert_eq!(backlog.lag_bytes(below, &fast), 0);
    }

    #[test]
    fn the_time_to_live_begins_with_the_loss_of_the_last_replica() {
        let mut ground = Ground::new("repl-backlog-ttl 10");
        let mut backlog = Backlog::new(ground.host.clock.monotonic);
        let none = ReplicaTable::default();
        ensure_backlog(&mut ground.below());
        ground.pass_ms(60_000);
        backlog.free_if_due(&mut ground.below(), &one_replica(1));
        backlog.record_loss(&mut ground.below(), &none);
        for (time_ms, is_kept) in [(10_000, true), (1, false)] {
            ground.pass_ms(time_ms);
            backlog.free_if_due(&mut ground.below(), &none);
            assert_eq!(ground.base.stream().has_backlog(), is_kept);
        }
    }
}
