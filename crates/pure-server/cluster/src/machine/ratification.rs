//! A vote of all shards on a new config epoch.
//!
//! Votes of a majority of the primaries are safe because two majorities share a node. A
//! [provisional primary](super::provisional_primary) lacks the knowledge of its predecessor, so it
//! gives no votes, and moves no slots. It asks the leader of every other shard instead.
//! Each leader announces all safe slots of its shard. So after this vote, the provisional primary knows each
//! slot that another shard has served, and can take the *leftovers* of its predecessor.
//!
//! Lost primaries may also have voted for claims that no node has seen. The new epoch is far above these. All
//! unconfirmed claims from before a ratification or an election need one too. The members of each shard save
//! the epoch before their leader votes, and only leaders confirm claims.

use super::effects::{Action, Effect};
use super::epochs::set_config_epoch;
use super::slot_claims::is_contested;
use super::state::State;
use crate::messages::{Header, RatificationRequest};
use crate::safe_slots::epoch_to_ratify;
use crate::tables::{Capability, Node};
use crate::view::NodeKey;
use crate::{LogLevel, NodeId, NodeStatus, SlotSet};
use shoal_replication::quorum::Rule;
use shoal_state_machine::{Backoff, Monotonic, Rng, record_situation};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The minimum time of an attempt. A random time of up to the same length is added.
const ATTEMPTS: Backoff = Backoff::new(400, 1600);

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct Ratification {
    request: Option<RatificationRequest>,
    votes: BTreeSet<NodeKey>,
    attempts: u32,
    next_at: Monotonic,
    /// The epoch of the last ratification that any node has begun, as far as this node has reacted to it.
    seen: u64,
    /// No attempt begins before this time.
    waits_until: Monotonic,
}

/// The answers of another shard.
#[derive(Default)]
struct Tally {
    nodes: usize,
    answers: usize,
    /// The greatest config epoch of its nodes with slots.
    owner_epoch: Option<u64>,
    /// The greatest config epoch of its leaders that have answered.
    leader_epoch: Option<u64>,
    /// Its primary has `async`, or runs another program.
    is_exempt: bool,
}

impl Ratification {
    /// Begins the attempts that are due, and asks the missing voters again.
    pub fn cron(&mut self, state: &mut State, rng: &mut Rng, has_outdated_claim: bool) -> Vec<Effect> {
        self.give_way(state);
        record_situation("an unconfirmed claim lets a provisional primary go first", || {
            has_outdated_claim && state.now() < self.waits_until
        });
        let has_leftovers =
            || state.is_self_electing() && state.me().has_slots() && !leftovers(state).is_empty();
        let is_needed = state.me().is_provisional || has_outdated_claim || has_leftovers();
        if !is_needed || state.me().is_replica() {
            self.end();
            return Vec::new();
        }
        if state.now() < self.next_at.max(self.waits_until) {
            return self.ask(state);
        }
        let leftovers = Arc::new(leftovers(state));
        if !is_complete(state, &leftovers, |_, node| node.is_up() && node.is_link_open) {
            self.end();
            return Vec::new();
        }
        let known = state.current_epoch().max(state.last_vote_epoch());
        let epoch = if self.attempts == 0 { epoch_to_ratify(known) } else { known.saturating_add(1) };
        if epoch > known {
            state.record_vote(epoch);
            state.record_ratification(epoch);
            self.seen = epoch;
            state.when_safe(Action::AskShards);
            let attempt_ms = ATTEMPTS.doubled_ms(self.attempts);
            self.next_at = state.now().plus_ms(attempt_ms + rng.below(attempt_ms));
            self.attempts = self.attempts.saturating_add(1);
            self.request = Some(RatificationRequest { epoch, leftovers });
            self.votes.clear();
        }
        Vec::new()
    }

    /// Asks the nodes that have not voted. They first learn who claims the leftovers.
    pub fn ask(&mut self, state: &mut State) -> Vec<Effect> {
        self.count(state);
        let owners: Vec<NodeKey> = predecessors(state).map(|(key, _)| key).collect();
        let mut effects = Vec::new();
        for receiver in state.nodes().keys().into_iter().filter(|&key| self.request_for(state, key).is_some())
        {
            effects.extend(owners.iter().map(|&about| Effect::Update {
                receiver,
                about,
                granted: Vec::new(),
            }));
            effects.push(Effect::Ping(receiver));
        }
        effects
    }

