//! Votes on config epochs. A node needs them before it claims slots of another node.
//!
//! A config epoch that a node chooses by itself may also be the epoch of an election. In addition, the node
//! or the source of the slots may have been replaced without knowing it. A claim with a greater epoch would
//! then take all slots from the elected node, and the cluster would lose all writes there. Therefore a node
//! asks the primaries for their votes before it takes slots, as a replica does in an election. A node also
//! asks before it takes back slots that it has granted to a node that failed. The failed node may have
//! claimed and served these slots without the knowledge of this node. The votes give the same guarantees as
//! in an election:
//!
//! - No other node has the epoch, because a primary votes only once per epoch.
//! - A later election has a greater epoch. So the claim takes nothing from its winner.
//! - An earlier election may have replaced the claimant or the source. Then every majority contains a primary
//!   that knows about it, and this primary does not vote for the claim.
//!
//! Redis votes only for replicas. If the Shoal primaries are not a majority, the node increases the current
//! epoch by two instead, and waits until a majority has saved it. Then later elections have greater epochs,
//! but the other guarantees do not hold.
//!
//! The vote of the claimant itself follows the same rules as the others.
//! A primary denies its vote in these cases:
//!
//! - It has already voted in this epoch or a later one.
//! - Another node owns slots of the claimant, or the moving slots, with a greater epoch than the claimant or
//!   the source.
//! - The claimant has given away slots that it still claims.
//! - The source has taken the slots back, or is a replica.
//! - It has voted for a replica of the claimant or of the source, and does not know the result. It knows the
//!   result with the first message of that replica after two node-timeouts, or when the replica is forgotten.
//!   `votedAgainst` in nodes.conf keeps such votes.
//! - It started less than two node-timeouts ago, and its last vote has a greater epoch than all known config
//!   epochs. That vote may have been for such a replica.
//!
//! So a voter that knows the claim of the target, or an election against the source, does not let the source
//! take a grant back. It sends the new owner with UPDATE.
//!
//! A *confirmation* names slots that the claimant announces already. It uses no epoch up. A primary gives it
//! if it has saved the claim, and has not voted for a replica of another shard that may still win these
//! slots. It denies such votes from then on.
//!
//! Claims wait while their node needs a [ratification](super::ratification).

use super::effects::{Action, Effect, Timer};
use super::state::State;
use super::vote::vote_rest_ms;
use crate::messages::{ClaimRequest, Header};
use crate::slot_migration::AGREEMENT_MAX_MS;
use crate::tables::{Capability, Node};
use crate::view::NodeKey;
use crate::{LogLevel, MachineMessage, NodeId, SlotRanges, SlotSet};
use shoal_replication::quorum::Rule;
use shoal_state_machine::{Backoff, Monotonic, Rng};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The maximum number of agreements in progress. Above it, the oldest claim on slots of another node is
/// dropped. Agreements that take back grants are never dropped. There cannot be more of them than slots,
/// because nothing else happens to such a slot meanwhile.
const SLOT_CLAIMS_MAX: usize = 64;
/// The maximum number of epochs for which votes are counted. A late vote can still complete a majority.
const ATTEMPTS_MAX: usize = 8;
/// The maximum number of claims in one request for votes.
const CLAIMS_PER_MESSAGE: usize = 16;
/// The number of votes for claims that this node remembers.
/// If a claimant asks again, it receives the same vote again.
const VOTES_REMEMBERED: usize = 64;

/// The intervals at which this node asks the primaries again. Redis answers at once, before it has saved the
/// epoch, so a later answer is necessary.
const ASK_AGAIN: Backoff = Backoff::new(4, 128);
/// The minimum time until this node asks for votes in another epoch. A random time of up to the same length
/// is added. The votes of the first epoch may have been given to another node. The time doubles with each
/// attempt.
const ATTEMPTS: Backoff = Backoff::new(50, 800);

const CONTESTED: &str = "I have voted for a replica that claims these slots";

/// One attempt to agree on an epoch.
#[derive(Clone, Debug)]
struct Attempt {
    epoch: u64,
    /// The epoch that a majority must know, if votes are not available.
    known: Option<u64>,
    /// Whether this node itself votes for the claim.
    own_vote: bool,
    votes: BTreeSet<NodeKey>,
}

