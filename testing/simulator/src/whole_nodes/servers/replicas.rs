//! Records the data of each primary after each of its turns, and compares each replica with these records.

use super::streams::{Point, Streams};
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::executor::Executor;
use crate::whole_nodes::facts::Facts;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Replicas {
    /// The node to which a client is sending one change.
    pub single_write_at: Option<usize>,
    streams: Streams,
    /// The state of each node after its previous turn.
    states: BTreeMap<usize, State>,
}

#[derive(PartialEq, Eq)]
struct State {
    life: u64,
    expiries: u64,
    facts: Facts,
}

impl Replicas {
    /// Must follow each turn of a node.
    pub fn check(&mut self, cluster: &mut Cluster, node: usize) -> Result<(), String> {
        let Some(facts) = cluster.facts(node) else { return Ok(()) };
        let expiries = cluster.executor(node).map_or(0, Executor::expiries);
        let state = State { life: cluster.life(node), expiries, facts };
        let previous = self.states.remove(&node).filter(|previous| previous.life == state.life);
        let newly_expired = expiries - previous.as_ref().map_or(0, |previous| previous.expiries);
        cluster.journal.count("expired keys", newly_expired);
        // The end of a failover resumes the paused requests of all clients.
        let is_single = self.single_write_at == Some(node)
            && newly_expired == 0
            && previous.as_ref().is_some_and(|previous| !previous.facts.is_failing_over);
        let has_moved = previous.as_ref() != Some(&state);
        let facts = &self.states.entry(node).or_insert(state).facts;

        // Without a backlog, a primary records nothing, and its stream ends when a replica connects. A
        // replica without a link may soon receive other data.
        let has_known_data = if facts.is_primary { facts.has_backlog } else { facts.is_link_up };
        // A digest is expensive. So a change that does not move the offset is only searched after writes, at
        // random, and at the end of the run.
        let is_due = has_moved || is_single && facts.is_primary || cluster.network.rng.chance(1, 100);
        if !has_known_data || !is_due {
            return Ok(());
        }
        let Some(digest) = cluster.digest(node) else { return Ok(()) };
        let point = Point { id: facts.id.clone(), offset: facts.offset, digest: digest.to_string() };
        if facts.is_primary {
            return self.streams.record(&point, facts.before.clone(), is_single);
        }
        let is_known = self.streams.check(&point)?;
        cluster.journal.count(if is_known { "comparisons" } else { "unknown positions" }, 1);
        Ok(())
    }
}
