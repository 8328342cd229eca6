//! The regular work, ten times a second.
//!
//! Any message from a Shoal node counts as a pong, so only one node of a pair pings. Each node still tests its own link once per
//! node-timeout. A handshake gets at least five seconds, where Redis allows one.

use super::CRON_INTERVAL_MS;
use super::ClusterMachine;
use crate::NodeFlags;
use crate::view::NodeKey;

/// The minimum timeout of a handshake, if node-timeout is shorter. Both nodes save what they learn before they answer, and a
/// busy disk is slow. If only one of them gives up, the two never meet.
const MIN_HANDSHAKE_TIMEOUT_MS: u64 = 5000;
/// A link with unanswered pings is renewed after this many node-timeouts, even if other data arrives.
const DEAD_LINK_TIMEOUTS: u64 = 2;
/// The minimum interval between two attempts to connect to a failed node. Without it, each of many failed nodes would cost
/// ten attempts per second.
const FAILED_RECONNECT_MS: u64 = 1000;
/// The number of random nodes from which the regular ping chooses the one with the oldest pong.
const PING_SAMPLE: usize = 5;

impl ClusterMachine {
    pub(super) fn cron(&mut self) {
        self.cron_count += 1;
        self.watch_executor();
        let late_ms = self.ms_since(self.last_cron);
        if self.last_cron.is_some() && late_ms > self.config.node_timeout_ms / 2 {
            self.restart_ping_clocks();
        }
        self.last_cron = Some(self.monotonic());
        for key in self.table.keys() {
            self.reconnect_if_needed(key);
        }
        let every = (self.config.ping_interval_ms / CRON_INTERVAL_MS).max(1);
        if self.cron_count.is_multiple_of(every) {
            self.ping_somebody();
        }
        for key in self.table.keys() {
            self.check_node(key);
        }
        self.search_by_names();
        self.run_restart_check();
        let (orders, unaware) = self.slots.review_keys(&self.table);
        self.orders.extend(orders);
        unaware.into_iter().for_each(|replica| self.send_ping(replica));
        self.manual_failover_cron();
        if self.me().is_replica() {
            self.pending_checks.election = true;
            self.leave_replica_of_replica();
            self.run_migration();
        }
        if !self.health.is_ok {
            self.pending_checks.state = true;
        }
    }

    fn reconnect_if_needed(&mut self, key: NodeKey) {
        let Some(node) = self.table.get(key) else { return };
        if node.flags.has(NodeFlags::MYSELF) {
            return;
        }
        if node.flags.has(NodeFlags::NO_ADDRESS) {
            return self.retry_lost_address(key);
        }
        let handshake_timeout_ms = self.config.node_timeout_ms.max(MIN_HANDSHAKE_TIMEOUT_MS);
        if node.is_in_handshake() && self.ms_since(Some(node.created)) > handshake_timeout_ms {
            self.remove_node(key);
            return;
        }
        // The node connects less often to a failed peer, unless the peer has sent data since the last attempt.
        let is_tried = node.is_failed()
            && node.connected_at.is_some_and(|at| self.monotonic().ms_since(at) < FAILED_RECONNECT_MS)
            && node.data_received < node.connected_at;
        if node.link.is_none() && !is_tried && !node.host.is_empty() && !self.is_silent() {
            self.connect(key);
        }
    }

    /// Tries the last address of a node again, at which a stranger has answered. The node may return there.
    fn retry_lost_address(&mut self, key: NodeKey) {
        let now = self.monotonic();
        let Some(node) = self.table.get_mut(key) else { return };
        // The node is suspected after node-timeout, as any other node that does not answer.
        node.ping_sent.get_or_insert(now);
        if node.link.is_some() || node.connected_at.is_some_and(|at| now.ms_since(at) < FAILED_RECONNECT_MS) {
            return;
        }
        node.connected_at = Some(now);
        let (host, bus_port) = (node.host.clone(), node.bus_port);
        // A known node at this address would close the working link of this node for the new one.
        let is_taken = self
            .table
            .iter()
            .any(|(_, other)| other.is_link_open && other.bus_port == bus_port && other.host == host);
        if !host.is_empty() && !is_taken && !self.is_silent() {
            self.connect(key);
        }
    }

