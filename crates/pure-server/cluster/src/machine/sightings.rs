//! Finds out when a failed primary was last alive, so that the time after its death does not make its
//! replicas too old.
//!
//! `cluster-replica-validity-factor` keeps a replica from an election if it may have missed many writes. A
//! replica cannot tell by itself whether its primary is dead, or only cut off from it. But a primary serves
//! only while it reaches a majority of the primaries, and any two majorities share a node. So the replica
//! asks the voters when they have last heard from its primary. With the answers of a majority, the latest of
//! these *sightings* limits the writes that it lacks.
//!
//! A voter that has restarted does not remember its sightings. Its nodes.conf still shows whether it belonged
//! to a majority that had lost the replica, because only such a majority sets the flag `fail`. In that case
//! the voter answers as if it had seen the primary at its own start.
//!
//! Redis and older releases give no answer. If the majority needs them, all time since the loss of the link
//! counts.

use super::state::State;
use crate::messages::{Extensions, PrimarySighting};
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;
use std::collections::{BTreeMap, BTreeSet};

/// An answer counts for this many node-timeouts. Two nodes exchange a message at least twice as often.
const ANSWER_VALIDITY: u64 = 2;

/// See the module's comment. Each collection has at most one entry for each known node.
#[derive(Debug, Default)]
pub(super) struct Sightings {
    started_at: Monotonic,
    /// The nodes that had the flag `fail` in nodes.conf at the start.
    failed_at_start: BTreeSet<NodeKey>,
    /// The replicas whose last message has asked for a sighting.
    askers: BTreeSet<NodeKey>,
    /// The time of the last answer of each voter about the primary of this node.
    answered_at: BTreeMap<NodeKey, Monotonic>,
    /// The latest sighting in any answer.
    last_seen_at: Option<Monotonic>,
}

impl Sightings {
    pub fn new(state: &State) -> Self {
        let failed = state.nodes().iter().filter(|(_, node)| node.is_failed());
        Self {
            started_at: state.now(),
            failed_at_start: failed.map(|(key, _)| key).collect(),
            ..Self::default()
        }
    }

    /// Returns the answer for a message to this replica, if the replica has asked.
    pub fn answer_for(&self, state: &State, replica: NodeKey) -> Option<PrimarySighting> {
        if !self.askers.contains(&replica) || !state.me().votes() {
            return None;
        }
        let primary = state.node(state.node(replica)?.primary?)?;
        let assumed_at = self.failed_at_start.contains(&replica).then_some(self.started_at);
        let seen_at =
            if primary.is_peer() { primary.data_received.or(assumed_at) } else { Some(state.now()) };
        Some(PrimarySighting { primary: primary.id, age_ms: seen_at.map(|at| state.ms_since(at)) })
    }

    /// Records the question or the answer in a message.
    pub fn learn(&mut self, state: &State, sender: NodeKey, extensions: &Extensions) {
        if extensions.asks_for_sighting {
            self.askers.insert(sender);
        } else {
            self.askers.remove(&sender);
        }
        let Some(sighting) = extensions.sighting else { return };
        if state.my_primary_node().is_some_and(|primary| primary.id == sighting.primary) {
            let now = state.now();
            let seen_at =
                sighting.age_ms.map(|age_ms| Monotonic::from_ms(now.as_ms().saturating_sub(age_ms)));
            self.last_seen_at = self.last_seen_at.max(seen_at);
            self.answered_at.insert(sender, now);
        }
    }

    /// The time for which the primary of this node has certainly served no client, apart from one
    /// node-timeout. It is 0 without the answers of a majority.
    pub fn proven_silence_ms(&self, state: &State) -> u64 {
        let validity_ms = state.config().node_timeout_ms * ANSWER_VALIDITY;
        let is_valid = |(voter, at): &(&NodeKey, &Monotonic)| {
            state.votes(**voter) && state.ms_since(**at) <= validity_ms
        };
        if self.answered_at.iter().filter(is_valid).count() < state.nodes().quorum() {
            return 0;
        }
        let own_sighting = state.my_primary_node().and_then(|primary| primary.data_received);
        self.last_seen_at.max(own_sighting).map_or(u64::MAX, |at| state.ms_since(at))
    }

    /// Forgets the answers about an earlier primary.
    pub fn record_follow(&mut self) {
        self.answered_at.clear();
        self.last_seen_at = None;
    }

    /// Drops the entries of nodes that have left the table.
    pub fn forget_unknown(&mut self, state: &State) {
        self.askers.retain(|&key| state.node(key).is_some());
        self.answered_at.retain(|&key, _| state.node(key).is_some());
    }
}
