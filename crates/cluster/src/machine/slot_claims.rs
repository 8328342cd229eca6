//! Votes on config epochs. A node needs them before it claims slots of another node.
//!
//! A config epoch that a node chooses by itself may also be the epoch of an election. In addition, the node or the source of
//! the slots may have been replaced without knowing it. A claim with a greater epoch would then take all slots from the
//! elected node, and the cluster would lose all writes there. Therefore a node asks the primaries for their votes before it
//! takes slots, as a replica does in an election. A node also asks before it takes back slots that it has granted to a node
//! that failed. The failed node may have claimed and served these slots without the knowledge of this node. The votes give
//! the same guarantees as in an election:
//!
//! - No other node has the epoch, because a primary votes only once per epoch.
//! - A later election has a greater epoch. So the claim takes nothing from its winner.
//! - An earlier election may have replaced the claimant or the source. Then every majority contains a primary that knows
//!   about it, and this primary does not vote for the claim.
//!
//! Redis votes only for replicas. If the Shoal primaries are not a majority, the node increases the current epoch by two
//! instead, and waits until a majority has saved it. Then later elections have greater epochs, but the other guarantees do
//! not hold.
//!
//! The vote of the claimant itself follows the same rules as the others. A primary denies its vote in these cases:
//!
//! - It has already voted in this epoch or a later one.
//! - Another node owns slots of the claimant, or the moving slots, with a greater epoch than the claimant or the source.
//! - The claimant has given away slots that it still claims.
//! - The source has taken the slots back, or is a replica.
//! - It has voted for a replica of the claimant or of the source, and does not know the result. It knows the result with the
//!   first message of that replica after two node-timeouts, or when the replica is forgotten. `votedAgainst` in nodes.conf keeps
//!   such votes.
//! - It started less than two node-timeouts ago, and its last vote has a greater epoch than all known config epochs. That vote
//!   may have been for such a replica.
//!
//! So a voter that knows the claim of the target, or an election against the source, does not let the source take a grant back.
//! It sends the new owner with UPDATE.

use super::announce::Action;
use super::{ClusterMachine, Timer};
use crate::SlotSet;
use crate::interface::{LogLevel, MachineMessage, Output};
use crate::messages::{ClaimRequest, Header};
use crate::nodes_conf::NodesConf;
use crate::slot_migration::AGREEMENT_MAX_MS;
use crate::tables::Node;
use crate::view::NodeKey;
use crate::{NodeId, SlotRanges};
use shoal_state_machine::Monotonic;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The maximum number of agreements in progress. Above it, the oldest claim on slots of another node is dropped. Agreements
/// that take back grants are never dropped. There cannot be more of them than slots, because nothing else happens to such a
/// slot meanwhile.
const SLOT_CLAIMS_MAX: usize = 64;
/// The maximum number of epochs for which votes are counted. A late vote can still complete a majority.
const ATTEMPTS_MAX: usize = 8;
/// The maximum number of claims in one request for votes.
const CLAIMS_PER_MESSAGE: usize = 16;
/// The number of votes for claims that this node remembers. If a claimant asks again, it receives the same vote again.
const VOTES_REMEMBERED: usize = 64;

/// The first interval at which this node asks the primaries again. It doubles each time. Redis answers at once, before it
/// has saved the epoch, so a later answer is necessary.
const ASK_AGAIN_MS: u64 = 4;
/// The maximum interval at which this node asks the primaries again.
const ASK_AGAIN_MAX_MS: u64 = 128;
/// The minimum time until this node asks for votes in another epoch. A random time of up to the same length is added. The
/// votes of the first epoch may have been given to another node. The time doubles with each attempt.
const ATTEMPT_MS: u64 = 50;
/// The maximum of `ATTEMPT_MS` after it has doubled.
const ATTEMPT_MAX_MS: u64 = 800;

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
    /// Take back slots that this node has granted to a node that failed. The executor does not serve them before the vote is
    /// over.
    Reclaim {
        /// The slots that the executor named. Some of them may belong to other nodes now.
        slots: SlotRanges,
    },
}