    /// Pings the node with the oldest pong out of a few random nodes.
    fn ping_somebody(&mut self) {
        let keys = self.table.keys();
        let mut oldest: Option<NodeKey> = None;
        for _ in 0..PING_SAMPLE {
            let Some(&key) = self.rng.choose(&keys) else { return };
            let Some(node) = self.table.get(key) else { continue };
            if node.ping_sent.is_some()
                || node.flags.has(NodeFlags::MYSELF | NodeFlags::HANDSHAKE)
                || !node.is_link_open
            {
                continue;
            }
            let is_older = oldest
                .and_then(|oldest| self.table.get(oldest))
                .is_none_or(|oldest| node.pong_received < oldest.pong_received);
            if is_older {
                oldest = Some(key);
            }
        }
        if let Some(key) = oldest {
            self.send_ping(key);
        }
    }

    /// Renews a link that seems dead. Pings a node that was silent for a long time. Suspects a node that does not answer.
    fn check_node(&mut self, key: NodeKey) {
        let Some(node) = self.table.get(key) else { return };
        if node.flags.has(NodeFlags::MYSELF | NodeFlags::HANDSHAKE) {
            return;
        }
        if node.is_failed() && node.has_failed_early && node.is_link_open && node.ping_sent.is_none() {
            // The node has returned. The next pong may be seconds away.
            self.clear_failure_if_allowed(key);
        }
        let Some(node) = self.table.get(key) else { return };
        let timeout_ms = self.config.node_timeout_ms;
        let ping_age_ms = node.ping_sent.map(|at| self.ms_since(Some(at)));
        let data_age_ms = self.ms_since(node.data_received);
        let pong_age_ms = self.ms_since(node.pong_received);
        let last_ping = node.last_ping;
        let is_shoal = node.is_shoal && self.config.announces_shoal;
        let mut is_link_open = node.is_link_open;
        if let Some(id) = node.link
            && ping_age_ms.is_some_and(|age_ms| is_link_dead(age_ms, data_age_ms, timeout_ms))
            && let Some(link_age_ms) = self.links.get(&id).map(|link| self.ms_since(Some(link.created)))
            && link_age_ms > timeout_ms
        {
            self.close_link(id);
            is_link_open = false;
        }
        let Some(ping_age_ms) = ping_age_ms else {
            // Shoal nodes also ping this node. Data from them counts like a pong, as long as this node sometimes pings over its
            // own link.
            let is_proof_enough = is_shoal && pong_age_ms <= timeout_ms && data_age_ms <= timeout_ms / 2;
            if is_link_open && pong_age_ms > timeout_ms / 2 && !is_proof_enough {
                self.send_ping(key);
            }
            return;
        };
        // The ping or its pong may be lost while other messages arrive. So the node pings again.
        if is_link_open && ping_age_ms > timeout_ms / 2 && self.ms_since(last_ping) > timeout_ms / 2 {
            self.send_ping(key);
        }
        // Any data proves that the node is alive. Under load, pongs can be late.
        let is_overdue = ping_age_ms.min(data_age_ms) > timeout_ms;
        let is_known = self.table.get(key).is_some_and(|node| node.is_suspected() || node.is_failed());
        if is_overdue && !is_known && !self.is_silent() {
            self.suspect(key);
        }
    }
}

/// Whether to renew a link with an unanswered ping. This is due at half of node-timeout if no other data arrives from the
/// node. It is due after `DEAD_LINK_TIMEOUTS` in any case, even if the node's own link to this one still works.
fn is_link_dead(ping_age_ms: u64, data_age_ms: u64, timeout_ms: u64) -> bool {
    (ping_age_ms > timeout_ms / 2 && data_age_ms > timeout_ms / 2)
        || ping_age_ms > timeout_ms.saturating_mul(DEAD_LINK_TIMEOUTS)
}
