//! Collects the facts about this node on which its fitness depends.

use crate::base::Below;
use crate::persistence::Persistence;
use crate::replication::Replication;
use shoal_cluster::coordination::{Condition, Level, SLOW_SYNC_MS, needed_bytes};
use shoal_config::{Durability, MaxmemoryPolicy};
use shoal_state_machine::Monotonic;

/// Numbers keep this many leading bits, so that a busy node does not send a report for each change.
const EXACT_BITS: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct ConditionWatch {
    /// The level and the state of the disk, and the time of their last change.
    last: Option<((Level, bool), Monotonic)>,
}

impl ConditionWatch {
    pub fn see(
        &mut self,
        below: &mut Below<'_>,
        persistence: &Persistence,
        replication: &Replication,
    ) -> Condition {
        let (now, used_bytes) = (below.now.monotonic, below.host.used_memory_bytes());
        let config = &below.core.config;
        let level = match config.durability {
            Durability::Async => Level::Async,
            Durability::Replicated => Level::Replicated,
            Durability::Disk => Level::Disk,
        };
        let has_disk = persistence.check_disk(config).is_ok() && replication.quorum.has_disk();
        self.last.take_if(|(last, _)| *last != (level, has_disk));
        let (_, since) = *self.last.get_or_insert(((level, has_disk), now));
        let limit_bytes = config.maxmemory_bytes;
        let evicts = config.maxmemory_policy != MaxmemoryPolicy::NoEviction;
        let sync_ms = persistence.aof.sync_ms(now);
        let used = (1..).zip(below.dataset.keys().databases()).filter(|(_, database)| !database.is_empty());
        Condition {
            level,
            has_disk,
            is_steady: now.ms_since(since) >= u64::from(config.cluster_replace_after_seconds) * 1000,
            is_protected: below.core.is_protected(),
            limit_bytes: if limit_bytes == 0 { config.available_memory_bytes } else { limit_bytes },
            needed_bytes: coarse(needed_bytes(used_bytes, limit_bytes, evicts)),
            databases: config.database_count().into(),
            needed_databases: used.last().map_or(0, |(count, _)| count),
            sync_ms: sync_ms
                .map_or(0, |sync_ms| if sync_ms < SLOW_SYNC_MS / 4 { 1 } else { coarse(sync_ms) }),
        }
    }
}

/// Rounds down to [`EXACT_BITS`].
fn coarse(number: u64) -> u64 {
    let dropped_bits = (u64::BITS - number.leading_zeros()).saturating_sub(EXACT_BITS);
    number >> dropped_bits << dropped_bits
}