#[derive(Clone, Debug)]
enum Purpose {
    /// Take slots of another node. The executor continues after the vote.
    Take {
        /// The ticket of the executor's request.
        ticket: u64,
    },
    /// Take back slots that this node has granted to a node that failed.
    /// The executor does not serve them before the vote is over.
    Reclaim {
        /// The slots that the executor named. Some of them may belong to other nodes now.
        slots: SlotRanges,
    },
}

/// A claim that waits for votes.
#[derive(Clone, Debug)]
struct SlotClaim {
    purpose: Purpose,
    above: u64,
    source: NodeId,
    slots: Arc<SlotSet>,
    /// The attempts. The node asks for votes only for the last one.
    attempts: Vec<Attempt>,
    /// The time at which the next attempt starts.
    next_at: Monotonic,
    attempt_ms: u64,
    /// The time until the primaries are asked again.
    interval_ms: u64,
    /// The time at which the claim is given up.
    until: Option<Monotonic>,
    /// The config epoch from before the restart, if that process may have granted these slots.
    doubtful_epoch: Option<u64>,
}

/// The claims of this node that wait for votes, and the votes that it has given for claims of other nodes.
#[derive(Debug)]
pub(super) struct SlotClaims {
    claims: Vec<SlotClaim>,
    /// The last votes for claims, with their epochs and claimants.
    given: VecDeque<(u64, NodeKey)>,
    started_at: Monotonic,
    /// The epoch of the last vote before this node started. It is not known what that vote was for.
    before: u64,
    /// The config epoch and the slots of this node at its start.
    loaded: (u64, Arc<SlotSet>),
}

impl SlotClaim {
    fn new(state: &State, purpose: Purpose, above: u64, source: NodeId, slots: SlotSet) -> Self {
        Self {
            until: matches!(purpose, Purpose::Take { .. }).then(|| state.now().plus_ms(AGREEMENT_MAX_MS)),
            purpose,
            above,
            source,
            slots: Arc::new(slots),
            attempts: Vec::new(),
            next_at: state.now(),
            attempt_ms: ATTEMPTS.first_ms(),
            interval_ms: ASK_AGAIN.first_ms(),
            doubtful_epoch: None,
        }
    }

    /// Returns the last attempt, if its epoch is saved and the vote of `voter` is missing.
    fn attempt_for(&self, state: &State, voter: NodeKey) -> Option<&Attempt> {
        self.attempts
            .last()
            .filter(|attempt| attempt.epoch <= state.saved_epoch() && !attempt.votes.contains(&voter))
    }

    fn is_confirmation(&self, state: &State) -> bool {
        matches!(self.purpose, Purpose::Take { .. }) && self.source == state.me().id
    }

    /// Whether a claim that this node has never seen may have a greater epoch than this confirmation.
    fn is_outdated(&self, state: &State) -> bool {
        let epoch = state.me().config_epoch;
        self.is_confirmation(state)
            && (epoch < state.last_ratification() || self.doubtful_epoch == Some(epoch))
    }

    fn request(&self, state: &State, epoch: u64) -> ClaimRequest {
        let source_epoch = state.nodes().find(&self.source).map_or(0, |key| state.nodes().config_epoch(key));
        ClaimRequest { epoch, source: self.source, source_epoch, slots: self.slots.clone() }
    }
}

impl SlotClaims {
    pub fn new(state: &State) -> Self {
        Self {
            claims: Vec::new(),
            given: VecDeque::new(),
            started_at: state.now(),
            before: state.last_vote_epoch(),
            loaded: (state.me().config_epoch, state.me().slots().clone()),
        }
    }

    /// Whether this node owns slots that it may not serve yet.
    pub fn is_confirming(&self, state: &State) -> bool {
        self.claims.iter().any(|claim| claim.is_confirmation(state))
    }

    pub fn needs_ratification(&self, state: &State) -> bool {
        self.claims.iter().any(|claim| claim.is_outdated(state))
    }

    /// Starts a vote on an epoch. The executor receives a message when a majority agrees that this node may
    /// claim slots of `source`.
    pub fn agree_on_epoch(
        &mut self,
        state: &State,
        ticket: u64,
        above: u64,
        source: NodeId,
        slots: &SlotRanges,
    ) -> bool {
        let mut claim = SlotClaim::new(state, Purpose::Take { ticket }, above, source, slots.to_set());
        if claim.is_confirmation(state) {
            let (epoch, loaded) = &self.loaded;
            let is_doubtful = state.is_self_electing() && !loaded.is_disjoint(&claim.slots);
            claim.doubtful_epoch = (is_doubtful && Rule::RenewClaims.applies()).then_some(*epoch);
            self.claims.retain(|earlier| !earlier.is_confirmation(state));
        }
        self.add(state, claim)
    }

