//! Clients that write and read all keys, follow MOVED and ASK, and record the history. Each has one request at a time.

use super::caller::{Broken, Caller};
use super::history::{History, Outcome};
use super::journal::Journal;
use super::keys::{Key, numbers_in};
use super::network::{Actor, Network, node_at};
use super::plan::Settings;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;

/// The time after which a client gives up a request and closes its connection.
pub(super) const TIMEOUT_US: u64 = 400_000;
const WAIT_MS: u64 = 100;
const REDIRECTIONS_MAX: u32 = 5;
/// The longest pause between two requests while the clients hurry, and otherwise.
const HURRIED_PAUSE_US: u64 = 6000;
const PAUSE_US: u64 = 150_000;
/// The errors that tell that a command has not run. Any other error fails the run.
const REFUSALS: [&str; 5] = ["MOVED", "ASK", "CLUSTERDOWN", "TRYAGAIN", "LOADING"];

pub(super) struct Clients {
    pub history: History,
    clients: Vec<Client>,
    keys: Vec<Key>,
    nodes: usize,
    replicas: usize,
    /// The slot that gets most requests, or `None` while the clients rest.
    focus: Option<u16>,
    hurry_until_us: u64,
}

struct Client {
    caller: Caller,
    /// The node that serves each slot, as far as the client knows.
    routes: BTreeMap<u16, usize>,
    request: Option<Request>,
    /// The end of the pause, or the time limit of the request.
    due_us: u64,
}

struct Request {
    key: Key,
    /// The number of a write.
    number: Option<u64>,
    begin_us: u64,
    node: usize,
    awaited: Awaited,
    redirections: u32,
}

/// The command to which the next reply belongs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Asking,
    Command,
    Wait,
}

impl Clients {
    pub const COUNT: usize = 4;

    pub fn new(settings: &Settings) -> Self {
        let client = |index| Client {
            caller: Caller::new(Actor::Client(index)),
            routes: BTreeMap::new(),
            request: None,
            due_us: 0,
        };
        Self {
            history: History::default(),
            clients: (0..Self::COUNT).map(client).collect(),
            keys: Key::all(settings.shards),
            nodes: settings.nodes(),
            replicas: settings.replicas,
            focus: None,
            hurry_until_us: 0,
        }
    }

    /// Lets the clients prefer a slot, and send many requests until this time.
    pub fn focus_on(&mut self, network: &mut Network, slot: u16, hurry_until_us: u64) {
        (self.focus, self.hurry_until_us) = (Some(slot), hurry_until_us);
        for (index, client) in
            self.clients.iter_mut().enumerate().filter(|(_, client)| client.request.is_none())
        {
            client.due_us = 0;
            network.wake(Actor::Client(index), 0);
        }
    }

    /// Lets the clients begin no further requests.
    pub fn rest(&mut self) {
        self.focus = None;
    }

    pub fn run(&mut self, index: usize, network: &mut Network, journal: &mut Journal) {
        let now_us = network.now_us();
        let Some(mut request) = self.clients[index].request.take() else {
            if self.clients[index].due_us <= now_us {
                self.begin(index, network);
            }
            return;
        };
        loop {
            let client = &mut self.clients[index];
            match client.caller.receive(network, request.node) {
                Ok(Some(reply)) if self.take_reply(index, &mut request, &reply, network, journal) => break,
                Ok(Some(_)) => {}
                Ok(None) if self.clients[index].due_us > now_us => {
                    self.clients[index].request = Some(request);
                    return;
                }
                Ok(None) | Err(Broken) => {
                    let client = &mut self.clients[index];
                    client.caller.close(network, request.node);
                    client.routes.remove(&request.key.slot);
                    journal.record(now_us, || {
                        format!("c{index} n{} {}: no reply", request.node, request.line())
                    });
                    break;
                }
            }
        }
        let pause_us =
            network.rng.below(if now_us < self.hurry_until_us { HURRIED_PAUSE_US } else { PAUSE_US });
        self.clients[index].due_us = now_us + pause_us;
        network.wake(Actor::Client(index), now_us + pause_us);
    }

