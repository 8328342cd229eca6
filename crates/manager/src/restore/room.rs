//! Keeps a restore from evicting keys. The keys of the destination may be in no backup.

use super::delivery::{Delivery, has_slots};
use crate::client::LinkedNode;
use crate::error::{Outcome, fail};
use shoal_planner::facts::Facts;
use shoal_planner::plans::step::{Arrival, shown_bytes};
use shoal_protocol::info::info_count;
use std::collections::BTreeMap;

/// The size of the values after which the nodes are asked again. The plan cannot know the memory that a value needs.
const CHECK_BYTES: usize = 256 * 1024;

/// Watches the nodes that evict keys at a limit.
pub(super) struct Evictions {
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
}

/// Refuses keys that cannot fit beside those of a primary.
pub(super) fn require(member: &mut LinkedNode, arrival: Arrival) -> Outcome {
    let facts = Facts::read(&member.text(&["INFO", "memory"])?, "");
    let needed_bytes = arrival.bytes.max(facts.counted_memory_bytes + arrival.new_bytes);
    if facts.memory_max_bytes == 0 || needed_bytes <= facts.memory_max_bytes || arrival.keys == 0 {
        return Ok(());
    }
    fail!(
        "{} would need at least {} with the restored keys, but its maxmemory is {}. It would evict keys, or refuse them. \
         Raise maxmemory, or restore fewer keys.",
        member.node.address(),
        shown_bytes(needed_bytes),
        shown_bytes(facts.memory_max_bytes)
    )
}

impl Evictions {
    pub fn new(delivery: &mut Delivery<'_>) -> Self {
        let first = readings(delivery);
        Self { last: first.clone(), first, unchecked_bytes: 0 }
    }

    pub fn are_possible(&self) -> bool {
        !self.first.is_empty()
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
        for (address, now) in &self.last {
            let grown_bytes =
                earlier.get(address).map_or(0, |earlier| earlier.free_bytes.saturating_sub(now.free_bytes));
            let had_keys = self.first.get(address).is_some_and(|first| first.has_keys);
            if had_keys && now.free_bytes < 2 * grown_bytes / scale as u64 {
                fail!("{address} is about to evict keys, so the restore has stopped. Raise maxmemory.");
            }
        }
        Ok(())
    }

    /// # Errors
    /// A node has evicted keys.
    pub fn check(&mut self, delivery: &mut Delivery<'_>) -> Outcome {
        if !self.are_possible() {
            return Ok(());
        }
        delivery.finish()?;
        self.last = readings(delivery);
        let added = |(address, now): (&String, &Reading)| {
            self.first.get(address).map_or(0, |first| now.evicted_keys.saturating_sub(first.evicted_keys))
        };
        match self.last.iter().map(added).sum() {
            0u64 => Ok(()),
            count => {
                fail!("{count} keys were evicted during the restore, so it has stopped. Raise maxmemory.")
            }
        }
    }
}

/// A node that does not answer is left out. The next key notices its failure.
fn readings(delivery: &mut Delivery<'_>) -> BTreeMap<String, Reading> {
    let read = |member: &mut LinkedNode| {
        let info = member.call(&["INFO"]).ok()?.as_text()?.into_owned();
        let facts =
            Some(Facts::read(&info, "")).filter(|facts| facts.evicts && facts.memory_max_bytes > 0)?;
        let reading = Reading {
            evicted_keys: info_count(&info, "evicted_keys"),
            has_keys: facts.keys() > 0,
            free_bytes: facts.memory_max_bytes.saturating_sub(facts.counted_memory_bytes),
        };
        Some((member.node.address(), reading))
    };
    delivery.cluster.members.iter_mut().filter(|member| has_slots(member)).filter_map(read).collect()
}
