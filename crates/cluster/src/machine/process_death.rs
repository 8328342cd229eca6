//! Fast detection of a crashed process.
//!
//! When a process dies, the operating system closes its links and refuses new connections. A node that is slow, stopped or
//! disconnected behaves differently. Its links stay open, or its system does not answer at all. Such a node gets the whole
//! node-timeout. This module only makes the suspicion earlier. A majority of the primaries must still agree on the failure,
//! each by its own connections.

use super::ClusterMachine;
use crate::interface::LogLevel;
use crate::tables::{DeathSigns, Node};
use crate::view::NodeKey;

/// The number of consecutive connections that must be refused after the link broke.
const REFUSALS: u32 = 2;
/// The time limit for the refused connections, in milliseconds after the link broke. After it, node-timeout applies.
const WINDOW_MS: u64 = 1000;

impl ClusterMachine {
    /// Records that the peer closed a working link that this node had opened.
    pub(super) fn record_broken_link(&mut self, key: NodeKey) {
        let now = self.monotonic();
        if let Some(node) = self.table.get_mut(key) {
            node.death_signs = Some(DeathSigns { lost_at: now, refusals: 0 });
        }
    }

    /// Records that the operating system of a node refused a connection, because no process listens there.
    pub(super) fn record_refusal(&mut self, key: NodeKey) {
        let now = self.monotonic();
        let Some(node) = self.table.get_mut(key) else { return };
        let Some(signs) = &mut node.death_signs else { return };
        if now.ms_since(signs.lost_at) > WINDOW_MS {
            node.death_signs = None;
            return;
        }
        signs.refusals += 1;
        if signs.refusals < REFUSALS {
            return;
        }
        node.death_signs = None;
        self.suspect_at_once(key, "its link broke, and its system refuses connections");
    }

    /// Records that another node answers at the address of a node.
    pub(super) fn record_stranger(&mut self, key: NodeKey) {
        if self
            .table
            .get(key)
            .is_some_and(|node| node.data_received.is_some() && node.accepted_link.is_none())
        {
            self.suspect_at_once(key, "its links broke, and another node has its address");
        }
    }

    fn suspect_at_once(&mut self, key: NodeKey, sign: &str) {
        let Some(id) = self.table.get(key).map(|node| node.id) else { return };
        if self.config.fast_failure_detection && !self.is_silent() && self.would_be_replaced(key) {
            self.log(LogLevel::Notice, format!("The process of node {id} has died: {sign}."));
            self.suspect(key);
        }
    }

    /// Whether a fast detection helps. A primary without a replica that can replace it should return by itself, without being
    /// marked as failed.
    fn would_be_replaced(&self, key: NodeKey) -> bool {
        let Some(node) = self.table.get(key) else { return false };
        let is_known = node.is_suspected() || node.is_failed() || node.is_in_handshake();
        let can_replace = |replica: &Node| replica.may_take_over() && !replica.is_suspected();
        !is_known
            && !node.slots().is_empty()
            && self.table.replicas_of(key).any(|(_, replica)| can_replace(replica))
    }
}
