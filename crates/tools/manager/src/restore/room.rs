//! Keeps a restore from evicting keys. The keys of the destination may be in no backup.

use super::delivery::{Delivery, has_slots};
use crate::client::LinkedNode;
use crate::error::{Outcome, fail};
use shoal_client::wait_for;
use shoal_planner::facts::{Facts, Tier};
use shoal_planner::plans::step::{Arrival, shown_bytes};
use shoal_protocol::info::info_count;
use std::collections::BTreeMap;
use std::time::Duration;

/// The size of the values after which the nodes are asked again.
/// The plan cannot know the memory that a value needs.
const CHECK_BYTES: usize = 256 * 1024;
/// The longest wait for a full node to gain room with `value-compression`. It compresses a new value after
/// ten seconds.
const COMPRESSION_LIMIT: Duration = Duration::from_secs(30);

/// The nodes that may evict keys during a restore, as their `maxmemory-policy` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MayEvict {
    None,
    /// The nodes that have no keys before. They lose nothing that they had, and a full cache never fits
    /// exactly.
    EmptyNodes,
    All,
}

/// Watches the nodes that evict keys at a limit.
pub(super) struct Evictions {
    may_evict: MayEvict,
    /// For the address of each such node, before the restore and at the last check.
    first: BTreeMap<String, Reading>,
    last: BTreeMap<String, Reading>,
    unchecked_bytes: usize,
}

#[derive(Clone, Copy)]
struct Reading {
    evicted_keys: u64,
    has_keys: bool,
    free_bytes: u64,
    is_compressing: bool,
    /// See [`directives_of`].
    directives: &'static str,
}

/// Refuses keys that cannot fit beside those of a primary.
pub(super) fn require(member: &mut LinkedNode, arrival: Arrival, may_evict: MayEvict) -> Outcome {
    let facts = Facts::read(&member.text(&["INFO", "memory"])?, "");
    if facts.evicts && may_evict == MayEvict::All {
        return Ok(());
    }
    // Nothing tells how far the values will shrink. Such a node is only watched while the keys arrive.
    if facts.compresses {
        return Ok(());
    }
    let held_bytes = facts.counted_memory_bytes + facts.tier.as_ref().map_or(0, |tier| tier.used_bytes);
    let max_bytes = facts.memory_max_bytes + facts.tier.as_ref().map_or(0, Tier::capacity_bytes);
    let needed_bytes = arrival.bytes.max(held_bytes + arrival.new_bytes);
    if facts.memory_max_bytes == 0 || needed_bytes <= max_bytes || arrival.keys == 0 {
        return Ok(());
    }
    let limit = if facts.tier.is_some() { "its memory and its disk tier hold" } else { "its maxmemory is" };
    fail!(
        "{} would need at least {} with the restored keys, but {limit} {}. It would evict keys, or refuse them. \
         Raise {}, or restore fewer keys.{}",
        member.node.address(),
        shown_bytes(needed_bytes),
        shown_bytes(max_bytes),
        directives_of(&facts),
        if facts.evicts { may_evict.advice() } else { "" }
    )
}

impl MayEvict {
    fn allows(self, before: &Reading) -> bool {
        self == Self::All || self == Self::EmptyNodes && !before.has_keys
    }

    fn advice(self) -> &'static str {
        if self == Self::EmptyNodes { " --allow-eviction accepts evictions." } else { "" }
    }
}

impl Evictions {
    pub fn new(delivery: &mut Delivery<'_>, may_evict: MayEvict) -> Self {
        let first = readings(delivery);
        Self { may_evict, last: first.clone(), first, unchecked_bytes: 0 }
    }

    pub fn are_possible(&self) -> bool {
        !self.first.is_empty()
    }

    /// The number of keys that were evicted up to the last check.
    pub fn count(&self) -> u64 {
        self.count_at(|_| true)
    }

