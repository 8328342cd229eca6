//! Replica migration. A replica moves from a primary with enough replicas to a primary that has lost all of its own.

use super::ClusterMachine;
use crate::NodeFlags;
use crate::tables::Node;
use crate::view::NodeKey;
use std::collections::BTreeMap;

/// The time that a primary must be without replicas before one migrates. After a failover its replicas return by themselves.
const MIGRATION_DELAY_MS: u64 = 5000;

/// The log text for a node that is a replica of a replica.
pub(super) const SUB_REPLICA: &str = "I'm a sub-replica! Reconfiguring myself as a replica of grandmaster";

impl ClusterMachine {
    /// Moves this replica to the primary of its primary, if its own primary has become a replica. This is necessary when a
    /// message was lost, and this node has not seen the slots move. It happens after half of node-timeout.
    pub(super) fn leave_replica_of_replica(&mut self) {
        let grand_primary = self
            .my_primary()
            .and_then(|key| self.table.get(key))
            .and_then(|node| node.primary)
            .filter(|&key| key != self.myself && self.table.get(key).is_some_and(Node::is_primary));
        let Some(grand_primary) = grand_primary else {
            self.sub_replica_since = None;
            return;
        };
        let since = *self.sub_replica_since.get_or_insert(self.now.monotonic);
        if self.ms_since(Some(since)) > self.config.node_timeout_ms / 2 {
            self.sub_replica_since = None;
            self.log_follow(SUB_REPLICA, grand_primary);
            self.follow(grand_primary);
        }
    }

    /// Looks for primaries without replicas, and moves if it is the turn of this node.
    pub(super) fn run_migration(&mut self) {
        let Some(my_primary) = self.my_primary() else { return };
        if !self.config.allow_replica_migration {
            return;
        }
        let working = self.working_replicas();
        let count = |key| working.get(&key).copied().unwrap_or(0);
        let most = working.values().copied().max().unwrap_or(0);
        let target = self.find_orphan(&working);
        if most < 2 || count(my_primary) != most || !self.health.is_ok {
            return;
        }
        let reachable = |node: &Node| !node.is_failed() && !node.is_suspected();
        let spared = self.table.replicas_of(my_primary).filter(|(_, node)| reachable(node)).count();
        if spared <= self.config.migration_barrier {
            return;
        }
        // Among all replicas of the primaries with the most replicas, the one with the smallest name moves.
        let my_id = self.me().id;
        let is_candidate = |key: NodeKey, node: &Node| count(key) == most && node.is_primary();
        let smallest = self
            .table
            .iter()
            .filter(|(_, node)| {
                node.primary.is_some_and(|primary| {
                    self.table.get(primary).is_some_and(|node| is_candidate(primary, node))
                })
            })
            .map(|(_, node)| node.id)
            .min();
        if smallest != Some(my_id) {
            return;
        }
        if let Some(target) = target {
            self.log_follow("Migrating to orphaned master", target);
            self.follow(target);
        }
    }

    fn working_replicas(&self) -> BTreeMap<NodeKey, usize> {
        let mut working: BTreeMap<NodeKey, usize> = self
            .table
            .iter()
            .filter(|(_, node)| node.is_primary() && !node.is_failed())
            .map(|(key, _)| (key, 0))
            .collect();
        for (_, node) in self.table.iter().filter(|(_, node)| !node.is_failed()) {
            if let Some(count) = node.primary.and_then(|key| working.get_mut(&key)) {
                *count += 1;
            }
        }
        working
    }

    /// Records since when each primary has no replicas. Returns the first one for which this has lasted long enough.
    fn find_orphan(&mut self, working: &BTreeMap<NodeKey, usize>) -> Option<NodeKey> {
        let now = self.monotonic();
        let mut target = None;
        for (key, node) in self.table.iter_mut() {
            let is_orphan = node.is_primary()
                && !node.is_failed()
                && node.flags.has(NodeFlags::MIGRATE_TO)
                && working.get(&key) == Some(&0);
            if !is_orphan {
                node.orphaned_since = None;
                continue;
            }
            let since = *node.orphaned_since.get_or_insert(now);
            if target.is_none() && !node.slots().is_empty() && now.ms_since(since) > MIGRATION_DELAY_MS {
                target = Some(key);
            }
        }
        target
    }
}
