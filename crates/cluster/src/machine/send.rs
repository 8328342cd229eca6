//! Sends messages.

use super::ClusterMachine;
use super::gossip::Extent;
use crate::interface::{LogLevel, Output};
use crate::link_id::LinkId;
use crate::messages::{Body, Header, Message, Publication};
use crate::view::NodeKey;
use crate::{NodeFlags, NodeId, SlotSet, wire};
use std::sync::Arc;

impl ClusterMachine {
    /// Whether this node must not send. Either nodes.conf is not on disk yet, or the executor is stuck.
    pub(super) fn is_silent(&self) -> bool {
        !self.announcements.is_on_disk() || self.is_executor_stuck()
    }

    fn is_executor_stuck(&self) -> bool {
        self.monotonic().ms_since(self.progress_at) > self.config.silent_after_ms()
    }

    /// Logs when this node stops sending, and when it sends again.
    pub(super) fn watch_executor(&mut self) {
        let is_stuck = self.is_executor_stuck();
        if is_stuck == self.was_silent {
            return;
        }
        self.was_silent = is_stuck;
        if !is_stuck {
            self.restart_ping_clocks();
        }
        let text = if is_stuck {
            "The executor makes no progress: nothing is sent on the cluster bus until it does."
        } else {
            "The executor makes progress again: sending on the cluster bus."
        };
        self.log(LogLevel::Warning, text.to_owned());
    }

    /// Restarts the timeouts of all pings, after a time in which this node could not send or did not run. The other nodes did
    /// not cause that delay.
    pub(super) fn restart_ping_clocks(&mut self) {
        let now = self.monotonic();
        for (_, node) in self.table.iter_mut() {
            if node.ping_sent.is_some() {
                node.ping_sent = Some(now);
            }
        }
    }

    /// Sends the messages that had to wait for the first nodes.conf. Without them a handshake would fail, because peers do not
    /// ask twice.
    pub(super) fn send_early(&mut self) {
        for (link, message) in self.announcements.take_early() {
            self.send(link, message);
        }
    }

    /// Answers the pings that arrived while the executor was stuck.
    pub(super) fn send_owed_pongs(&mut self) {
        for (link, extent) in std::mem::take(&mut self.owed_pongs) {
            self.send_pong(link, extent);
        }
    }

    fn send(&mut self, link: LinkId, message: Arc<Message>) {
        if !self.announcements.is_on_disk() {
            self.announcements.keep_early(link, message);
            return;
        }
        if self.is_silent() || !self.is_open(link) {
            return;
        }
        if let Some(count) = self.messages_sent.get_mut(usize::from(message.body.type_number())) {
            *count += 1;
        }
        self.outputs.push(Output::Send { link, message });
    }

    fn send_body(&mut self, link: LinkId, body: Body) {
        let message = Arc::new(Message { header: self.header(), body });
        self.send(link, message);
    }

    fn broadcast(&mut self, message: &Arc<Message>) {
        for key in self.table.keys() {
            let Some(node) = self.table.get(key) else { continue };
            if node.flags.has(NodeFlags::MYSELF | NodeFlags::HANDSHAKE) {
                continue;
            }
            if let Some(link) = node.link {
                self.send(link, message.clone());
            }
        }
    }

    /// Returns the header for all messages, with the saved and confirmed state of this node.
    fn header(&self) -> Header {
        let image = self.announced();
        let ports = self.config.announced_ports();
        Header {
            sender: image.id,
            current_epoch: self.announcements.epoch(),
            config_epoch: image.config_epoch,
            replication_offset: self.status.replication_offset,
            slots: image.slots,
            primary: image.primary,
            announced_host: self.config.announce_host.clone(),
            port: ports.port,
            other_port: ports.other_port,
            bus_port: ports.bus_port,
            flags: image.flags,
            cluster_failed: !self.health.is_ok,
            paused: self.is_paused_for_failover(),
            force_ack: false,
            extensions_understood: false,
            shoal_version: if self.config.announces_shoal { wire::SHOAL_VERSION } else { 0 },
        }
    }

    /// Sends PING (or MEET) to a node over the link that this node opened.
    pub(super) fn send_ping(&mut self, key: NodeKey) {
        if let Some(link) = self.open_link(key) {
            self.send_ping_on(link, false);
        }
    }

    pub(super) fn send_ping_on(&mut self, link: LinkId, is_meet: bool) {
        if self.is_silent() {
            return;
        }
        let target = self.links.get(&link).and_then(|link| link.node);
        if !link.is_accepted() {
            let now = self.monotonic();
            if let Some(node) = target.and_then(|key| self.table.get_mut(key)) {
                // If an earlier ping has no answer yet, its time stays.
                node.ping_sent.get_or_insert(now);
                node.last_ping = Some(now);
            }
        }
        let gossip = self.gossip_for(target, Extent::Some);
        self.send_gossip(link, if is_meet { Body::Meet(gossip) } else { Body::Ping(gossip) });
    }

