//! Handles the roles and slots that other nodes claim.
//!
//! A replica whose primary became a replica follows the new primary, even if it missed the change of slots.
//!
//! These rules keep stale claims from undoing a slot migration:
//!
//! - The source omits granted slots from its messages.
//!   So the claim of the target wins, even if the epoch of the source rises.
//! - A config epoch applies only together with the slots in the same message.
//!   So an overtaken message restores no claim.
//! - Nodes remember the epoch of the last claim for slots that their owner no longer claims. A claim up to
//!   that epoch is stale, and the source corrects its sender. `unclaimedSlots` in nodes.conf keeps these
//!   slots over a restart.
//! - A replica may have missed that its primary gave a slot away.
//!   If it asks for votes, a primary denies its vote and sends the owner of that slot.

use super::effects::{Action, Effect};
use super::key_moves;
use super::state::State;
use crate::messages::Header;
use crate::tables::{Capability, Claim, Node};
use crate::view::NodeKey;
use crate::{LogLevel, NodeFlags, NodeId, SlotSet};
use shoal_state_machine::record_situation;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The log text for a node whose shard has lost its last slot.
pub(super) const SHARD_IS_EMPTY: &str = "Configuration change detected. Reconfiguring myself as a replica of";
/// The log text for a node that is a replica of a replica.
pub(super) const SUB_REPLICA: &str = "I'm a sub-replica! Reconfiguring myself as a replica of grandmaster";

/// Handles the config epoch, the role and the slots in the header of PING, PONG or MEET.
///
/// The config epoch must change together with the slots that are claimed with it. So messages whose slots are
/// not read must not change it. With old slots and a new epoch, this node would tell the new owners that they
/// have lost the slots.
pub(super) fn learn(state: &mut State, sender: NodeKey, header: &Header) -> Vec<Effect> {
    let Some(node) = state.node_mut(sender) else { return Vec::new() };
    node.flags.clear(NodeFlags::NO_FAILOVER);
    node.flags.set(header.flags & NodeFlags::NO_FAILOVER);
    let known_epoch = node.config_epoch;
    if header.config_epoch > known_epoch {
        node.config_epoch = header.config_epoch;
        state.changed();
    }
    let was_my_replica = state.node(sender).is_some_and(|node| node.primary == Some(state.myself()));
    learn_role(state, sender, header);
    if was_my_replica && has_won_my_epoch(state, header) {
        return Vec::from_iter(decide_to_follow(state, SHARD_IS_EMPTY, sender));
    }
    learn_slots(state, sender, header, known_epoch)
}

/// Whether the owner of slots claims to follow its own replica or an unknown node, without a new epoch. It
/// has started with a nodes.conf from before its promotion. Its messages are ignored, so it fails and a
/// replica replaces it. Otherwise the shard would have no primary.
///
/// A message from before the promotion can also arrive late, on another link. The replaced primary may then
/// still own slots that it has given to another shard. If the message counted, that primary would find no
/// successor to follow.
///
/// In a cluster that heals itself, the former primary can be a spare by now.
/// No step lets an owner of slots follow a spare.
pub(super) fn denies_own_promotion(state: &State, header: &Header) -> bool {
    if header.shoal_version == 0 {
        return false;
    }
    let Some(primary) = header.primary else { return false };
    let nodes = state.nodes();
    let Some(sender) = nodes.find(&header.sender).filter(|&key| state.votes(key)) else { return false };
    let Some(owner) = nodes.get(sender) else { return false };
    // It may have lost its slots already, while its new role is not known here yet.
    let is_being_replaced = |node: &Node| {
        node.is_primary()
            && node.shard_id == owner.shard_id
            && node.config_epoch.max(header.config_epoch) < owner.config_epoch
    };
    let named = nodes.find(&primary).and_then(|key| nodes.get(key));
    record_situation("a primary returns as the replica of a forgotten node", || {
        named.is_none() && header.config_epoch <= owner.config_epoch
    });
    let is_spare = |node: &Node| node.is_primary() && !node.has_slots() && node.shard_id != owner.shard_id;
    let follows_spare = state.config().joins() && named.is_some_and(is_spare);
    follows_spare
        || header.config_epoch <= owner.config_epoch
            && named.is_none_or(|node| node.primary == Some(sender) || is_being_replaced(node))
}

/// Whether a replica knows a later claim of this node, which has started with a nodes.conf from before it.
/// With `durability`, even the same slots cannot be served, because no voter confirms the old epoch.
pub(super) fn knows_forgotten_claim(state: &State, header: &Header) -> bool {
    let me = state.me();
    let is_later = header.primary == Some(me.id) && header.config_epoch > me.config_epoch && me.is_primary();
    record_situation("a primary returns with a nodes.conf from before its claim", || is_later);
    is_later && (state.config().is_durable || !header.slots.minus(me.slots()).is_empty())
}

