//! The connections of the bus, the nodes to which they belong, and the addresses of these nodes.
//!
//! If an unrelated node answers on the link to a known node, that node gets the flag `noaddr` and fails like
//! a silent one. Its last address is tried once a second. PONG announces the address of its sender as PING
//! does. A handshake gets at least five seconds, where Redis allows one.

use super::effects::{Action, Effect};
use super::gossip::Extent;
use super::name_search::NameSearch;
use super::process_death::{DeathSigns, record_unrelated_node};
use super::state::State;
use crate::messages::{Body, Header, MESSAGE_TYPES, Message};
use crate::tables::{Capability, Node};
use crate::view::{LinkFacts, NodeFacts, NodeKey};
use crate::{Contact, HostAddress, LinkId, LogLevel, MachineMessage, NodeFlags, NodeId, Output};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The maximum number of accepted connections. Further ones are closed at once.
/// Every node opens one connection.
const MAX_ACCEPTED_LINKS: usize = 20_000;
/// The minimum timeout of a handshake, if node-timeout is shorter. Both nodes save what they learn before
/// they answer, and a busy disk is slow. If only one of them gives up, the two never meet.
const MIN_HANDSHAKE_TIMEOUT_MS: u64 = 5000;
/// The minimum interval between two attempts to connect to a failed node.
/// Without it, each of many failed nodes would cost ten attempts per second.
const FAILED_RECONNECT_MS: u64 = 1000;
/// A probe without an answer is replaced after this time.
const PROBE_TIMEOUT_MS: u64 = 4000;
/// The maximum number of answers that a new node keeps until nodes.conf is on disk.
const MAX_EARLY: usize = 256;
/// The value of `DEBUG DROP-CLUSTER-PACKET-FILTER` that drops everything.
const DROP_ALL: i32 = -2;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct Links {
    links: BTreeMap<LinkId, Link>,
    next_link: u64,
    name_search: NameSearch,
    /// The host and the bus port of each probe, and its start.
    probes: BTreeMap<LinkId, (Arc<str>, u16, Monotonic)>,
    death_signs: DeathSigns,
    /// Where an operator has reached this node. A new node connects from there, if it can, until others have
    /// told it its address.
    reached_at: Arc<str>,
    /// Open links with pings that arrived while the executor was stuck. The PONG follows later.
    owed_pongs: BTreeMap<LinkId, Extent>,
    /// Messages that wait until nodes.conf is on disk.
    early: Vec<(LinkId, Arc<Message>)>,
    counts: Counts,
}

/// The numbers of messages by type, and of links whose send buffer grew too large.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub sent: [u64; MESSAGE_TYPES],
    pub received: [u64; MESSAGE_TYPES],
    pub over_limit: u64,
}

/// The result of the check whether the peer on a link is the expected node.
pub(super) enum Peer {
    Expected,
    /// The peer has just completed the handshake and sent its name.
    Introduced(NodeKey),
    /// The peer is another node, or the link does not exist any more.
    Wrong(Option<Box<Effect>>),
}

/// The way in which a link has begun.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A peer with this address has connected.
    Accepted(Arc<str>),
    /// This node meets an address.
    Handshake,
    /// This node asks which node has this host and bus port.
    Probe(Arc<str>, u16),
    /// This node calls a known node.
    Call,
}

impl Origin {
    /// The address of a peer that has connected. Otherwise empty.
    pub fn peer(&self) -> &str {
        if let Self::Accepted(peer) = self { peer } else { "" }
    }
}

/// A connection of the bus.
#[derive(Clone, Debug)]
struct Link {
    /// The node at the other end, once it is known. An outgoing link without a node is a search by host name.
    node: Option<NodeKey>,
    /// Whether the link is open. An outgoing link is not open until the peer has accepted it.
    is_open: bool,
    /// The creation time in milliseconds since 1970, for users.
    /// It is stored separately because the two clocks can drift apart.
    created_ms: u64,
    /// The address of the peer, for an accepted link.
    peer: Option<Arc<str>>,
    /// The address of this node, for an accepted link.
    local: Option<Arc<str>>,
}

impl Links {
    /// The node at the other end of a link, once it is known.
    pub fn node(&self, link: LinkId) -> Option<NodeKey> {
        self.links.get(&link)?.node
    }

