//! The votes that this node gives.
//!
//! A voter repeats its vote if the replica asks again, and may vote for the same replica in another epoch. It
//! never votes for two replicas in one epoch. A vote against a primary is forgotten when that node is
//! promoted again. So a shard can fail over twice within two node-timeouts.

use super::effects::{Action, Effect};
use super::state::State;
use crate::messages::Header;
use crate::nodes_conf::NodesConf;
use crate::view::NodeKey;
use crate::{LogLevel, NodeId, SlotSet};
use shoal_state_machine::Monotonic;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of node-timeouts between two votes about the same primary.
const VOTE_REST: u64 = 2;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct Voter {
    /// The epoch of the last vote in an election since the start, and the replica that got it.
    last_vote: Option<(u64, NodeKey)>,
    /// Primaries for whose replacement this node has voted, while the result of the election is not known.
    voted_against: BTreeSet<NodeKey>,
}

impl Voter {
    /// Restores the votes from before the restart, as if they were new.
    pub fn new(state: &mut State, saved: Option<&NodesConf>) -> Self {
        let mut voter = Self::default();
        for (primary, replica) in saved.iter().flat_map(|saved| &saved.voted_against) {
            if let (Some(primary), Some(replica)) = (state.nodes().find(primary), state.nodes().find(replica))
            {
                voter.record(state, primary, replica, None);
            }
        }
        voter
    }

    /// Handles the request of a replica for a vote.
    /// The vote is saved before it is sent, see [`Action::Vote`].
    pub fn on_request(&mut self, state: &mut State, replica: NodeKey, header: &Header) -> Vec<Effect> {
        if !state.me().votes() || state.me().is_provisional {
            return Vec::new();
        }
        let primary = state.node(replica).and_then(|node| node.primary);
        if self.has_voted_for(state, replica, primary, header.current_epoch) {
            // The replica asks again, because the vote was lost with a link.
            state.when_safe(Action::Vote { replica, epoch: header.current_epoch });
            return Vec::new();
        }
        let denial = |reason| {
            Effect::Log(LogLevel::Warning, format!("Failover auth denied to {}: {reason}", header.sender))
        };
        let primary = match check_vote_request(state, replica, header) {
            Ok(primary) => primary,
            Err(reason) => return vec![denial(reason)],
        };
        if let Err((owner, reason)) =
            state.slots().check_claimed(state.nodes(), &header.slots, header.config_epoch, primary)
        {
            // The owner cannot inform the replica if it is down, too.
            return vec![
                Effect::Update { receiver: replica, about: owner, granted: Vec::new() },
                denial(reason),
            ];
        }
        let epoch = state.current_epoch();
        state.record_vote(epoch);
        self.last_vote = Some((epoch, replica));
        self.record(state, primary, replica, Some(header.slots.clone()));
        state.when_safe(Action::Vote { replica, epoch });
        state.log(LogLevel::Warning, format!("Failover auth granted to {} for epoch {epoch}", header.sender));
        Vec::new()
    }

    /// Returns the primaries for whose replacement this node has voted, and the replicas that got these
    /// votes.
    pub fn saved_votes(&self, state: &State) -> Vec<(NodeId, NodeId)> {
        let vote = |primary: &NodeKey| {
            let primary = state.node(*primary)?;
            let (_, replica) = primary.voted_at?;
            Some((primary.id, state.node(replica)?.id))
        };
        self.voted_against.iter().filter_map(vote).collect()
    }

    /// Checks the votes for a node that has sent its state. If the vote is so old that the election must be
    /// over, its result is known now. Either the claims of the node are known, too, or it was not elected.
    pub fn settle(&mut self, state: &mut State, sender: NodeKey) {
        if self.voted_against.is_empty() {
            return;
        }
        let now = state.now();
        let rest_ms = vote_rest_ms(state);
        let is_over =
            |(at, replica): &mut (Monotonic, NodeKey)| *replica == sender && now.ms_since(*at) >= rest_ms;
        let count = self.voted_against.len();
        self.voted_against.retain(|&primary| {
            let Some(node) = state.node_mut(primary) else { return false };
            node.voted_at.take_if(is_over);
            node.voted_at.is_some()
        });
        if self.voted_against.len() < count {
            state.changed();
        }
    }

    /// Whether this node has given its vote of this epoch to `replica`, and the election may still be
    /// running.
    fn has_voted_for(&self, state: &State, replica: NodeKey, primary: Option<NodeKey>, epoch: u64) -> bool {
        let vote = primary.and_then(|key| state.node(key)).and_then(|node| node.voted_at);
        self.last_vote == Some((epoch, replica)) && vote.is_some_and(|(_, voted_for)| voted_for == replica)
    }

    fn record(&mut self, state: &mut State, primary: NodeKey, replica: NodeKey, slots: Option<Arc<SlotSet>>) {
        let now = state.now();
        if let Some(node) = state.node_mut(primary) {
            node.voted_at = Some((now, replica));
            node.voted_slots = slots;
            self.voted_against.insert(primary);
        }
    }
}

pub(super) fn vote_rest_ms(state: &State) -> u64 {
    state.config().node_timeout_ms * VOTE_REST
}

