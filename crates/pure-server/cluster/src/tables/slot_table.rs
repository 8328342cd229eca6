//! The owners of the slots, and all else that this node knows about a slot.
//!
//! Each change asserts these rules. Rules 1 and 3 need a look at all nodes, so only debug builds check them.
//!
//! 1. The owner of a slot, the slot set of that node and the number of voters agree.
//! 2. Each change of an owner has a [`Cause`]. A claim needs a greater epoch than the last one, unless
//!    another node owns the slot and has given it up.
//! 3. A granted slot is not announced, and stays own until a claim or a command takes it.
//! 4. The keys of an own slot are never marked as stale, hidden or deleted.

use super::retained_keys::{Inquiry, RetainedKeys};
use super::{Node, NodeTable};
use crate::messages::Header;
use crate::nodes_conf::NodesConf;
use crate::view::{NodeKey, SlotOwners};
use crate::{LinkId, SlotSet, ViewAction};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Slots whose keys an operator moves, with the other node.
pub type OpenSlots = Arc<BTreeMap<u16, NodeKey>>;

/// The reason why a slot gets another owner.
#[derive(Clone, Copy, Debug)]
enum Cause {
    /// A command of an operator.
    Command,
    /// A node claims the slot with this epoch.
    Claim(u64),
    /// This node replaces its primary. The voters have compared the epochs, or an operator has decided.
    Promotion,
    /// The owner has become a replica, so the slot has no owner.
    Demotion,
    /// The owner is removed from the table.
    Removal,
    /// The files of this node show an owner for a slot that has none.
    Start,
}

/// The slots that another node claims.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    pub claimant: NodeKey,
    pub epoch: u64,
    pub slots: &'a SlotSet,
    /// The config epoch of the claimant before this claim.
    pub known_epoch: u64,
}

/// The changes that a claim has made.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Learned {
    /// The number of slots that the claimant has won.
    pub won: u16,
    /// The number of those that this node or its primary owned.
    pub taken_from_shard: u16,
    /// Those of them whose keys on this node are outdated now.
    pub lost: Vec<u16>,
    /// Whether the claimant has given up slots.
    pub has_given_up: bool,
}

/// A move by keys that CLUSTER SETSLOT NODE has ended here, and that a failover can still open again.
#[derive(Debug)]
pub struct EndedMove {
    /// This node was the target.
    pub is_taken: bool,
    pub other: NodeKey,
    /// The nodes that have not shown that they know the new owner.
    pub unaware: Vec<NodeKey>,
}

/// See the module's comment.
#[derive(Debug, Default)]
pub struct SlotTable {
    owners: Arc<SlotOwners>,
    /// The number of slots that have an owner.
    assigned: usize,
    /// Slots that their owner does not claim any more.
    /// They stay assigned to it until another node claims them.
    unclaimed: SlotSet,
    /// The epoch with which the owner last claimed each of these slots, if known.
    claimed_with: BTreeMap<u16, u64>,
    /// Slots that this table took from a node while the node claimed them.
    /// The node may not know its loss yet.
    outdated_claims: BTreeMap<NodeKey, SlotSet>,
    migrating: OpenSlots,
    importing: OpenSlots,
    ended_moves: BTreeMap<u16, EndedMove>,
    /// Slots of this node that another node may claim at any moment.
    /// Each grant has the greatest epoch with which this node has claimed its slots.
    grants: Vec<(SlotSet, u64)>,
    /// Slots whose keys on this node are outdated. They belonged to this node or its primary, and moved to
    /// other nodes. Or they did not belong to the primary when this node replaced it. The mark has no effect
    /// while this node owns the slot.
    stale_keys: SlotSet,
    /// Slots that CLUSTER DELSLOTS has left without an owner.
    deleted_slots: SlotSet,
    retained_keys: RetainedKeys,
}

impl SlotTable {
    pub fn owner(&self, slot: u16) -> Option<NodeKey> {
        self.owners.get(slot)
    }