    /// `None` if the link does not exist.
    pub fn origin(&self, state: &State, id: LinkId) -> Option<Origin> {
        let link = self.links.get(&id)?;
        let is_handshake = link.node.and_then(|key| state.node(key)).is_some_and(Node::is_in_handshake);
        Some(match (&link.peer, self.probes.get(&id)) {
            (Some(peer), _) => Origin::Accepted(Arc::clone(peer)),
            (None, Some((host, bus_port, _))) => Origin::Probe(Arc::clone(host), *bus_port),
            (None, None) if is_handshake => Origin::Handshake,
            (None, None) => Origin::Call,
        })
    }

    pub fn is_probe(&self, link: LinkId) -> bool {
        self.probes.contains_key(&link)
    }

    /// Begins a probe, unless a recent one of this address is running.
    pub fn probe(&mut self, state: &mut State, host: Arc<str>, bus_port: u16) {
        let running = self.probes.iter().find(|(_, probe)| (&probe.0, probe.1) == (&host, bus_port));
        match running.map(|(link, (.., at))| (*link, state.ms_since(*at))) {
            Some((_, age_ms)) if age_ms < PROBE_TIMEOUT_MS => return,
            Some((link, _)) => self.close(state, link),
            None => {}
        }
        let link = self.begin_link(state, None, Arc::clone(&host), bus_port);
        self.probes.insert(link, (host, bus_port, state.now()));
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    pub fn set_reached_at(&mut self, address: Arc<str>) {
        self.reached_at = address;
    }

    pub fn connect(&mut self, state: &mut State, key: NodeKey) {
        let now = state.now();
        let Some(node) = state.node(key) else { return };
        let link = self.begin_link(state, Some(key), node.host.to_shared(), node.bus_port);
        let Some(node) = state.node_mut(key) else { return };
        node.link = Some(link);
        node.is_link_open = false;
        node.connected_at = Some(now);
        // The node sends the ping when the link opens.
        // The timeout starts now, so that it also covers an unreachable peer.
        node.ping_sent.get_or_insert(now);
    }

    /// Begins and ends searches for nodes by their host names.
    pub fn search_by_names(&mut self, state: &mut State) {
        let now = state.now();
        for link in self.name_search.take_ended(now, |link| self.links.contains_key(&link)) {
            self.close(state, link);
        }
        for key in self.name_search.due(now, state.nodes()) {
            if let Some(node) = state.node(key)
                && let Some(name) = node.hostname.clone()
            {
                let link = self.begin_link(state, None, name, node.bus_port);
                self.name_search.record(key, link, now);
            }
        }
    }

    pub fn close(&mut self, state: &mut State, link: LinkId) {
        if self.forget_link(state, link).is_some() {
            state.output(Output::Close { link });
        }
    }

    pub fn on_accepted(&mut self, state: &mut State, link: LinkId, peer: Arc<str>, local: Arc<str>) {
        if self.links.len() >= MAX_ACCEPTED_LINKS + state.nodes().len() {
            state.output(Output::Close { link });
            return;
        }
        state.log(LogLevel::Verbose, format!("Accepting cluster node connection from {peer}"));
        let created_ms = state.unix_ms(Some(state.now()));
        let link_data = Link { node: None, is_open: true, created_ms, peer: Some(peer), local: Some(local) };
        self.links.insert(link, link_data);
    }

    /// Closes the links of a node that was removed.
    pub fn close_all_of(&mut self, state: &mut State, key: NodeKey, node: &Node) {
        self.death_signs.forget(key);
        self.drop_link(state, node.link);
        self.drop_link(state, node.accepted_link);
    }

    /// Returns whether the link still exists.
    pub fn on_opened(&mut self, state: &mut State, id: LinkId) -> bool {
        let Some(link) = self.links.get_mut(&id) else { return false };
        link.is_open = true;
        if let Some(key) = link.node
            && let Some(node) = state.node_mut(key)
        {
            self.death_signs.forget(key);
            node.is_link_open |= node.link == Some(id);
        }
        true
    }

    /// Handles the refusal of an outgoing link. `by_peer` means that the operating system of the peer refused
    /// it.
    pub fn on_refused(&mut self, state: &mut State, id: LinkId, by_peer: bool) -> Option<Effect> {
        let key = self.on_link_lost(state, id)?.node?;
        if by_peer { self.death_signs.record_refusal(state, key) } else { None }
    }

    /// Handles a link that broke, or that was closed because its send buffer exceeded the limit.
    pub fn on_closed(&mut self, state: &mut State, id: LinkId, over_limit: bool) {
        self.counts.over_limit += u64::from(over_limit);
        let link =
            self.on_link_lost(state, id).filter(|link| link.is_open && !id.is_accepted() && !over_limit);
        if let Some(key) = link.and_then(|link| link.node) {
            self.death_signs.record_broken_link(key, state.now());
        }
    }

    /// Connects to a node without a link. Returns the removal of a node whose handshake has timed out.
    pub fn reconnect_if_needed(&mut self, state: &mut State, key: NodeKey) -> Option<Effect> {
        let node = state.node(key).filter(|node| !node.flags.has(NodeFlags::MYSELF))?;
        debug_assert_eq!(node.is_link_open, node.link.is_some_and(|link| self.is_open(link)));
        if node.flags.has(NodeFlags::NO_ADDRESS) {
            self.retry_lost_address(state, key);
            return None;
        }
        let handshake_timeout_ms = state.config().node_timeout_ms.max(MIN_HANDSHAKE_TIMEOUT_MS);
        if node.is_in_handshake() && state.ms_since(node.created) > handshake_timeout_ms {
            return Some(Effect::Remove(key));
        }
        // The node connects less often to a failed peer, unless the peer has sent data since the last
        // attempt.
        let is_tried = node.is_failed()
            && node.connected_at.is_some_and(|at| state.ms_since(at) < FAILED_RECONNECT_MS)
            && node.data_received < node.connected_at;
        if node.link.is_none() && !is_tried && !node.host.is_empty() && !state.is_silent() {
            self.connect(state, key);
        }
        None
    }

    /// Counts a message that has arrived. Returns whether to handle it.
    pub fn admit(&mut self, state: &mut State, link: LinkId, body: &Body) -> bool {
        let Some(bound) = self.links.get(&link).map(|link| link.node) else { return false };
        if bound.is_none() && !link.is_accepted() && !self.is_probe(link) {
            // A search by host name has delivered its ping.
            self.close(state, link);
            return false;
        }
        let number = body.type_number();
        let filter = state.config().drop_packet_filter;
        if let Some(count) = self.counts.received.get_mut(usize::from(number)) {
            *count += 1;
        }
        let is_dropped = filter == DROP_ALL || filter == i32::from(number);
        if is_dropped {
            state.log(LogLevel::Warning, "Dropping packet that matches debug drop filter");
        }
        !is_dropped
    }

    /// Returns the sender of a message. This is the node of the link, or else the node with the name in the
    /// message. If both are known and differ, it returns `None`. Then another node uses that address now,
    /// perhaps in another cluster, and its messages do not concern this cluster. Records that the sender is
    /// alive.
    pub fn identify(&mut self, state: &mut State, id: LinkId, header: &Header) -> Option<NodeKey> {
        let bound = self.links.get(&id)?.node;
        let sender = match bound.and_then(|key| state.node(key)).filter(|node| !node.is_in_handshake()) {
            Some(node) if node.id == header.sender => bound?,
            Some(_) => return None,
            None => state.nodes().find(&header.sender)?,
        };
        let now = state.now();
        state.node_mut(sender).filter(|node| !node.is_in_handshake())?.data_received = Some(now);
        if bound.is_none() && sender != state.myself() {
            self.bind_accepted(state, id, sender);
        }
        Some(sender)
    }

    /// Checks whether the peer on an outgoing link is the expected node.
    pub fn check_peer(&mut self, state: &mut State, link: LinkId, header: &Header) -> Peer {
        if link.is_accepted() {
            return Peer::Expected;
        }
        let Some(key) = self.node(link) else { return Peer::Wrong(None) };
        let Some(node) = state.node(key) else { return Peer::Wrong(None) };
        if node.is_in_handshake() {
            let contact =
                node.host.parse().map(|ip| Contact { ip, port: node.port, bus_port: node.bus_port });
            let node_host = node.host.clone();
            if let Ok(contact) = contact {
                state.tell_executor(MachineMessage::Met { contact, node: header.sender });
            }
            if let Some(sender) = state.nodes().find(&header.sender) {
                let host = header.announced_host.clone().map_or(node_host, HostAddress::from);
                let id = header.sender;
                let text = format!("Handshake: we already know node {id}, updating the address if needed.");
                state.log(LogLevel::Verbose, text);
                if sender != state.myself() {
                    // The known node has answered at an address that this node was told to meet.
                    self.set_address(state, sender, host, header);
                }
                return Peer::Wrong(Some(Box::new(Effect::Remove(key))));
            }
            state.nodes_mut().rename(key, header.sender);
            if let Some(node) = state.node_mut(key) {
                node.flags.clear(NodeFlags::HANDSHAKE | NodeFlags::MEET);
            }
            state.nodes_mut().set_role(key, header.flags);
            state.log(LogLevel::Debug, format!("Handshake with node {} completed.", header.sender));
            state.changed();
            return Peer::Introduced(key);
        }
        let id = node.id;
        let was_lost = node.flags.has(NodeFlags::NO_ADDRESS);
        if id != header.sender {
            self.close(state, link);
            if !was_lost && let Some(node) = state.node_mut(key) {
                node.flags.set(NodeFlags::NO_ADDRESS);
                let text = format!(
                    "PONG contains mismatching sender ID. Node {} answers at {}:{}, the address of node {id}.",
                    header.sender, node.host, node.port
                );
                state.log(LogLevel::Warning, text);
                state.changed();
                return Peer::Wrong(record_unrelated_node(state, key).map(Box::new));
            }
            return Peer::Wrong(None);
        }
        if was_lost && let Some(node) = state.node_mut(key) {
            node.flags.clear(NodeFlags::NO_ADDRESS);
            state.changed();
        }
        Peer::Expected
    }

    /// Records the address of this node, which is the one that other nodes use. MEET comes from an operator,
    /// so it always corrects the address. Otherwise the address changes only when no link uses it any more,
    /// and a node of this cluster uses another one.
    pub fn record_own_address(&self, state: &mut State, link: LinkId, is_known: bool, is_meet: bool) {
        if state.config().announce_host.is_some() {
            return;
        }
        let Some(local) = self.links.get(&link).and_then(|link| link.local.clone()) else { return };
        let shown = &state.me().host;
        if **shown == *local || local.is_empty() || is_better_than(state, shown, &local) {
            return;
        }
        // A link to an address that the machine has lost stays open, but its node falls silent.
        let is_alive =
            |link: &&Link| link.is_open && link.node.and_then(|key| state.node(key)).is_none_or(Node::is_up);
        let is_used =
            || self.links.values().filter(is_alive).any(|link| link.local.as_deref() == Some(&**shown));
        if !is_meet && !shown.is_empty() && (!is_known || is_used() && !is_better_than(state, &local, shown))
        {
            return;
        }
        state.log(LogLevel::Warning, format!("IP address for this node updated to {local}"));
        state.me_mut().host = local.into();
        state.changed();
        state.when_safe(Action::BroadcastPong);
    }

    /// Returns the address of the sender of a message on an accepted link.
    pub fn peer_host(&self, link: LinkId, header: &Header) -> Option<HostAddress> {
        header.announced_host.clone().or_else(|| self.links.get(&link)?.peer.clone()).map(HostAddress::from)
    }

    /// Updates the address of a node that pings this one, if it has changed.
    pub fn update_address(&mut self, state: &mut State, link: LinkId, sender: NodeKey, header: &Header) {
        if let Some(host) = self.peer_host(link, header) {
            self.set_address(state, sender, host, header);
        }
    }

    /// Records the time of a ping. Returns whether this node may send it.
    pub fn begin_ping(&self, state: &mut State, link: LinkId) -> bool {
        let now = state.now();
        let may_send = !state.is_silent();
        if may_send && let Some(node) = self.node(link).and_then(|key| state.node_mut(key)) {
            // If an earlier ping has no answer yet, its time stays.
            node.ping_sent.get_or_insert(now);
            node.last_ping = Some(now);
        }
        may_send
    }

    /// Returns whether this node may send a PONG. While the executor is stuck, the PONG is delayed, not
    /// dropped. The peer pings again only after half of node-timeout, and could otherwise mark a node as
    /// failed that works again.
    pub fn begin_pong(&mut self, state: &State, link: LinkId, extent: Extent) -> bool {
        let is_stuck = state.is_executor_stuck();
        if is_stuck {
            let owed = self.owed_pongs.entry(link).or_insert(extent);
            *owed = extent.max(*owed);
        }
        !is_stuck
    }

    pub fn take_owed_pongs(&mut self) -> BTreeMap<LinkId, Extent> {
        std::mem::take(&mut self.owed_pongs)
    }

    pub fn send(&mut self, state: &mut State, link: LinkId, message: Arc<Message>) {
        if !state.is_on_disk() && self.early.len() < MAX_EARLY {
            self.early.push((link, message));
        } else if !state.is_silent() && self.is_open(link) {
            if let Some(count) = self.counts.sent.get_mut(usize::from(message.body.type_number())) {
                *count += 1;
            }
            state.output(Output::Send { link, message });
        }
    }

    /// Sends the messages that had to wait for the first nodes.conf.
    /// Without them a handshake would fail, because peers do not ask twice.
    pub fn send_early(&mut self, state: &mut State) {
        for (link, message) in std::mem::take(&mut self.early) {
            self.send(state, link, message);
        }
    }

    /// Adds the links to the nodes in one pass over all links.
    /// Two lookups per node would take longer than the rest of a large view.
    pub fn add_to(&self, state: &State, nodes: &mut [NodeFacts]) {
        for (&id, link) in self.links.iter().filter(|(_, link)| link.is_open) {
            let found = |key| Some((state.node(key)?, state.nodes().position(key)?));
            let Some((node, position)) = link.node.and_then(found) else { continue };
            let Some(facts) = nodes.get_mut(position) else { continue };
            let shown = Some(LinkFacts { link: id, created_ms: link.created_ms });
            if node.link == Some(id) {
                facts.link_to = shown;
            } else if node.accepted_link == Some(id) {
                facts.link_from = shown;
            }
        }
    }

    fn is_open(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|link| link.is_open)
    }