/// Handles the UPDATE message, in which one node describes the slots of another.
pub(super) fn on_update(state: &mut State, node: NodeId, epoch: u64, slots: &Arc<SlotSet>) -> Option<Effect> {
    let key = state.nodes().find(&node)?;
    let known_epoch = Some(state.nodes().config_epoch(key)).filter(|&known| known < epoch)?;
    if key == state.myself() {
        state.log(LogLevel::Warning, "Discarding UPDATE message about myself.");
        return None;
    }
    set_as_primary(state, key);
    state.node_mut(key)?.config_epoch = epoch;
    state.changed();
    let effect = learn_claims(state, Claim { claimant: key, epoch, slots, known_epoch });
    state.nodes_mut().share_slots(key, slots);
    effect
}

/// Compares the keys on disk with nodes.conf after a restart, because the two may disagree. The node takes
/// over slots with keys that have no owner. Slots of other nodes become importing, so that the operator can
/// decide. Slots that this node has given away are an exception. Their keys exist on two nodes, so this node
/// deletes them.
pub(super) fn check_loaded(state: &mut State, slots_with_keys: &SlotSet) {
    if !state.me().is_primary() {
        return;
    }
    // This node may still inherit the slots of a replaced primary.
    let is_of_shard =
        |slot: &u16| state.slots().owner(*slot).is_some_and(|owner| state.is_of_my_shard(owner));
    let slots_with_keys: &SlotSet =
        &slots_with_keys.iter().filter(|slot| !(state.is_self_electing() && is_of_shard(slot))).collect();
    let is_given =
        |slot: &u16| state.slots().owner(*slot).is_some() && !state.slots().importing().contains_key(slot);
    let stale = state.slots().stale_keys(state.nodes()).intersection(slots_with_keys);
    let given: SlotSet = stale.iter().filter(is_given).collect();
    if !given.is_empty() {
        let slots = given.ranges();
        let text = format!(
            "I have keys for slots that I have given to other nodes. Deleting them: {}",
            slots.with_spaces()
        );
        state.log(LogLevel::Warning, text);
        release_keys(state, &given);
        state.changed();
    }
    // A stray file must not make a spare the owner of slots. The goal names this node instead.
    if state.config().joins() && !state.me().has_slots() {
        return;
    }
    for slot in slots_with_keys.minus(&given).iter() {
        let owner = state.slots().owner(slot);
        let myself = state.myself();
        if owner == Some(myself) || state.slots().importing().contains_key(&slot) {
            continue;
        }
        let text = match owner {
            None => {
                state.change_slots(|slots, nodes| slots.adopt(nodes, myself, &SlotSet::from_iter([slot])));
                format!("I have keys for unassigned slot {slot}. Taking responsibility for it.")
            }
            Some(owner) => {
                state.slots_mut().set_importing(slot, Some(owner));
                format!(
                    "I have keys for slot {slot}, but the slot is assigned to another node. \
                     Setting it to importing state."
                )
            }
        };
        state.log(LogLevel::Warning, text);
        state.health_changed();
    }
}

/// Deletes the keys of moved slots that no replica can win any more.
/// Returns the messages that end the wait for the others.
pub(super) fn review_retained_keys(state: &mut State) -> Vec<Effect> {
    let (view_actions, inquiry) = state.change_slots(|slots, nodes| slots.review_keys(nodes));
    state.add_view_actions(view_actions);
    let mut effects: Vec<Effect> = inquiry.replicas.into_iter().map(Effect::Ping).collect();
    let owners: BTreeSet<NodeKey> =
        inquiry.slots.iter().filter_map(|slot| state.slots().owner(slot)).collect();
    for receiver in inquiry.voters {
        let others = owners.iter().filter(|&&owner| owner != receiver);
        effects.extend(others.map(|&about| Effect::Update { receiver, about, granted: Vec::new() }));
        effects.push(Effect::Ping(receiver));
    }
    effects
}

