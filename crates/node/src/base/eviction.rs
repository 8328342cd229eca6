//! The limit `maxmemory`: deletes keys before a command runs. If this takes too long, the rest is deleted between commands.
//!
//! ```text
//!  command ──▶ used memory over the limit? ──▶ delete keys, one by one ──┬─ enough memory ──▶ Fine: run the command
//!                                                                        ├─ time limit ─────▶ Running: run the command, and
//!                                                                        │                    delete more keys after it
//!                                                                        └─ no more keys ───▶ Failed: refuse the command if
//!                                                                                             it needs memory
//! ```

use super::expiry::{Deletion, delete_by_server};
use super::{Base, Below};
use crate::clients::{Own, reborrow};
use crate::host::Host;
use shoal_config::{Config, MaxmemoryPolicy};
use shoal_state_machine::Monotonic;
use shoal_store::context::EventClass;
use shoal_store::eviction::{EvictionContext, EvictionPolicy, EvictionPool, Ranking, Victim};

/// The node checks the time and the used memory after this number of keys.
const KEYS_PER_LOOK: usize = 16;

/// The node frees this part of `maxmemory` more than it must, but at most [`AHEAD_MAX_BYTES`]. Then most commands on a full
/// cache need no eviction, and several keys share the cost of one.
const AHEAD_SHARE: u64 = 4096;
const AHEAD_MAX_BYTES: u64 = 4096;

/// The length of one wait for memory that another thread frees.
const WAIT_STEP_US: u64 = 100;

/// The result of an attempt to free memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pressure {
    /// There is enough memory, or this node must not delete keys itself.
    Fine,
    /// There is not enough memory yet. The node continues to delete keys.
    Running,
    /// There is not enough memory, and no key can be deleted.
    Failed,
}

#[derive(Debug, Default)]
pub(crate) struct Eviction {
    pool: EvictionPool,
    /// The node must delete more keys between commands.
    is_running: bool,
    /// The time since which the memory has been over the limit.
    exceeded_since: Option<Monotonic>,
}

impl Eviction {
    pub fn has_work(&self) -> bool {
        self.is_running
    }

    /// Starts eviction after a change of the limit, if there is a limit.
    pub fn limit_changed(&mut self, config: &Config) {
        self.is_running = config.maxmemory_bytes > 0;
    }

    /// The time over the memory limit in microseconds: in total, and since the limit was exceeded last.
    pub fn exceeded_us(&self, below: &Below<'_>) -> (u64, u64) {
        let current = self.exceeded_since.map_or(0, |since| below.now.monotonic.0.saturating_sub(since.0));
        (below.stats.eviction_exceeded_us + current, current)
    }

    /// Whether [`Eviction::evict`] has anything to do.
    #[inline]
    pub fn is_due(&self, base: &Base, host: &mut dyn Host) -> bool {
        let limit = base.core.config.maxmemory_bytes;
        limit > 0 && (self.exceeded_since.is_some() || host.used_memory_bytes() > limit)
    }

    /// Frees memory if the limit is exceeded. `own` is the client whose command is about to run.
    pub fn evict(&mut self, below: &mut Below<'_>, mut own: Own<'_>) -> Pressure {
        let ignores = below.is_replica() && below.core.config.replica_ignore_maxmemory;
        if below.dataset.is_loading() || ignores || below.pauses.holds_data() {
            self.is_running = false;
            return Pressure::Fine;
        }
        let used_bytes = below.host.used_memory_bytes();
        if used_bytes > below.core.config.maxmemory_bytes {
            below.base.core.measure_clients(below.now, own.as_mut());
        }
        let excess_bytes = excess_bytes(below, used_bytes);
        let pressure = match policy_of(below.core.config.maxmemory_policy) {
            _ if excess_bytes == 0 => Pressure::Fine,
            None => Pressure::Failed,
            Some(policy) => self.make_room(below, own, policy, excess_bytes),
        };
        self.is_running = pressure == Pressure::Running;
        if pressure != Pressure::Fine {
            self.exceeded_since.get_or_insert(below.now.monotonic);
        } else if let Some(since) = self.exceeded_since.take() {
            below.base.stats.eviction_exceeded_us += below.now.monotonic.0.saturating_sub(since.0);
        }
        pressure
    }