/// A claim that waits for votes.
#[derive(Clone, Debug)]
pub(super) struct SlotClaim {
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
}

/// The votes for claims that this node has given.
#[derive(Debug)]
pub(super) struct ClaimVotes {
    /// The last votes for claims, with their epochs and claimants.
    given: VecDeque<(u64, NodeKey)>,
    started_at: Monotonic,
    /// The epoch of the last vote before this node started. It is not known what that vote was for.
    before: u64,
}

impl ClaimVotes {
    pub(super) fn new(started_at: Monotonic, saved: Option<&NodesConf>) -> Self {
        let before = saved.map_or(0, |saved| saved.last_vote_epoch);
        Self { given: VecDeque::new(), started_at, before }
    }
}

impl SlotClaim {
    fn attempt(&self) -> Option<&Attempt> {
        self.attempts.last()
    }
}

impl ClusterMachine {
    /// Starts a vote on an epoch. The executor receives a message when a majority agrees that this node may claim slots of
    /// `source`.
    pub(super) fn agree_on_epoch(&mut self, ticket: u64, above: u64, source: NodeId, slots: &SlotRanges) {
        let until = self.monotonic().plus_ms(AGREEMENT_MAX_MS);
        self.begin_agreement(Purpose::Take { ticket }, above, source, slots.to_set(), Some(until));
    }

    /// Starts to take back granted slots that this node still owns. This continues until a majority agrees, or until other
    /// nodes own the slots.
    pub(super) fn agree_on_reclaim(&mut self, slots: SlotRanges, above: u64) {
        let own = slots.iter().filter(|&slot| self.slots.owner(slot) == Some(self.myself)).collect();
        self.begin_agreement(Purpose::Reclaim { slots }, above, self.me().id, own, None);
    }

    fn begin_agreement(
        &mut self,
        purpose: Purpose,
        above: u64,
        source: NodeId,
        slots: SlotSet,
        until: Option<Monotonic>,
    ) {
        if self.me().is_replica() {
            return;
        }
        if self.slot_claims.len() >= SLOT_CLAIMS_MAX
            && let Some(index) = self.slot_claims.iter().position(|agreement| agreement.until.is_some())
        {
            self.slot_claims.remove(index);
        }
        let agreement = SlotClaim {
            purpose,
            above,
            source,
            slots: Arc::new(slots),
            attempts: Vec::new(),
            next_at: self.monotonic(),
            attempt_ms: ATTEMPT_MS,
            interval_ms: ASK_AGAIN_MS,
            until,
        };
        self.slot_claims.push(agreement);
        self.run_agreements();
    }

    /// Starts the attempts that are due, and asks the primaries again.
    pub(super) fn run_agreements(&mut self) {
        let now = self.monotonic();
        self.end_agreements();
        for index in 0..self.slot_claims.len() {
            if self.slot_claims.get(index).is_some_and(|agreement| agreement.next_at <= now) {
                self.begin_attempt(index);
            }
        }
        self.ask_primaries();
    }

    /// Ends agreements that cannot succeed any more. Either their time is over, or other nodes own the slots to take back.
    fn end_agreements(&mut self) {
        let (now, is_replica, myself) = (self.monotonic(), self.me().is_replica(), self.myself);
        let mut lost = Vec::new();
        let table = &self.slots;
        self.slot_claims.retain_mut(|agreement| {
            let Purpose::Reclaim { slots } = &agreement.purpose else {
                return !is_replica && agreement.until.is_none_or(|until| now < until);
            };
            let is_mine = |slot: u16| table.owner(slot) == Some(myself);
            if !agreement.slots.iter().all(is_mine) {
                agreement.slots = Arc::new(agreement.slots.iter().filter(|&slot| is_mine(slot)).collect());
            }
            let stays = !is_replica && !agreement.slots.is_empty();
            if !stays {
                lost.push(slots.clone());
            }
            stays
        });
        for slots in lost {
            self.finish_reclaim(&slots, None);
        }
    }