    /// The owners of all slots, shared with views.
    pub fn owners(&self) -> &Arc<SlotOwners> {
        &self.owners
    }

    pub fn migrating(&self) -> &OpenSlots {
        &self.migrating
    }

    pub fn importing(&self) -> &OpenSlots {
        &self.importing
    }

    pub fn ended_moves(&self) -> &BTreeMap<u16, EndedMove> {
        &self.ended_moves
    }

    pub fn ended_moves_mut(&mut self) -> &mut BTreeMap<u16, EndedMove> {
        &mut self.ended_moves
    }

    /// The slots that their owners do not claim.
    pub fn unclaimed(&self) -> &SlotSet {
        &self.unclaimed
    }

    /// The slots of other nodes, or without an owner, whose keys on this node are outdated.
    pub fn stale_keys(&self, nodes: &NodeTable) -> SlotSet {
        self.stale_keys.minus(nodes.me().slots())
    }

    pub fn has_grants(&self) -> bool {
        self.grants.iter().any(|(slots, _)| !slots.is_empty())
    }

    pub fn granted(&self) -> SlotSet {
        self.grants.iter().fold(SlotSet::empty(), |all, (slots, _)| all.union(slots))
    }

    /// Returns the epoch with which this node claimed a slot that it has granted.
    /// A node with an older epoch is not the target of the grant. It has missed a failover.
    pub fn granted_with(&self, slot: u16) -> Option<u64> {
        self.grants.iter().find(|(slots, _)| slots.contains(slot)).map(|&(_, epoch)| epoch)
    }

    /// Returns the slots of this node for message headers.
    pub fn announced(&self, nodes: &NodeTable) -> Arc<SlotSet> {
        let own = nodes.me().slots();
        if self.has_grants() { Arc::new(own.minus(&self.granted())) } else { own.clone() }
    }

    /// Returns the owner of `slot`, and the epoch of its current or last claim.
    pub fn claim(&self, nodes: &NodeTable, slot: u16) -> Option<(NodeKey, u64)> {
        let owner = self.owner(slot)?;
        let epoch = match self.unclaimed.contains(slot) {
            true => self.claimed_with.get(&slot).copied().unwrap_or(0),
            false => nodes.config_epoch(owner),
        };
        Some((owner, epoch))
    }

    /// Returns the first node other than `sender` that claims one of the slots with a greater epoch.
    pub fn newer_owner(
        &self,
        nodes: &NodeTable,
        sender: NodeKey,
        epoch: u64,
        slots: &SlotSet,
    ) -> Option<NodeKey> {
        slots.iter().find_map(|slot| {
            let owner = self.owner(slot).filter(|&owner| owner != sender)?;
            let is_newer = match self.granted_with(slot) {
                Some(claimed_with) if owner == nodes.myself() => claimed_with > epoch,
                _ => !self.unclaimed.contains(slot) && nodes.config_epoch(owner) > epoch,
            };
            is_newer.then_some(owner)
        })
    }

    /// Checks whether a node that asks for votes knows the newest owner of all its slots. No node may own one
    /// of them with a greater epoch. And `holder`, the owner according to the request, must not have given
    /// one away before it reached this epoch. The error contains the owner.
    pub fn check_claimed(
        &self,
        nodes: &NodeTable,
        slots: &SlotSet,
        epoch: u64,
        holder: NodeKey,
    ) -> Result<(), (NodeKey, String)> {
        let holder_epoch = nodes.config_epoch(holder);
        for slot in slots.iter() {
            let Some((owner, owner_epoch)) = self.claim(nodes, slot) else { continue };
            if owner_epoch > epoch {
                return Err((owner, format!("slot {slot} epoch ({owner_epoch}) > reqEpoch ({epoch})")));
            }
            if owner != holder && holder_epoch >= epoch {
                return Err((owner, format!("slot {slot} was given to another node before epoch {epoch}")));
            }
        }
        Ok(())
    }