    fn begin(&mut self, index: usize, network: &mut Network) {
        let Some(focus) = self.focus else { return };
        let (begin_us, rng) = (network.now_us(), &mut network.rng);
        let is_focused = rng.chance(3, 4);
        let keys: Vec<Key> =
            self.keys.iter().copied().filter(|key| !is_focused || key.slot == focus).collect();
        let Some(&key) = rng.choose(&keys) else { return };
        let number = rng.chance(1, 2).then(|| self.history.begin_write(key, begin_us));
        let client = &mut self.clients[index];
        let node = *client.routes.entry(key.slot).or_insert_with(|| rng.index(self.nodes));
        let request = Request { key, number, begin_us, node, awaited: Awaited::Command, redirections: 0 };
        client.send(network, &request);
        (client.request, client.due_us) = (Some(request), begin_us + TIMEOUT_US);
        network.wake(Actor::Client(index), client.due_us);
    }

    /// Returns true if the request has ended.
    fn take_reply(
        &mut self,
        index: usize,
        request: &mut Request,
        reply: &Value,
        network: &mut Network,
        journal: &mut Journal,
    ) -> bool {
        let (now_us, node) = (network.now_us(), request.node);
        let text = |line: &str| format!("c{index} n{node} {line}: {}", shoal_node::testing::show(reply));
        match (request.awaited, request.number) {
            (Awaited::Asking, _) => {
                request.awaited = Awaited::Command;
                return false;
            }
            (Awaited::Wait, Some(number)) => {
                journal.record(now_us, || text("WAIT"));
                if let Outcome::Confirmed { is_replicated, .. } = self.history.outcome_mut(number) {
                    *is_replicated = reply.as_integer().is_some_and(|count| count >= self.replicas as i64);
                    journal.count("replicated writes", u64::from(*is_replicated));
                }
                return true;
            }
            _ => journal.record(now_us, || text(&request.line())),
        }
        if let Some(error) = reply.as_error() {
            return self.take_error(index, request, &error, network, journal);
        }
        let Some(number) = request.number else {
            match numbers_in(reply) {
                Some(last) => {
                    self.history.record_read(request.key, request.begin_us, now_us, last.last().copied());
                }
                None => journal.fail(format!("an unexpected reply: {}", text(&request.line()))),
            }
            journal.count("reads", 1);
            return true;
        };
        *self.history.outcome_mut(number) = Outcome::Confirmed { node, end_us: now_us, is_replicated: false };
        journal.count("confirmed writes", 1);
        if network.rng.chance(1, 8) {
            self.clients[index].caller.send(network, node, &format!("WAIT {} {WAIT_MS}", self.replicas));
            request.awaited = Awaited::Wait;
        }
        request.awaited != Awaited::Wait
    }

    /// Follows a redirection. Returns true if the request has ended.
    fn take_error(
        &mut self,
        index: usize,
        request: &mut Request,
        error: &str,
        network: &mut Network,
        journal: &mut Journal,
    ) -> bool {
        let client = &mut self.clients[index];
        let code = error.split(' ').next().unwrap_or_default();
        if !REFUSALS.contains(&code) {
            journal.fail(format!("an unexpected reply of n{} to {}: {error}", request.node, request.line()));
        }
        let target = error.rsplit(' ').next().and_then(|address| node_at(address.split(':').next()?));
        let Some(target) = target.filter(|_| request.redirections < REDIRECTIONS_MAX) else {
            client.routes.remove(&request.key.slot);
            if let Some(number) = request.number {
                *self.history.outcome_mut(number) = Outcome::Refused;
            }
            return true;
        };
        journal.count(code, 1);
        (request.node, request.redirections) = (target, request.redirections + 1);
        if code == "ASK" {
            request.awaited = Awaited::Asking;
        } else {
            client.routes.insert(request.key.slot, target);
        }
        client.send(network, request);
        false
    }
}

impl Client {
    fn send(&mut self, network: &mut Network, request: &Request) {
        self.caller.open(network, request.node);
        if request.awaited == Awaited::Asking {
            self.caller.send(network, request.node, "ASKING");
        }
        self.caller.send(network, request.node, &request.line());
    }
}

impl Request {
    fn line(&self) -> String {
        self.number.map_or_else(|| self.key.read_last(), |number| self.key.write(number))
    }
}