    fn begin_attempt(&mut self, index: usize) {
        let Some(agreement) = self.slot_claims.get(index) else { return };
        let epoch = self.current_epoch.max(agreement.above).saturating_add(1);
        // A primary that has sent nothing since this node started may be able to vote, so this node waits for its vote. Without
        // any votes, another node could have the same epoch.
        let can_vote = |key: NodeKey| {
            key == self.myself || self.table.get(key).is_some_and(|node| node.votes_on_claims != Some(false))
        };
        let voters = self.table.voters().filter(|&(key, _)| can_vote(key)).count();
        let known = (voters < self.table.quorum()).then(|| epoch.saturating_add(1));
        let request = self.claim_request(agreement, epoch);
        let own_vote = self.votes(self.myself)
            && (known.is_some()
                || self
                    .check_claim(self.myself, self.me().slots(), self.me().config_epoch, &request)
                    .is_ok());
        let jitter_ms = self.rng.below(agreement.attempt_ms);
        let now = self.monotonic();
        let Some(agreement) = self.slot_claims.get_mut(index) else { return };
        if agreement.attempts.len() >= ATTEMPTS_MAX {
            agreement.attempts.remove(0);
        }
        agreement.attempts.push(Attempt { epoch, known, own_vote, votes: BTreeSet::new() });
        agreement.next_at = match known {
            Some(_) => agreement.until.unwrap_or(now.plus_ms(AGREEMENT_MAX_MS)),
            None => now.plus_ms(agreement.attempt_ms + jitter_ms),
        };
        agreement.attempt_ms = (agreement.attempt_ms * 2).min(ATTEMPT_MAX_MS);
        agreement.interval_ms = ASK_AGAIN_MS;
        self.current_epoch = known.unwrap_or(epoch);
        if own_vote && known.is_none() {
            self.last_vote_epoch = epoch;
        }
        self.changed();
        self.views.is_dirty = true;
        self.when_safe(Action::AskPrimaries);
    }

    fn claim_request(&self, agreement: &SlotClaim, epoch: u64) -> ClaimRequest {
        let source = self.table.find(&agreement.source).and_then(|key| self.table.get(key));
        let source_epoch = source.map_or(0, |node| node.config_epoch);
        ClaimRequest { epoch, source: agreement.source, source_epoch, slots: agreement.slots.clone() }
    }

    /// Asks all voters for their votes. The new epochs are saved.
    pub(super) fn ask_primaries(&mut self) {
        let saved_epoch = self.announcements.epoch();
        let is_asked = |agreement: &SlotClaim, key: &NodeKey| {
            agreement
                .attempt()
                .is_some_and(|attempt| attempt.epoch <= saved_epoch && !attempt.votes.contains(key))
        };
        for key in self.table.keys() {
            let is_wanted = self.slot_claims.iter().any(|agreement| is_asked(agreement, &key));
            if key != self.myself && is_wanted && self.votes(key) {
                self.send_ping(key);
            }
        }
        self.count_agreements();
        for agreement in &mut self.slot_claims {
            agreement.interval_ms = (agreement.interval_ms * 2).min(ASK_AGAIN_MAX_MS);
        }
        let now = self.monotonic();
        let due = |agreement: &SlotClaim| {
            now.plus_ms(agreement.interval_ms).min(agreement.next_at.max(now.plus_ms(1)))
        };
        if let Some(at) = self.slot_claims.iter().map(due).min() {
            self.timers.set(Timer::SlotClaims, at);
        }
    }