    /// Ends a grant. A node that has failed may have claimed the slots, with an epoch up to `above`. In that
    /// case a majority of the primaries votes first. This continues until a majority agrees, or until other
    /// nodes own the slots.
    pub fn reclaim(&mut self, state: &mut State, slots: SlotRanges, above: Option<u64>) -> bool {
        let above = if state.me().is_primary() { above } else { None };
        let Some(above) = above else {
            finish_reclaim(state, slots, None);
            return false;
        };
        let own = slots.to_set().intersection(state.me().slots());
        self.add(state, SlotClaim::new(state, Purpose::Reclaim { slots }, above, state.me().id, own))
    }

    /// Starts the attempts that are due.
    pub fn run(&mut self, state: &mut State, rng: &mut Rng) {
        let now = state.now();
        self.end_agreements(state);
        for claim in
            self.claims.iter_mut().filter(|claim| state.me().is_provisional || claim.is_outdated(state))
        {
            claim.attempts.clear();
            claim.next_at = now.plus_ms(ATTEMPTS.first_ms());
        }
        for index in 0..self.claims.len() {
            if self.claims.get(index).is_some_and(|agreement| agreement.next_at <= now) {
                self.begin_attempt(state, rng, index);
            }
        }
    }

    /// Returns the pings that ask the voters for the missing votes.
    pub fn requests(&self, state: &State) -> Vec<Effect> {
        let is_wanted = |&key: &NodeKey| {
            key != state.myself()
                && self.claims.iter().any(|agreement| agreement.attempt_for(state, key).is_some())
        };
        state.nodes().voters().map(|(key, _)| key).filter(is_wanted).map(Effect::Ping).collect()
    }

    /// Counts the votes so far, and plans the next requests.
    pub fn record_asked(&mut self, state: &mut State) {
        self.count_agreements(state);
        for agreement in &mut self.claims {
            agreement.interval_ms = ASK_AGAIN.next_ms(agreement.interval_ms);
        }
        let now = state.now();
        let due = |agreement: &SlotClaim| {
            now.plus_ms(agreement.interval_ms).min(agreement.next_at.max(now.plus_ms(1)))
        };
        if let Some(at) = self.claims.iter().map(due).min() {
            state.timers().set(Timer::SlotClaims, at);
        }
    }

    /// Returns the claims for which a peer has not voted yet.
    /// Smaller epochs come first, because a peer votes only in increasing epochs.
    pub fn to_vote_on(&self, state: &State, key: NodeKey) -> Vec<ClaimRequest> {
        if self.claims.is_empty()
            || !state
                .node(key)
                .is_some_and(|node| node.votes() && node.capabilities.has(Capability::VotesOnClaims))
        {
            return Vec::new();
        }
        let request = |agreement: &SlotClaim| {
            let attempt = agreement.attempt_for(state, key).filter(|attempt| attempt.known.is_none())?;
            Some(agreement.request(state, attempt.epoch))
        };
        let mut claims: Vec<ClaimRequest> = self.claims.iter().filter_map(request).collect();
        claims.sort_unstable_by_key(|claim| claim.epoch);
        claims.truncate(CLAIMS_PER_MESSAGE);
        claims
    }

    /// Handles the request of a primary for a vote, so that it may claim slots of another node.
    /// The vote is saved before it is sent.
    pub fn on_request(
        &mut self,
        state: &mut State,
        claimant: NodeKey,
        header: &Header,
        request: &ClaimRequest,
    ) -> Vec<Effect> {
        if !state.me().votes() || state.me().is_provisional || header.primary.is_some() || state.is_silent() {
            return Vec::new();
        }
        let epoch = request.epoch;
        let is_confirmation =
            request.source == header.sender && request.slots.minus(&header.slots).is_empty();
        if is_confirmation || !self.given.contains(&(epoch, claimant)) {
            let result = if is_confirmation {
                check_confirmation(state, claimant, &header.slots, header.config_epoch, &request.slots)
            } else if state.last_vote_epoch() >= epoch {
                Err((None, "already voted in that epoch or a later one".to_owned()))
            } else {
                self.check_claim(state, claimant, &header.slots, header.config_epoch, request)
            };
            if let Err((owner, reason)) = result {
                // Perhaps no other node can inform the claimant.
                // The node that replaced it, or that claimed the slots, may be down.
                let owner = owner.filter(|&owner| owner != claimant);
                let update =
                    owner.map(|about| Effect::Update { receiver: claimant, about, granted: Vec::new() });
                let text = format!("Vote on slots denied to {}: {reason}", header.sender);
                return update.into_iter().chain([Effect::Log(LogLevel::Verbose, text)]).collect();
            }
        }
        if !is_confirmation && !self.given.contains(&(epoch, claimant)) {
            if self.given.len() >= VOTES_REMEMBERED {
                self.given.pop_front();
            }
            self.given.push_back((epoch, claimant));
            state.record_vote(epoch);
        }
        state.when_safe(Action::Vote { replica: claimant, epoch });
        Vec::new()
    }