    /// Restores the marks of slots from nodes.conf.
    pub fn load_marks(&mut self, saved: &NodesConf) {
        self.unclaimed = saved.unclaimed.clone();
        self.stale_keys = saved.stale_keys.clone();
    }

    /// Gives a node those of the slots that have no owner, because the files of this node say so.
    pub fn adopt(&mut self, nodes: &mut NodeTable, owner: NodeKey, slots: &SlotSet) {
        let free = slots.iter().filter(|&slot| self.owner(slot).is_none()).collect();
        self.set_owner(nodes, &free, Some(owner), Cause::Start);
    }

    /// CLUSTER ADDSLOTS.
    pub fn add(&mut self, nodes: &mut NodeTable, slots: &SlotSet) {
        self.assign(nodes, slots, Some(nodes.myself()), Cause::Command);
        self.end_imports(slots);
        self.deleted_slots = self.deleted_slots.minus(slots);
    }

    /// CLUSTER DELSLOTS. The keys of the slots stay, whichever node takes the slots next.
    /// The operator may have moved them, or may still move them.
    pub fn delete(&mut self, nodes: &mut NodeTable, slots: &SlotSet) {
        self.assign(nodes, slots, None, Cause::Command);
        self.end_imports(slots);
        self.stale_keys = self.stale_keys.minus(slots);
        self.deleted_slots = self.deleted_slots.union(slots);
    }

    /// CLUSTER SETSLOT NODE.
    pub fn give(&mut self, nodes: &mut NodeTable, slot: u16, owner: NodeKey) {
        self.assign(nodes, &SlotSet::from_iter([slot]), Some(owner), Cause::Command);
    }

    /// CLUSTER FLUSHSLOTS.
    pub fn flush(&mut self, nodes: &mut NodeTable) {
        self.release(nodes, nodes.myself(), Cause::Command);
    }

    /// CLUSTER RESET.
    pub fn reset(&mut self, nodes: &mut NodeTable) {
        self.close_all();
        self.assign(nodes, &SlotSet::full(), None, Cause::Command);
    }

    /// Sets or clears the node to which an operator moves the keys of a slot.
    pub fn set_migrating(&mut self, slot: u16, target: Option<NodeKey>) {
        set_open(&mut self.migrating, slot, target);
    }

    /// Sets or clears the node from which an operator moves the keys of a slot to this node.
    pub fn set_importing(&mut self, slot: u16, source: Option<NodeKey>) {
        set_open(&mut self.importing, slot, source);
        if source.is_some() {
            self.stale_keys.remove(slot);
        }
    }

    /// Forgets all migrating and importing states.
    pub fn close_all(&mut self) {
        (self.migrating, self.importing) = Default::default();
        self.ended_moves.clear();
    }

    /// Claims slots whose keys a migration has copied to this node.
    pub fn take(&mut self, nodes: &mut NodeTable, slots: &SlotSet) {
        self.assign(nodes, slots, Some(nodes.myself()), Cause::Claim(nodes.me().config_epoch));
        self.end_imports(slots);
    }

    /// Grants slots of this node to another node. From now on this node does not claim them.
    pub fn grant(&mut self, nodes: &NodeTable, slots: SlotSet) {
        let claimed_with = nodes.me().config_epoch;
        self.set_unclaimed(&slots, claimed_with);
        self.grants.push((slots, claimed_with));
        self.check(nodes, &SlotSet::empty());
    }

    /// Claims those of the granted slots again that this node still owns.
    pub fn end_grant(&mut self, nodes: &NodeTable, slots: &SlotSet) {
        self.grants.retain_mut(|(granted, _)| {
            *granted = granted.minus(slots);
            !granted.is_empty()
        });
        self.set_claimed(&slots.intersection(nodes.me().slots()));
        self.check(nodes, slots);
    }

