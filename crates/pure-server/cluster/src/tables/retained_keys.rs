//! Slots that moved to other nodes while their keys are still on this node.
//!
//! A replica that does not know the new owner of a slot may still win an election and replace this node. It
//! then claims the slot with a greater epoch than the new owner has. The voters allow this if they do not
//! know the new owner either, for example because it was disconnected during its claim. In this case the
//! replica needs the keys. Therefore this node hides the keys, but keeps them until the messages of its
//! replicas show that they know the new owner. Before that, it deletes them neither on this node nor, through
//! the replication stream, on the replicas. It asks the replicas ten times a second.
//!
//! A failed replica may never answer, but it can still receive the deletion. So this node tells the voters
//! the new owner instead. Once a majority knows it, that replica cannot win an election with the slot.

use super::{Node, NodeTable};
use crate::view::NodeKey;
use crate::{LinkId, SlotSet, ViewAction};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct RetainedKeys {
    slots: SlotSet,
    /// The last report of each replica about the slots of this node: the config epoch and the slots.
    shown: BTreeMap<NodeKey, (u64, Arc<SlotSet>)>,
    /// The voters that have been sent the new owners and then a ping, with the link of both.
    told_voters: BTreeMap<NodeKey, LinkId>,
    /// The voters that have answered this ping.
    aware_voters: BTreeSet<NodeKey>,
}

/// The messages that end the wait for the deletion.
#[derive(Debug, Default)]
pub struct Inquiry {
    /// The answers of these replicas show what they know.
    pub replicas: Vec<NodeKey>,
    /// Each of these voters needs an UPDATE about each owner of the slots, and then a ping.
    pub voters: Vec<NodeKey>,
    pub slots: SlotSet,
}

impl RetainedKeys {
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub fn record_shown(&mut self, replica: NodeKey, epoch: u64, slots: Arc<SlotSet>) {
        self.shown.insert(replica, (epoch, slots));
    }

    /// Records the answer to a ping of this node.
    pub fn record_pong(&mut self, sender: NodeKey, link: LinkId) {
        if self.told_voters.remove(&sender) == Some(link) {
            self.aware_voters.insert(sender);
        }
    }

    /// Adds the `lost` slots, and keeps only those that `stays` selects. Returns the actions to hide the keys
    /// of the new slots, and to delete the keys that no replica can need any more.
    pub fn update(
        &mut self,
        nodes: &NodeTable,
        lost: &SlotSet,
        stays: impl Fn(&u16) -> bool,
    ) -> Vec<ViewAction> {
        if !lost.is_empty() {
            self.told_voters.clear();
            self.aware_voters.clear();
        }
        self.slots = self.slots.union(lost).iter().filter(stays).collect();
        let due =
            self.unaware_replicas(nodes).fold(self.slots.clone(), |due, (_, unaware)| due.minus(&unaware));
        self.slots = self.slots.minus(&due);
        if self.slots.is_empty() {
            self.shown.clear();
        }
        let kept = lost.minus(&due);
        assert!(nodes.me().slots().is_disjoint(&kept.union(&due)), "the keys of an own slot are given up");
        let hide = (!kept.is_empty()).then(|| ViewAction::HideSlots { slots: kept.ranges() });
        let drop = (!due.is_empty()).then(|| ViewAction::DropSlots { slots: due.ranges() });
        hide.into_iter().chain(drop).collect()
    }

    /// The messages that the caller must send now.
    pub fn inquire(&mut self, nodes: &NodeTable) -> Inquiry {
        let is_failed = |key: &NodeKey| nodes.get(*key).is_some_and(Node::is_failed);
        let (failed, replicas): (Vec<NodeKey>, _) =
            self.unaware_replicas(nodes).map(|(replica, _)| replica).partition(is_failed);
        let mut inquiry = Inquiry { replicas, ..Inquiry::default() };
        if failed.is_empty() {
            return inquiry;
        }
        inquiry.slots = self.slots.clone();
        for (key, voter) in nodes.voters().filter(|(key, _)| !self.aware_voters.contains(key)) {
            // The answer to an earlier ping would prove nothing.
            if let Some(link) = voter.link
                && voter.is_link_open
                && voter.ping_sent.is_none()
            {
                self.told_voters.insert(key, link);
                inquiry.voters.push(key);
            }
        }
        inquiry
    }

    /// Returns the replicas that may still win the moved slots, with these slots.
    fn unaware_replicas(&self, nodes: &NodeTable) -> impl Iterator<Item = (NodeKey, SlotSet)> {
        let is_aware =
            |(key, _): &(NodeKey, &Node)| *key == nodes.myself() || self.aware_voters.contains(key);
        let has_majority = nodes.voters().filter(is_aware).count() >= nodes.quorum();
        let waited_for =
            nodes.replicas_of(nodes.myself()).filter(move |(_, node)| !(node.is_failed() && has_majority));
        waited_for.filter_map(move |(replica, _)| {
            let left = match self.shown.get(&replica) {
                Some((epoch, shown)) if *epoch == nodes.me().config_epoch => {
                    self.slots.minus(&self.slots.minus(shown))
                }
                // The replica has sent nothing since, or it does not know everything that this node has
                // claimed.
                _ => self.slots.clone(),
            };
            (!left.is_empty()).then_some((replica, left))
        })
    }
}
