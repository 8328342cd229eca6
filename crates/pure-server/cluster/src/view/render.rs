//! The texts and lists for the read-only CLUSTER subcommands.

use super::{ClusterView, NodeFacts, NodeKey, ViewRole};
use crate::messages::MESSAGE_TYPE_NAMES;
use crate::nodes_conf::{SavedNode, open_slots_text};
use crate::{ClientNetwork, NodeFlags, NodeId, SlotRanges};
use shoal_state_machine::Monotonic;
use std::fmt::Write;

/// An entry of CLUSTER SLOTS.
#[derive(Clone, Debug)]
pub struct SlotRangeInfo<'a> {
    pub first: u16,
    pub last: u16,
    pub primary: &'a NodeFacts,
    /// The replicas of the owner that are up and have data.
    pub replicas: Vec<&'a NodeFacts>,
}

/// An entry of CLUSTER SHARDS.
#[derive(Clone, Debug)]
pub struct ShardInfo<'a> {
    pub slots: SlotRanges,
    /// The primary of the shard, and then its replicas.
    pub nodes: Vec<&'a NodeFacts>,
}

impl NodeFacts {
    /// Returns the health of the node, in the words of CLUSTER SHARDS.
    pub fn health(&self) -> &'static str {
        if self.flags.has(NodeFlags::FAILED) {
            "fail"
        } else if self.flags.has(NodeFlags::REPLICA) && self.replication_offset == 0 {
            "loading"
        } else {
            "online"
        }
    }

    /// Returns the client port, or with `use_other_port` the other one, if there is one.
    /// The other port has TLS if the cluster has none, and the reverse.
    pub fn client_port(&self, use_other_port: bool) -> u16 {
        if use_other_port && self.other_port != 0 { self.other_port } else { self.port }
    }
}

impl ClusterView {
    pub fn nodes_text(&self, network: ClientNetwork) -> String {
        self.nodes.iter().map(|node| self.node_text(node, network) + "\n").collect()
    }

    /// Returns one line of CLUSTER NODES without its line end. CLUSTER REPLICAS uses the same lines.
    pub fn node_text(&self, node: &NodeFacts, network: ClientNetwork) -> String {
        let is_me = node.key == self.myself;
        let primary = node.primary.and_then(|key| self.node(key));
        let open = |slots: &std::collections::BTreeMap<u16, NodeKey>| -> Vec<(u16, NodeId)> {
            if !is_me {
                return Vec::new();
            }
            slots.iter().filter_map(|(&slot, &key)| Some((slot, self.node(key)?.id))).collect()
        };
        let follows = if node.flags.has(NodeFlags::REPLICA) { primary } else { None };
        let saved = SavedNode {
            id: node.id,
            host: node.host_for(network).into(),
            port: node.port_for(network, self.config.tls_cluster),
            bus_port: node.bus_port,
            hostname: node.hostname.clone(),
            flags: node.flags,
            primary: primary.map(|primary| primary.id),
            ping_sent_ms: node.ping_sent_ms,
            pong_received_ms: node.pong_received_ms,
            connected: is_me || node.link_to.is_some(),
            slots: node.slots.clone(),
            ..SavedNode::default()
        };
        let epoch = follows.map_or(node.config_epoch, |primary| primary.config_epoch);
        saved.line("", epoch) + &open_slots_text(&open(&self.migrating), &open(&self.importing))
    }

