//! The keys of foreign slots that an elected primary with `durability` must not delete yet.
//!
//! Its predecessor may have claimed these slots, or may still do so. The source then deletes its keys, and this node inherits the
//! slots as soon as it learns about that claim.

use crate::base::Below;
use shoal_cluster::slot_migration::PAUSE_MAX_MS;
use shoal_cluster::{ClusterView, NodeFlags, SlotRanges, SlotSet};
use shoal_state_machine::Monotonic;

#[derive(Debug, Default)]
pub(super) struct Spared {
    slots: SlotSet,
    /// Each grant to the predecessor has been made and announced at this time.
    decided_at: Monotonic,
}

impl Spared {
    pub fn new(below: &Below<'_>, slots: SlotSet) -> Self {
        let wait_ms = PAUSE_MAX_MS.saturating_add(below.core.config.cluster_node_timeout_ms);
        Self { slots, decided_at: below.now.monotonic.plus_ms(wait_ms) }
    }

    pub fn slots(&self) -> &SlotSet {
        &self.slots
    }

    /// Ends the wait of these slots.
    pub fn remove(&mut self, slots: &SlotSet) {
        self.slots = self.slots.minus(slots);
    }

    /// Ends the wait of the slots whose owner is certain. Returns them.
    pub fn take_decided(&mut self, view: &ClusterView, now: Monotonic) -> SlotRanges {
        let shard = view.my_facts().map(|myself| myself.shard_id);
        let is_decided = |slot: &u16| {
            let stays_foreign = now >= self.decided_at
                && view.route(*slot).owner.is_some_and(|owner| {
                    let is_silent =
                        owner.flags.has(NodeFlags::SUSPECTED) || owner.flags.has(NodeFlags::FAILED);
                    Some(owner.shard_id) != shard && !owner.withholds_slots && !is_silent
                });
            stays_foreign || view.owns(*slot) || view.importing.contains_key(slot)
        };
        let decided: SlotRanges = self.slots.iter().filter(is_decided).collect();
        self.remove(&decided.to_set());
        decided
    }
}
