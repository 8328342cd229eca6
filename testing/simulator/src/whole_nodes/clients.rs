//! Clients that write and read all keys, follow MOVED and ASK, and record the history. Each has one request at a time.
//!
//! Under Sentinels and with durable nodes, the clients vary. Requests are also scripts, transactions and pipelines. The first
//! two clients are *loyal*: they stay with a node that is silent or has no majority. The first one only reads, because a write
//! without a majority would hold back the reads that reveal a missing lease.

use super::caller::{Broken, Caller};
use super::history::{History, Outcome};
use super::journal::Journal;
use super::keys::{Key, numbers_in};
use super::network::{Actor, Network, node_at};
use super::ordering::{VISITORS, Visitors};
use super::pipelines::{Load, PIPELINES, Pipeline};
use super::plan::Settings;
use super::search::{SEARCHERS, Searchers};
use super::tellers::{TELLERS, Tellers};
use super::watcher::GROUP;
use shoal_node::testing::show;
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The time after which a client gives up a request and closes its connection.
pub(super) const TIMEOUT_US: u64 = 400_000;
/// The time limit of some requests of varied clients. It is longer than `durability-timeout`.
const LONG_TIMEOUT_US: u64 = 2_500_000;
const LOYAL_CLIENTS: usize = 2;
const WAIT_MS: u64 = 100;
const REDIRECTIONS_MAX: u32 = 5;
/// The longest pause between two requests while the clients hurry, and otherwise.
const HURRIED_PAUSE_US: u64 = 6000;
const PAUSE_US: u64 = 150_000;
/// The longest pause of a client of a forwarding port while the clients hurry.
const PIPELINE_PAUSE_US: u64 = 50_000;
/// The errors that tell that a command has not run. Any other error fails the run.
pub(super) const REFUSALS: [&str; 10] = [
    "MISCONF",
    "MOVED",
    "ASK",
    "CLUSTERDOWN",
    "TRYAGAIN",
    "LOADING",
    "NOREPLICAS",
    "READONLY",
    "MASTERDOWN",
    "EXECABORT",
];

pub(super) struct Clients {
    pub history: History,
    pub tellers: Tellers,
    pub visitors: Visitors,
    pub searchers: Searchers,
    clients: Vec<Client>,
    pipelines: Vec<Pipeline>,
    keys: Vec<Key>,
    /// The nodes that a client tries when it knows no route.
    nodes: Vec<usize>,
    replicas: usize,
    sentinels: Range<usize>,
    are_varied: bool,
    timeout_us: u64,
    /// The slot that gets most requests, or `None` while the clients rest.
    focus: Option<u16>,
    hurry_until_us: u64,
}

struct Client {
    caller: Caller,
    /// The node that serves each slot, as far as the client knows.
    routes: BTreeMap<u16, usize>,
    is_loyal: bool,
    has_sentinels: bool,
    databases: usize,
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
    form: Form,
    awaited: VecDeque<Awaited>,
    /// A reply that replaces the reply to the command: an error inside a transaction, or a read before its ROLE.
    kept: Option<Value>,
    redirections: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Plain,
    Script,
    Transaction,
    /// The write with this number precedes the command. A redirection does not repeat it.
    Pipeline(u64),
}

/// The command to which the next reply belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    /// The question to a Sentinel.
    Address,
    /// A node that loads its data refuses it, and then redirects the command.
    Asking,
    /// MULTI.
    Accepted,
    Queued,
    /// The first write of a pipeline.
    Write(u64),
    /// ROLE before and after a read. A read counts only if a primary has answered it.
    Role,
    Command,
    Wait,
}

impl Clients {
    pub const COUNT: usize = 4;