    /// Returns the claims for which a peer has not voted yet. Smaller epochs come first, because a peer votes only in
    /// increasing epochs.
    pub(super) fn claims_to_vote_on(&self, target: Option<NodeKey>) -> Vec<ClaimRequest> {
        let saved_epoch = self.announcements.epoch();
        let Some(key) = target.filter(|_| !self.slot_claims.is_empty()) else { return Vec::new() };
        if !self.votes(key) || self.table.get(key).is_none_or(|node| node.votes_on_claims != Some(true)) {
            return Vec::new();
        }
        let request = |agreement: &SlotClaim| {
            let attempt = agreement.attempt()?;
            let is_asked =
                attempt.known.is_none() && attempt.epoch <= saved_epoch && !attempt.votes.contains(&key);
            is_asked.then(|| self.claim_request(agreement, attempt.epoch))
        };
        let mut claims: Vec<ClaimRequest> = self.slot_claims.iter().filter_map(request).collect();
        claims.sort_unstable_by_key(|claim| claim.epoch);
        claims.truncate(CLAIMS_PER_MESSAGE);
        claims
    }

    /// Handles the request of a primary for a vote, so that it may claim slots of another node. The vote is saved before it is
    /// sent.
    pub(super) fn on_claim_request(&mut self, claimant: NodeKey, header: &Header, request: &ClaimRequest) {
        if !self.votes(self.myself) || header.primary.is_some() || self.is_silent() {
            return;
        }
        let epoch = request.epoch;
        if !self.claim_votes.given.contains(&(epoch, claimant)) {
            let result = if self.last_vote_epoch >= epoch {
                Err((None, "already voted in that epoch or a later one".to_owned()))
            } else {
                self.check_claim(claimant, &header.slots, header.config_epoch, request)
            };
            if let Err((owner, reason)) = result {
                // Perhaps no other node can inform the claimant. The node that replaced it, or that claimed the slots, may be
                // down.
                if let Some(owner) = owner.filter(|&owner| owner != claimant) {
                    self.send_update(claimant, owner, &SlotSet::empty());
                }
                let text = format!("Vote on slots denied to {}: {reason}", header.sender.as_str());
                self.log(LogLevel::Verbose, text);
                return;
            }
            if self.claim_votes.given.len() >= VOTES_REMEMBERED {
                self.claim_votes.given.pop_front();
            }
            self.claim_votes.given.push_back((epoch, claimant));
            self.last_vote_epoch = epoch;
            self.current_epoch = self.current_epoch.max(epoch);
            self.changed();
        }
        self.when_safe(Action::Vote { replica: claimant, epoch });
    }

    /// Checks whether anything that this node knows contradicts a claim. The claimant and the source must own their slots, and
    /// no elected replica may have replaced them. If a slot belongs to another node, the error contains this node.
    fn check_claim(
        &self,
        claimant: NodeKey,
        own: &SlotSet,
        own_epoch: u64,
        request: &ClaimRequest,
    ) -> Result<(), (Option<NodeKey>, String)> {
        self.slots
            .check_claimed(&self.table, own, own_epoch, claimant)
            .map_err(|(owner, reason)| (Some(owner), reason))?;
        let source = self.table.find(&request.source);
        for slot in request.slots.iter() {
            let Some((owner, owner_epoch)) = self.slots.claim(&self.table, slot) else { continue };
            // The source may have taken back a grant.
            let greatest = if Some(owner) == source { request.epoch } else { request.source_epoch };
            if owner_epoch > greatest {
                let reason = format!("slot {slot} epoch ({owner_epoch}) > reqEpoch ({greatest})");
                return Err((Some(owner), reason));
            }
        }
        self.check_claim_votes(claimant, source).map_err(|reason| (None, reason.to_owned()))
    }

