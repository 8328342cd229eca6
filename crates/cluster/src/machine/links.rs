//! The connections of the bus, and the nodes to which they belong.

use super::ClusterMachine;
use crate::NodeFlags;
use crate::interface::{LogLevel, Output};
use crate::link_id::LinkId;
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;
use std::sync::Arc;

/// The maximum number of accepted connections. Further ones are closed at once. Every node opens one connection.
const MAX_ACCEPTED_LINKS: usize = 20_000;

/// A connection of the bus.
#[derive(Clone, Debug)]
pub(super) struct Link {
    /// The node at the other end, once it is known. An outgoing link without a node is a search by host name.
    pub node: Option<NodeKey>,
    /// Whether the link is open. An outgoing link is not open until the peer has accepted it.
    pub is_open: bool,
    /// The creation time.
    pub created: Monotonic,
    /// The creation time in milliseconds since 1970, for users. It is stored separately because the two clocks can drift apart.
    pub created_ms: u64,
    /// The address of the peer, for an accepted link.
    pub peer: Option<Arc<str>>,
    /// The address of this node, for an accepted link.
    pub local: Option<Arc<str>>,
}

impl ClusterMachine {
    pub(super) fn is_open(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|link| link.is_open)
    }

    pub(super) fn open_link(&self, key: NodeKey) -> Option<LinkId> {
        let node = self.table.get(key)?;
        debug_assert_eq!(node.is_link_open, node.link.is_some_and(|link| self.is_open(link)));
        node.link.filter(|_| node.is_link_open)
    }

    pub(super) fn connect(&mut self, key: NodeKey) {
        let now = self.monotonic();
        let Some(node) = self.table.get(key) else { return };
        let link = self.begin_link(Some(key), node.host.to_shared(), node.bus_port);
        let Some(node) = self.table.get_mut(key) else { return };
        (node.link, node.is_link_open) = (Some(link), false);
        node.connected_at = Some(now);
        // The node sends the ping when the link opens. The timeout starts now, so that it also covers an unreachable peer.
        node.ping_sent.get_or_insert(now);
    }

    /// Begins and ends searches for nodes by their host names.
    pub(super) fn search_by_names(&mut self) {
        let now = self.monotonic();
        for link in self.name_search.take_ended(now, |link| self.links.contains_key(&link)) {
            self.close_link(link);
        }
        for key in self.name_search.due(now, &self.table) {
            if let Some(node) = self.table.get(key)
                && let Some(name) = node.hostname.clone()
            {
                let link = self.begin_link(None, name, node.bus_port);
                self.name_search.record(key, link, now);
            }
        }
    }

    fn begin_link(&mut self, node: Option<NodeKey>, host: Arc<str>, port: u16) -> LinkId {
        let (created, created_ms) = (self.monotonic(), self.now.unix_ms());
        let link = LinkId::outgoing(self.next_link);
        self.next_link += 1;
        let own = &self.me().host;
        let own_host = if own.is_empty() { Arc::clone(&self.reached_at) } else { own.to_shared() };
        self.links.insert(link, Link { node, is_open: false, created, created_ms, peer: None, local: None });
        self.outputs.push(Output::Connect { link, host, port, own_host });
        link
    }

    pub(super) fn close_link(&mut self, link: LinkId) {
        if self.forget_link(link).is_some() {
            self.outputs.push(Output::Close { link });
        }
    }

    pub(super) fn on_link_opened(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.is_open = true;
        let Some(key) = link.node else { return self.send_ping_on(id, false) };
        let Some(node) = self.table.get_mut(key) else { return };
        node.is_link_open |= node.link == Some(id);
        node.death_signs = None;
        let is_meet = node.flags.has(NodeFlags::MEET);
        // If this node may not send now, it sends the MEET over the next link.
        let is_silent = self.is_silent();
        self.send_ping_on(id, is_meet);
        if let Some(node) = self.table.get_mut(key).filter(|_| !is_silent) {
            node.flags.clear(NodeFlags::MEET);
        }
    }

    /// Handles the refusal of an outgoing link. `by_peer` means that the operating system of the peer refused it.
    pub(super) fn on_link_refused(&mut self, id: LinkId, by_peer: bool) {
        let key = self.links.get(&id).and_then(|link| link.node);
        self.on_link_lost(id);
        if let Some(key) = key.filter(|_| by_peer) {
            self.record_refusal(key);
        }
    }

    /// Handles a link that broke, or that was closed because its send buffer exceeded the limit.
    pub(super) fn on_link_closed(&mut self, id: LinkId, over_limit: bool) {
        let link = self.links.get(&id).filter(|link| link.is_open && !id.is_accepted() && !over_limit);
        let key = link.and_then(|link| link.node);
        self.on_link_lost(id);
        if let Some(key) = key {
            self.record_broken_link(key);
        }
    }

    fn on_link_lost(&mut self, id: LinkId) {
        let now = self.monotonic();
        let Some(link) = self.forget_link(id) else { return };
        if let Some(node) = link.node.and_then(|key| self.table.get_mut(key))
            && !id.is_accepted()
        {
            node.ping_sent.get_or_insert(now);
        }
    }

    pub(super) fn on_accepted(&mut self, link: LinkId, peer: Arc<str>, local: Arc<str>) {
        if self.links.len() >= MAX_ACCEPTED_LINKS + self.table.len() {
            self.outputs.push(Output::Close { link });
            return;
        }
        self.log(LogLevel::Verbose, format!("Accepting cluster node connection from {peer}"));
        let (created, created_ms) = (self.monotonic(), self.now.unix_ms());
        let link_data =
            Link { node: None, is_open: true, created, created_ms, peer: Some(peer), local: Some(local) };
        self.links.insert(link, link_data);
    }

    /// Records which node opened an accepted link, and closes the older link of the same node.
    pub(super) fn bind_accepted(&mut self, id: LinkId, key: NodeKey) {
        let Some(node) = self.table.get_mut(key) else { return };
        let previous = node.accepted_link.replace(id);
        if let Some(link) = self.links.get_mut(&id) {
            link.node = Some(key);
        }
        if let Some(previous) = previous.filter(|&previous| previous != id)
            && self.links.remove(&previous).is_some()
        {
            self.outputs.push(Output::Close { link: previous });
        }
    }

    /// Takes a node out of the table and closes its links.
    pub(super) fn remove_node(&mut self, key: NodeKey) {
        if key == self.myself {
            return;
        }
        let Some(node) = self.slots.remove_node(&mut self.table, key) else { return };
        for link in [node.link, node.accepted_link].into_iter().flatten() {
            if self.links.remove(&link).is_some() {
                self.outputs.push(Output::Close { link });
            }
        }
        self.manual_failover_lost_node(key);
        self.pending_checks.state = true;
        self.changed();
    }

    fn forget_link(&mut self, id: LinkId) -> Option<Link> {
        let link = self.links.remove(&id)?;
        self.owed_pongs.remove(&id);
        if let Some(node) = link.node.and_then(|key| self.table.get_mut(key)) {
            if node.link == Some(id) {
                (node.link, node.is_link_open) = (None, false);
            }
            if node.accepted_link == Some(id) {
                node.accepted_link = None;
            }
        }
        Some(link)
    }
}
