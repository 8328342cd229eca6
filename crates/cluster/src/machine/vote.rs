//! The votes that this node gives.
//!
//! A voter repeats its vote if the replica asks again, and may vote for the same replica in another epoch. It never votes for two
//! replicas in one epoch. A vote against a primary is forgotten when that node is promoted again. So a shard can fail over twice
//! within two node-timeouts.

use super::ClusterMachine;
use super::announce::Action;
use crate::interface::LogLevel;
use crate::messages::Header;
use crate::nodes_conf::NodesConf;
use crate::tables::Node;
use crate::view::NodeKey;
use crate::{NodeId, SlotSet};
use shoal_state_machine::Monotonic;

/// The number of node-timeouts between two votes about the same primary.
const VOTE_REST: u64 = 2;

impl ClusterMachine {
    /// Handles the request of a replica for a vote. The vote is saved before it is sent, see [`Action::Vote`].
    pub(super) fn on_vote_request(&mut self, replica: NodeKey, header: &Header) {
        if !self.me().is_primary() || self.me().slots().is_empty() {
            return;
        }
        let epoch = self.current_epoch;
        let primary = self.table.get(replica).and_then(|node| node.primary);
        if self.has_voted_for(replica, primary, header.current_epoch) {
            // The replica asks again, because the vote was lost with a link.
            self.when_safe(Action::Vote { replica, epoch: header.current_epoch });
            return;
        }
        let mut result = self.check_vote_request(replica, header);
        if let (Ok(()), Some(primary)) = (&result, primary)
            && let Err((owner, reason)) =
                self.slots.check_claimed(&self.table, &header.slots, header.config_epoch, primary)
        {
            // The owner cannot inform the replica if it is down, too.
            self.send_update(replica, owner, &SlotSet::empty());
            result = Err(reason);
        }
        if let Err(reason) = result {
            let text = format!("Failover auth denied to {}: {reason}", header.sender.as_str());
            self.log(LogLevel::Warning, text);
            return;
        }
        self.last_vote_epoch = epoch;
        self.election_vote = Some((epoch, replica));
        let now = self.monotonic();
        if let Some(primary) = primary.and_then(|key| self.table.get_mut(key)) {
            primary.voted_at = Some((now, replica));
        }
        self.voted_against.extend(primary);
        self.changed();
        self.when_safe(Action::Vote { replica, epoch });
        let text = format!("Failover auth granted to {} for epoch {epoch}", header.sender.as_str());
        self.log(LogLevel::Warning, text);
    }

    /// Whether this node has given its vote of this epoch to `replica`, and the election may still be running.
    fn has_voted_for(&self, replica: NodeKey, primary: Option<NodeKey>, epoch: u64) -> bool {
        let vote = primary.and_then(|key| self.table.get(key)).and_then(|node| node.voted_at);
        self.election_vote == Some((epoch, replica))
            && vote.is_some_and(|(_, voted_for)| voted_for == replica)
    }

    fn check_vote_request(&self, replica: NodeKey, header: &Header) -> Result<(), String> {
        if self.is_silent() {
            return Err("this node does not send at the moment".to_owned());
        }
        if header.current_epoch < self.current_epoch {
            let (asked, current) = (header.current_epoch, self.current_epoch);
            return Err(format!("reqEpoch ({asked}) < curEpoch({current})"));
        }
        // A greater last epoch is refused, too. An epoch that was known and then lost in a crash must not get a second vote.
        if self.last_vote_epoch >= self.current_epoch {
            return Err(format!("already voted for epoch {}", self.current_epoch));
        }
        let node = self.table.get(replica).ok_or("it is unknown")?;
        if node.is_primary() {
            return Err("it is a master node".to_owned());
        }
        let primary = node.primary.and_then(|key| self.table.get(key)).ok_or("I don't know its master")?;
        if !primary.is_failed() && !header.force_ack {
            return Err("its master is up".to_owned());
        }
        let rest_ms = self.vote_rest_ms();
        if let Some((voted_at, voted_for)) = primary.voted_at {
            let age_ms = self.monotonic().ms_since(voted_at);
            // If the same replica asks again in another epoch, it has given up the first election.
            if age_ms < rest_ms && voted_for != replica {
                let left = rest_ms - age_ms;
                return Err(format!("can't vote about this master before {left} milliseconds"));
            }
        }
        Ok(())
    }

    pub(super) fn vote_rest_ms(&self) -> u64 {
        self.config.node_timeout_ms * VOTE_REST
    }

    /// Whether this node has voted for a replica of a primary, and does not know that the replica lost the election. The
    /// replica may have won. As long as it is disconnected, neither this node nor the primary may know that.
    pub(super) fn has_voted_against(&self, primary: &Node) -> bool {
        primary.voted_at.is_some()
    }

    /// Returns the primaries for whose replacement this node has voted, and the replicas that got these votes.
    pub(super) fn saved_votes(&self) -> Vec<(NodeId, NodeId)> {
        let vote = |primary: &NodeKey| {
            let primary = self.table.get(*primary)?;
            let (_, replica) = primary.voted_at?;
            Some((primary.id, self.table.get(replica)?.id))
        };
        self.voted_against.iter().filter_map(vote).collect()
    }

    /// Restores the votes from before the restart, as if they were new.
    pub(super) fn load_votes(&mut self, saved: Option<&NodesConf>) {
        let now = self.monotonic();
        for (primary, replica) in saved.iter().flat_map(|saved| &saved.voted_against) {
            if let (Some(primary), Some(replica)) = (self.table.find(primary), self.table.find(replica))
                && let Some(node) = self.table.get_mut(primary)
            {
                node.voted_at = Some((now, replica));
                self.voted_against.insert(primary);
            }
        }
    }

    /// Checks the votes for a node that has sent its state. If the vote is so old that the election must be over, its result is
    /// known now. Either the claims of the node are known, too, or it was not elected.
    pub(super) fn settle_votes(&mut self, sender: NodeKey) {
        if self.voted_against.is_empty() {
            return;
        }
        let (now, rest_ms) = (self.monotonic(), self.vote_rest_ms());
        let is_over =
            |(at, replica): &mut (Monotonic, NodeKey)| *replica == sender && now.ms_since(*at) >= rest_ms;
        let table = &mut self.table;
        let count = self.voted_against.len();
        self.voted_against.retain(|&primary| {
            let Some(node) = table.get_mut(primary) else { return false };
            node.voted_at.take_if(is_over);
            node.voted_at.is_some()
        });
        if self.voted_against.len() < count {
            self.changed();
        }
    }
}
