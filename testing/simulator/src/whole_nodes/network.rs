//! Virtual time, and connections that behave like TCP. A partition delays bytes, but does not lose them.

use super::corruption::{Corruption, Direction};
use super::heap::Account;
use crate::link::{Flow, Partitions, Quality};
use shoal_node::testing::START_UNIX_US;
use shoal_state_machine::{Monotonic, Now, Rng};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The time after which a connection attempt without an answer fails.
const CONNECT_TIMEOUT_US: u64 = 1_000_000;
/// The most bytes that one read returns.
const PACKET_MAX_BYTES: usize = 64 * 1024;
/// The longest additional delay of the packets to a slow node.
const SLOW_NODE_US: u64 = 60_000;
/// The most bytes on their way to an end with a limited rate. At this limit, the sender must wait.
const WINDOW_BYTES: usize = 16 * 1024;
/// An end with a limited rate reads about this number of packets per second.
const PACKETS_PER_SECOND: u64 = 20;
/// The time at which a run begins. Nodes may take 0 for "never".
const START_US: u64 = 1_000_000;
/// The machine of the first client in [`Partitions`]. The machine of a node is its index.
const FIRST_CLIENT_MACHINE: usize = 1000;
/// The name of the command that carries the messages of a span.
const SPAN: &[u8] = b"$4\r\nSPAN\r\n";

/// A thread or a program that runs when it is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Actor {
    /// The schedule of faults and restarts.
    Faults,
    Bus(usize),
    Executor(usize),
    Client(usize),
    Operator,
    /// A program beside the cluster, such as a backup.
    Tool,
}

impl Actor {
    /// The machine on which the actor runs.
    pub fn machine(self) -> usize {
        match self {
            Self::Bus(node) | Self::Executor(node) => node,
            Self::Client(client) => FIRST_CLIENT_MACHINE + client,
            Self::Faults | Self::Operator | Self::Tool => usize::MAX,
        }
    }
}

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Socket(usize);

impl Socket {
    fn peer(self) -> Self {
        Self(self.0 ^ 1)
    }

