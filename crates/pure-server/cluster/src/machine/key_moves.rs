//! Lets a move with CLUSTER SETSLOT and MIGRATE survive a failover of its source or its target.
//!
//! - A primary describes its moves to the replicas of both shards. A promoted replica continues them. With
//!   `durability`, it takes them from the members of its shard instead.
//! - The other side names the new primary from then on.
//! - SETSLOT NODE ends a move only on one node. That node keeps describing it until the nodes that can be
//!   elected know the new owner. A target that loses the slot meanwhile imports it again, and so does a
//!   successor that lacks it. They take the slot as soon as the source gives it up.

use super::effects::{Action, Effect};
use super::epochs::bump_config_epoch;
use super::state::State;
use crate::messages::Header;
use crate::tables::{EndedMove, Node};
use crate::view::NodeKey;
use crate::{KeyMove, LinkId, LogLevel, MoveSide, NodeId, SlotSet};
use shoal_protocol::slot::SLOT_COUNT;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct KeyMoves {
    own: Arc<[KeyMove]>,
    /// The replicas that get these moves.
    receivers: BTreeSet<NodeKey>,
    /// The number of changes of the state at the last review.
    reviewed: Option<u64>,
    /// The last description of each primary that has one. That of the own primary can be empty.
    heard: BTreeMap<NodeKey, Description>,
}

/// The moves of a primary, and the slots that it has claimed in the same message.
#[derive(Debug)]
struct Description {
    moves: Vec<KeyMove>,
    slots: Arc<SlotSet>,
}

impl Description {
    /// Leaves out the ended moves whose slot now belongs to a third shard.
    /// A successor of `replaced` would import it for ever.
    fn into_current(mut self, state: &State, sender: NodeKey, replaced: NodeKey) -> Vec<KeyMove> {
        self.moves.retain(|&KeyMove { slot, side, other }| {
            let has_ended =
                side == MoveSide::Taken || side == MoveSide::Migrating && !self.slots.contains(slot);
            let sides = [Some(sender), state.nodes().find(&other)].map(|key| shard_of(state, key?));
            let is_later_claim = |(owner, epoch)| {
                !sides.contains(&shard_of(state, owner)) && epoch > state.nodes().config_epoch(replaced)
            };
            !(has_ended && state.slots().claim(state.nodes(), slot).is_some_and(is_later_claim))
        });
        self.moves
    }
}

impl KeyMoves {
    /// nodes.conf lists a taken slot as both own and importing.
    pub fn new(state: &mut State) -> Self {
        for (&slot, &source) in state.slots().importing().clone().iter() {
            if state.owns(slot) {
                record_end(state, slot, source, true);
            }
        }
        Self::default()
    }

    pub fn own(&self) -> &Arc<[KeyMove]> {
        &self.own
    }

    /// Adapts the moves to a changed state. Returns the pings that inform the replicas.
    pub fn review(&mut self, state: &mut State) -> Vec<Effect> {
        if self.reviewed == Some(state.changes()) {
            return Vec::new();
        }
        follow_successors(state);
        review_ended(state);
        self.reviewed = Some(state.changes());
        let own = describe(state);
        let mut sides: BTreeSet<NodeKey> =
            own.iter().filter_map(|own| state.nodes().find(&own.other)).collect();
        sides.extend(own.first().map(|_| state.myself()));
        let replicas = sides.into_iter().flat_map(|side| state.nodes().replicas_of(side));
        let receivers = replicas.filter(|(_, node)| node.is_shoal()).map(|(key, _)| key).collect();
        if own == *self.own && receivers == self.receivers {
            return Vec::new();
        }
        self.own = own.into();
        let earlier = std::mem::replace(&mut self.receivers, receivers);
        earlier.union(&self.receivers).copied().map(Effect::Ping).collect()
    }

    /// Returns the pings whose answers show whether an ended move is known.
    pub fn cron(&mut self, state: &State) -> Vec<Effect> {
        self.reviewed = None;
        self.heard.retain(|&key, _| state.me().is_replica() && state.node(key).is_some_and(Node::is_primary));
        let ended = state.slots().ended_moves().values();
        let unaware: BTreeSet<NodeKey> = ended.flat_map(|ended| ended.unaware.iter().copied()).collect();
        unaware.into_iter().map(Effect::Ping).collect()
    }

