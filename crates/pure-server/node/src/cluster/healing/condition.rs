//! Collects the facts about this node on which its fitness depends.

use crate::base::Below;
use crate::persistence::Persistence;
use crate::replication::Replication;
use shoal_acl::{PasswordHash, Users};
use shoal_cluster::coordination::{Condition, Level, SLOW_SYNC_MS, needed_bytes};
use shoal_cluster::view::NodeKey;
use shoal_cluster::{ClusterView, NodeFlags};
use shoal_config::{Durability, EndpointType, MaxmemoryPolicy};
use shoal_state_machine::Monotonic;
use shoal_store::tier::State;
use std::collections::BTreeSet;

/// Numbers keep this many leading bits, so that a busy node does not send a report for each change.
const EXACT_BITS: u32 = 5;
/// The DNS servers of Kubernetes remember an address for this time.
const NAME_CACHE_MS: u64 = 30_000;
/// An empty replica is cut off after three times `cluster-replace-after` without an answer of its primary,
/// but not before this time.
const CUT_OFF_MIN_MS: u64 = 5000;
/// It then comes last as a spare for this time.
const CUT_OFF_MEMORY_MS: u64 = 600_000;
/// A server can have thousands of users, so their digest is kept for this time.
const LOGINS_VALID_MS: u64 = 500;

#[derive(Debug, Default)]
pub(super) struct ConditionWatch {
    /// The level and the state of the disk, and the time of their last change.
    last: Option<((Level, bool), Monotonic)>,
    /// The digest of the logins, and the time at which it was computed.
    logins: Option<(u16, Monotonic)>,
    started_at: Option<Monotonic>,
    /// The running primary that this empty replica does not reach, and the beginning of that.
    unlinked: Option<(NodeKey, Monotonic)>,
    cut_off_until: Monotonic,
}

impl ConditionWatch {
    pub fn see(
        &mut self,
        below: &mut Below<'_>,
        persistence: &Persistence,
        replication: &Replication,
        view: &ClusterView,
    ) -> Condition {
        let now = below.now.monotonic;
        let balance = below.keys().compression_balance();
        let used_bytes = below.host.used_memory_bytes().saturating_sub(below.keys().freeable_bytes());
        let tier = below.keys().tier_balance();
        let config = below.config();
        let level = match config.durability {
            Durability::Async => Level::Async,
            Durability::Replicated => Level::Replicated,
            Durability::Disk => Level::Disk,
        };
        let has_disk = persistence.check_disk(config).is_ok()
            && replication.quorum.has_disk()
            && tier.is_none_or(|tier| !matches!(tier.state, State::Stalled | State::Failing));
        let saved_on_disk_bytes = tier.map_or(0, |tier| tier.plain_bytes.saturating_sub(tier.record_bytes));
        let cold_bytes = tier.map_or(0, |tier| tier.record_bytes + tier.movable_bytes.min(tier.free_bytes()));
        self.last.take_if(|(last, _)| *last != (level, has_disk));
        let (_, since) = *self.last.get_or_insert(((level, has_disk), now));
        let limit_bytes = config.maxmemory_bytes;
        let evicts = config.maxmemory_policy != MaxmemoryPolicy::NoEviction;
        let sync_ms = persistence.aof.sync_ms(now);
        let used = (1..).zip(below.keys().databases()).filter(|(_, database)| !database.is_empty());
        self.logins.take_if(|(_, at)| now.ms_since(*at) >= LOGINS_VALID_MS);
        let (logins, _) = *self.logins.get_or_insert_with(|| (digest_of_logins(&below.core().users), now));
        let replace_after_ms = u64::from(config.cluster_replace_after_seconds) * 1000;
        let is_cut_off = self.see_link(below, replication, view, (3 * replace_after_ms).max(CUT_OFF_MIN_MS));
        let uptime_ms = now.ms_since(*self.started_at.get_or_insert(now));
        Condition {
            level,
            has_disk,
            is_cut_off,
            is_steady: now.ms_since(since) >= replace_after_ms,
            is_protected: below.core().is_protected(),
            has_new_name: config.cluster_preferred_endpoint_type == EndpointType::Hostname
                && uptime_ms < NAME_CACHE_MS.min(3 * replace_after_ms),
            limit_bytes: if limit_bytes == 0 { config.available_memory_bytes } else { limit_bytes },
            needed_bytes: coarse(needed_bytes(used_bytes, limit_bytes, evicts)),
            compresses: config.value_compression,
            saved_bytes: coarse(balance.usage.saved_bytes() + balance.freeable_bytes + saved_on_disk_bytes),
            cold_bytes: coarse(needed_bytes(cold_bytes, 0, evicts)),
            tier_bytes: coarse(tier.map_or(0, |tier| tier.capacity_bytes)),
            databases: config.database_count().into(),
            needed_databases: used.last().map_or(0, |(count, _)| count),
            logins,
            sync_ms: sync_ms
                .map_or(0, |sync_ms| if sync_ms < SLOW_SYNC_MS / 4 { 1 } else { coarse(sync_ms) }),
        }
    }

    /// Returns whether this node is cut off. A replica with keys never is, because they can be the only copy.
    fn see_link(
        &mut self,
        below: &Below<'_>,
        replication: &Replication,
        view: &ClusterView,
        limit_ms: u64,
    ) -> bool {
        let now = below.now.monotonic;
        let is_served = replication.connection().is_some_and(|connection| connection.is_accepted());
        if is_served || !below.keys().is_empty() || view.my_facts().is_some_and(|me| !me.slots.is_empty()) {
            self.unlinked = None;
            self.cut_off_until = now;
            return false;
        }
        let primary = view.my_facts().and_then(|me| view.node(me.primary?));
        let running = primary.filter(|primary| !primary.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED));
        self.unlinked = running.map(|primary| {
            self.unlinked.filter(|(key, _)| *key == primary.key).unwrap_or((primary.key, now))
        });
        if self.unlinked.is_some_and(|(_, since)| now.ms_since(since) >= limit_ms) {
            self.cut_off_until = now.plus_ms(CUT_OFF_MEMORY_MS);
        }
        now < self.cut_off_until
    }
}

/// The digest is too short to find a password from it, and never 0.
/// It leaves the permissions out, because releases differ in their commands.
fn digest_of_logins(users: &Users) -> u16 {
    let mut digest = sha1_smol::Sha1::new();
    for (name, user) in users.iter().filter(|(_, user)| user.is_enabled) {
        let passwords: BTreeSet<String> = user.passwords().iter().map(PasswordHash::digits).collect();
        digest.update(name);
        digest.update(format!(" {} ", Vec::from_iter(passwords).concat()).as_bytes());
    }
    let [high, low, ..] = digest.digest().bytes();
    u16::from_be_bytes([high, low]).max(1)
}

/// Rounds down to [`EXACT_BITS`].
fn coarse(number: u64) -> u64 {
    let dropped_bits = (u64::BITS - number.leading_zeros()).saturating_sub(EXACT_BITS);
    number >> dropped_bits << dropped_bits
}