    /// Gives this node the slots of the primary that it replaces.
    ///
    /// The data of this node may be older than its knowledge about the slots. The executor deletes the keys
    /// of slots that belong to other nodes. If the process ends before that, the node deletes them after the
    /// restart. If the owner of a slot is unknown, the node deletes the keys when it learns the owner. It
    /// keeps those of slots that an operator has given up, because no other node may have them.
    pub fn inherit(&mut self, nodes: &mut NodeTable, primary: NodeKey) {
        self.inherit_slots(nodes, &nodes.slots(primary));
    }

    /// Like [`Self::inherit`], for the slots that a provisional primary claims.
    pub fn inherit_slots(&mut self, nodes: &mut NodeTable, slots: &SlotSet) {
        self.end_imports(slots);
        self.assign(nodes, slots, Some(nodes.myself()), Cause::Promotion);
        self.mark_stale(
            nodes,
            &SlotSet::full()
                .minus(nodes.me().slots())
                .minus(&self.deleted_slots)
                .minus(&self.importing.keys().copied().collect()),
        );
    }

    /// Records that this replica is about to delete the keys of its shard.
    /// If the process ends before the deletion is on disk, the node deletes them after the restart.
    pub fn leave_shard(&mut self, nodes: &NodeTable) {
        self.mark_stale(nodes, &nodes.slots(nodes.my_shard()).minus(nodes.me().slots()));
    }

    /// Takes all slots from a node that has become a replica.
    pub fn demote(&mut self, nodes: &mut NodeTable, key: NodeKey) {
        self.release(nodes, key, Cause::Demotion);
    }

    /// Removes a node and all references to it. Its slots have no owner after that.
    pub fn remove_node(&mut self, nodes: &mut NodeTable, key: NodeKey) -> Option<Node> {
        self.release(nodes, key, Cause::Removal);
        self.outdated_claims.remove(&key);
        self.ended_moves.retain(|_, ended| ended.other != key);
        for open in [&mut self.migrating, &mut self.importing] {
            if open.values().any(|&other| other == key) {
                Arc::make_mut(open).retain(|_, &mut other| other != key);
            }
        }
        nodes.remove(key)
    }

    /// Records which slots a node claims now. If it claims one of the others later, that is a new claim.
    pub fn end_outdated_claims(&mut self, key: NodeKey, claimed: &SlotSet) {
        let Some(outdated) = self.outdated_claims.get_mut(&key) else { return };
        *outdated = outdated.intersection(claimed);
        if outdated.is_empty() {
            self.outdated_claims.remove(&key);
        }
    }

    pub fn learn_claim(&mut self, nodes: &mut NodeTable, claim: Claim<'_>) -> Learned {
        let Claim { claimant, epoch, slots, known_epoch } = claim;
        let owned = nodes.slots(claimant);
        let mut learned = Learned::default();
        // A node has two links to each peer, so a later message may have arrived before this one.
        let is_overtaken = nodes.config_epoch(claimant) > epoch;
        if !is_overtaken {
            // The slots that the node does not claim any more stay assigned to it, so that requests are
            // redirected and not refused. Another node can claim them with an epoch above the last known one.
            learned.has_given_up = self.set_unclaimed(&owned.minus(slots), known_epoch);
            self.set_claimed(&owned.intersection(slots));
        }
        let won: SlotSet =
            slots.minus(&owned).iter().filter(|&slot| self.may_claim(nodes, claimant, slot, epoch)).collect();
        if won.is_empty() {
            return learned;
        }
        let myself = nodes.myself();
        let shard = nodes.my_shard();
        let is_primary = nodes.me().is_primary();
        let is_lost = |&slot: &u16| match self.owner(slot) {
            Some(owner) => owner == myself,
            None => is_primary && self.stale_keys.contains(slot),
        };
        learned.won = won.len();
        learned.lost = won.iter().filter(is_lost).collect();
        learned.taken_from_shard = won.intersection(&nodes.slots(shard)).len();
        self.assign(nodes, &won, Some(claimant), Cause::Claim(epoch));
        self.deleted_slots = self.deleted_slots.minus(&won);
        if is_overtaken {
            // The claimant has not claimed the slots with its current epoch.
            self.set_unclaimed(&won, epoch);
        }
        learned
    }

