//! Replica migration. A replica moves from a primary with enough replicas to a primary that has lost all of
//! its own.

use super::effects::Effect;
use super::slots::{SUB_REPLICA, decide_to_follow};
use super::state::State;
use crate::NodeFlags;
use crate::tables::Node;
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

/// The time that a primary must be without replicas before one migrates.
/// After a failover its replicas return by themselves.
const MIGRATION_DELAY_MS: u64 = 5000;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct ReplicaMigration {
    /// The time since when the primary of this node has been a replica.
    sub_replica_since: Option<Monotonic>,
    /// The primaries without a working replica, and the time since when they have had none.
    orphans: BTreeMap<NodeKey, Monotonic>,
}

impl ReplicaMigration {
    /// Moves this replica to the primary of its primary, if its own primary has become a replica. This is
    /// necessary when a message was lost, and this node has not seen the slots move. It happens after half of
    /// node-timeout.
    pub fn leave_replica_of_replica(&mut self, state: &mut State) -> Option<Effect> {
        let grand_primary = state
            .my_primary_node()
            .and_then(|node| node.primary)
            .filter(|&key| key != state.myself() && state.node(key).is_some_and(Node::is_primary));
        let Some(grand_primary) = grand_primary else {
            self.sub_replica_since = None;
            return None;
        };
        let since = *self.sub_replica_since.get_or_insert(state.now());
        if state.ms_since(since) > state.config().node_timeout_ms / 2 {
            self.sub_replica_since = None;
            return decide_to_follow(state, SUB_REPLICA, grand_primary);
        }
        None
    }

    /// Looks for primaries without replicas, and moves if it is the turn of this node.
    pub fn help_orphan(&mut self, state: &mut State, is_cluster_ok: bool) -> Option<Effect> {
        if !state.config().allow_replica_migration {
            return None;
        }
        let my_primary = state.my_primary()?;
        let working = working_replicas(state);
        let count = |key| working.get(&key).copied().unwrap_or(0);
        let most = working.values().copied().max().unwrap_or(0);
        let target = self.find_orphan(state, &working);
        if most < 2 || count(my_primary) != most || !is_cluster_ok {
            return None;
        }
        let spared = state.nodes().replicas_of(my_primary).filter(|(_, node)| node.is_up()).count();
        if spared <= state.config().migration_barrier {
            return None;
        }
        // Among all replicas of the primaries with the most replicas, the one with the smallest name moves.
        let is_candidate = |node: &Node| node.primary.is_some_and(|primary| count(primary) == most);
        let smallest =
            state.nodes().iter().filter(|(_, node)| is_candidate(node)).map(|(_, node)| node.id).min();
        if smallest != Some(state.me().id) {
            return None;
        }
        decide_to_follow(state, "Migrating to orphaned master", target?)
    }

    /// Records since when each primary has no replicas.
    /// Returns the first one for which this has lasted long enough.
    fn find_orphan(&mut self, state: &State, working: &BTreeMap<NodeKey, usize>) -> Option<NodeKey> {
        let is_target =
            |key: NodeKey| state.node(key).is_some_and(|node| node.flags.has(NodeFlags::MIGRATE_TO));
        let orphans = working.iter().filter(|&(&key, &count)| count == 0 && is_target(key));
        self.orphans =
            orphans.map(|(&key, _)| (key, self.orphans.get(&key).copied().unwrap_or(state.now()))).collect();
        let is_due = |&(&key, &since): &(&NodeKey, &Monotonic)| {
            state.votes(key) && state.ms_since(since) > MIGRATION_DELAY_MS
        };
        self.orphans.iter().find(is_due).map(|(&key, _)| key)
    }
}

fn working_replicas(state: &State) -> BTreeMap<NodeKey, usize> {
    let primaries = state.nodes().iter().filter(|(_, node)| node.is_primary() && !node.is_failed());
    let mut working: BTreeMap<NodeKey, usize> = primaries.map(|(key, _)| (key, 0)).collect();
    for (_, node) in state.nodes().iter().filter(|(_, node)| !node.is_failed()) {
        if let Some(count) = node.primary.and_then(|key| working.get_mut(&key)) {
            *count += 1;
        }
    }
    working
}