    /// The request for a message to this node.
    pub fn request_for(&self, state: &State, key: NodeKey) -> Option<RatificationRequest> {
        let request = self.request.as_ref().filter(|request| request.epoch <= state.saved_epoch())?;
        let node = state.node(key).filter(|node| node.capabilities.has(Capability::SafeSlots))?;
        let is_asked = match node.primary.and_then(|primary| state.node(primary)) {
            _ if state.is_of_my_shard(key) => node.is_replica() && !request.leftovers.is_empty(),
            Some(primary) => !primary.has_slots(),
            None => true,
        };
        (is_asked && !self.votes.contains(&key)).then(|| request.clone())
    }

    /// Counts a vote, unless the latest claim of the voter is still on its way.
    pub fn on_vote(&mut self, state: &mut State, voter: NodeKey, header: &Header) {
        let is_known = |node: &Node| match header.primary {
            Some(_) => node.is_replica(),
            None => node.is_primary() && node.config_epoch >= header.config_epoch,
        };
        if self.request.as_ref().is_some_and(|request| request.epoch == header.current_epoch)
            && state.node(voter).is_some_and(is_known)
        {
            self.votes.insert(voter);
            self.count(state);
        }
    }

    /// Lets a provisional primary finish first. Its request outdates the unconfirmed claims of this node.
    /// A new attempt for them would defeat it, and these claims need its vote.
    fn give_way(&mut self, state: &State) {
        let last = state.last_ratification();
        if std::mem::replace(&mut self.seen, last) < last && !state.me().is_provisional {
            self.waits_until = state.now().plus_ms(ATTEMPTS.first_ms());
        }
    }

    fn end(&mut self) {
        *self = Self { seen: self.seen, waits_until: self.waits_until, ..Self::default() };
    }

    fn count(&mut self, state: &mut State) {
        let Some(RatificationRequest { epoch, leftovers: asked }) = self.request.clone() else { return };
        // A later vote of this node may have given the leftovers to another shard. After a restart, the new
        // epoch would apply to granted slots too.
        let is_valid = state.me().is_primary()
            && epoch == state.last_vote_epoch()
            && epoch > state.me().config_epoch
            && state.has_shared_ratification(epoch)
            && !state.slots().has_grants()
            && !is_contested(state, state.myself(), &state.me().slots().union(&asked));
        let has_voted = |key, _: &Node| self.votes.contains(&key);
        if !is_valid || epoch > state.saved_epoch() || !is_complete(state, &asked, has_voted) {
            return;
        }
        let slots = leftovers(state).intersection(&asked);
        state.log(LogLevel::Warning, "All shards have ratified this primary.");
        set_config_epoch(state, epoch);
        state.me_mut().is_provisional = false;
        state.set_vacated(SlotSet::empty());
        state.change_slots(|table, nodes| table.inherit_slots(nodes, &slots));
        state.health_changed();
        state.when_safe(Action::BroadcastPong);
        self.end();
    }
}

/// Handles a request. With `is_leader`, this node has just confirmed that it leads its shard.
pub(super) fn on_request(
    state: &mut State,
    claimant: NodeKey,
    header: &Header,
    request: &RatificationRequest,
    status: &NodeStatus,
    is_leader: bool,
) -> Vec<Effect> {
    let may_answer = match state.me().is_primary() {
        true => is_leader,
        false => state.is_of_my_shard(claimant) || status.safe_slots.is_none_or(|safe| safe.is_empty),
    };
    if !may_answer
        || header.primary.is_some()
        || state.is_silent()
        || state.last_vote_epoch() >= request.epoch
        || state.node(claimant).is_some_and(Node::is_voted_against)
        || is_contested(state, claimant, &header.slots.union(&request.leftovers))
    {
        return Vec::new();
    }
    let Some(shard) = state.node(claimant).map(|node| node.shard_id) else { return Vec::new() };
    let has_taken = |slot: u16| {
        let owner = state.slots().owner(slot)?;
        let is_given_up = owner != state.myself() && state.slots().unclaimed().contains(slot);
        (state.node(owner)?.shard_id != shard && !is_given_up).then_some(owner)
    };
    // A node that has joined after the death of the predecessor never learns its shard.
    // It describes such an owner before it votes, so the claimant can check that itself.
    let may_be_predecessor =
        |&key: &NodeKey| state.node(key).is_some_and(|node| !node.has_named_shard && !node.is_up());
    let (doubtful, takers): (BTreeSet<NodeKey>, _) =
        request.leftovers.iter().filter_map(has_taken).partition(may_be_predecessor);
    let update = |about| Effect::Update { receiver: claimant, about, granted: Vec::new() };
    let claimed = state.slots().check_claimed(state.nodes(), &header.slots, header.config_epoch, claimant);
    if let Some(about) = claimed.err().map(|(owner, _)| owner).or_else(|| takers.first().copied()) {
        return Vec::from_iter((about != claimant).then(|| update(about)));
    }
    state.record_ratification(request.epoch);
    // The claimant asks again.
    if state.me().is_replica() || state.has_shared_ratification(request.epoch) {
        state.record_vote(request.epoch);
        state.when_safe(Action::Vote { replica: claimant, epoch: request.epoch });
    }
    doubtful.into_iter().map(update).collect()
}

