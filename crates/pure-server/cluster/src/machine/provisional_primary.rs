//! Lets the members of a durable shard replace their primary when most primaries cannot vote.
//!
//! ```text
//!  replicas want a replacement ─▶ they follow one of them ─▶ the members elect it ─▶ provisional primary
//! ```
//!
//! Until the election, only the executors change their roles. The tables and the messages stay those of
//! replicas. So an attempt claims nothing, and a failure or a restart leaves no trace. The elected
//! provisional primary claims the [safe slots](crate::safe_slots) with the epoch that its members have saved.
//! [`super::ratification`] follows.

use super::effects::Effect;
use super::links;
use super::slots::{SHARD_IS_EMPTY, decide_to_follow};
use super::state::State;
use crate::tables::{Capability, Node};
use crate::view::NodeKey;
use crate::{LogLevel, NodeStatus, SafeSlots, SlotSet};
use shoal_state_machine::{Monotonic, record_situation};
use std::cmp::Reverse;

/// The delay for each replica that ranks before this one. That replica may be unable to run for election.
const RANK_DELAY_MS: u64 = 1000;
/// An attempt ends after this time without members, or as a leader without safe slots.
/// The provisional primary then rests as long.
const ATTEMPT_MS: u64 = 2000;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct ProvisionalPrimary {
    /// The time since which this replica could have run for election.
    ready_since: Option<Monotonic>,
    /// The last time at which the attempt of this node made progress, or ended.
    progress_at: Option<Monotonic>,
}

/// Which replicas want to replace their primary: none, only this one, or a majority.
/// See [`super::replacement`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplacementSupport {
    None,
    Own,
    OfMajority,
}

impl ProvisionalPrimary {
    /// Begins, continues or ends an attempt of this node, or follows that of another replica.
    pub fn review(
        &mut self,
        state: &mut State,
        status: &NodeStatus,
        support: ReplacementSupport,
    ) -> Vec<Effect> {
        if !state.is_self_electing() && state.provisional_primary().is_none() {
            return Vec::new();
        }
        if let Some(successor) = successor(state) {
            return Vec::from_iter(decide_to_follow(state, SHARD_IS_EMPTY, successor));
        }
        let Some(primary) = state.my_primary() else { return Vec::new() };
        let myself = state.myself();
        let before = state.provisional_primary();
        let is_standing = |(key, node): &(NodeKey, &Node)| match *key == myself {
            true => before == Some(myself),
            false => {
                node.is_provisional
                    && node.is_up()
                    && (before.is_some() || support != ReplacementSupport::None)
            }
        };
        let standing = state.nodes().replicas_of(primary).filter(is_standing);
        let first = standing.min_by_key(|(_, node)| node.id).map(|(key, _)| key);
        let provisional_primary = match first {
            Some(key) if key == myself => self.continues(state, status).then_some(myself),
            Some(other) => Some(other),
            None => self.begins(state, status, support).then_some(myself),
        };
        if provisional_primary != before {
            self.ready_since = None;
            state.set_provisional_primary(provisional_primary);
            state.log(LogLevel::Warning, describe(state, provisional_primary));
        }
        // A message on the other link can overtake the first one.
        let is_news = [before, provisional_primary].contains(&Some(myself));
        if is_news { links::to_siblings(state).into_iter().map(Effect::Pong).collect() } else { Vec::new() }
    }