    /// Handles slots that now belong to other nodes. Returns the actions for their keys. See
    /// [`RetainedKeys`].
    pub fn release_keys(&mut self, nodes: &NodeTable, lost: &SlotSet) -> Vec<ViewAction> {
        self.mark_stale(nodes, lost);
        // If a slot comes back, the executor deletes its old keys at once.
        // If this node is a replica now, its keys are those of its primary.
        let me = nodes.me();
        let importing = &self.importing;
        let stays =
            |slot: &u16| !me.is_replica() && !me.slots().contains(*slot) && !importing.contains_key(slot);
        self.retained_keys.update(nodes, lost, stays)
    }

    /// Records which slots this node has according to one of its replicas.
    /// Returns the order for keys that need not stay.
    pub fn record_shown(&mut self, nodes: &NodeTable, sender: NodeKey, header: &Header) -> Vec<ViewAction> {
        if self.retained_keys.is_empty() || header.primary != Some(nodes.me().id) {
            return Vec::new();
        }
        self.retained_keys.record_shown(sender, header.config_epoch, header.slots.clone());
        self.release_keys(nodes, &SlotSet::empty())
    }

    /// Records the answer to a ping of this node.
    pub fn record_pong(&mut self, sender: NodeKey, link: LinkId) {
        self.retained_keys.record_pong(sender, link);
    }

    /// Returns the order for keys that need not stay, and the messages that end the wait for the others.
    pub fn review_keys(&mut self, nodes: &NodeTable) -> (Vec<ViewAction>, Inquiry) {
        if self.retained_keys.is_empty() {
            return Default::default();
        }
        let view_actions = self.release_keys(nodes, &SlotSet::empty());
        (view_actions, self.retained_keys.inquire(nodes))
    }

    /// Whether a node gets a slot that it claims with `epoch`.
    /// An importing slot can only pass to another node in the shard of its source, or in that of this node.
    ///
    /// A greater epoch than that of the owner always wins. A smaller one is enough if the owner has given up
    /// the slot, because an operator can give it to another node with DELSLOTS and ADDSLOTS. But the owner
    /// may also have granted it to a node that has not claimed it yet. So a node that lost the slot earlier,
    /// and does not know it, must not get it back.
    fn may_claim(&self, nodes: &NodeTable, claimant: NodeKey, slot: u16, epoch: u64) -> bool {
        let is_outdated = || self.outdated_claims.get(&claimant).is_some_and(|slots| slots.contains(slot));
        let shard = |key| nodes.get(key).map(|node| node.shard_id);
        let is_successor = |&source: &NodeKey| {
            let owner = self.owner(slot);
            let is_failover = source != claimant || owner.is_none_or(|owner| shard(owner) == shard(source));
            [shard(source), shard(nodes.myself())].contains(&shard(claimant))
                && is_failover
                && owner != Some(nodes.myself())
        };
        self.importing.get(&slot).is_none_or(is_successor)
            && self.claim(nodes, slot).is_none_or(|(owner, claimed_with)| {
                let is_given_up = owner != nodes.myself() && self.unclaimed.contains(slot);
                claimed_with < epoch || is_given_up && !is_outdated()
            })
    }

    fn mark_stale(&mut self, nodes: &NodeTable, slots: &SlotSet) {
        assert!(slots.is_disjoint(nodes.me().slots()), "the keys of an own slot are marked as stale");
        self.stale_keys = self.stale_keys.union(slots);
    }

    fn end_imports(&mut self, slots: &SlotSet) {
        slots.iter().for_each(|slot| self.set_importing(slot, None));
    }

    /// Records that the owners claim these slots.
    fn set_claimed(&mut self, slots: &SlotSet) {
        for slot in slots.intersection(&self.unclaimed).iter() {
            self.unclaimed.remove(slot);
            self.claimed_with.remove(&slot);
        }
    }