    pub fn new(settings: &Settings) -> Self {
        let client = |index| Client {
            caller: Caller::new(Actor::Client(index)),
            routes: BTreeMap::new(),
            is_loyal: settings.has_varied_clients() && index < LOYAL_CLIENTS,
            has_sentinels: !settings.sentinels().is_empty(),
            databases: settings.databases(),
            request: None,
            due_us: 0,
        };
        Self {
            history: History::default(),
            tellers: Tellers::new(),
            visitors: Visitors::default(),
            searchers: Searchers::default(),
            clients: (0..Self::COUNT).map(client).collect(),
            pipelines: PIPELINES
                .filter(|_| settings.forwards())
                .map(|index| Pipeline::new(index, settings.databases()))
                .collect(),
            keys: Key::all(settings.shards),
            nodes: (0..settings.nodes()).collect(),
            replicas: settings.replicas,
            sentinels: settings.sentinels(),
            are_varied: settings.has_varied_clients(),
            timeout_us: settings.timeout_us,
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
        self.searchers.end_pauses(network);
        PIPELINES.take(self.pipelines.len()).for_each(|index| network.wake(Actor::Client(index), 0));
    }

    /// Tells the clients which nodes exist now.
    pub fn use_nodes(&mut self, nodes: Vec<usize>) {
        self.clients.iter_mut().for_each(|client| client.routes.retain(|_, node| nodes.contains(node)));
        self.nodes = nodes;
    }

    /// Whether the clients of forwarding ports have no open requests.
    pub fn are_pipelines_done(&self) -> bool {
        self.pipelines.iter().all(Pipeline::is_done)
    }

    /// Lets the clients begin no further requests.
    pub fn rest(&mut self) {
        self.focus = None;
    }

    pub fn run(&mut self, index: usize, network: &mut Network, journal: &mut Journal) {
        let now_us = network.now_us();
        if index == VISITORS {
            return self.visitors.run(network, journal);
        }
        if SEARCHERS.contains(&index) {
            let load = (&self.nodes[..], self.focus, now_us < self.hurry_until_us);
            return self.searchers.run(index, load, network, journal);
        }
        if TELLERS.contains(&index) {
            return self.tellers.run(index, &self.nodes, network, journal);
        }
        if let Some(position) = index.checked_sub(PIPELINES.start) {
            let pause_max_us = if now_us < self.hurry_until_us { PIPELINE_PAUSE_US } else { 4 * PAUSE_US };
            let load =
                self.focus.map(|focus| Load { keys: &self.keys, focus, nodes: &self.nodes, pause_max_us });
            if let Some(pipeline) = self.pipelines.get_mut(position) {
                pipeline.run(load, &mut self.history, network, journal);
            }
            return;
        }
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
                end @ (Ok(None) | Err(Broken)) => {
                    let client = &mut self.clients[index];
                    client.caller.close(network, request.node);
                    if end.is_err() || !client.is_loyal {
                        client.forget_route(request.key);
                    }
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
        let Some(&key) = rng.choose(&keys).filter(|_| !self.nodes.is_empty()) else { return };
        let may_write = !self.are_varied || index > 0;
        let number = (rng.chance(1, 2) && may_write).then(|| self.history.begin_write(key, begin_us));
        let form = match (self.are_varied && may_write).then(|| rng.index(12)) {
            Some(0) if number.is_some() => Form::Script,
            Some(1 | 2) if number.is_some() => Form::Transaction,
            Some(3 | 4) => Form::Pipeline(self.history.begin_write(key, begin_us)),
            _ => Form::Plain,
        };
        let waits_long = self.are_varied && index % 2 == 1 && rng.chance(1, 2);
        let client = &mut self.clients[index];
        let (awaited, node) = (VecDeque::new(), 0);
        let mut request = Request { key, number, begin_us, node, form, awaited, kept: None, redirections: 0 };
        let route = client.route(key);
        if client.has_sentinels && !client.routes.contains_key(&route) {
            request.node = self.sentinels.start + rng.index(self.sentinels.len());
            request.awaited.push_back(Awaited::Address);
            client.caller.open(network, request.node);
            client.caller.send(network, request.node, &format!("SENTINEL GET-MASTER-ADDR-BY-NAME {GROUP}"));
        } else {
            request.node =
                *client.routes.entry(route).or_insert_with(|| self.nodes[rng.index(self.nodes.len())]);
            client.send(network, &mut request, false);
        }
        client.request = Some(request);
        client.due_us = begin_us + if waits_long { LONG_TIMEOUT_US } else { self.timeout_us };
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
        let (now_us, node, client) = (network.now_us(), request.node, &mut self.clients[index]);
        let Some(awaited) = request.awaited.pop_front() else { return true };
        let line = if awaited == Awaited::Command { request.line() } else { format!("{awaited:?}") };
        let text = || format!("c{index} n{node} {line}: {}", show(reply));
        journal.record(now_us, text);
        let first = reply.as_elements().and_then(<[Value]>::first);
        match awaited {
            Awaited::Address => {
                let Some(primary) = first.and_then(Value::as_text).and_then(|host| node_at(&host)) else {
                    journal.fail(format!("an unexpected reply: {}", text()));
                    return true;
                };
                request.node = primary;
                client.routes.insert(client.route(request.key), primary);
                client.send(network, request, false);
            }
            Awaited::Accepted if reply.is_error() && request.form == Form::Transaction => {
                journal.fail(format!("an unexpected reply: {}", text()));
            }
            Awaited::Queued if reply.is_error() => request.kept = Some(reply.clone()),
            Awaited::Asking | Awaited::Accepted | Awaited::Queued => {}
            Awaited::Write(number) => {
                *self.history.outcome_mut(number) = match reply.as_error() {
                    Some(error) => refusal(&error, request, journal),
                    None => Outcome::Confirmed { node, end_us: now_us, is_replicated: false },
                };
                request.form = Form::Plain;
            }
            Awaited::Role if first.and_then(Value::as_text).is_none_or(|role| role != "master") => {
                client.caller.close(network, node);
                client.forget_route(request.key);
                return true;
            }
            Awaited::Role => {}
            Awaited::Command => {
                let inner = first.filter(|_| request.form == Form::Transaction);
                request.kept.get_or_insert_with(|| inner.unwrap_or(reply).clone());
            }
            Awaited::Wait => {
                let outcome = request.number.map(|number| self.history.outcome_mut(number));
                if let Some(Outcome::Confirmed { is_replicated, .. }) = outcome {
                    *is_replicated = reply.as_integer().is_some_and(|count| count >= self.replicas as i64);
                    journal.count("replicated writes", u64::from(*is_replicated));
                }
                return true;
            }
        }
        let result = request.kept.take_if(|_| request.awaited.is_empty());
        result.is_some_and(|result| self.take_result(index, request, &result, network, journal))
    }

    /// Records the result of the command. Returns true if the request has ended.
    fn take_result(
        &mut self,
        index: usize,
        request: &mut Request,
        reply: &Value,
        network: &mut Network,
        journal: &mut Journal,
    ) -> bool {
        let (now_us, node) = (network.now_us(), request.node);
        if let Some(error) = reply.as_error() {
            return self.take_error(index, request, &error, network, journal);
        }
        let Some(number) = request.number else {
            match numbers_in(reply) {
                Some(last) => {
                    self.history.record_read(request.key, request.begin_us, now_us, last.last().copied());
                }
                None => journal.fail(format!("an unexpected reply to {}: {}", request.line(), show(reply))),
            }
            journal.count("reads", 1);
            return true;
        };
        *self.history.outcome_mut(number) = Outcome::Confirmed { node, end_us: now_us, is_replicated: false };
        journal.count("confirmed writes", 1);
        if network.rng.chance(1, 8) {
            self.clients[index].caller.send(network, node, &format!("WAIT {} {WAIT_MS}", self.replicas));
            request.awaited.push_back(Awaited::Wait);
        }
        request.awaited.is_empty()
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
        let outcome = refusal(error, request, journal);
        if ["NOREPLICAS", "READONLY", "MASTERDOWN"].contains(&code) {
            journal.count(code, 1);
        }
        let target = error.rsplit(' ').next().and_then(|address| node_at(address.split(':').next()?));
        let Some(target) = target.filter(|_| request.redirections < REDIRECTIONS_MAX) else {
            if !client.is_loyal || !["NOREPLICAS", "CLUSTERDOWN"].contains(&code) {
                client.forget_route(request.key);
            }
            if let Some(number) = request.number {
                *self.history.outcome_mut(number) = outcome;
            }
            return true;
        };
        journal.count(code, 1);
        (request.node, request.redirections) = (target, request.redirections + 1);
        if code != "ASK" {
            client.routes.insert(request.key.slot, target);
        }
        client.send(network, request, code == "ASK");
        false
    }
}

impl Client {
    /// The entry of a key in `routes`. Under Sentinels, all keys share one entry.
    fn route(&self, key: Key) -> u16 {
        if self.has_sentinels { 0 } else { key.slot }
    }

    fn forget_route(&mut self, key: Key) {
        self.routes.remove(&self.route(key));
    }

    fn send(&mut self, network: &mut Network, request: &mut Request, is_asking: bool) {
        self.caller.open(network, request.node);
        self.caller.select(network, request.node, request.key.database(self.databases));
        if is_asking {
            self.caller.send(network, request.node, "ASKING");
            request.awaited.push_back(Awaited::Asking);
        }
        let mut lines = vec![(Awaited::Command, request.line())];
        if self.has_sentinels && request.number.is_none() {
            lines.insert(0, (Awaited::Role, "ROLE".to_owned()));
            lines.push((Awaited::Role, "ROLE".to_owned()));
        }
        match request.form {
            Form::Plain | Form::Script => {}
            Form::Pipeline(number) => lines.insert(0, (Awaited::Write(number), request.key.write(number))),
            Form::Transaction => {
                let (multi, exec) = ("MULTI".to_owned(), "EXEC".to_owned());
                lines = vec![
                    (Awaited::Accepted, multi),
                    (Awaited::Queued, request.line()),
                    (Awaited::Command, exec),
                ];
            }
        }
        let (awaited, lines): (Vec<Awaited>, Vec<String>) = lines.into_iter().unzip();
        request.awaited.extend(awaited);
        self.caller.send(network, request.node, &lines.join("\n"));
    }
}

impl Request {
    fn line(&self) -> String {
        match self.number {
            None => self.key.read_last(),
            Some(number) if self.form == Form::Script => self.key.write_by_script(number),
            Some(number) => self.key.write(number),
        }
    }
}

/// Returns the outcome of a write with this error. An unknown error fails the run.
fn refusal(error: &str, request: &Request, journal: &mut Journal) -> Outcome {
    if !REFUSALS.contains(&error.split(' ').next().unwrap_or_default()) {
        journal.fail(format!("an unexpected reply of n{} to {}: {error}", request.node, request.line()));
    }
    Outcome::Refused
}