    /// Whether this end has begun the connection.
    fn has_connected(self) -> bool {
        self.0.is_multiple_of(2)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Packet {
    Opened,
    Bytes(Vec<u8>),
    /// The connection has ended, or could not be opened. `is_refused` tells that no process listens.
    Closed {
        is_refused: bool,
    },
}

const CLOSED: Packet = Packet::Closed { is_refused: false };

struct End {
    owner: Actor,
    /// `None` after the owner has closed this end.
    incoming: Option<Flow<Packet>>,
    /// The additional delay of all incoming packets.
    delay_us: u64,
    /// The most bytes that the owner can read per second.
    rate: Option<u64>,
    /// The time until which the last bytes use up that rate.
    busy_until_us: u64,
}

impl End {
    fn new(owner: Actor, delay_us: u64, rate: Option<u64>) -> Self {
        Self { owner, incoming: Some(Flow::default()), delay_us, rate, busy_until_us: 0 }
    }
}

/// The limits of the *links* of a node, which are the connections that it opens. Each link draws its own.
#[derive(Clone, Debug)]
pub(super) struct Route {
    /// The additional delay in each direction.
    pub delays_us: Range<u64>,
    /// The bytes per second that the node receives. Without any, the rate has no limit.
    pub rates: Vec<u64>,
}

pub(super) struct Network {
    pub rng: Rng,
    pub quality: Quality,
    pub partitions: Partitions,
    pub slow_nodes: BTreeSet<usize>,
    /// The nodes whose links have limits.
    pub routes: BTreeMap<usize, Route>,
    /// Raises all lower rates, in bytes per second.
    pub least_rate: u64,
    /// Each of these changes the next bytes that a link carries in its direction.
    pub corruptions: Vec<Corruption>,
    /// The nodes whose firewalls drop new connections of other nodes to the port for clients.
    pub closed_ports: BTreeSet<usize>,
    /// The errors of the wall clocks of nodes.
    pub clock_offsets_us: BTreeMap<usize, i64>,
    now_us: u64,
    agenda: BTreeSet<(u64, Actor)>,
    ends: Vec<End>,
    /// The actors that listen, with the connections that they have not accepted yet.
    backlogs: BTreeMap<Actor, Flow<Socket>>,
    /// The time until which the machine of a node has no power.
    dark_until_us: BTreeMap<usize, u64>,
    tap: Option<Tap>,
}

/// Counts the packets on connections that have carried the command SPAN.
#[derive(Default)]
struct Tap {
    /// The ends that have sent it.
    ends: BTreeSet<usize>,
    packets: u64,
}

impl Network {
    pub fn new(rng: Rng) -> Self {
        Self {
            rng,
            quality: Quality::good(),
            partitions: Partitions::default(),
            slow_nodes: BTreeSet::new(),
            routes: BTreeMap::new(),
            least_rate: 0,
            corruptions: Vec::new(),
            closed_ports: BTreeSet::new(),
            clock_offsets_us: BTreeMap::new(),
            now_us: START_US,
            agenda: BTreeSet::new(),
            ends: Vec::new(),
            backlogs: BTreeMap::new(),
            dark_until_us: BTreeMap::new(),
            tap: None,
        }
    }

    pub fn now_us(&self) -> u64 {
        self.now_us
    }

    /// The clocks of a node.
    pub fn now(&self, node: usize) -> Now {
        let offset_us = self.clock_offsets_us.get(&node).copied().unwrap_or(0);
        Now::new(Monotonic(self.now_us), (START_UNIX_US + self.now_us).saturating_add_signed(offset_us))
    }

    pub fn wake(&mut self, actor: Actor, at_us: u64) {
        let _charging = Account::OUTSIDE.charge();
        self.agenda.insert((at_us.max(self.now_us), actor));
    }

    /// Advances the time to the next actor that wakes, but not beyond the limit.
    pub fn next_actor(&mut self, limit_us: u64) -> Option<Actor> {
        let is_due = self.agenda.first().is_some_and(|&(at_us, _)| at_us <= limit_us);
        let next = if is_due { self.agenda.pop_first() } else { None };
        self.now_us = self.now_us.max(next.map_or(limit_us, |(at_us, _)| at_us));
        next.map(|(_, actor)| actor)
    }

    /// Returns the time at which a message to another thread arrives. The delay is usually short.
    pub fn thread_arrival_us(&mut self) -> u64 {
        let is_slow = self.rng.chance(1, 20);
        self.now_us + self.rng.below(if is_slow { 20_000 } else { 200 })
    }

    pub fn listen(&mut self, actor: Actor) {
        self.backlogs.insert(actor, Flow::default());
    }

    pub fn is_listening(&self, actor: Actor) -> bool {
        self.backlogs.contains_key(&actor)
    }

    /// Begins to connect. Bytes can be sent at once.
    pub fn connect(&mut self, from: Actor, to: Actor) -> Socket {
        let _charging = Account::OUTSIDE.charge();
        let near = Socket(self.ends.len());
        let route = self.routes.get(&from.machine());
        let delay_us = route.map_or(0, |Route { delays_us, .. }| {
            delays_us.start + self.rng.below(delays_us.end - delays_us.start)
        });
        let rate = route.and_then(|route| self.rng.choose(&route.rates).copied());
        self.ends.push(End::new(from, delay_us, rate));
        let there_us = self.arrival_us();
        let back_us = there_us + self.quality.delay_us(&mut self.rng);
        let is_dark = self.dark_until_us.get(&to.machine()).is_some_and(|&until_us| until_us > self.now_us);
        let is_dropped = matches!((from, to), (Actor::Executor(_), Actor::Executor(node)) if self.closed_ports.contains(&node));
        let is_silent = is_dark || is_dropped || self.is_blocked(from, to) || self.is_blocked(to, from);
        if let Some(backlog) = self.backlogs.get_mut(&to).filter(|_| !is_silent) {
            let there_us = backlog.send(there_us, near.peer());
            self.wake(to, there_us);
            self.ends.push(End::new(to, delay_us, None));
            self.deliver(near, back_us, Packet::Opened);
        } else {
            // The own system reports the failure, so no partition delays it.
            self.ends.push(End { incoming: None, ..End::new(from, 0, None) });
            let at_us = if is_silent { self.now_us + CONNECT_TIMEOUT_US } else { back_us };
            self.deliver(near, at_us, Packet::Closed { is_refused: !is_silent });
        }
        near
    }

    pub fn accept(&mut self, actor: Actor) -> Option<Socket> {
        self.backlogs.get_mut(&actor)?.receive(self.now_us)
    }

    /// The actor at the other end.
    pub fn peer_of(&self, socket: Socket) -> Actor {
        self.ends[socket.peer().0].owner
    }

    /// The number of bytes that an end may send now. Its owner wakes when a full window has room again.
    pub fn room(&self, socket: Socket) -> usize {
        let End { incoming: Some(incoming), rate: Some(_), .. } = &self.ends[socket.peer().0] else {
            return usize::MAX;
        };
        let size = |packet: &Packet| if let Packet::Bytes(bytes) = packet { bytes.len() } else { 0 };
        WINDOW_BYTES.saturating_sub(incoming.iter().map(size).sum())
    }

    /// Sends bytes. Sometimes they arrive in two parts.
    pub fn send(&mut self, socket: Socket, mut bytes: Vec<u8>) {
        if bytes.is_empty() || self.ends[socket.0].incoming.is_none() {
            return;
        }
        let _charging = Account::OUTSIDE.charge();
        self.corrupt(socket, &mut bytes);
        if let Some(tap) = &mut self.tap {
            tap.ends.extend(bytes.windows(SPAN.len()).any(|window| window == SPAN).then_some(socket.0));
            tap.packets += u64::from(tap.ends.contains(&socket.0) || tap.ends.contains(&socket.peer().0));
        }
        let is_slow = self.slow_nodes.contains(&self.peer_of(socket).machine());
        let split_at = if self.rng.chance(1, 16) { self.rng.index(bytes.len().max(1)) } else { 0 };
        let (first, rest) = bytes.split_at(split_at);
        for part in first.chunks(PACKET_MAX_BYTES).chain(rest.chunks(PACKET_MAX_BYTES)) {
            let at_us = self.arrival_us() + if is_slow { self.rng.below(SLOW_NODE_US) } else { 0 };
            self.deliver(socket.peer(), at_us, Packet::Bytes(part.to_vec()));
        }
    }

    /// Begins to count the requests and replies of spans.
    pub fn count_span_packets(&mut self) {
        self.tap = Some(Tap::default());
    }

    pub fn span_packets(&self) -> u64 {
        self.tap.as_ref().map_or(0, |tap| tap.packets)
    }

    pub fn stop_counting(&mut self) {
        self.tap = None;
    }

    pub fn receive(&mut self, socket: Socket) -> Option<Packet> {
        let packet = self.ends[socket.0].incoming.as_mut()?.receive(self.now_us)?;
        let End { owner, rate, busy_until_us, .. } = self.ends[socket.0];
        if busy_until_us > self.now_us {
            self.wake(owner, busy_until_us);
        } else if !self.is_blocked(self.peer_of(socket), owner) {
            return match (packet, rate) {
                (Packet::Bytes(bytes), Some(rate)) => self.receive_at_rate(socket, bytes, rate),
                (packet, _) => Some(packet),
            };
        }
        self.ends[socket.0].incoming.as_mut()?.put_back(packet);
        None
    }

    /// Closes one end. The bytes that it has sent still arrive.
    pub fn close(&mut self, socket: Socket) {
        if self.ends[socket.0].incoming.take().is_some() {
            let at_us = self.arrival_us();
            self.deliver(socket.peer(), at_us, CLOSED);
        }
    }

    /// Closes one end as the other end sees it. A checker can still read the bytes that a closed socket would drop.
    pub fn leave(&mut self, socket: Socket) {
        let at_us = self.arrival_us();
        self.deliver(socket.peer(), at_us, CLOSED);
    }

    /// Closes all sockets of a process that has ended.
    pub fn end_process(&mut self, node: usize) {
        self.backlogs.retain(|actor, _| actor.machine() != node);
        self.sockets_of(node).into_iter().for_each(|socket| self.close(socket));
    }

    /// Loses all bytes that a node has sent. The other ends notice nothing until the machine has power again.
    pub fn cut_power(&mut self, node: usize, until_us: u64) {
        self.dark_until_us.insert(node, until_us);
        self.sockets_of(node).into_iter().for_each(|socket| self.reset(socket.peer(), until_us));
    }

    /// Breaks about half of the connections of a node. The bytes on their way are lost.
    pub fn break_connections(&mut self, node: usize) {
        for socket in self.sockets_of(node) {
            if self.rng.chance(1, 2) {
                self.break_connection(socket);
            }
        }
    }

    pub fn break_connection(&mut self, socket: Socket) {
        for end in [socket, socket.peer()] {
            let at_us = self.arrival_us();
            self.reset(end, at_us);
        }
    }

    /// The open connections that these nodes have begun.
    pub fn links_of(&self, nodes: &[usize]) -> Vec<Socket> {
        let mut links = Vec::from_iter(nodes.iter().flat_map(|&node| self.sockets_of(node)));
        links.retain(|link| link.has_connected() && self.ends[link.peer().0].incoming.is_some());
        links
    }

    pub fn choose_link(&mut self, nodes: &[usize]) -> Option<Socket> {
        let links = self.links_of(nodes);
        self.rng.choose(&links).copied()
    }

    /// Limits the bytes that an end receives per second.
    pub fn limit_rate(&mut self, socket: Socket, rate: u64) {
        self.ends[socket.0].rate = Some(rate);
    }

    /// Returns the first part of these bytes, and gives the rest back.
    fn receive_at_rate(&mut self, socket: Socket, mut bytes: Vec<u8>, rate: u64) -> Option<Packet> {
        let _charging = Account::OUTSIDE.charge();
        if self.room(socket.peer()) <= bytes.len() {
            self.wake(self.peer_of(socket), 0);
        }
        let rate = rate.max(self.least_rate);
        let packet_bytes = (rate / PACKETS_PER_SECOND) as usize;
        let end = &mut self.ends[socket.0];
        if bytes.len() > packet_bytes {
            end.incoming.as_mut()?.put_back(Packet::Bytes(bytes.split_off(packet_bytes)));
        }
        end.busy_until_us = self.now_us + bytes.len() as u64 * 1_000_000 / rate;
        Some(Packet::Bytes(bytes))
    }

    fn corrupt(&mut self, from: Socket, bytes: &mut Vec<u8>) {
        let direction = if from.has_connected() { Direction::ToPrimary } else { Direction::ToReplica };
        if let Some(index) = self.corruptions.iter().position(|corruption| corruption.direction == direction)
            && [from, from.peer()].iter().all(|end| matches!(self.peer_of(*end), Actor::Executor(_)))
        {
            self.corruptions.remove(index).apply(bytes);
        }
    }

    fn reset(&mut self, socket: Socket, at_us: u64) {
        if let Some(incoming) = &mut self.ends[socket.0].incoming {
            *incoming = Flow::default();
        }
        self.deliver(socket, at_us, CLOSED);
    }

    fn sockets_of(&self, node: usize) -> Vec<Socket> {
        let is_open = |end: &End| end.owner.machine() == node && end.incoming.is_some();
        self.ends.iter().enumerate().filter(|(_, end)| is_open(end)).map(|(index, _)| Socket(index)).collect()
    }

    fn deliver(&mut self, to: Socket, at_us: u64, packet: Packet) {
        let End { owner, incoming: Some(incoming), delay_us, .. } = &mut self.ends[to.0] else { return };
        let owner = *owner;
        let at_us = incoming.send(at_us + *delay_us, packet);
        self.wake(owner, at_us);
    }

    fn arrival_us(&mut self) -> u64 {
        self.now_us + self.quality.delay_us(&mut self.rng)
    }

    fn is_blocked(&self, from: Actor, to: Actor) -> bool {
        self.partitions.is_blocked(from.machine(), to.machine(), self.now_us)
    }
}

/// Returns the node with this address.
pub(super) fn node_at(host: &str) -> Option<usize> {
    host.strip_prefix("10.0.0.")?.parse::<usize>().ok()?.checked_sub(1)
}