/// Returns the primary that the replica may replace.
fn check_vote_request(state: &State, replica: NodeKey, header: &Header) -> Result<NodeKey, String> {
    if state.is_silent() {
        return Err("this node does not send at the moment".to_owned());
    }
    if header.current_epoch < state.current_epoch() {
        let asked = header.current_epoch;
        let current = state.current_epoch();
        return Err(format!("reqEpoch ({asked}) < curEpoch({current})"));
    }
    // A greater last epoch is refused, too. An epoch that was known and then lost in a crash must not get a
    // second vote.
    if state.last_vote_epoch() >= state.current_epoch() {
        return Err(format!("already voted for epoch {}", state.current_epoch()));
    }
    let node = state.node(replica).ok_or("it is unknown")?;
    if node.is_primary() {
        return Err("it is a master node".to_owned());
    }
    let (key, primary) =
        node.primary.and_then(|key| Some((key, state.node(key)?))).ok_or("I don't know its master")?;
    if !primary.is_failed() && !header.force_ack {
        return Err("its master is up".to_owned());
    }
    let has_durable_replica =
        || state.nodes().replicas_of(key).any(|(_, replica)| replica.is_durable == Some(true));
    if primary.is_durable.unwrap_or_else(has_durable_replica)
        && node.is_durable == Some(false)
        && !header.force_ack
    {
        return Err("it lacks the 'durability' of its shard, and may lack confirmed writes. CLUSTER FAILOVER FORCE promotes it".to_owned());
    }
    let rest_ms = vote_rest_ms(state);
    if let Some((voted_at, voted_for)) = primary.voted_at {
        let age_ms = state.ms_since(voted_at);
        // If the same replica asks again in another epoch, it has given up the first election.
        if age_ms < rest_ms && voted_for != replica {
            let left = rest_ms - age_ms;
            return Err(format!("can't vote about this master before {left} milliseconds"));
        }
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::*;

    /// Node 5 asks node 0 for its vote in epoch 7, because node 2 has failed. Returns the reason of a denial.
    fn ask(change: fn(&mut State, &mut Header)) -> (Option<String>, State) {
        let mut state = state(0);
        let mut header = in_epoch(5, 7);
        fail(&mut state, 2);
        change(&mut state, &mut header);
        state.raise_epoch(header.current_epoch);
        let replica = state.nodes().find(&header.sender).unwrap();
        let effects = Voter::default().on_request(&mut state, replica, &header);
        (pick!(effects, Effect::Log(_, text) => text.clone()).pop(), state)
    }

    fn vote_for(state: &mut State, replica: u32) {
        Voter::default().record(state, NodeKey(2), NodeKey(replica), None);
    }

    #[test]
    fn the_same_replica_may_be_voted_for_again_in_another_epoch() {
        let (denial, state) = ask(|state, _| vote_for(state, 5));
        assert_eq!((denial, state.last_vote_epoch()), (None, 7));
        assert_eq!(state.actions(), [Action::Vote { replica: NodeKey(5), epoch: 7 }]);
    }

    #[test]
    fn votes_are_refused() {
        type Change = fn(&mut State, &mut Header);
        let cases: [(&str, Change); 9] = [
            ("lacks the 'durability' of its shard", |state, _| {
                state.node_mut(NodeKey(2)).unwrap().is_durable = Some(true);
                state.node_mut(NodeKey(5)).unwrap().is_durable = Some(false);
            }),
            ("its master is up", |_, header| *header = in_epoch(4, 7)),
            ("reqEpoch (5) < curEpoch(6)", |_, header| header.current_epoch = 5),
            ("already voted for epoch 7", |state, _| state.record_vote(7)),
            ("reqEpoch (7) < curEpoch(8)", |state, _| state.record_vote(8)),
            ("slot 2 epoch (3) > reqEpoch (2)", |_, header| header.config_epoch = 2),
            ("can't vote about this master", |state, _| vote_for(state, 4)),
            ("it is a master node", |_, header| *header = in_epoch(1, 7)),
            // A node without slots does not answer.
            ("no text", |state, _| state.change_slots(crate::tables::SlotTable::flush)),
        ];
        for (reason, change) in cases {
            let (denial, state) = ask(change);
            assert!(denial.as_deref().unwrap_or("no text").contains(reason), "{denial:?}");
            assert_eq!(state.actions(), [], "{reason}");
        }
        // nodes.conf can have a later vote than its current epoch.
        let saved = NodesConf { last_vote_epoch: 8, current_epoch: 7, ..saved(0) };
        let state = State::new(START, &mut shoal_state_machine::Rng::new(1), config().into(), Some(&saved));
        assert_eq!(
            check_vote_request(&state, NodeKey(5), &in_epoch(5, 7)).unwrap_err(),
            "already voted for epoch 7"
        );
    }

    #[test]
    fn a_vote_against_a_primary_ends_with_its_next_promotion() {
        let (_, mut state) = ask(|_, _| {});
        state.nodes_mut().set_role(NodeKey(2), crate::NodeFlags::REPLICA);
        assert!(state.node(NodeKey(2)).unwrap().is_voted_against());
        crate::machine::slots::set_as_primary(&mut state, NodeKey(2));
        assert!(!state.node(NodeKey(2)).unwrap().is_voted_against());
    }
}
