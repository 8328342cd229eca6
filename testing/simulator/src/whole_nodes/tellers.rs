//! The clients of a [`Bank`]. Most use forwarding ports, and the others ordinary ports. Each has one request at a time.

use super::caller::{Broken, Caller};
use super::clients::TIMEOUT_US;
use super::journal::Journal;
use super::network::{Actor, Network, node_at};
use super::pipelines::PIPELINES;
use shoal_bank::{Bank, Command, Kind, Next, Port, Request, describe};
use shoal_protocol::redirection::Redirection;
use shoal_protocol::value::{Value, encode_request};
use std::collections::BTreeMap;
use std::ops::Range;

/// The indexes of these clients. The index after [`PIPELINES`] is that of an operator.
pub(super) const TELLERS: Range<usize> = PIPELINES.end + 1..PIPELINES.end + 7;
/// The first index of those that use ordinary ports.
pub(super) const FIRST_ORDINARY: usize = TELLERS.end - 2;

/// The time limit of most requests to a forwarding port.
const LONG_TIMEOUT_US: u64 = 4_000_000;
/// The longest pause between two requests while the clients hurry, and otherwise.
const HURRIED_PAUSE_US: u64 = 15_000;
const PAUSE_US: u64 = 500_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    None,
    /// Only the clients of ordinary ports work, and only read. So they lock nothing.
    Reads,
    Mixed,
}

pub(super) struct Tellers {
    /// New requests go to the last bank.
    pub banks: Vec<Bank>,
    tellers: Vec<Teller>,
    load: Load,
    hurry_until_us: u64,
    /// The owner of each slot, as far as the clients of ordinary ports know.
    routes: BTreeMap<u16, usize>,
}

struct Teller {
    caller: Caller,
    port: Port,
    /// The node of the last request.
    node: Option<usize>,
    request: Option<Request>,
    replies: Vec<Value>,
    /// The end of the pause, or the time limit of the request.
    due_us: u64,
}

impl Tellers {
    pub fn new() -> Self {
        let teller = |index| Teller {
            caller: Caller::new(Actor::Client(index)),
            port: if index < FIRST_ORDINARY { Port::Forwarding } else { Port::Ordinary },
            node: None,
            request: None,
            replies: Vec::new(),
            due_us: 0,
        };
        let tellers = TELLERS.map(teller).collect();
        Self { banks: Vec::new(), tellers, load: Load::None, hurry_until_us: 0, routes: BTreeMap::new() }
    }

    /// Changes the load. The clients send many requests until this time.
    pub fn work(&mut self, network: &mut Network, load: Load, hurry_until_us: u64) {
        self.load = load;
        self.hurry_until_us = hurry_until_us;
        for (index, teller) in TELLERS.zip(&mut self.tellers).filter(|(_, teller)| teller.request.is_none()) {
            teller.due_us = 0;
            network.wake(Actor::Client(index), 0);
        }
    }

    pub fn are_done(&self) -> bool {
        self.tellers.iter().all(|teller| teller.request.is_none())
    }

    /// Lets the first client, which must be idle, send one request to a forwarding port.
    pub fn order(&mut self, network: &mut Network, kind: Kind, node: usize) {
        self.send_patiently(0, network, kind, node);
        self.imitate(network, kind, node);
    }

    fn send_patiently(&mut self, position: usize, network: &mut Network, kind: Kind, node: usize) {
        let Some(bank) = self.banks.last_mut() else { return };
        let now_us = network.now_us();
        let request = bank.begin(kind, Port::Forwarding, &mut network.rng, now_us);
        self.tellers[position].send(network, node, request);
        self.tellers[position].due_us = now_us + LONG_TIMEOUT_US;
        network.wake(Actor::Client(TELLERS.start + position), now_us + LONG_TIMEOUT_US);
    }

    /// Often lets all idle clients send MGET or MSET to the same node too, so that their commands share a span.
    fn imitate(&mut self, network: &mut Network, kind: Kind, node: usize) {
        if !matches!(kind, Kind::SetMany | Kind::ReadByMget) || network.rng.chance(1, 3) {
            return;
        }
        for position in 0..FIRST_ORDINARY - TELLERS.start {
            let has_room = self.banks.last().is_some_and(|bank| !bank.is_full());
            if has_room && self.tellers[position].request.is_none() {
                self.send_patiently(position, network, kind, node);
            }
        }
    }