    /// Checks that this node has not voted for a replica of the claimant or of the source.
    fn check_claim_votes(&self, claimant: NodeKey, source: Option<NodeKey>) -> Result<(), &'static str> {
        let voted_against =
            |key: NodeKey| self.table.get(key).is_some_and(|node| self.has_voted_against(node));
        if voted_against(claimant) || source.is_some_and(voted_against) {
            return Err("I have voted for a replica in its place");
        }
        if source.and_then(|key| self.table.get(key)).is_some_and(|node| !node.is_primary()) {
            return Err("the slots are those of a replica");
        }
        // Before the restart this node may have voted for a replica of the claimant or of the source.
        let ClaimVotes { started_at, before, .. } = self.claim_votes;
        if before > self.table.greatest_config_epoch()
            && self.ms_since(Some(started_at)) < self.vote_rest_ms()
        {
            return Err("I have just started, and do not know what I have voted for");
        }
        Ok(())
    }

    /// Counts a vote, also for an earlier attempt.
    pub(super) fn record_claim_vote(&mut self, voter: NodeKey, epoch: u64) {
        if self.slot_claims.is_empty() || !self.votes(voter) {
            return;
        }
        let attempts = self.slot_claims.iter_mut().flat_map(|agreement| &mut agreement.attempts);
        for attempt in attempts.filter(|attempt| attempt.epoch == epoch && attempt.known.is_none()) {
            attempt.votes.insert(voter);
        }
        self.count_agreements();
    }

    pub(super) fn record_epoch_of(&mut self, sender: NodeKey, epoch: u64) {
        if self.slot_claims.is_empty() || !self.votes(sender) {
            return;
        }
        let attempts = self.slot_claims.iter_mut().flat_map(|agreement| &mut agreement.attempts);
        for attempt in attempts.filter(|attempt| attempt.known.is_some_and(|known| known <= epoch)) {
            attempt.votes.insert(sender);
        }
        self.count_agreements();
    }

    /// Whether no slots stay granted after all agreed reclaims are done. Before that, none of them may be done. After a restart
    /// this node would otherwise claim the remaining granted slots with the greater epoch.
    fn is_all_reclaimed(&self, is_agreed: impl Fn(&SlotClaim) -> bool) -> bool {
        let mut granted: SlotSet =
            self.slots.granted().iter().filter(|&slot| self.slots.owner(slot) == Some(self.myself)).collect();
        for agreement in self.slot_claims.iter().filter(|agreement| is_agreed(agreement)) {
            if let Purpose::Reclaim { slots } = &agreement.purpose {
                granted = granted.minus(&slots.to_set());
            }
        }
        granted.is_empty()
    }

    fn votes(&self, key: NodeKey) -> bool {
        self.table.get(key).is_some_and(Node::votes)
    }

    fn count_agreements(&mut self) {
        let (quorum, saved_epoch) = (self.table.quorum(), self.announcements.epoch());
        let is_agreed = |attempt: &&Attempt| {
            let votes = attempt.votes.len() + usize::from(attempt.own_vote);
            attempt.known.unwrap_or(attempt.epoch) <= saved_epoch && votes >= quorum
        };
        let config_epoch = self.me().config_epoch;
        let agreed_epoch = |agreement: &SlotClaim| match agreement.purpose {
            Purpose::Take { .. } => {
                agreement.attempts.iter().rev().find(is_agreed).map(|attempt| attempt.epoch)
            }
            // Only the last attempt counts, because earlier voters may know another owner now. Its epoch must be greater than
            // the config epoch. Otherwise no primary has voted for a claim with the epoch that this node has now.
            Purpose::Reclaim { .. } => {
                let attempt = agreement.attempt().filter(|attempt| attempt.epoch > config_epoch);
                attempt.filter(is_agreed).map(|attempt| attempt.epoch)
            }
        };
        let may_reclaim = self.is_all_reclaimed(|agreement| agreed_epoch(agreement).is_some());
        let mut agreed = Vec::new();
        self.slot_claims.retain(|agreement| {
            let is_let = may_reclaim || matches!(agreement.purpose, Purpose::Take { .. });
            let epoch = agreed_epoch(agreement).filter(|_| is_let);
            agreed.extend(epoch.map(|epoch| (agreement.purpose.clone(), epoch)));
            epoch.is_none()
        });
        // Each reclaim is a claim. The greatest epoch comes last, and becomes the epoch of all.
        agreed.sort_by_key(|(_, epoch)| *epoch);
        for (purpose, epoch) in agreed {
            match purpose {
                Purpose::Take { ticket } => {
                    self.outputs.push(Output::ToNode(MachineMessage::EpochAgreed { ticket, epoch }));
                }
                Purpose::Reclaim { slots } => self.finish_reclaim(&slots, Some(epoch)),
            }
        }
    }
}