    /// Records that the owners do not claim these slots any more, and the epoch of the last claim.
    /// Returns whether that is news.
    fn set_unclaimed(&mut self, slots: &SlotSet, claimed_with: u64) -> bool {
        let added = slots.minus(&self.unclaimed);
        for slot in added.iter() {
            self.unclaimed.insert(slot);
            self.claimed_with.insert(slot, claimed_with);
        }
        !added.is_empty()
    }

    fn release(&mut self, nodes: &mut NodeTable, key: NodeKey, cause: Cause) {
        self.set_owner(nodes, &nodes.slots(key), None, cause);
    }

    fn assign(&mut self, nodes: &mut NodeTable, slots: &SlotSet, owner: Option<NodeKey>, cause: Cause) {
        self.set_owner(nodes, slots, owner, cause);
        self.set_claimed(slots);
    }

    /// The only function that changes owners.
    fn set_owner(&mut self, nodes: &mut NodeTable, slots: &SlotSet, owner: Option<NodeKey>, cause: Cause) {
        for slot in slots.iter() {
            let previous = self.owner(slot);
            if previous == owner {
                continue;
            }
            assert!(self.is_allowed(nodes, slot, owner, cause), "{cause:?} gives slot {slot} to {owner:?}");
            if let Some(previous) = previous {
                if owner.is_some() && !self.unclaimed.contains(slot) {
                    self.outdated_claims.entry(previous).or_default().insert(slot);
                }
                nodes.remove_slot(previous, slot);
                self.assigned -= 1;
            }
            if let Some(owner) = owner {
                if let Some(outdated) = self.outdated_claims.get_mut(&owner) {
                    outdated.remove(slot);
                }
                nodes.add_slot(owner, slot);
                self.assigned += 1;
            }
            Arc::make_mut(&mut self.owners).set(slot, owner);
        }
        self.check(nodes, slots);
    }

    /// Whether a change of the owner keeps rule 2.
    fn is_allowed(&self, nodes: &NodeTable, slot: u16, owner: Option<NodeKey>, cause: Cause) -> bool {
        let Some((previous, claimed_with)) = self.claim(nodes, slot) else { return true };
        let is_anothers = previous != nodes.myself();
        let is_replica = || nodes.get(previous).is_some_and(Node::is_replica);
        match cause {
            Cause::Command => true,
            Cause::Claim(epoch) => claimed_with < epoch || is_anothers && self.unclaimed.contains(slot),
            Cause::Promotion => owner == Some(nodes.myself()),
            Cause::Demotion => is_replica() && (is_anothers || self.granted_with(slot).is_none()),
            Cause::Removal => is_anothers,
            Cause::Start => false,
        }
    }

    /// Checks rules 1 and 3 in debug builds. The rules held before the change, so the sum of all slots proves
    /// that the slots outside `changed` still agree.
    fn check(&self, nodes: &NodeTable, changed: &SlotSet) {
        let has = |owner, slot| nodes.get(owner).is_some_and(|node| node.slots().contains(slot));
        debug_assert!(changed.iter().all(|slot| self.owner(slot).is_none_or(|owner| has(owner, slot))));
        debug_assert_eq!(
            nodes.iter().map(|(_, node)| usize::from(node.slots().len())).sum::<usize>(),
            self.assigned
        );
        debug_assert!(nodes.iter().all(|(_, node)| node.has_slots() != node.slots().is_empty()));
        debug_assert_eq!(nodes.voter_count(), nodes.voters().count());
        debug_assert!(self.grants.iter().all(|(granted, _)| granted.is_disjoint(&self.announced(nodes))));
    }
}

