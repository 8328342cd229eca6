//! The bus thread of a node: the real cluster machine, wired as in `crates/shells/transport/src/bus.rs`.

use super::files::Files;
use super::journal::Journal;
use super::network::{Actor, Network, Packet, Socket, node_at};
use crate::addresses::address;
use crate::link::Flow;
use shoal_cluster::messages::Body;
use shoal_cluster::nodes_conf::NodesConf;
use shoal_cluster::wire::{Decoder, Encoder};
use shoal_cluster::{
    ClusterMachine, ClusterView, CommandResult, Input, LinkId, MachineMessage, NodeFlags, NodeMessage, Output,
};
use shoal_state_machine::Machine;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A message from the bus to the executor.
pub(super) enum BusEvent {
    ToNode(MachineMessage),
    Reply(u64, CommandResult),
}

/// The parts of the world that the bus uses.
pub(super) struct Outside<'a> {
    pub network: &'a mut Network,
    pub files: &'a mut Files,
    pub journal: &'a mut Journal,
}

struct Link {
    socket: Socket,
    encoder: Encoder,
    decoder: Decoder,
    is_connecting: bool,
}

/// A nodes.conf that is being written.
struct Save {
    ticket: u64,
    is_durable: bool,
    contents: Arc<NodesConf>,
    ends_us: u64,
}

pub(super) struct Bus {
    node: usize,
    machine: ClusterMachine,
    links: BTreeMap<LinkId, Link>,
    accepted: u64,
    from_executor: Flow<Input>,
    to_executor: Flow<BusEvent>,
    save: Option<Save>,
    view: Option<Arc<ClusterView>>,
    has_begun_takeover: bool,
}

impl Bus {
    pub fn new(node: usize, machine: ClusterMachine) -> Self {
        Self {
            node,
            machine,
            links: BTreeMap::new(),
            accepted: 0,
            from_executor: Flow::default(),
            to_executor: Flow::default(),
            save: None,
            view: None,
            has_begun_takeover: false,
        }
    }

    /// The last view that the machine has published.
    pub fn view(&self) -> Option<&Arc<ClusterView>> {
        self.view.as_ref()
    }

    /// Whether the node has asked for votes in an automatic failover since the last call.
    pub fn take_takeover(&mut self) -> bool {
        std::mem::take(&mut self.has_begun_takeover)
    }

    /// Sends an input from the executor.
    pub fn send(&mut self, network: &mut Network, input: Input) {
        let at_us = self.from_executor.send(network.thread_arrival_us(), input);
        network.wake(Actor::Bus(self.node), at_us);
    }

    /// Takes the next message for the executor.
    pub fn next_event(&mut self, now_us: u64) -> Option<BusEvent> {
        self.to_executor.receive(now_us)
    }

    /// Runs one turn of the thread. `is_in_command` tells that the executor is busy, but alive.
    pub fn turn(&mut self, outside: &mut Outside<'_>, is_in_command: bool) {
        let (now, actor) = (outside.network.now(self.node), Actor::Bus(self.node));
        while let Some(input) = self.from_executor.receive(now.monotonic.0) {
            self.give(outside, input);
        }
        if let Some(save) = self.save.take_if(|save| save.ends_us <= now.monotonic.0) {
            let ticket = save.ticket;
            let input = match outside.files.write_nodes_conf(now.monotonic.0, save.contents, save.is_durable)
            {
                Ok(()) => Input::Persisted { ticket },
                Err(reason) => Input::PersistFailed { ticket, reason },
            };
            self.give(outside, input);
        }
        while let Some(socket) = outside.network.accept(actor) {
            let link = LinkId::accepted(self.accepted);
            self.accepted += 1;
            self.add_link(link, socket, false);
            let peer = address(outside.network.peer_of(socket).machine());
            self.give(outside, Input::Accepted { link, peer, local: address(self.node) });
        }
        for link in self.links.keys().copied().collect::<Vec<_>>() {
            while let Some(input) = self.read(outside, link) {
                self.give(outside, input);
            }
        }
        if is_in_command {
            self.give(outside, Input::FromNode(NodeMessage::Progress));
        }
        if self.machine.next_deadline().is_some_and(|at| at <= now.monotonic) {
            let mut outputs = Vec::new();
            self.machine.handle_timers(now, &mut outputs);
            outputs.into_iter().for_each(|output| self.carry_out(outside, output));
        }
        if let Some(at) = self.machine.next_deadline() {
            outside.network.wake(actor, at.0.max(now.monotonic.0 + 1));
        }
    }

