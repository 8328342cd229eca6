//! Finds nodes by their announced host names when their addresses lead nowhere.
//!
//! A search is a link to the host name that carries one PING. The peer learns the address of this node from
//! it and connects back, which shows its own address. The name is never used for more, because it may lead
//! through a load balancer.

use crate::NodeFlags;
use crate::link_id::LinkId;
use crate::tables::{Node, NodeTable};
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

/// The time without a link after which a search begins, and the minimum interval between two searches for one
/// node.
const INTERVAL_MS: u64 = 1000;
/// The time limit of a search, including the lookup of the name.
const TIMEOUT_MS: u64 = 10_000;

/// The link and the start of the last search for each node.
#[derive(Debug, Default)]
pub(super) struct NameSearch(BTreeMap<NodeKey, (LinkId, Monotonic)>);

impl NameSearch {
    pub fn record(&mut self, key: NodeKey, link: LinkId, now: Monotonic) {
        self.0.insert(key, (link, now));
    }

    /// Forgets the searches that are over, and returns their links.
    /// `exists` tells whether a link is still there.
    pub fn take_ended(&mut self, now: Monotonic, exists: impl Fn(LinkId) -> bool) -> Vec<LinkId> {
        let mut ended = Vec::new();
        self.0.retain(|_, &mut (link, at)| {
            let stays = now.ms_since(at) < if exists(link) { TIMEOUT_MS } else { INTERVAL_MS };
            ended.extend((!stays).then_some(link));
            stays
        });
        ended
    }

    /// Returns the nodes to search now.
    pub fn due(&self, now: Monotonic, table: &NodeTable) -> Vec<NodeKey> {
        let is_lost = |node: &Node| {
            !node.is_link_open
                && node.hostname.is_some()
                && node.ping_sent.is_some_and(|at| now.ms_since(at) >= INTERVAL_MS)
        };
        // A successor with the same name would take the search for a new link of this node, and close the
        // working one.
        let has_successor = |lost: &Node| {
            table.iter().any(|(_, node)| {
                (node.is_link_open || node.flags.has(NodeFlags::MYSELF))
                    && (node.bus_port, &node.hostname) == (lost.bus_port, &lost.hostname)
            })
        };
        let nodes = table
            .iter()
            .filter(|(key, node)| is_lost(node) && !self.0.contains_key(key) && !has_successor(node));
        nodes.map(|(key, _)| key).collect()
    }
}