    fn begin_link(&mut self, state: &mut State, node: Option<NodeKey>, host: Arc<str>, port: u16) -> LinkId {
        let created_ms = state.unix_ms(Some(state.now()));
        let link = LinkId::outgoing(self.next_link);
        self.next_link += 1;
        let own = &state.me().host;
        let own_host = if own.is_empty() { Arc::clone(&self.reached_at) } else { own.to_shared() };
        self.links.insert(link, Link { node, is_open: false, created_ms, peer: None, local: None });
        state.output(Output::Connect { link, host, port, own_host });
        link
    }

    /// Records which node opened an accepted link, and closes the older link of the same node.
    fn bind_accepted(&mut self, state: &mut State, id: LinkId, key: NodeKey) {
        let Some(node) = state.node_mut(key) else { return };
        let previous = node.accepted_link.replace(id);
        if let Some(link) = self.links.get_mut(&id) {
            link.node = Some(key);
        }
        self.drop_link(state, previous.filter(|&previous| previous != id));
    }

    fn on_link_lost(&mut self, state: &mut State, id: LinkId) -> Option<Link> {
        let now = state.now();
        let link = self.forget_link(state, id)?;
        if let Some(node) = link.node.and_then(|key| state.node_mut(key))
            && !id.is_accepted()
        {
            node.ping_sent.get_or_insert(now);
        }
        Some(link)
    }

