//! Handles incoming messages.
//!
//! If a stranger answers on the link to a known node, that node gets the flag `noaddr` and fails like a silent one. Its last
//! address is tried once a second. PONG announces the address of its sender as PING does.

use super::ClusterMachine;
use super::gossip::{Extent, MAX_NODES};
use crate::interface::{LogLevel, MachineMessage, Output};
use crate::link_id::LinkId;
use crate::messages::{Body, Gossip, Header, Message};
use crate::tables::Node;
use crate::view::NodeKey;
use crate::{HostAddress, NodeFlags, NodeId};

/// The value of `DEBUG DROP-CLUSTER-PACKET-FILTER` that drops everything.
const DROP_ALL: i32 = -2;

/// The three kinds of message that carry gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PingKind {
    Ping,
    Pong,
    Meet,
}

impl ClusterMachine {
    pub(super) fn on_message(&mut self, link: LinkId, message: &Message) {
        let Some(bound) = self.links.get(&link).map(|link| link.node) else { return };
        if bound.is_none() && !link.is_accepted() {
            // A search by host name has delivered its ping.
            return self.close_link(link);
        }
        let number = message.body.type_number();
        if let Some(count) = self.messages_received.get_mut(usize::from(number)) {
            *count += 1;
        }
        let filter = self.config.drop_packet_filter;
        if filter == DROP_ALL || filter == i32::from(number) {
            self.log(LogLevel::Warning, "Dropping packet that matches debug drop filter".to_owned());
            return;
        }
        let header = &message.header;
        let sender = self.identify(link, header);
        if let Some(key) = sender {
            let now = self.monotonic();
            if let Some(node) = self.table.get_mut(key) {
                node.data_received = Some(now);
            }
            self.learn_from_header(key, header);
        }
        match &message.body {
            Body::Ping(gossip) => self.on_ping_kind(link, sender, header, gossip, PingKind::Ping),
            Body::Pong(gossip) => self.on_ping_kind(link, sender, header, gossip, PingKind::Pong),
            Body::Meet(gossip) => self.on_ping_kind(link, sender, header, gossip, PingKind::Meet),
            body => {
                let Some(sender) = sender.filter(|&sender| sender != self.myself) else {
                    let ignored = match body {
                        Body::Fail { node } => {
                            format!("FAIL message from unknown node {} about {node}", header.sender)
                        }
                        Body::AuthRequest => format!("vote request from unknown node {}", header.sender),
                        _ => return,
                    };
                    self.log(LogLevel::Notice, format!("Ignoring {ignored}"));
                    return;
                };
                self.on_message_of(sender, header, body);
            }
        }
    }

    /// The messages that only known nodes may send.
    fn on_message_of(&mut self, sender: NodeKey, header: &Header, body: &Body) {
        match body {
            Body::Fail { node } => self.on_fail(header.sender, *node),
            Body::Publish(publication) => {
                let publication = publication.clone();
                self.outputs
                    .push(Output::ToNode(MachineMessage::DeliverPublish { publication, sharded: false }));
            }
            Body::PublishShard(publication) => {
                let publication = publication.clone();
                self.outputs
                    .push(Output::ToNode(MachineMessage::DeliverPublish { publication, sharded: true }));
            }
            Body::AuthRequest => self.on_vote_request(sender, header),
            Body::AuthAck => self.on_vote(sender, header),
            Body::Update { node, config_epoch, slots } => self.on_update(*node, *config_epoch, slots),
            Body::ManualFailoverStart => self.on_manual_failover_start(sender),
            Body::Module | Body::Ping(_) | Body::Pong(_) | Body::Meet(_) => {}
        }
    }

    /// Returns the sender of a message. This is the node of the link, or else the node with the name in the message. If both
    /// are known and differ, it returns `None`. Then another node uses that address now, perhaps in another cluster, and its
    /// messages do not concern this cluster.
    fn identify(&mut self, id: LinkId, header: &Header) -> Option<NodeKey> {
        let bound = self.links.get(&id)?.node;
        if let Some(key) = bound
            && let Some(node) = self.table.get(key).filter(|node| !node.is_in_handshake())
        {
            return (node.id == header.sender).then_some(key);
        }
        let sender = self.table.find(&header.sender)?;
        if self.table.get(sender)?.is_in_handshake() {
            return None;
        }
        if bound.is_none() && sender != self.myself {
            self.bind_accepted(id, sender);
        }
        Some(sender)
    }