/// Makes a node a primary in the table. Does nothing if it is one already.
pub(super) fn set_as_primary(state: &mut State, key: NodeKey) {
    let Some(node) = state.node(key) else { return };
    if node.is_primary() {
        return;
    }
    let had_primary = node.primary.is_some();
    state.nodes_mut().set_primary(key, None);
    let is_me = key == state.myself();
    if is_me {
        state.set_provisional_primary(None);
    }
    state.nodes_mut().set_role(key, NodeFlags::PRIMARY);
    if let Some(node) = state.node_mut(key) {
        // An earlier vote was about the replacement of this node. Since then it has become a primary again.
        node.voted_at = None;
        if had_primary && !is_me {
            // The node replaces a primary that had replicas, so other replicas may migrate to it.
            node.flags.set(NodeFlags::MIGRATE_TO);
        }
    }
    state.health_changed();
}

/// Logs why this node follows `primary` from now on.
pub(super) fn decide_to_follow(state: &mut State, reason: &str, primary: NodeKey) -> Option<Effect> {
    state.log(LogLevel::Warning, format!("{reason} {}", state.node(primary)?.id));
    Some(Effect::Follow(primary))
}

/// Makes this node a replica of another node in the tables. Returns the ping that asks for the ID of its
/// shard, if that is unknown. After a failover with a made-up ID, the old primary would not recognise its
/// successor.
pub(super) fn follow(state: &mut State, primary: NodeKey) -> Option<Effect> {
    let myself = state.myself();
    state.set_provisional_primary(None);
    state.me_mut().is_provisional = false;
    state.set_vacated(SlotSet::empty());
    if state.me().is_primary() {
        state.me_mut().flags.clear(NodeFlags::MIGRATE_TO);
        state.nodes_mut().set_role(myself, NodeFlags::REPLICA);
        state.change_slots(|slots, nodes| slots.demote(nodes, myself));
        state.slots_mut().close_all();
        // A manual failover back may follow at once. The other nodes must know the roles by then.
        state.when_safe(Action::BroadcastPong);
    }
    state.nodes_mut().set_primary(myself, Some(primary));
    state.health_changed();
    state.node(primary).filter(|node| !node.has_named_shard).map(|_| Effect::Ping(primary))
}

/// Whether a former replica was elected in the epoch that this node has taken without votes, for example for
/// SETSLOT NODE. The usual end of a collision could give the shard back to this node and its older data.
fn has_won_my_epoch(state: &State, header: &Header) -> bool {
    header.primary.is_none()
        && header.config_epoch == state.me().config_epoch
        && !header.slots.is_disjoint(state.me().slots())
        && !state.slots().has_grants()
}

/// Records whether a node is a primary, or which primary it follows.
fn learn_role(state: &mut State, sender: NodeKey, header: &Header) {
    let Some(primary_id) = header.primary else {
        set_as_primary(state, sender);
        return;
    };
    let Some(node) = state.node_mut(sender) else { return };
    if !node.is_replica() {
        node.flags.clear(NodeFlags::MIGRATE_TO);
        super::ratification::see_demotion(state, sender);
        state.nodes_mut().set_role(sender, NodeFlags::REPLICA);
        state.change_slots(|slots, nodes| slots.demote(nodes, sender));
        state.slots_mut().end_outdated_claims(sender, &SlotSet::empty());
        state.health_changed();
    }
    if let Some(primary) = state.nodes().find(&primary_id)
        && primary != sender
        && state.node(sender).is_some_and(|node| node.primary != Some(primary))
    {
        state.nodes_mut().set_primary(sender, Some(primary));
        state.changed();
    }
}

/// Compares the slots that a message claims with the table. Newer claims change the table, and older ones get
/// an answer. `known_epoch` is the config epoch of the sender before this message.
fn learn_slots(state: &mut State, sender: NodeKey, header: &Header, known_epoch: u64) -> Vec<Effect> {
    let Some(node) = state.node(sender) else { return Vec::new() };
    let is_primary = node.is_primary();
    let shown = if is_primary { Some(sender) } else { node.primary };
    let is_known = shown.and_then(|key| state.node(key)).is_none_or(|shown| *shown.slots() == header.slots);
    let epoch = header.config_epoch;
    let slots = &header.slots;
    let mut effects = Vec::new();
    if is_primary {
        state.slots_mut().end_outdated_claims(sender, slots);
        // A slot that its owner had given up stays in the table, so equal slots can still be news.
        let unclaimed = state.slots().unclaimed();
        if !is_known || !unclaimed.is_empty() && !unclaimed.is_disjoint(slots) {
            effects.extend(learn_claims(state, Claim { claimant: sender, epoch, slots, known_epoch }));
        }
        state.nodes_mut().share_slots(sender, slots);
        if let Some(node) = state.node_mut(sender) {
            node.withholds_slots = !is_known && !node.slots().minus(slots).is_empty();
        }
        // The sender may have replaced a node that had just claimed slots.
        let replaced = (state.config().is_durable || !is_known && header.shoal_version > 0)
            .then(|| primary_of_shard(state, sender))
            .flatten()
            .filter(|key| state.nodes().config_epoch(*key) < epoch);
        effects.extend(replaced.map(|about| Effect::Update { receiver: sender, about, granted: Vec::new() }));
        // The claim of the replaced node can also arrive last.
        let successor = if is_known { sender } else { key_moves::successor(state, sender) };
        if successor != sender && state.votes(sender) && header.shoal_version > 0 {
            effects.push(Effect::Update { receiver: successor, about: sender, granted: Vec::new() });
        }
    }
    if !is_known {
        effects.extend(answer_old_claims(state, sender, epoch, slots));
    }
    effects
}