    fn forget_link(&mut self, state: &mut State, id: LinkId) -> Option<Link> {
        let link = self.links.remove(&id)?;
        self.owed_pongs.remove(&id);
        self.probes.remove(&id);
        if let Some(node) = link.node.and_then(|key| state.node_mut(key)) {
            if node.link == Some(id) {
                node.link = None;
                node.is_link_open = false;
            }
            if node.accepted_link == Some(id) {
                node.accepted_link = None;
            }
        }
        Some(link)
    }

    /// Tries the last address of a node again, at which an unrelated node has answered. The node may return
    /// there.
    fn retry_lost_address(&mut self, state: &mut State, key: NodeKey) {
        let now = state.now();
        let Some(node) = state.node_mut(key) else { return };
        // The node is suspected after node-timeout, as any other node that does not answer.
        node.ping_sent.get_or_insert(now);
        if node.link.is_some() || node.connected_at.is_some_and(|at| now.ms_since(at) < FAILED_RECONNECT_MS) {
            return;
        }
        node.connected_at = Some(now);
        let host = node.host.clone();
        let bus_port = node.bus_port;
        // A known node at this address would close the working link of this node for the new one.
        let is_taken = state
            .nodes()
            .iter()
            .any(|(_, other)| other.is_link_open && other.bus_port == bus_port && other.host == host);
        if !host.is_empty() && !is_taken && !state.is_silent() {
            self.connect(state, key);
        }
    }