    fn on_ping_kind(
        &mut self,
        link: LinkId,
        sender: Option<NodeKey>,
        header: &Header,
        gossip: &Gossip,
        kind: PingKind,
    ) {
        if kind != PingKind::Pong {
            self.record_own_address(link, sender, kind);
            if sender.is_none() && kind == PingKind::Meet {
                self.add_met_node(link, header);
            }
            let extent = self.extent_for(sender, kind);
            self.send_pong(link, extent);
        }
        let mut sender = sender;
        if !link.is_accepted() {
            match self.check_peer(link, sender, header) {
                PeerCheck::Ok => {}
                PeerCheck::Introduced(key) => sender = Some(key),
                PeerCheck::LinkIsGone => return,
            }
        }
        let Some(sender) = sender.filter(|&sender| sender != self.myself) else { return };
        if let Some(node) = self.table.get_mut(sender) {
            node.flags.clear(NodeFlags::NO_FAILOVER);
            node.flags.set(header.flags & NodeFlags::NO_FAILOVER);
        }
        if kind != PingKind::Meet {
            self.update_address_if_needed(sender, link, header);
        }
        if kind == PingKind::Pong && !link.is_accepted() {
            self.on_pong(sender);
        }
        let known_epoch = self.table.get(sender).map_or(0, |node| node.config_epoch);
        self.learn_config_epoch(sender, header);
        self.learn_role(sender, header);
        self.learn_slots(sender, header, known_epoch);
        self.settle_votes(sender);
        self.orders.extend(self.slots.record_shown(&self.table, sender, header));
        self.resolve_epoch_collision(sender, header);
        self.learn_gossip(sender, gossip);
        self.learn_extensions(sender, header, &gossip.extensions);
    }

    /// Returns how many nodes the answer to a ping describes. It describes all nodes if the peer sends MEET, or if it sends its
    /// first ping after this node has met it. In both cases the peer already accepts information from this node.
    fn extent_for(&mut self, sender: Option<NodeKey>, kind: PingKind) -> Extent {
        let node = sender.and_then(|key| self.table.get_mut(key));
        let is_newcomer = node.is_some_and(|node| std::mem::take(&mut node.is_newcomer));
        let is_welcome = self.config.announces_shoal && (is_newcomer || kind == PingKind::Meet);
        if is_welcome { Extent::All } else { Extent::Some }
    }

    /// Records the address of this node, which is the one that other nodes use. MEET comes from an operator, so it always
    /// corrects the address. Otherwise the address changes only when no link uses it any more, and a node of this cluster uses
    /// another one.
    fn record_own_address(&mut self, link: LinkId, sender: Option<NodeKey>, kind: PingKind) {
        if self.config.announce_host.is_some() {
            return;
        }
        let Some(local) = self.links.get(&link).and_then(|link| link.local.clone()) else { return };
        let shown = &self.me().host;
        if **shown == *local || local.is_empty() {
            return;
        }
        let is_used =
            || self.links.values().any(|link| link.is_open && link.local.as_deref() == Some(&**shown));
        if kind != PingKind::Meet && !shown.is_empty() && (sender.is_none() || is_used()) {
            return;
        }
        self.log(LogLevel::Warning, format!("IP address for this node updated to {local}"));
        self.me_mut().host = local.into();
        self.changed();
        self.announce();
    }

    /// Starts a handshake with an unknown node that sent MEET, over a link that this node opens.
    fn add_met_node(&mut self, link: LinkId, header: &Header) {
        let peer = self.links.get(&link).and_then(|link| link.peer.clone());
        let Some(host) = header.announced_host.clone().or(peer) else { return };
        if self.is_handshake_under_way(&host, header.port, header.bus_port) || self.table.len() >= MAX_NODES {
            return;
        }
        let (id, shard_id) = (NodeId::random(&mut self.rng), NodeId::random(&mut self.rng));
        let mut node = Node::new(id, shard_id, NodeFlags::HANDSHAKE, self.monotonic());
        node.host = host.into();
        node.port = header.port;
        node.other_port = header.other_port;
        node.bus_port = header.bus_port;
        self.table.add(node);
        self.grown_at = Some(self.monotonic());
        self.changed();
    }