    /// Counts a vote, also for an earlier attempt.
    pub fn on_vote(&mut self, state: &mut State, voter: NodeKey, epoch: u64) {
        self.add_vote(state, voter, |attempt| attempt.epoch == epoch && attempt.known.is_none());
    }

    /// Counts the current epoch of a primary for the attempts that need no votes.
    pub fn record_epoch_of(&mut self, state: &mut State, sender: NodeKey, epoch: u64) {
        self.add_vote(state, sender, |attempt| attempt.known.is_some_and(|known| known <= epoch));
    }

    /// Returns whether the claim was added. Then [`Self::run`] begins its first attempt.
    fn add(&mut self, state: &State, agreement: SlotClaim) -> bool {
        if state.me().is_replica() {
            return false;
        }
        if self.claims.len() >= SLOT_CLAIMS_MAX
            && let Some(index) = self.claims.iter().position(|agreement| agreement.until.is_some())
        {
            self.claims.remove(index);
        }
        self.claims.push(agreement);
        true
    }

    /// Ends agreements that cannot succeed any more.
    /// Either their time is over, or other nodes own the slots to take back.
    fn end_agreements(&mut self, state: &mut State) {
        let now = state.now();
        let is_replica = state.me().is_replica();
        let own = state.me().slots();
        let mut lost = Vec::new();
        self.claims.retain_mut(|agreement| {
            let Purpose::Reclaim { slots } = &agreement.purpose else {
                return !is_replica && agreement.until.is_none_or(|until| now < until);
            };
            agreement.slots = Arc::new(agreement.slots.intersection(own));
            let stays = !is_replica && !agreement.slots.is_empty();
            if !stays {
                lost.push(slots.clone());
            }
            stays
        });
        for slots in lost {
            finish_reclaim(state, slots, None);
        }
    }

    fn begin_attempt(&mut self, state: &mut State, rng: &mut Rng, index: usize) {
        let Some(agreement) = self.claims.get(index) else { return };
        let epoch = state.current_epoch().max(state.last_vote_epoch()).max(agreement.above).saturating_add(1);
        // A primary that has sent nothing since this node started may be able to vote, so this node waits for
        // its vote. Without any votes, another node could have the same epoch.
        let myself = state.myself();
        let me = state.me();
        let can_vote = |&(key, node): &(NodeKey, &Node)| {
            key == myself || !node.capabilities.lacks(Capability::VotesOnClaims)
        };
        let voters = state.nodes().voters().filter(can_vote).count();
        let known = (voters < state.nodes().quorum()).then(|| epoch.saturating_add(1));
        let request = agreement.request(state, epoch);
        let is_confirmation = agreement.is_confirmation(state);
        let check = || match is_confirmation {
            true => check_confirmation(state, myself, me.slots(), me.config_epoch, &request.slots),
            false => self.check_claim(state, myself, me.slots(), me.config_epoch, &request),
        };
        // A peer can announce the greatest epoch, which has no successor.
        let own_vote = me.votes() && epoch > state.last_vote_epoch() && (known.is_some() || check().is_ok());
        let jitter_ms = rng.below(agreement.attempt_ms);
        let now = state.now();
        let Some(agreement) = self.claims.get_mut(index) else { return };
        if agreement.attempts.len() >= ATTEMPTS_MAX {
            agreement.attempts.remove(0);
        }
        agreement.attempts.push(Attempt { epoch, known, own_vote, votes: BTreeSet::new() });
        agreement.next_at = match known {
            Some(_) => agreement.until.unwrap_or(now.plus_ms(AGREEMENT_MAX_MS)),
            None => now.plus_ms(agreement.attempt_ms + jitter_ms),
        };
        agreement.attempt_ms = ATTEMPTS.next_ms(agreement.attempt_ms);
        agreement.interval_ms = ASK_AGAIN.first_ms();
        state.raise_epoch(known.unwrap_or(epoch));
        if own_vote && known.is_none() && !is_confirmation {
            state.record_vote(epoch);
        }
        state.when_safe(Action::AskPrimaries);
    }