    fn set_address(&mut self, state: &mut State, key: NodeKey, host: HostAddress, header: &Header) {
        let own = &state.me().host;
        let host = if is_better_than(state, own, &host) { own.clone() } else { host };
        let Some(node) = state.node_mut(key) else { return };
        let ports = (header.port, header.other_port, header.bus_port);
        if node.host == host && (node.port, node.other_port, node.bus_port) == ports {
            return;
        }
        node.set_address(host, ports);
        let text = format!("Address updated for node {}, now {}:{}", node.id, node.host, node.port);
        let link = node.link;
        state.log(LogLevel::Warning, text);
        if let Some(link) = link {
            self.close(state, link);
        }
        state.health_changed();
    }

    /// Closes a link that no node refers to any more.
    fn drop_link(&mut self, state: &mut State, link: Option<LinkId>) {
        if let Some(link) = link
            && self.links.remove(&link).is_some()
        {
            state.output(Output::Close { link });
        }
    }
}

/// Whether `host` should replace `other`, which is a loopback address of the same machine. Debian resolves
/// the name of a machine to such an address, so `cluster-join` can lead to it. Clients on other machines
/// cannot use it.
pub(super) fn is_better_than(state: &State, host: &str, other: &str) -> bool {
    let is_loopback = |text: &str| text.parse::<IpAddr>().ok().map(|address| address.is_loopback());
    state.config().joins() && is_loopback(other) == Some(true) && is_loopback(host) == Some(false)
}