    fn make_room(
        &mut self,
        below: &mut Below<'_>,
        mut own: Own<'_>,
        policy: EvictionPolicy,
        excess_bytes: u64,
    ) -> Pressure {
        let began_us = below.host.stopwatch_us();
        let limit_us = time_limit_us(below.core.config.maxmemory_eviction_tenacity);
        let ahead_bytes = (below.core.config.maxmemory_bytes / AHEAD_SHARE).min(AHEAD_MAX_BYTES);
        let mut freed_bytes = 0;
        let mut keys = 0;
        let mut pressure = Pressure::Fine;
        let outer = below.begin_nested();
        while freed_bytes < excess_bytes + ahead_bytes {
            let (keyspace, options) = below.base.dataset.keys_and_options();
            let mut context = EvictionContext {
                policy,
                samples: below.base.core.config.maxmemory_samples as usize,
                now: below.now,
                options,
                rng: &mut below.base.rng,
            };
            let Some(victim) = self.pool.choose(keyspace, &mut context) else {
                if freed_bytes < excess_bytes {
                    pressure = wait_for_freeing(below, began_us, limit_us);
                }
                break;
            };
            evict_key(below, &victim, reborrow(&mut own));
            freed_bytes += victim.size_bytes as u64;
            keys += 1;
            if keys % KEYS_PER_LOOK != 0 {
                continue;
            }
            if is_within_limit(below) {
                break;
            }
            if below.host.stopwatch_us().saturating_sub(began_us) > limit_us {
                pressure = Pressure::Running;
                break;
            }
        }
        below.end_nested(outer);
        below.free_garbage();
        let duration_us = below.host.stopwatch_us().saturating_sub(began_us);
        below.base.core.record_latency(below.now, "eviction-cycle", duration_us);
        pressure
    }
}

/// The part of the used memory over the limit, in bytes. Memory that eviction cannot free does not count: the data of clients,
/// the output for slow replicas beyond the backlog, the data that waits for the append-only file, and Lua.
fn excess_bytes(base: &Base, used: u64) -> u64 {
    let limit = base.core.config.maxmemory_bytes;
    if limit == 0 || used <= limit {
        return 0;
    }
    let of_lua = (base.dataset.scripts.held_bytes() + base.dataset.libraries.held_bytes()) as u64;
    let uncounted =
        base.core.client_data_bytes() + base.core.leaving_bytes() + base.unevictable_bytes() + of_lua;
    used.saturating_sub(uncounted).saturating_sub(limit)
}

fn is_within_limit(below: &mut Below<'_>) -> bool {
    excess_bytes(below.base, below.host.used_memory_bytes()) == 0
}

fn evict_key(below: &mut Below<'_>, victim: &Victim, own: Own<'_>) {
    below.stats.evicted_keys += 1;
    below.snapshots.record_eviction();
    let deletion = Deletion {
        class: EventClass::Evicted,
        event: "evicted",
        is_lazy: below.core.config.lazyfree_lazy_eviction,
        frees_elsewhere: below.core.config.lazyfree_lazy_eviction,
    };
    delete_by_server(below, victim.database, &victim.key, deletion, own);
}

/// Waits for memory that another thread is still freeing. The node calls this function when no keys are left to
/// evict.
fn wait_for_freeing(below: &mut Below<'_>, began_us: u64, limit_us: u64) -> Pressure {
    below.free_garbage();
    while below.host.process().stats().pending_objects > 0
        && below.host.stopwatch_us().saturating_sub(began_us) < limit_us
    {
        below.host.process().sleep_us(WAIT_STEP_US, true);
        if is_within_limit(below) {
            return Pressure::Fine;
        }
    }
    Pressure::Failed
}

/// The form of a policy for the store, or `None` if the policy forbids eviction.
fn policy_of(policy: MaxmemoryPolicy) -> Option<EvictionPolicy> {
    let (ranking, volatile_only) = match policy {
        MaxmemoryPolicy::NoEviction => return None,
        MaxmemoryPolicy::AllkeysLru | MaxmemoryPolicy::AllkeysLrm => (Ranking::LeastRecentlyUsed, false),
        MaxmemoryPolicy::AllkeysLfu => (Ranking::LeastFrequentlyUsed, false),
        MaxmemoryPolicy::AllkeysAdaptive => (Ranking::Adaptive, false),
        MaxmemoryPolicy::AllkeysRandom => (Ranking::Random, false),
        MaxmemoryPolicy::VolatileLru | MaxmemoryPolicy::VolatileLrm => (Ranking::LeastRecentlyUsed, true),
        MaxmemoryPolicy::VolatileLfu => (Ranking::LeastFrequentlyUsed, true),
        MaxmemoryPolicy::VolatileRandom => (Ranking::Random, true),
        MaxmemoryPolicy::VolatileTtl => (Ranking::EarliestExpiry, true),
    };
    Some(EvictionPolicy { ranking, volatile_only })
}

/// The maximum time for eviction before a command. Each point up to 10 adds 50 µs. Each further point adds 15 %. At 100
/// no limit is set.
fn time_limit_us(tenacity: u32) -> u64 {
    match tenacity {
        0..=10 => 50 * u64::from(tenacity),
        11..=99 => (500.0 * 1.15_f64.powf(f64::from(tenacity) - 10.0)) as u64,
        _ => u64::MAX,
    }
}

#[cfg(test)]
mod tests;