/// Changes an entry. A view may share the map, so an unchanged map is not copied.
fn set_open(open: &mut OpenSlots, slot: u16, other: Option<NodeKey>) {
    match other {
        Some(other) => drop(Arc::make_mut(open).insert(slot, other)),
        None if open.contains_key(&slot) => drop(Arc::make_mut(open).remove(&slot)),
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeFlags, NodeId};
    use shoal_state_machine::{Monotonic, Rng};

    /// Three primaries with the config epoch 5. This node is the first one.
    /// Each owns the slot with the number of its key.
    fn tables() -> (SlotTable, NodeTable, [NodeKey; 3]) {
        let mut slots = SlotTable::default();
        let mut nodes = NodeTable::new(7);
        let mut rng = Rng::new(2);
        let keys = [NodeFlags::MYSELF, NodeFlags::NONE, NodeFlags::NONE].map(|flags| {
            let id = NodeId::random(&mut rng);
            let key = nodes.add(Node::new(id, id, flags | NodeFlags::PRIMARY, Monotonic(0)));
            nodes.get_mut(key).unwrap().config_epoch = 5;
            slots.give(&mut nodes, key.0 as u16, key);
            key
        });
        (slots, nodes, keys)
    }

    fn set(slots: &[u16]) -> SlotSet {
        slots.iter().copied().collect()
    }

    #[test]
    fn slots_have_one_owner() {
        let (mut slots, mut nodes, [me, first, second]) = tables();
        slots.give(&mut nodes, 1, second);
        assert_eq!((&*nodes.slots(first), &*nodes.slots(second)), (&set(&[]), &set(&[1, 2])));
        slots.flush(&mut nodes);
        assert_eq!((slots.owner(0), nodes.slots(me).len(), nodes.quorum()), (None, 0, 1));
        assert!(
            slots
                .learn_claim(
                    &mut nodes,
                    Claim { claimant: second, epoch: 5, slots: &set(&[2]), known_epoch: 5 }
                )
                .has_given_up
        );
        assert_eq!((slots.unclaimed(), slots.owner(1)), (&set(&[1]), Some(second)));
    }

    #[test]
    fn a_granted_slot_stays_own_until_a_greater_epoch_claims_it() {
        let (mut slots, mut nodes, [me, target, _]) = tables();
        slots.grant(&nodes, set(&[0]));
        assert_eq!(
            slots.learn_claim(
                &mut nodes,
                Claim { claimant: target, epoch: 5, slots: &set(&[0, 1]), known_epoch: 5 }
            ),
            Learned::default()
        );
        assert_eq!((slots.owner(0), slots.announced(&nodes).len()), (Some(me), 0));
        let learned = slots.learn_claim(
            &mut nodes,
            Claim { claimant: target, epoch: 6, slots: &set(&[0, 1]), known_epoch: 5 },
        );
        assert_eq!(learned, Learned { won: 1, taken_from_shard: 1, lost: vec![0], has_given_up: false });
        assert_eq!(
            slots.release_keys(&nodes, &set(&[0])),
            [ViewAction::DropSlots { slots: set(&[0]).ranges() }]
        );
        assert_eq!(slots.stale_keys(&nodes), set(&[0]));
        slots.give(&mut nodes, 0, me);
        assert_eq!(slots.stale_keys(&nodes), set(&[]));
    }

    #[test]
    #[cfg(debug_assertions)]
    fn a_broken_rule_is_found() {
        let faults: [fn(&mut SlotTable, &mut NodeTable); 5] = [
            |slots, nodes| {
                nodes.add_slot(NodeKey(1), 2);
                slots.add(nodes, &set(&[9]));
            },
            |slots, nodes| slots.take(nodes, &set(&[1])),
            |slots, nodes| slots.demote(nodes, NodeKey(1)),
            |slots, nodes| drop(slots.remove_node(nodes, NodeKey(0))),
            |slots, nodes| drop(slots.release_keys(nodes, &set(&[0]))),
        ];
        for (index, fault) in faults.into_iter().enumerate() {
            let (mut slots, mut nodes, _) = tables();
            assert!(std::panic::catch_unwind(move || fault(&mut slots, &mut nodes)).is_err(), "{index}");
        }
    }
}