/// Returns the links that this node has opened to its peers.
pub(super) fn to_all(state: &State) -> Vec<LinkId> {
    peers(state).filter_map(|(key, node)| state.link_to(key).or(node.link)).collect()
}

/// Like [`to_all`], for the primary and the replicas of this shard.
pub(super) fn to_shard(state: &State) -> Vec<LinkId> {
    let shard = state.nodes().my_shard();
    peers(state)
        .filter(|&(key, node)| key == shard || node.primary == Some(shard))
        .filter_map(|(_, node)| node.link)
        .collect()
}

/// Returns the open links to the other replicas of this shard.
pub(super) fn to_siblings(state: &State) -> Vec<LinkId> {
    let shard = state.nodes().my_shard();
    let siblings = peers(state).filter(|(_, node)| node.is_replica() && node.primary == Some(shard));
    siblings.filter_map(|(key, _)| state.link_to(key)).collect()
}

/// Returns both links to each node. An answer to a ping may just have left over the other link, with the old
/// state of this node. A peer that reads this answer last would use the old state until the next ping.
pub(super) fn for_announcement(state: &State) -> Vec<LinkId> {
    let both = |(key, node): (NodeKey, &Node)| {
        let accepted = if state.config().announces_shoal { node.accepted_link } else { None };
        [state.open_link(key), accepted]
    };
    peers(state).flat_map(both).flatten().collect()
}

/// Returns the links for a sealed message to these nodes. For each node that cannot read such a message, the
/// executor gets an empty answer at once.
pub(super) fn for_sealed(state: &mut State, receivers: &[NodeId]) -> Vec<LinkId> {
    let mut links = Vec::new();
    for &id in receivers {
        let Some(key) = state.nodes().find(&id) else { continue };
        if state.node(key).is_some_and(|node| node.capabilities.lacks(Capability::Sealed)) {
            state.tell_executor(MachineMessage::Sealed { from: id, bytes: Arc::default() });
        } else {
            links.extend(state.link_to(key));
        }
    }
    links
}

/// Logs a FAIL message or a vote request that is ignored because its sender `id` is unknown.
pub(super) fn log_unknown_sender(state: &mut State, id: NodeId, body: &Body) {
    let ignored = match body {
        Body::Fail { node } => format!("FAIL message from unknown node {id} about {node}"),
        Body::AuthRequest => format!("vote request from unknown node {id}"),
        _ => return,
    };
    state.log(LogLevel::Notice, format!("Ignoring {ignored}"));
}

fn peers(state: &State) -> impl Iterator<Item = (NodeKey, &Node)> {
    state.nodes().iter().filter(|(_, node)| node.is_peer())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::*;

    #[test]
    fn a_new_link_of_a_node_closes_its_old_one() {
        let mut state = state(0);
        let mut links = Links::default();
        for link in [1, 2].map(LinkId::accepted) {
            links.on_accepted(&mut state, link, "10.0.0.1".into(), "10.0.0.0".into());
            assert_eq!(links.identify(&mut state, link, &header(1)), Some(NodeKey(1)));
        }
        assert_eq!(pick!(outputs(&mut state), Output::Close { link } => *link), [LinkId::accepted(1)]);
        assert_eq!(links.identify(&mut state, LinkId::accepted(2), &header(2)), None, "another node");
    }
}
