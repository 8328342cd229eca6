//! The world of a proxy in virtual time.

use super::NUMBERS;
use super::clients::Client;
use super::cluster::{Cluster, NODES, node_at};
use crate::link::Flow;
use crate::report::Report;
use shoal_protocol::RequestReader;
use shoal_protocol::request::Limits;
use shoal_proxy::config::{self, Address};
use shoal_proxy::server::{Action, LinkId, PoolReport, ProcessReport, ProxyServer};
use shoal_server_core::{
    ClientService, Close, Committed, CoreHost, Handle, Identity, Io, LinkFailure, LogLevel, RequestStatus,
    ServerIdentity, run_turn,
};
use shoal_state_machine::{Monotonic, Now, Rng};
use std::collections::VecDeque;
use std::fmt::Write as _;
use std::path::Path;

const CLIENTS: u64 = 5;
const LIMIT_MS: u64 = 500;
/// A reply can be this much later than the limit: the length of a turn, and the time of a reply on its way.
const LATE_MS: u64 = 20;
/// The time between two changes of the slots. A real cluster needs longer, because its nodes must agree.
const CALM_MS: u64 = 100;
/// The length of the part with faults.
const FAULTS_MS: u64 = 20_000;
/// The time in which all must work again.
const HEALING_MS: u64 = 10_000;

/// The proxy has closed the connection.
const NEVER: Monotonic = Monotonic(u64::MAX);

/// A connection of the proxy to a node.
struct Connection {
    id: LinkId,
    node: usize,
    /// `None` until the connection is open, at this time.
    handle: Option<Handle>,
    opens_at: Monotonic,
    reader: RequestReader,
    is_asking: bool,
    replies: Flow<Vec<u8>>,
}

struct Host {
    now: Now,
    log: String,
}

impl CoreHost for Host {
    fn stopwatch_us(&mut self) -> u64 {
        self.now.monotonic.0
    }

    fn now(&mut self) -> Now {
        self.now
    }

    fn log(&mut self, _: LogLevel, text: &str) {
        let _ = writeln!(self.log, "{:8} proxy: {text}", self.now.monotonic.as_ms());
    }
}

/// Everything outside of the proxy.
struct Outside {
    host: Host,
    rng: Rng,
    cluster: Cluster,
    connections: Vec<Connection>,
    clients: Vec<Client>,
    /// Nodes that lose their slots to another one, and when.
    replacements: VecDeque<(Monotonic, usize, usize)>,
    /// The time when slots last got another node.
    changed_at: Monotonic,
    replies: u64,
    errors: u64,
    failure: Option<String>,
}

pub struct World {
    server: ProxyServer,
    outside: Outside,
    pub report: Report,
}

impl World {
    pub fn new(seed: u64) -> Result<Self, String> {
        let mut rng = Rng::new(seed);
        let now = Now { unix_us: 1_000_000, monotonic: Monotonic(1_000_000) };
        let text = format!(
            "[pools.a]\nlisten = \"127.0.0.1:1\"\ncluster = [\"127.0.0.1:7000\", \"127.0.0.1:7001\"]\ntimeout_ms = {LIMIT_MS}\n\
             refresh_ms = {}\nretry_ms = 100\n",
            50 + rng.below(1000)
        );
        let config = config::parse(Path::new("proxy.toml"), &text, &[], &|_| Err("no file".to_owned()));
        let config = config.map_err(|error| error.to_string())?.pools.remove(0);
        let mut server = ProxyServer::new(now, config, ServerIdentity::default(), rng.next_u64())?;
        let connect = |number| {
            let handle = server.core_mut().connect(now, Identity::default());
            handle.map(|handle| Client::new(number, handle)).map_err(|error| error.to_string())
        };
        let clients = (0..CLIENTS).map(connect).collect::<Result<Vec<Client>, String>>()?;
        let outside = Outside {
            host: Host { now, log: String::new() },
            rng,
            cluster: Cluster::default(),
            connections: Vec::new(),
            clients,
            replacements: VecDeque::new(),
            changed_at: now.monotonic,
            replies: 0,
            errors: 0,
            failure: None,
        };
        Ok(Self { server, outside, report: Report::new(NUMBERS) })
    }

    pub fn run(&mut self) -> Result<(), String> {
        let result = self.run_parts();
        self.report.log = std::mem::take(&mut self.outside.host.log);
        self.report.add("replies", self.outside.replies);
        self.report.add("errors", self.outside.errors);
        result
    }

