//! The keys of foreign slots that a promoted primary must not delete yet.
//!
//! Its predecessor may have claimed these slots, or may still do so.
//! The source then deletes its keys, and this node inherits the slots as soon as it learns about that claim.

use crate::base::Below;
use shoal_cluster::slot_migration::PAUSE_MAX_MS;
use shoal_cluster::{NodeFlags, NodeMessage, SlotRanges, SlotSet};
use shoal_state_machine::Monotonic;

#[derive(Debug, Default)]
pub(super) struct Spared {
    slots: SlotSet,
    /// Each grant to the predecessor has been made and announced at this time.
    decided_at: Monotonic,
}

impl Spared {
    pub fn new(below: &Below<'_>, slots: SlotSet) -> Self {
        // With `async`, a predecessor that gets a late grant moves the keys here again.
        let pause_ms = if !below.is_durable() { 0 } else { PAUSE_MAX_MS };
        let wait_ms = pause_ms.saturating_add(below.config().cluster_node_timeout_ms);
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
    pub fn take_decided(&mut self, below: &mut Below<'_>) -> SlotRanges {
        if self.slots.is_empty() || below.is_replica() {
            return SlotRanges::default();
        }
        let Some(view) = below.view().cloned() else { return SlotRanges::default() };
        if view.rivals().any(|node| node.flags.has(NodeFlags::FAILED) && !node.slots.is_disjoint(&self.slots))
        {
            below.notify(NodeMessage::InheritSlots);
        }
        let is_due =
            below.now.monotonic >= self.decided_at || !below.is_durable() && view.rivals().next().is_none();
        let shard = view.my_facts().map(|myself| myself.shard_id);
        let is_decided = |slot: &u16| {
            let stays_foreign = is_due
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
