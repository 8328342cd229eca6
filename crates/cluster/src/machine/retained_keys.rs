//! Slots that moved to other nodes while their keys are still on this node.
//!
//! A replica that does not know the new owner of a slot may still win an election and replace this node. It then claims the
//! slot with a greater epoch than the new owner has. The voters allow this if they do not know the new owner either, for
//! example because it was disconnected during its claim. In this case the replica needs the keys. Therefore this node hides
//! the keys, but keeps them until the messages of its replicas show that they know the new owner. Before that, it deletes
//! them neither on this node nor, through the replication stream, on the replicas. It asks the replicas ten times a
//! second, and does not wait for a failed one. When such a replica returns, this node answers its first message with the new
//! owner.

use super::ClusterMachine;
use crate::messages::Header;
use crate::view::NodeKey;
use crate::{NodeOrder, SlotSet};
use std::collections::BTreeMap;
use std::sync::Arc;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct RetainedKeys {
    slots: SlotSet,
    /// The last report of each replica about the slots of this node: the config epoch and the slots.
    shown: BTreeMap<NodeKey, (u64, Arc<SlotSet>)>,
}

impl ClusterMachine {
    /// Handles slots that now belong to other nodes. The executor hides their keys. It deletes them when no replica can claim the
    /// slots any more.
    pub(super) fn release_keys(&mut self, slots: &SlotSet) {
        self.retained_keys.slots = self.retained_keys.slots.union(slots);
        let due = self.take_left();
        let kept = slots.minus(&due);
        if !kept.is_empty() {
            self.orders.push(NodeOrder::HideSlots { slots: kept.ranges() });
        }
        self.order_to_drop(&due);
    }

    /// Records which slots this node has according to one of its replicas.
    pub(super) fn record_shown(&mut self, sender: NodeKey, header: &Header) {
        if self.retained_keys.slots.is_empty() || header.primary != Some(self.me().id) {
            return;
        }
        self.retained_keys.shown.insert(sender, (header.config_epoch, header.slots.clone()));
        let due = self.take_left();
        self.order_to_drop(&due);
    }

    /// Pings the replicas that do not know the new owner. Their answers show what they know, and this node then informs them.
    pub(super) fn retained_keys_cron(&mut self) {
        if self.retained_keys.slots.is_empty() {
            return;
        }
        let due = self.take_left();
        self.order_to_drop(&due);
        for replica in self.waited_for() {
            if self.unaware_of(replica).is_some() {
                self.send_ping(replica);
            }
        }
    }

    fn order_to_drop(&mut self, due: &SlotSet) {
        if !due.is_empty() {
            self.orders.push(NodeOrder::DropSlots { slots: due.ranges() });
            self.views.is_dirty = true;
        }
    }

    fn waited_for(&self) -> Vec<NodeKey> {
        let replicas = self.table.replicas_of(self.myself);
        replicas.filter(|(_, node)| !node.is_failed()).map(|(key, _)| key).collect()
    }

    /// Returns the moved slots that a replica may still consider to be slots of this node.
    fn unaware_of(&self, replica: NodeKey) -> Option<SlotSet> {
        let RetainedKeys { slots, shown } = &self.retained_keys;
        let left = match shown.get(&replica) {
            Some((epoch, shown)) if *epoch == self.me().config_epoch => slots.minus(&slots.minus(shown)),
            // The replica has sent nothing since, or it does not know everything that this node has claimed.
            _ => slots.clone(),
        };
        (!left.is_empty()).then_some(left)
    }

    /// Removes and returns the slots that no replica considers to be slots of this node any more.
    fn take_left(&mut self) -> SlotSet {
        let is_replica = self.me().is_replica();
        let (table, myself) = (&self.table, self.myself);
        // If a slot comes back, the executor deletes its old keys at once. If this node is a replica now, its keys are those of
        // its primary.
        let importing = &self.importing;
        let stays =
            |slot: &u16| !is_replica && table.owner(*slot) != Some(myself) && !importing.contains_key(slot);
        let mut due: SlotSet = self.retained_keys.slots.iter().filter(stays).collect();
        self.retained_keys.slots = due.clone();
        for replica in self.waited_for() {
            if let Some(unaware) = self.unaware_of(replica) {
                due = due.minus(&unaware);
            }
        }
        self.retained_keys.slots = self.retained_keys.slots.minus(&due);
        if self.retained_keys.slots.is_empty() {
            self.retained_keys.shown.clear();
        }
        due
    }
}