    pub fn info_text(&self, now: Monotonic) -> String {
        let mut assigned = 0;
        let mut slots_ok = 0;
        let mut slots_suspected = 0;
        let mut slots_failed = 0;
        for (first, last, owner) in self.owners.runs() {
            let count = u32::from(last - first) + 1;
            assigned += count;
            let flags = self.node(owner).map(|node| node.flags).unwrap_or_default();
            if flags.has(NodeFlags::FAILED) {
                slots_failed += count;
            } else if flags.has(NodeFlags::SUSPECTED) {
                slots_suspected += count;
            } else {
                slots_ok += count;
            }
        }
        let state = if self.is_ok && !self.is_stale(now) { "ok" } else { "fail" };
        let epoch_of = match self.role {
            ViewRole::Replica(Some(primary)) => primary,
            _ => self.myself,
        };
        let my_epoch = self.node(epoch_of).map_or(0, |node| node.config_epoch);
        let count = |must_vote: bool| {
            let nodes = || self.nodes.iter().filter(|node| !must_vote || !node.slots.is_empty());
            [NodeFlags::SUSPECTED, NodeFlags::FAILED]
                .map(|flag| nodes().filter(|node| node.flags.has(flag)).count())
        };
        let [[suspected, failed], [suspected_voters, failed_voters]] = [false, true].map(count);
        let mut text = format!(
            "cluster_state:{state}\r\ncluster_slots_assigned:{assigned}\r\ncluster_slots_ok:{slots_ok}\r\n\
             cluster_slots_pfail:{slots_suspected}\r\ncluster_slots_fail:{slots_failed}\r\n\
             cluster_known_nodes:{}\r\ncluster_size:{}\r\ncluster_current_epoch:{}\r\ncluster_my_epoch:{my_epoch}\r\n",
            self.nodes.len(),
            self.size,
            self.current_epoch,
        );
        for (word, counts) in [("sent", &self.messages_sent), ("received", &self.messages_received)] {
            for (name, count) in MESSAGE_TYPE_NAMES.iter().zip(counts).filter(|&(_, &count)| count > 0) {
                let _ = write!(text, "cluster_stats_messages_{name}_{word}:{count}\r\n");
            }
            let _ = write!(text, "cluster_stats_messages_{word}:{}\r\n", counts.iter().sum::<u64>());
        }
        let _ = write!(
            text,
            "total_cluster_links_buffer_limit_exceeded:{}\r\ncluster_nodes_pfail:{suspected}\r\ncluster_nodes_fail:{failed}\r\n\
             cluster_voting_nodes_pfail:{suspected_voters}\r\ncluster_voting_nodes_fail:{failed_voters}\r\n",
            self.links_over_limit
        );
        text
    }

    /// Returns the entries of CLUSTER SLOTS, in ascending order of slots.
    /// Nodes without an address are left out.
    pub fn slots(&self) -> Vec<SlotRangeInfo<'_>> {
        let available = |node: &&NodeFacts| {
            !node.flags.has(NodeFlags::FAILED | NodeFlags::NO_ADDRESS) && node.replication_offset != 0
        };
        self.owners
            .runs()
            .filter_map(|(first, last, owner)| {
                let primary = self.node(owner).filter(|node| !node.flags.has(NodeFlags::NO_ADDRESS))?;
                let replicas = self.replicas_of(owner).filter(available).collect();
                Some(SlotRangeInfo { first, last, primary, replicas })
            })
            .collect()
    }

    pub fn shards(&self) -> Vec<ShardInfo<'_>> {
        let primaries = || self.nodes.iter().filter(|node| node.flags.has(NodeFlags::PRIMARY));
        // A primary whose replica has taken over belongs to the same shard, also before it comes back as a
        // replica.
        let successor = |old: &NodeFacts| {
            let has_taken_over = |new: &&NodeFacts| new.shard_id == old.shard_id && !new.slots.is_empty();
            if old.slots.is_empty() { primaries().find(has_taken_over).map(|new| new.key) } else { None }
        };
        let replaced: Vec<(NodeKey, &NodeFacts)> =
            primaries().filter_map(|old| Some((successor(old)?, old))).collect();
        let is_replaced = |node: &&NodeFacts| replaced.iter().any(|(_, old)| old.key == node.key);
        let shard = |primary: &'_ NodeFacts| {
            let old = replaced.iter().filter(|(new, _)| *new == primary.key).map(|(_, old)| old.key);
            let replicas = self.replicas_of(primary.key).map(|replica| replica.key);
            let keys = std::iter::once(primary.key).chain(replicas).chain(old);
            ShardInfo {
                slots: primary.slots.ranges(),
                nodes: keys.filter_map(|key| self.node(key)).collect(),
            }
        };
        primaries().filter(|node| !is_replaced(node)).map(shard).collect()
    }
}