/// Must precede the demotion of another node. A predecessor that returns with old files does not know its
/// last slots, and follows this provisional primary too early. These slots stay leftovers.
pub(super) fn see_demotion(state: &mut State, key: NodeKey) {
    let slots = predecessors(state)
        .find(|(other, _)| *other == key)
        .map(|(_, node)| node.slots().union(&state.vacated()));
    if let Some(slots) = slots
        && state.me().is_provisional
    {
        record_situation("a predecessor with slots follows a provisional primary", || true);
        state.set_vacated(slots);
    }
}

/// The replaced primaries of this shard that still own slots.
fn predecessors(state: &State) -> impl Iterator<Item = (NodeKey, &Node)> {
    let me = state.me();
    state
        .nodes()
        .voters()
        .filter(|(_, node)| node.shard_id == me.shard_id && node.config_epoch < me.config_epoch)
}

fn leftovers(state: &State) -> SlotSet {
    predecessors(state).fold(state.vacated(), |slots, (_, node)| slots.union(node.slots()))
}

/// Whether these nodes speak for all shards.
///
/// A shard without slots may have got its first ones unseen, so half of its nodes must deny that. A single
/// node has made no promise. The own replicas may know the new owner of leftovers whose keys are deleted.
fn is_complete(state: &State, leftovers: &SlotSet, answers: impl Fn(NodeKey, &Node) -> bool) -> bool {
    let mut shards = BTreeMap::<NodeId, Tally>::new();
    for (key, node) in state.nodes().iter().filter(|(_, node)| node.is_peer() && Rule::AskAllShards.applies())
    {
        let has_answered = answers(key, node);
        if state.is_of_my_shard(key) {
            let is_awaited =
                node.is_replica() && node.is_up() && node.capabilities.has(Capability::SafeSlots);
            if is_awaited && !has_answered && !leftovers.is_empty() {
                return false;
            }
            continue;
        }
        let tally = shards.entry(node.shard_id).or_default();
        tally.nodes += 1;
        tally.answers += usize::from(has_answered);
        let epoch = Some(node.config_epoch);
        if node.has_slots() {
            tally.owner_epoch = tally.owner_epoch.max(epoch);
        }
        if has_answered && node.is_primary() {
            tally.leader_epoch = tally.leader_epoch.max(epoch);
        }
        tally.is_exempt |= node.is_primary() && node.capabilities.lacks(Capability::SafeSlots);
    }
    shards.values().all(|tally| {
        let is_empty = tally.owner_epoch.is_none() && (tally.nodes == 1 || 2 * tally.answers >= tally.nodes);
        // A replaced leader lacks the votes of its successor.
        let has_leader_answered = tally.leader_epoch.is_some() && tally.leader_epoch >= tally.owner_epoch;
        has_leader_answered || tally.is_exempt || is_empty
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::*;

    /// Node 1 asks node 3 for the slots of node 2.
    #[test]
    fn only_an_owner_of_a_known_other_shard_keeps_the_leftovers() {
        for case @ (has_named_shard, has_failed, votes) in
            [(true, true, false), (false, false, false), (false, true, true)]
        {
            let mut state = state(3);
            state.node_mut(NodeKey(2)).unwrap().has_named_shard = has_named_shard;
            if has_failed {
                fail(&mut state, 2);
            }
            let request = RatificationRequest { epoch: 9, leftovers: Arc::new(slots_of(2)) };
            let effects =
                on_request(&mut state, NodeKey(1), &header(1), &request, &NodeStatus::default(), false);
            assert_eq!(
                effects,
                [Effect::Update { receiver: NodeKey(1), about: NodeKey(2), granted: Vec::new() }]
            );
            assert_eq!(state.last_vote_epoch() == 9, votes, "{case:?}");
        }
    }
}