    pub fn now_us(&self) -> u64 {
        self.outside.host.now.monotonic.0
    }

    fn run_parts(&mut self) -> Result<(), String> {
        let start = self.outside.host.now.monotonic;
        while self.outside.host.now.monotonic < start.plus_ms(FAULTS_MS) {
            if self.outside.rng.chance(1, 600) {
                self.cause_fault();
            }
            for client in &mut self.outside.clients {
                if self.outside.rng.chance(1, 4) {
                    client.ask(&mut self.outside.rng);
                }
            }
            self.turn()?;
        }
        let healed = self.outside.host.now.monotonic.plus_ms(HEALING_MS);
        while self.outside.host.now.monotonic < healed {
            self.turn()?;
        }
        let errors = self.outside.errors;
        self.outside.clients.iter_mut().for_each(Client::ask_for_all);
        for _ in 0..LIMIT_MS {
            self.turn()?;
        }
        if self.outside.clients.iter().any(Client::has_open_requests) || self.outside.errors > errors {
            return Err("not all requests succeed after the faults".to_owned());
        }
        Ok(())
    }

    fn cause_fault(&mut self) {
        let Outside { host, rng, cluster, connections, replacements, changed_at, .. } = &mut self.outside;
        let now = host.now.monotonic;
        let node = rng.index(NODES);
        let what = match rng.below(4) {
            0 => {
                self.report.add("kills", 1);
                let down_until = now.plus_ms(rng.below(1500));
                cluster.nodes[node].down_until = down_until;
                cluster.nodes[node].loads_until = down_until.plus_ms(rng.below(300));
                let closed: Vec<Connection> =
                    connections.extract_if(.., |connection| connection.node == node).collect();
                for connection in closed {
                    match connection.handle {
                        Some(handle) => self.server.disconnected(host.now, host, handle),
                        None => {
                            let failure = LinkFailure::of_network("Connection reset", false);
                            self.server.link_failed(host.now, host, connection.id, &failure);
                        }
                    }
                }
                "is killed"
            }
            1 => {
                self.report.add("stops", 1);
                cluster.nodes[node].stopped_until = now.plus_ms(rng.below(1200));
                "stops"
            }
            2 => "is replaced",
            _ if now.ms_since(*changed_at) < CALM_MS => return,
            _ => {
                self.report.add("moves", 1);
                cluster.move_slots(rng);
                *changed_at = now;
                "moves slots"
            }
        };
        if what.starts_with("is ") {
            let by = (node + 1 + rng.index(NODES - 1)) % NODES;
            replacements.push_back((now.plus_ms(100 + rng.below(700)), node, by));
        }
        let _ = writeln!(host.log, "{:8} node {node} {what}", now.as_ms());
    }

    /// One turn of the proxy, a short time after the last one.
    fn turn(&mut self) -> Result<(), String> {
        let outside = &mut self.outside;
        let passed_us = outside.rng.below(2000);
        outside.host.now.monotonic = Monotonic(outside.host.now.monotonic.0 + passed_us);
        outside.host.now.unix_us += passed_us;
        if outside.rng.chance(1, 20) {
            outside.cluster.move_keys(&mut outside.rng);
        }
        let now = outside.host.now.monotonic;
        let is_calm = now.ms_since(outside.changed_at) >= CALM_MS;
        if let Some(&(at, node, by)) = outside.replacements.front()
            && is_calm
            && at <= now
        {
            outside.replacements.pop_front();
            outside.cluster.replace(node, by);
            outside.changed_at = now;
        }
        run_turn(&mut self.server, outside);
        if let Some(failure) = outside.failure.take() {
            return Err(failure);
        }
        let limit_ms = LIMIT_MS + LATE_MS;
        match outside.clients.iter().filter_map(Client::oldest).find(|since| now.ms_since(*since) > limit_ms)
        {
            Some(since) => Err(format!("a request waits since {} ms", now.ms_since(since))),
            None => Ok(()),
        }
    }
}

impl Outside {
    /// Lets a node read the requests on a connection.
    fn serve(&mut self, index: usize) {
        let now = self.host.now.monotonic;
        let connection = &mut self.connections[index];
        if now < self.cluster.nodes[connection.node].stopped_until {
            return;
        }
        while let Ok(Some(request)) = connection.reader.next(&Limits::default()) {
            let is_asking = std::mem::replace(
                &mut connection.is_asking,
                request.argument(0).eq_ignore_ascii_case(b"asking"),
            );
            let reply = self.cluster.run(now, connection.node, is_asking, &request);
            let words: Vec<String> =
                request.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect();
            let shown = String::from_utf8_lossy(&reply[..reply.len().min(40)]).replace("\r\n", " ");
            let _ = writeln!(
                self.host.log,
                "{:8} node {}: {} ──▶ {shown}",
                now.as_ms(),
                connection.node,
                words.join(" ")
            );
            connection.replies.send(now.0 + self.rng.below(3000), reply);
        }
    }