    fn begins(&mut self, state: &State, status: &NodeStatus, support: ReplacementSupport) -> bool {
        // A founder may have taken all slots a moment ago.
        // A provisional primary without slots would leave it without members.
        let is_founded =
            state.nodes().voters().next().is_some() || status.safe_slots.is_some_and(|safe| !safe.is_empty);
        record_situation("replicas miss a founder before they know of the founding", || {
            support == ReplacementSupport::OfMajority && !is_founded
        });
        let is_ready = support == ReplacementSupport::OfMajority
            && is_founded
            && status.follows_member
            && state.config().may_fail_over()
            && !state.is_silent()
            && replaces_primaries(state)
            && self.progress_at.is_none_or(|at| state.ms_since(at) >= ATTEMPT_MS);
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or(state.now()));
        let is_due = self
            .ready_since
            .is_some_and(|since| state.ms_since(since) >= rank(state, status) * RANK_DELAY_MS);
        if is_due {
            self.progress_at = Some(state.now());
        }
        is_due
    }

    /// Whether the attempt of this node continues. An attempt that makes progress has no time limit, because
    /// copying newer data can take any time.
    fn continues(&mut self, state: &State, status: &NodeStatus) -> bool {
        let is_stuck = status.is_unable || status.safe_slots.is_none();
        let is_over = is_stuck && state.ms_since(self.progress_at) >= ATTEMPT_MS;
        if !is_stuck || is_over {
            self.progress_at = Some(state.now());
        }
        !is_over
    }
}

/// Whether the members must elect alone, because too few primaries can vote.
pub(super) fn replaces_primaries(state: &State) -> bool {
    let voters = || state.nodes().voters().map(|(_, node)| node);
    let can_vote = |node: &&Node| node.is_up() && !node.is_provisional && !node.wants_replacement;
    state.is_self_electing()
        && voters().filter(can_vote).count() < state.nodes().quorum()
        && voters().all(|node| !node.capabilities.lacks(Capability::SafeSlots))
}

/// Returns the slots that the elected provisional primary claims.
/// `None` if the attempt is over, or its epoch is too old.
pub(super) fn slots_to_claim(state: &mut State, safe: &SafeSlots) -> Option<SlotSet> {
    if state.provisional_primary() != Some(state.myself()) {
        return None;
    }
    let primary = state.my_primary_node()?;
    if safe.reserved_epoch <= primary.config_epoch.max(state.me().config_epoch) {
        state.set_provisional_primary(None);
        return None;
    }
    // An operator may have given slots to another shard while this one was away.
    let is_lost = |slot: u16| {
        let claim = state.slots().claim(state.nodes(), slot);
        claim.is_some_and(|(owner, epoch)| !state.is_of_my_shard(owner) && epoch > safe.claimed_in)
    };
    Some(safe.for_provisional_primary(primary.slots()).iter().filter(|&slot| !is_lost(slot)).collect())
}

/// Returns a newer primary of this shard that no loss of slots leads to.
/// A provisional primary can leave slots with the old primary, and can have none itself.
fn successor(state: &State) -> Option<NodeKey> {
    if state.me().has_slots() {
        return None;
    }
    let head = state.node(state.nodes().my_shard())?;
    let is_newer = |(_, node): &(NodeKey, &Node)| {
        node.is_primary()
            && node.shard_id == head.shard_id
            && node.config_epoch > head.config_epoch
            && (node.is_provisional || node.has_slots() && !head.has_slots())
    };
    state.nodes().iter().filter(is_newer).max_by_key(|(_, node)| node.config_epoch).map(|(key, _)| key)
}

/// The number of agreeing replicas that come before this one.
fn rank(state: &State, status: &NodeStatus) -> u64 {
    let me = state.me();
    let own = (me.is_unfit, Reverse(status.replication_offset), state.config().replica_priority, me.id);
    let is_before =
        |node: &Node| (node.is_unfit, Reverse(node.replication_offset), node.replica_priority, node.id) < own;
    let siblings = state.nodes().replicas_of(state.nodes().my_shard()).map(|(_, node)| node);
    siblings
        .filter(|node| node.wants_replacement && node.is_up() && node.may_take_over() && is_before(node))
        .count() as u64
}

fn describe(state: &State, provisional_primary: Option<NodeKey>) -> String {
    match provisional_primary.and_then(|key| state.node(key)) {
        None => "The members have elected no deputy. This replica returns to its primary.".to_owned(),
        Some(node) if node.is_peer() => {
            format!("Most primaries cannot vote. Voting for the deputy {}.", node.id)
        }
        Some(_) => {
            "Most primaries cannot vote. This replica asks the members of its shard instead.".to_owned()
        }
    }
}