    /// The moves for a message to this node.
    pub fn for_receiver(&self, state: &State, key: NodeKey) -> Vec<KeyMove> {
        let receiver = state.node(key).filter(|node| node.is_shoal());
        let Some(primary) = receiver.and_then(|node| state.node(node.primary?)) else { return Vec::new() };
        self.own.iter().filter(|own| [state.me().id, own.other].contains(&primary.id)).copied().collect()
    }

    /// Records a description. Only those on one link of the sender count, because they keep their order. The
    /// first one of the own primary counts on any link, because a planned failover can end before that link
    /// is open.
    pub fn record_heard(
        &mut self,
        state: &State,
        link: LinkId,
        sender: NodeKey,
        header: &Header,
        moves: &[KeyMove],
    ) {
        let is_first = state.my_primary() == Some(sender) && !self.heard.contains_key(&sender);
        if !link.is_accepted() && !is_first {
            return;
        }
        if state.my_primary().is_some_and(|primary| primary == sender || !moves.is_empty()) {
            let moves = moves.iter().take(2 * usize::from(SLOT_COUNT)).copied().collect();
            self.heard.insert(sender, Description { moves, slots: header.slots.clone() });
        } else {
            self.heard.remove(&sender);
        }
    }

    /// Keeps the moves of the shard when this node follows its next primary, which may fail before it
    /// describes them.
    pub fn record_follow(&mut self, state: &State, primary: NodeKey) {
        let known = match state.my_primary() {
            Some(earlier) => self.heard.remove(&earlier),
            None => Some(Description { moves: self.own.to_vec(), slots: state.me().slots().clone() }),
        };
        if state.is_of_my_shard(primary) {
            self.heard.extend(known.map(|description| (primary, description)));
        } else {
            self.heard.clear();
        }
    }

    /// Continues the moves of the primary that this node has replaced.
    pub fn record_promotion(&mut self, state: &mut State, replaced: NodeKey) {
        let mut heard = std::mem::take(&mut self.heard);
        if state.config().is_durable {
            return;
        }
        let described = heard.remove(&replaced).map(|own| own.into_current(state, replaced, replaced));
        for (sender, description) in heard {
            let moves = description.into_current(state, sender, replaced);
            let Some(other) = state.node(sender).map(|node| node.id) else { continue };
            let mirror = |of_other: KeyMove| {
                let side = match of_other.side {
                    MoveSide::Migrating => MoveSide::Importing,
                    // An import alone does not prove that the source has sent keys.
                    MoveSide::Importing if described.is_some() => return None,
                    MoveSide::Importing | MoveSide::Taken => MoveSide::Migrating,
                };
                Some(KeyMove { slot: of_other.slot, side, other })
            };
            resume(state, &moves.into_iter().filter_map(mirror).collect::<Vec<_>>());
        }
        resume(state, &described.unwrap_or_default());
    }
}

/// Opens the slots of moves that an earlier primary of this shard has not finished.
pub(super) fn resume(state: &mut State, moves: &[KeyMove]) {
    for &KeyMove { slot, side, other } in moves {
        let other = state.nodes().find(&other).filter(|&key| key != state.myself());
        let Some(other) = other else { continue };
        if !state.me().is_primary() {
            continue;
        }
        if side == MoveSide::Taken {
            record_end(state, slot, other, true);
        }
        // A provisional primary gets a migrating slot only with its ratification.
        let is_leftover = state.me().is_provisional
            && side == MoveSide::Migrating
            && state.slots().owner(slot).is_some_and(|owner| state.is_of_my_shard(owner));
        match (side, state.owns(slot) || is_leftover) {
            (MoveSide::Migrating, true) => state.slots_mut().set_migrating(slot, Some(other)),
            (MoveSide::Importing | MoveSide::Taken, false) => {
                state.slots_mut().set_importing(slot, Some(other));
            }
            _ => {}
        }
        state.changed();
    }
}

/// Ends the import or the migration of a slot.
pub(super) fn record_end(state: &mut State, slot: u16, other: NodeKey, is_taken: bool) {
    let must_know = |&(key, node): &(NodeKey, &Node)| {
        node.primary == Some(state.myself()) || is_taken && node.primary.unwrap_or(key) == other
    };
    let unaware = state.nodes().iter().filter(must_know).map(|(key, _)| key).collect();
    let slots = state.slots_mut();
    if is_taken {
        slots.set_importing(slot, None);
    } else {
        slots.set_migrating(slot, None);
    }
    slots.ended_moves_mut().insert(slot, EndedMove { is_taken, other, unaware });
}

