//! Keeps a restore from evicting keys. The keys of the destination may be in no backup.

use super::delivery::Delivery;
use crate::client::Member;
use crate::error::{Step, fail};
use shoal_planner::facts::Facts;
use shoal_planner::plans::step::{Arrival, shown_bytes};
use shoal_protocol::info::info_count;
use std::collections::BTreeMap;

/// The size of the values after which the nodes are asked again. The plan cannot know the memory that a value needs.
const CHECK_BYTES: usize = 1024 * 1024;

/// The numbers of evicted keys before a restore, for the addresses of the nodes that have a limit.
pub(super) struct Evictions {
    before: BTreeMap<String, u64>,
    unchecked_bytes: usize,
}

/// Refuses keys that cannot fit beside those of a primary.
pub(super) fn require(member: &mut Member, arrival: Arrival) -> Step {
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
        Self { before: counts(delivery), unchecked_bytes: 0 }
    }

    /// Records a value that was sent, and asks the nodes if that is due.
    pub fn see(&mut self, delivery: &mut Delivery<'_>, bytes: usize) -> Step {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes < CHECK_BYTES { Ok(()) } else { self.check(delivery) }
    }

    /// # Errors
    /// A node has evicted keys.
    pub fn check(&mut self, delivery: &mut Delivery<'_>) -> Step {
        self.unchecked_bytes = 0;
        if self.before.is_empty() {
            return Ok(());
        }
        delivery.finish()?;
        let added = |(address, count): (String, u64)| {
            count.saturating_sub(self.before.get(&address).copied().unwrap_or(count))
        };
        match counts(delivery).into_iter().map(added).sum() {
            0u64 => Ok(()),
            count => {
                fail!("{count} keys were evicted during the restore, so it has stopped. Raise maxmemory.")
            }
        }
    }
}

/// A node that does not answer is left out. The next key notices its failure.
fn counts(delivery: &mut Delivery<'_>) -> BTreeMap<String, u64> {
    let count = |member: &mut Member| {
        let info = member.call(&["INFO"]).ok()?.as_text()?.into_owned();
        (info_count(&info, "maxmemory") > 0)
            .then(|| (member.node.address(), info_count(&info, "evicted_keys")))
    };
    delivery.cluster.members.iter_mut().filter_map(count).collect()
}