    /// Ends the thread. A save in progress may reach the file or not.
    pub fn end(self, outside: &mut Outside<'_>) {
        if let Some(save) = self.save
            && outside.network.rng.chance(1, 2)
        {
            let _ = outside.files.write_nodes_conf(outside.network.now_us(), save.contents, false);
        }
    }

    fn has_failed_primary(&self) -> bool {
        let primary = self.view.as_deref().and_then(|view| view.node(view.my_facts()?.primary?));
        primary.is_some_and(|primary| primary.flags.has(NodeFlags::FAILED))
    }

    fn add_link(&mut self, link: LinkId, socket: Socket, is_connecting: bool) {
        self.links.insert(
            link,
            Link { socket, encoder: Encoder::default(), decoder: Decoder::new(), is_connecting },
        );
    }

    /// Returns the next input from a link.
    fn read(&mut self, outside: &mut Outside<'_>, link: LinkId) -> Option<Input> {
        let Link { socket, decoder, is_connecting, .. } = self.links.get_mut(&link)?;
        loop {
            match decoder.next_message() {
                Ok(Some(message)) => return Some(Input::Message { link, message: Arc::new(message) }),
                Ok(None) => {}
                Err(error) => outside.journal.fail(format!("n{} receives a bad message: {error}", self.node)),
            }
            match outside.network.receive(*socket)? {
                Packet::Bytes(bytes) => decoder.push(&bytes),
                Packet::Opened => {
                    *is_connecting = false;
                    return Some(Input::LinkOpened { link });
                }
                Packet::Closed { is_refused } => {
                    outside.network.close(*socket);
                    return Some(match self.links.remove(&link)?.is_connecting {
                        true => Input::LinkRefused { link, by_peer: is_refused },
                        false => Input::LinkClosed { link, over_limit: false },
                    });
                }
            }
        }
    }

    fn give(&mut self, outside: &mut Outside<'_>, input: Input) {
        let mut outputs = Vec::new();
        self.machine.handle(outside.network.now(self.node), input, &mut outputs);
        outputs.into_iter().for_each(|output| self.carry_out(outside, output));
    }

    fn carry_out(&mut self, outside: &mut Outside<'_>, output: Output) {
        let Outside { network, journal, .. } = outside;
        match output {
            Output::Connect { link, host, .. } => {
                let target = Actor::Bus(node_at(&host).unwrap_or(usize::MAX));
                self.add_link(link, network.connect(Actor::Bus(self.node), target), true);
            }
            Output::Close { link } => {
                if let Some(link) = self.links.remove(&link) {
                    network.close(link.socket);
                }
            }
            Output::Send { link, message } => {
                if message.body == Body::AuthRequest {
                    // A coordinated failover becomes an automatic one if the primary fails meanwhile.
                    self.has_begun_takeover |= !message.header.force_ack || self.has_failed_primary();
                }
                if let Some(link) = self.links.get_mut(&link) {
                    network.send(link.socket, link.encoder.encode(&message, link.decoder.peer_takes_light()));
                }
            }
            Output::Persist { ticket, is_durable, contents } => {
                let is_slow = network.rng.chance(1, 50);
                let ends_us =
                    network.now_us() + 100 + network.rng.below(if is_slow { 300_000 } else { 8000 });
                self.save = Some(Save { ticket, is_durable, contents, ends_us });
                network.wake(Actor::Bus(self.node), ends_us);
            }
            Output::ToNode(message) => {
                if let MachineMessage::View { view, .. } = &message {
                    self.view = Some(Arc::clone(view));
                }
                self.notify_executor(network, BusEvent::ToNode(message));
            }
            Output::CommandReply { ticket, result } => {
                self.notify_executor(network, BusEvent::Reply(ticket, result));
            }
            Output::Log { text, .. } => {
                journal
                    .count("deputies", u64::from(text.starts_with("The members have elected this deputy")));
                journal.record_line(network.now_us(), self.node, &text);
            }
            Output::Fatal { text } => journal.fail(format!("n{} ends: {text}", self.node)),
        }
    }

    fn notify_executor(&mut self, network: &mut Network, event: BusEvent) {
        let at_us = self.to_executor.send(network.thread_arrival_us(), event);
        network.wake(Actor::Executor(self.node), at_us);
    }
}