    /// Checks whether the peer on an outgoing link is the expected node.
    fn check_peer(&mut self, link: LinkId, sender: Option<NodeKey>, header: &Header) -> PeerCheck {
        let Some(key) = self.links.get(&link).and_then(|link| link.node) else {
            return PeerCheck::LinkIsGone;
        };
        let Some(node) = self.table.get(key) else { return PeerCheck::LinkIsGone };
        if node.is_in_handshake() {
            if let Some(sender) = sender.or_else(|| self.table.find(&header.sender)) {
                let text = format!(
                    "Handshake: we already know node {}, updating the address if needed.",
                    header.sender
                );
                self.log(LogLevel::Verbose, text);
                if sender != self.myself {
                    self.update_address_from_handshake(sender, key, header);
                }
                self.remove_node(key);
                return PeerCheck::LinkIsGone;
            }
            self.table.rename(key, header.sender);
            if let Some(node) = self.table.get_mut(key) {
                node.is_newcomer = true;
                node.flags.clear(NodeFlags::HANDSHAKE | NodeFlags::MEET);
            }
            self.table.set_role(key, header.flags);
            self.log(LogLevel::Debug, format!("Handshake with node {} completed.", header.sender));
            self.learn_from_header(key, header);
            self.newcomers.push(key);
            self.changed();
            return PeerCheck::Introduced(key);
        }
        let (id, was_lost) = (node.id, node.flags.has(NodeFlags::NO_ADDRESS));
        if id != header.sender {
            self.close_link(link);
            if let Some(node) = self.table.get_mut(key).filter(|_| !was_lost) {
                node.flags.set(NodeFlags::NO_ADDRESS);
                let text = format!(
                    "PONG contains mismatching sender ID. Node {} answers at {}:{}, the address of node {id}.",
                    header.sender, node.host, node.port
                );
                self.log(LogLevel::Warning, text);
                self.changed();
                self.record_stranger(key);
            }
            return PeerCheck::LinkIsGone;
        }
        if let Some(node) = self.table.get_mut(key).filter(|_| was_lost) {
            node.flags.clear(NodeFlags::NO_ADDRESS);
            self.changed();
        }
        PeerCheck::Ok
    }

    /// Updates the address of a known node. The node has answered at an address that this node was told to meet.
    fn update_address_from_handshake(&mut self, sender: NodeKey, met: NodeKey, header: &Header) {
        let Some(host) = self.table.get(met).map(|node| node.host.clone()) else { return };
        self.set_address(sender, header.announced_host.clone().map_or(host, HostAddress::from), header);
    }

    /// Updates the address of a node that pings this one, if it has changed.
    fn update_address_if_needed(&mut self, sender: NodeKey, link: LinkId, header: &Header) {
        if !link.is_accepted() {
            return;
        }
        let peer = self.links.get(&link).and_then(|link| link.peer.clone());
        if let Some(host) = header.announced_host.clone().or(peer) {
            self.set_address(sender, host.into(), header);
        }
    }

    fn set_address(&mut self, key: NodeKey, host: HostAddress, header: &Header) {
        let Some(node) = self.table.get_mut(key) else { return };
        let ports = (header.port, header.other_port, header.bus_port);
        if node.host == host && (node.port, node.other_port, node.bus_port) == ports {
            return;
        }
        node.host = host;
        (node.port, node.other_port, node.bus_port) = ports;
        node.flags.clear(NodeFlags::NO_ADDRESS);
        let text = format!("Address updated for node {}, now {}:{}", node.id.as_str(), node.host, node.port);
        let link = node.link;
        self.log(LogLevel::Warning, text);
        if let Some(link) = link {
            self.close_link(link);
        }
        self.pending_checks.state = true;
        self.changed();
    }

    /// Records the epochs and the offset, which every message carries.
    fn learn_from_header(&mut self, sender: NodeKey, header: &Header) {
        if sender == self.myself {
            return;
        }
        if header.current_epoch > self.current_epoch {
            self.current_epoch = header.current_epoch;
            self.changed();
        }
        let Some(node) = self.table.get_mut(sender) else { return };
        node.replication_offset = header.replication_offset;
        self.record_epoch_of(sender, header.current_epoch);
        self.record_paused_primary(sender, header);
    }

    /// Updates the config epoch of a node. It must change together with the slots that are claimed with it. So messages whose
    /// slots are not read must not change it. With old slots and a new epoch, this node would tell the new owners that they
    /// have lost the slots.
    fn learn_config_epoch(&mut self, sender: NodeKey, header: &Header) {
        if let Some(node) = self.table.get_mut(sender)
            && header.config_epoch > node.config_epoch
        {
            node.config_epoch = header.config_epoch;
            self.changed();
        }
    }
}

/// The result of the check whether the peer on an outgoing link is the expected node.
enum PeerCheck {
    /// The peer is the expected node.
    Ok,
    /// The peer has just completed the handshake and sent its name.
    Introduced(NodeKey),
    /// The peer is another node, or the link does not exist any more.
    LinkIsGone,
}