/// Records which slots the shard of a node has, according to that node.
pub(super) fn record_shown(state: &mut State, sender: NodeKey, header: &Header) {
    let is_own_replica = header.primary == Some(state.me().id);
    for (&slot, ended) in state.slots_mut().ended_moves_mut() {
        if header.slots.contains(slot) == (is_own_replica && ended.is_taken) {
            ended.unaware.retain(|&key| key != sender);
        }
    }
}

/// Imports a lost slot again if its source has won it back before it knew about the end of the move. Returns
/// whether the keys must stay.
pub(super) fn reopen_lost(state: &mut State, slot: u16, winner: NodeKey) -> bool {
    let is_undone = |ended: &EndedMove| {
        ended.is_taken && !ended.unaware.is_empty() && shard_of(state, ended.other) == shard_of(state, winner)
    };
    let is_undone = state.slots().ended_moves().get(&slot).is_some_and(is_undone);
    if is_undone {
        state.log(
            LogLevel::Warning,
            format!("The source claims slot {slot} again. Setting it to importing state."),
        );
        state.slots_mut().set_importing(slot, Some(winner));
    }
    is_undone
}

/// Returns the node that has replaced a primary, or else that primary.
pub(super) fn successor(state: &State, key: NodeKey) -> NodeKey {
    let Some(node) = state.node(key) else { return key };
    let has_replaced = |&(other, facts): &(NodeKey, &Node)| {
        let is_newer = node.is_replica() || facts.config_epoch > node.config_epoch;
        facts.shard_id == node.shard_id && is_newer && other != state.myself()
    };
    let newest = state.nodes().voters().filter(has_replaced).max_by_key(|(_, facts)| facts.config_epoch);
    newest.map_or(key, |(other, _)| other)
}

fn follow_successors(state: &mut State) {
    let mut successors = BTreeMap::new();
    for (open, is_import) in
        [(state.slots().migrating().clone(), false), (state.slots().importing().clone(), true)]
    {
        for (&slot, &other) in open.iter() {
            let next = *successors.entry(other).or_insert_with(|| successor(state, other));
            if next == other || state.slots().owner(slot) == Some(other) {
                continue;
            }
            if is_import {
                state.slots_mut().set_importing(slot, Some(next));
            } else {
                state.slots_mut().set_migrating(slot, Some(next));
            }
            state.changed();
        }
    }
}

/// Forgets the ended moves that no failover can undo, and takes the slots that their source has given up.
fn review_ended(state: &mut State) {
    for (slot, ended) in std::mem::take(state.slots_mut().ended_moves_mut()) {
        let slots = state.slots();
        let source = if ended.is_taken { slots.importing().get(&slot).copied() } else { None };
        let is_given_up = slots.owner(slot).is_none() || slots.unclaimed().contains(slot);
        let matters =
            |&key: &NodeKey| state.node(key).is_some_and(|node| !node.is_failed() || node.has_slots());
        let is_open =
            ended.is_taken == (state.owns(slot) && !is_given_up) && ended.unaware.iter().any(matters);
        match source {
            Some(source) if is_given_up && !slots.has_grants() => take(state, slot, source),
            None if !is_open => state.changed(),
            _ => drop(state.slots_mut().ended_moves_mut().insert(slot, ended)),
        }
    }
}

fn take(state: &mut State, slot: u16, source: NodeKey) {
    state.log(LogLevel::Warning, format!("Taking slot {slot}, whose import a failover has interrupted."));
    state.change_slots(|slots, nodes| slots.give(nodes, slot, nodes.myself()));
    if state.me().config_epoch <= state.nodes().config_epoch(source) {
        bump_config_epoch(state);
    }
    record_end(state, slot, source, true);
    state.health_changed();
    state.when_safe(Action::BroadcastPong);
}

fn describe(state: &State) -> Vec<KeyMove> {
    let slots = state.slots();
    let migrating = slots.migrating().iter().map(|(slot, &other)| (slot, MoveSide::Migrating, other));
    let importing = slots.importing().iter().map(|(slot, &other)| (slot, MoveSide::Importing, other));
    let ended = slots.ended_moves().iter().map(|(slot, ended)| {
        (slot, if ended.is_taken { MoveSide::Taken } else { MoveSide::Migrating }, ended.other)
    });
    let all = migrating.chain(importing).chain(ended);
    all.filter_map(|(&slot, side, other)| Some(KeyMove { slot, side, other: state.node(other)?.id }))
        .collect()
}

fn shard_of(state: &State, key: NodeKey) -> Option<NodeId> {
    state.node(key).map(|node| node.shard_id)
}