    /// Sends PONG over any link. While the executor is stuck, the PONG is delayed, not dropped. The peer pings again only after
    /// half of node-timeout, and could otherwise mark a node as failed that works again.
    pub(super) fn send_pong(&mut self, link: LinkId, extent: Extent) {
        if self.is_executor_stuck() {
            let owed = self.owed_pongs.entry(link).or_insert(extent);
            *owed = extent.max(*owed);
            return;
        }
        let target = self.links.get(&link).and_then(|link| link.node);
        let gossip = self.gossip_for(target, extent);
        self.send_gossip(link, Body::Pong(gossip));
    }

    pub(super) fn send_gossip(&mut self, link: LinkId, body: Body) {
        let mut header = self.header();
        // Redis 7.2 sends its own extensions only to nodes that set this flag. Redis 7.0 understands the flag correctly.
        header.extensions_understood = true;
        self.send(link, Arc::new(Message { header, body }));
    }

    /// Sends PONG to all nodes, or to the other nodes of this shard, to announce the state of this node.
    ///
    /// A PONG to all nodes uses both links to each node. An answer to a ping may just have left over the other link, with the
    /// old state of this node. A peer that reads this answer last would use the old state until the next ping.
    pub(super) fn broadcast_pong(&mut self, only_shard: bool) {
        let shard = self.my_primary().unwrap_or(self.myself);
        for key in self.table.keys() {
            let Some(node) = self.table.get(key) else { continue };
            let is_in_shard = node.is_replica() && node.primary == Some(shard);
            if key == self.myself || node.is_in_handshake() || (only_shard && !is_in_shard) {
                continue;
            }
            let accepted = node.accepted_link.filter(|_| !only_shard && self.config.announces_shoal);
            for link in self.open_link(key).into_iter().chain(accepted) {
                self.send_pong(link, Extent::Some);
            }
        }
    }

    pub(super) fn broadcast_fail(&mut self, failed: NodeId) {
        let message = Arc::new(Message { header: self.header(), body: Body::Fail { node: failed } });
        self.broadcast(&message);
    }

    pub(super) fn broadcast_vote_request(&mut self, epoch: u64, force_ack: bool) {
        self.broadcast(&self.vote_request(epoch, force_ack));
    }

    pub(super) fn send_vote_request(&mut self, epoch: u64, force_ack: bool, voters: &[NodeKey]) {
        let message = self.vote_request(epoch, force_ack);
        for link in voters.iter().filter_map(|&key| self.open_link(key)).collect::<Vec<_>>() {
            self.send(link, message.clone());
        }
    }

    fn vote_request(&self, epoch: u64, force_ack: bool) -> Arc<Message> {
        let header = Header { current_epoch: epoch, force_ack, ..self.header() };
        Arc::new(Message { header, body: Body::AuthRequest })
    }

    /// Sends a vote. It carries the epoch in which it was given, even if this node knows a newer one now. A later election of
    /// the same replica must not count it.
    pub(super) fn send_vote(&mut self, replica: NodeKey, epoch: u64) {
        let Some(link) = self.open_link(replica) else { return };
        let mut header = self.header();
        header.current_epoch = epoch;
        self.send(link, Arc::new(Message { header, body: Body::AuthAck }));
    }

    pub(super) fn send_manual_failover_start(&mut self, primary: NodeKey) {
        if let Some(link) = self.open_link(primary) {
            self.send_body(link, Body::ManualFailoverStart);
        }
    }

    /// Informs `receiver` about the slots that `about` claims. About this node itself, it sends only what is safe to announce.
    /// Otherwise a crash could undo a promotion, and the slots would have no owner. `granted` are slots that this node does not
    /// claim, but that do not belong to the receiver either.
    pub(super) fn send_update(&mut self, receiver: NodeKey, about: NodeKey, granted: &SlotSet) {
        if about == self.myself && !self.is_image_current() {
            return;
        }
        let Some(link) = self.open_link(receiver) else { return };
        let mut slots = Arc::new(self.table.slots(about).minus(self.slots.unclaimed()));
        if about == self.myself && !granted.is_empty() {
            slots = Arc::new(slots.iter().chain(granted.iter()).collect());
        }
        let Some(node) = self.table.get(about) else { return };
        let body = Body::Update { node: node.id, config_epoch: node.config_epoch, slots };
        self.send_body(link, body);
    }

    /// Sends a published message to the cluster, or to this shard.
    pub(super) fn spread(&mut self, publication: Publication, sharded: bool) {
        let header = self.header();
        if !sharded {
            self.broadcast(&Arc::new(Message { header, body: Body::Publish(publication) }));
            return;
        }
        let message = Arc::new(Message { header, body: Body::PublishShard(publication) });
        let shard = self.my_primary().unwrap_or(self.myself);
        for key in self.table.keys() {
            let Some(node) = self.table.get(key) else { continue };
            let is_in_shard = key == shard || node.primary == Some(shard);
            if is_in_shard
                && !node.flags.has(NodeFlags::MYSELF | NodeFlags::HANDSHAKE)
                && let Some(link) = node.link
            {
                self.send(link, message.clone());
            }
        }
    }
}