    fn deliver(&mut self, server: &mut ProxyServer, index: usize) {
        let now = self.host.now;
        let connection = &mut self.connections[index];
        let Some(handle) = connection.handle else { return };
        let bytes: Vec<u8> =
            std::iter::from_fn(|| connection.replies.receive(now.monotonic.0)).flatten().collect();
        let id = connection.id;
        let middle = self.rng.index(bytes.len().max(1));
        for part in [&bytes[..middle], &bytes[middle..]] {
            if !part.is_empty() {
                server.link_input(now, &mut self.host, id, handle, part);
            }
        }
    }
}

impl Io<ProxyServer> for Outside {
    fn host(&mut self) -> &mut (dyn CoreHost + 'static) {
        &mut self.host
    }

    fn receive(&mut self, server: &mut ProxyServer) {
        let now = self.host.now;
        for index in 0..self.connections.len() {
            let Some(connection) = self.connections.get_mut(index) else { break };
            if connection.handle.is_none() && connection.opens_at <= now.monotonic {
                let id = connection.id;
                connection.handle = server.link_opened(now, &mut self.host, id, Identity::default());
            }
            self.serve(index);
            self.deliver(server, index);
        }
        let nodes = &self.cluster.nodes;
        let is_over = |connection: &Connection| {
            connection.opens_at == NEVER && nodes[connection.node].stopped_until <= now.monotonic
        };
        self.connections.retain(|connection| !is_over(connection));
        for client in &mut self.clients {
            while let Some(request) = client.waiting.front().filter(|_| !server.is_waiting(client.handle)) {
                match server.execute(now, &mut self.host, client.handle, request.as_request()) {
                    RequestStatus::Deferred => break,
                    RequestStatus::Done | RequestStatus::Blocked => client.accepted(now.monotonic),
                }
            }
        }
    }

    fn perform(&mut self, server: &mut ProxyServer, action: Action) {
        let now = self.host.now;
        match action {
            Action::Connect { link, address: Address::Tcp { port, .. } } => {
                let node = node_at(port).filter(|&node| self.cluster.nodes[node].down_until <= now.monotonic);
                let Some(node) = node else {
                    let failure = LinkFailure::of_network("Connection refused", true);
                    return server.link_failed(now, &mut self.host, link, &failure);
                };
                self.connections.push(Connection {
                    id: link,
                    node,
                    handle: None,
                    opens_at: Monotonic(now.monotonic.0 + self.rng.below(2000)),
                    reader: RequestReader::new(),
                    is_asking: false,
                    replies: Flow::default(),
                });
            }
            Action::Disconnect(link) => {
                // A stopped node still reads what it has received.
                if let Some(index) = self.connections.iter().position(|connection| connection.id == link) {
                    self.connections[index].handle = None;
                    self.connections[index].opens_at = NEVER;
                }
            }
            Action::Gather => server.gathered(now, &PoolReport::default(), &ProcessReport::default()),
            Action::Connect { .. } | Action::Resume(_) | Action::ResetCounters | Action::Configure(_) => {}
        }
    }

    fn transfer(&mut self, _: &mut ProxyServer) {}

    fn send(&mut self, server: &mut ProxyServer, _: &Committed) {
        let mut handles = Vec::new();
        server.take_pending(&mut handles);
        for handle in handles {
            let Some(output) = server.core_mut().output_mut(handle) else { continue };
            let bytes = output.to_vec();
            output.clear();
            if let Some(connection) =
                self.connections.iter_mut().find(|connection| connection.handle == Some(handle))
            {
                connection.reader.feed(&bytes);
            } else if let Some(client) = self.clients.iter_mut().find(|client| client.handle == handle) {
                match client.receive(&bytes) {
                    Ok((replies, errors)) => {
                        self.replies += replies;
                        self.errors += errors;
                    }
                    Err(reason) => self.failure = Some(reason),
                }
                if server.core().close_of(handle) != Close::No {
                    self.failure = Some("a client lost its connection".to_owned());
                }
            }
        }
    }

    fn has_more(&self, _: &ProxyServer) -> bool {
        true
    }
}
