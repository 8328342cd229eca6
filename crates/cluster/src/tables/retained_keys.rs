//! Slots that moved to other nodes while their keys are still on this node.
//!
//! A replica that does not know the new owner of a slot may still win an election and replace this node. It then claims the
//! slot with a greater epoch than the new owner has. The voters allow this if they do not know the new owner either, for
//! example because it was disconnected during its claim. In this case the replica needs the keys. Therefore this node hides
//! the keys, but keeps them until the messages of its replicas show that they know the new owner. Before that, it deletes
//! them neither on this node nor, through the replication stream, on the replicas. It asks the replicas ten times a
//! second, and does not wait for a failed one. When such a replica returns, this node answers its first message with the new
//! owner.

use super::NodeTable;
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

impl RetainedKeys {
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub fn record_shown(&mut self, replica: NodeKey, epoch: u64, slots: Arc<SlotSet>) {
        self.shown.insert(replica, (epoch, slots));
    }

    /// Adds the `lost` slots, and keeps only those that `stays` selects. Returns the orders to hide the keys of the new slots,
    /// and to delete the keys that no replica can need any more.
    pub fn update(
        &mut self,
        nodes: &NodeTable,
        lost: &SlotSet,
        stays: impl Fn(&u16) -> bool,
    ) -> Vec<NodeOrder> {
        self.slots = self.slots.union(lost).iter().filter(stays).collect();
        let due =
            self.unaware_replicas(nodes).fold(self.slots.clone(), |due, (_, unaware)| due.minus(&unaware));
        self.slots = self.slots.minus(&due);
        if self.slots.is_empty() {
            self.shown.clear();
        }
        let kept = lost.minus(&due);
        assert!(nodes.me().slots().is_disjoint(&kept.union(&due)), "the keys of an own slot are given up");
        let hide = (!kept.is_empty()).then(|| NodeOrder::HideSlots { slots: kept.ranges() });
        let drop = (!due.is_empty()).then(|| NodeOrder::DropSlots { slots: due.ranges() });
        hide.into_iter().chain(drop).collect()
    }

    /// Returns the replicas that may still consider moved slots to be slots of this node, with these slots.
    pub fn unaware_replicas(&self, nodes: &NodeTable) -> impl Iterator<Item = (NodeKey, SlotSet)> {
        let waited_for = nodes.replicas_of(nodes.myself()).filter(|(_, node)| !node.is_failed());
        waited_for.filter_map(move |(replica, _)| {
            let left = match self.shown.get(&replica) {
                Some((epoch, shown)) if *epoch == nodes.me().config_epoch => {
                    self.slots.minus(&self.slots.minus(shown))
                }
                // The replica has sent nothing since, or it does not know everything that this node has claimed.
                _ => self.slots.clone(),
            };
            (!left.is_empty()).then_some((replica, left))
        })
    }
}