    pub fn run(&mut self, index: usize, nodes: &[usize], network: &mut Network, journal: &mut Journal) {
        let now_us = network.now_us();
        let position = index - TELLERS.start;
        let wait_us = if self.tellers[position].request.is_some() {
            if !self.receive(position, network, journal) {
                return;
            }
            network.rng.below(if now_us < self.hurry_until_us { HURRIED_PAUSE_US } else { PAUSE_US })
        } else if self.tellers[position].due_us <= now_us && self.begin(position, nodes, network) {
            let waits_long = index < FIRST_ORDINARY && network.rng.chance(7, 8);
            if waits_long { LONG_TIMEOUT_US } else { 1 + network.rng.below(TIMEOUT_US) }
        } else {
            return;
        };
        self.tellers[position].due_us = now_us + wait_us;
        network.wake(Actor::Client(index), now_us + wait_us);
    }

    /// Returns false if the client has nothing to do.
    fn begin(&mut self, position: usize, nodes: &[usize], network: &mut Network) -> bool {
        let teller = &mut self.tellers[position];
        let Some(bank) = self.banks.last_mut().filter(|bank| !bank.is_full()) else { return false };
        let now_us = network.now_us();
        let rng = &mut network.rng;
        let kind = match (self.load, teller.port) {
            (Load::Mixed, port) => Kind::draw(port, rng),
            (Load::Reads, Port::Ordinary) => Kind::Get,
            _ => return false,
        };
        let request = bank.begin(kind, teller.port, rng, now_us);
        let known = match teller.port {
            Port::Ordinary => self.routes.get(&request.slot).copied(),
            Port::Forwarding => teller.node.filter(|_| rng.chance(9, 10)),
        };
        let node = known.unwrap_or_else(|| nodes[rng.index(nodes.len())]);
        teller.send(network, node, request);
        self.imitate(network, kind, node);
        true
    }

    /// Takes the replies that have arrived. Returns true if the request has ended.
    fn receive(&mut self, position: usize, network: &mut Network, journal: &mut Journal) -> bool {
        let now_us = network.now_us();
        let teller = &mut self.tellers[position];
        let (Some(node), Some(request)) = (teller.node, teller.request.take()) else { return true };
        while teller.replies.len() < request.commands.len() {
            match teller.caller.receive(network, node) {
                Ok(Some(reply)) => teller.replies.push(reply),
                Ok(None) if now_us < teller.due_us => {
                    teller.request = Some(request);
                    return false;
                }
                Ok(None) | Err(Broken) => break,
            }
        }
        let replies = std::mem::take(&mut teller.replies);
        journal.record(now_us, || format!("t{position} n{node} {}: {}", show(&request), describe(&replies)));
        let next = match self.banks.last_mut().filter(|_| replies.len() == request.commands.len()) {
            Some(bank) => bank.end(&request, &replies, &mut network.rng, now_us),
            None => Ok(Next::Close),
        };
        match next {
            Ok(Next::Nothing) => {}
            Ok(Next::Send(request)) => {
                teller.send(network, node, request);
                return false;
            }
            Ok(Next::Close) => {
                teller.close(network);
                if teller.port == Port::Ordinary {
                    self.routes.remove(&request.slot);
                    self.routes.extend(replies.iter().find_map(redirection).map(|node| (request.slot, node)));
                }
            }
            Err(text) => journal.fail(format!("n{node}: {text}")),
        }
        true
    }
}

impl Teller {
    fn send(&mut self, network: &mut Network, node: usize, request: Request) {
        if self.port == Port::Forwarding && self.node != Some(node) {
            self.close(network);
        }
        self.caller.open(network, node);
        self.caller.send_bytes(network, node, encode(&request.commands));
        self.node = Some(node);
        self.request = Some(request);
    }

    fn close(&mut self, network: &mut Network) {
        self.node.take().into_iter().for_each(|node| self.caller.close(network, node));
    }
}

fn encode(commands: &[Command]) -> Vec<u8> {
    let mut bytes = Vec::new();
    commands.iter().for_each(|command| encode_request(command, &mut bytes));
    bytes
}

/// Shows the commands of a request, without the texts of scripts.
fn show(request: &Request) -> String {
    let line = |command: &Command| {
        let words = command.iter().map(|word| if word.contains(' ') { "…" } else { word });
        words.collect::<Vec<_>>().join(" ")
    };
    request.commands.iter().map(line).collect::<Vec<_>>().join("; ")
}

fn redirection(reply: &Value) -> Option<usize> {
    node_at(&Redirection::parse(reply.as_error()?.as_bytes())?.host)
}