    fn count_at(&self, is_chosen: impl Fn(&Reading) -> bool) -> u64 {
        let added = |(address, now): (&String, &Reading)| {
            let first = self.first.get(address).filter(|first| is_chosen(first))?;
            Some(now.evicted_keys.saturating_sub(first.evicted_keys))
        };
        self.last.iter().filter_map(added).sum()
    }

    /// Records a value that was sent, and asks the nodes if that is due.
    ///
    /// # Errors
    /// A node has evicted keys, or is about to evict some that it had before.
    pub fn see(&mut self, delivery: &mut Delivery<'_>, bytes: usize) -> Outcome {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes < CHECK_BYTES {
            return Ok(());
        }
        // The plan has counted the bytes of a large value.
        let scale = std::mem::take(&mut self.unchecked_bytes) / CHECK_BYTES;
        let earlier = self.last.clone();
        self.check(delivery)?;
        for (address, now) in self.last.clone() {
            let grown_bytes =
                earlier.get(&address).map_or(0, |earlier| earlier.free_bytes.saturating_sub(now.free_bytes));
            let is_guarded =
                self.first.get(&address).is_some_and(|first| first.has_keys && !self.may_evict.allows(first));
            if is_guarded && !self.gets_room(delivery, &address, 2 * grown_bytes / scale as u64) {
                fail!(
                    "{address} is about to evict keys, so the restore has stopped. Raise {}.{}",
                    now.directives,
                    self.may_evict.advice()
                );
            }
        }
        Ok(())
    }

    /// Whether a node has this much free memory. The function waits while the node compresses values.
    fn gets_room(&mut self, delivery: &mut Delivery<'_>, address: &str, needed_bytes: u64) -> bool {
        let verdict = |readings: &BTreeMap<String, Reading>| match readings.get(address) {
            Some(now) if now.free_bytes < needed_bytes => (!now.is_compressing).then_some(false),
            _ => Some(true),
        };
        verdict(&self.last).unwrap_or_else(|| {
            let later_verdict = || {
                self.last = readings(delivery);
                verdict(&self.last)
            };
            wait_for("the compression", COMPRESSION_LIMIT, later_verdict).unwrap_or(false)
        })
    }

    /// # Errors
    /// A node has evicted keys, although it must not.
    pub fn check(&mut self, delivery: &mut Delivery<'_>) -> Outcome {
        if !self.are_possible() {
            return Ok(());
        }
        delivery.finish()?;
        self.last = readings(delivery);
        match self.count_at(|first| !self.may_evict.allows(first)) {
            0 => Ok(()),
            count => {
                fail!(
                    "{count} keys were evicted during the restore, so it has stopped. Raise maxmemory.{}",
                    self.may_evict.advice()
                )
            }
        }
    }
}

/// The directives that give a node more room.
fn directives_of(facts: &Facts) -> &'static str {
    if facts.tier.is_some() { "disk-tier-size or maxmemory" } else { "maxmemory" }
}

/// A node that does not answer is left out. The next key notices its failure.
fn readings(delivery: &mut Delivery<'_>) -> BTreeMap<String, Reading> {
    let read = |member: &mut LinkedNode| {
        let info = member.call(&["INFO"]).ok()?.as_text()?.into_owned();
        let facts =
            Some(Facts::read(&info, "")).filter(|facts| facts.evicts && facts.memory_max_bytes > 0)?;
        let movable_bytes = info_count(&info, "disk_tier_freeable_bytes");
        let reading = Reading {
            evicted_keys: info_count(&info, "evicted_keys"),
            has_keys: facts.keys() > 0,
            free_bytes: (facts.memory_max_bytes + movable_bytes).saturating_sub(facts.counted_memory_bytes),
            is_compressing: info_count(&info, "compression_running") > 0,
            directives: directives_of(&facts),
        };
        Some((member.node.address(), reading))
    };
    delivery.cluster().members.iter_mut().filter(|member| has_slots(member)).filter_map(read).collect()
}
