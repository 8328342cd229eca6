//! Handles the roles and slots that other nodes claim.
//!
//! A replica whose primary became a replica follows the new primary, even if it missed the change of slots.
//!
//! These rules keep stale claims from undoing a slot migration:
//!
//! - The source omits granted slots from its messages. So the claim of the target wins, even if the epoch of the source rises.
//! - A config epoch applies only together with the slots in the same message. So an overtaken message restores no claim.
//! - Nodes remember the epoch of the last claim for slots that their owner no longer claims. A claim up to that epoch is stale,
//!   and the source corrects its sender. `unclaimedSlots` in nodes.conf keeps these slots over a restart.
//! - A replica may have missed that its primary gave a slot away. If it asks for votes, a primary denies its vote and sends the
//!   owner of that slot.

use super::ClusterMachine;
use super::announce::Action;
use crate::interface::LogLevel;
use crate::messages::Header;
use crate::view::NodeKey;
use crate::{NodeFlags, NodeId, SlotSet};
use std::sync::Arc;

impl ClusterMachine {
    /// Records whether a node is a primary, or which primary it follows.
    pub(super) fn learn_role(&mut self, sender: NodeKey, header: &Header) {
        let Some(primary_id) = header.primary else {
            self.set_as_primary(sender);
            return;
        };
        let Some(node) = self.table.get_mut(sender) else { return };
        if !node.is_replica() {
            node.flags.clear(NodeFlags::MIGRATE_TO);
            self.table.set_role(sender, NodeFlags::REPLICA);
            self.slots.demote(&mut self.table, sender);
            self.slots.end_outdated_claims(sender, &SlotSet::empty());
            self.pending_checks.state = true;
            self.changed();
        }
        if let Some(primary) = self.table.find(&primary_id)
            && primary != sender
            && self.table.get(sender).is_some_and(|node| node.primary != Some(primary))
        {
            self.table.set_primary(sender, Some(primary));
            self.changed();
        }
    }

    /// Makes a node a primary in the table. Does nothing if it is one already.
    pub(super) fn set_as_primary(&mut self, key: NodeKey) {
        let Some(node) = self.table.get(key) else { return };
        if node.is_primary() {
            return;
        }
        let had_primary = node.primary.is_some();
        self.table.set_primary(key, None);
        let is_me = key == self.myself;
        self.never_synced &= !is_me;
        self.table.set_role(key, NodeFlags::PRIMARY);
        if let Some(node) = self.table.get_mut(key) {
            // An earlier vote was about the replacement of this node. Since then it has become a primary again.
            node.voted_at = None;
            if had_primary && !is_me {
                // The node replaces a primary that had replicas, so other replicas may migrate to it.
                node.flags.set(NodeFlags::MIGRATE_TO);
            }
        }
        self.pending_checks.state = true;
        self.changed();
    }

    /// Compares the slots that a message claims with the table. Newer claims change the table, and older ones get an answer.
    /// `known_epoch` is the config epoch of the sender before this message.
    pub(super) fn learn_slots(&mut self, sender: NodeKey, header: &Header, known_epoch: u64) {
        let Some(node) = self.table.get(sender) else { return };
        let is_primary = node.is_primary();
        let shown = if is_primary { Some(sender) } else { node.primary };
        if is_primary {
            self.slots.end_outdated_claims(sender, &header.slots);
        }
        let Some(shown) = shown.and_then(|key| self.table.get(key)) else { return };
        if Arc::ptr_eq(shown.slots(), &header.slots) {
            return;
        }
        if *shown.slots() == header.slots {
            if is_primary {
                self.table.share_slots(sender, &header.slots);
            }
            return;
        }
        if is_primary {
            self.learn_claims(sender, header.config_epoch, &header.slots, known_epoch);
        }
        self.answer_old_claims(sender, header.config_epoch, &header.slots);
    }