    fn add_vote(&mut self, state: &mut State, voter: NodeKey, counts: impl Fn(&Attempt) -> bool) {
        if self.claims.is_empty() || !state.votes(voter) {
            return;
        }
        let attempts = self.claims.iter_mut().flat_map(|agreement| &mut agreement.attempts);
        for attempt in attempts.filter(|attempt| counts(attempt)) {
            attempt.votes.insert(voter);
        }
        self.count_agreements(state);
    }

    /// Checks whether anything that this node knows contradicts a claim. The claimant and the source must own
    /// their slots, and no elected replica may have replaced them. If a slot belongs to another node, the
    /// error contains this node.
    fn check_claim(
        &self,
        state: &State,
        claimant: NodeKey,
        own: &SlotSet,
        own_epoch: u64,
        request: &ClaimRequest,
    ) -> Result<(), (Option<NodeKey>, String)> {
        let own = state.slots().check_claimed(state.nodes(), own, own_epoch, claimant);
        own.map_err(|(owner, reason)| (Some(owner), reason))?;
        let source = state.nodes().find(&request.source);
        for slot in request.slots.iter() {
            let Some((owner, owner_epoch)) = state.slots().claim(state.nodes(), slot) else { continue };
            // The source may have taken back a grant.
            let greatest = if Some(owner) == source { request.epoch } else { request.source_epoch };
            if owner_epoch > greatest {
                let reason = format!("slot {slot} epoch ({owner_epoch}) > reqEpoch ({greatest})");
                return Err((Some(owner), reason));
            }
        }
        // This node must not have voted for a replica of the claimant or of the source.
        let voted_against = |key: NodeKey| state.node(key).is_some_and(Node::is_voted_against);
        if voted_against(claimant) || source.is_some_and(voted_against) {
            return Err((None, "I have voted for a replica in its place".to_owned()));
        }
        if source == Some(claimant) && is_contested(state, claimant, &request.slots) {
            return Err((None, CONTESTED.to_owned()));
        }
        if source.and_then(|key| state.node(key)).is_some_and(|node| !node.is_primary()) {
            return Err((None, "the slots are those of a replica".to_owned()));
        }
        // Before the restart this node may have voted for a replica of the claimant or of the source.
        if self.before > state.nodes().greatest_config_epoch()
            && state.ms_since(self.started_at) < vote_rest_ms(state)
        {
            return Err((None, "I have just started, and do not know what I have voted for".to_owned()));
        }
        Ok(())
    }

    /// Whether no slots stay granted after all agreed reclaims are done. Before that, none of them may be
    /// done. After a restart this node would otherwise claim the remaining granted slots with the greater
    /// epoch.
    fn is_all_reclaimed(&self, state: &State, is_agreed: impl Fn(&SlotClaim) -> bool) -> bool {
        let mut granted = state.slots().granted().intersection(state.me().slots());
        for agreement in self.claims.iter().filter(|agreement| is_agreed(agreement)) {
            if let Purpose::Reclaim { slots } = &agreement.purpose {
                granted = granted.minus(&slots.to_set());
            }
        }
        granted.is_empty()
    }