/// Informs a sender that claims slots of an owner with a greater epoch.
fn answer_old_claims(state: &mut State, sender: NodeKey, epoch: u64, slots: &SlotSet) -> Option<Effect> {
    let owner = state.slots().newer_owner(state.nodes(), sender, epoch, slots)?;
    let sender_id = state.node(sender)?.id;
    let owner_id = state.node(owner)?.id;
    let text =
        format!("Node {sender_id} has old slots configuration, sending an UPDATE message about {owner_id}");
    state.log(LogLevel::Verbose, text);
    let is_stale =
        |slot: &u16| state.slots().granted_with(*slot).is_some_and(|claimed_with| claimed_with > epoch);
    Some(Effect::Update { receiver: sender, about: owner, granted: slots.iter().filter(is_stale).collect() })
}

/// Assigns the slots of a claim, and adapts this node. If its shard has lost its last slot, it
/// follows the new owner. Otherwise it deletes the keys of the lost slots.
fn learn_claims(state: &mut State, claim: Claim<'_>) -> Option<Effect> {
    let mut learned = state.change_slots(|table, nodes| table.learn_claim(nodes, claim));
    let reopened =
        learned.lost.extract_if(.., |slot| key_moves::reopen_lost(state, *slot, claim.claimant)).count();
    if learned.won > 0 {
        state.health_changed();
    } else if learned.has_given_up {
        state.changed();
    }
    let taken = learned.taken_from_shard;
    let is_emptied = taken > 0 && reopened == 0 && state.nodes().slots(state.nodes().my_shard()).is_empty();
    // The members of a shard stay together, even if another shard has taken its last slots.
    // After a restart, the news can come before the first message of the successor.
    let may_be_shoal = |node: &Node| !node.capabilities.lacks(Capability::Shoal);
    let may_follow = |key: &NodeKey| state.config().is_durable || state.node(*key).is_some_and(may_be_shoal);
    let successor = is_emptied.then(|| primary_of_shard(state, state.nodes().my_shard())).flatten();
    if let Some(successor) = successor.filter(may_follow) {
        return decide_to_follow(state, SHARD_IS_EMPTY, successor);
    }
    if is_emptied && (state.config().allow_replica_migration || claim.slots.len() == taken) {
        return decide_to_follow(state, SHARD_IS_EMPTY, claim.claimant);
    }
    let grand_primary = state.my_primary_node().and_then(|node| node.primary);
    if let Some(grand_primary) = grand_primary.filter(|&key| key != state.myself()) {
        return decide_to_follow(state, SUB_REPLICA, grand_primary);
    }
    if !learned.lost.is_empty() {
        release_keys(state, &learned.lost.into_iter().collect());
    }
    None
}

/// A primary can lose all its slots before it learns that one of the winners has joined its shard.
/// It follows that node then.
pub(super) fn follow_late_successor(
    state: &mut State,
    sender: NodeKey,
    was_of_my_shard: bool,
) -> Option<Effect> {
    let me = state.me();
    let node = state.node(sender)?;
    let is_news = !was_of_my_shard && state.is_of_my_shard(sender);
    let has_replaced_me =
        node.votes() && node.config_epoch > me.config_epoch && me.is_primary() && !me.has_slots();
    (is_news && has_replaced_me).then(|| decide_to_follow(state, SHARD_IS_EMPTY, sender)).flatten()
}

/// Returns another node of the same shard that owns slots.
fn primary_of_shard(state: &State, key: NodeKey) -> Option<NodeKey> {
    let shard = state.node(key)?.shard_id;
    state
        .nodes()
        .voters()
        .find(|(other, node)| *other != key && node.shard_id == shard)
        .map(|(other, _)| other)
}

fn release_keys(state: &mut State, lost: &SlotSet) {
    let view_actions = state.change_slots(|slots, nodes| slots.release_keys(nodes, lost));
    state.add_view_actions(view_actions);
}