    /// Informs a sender that claims slots of an owner with a greater epoch.
    fn answer_old_claims(&mut self, sender: NodeKey, epoch: u64, slots: &SlotSet) {
        let Some(owner) = self.slots.newer_owner(&self.table, sender, epoch, slots) else { return };
        if let (Some(sender), Some(owner)) = (self.table.get(sender), self.table.get(owner)) {
            let text = format!(
                "Node {} has old slots configuration, sending an UPDATE message about {}",
                sender.id.as_str(),
                owner.id.as_str()
            );
            self.log(LogLevel::Verbose, text);
        }
        let is_stale =
            |slot: &u16| self.slots.granted_with(*slot).is_some_and(|claimed_with| claimed_with > epoch);
        let granted: SlotSet = slots.iter().filter(is_stale).collect();
        self.send_update(sender, owner, &granted);
    }

    /// Handles the UPDATE message, in which one node describes the slots of another.
    pub(super) fn on_update(&mut self, node: NodeId, config_epoch: u64, slots: &Arc<SlotSet>) {
        let Some(key) = self.table.find(&node) else { return };
        let Some(known_epoch) = self.table.get(key).map(|node| node.config_epoch) else { return };
        if known_epoch >= config_epoch {
            return;
        }
        if key == self.myself {
            self.log(LogLevel::Warning, "Discarding UPDATE message about myself.".to_owned());
            return;
        }
        self.set_as_primary(key);
        if let Some(node) = self.table.get_mut(key) {
            node.config_epoch = config_epoch;
        }
        self.changed();
        self.learn_claims(key, config_epoch, slots, known_epoch);
    }

    /// Assigns the slots that `claimant` claims with `epoch`, and adapts this node. If its shard has lost its last slot, it
    /// follows the new owner. Otherwise it deletes the keys of the lost slots.
    fn learn_claims(&mut self, claimant: NodeKey, epoch: u64, slots: &Arc<SlotSet>, known_epoch: u64) {
        if claimant == self.myself {
            return;
        }
        let learned = self.slots.learn_claim(&mut self.table, claimant, epoch, slots, known_epoch);
        self.pending_checks.state |= learned.won > 0;
        if learned.won > 0 || learned.has_given_up {
            self.changed();
        }
        self.table.share_slots(claimant, slots);
        self.react_to_lost_slots(claimant, learned.taken_from_shard, usize::from(slots.len()), &learned.lost);
    }

    fn react_to_lost_slots(&mut self, claimant: NodeKey, taken: usize, claimed: usize, lost: &[u16]) {
        let my_primary = self.my_primary();
        let my_shard = my_primary.unwrap_or(self.myself);
        let shard_is_empty = self.table.get(my_shard).is_none_or(|node| node.slots().is_empty());
        let grand_primary = my_primary.and_then(|key| self.table.get(key)).and_then(|node| node.primary);
        if taken > 0 && shard_is_empty && (self.config.allow_replica_migration || claimed == taken) {
            self.log_follow("Configuration change detected. Reconfiguring myself as a replica of", claimant);
            self.follow(claimant);
        } else if let Some(grand_primary) = grand_primary.filter(|&key| key != self.myself) {
            self.log_follow(super::migration::SUB_REPLICA, grand_primary);
            self.follow(grand_primary);
        } else if !lost.is_empty() {
            self.orders.extend(self.slots.release_keys(&self.table, &lost.iter().copied().collect()));
        }
    }

    pub(super) fn log_follow(&mut self, text: &str, primary: NodeKey) {
        if let Some(node) = self.table.get(primary) {
            let line = format!("{text} {}", node.id.as_str());
            self.log(LogLevel::Warning, line);
        }
    }

    /// Makes this node a replica of `primary`.
    pub(super) fn follow(&mut self, primary: NodeKey) {
        if primary == self.myself {
            return;
        }
        if self.me().is_primary() {
            self.me_mut().flags.clear(NodeFlags::MIGRATE_TO);
            self.table.set_role(self.myself, NodeFlags::REPLICA);
            self.slots.demote(&mut self.table, self.myself);
            self.slots.close_all();
            // A manual failover back may follow at once. The other nodes must know the roles by then.
            self.when_safe(Action::BroadcastPong { only_shard: false });
        }
        self.never_synced |= self.my_primary() != Some(primary);
        self.table.set_primary(self.myself, Some(primary));
        self.reset_manual_failover();
        self.election = super::Election::Idle;
        self.pending_checks.state = true;
        self.changed();
    }
}