    fn count_agreements(&mut self, state: &mut State) {
        let saved_epoch = state.saved_epoch();
        let is_agreed = |attempt: &&Attempt| {
            attempt.known.unwrap_or(attempt.epoch) <= saved_epoch
                && state.nodes().is_majority(&attempt.votes, usize::from(attempt.own_vote))
        };
        let config_epoch = state.me().config_epoch;
        let agreed_epoch = |agreement: &SlotClaim| match agreement.purpose {
            Purpose::Take { .. } => {
                agreement.attempts.iter().rev().find(is_agreed).map(|attempt| attempt.epoch)
            }
            // Only the last attempt counts, because earlier voters may know another owner now. Its epoch must
            // be greater than the config epoch. Otherwise no primary has voted for a claim with the epoch
            // that this node has now.
            Purpose::Reclaim { .. } => {
                let attempt = agreement.attempts.last().filter(|attempt| attempt.epoch > config_epoch);
                attempt.filter(is_agreed).map(|attempt| attempt.epoch)
            }
        };
        let may_reclaim = self.is_all_reclaimed(state, |agreement| agreed_epoch(agreement).is_some());
        let mut agreed = Vec::new();
        self.claims.retain(|agreement| {
            let may_end = may_reclaim || matches!(agreement.purpose, Purpose::Take { .. });
            let epoch = if may_end { agreed_epoch(agreement) } else { None };
            agreed.extend(epoch.map(|epoch| (agreement.purpose.clone(), epoch)));
            epoch.is_none()
        });
        // Each reclaim is a claim. The greatest epoch comes last, and becomes the epoch of all.
        agreed.sort_by_key(|(_, epoch)| *epoch);
        for (purpose, epoch) in agreed {
            match purpose {
                Purpose::Take { ticket } => {
                    state.tell_executor(MachineMessage::EpochAgreed { ticket, epoch });
                }
                Purpose::Reclaim { slots } => finish_reclaim(state, slots, Some(epoch)),
            }
        }
    }
}

/// Checks that the claimant owns these slots here, and that no vote of this node can take them from it.
fn check_confirmation(
    state: &State,
    claimant: NodeKey,
    own: &SlotSet,
    own_epoch: u64,
    slots: &SlotSet,
) -> Result<(), (Option<NodeKey>, String)> {
    let claimed = state.slots().check_claimed(state.nodes(), own, own_epoch, claimant);
    claimed.map_err(|(owner, reason)| (Some(owner), reason))?;
    if state.node(claimant).is_none_or(|node| !slots.minus(node.slots()).is_empty()) {
        return Err((None, "it is not the owner of these slots".to_owned()));
    }
    let can_renew = state.node(claimant).is_some_and(|node| node.capabilities.has(Capability::SafeSlots));
    if can_renew && own_epoch < state.last_ratification() {
        return Err((None, "its claim is older than a ratification".to_owned()));
    }
    if is_contested(state, claimant, slots) { Err((None, CONTESTED.to_owned())) } else { Ok(()) }
}

/// Whether a replica outside the claimant's shard has a vote of this node for some of these slots, and may
/// still win.
pub(super) fn is_contested(state: &State, claimant: NodeKey, slots: &SlotSet) -> bool {
    let shard = state.node(claimant).map(|node| node.shard_id);
    state.nodes().iter().any(|(_, primary)| {
        let is_open = |(_, replica)| state.node(replica).is_some_and(Node::is_replica);
        primary.voted_at.is_some_and(is_open)
            && Some(primary.shard_id) != shard
            && primary.voted_slots.as_ref().is_none_or(|voted| !voted.intersection(slots).is_empty())
    })
}

/// Claims those of the granted slots again that this node still owns.
/// Uses `epoch` as the new config epoch, if there is one.
fn finish_reclaim(state: &mut State, slots: SlotRanges, epoch: Option<u64>) {
    state.change_slots(|table, nodes| table.end_grant(nodes, &slots.to_set()));
    if let Some(epoch) = epoch {
        super::epochs::set_config_epoch(state, epoch);
        state.when_safe(Action::BroadcastPong);
    }
    state.changed();
    state.when_safe(Action::TellReclaimed { slots });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Output;
    use crate::machine::fixture::*;

    #[test]
    fn an_epoch_is_asked_for_and_agreed_only_after_it_is_saved() {
        let mut state = state(0);
        let mut claims = SlotClaims::new(&state);
        assert!(claims.agree_on_epoch(&state, 5, 8, id(2), &SlotRanges::from_iter([2])));
        claims.run(&mut state, &mut Rng::new(1));
        claims.on_vote(&mut state, NodeKey(1), 9);
        assert_eq!((claims.requests(&state), outputs(&mut state).len()), (vec![], 0));
        state.record_saved(9);
        assert_eq!(claims.requests(&state), [Effect::Ping(NodeKey(2))]);
        claims.record_asked(&mut state);
        assert!(matches!(
            outputs(&mut state)[..],
            [Output::ToNode(MachineMessage::EpochAgreed { ticket: 5, epoch: 9 })]
        ));
    }
}
