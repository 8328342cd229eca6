//! Compares the replies of the proxy, or of a forwarding node, with those of a direct connection.
//!
//! ```text
//!   Generator ──▶ proxy ──▶ one or more servers
//!            └──▶ one server, unless the proxy has refused the command
//! ```

use super::compare::{UNEQUAL_DATA, Verdict, compare, is_named};
use super::forwarding::{self, Nodes};
use super::generate::{Choice, Generator, Operation, Reference, WAITER};
use super::pair::{follow, let_shortest_expiry_pass};
use super::peer::{Answer, CLIENTS, Peer};
use super::shown::{short, shown};
use shoal_harness::Outcome;
use shoal_protocol::Command;
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

/// The beginnings of errors with which the proxy refuses a command.
const REFUSALS: [&str; 2] = ["ERR unsupported command", "ERR invalid cursor"];
/// The refusals for the places of keys. A forwarding node may give them only to commands without keys.
const REFUSALS_FOR_KEYS: [&str; 4] =
    ["CROSSSLOT", "ERR the keys of", "ERR a transaction can only have commands", "ERR a cluster cannot run"];
/// Commands whose effect is random, or which concern the whole server.
const LEFT_OUT: [&str; 9] =
    ["spop", "client", "info", "hello", "reset", "swapdb", "quit", "function", "cluster"];
/// The number of earlier commands that are printed with a difference.
const SHOWN_COMMANDS: usize = 30;

/// Runs random commands on the proxy and on a server. Returns a summary, or an error that names the first difference.
pub fn compare_proxy(
    seed: u64,
    operations: usize,
    binary: &Path,
    choice: &Choice,
    servers: u8,
    keep_going: bool,
) -> Outcome<String> {
    let binary = binary.to_string_lossy();
    let servers = (0..servers).map(|_| start(&[&binary, "server"])).collect::<Outcome<Vec<Peer>>>()?;
    let sides = Sides::new(Peer::proxy(&binary, &servers)?, start(&[&binary, "server"])?, None);
    sides.compare(seed, operations, choice.clone(), keep_going)
}

/// Does the same with one node of a cluster whose slots move, and with Redis.
pub fn compare_forwarding(
    seed: u64,
    operations: usize,
    binary: &Path,
    choice: &Choice,
    keep_going: bool,
) -> Outcome<String> {
    let (nodes, first) = Nodes::start(&binary.to_string_lossy(), choice, seed)?;
    let peer = if choice.peer == Reference::Redis70 { Reference::Redis72 } else { choice.peer };
    let program = Choice { peer, ..choice.clone() }.peer_program()?;
    let direct = start(&[&program.to_string_lossy()])?;
    Sides::new(first, direct, Some(nodes)).compare(seed, operations, choice.clone(), keep_going)
}

struct Sides {
    proxy: Peer,
    direct: Peer,
    nodes: Option<Nodes>,
    peer: Reference,
    queued: [Option<Vec<Vec<Vec<u8>>>>; CLIENTS],
    history: Vec<String>,
    /// The number of refusals of each command.
    refused: BTreeMap<String, u64>,
    accepted: BTreeMap<&'static str, u64>,
}

impl Sides {
    fn new(proxy: Peer, direct: Peer, nodes: Option<Nodes>) -> Self {
        let (peer, queued, history, refused, accepted) = Default::default();
        Self { proxy, direct, nodes, peer, queued, history, refused, accepted }
    }

    fn compare(
        mut self,
        seed: u64,
        operations: usize,
        mut choice: Choice,
        keep_going: bool,
    ) -> Outcome<String> {
        let began = Instant::now();
        choice.without.extend(LEFT_OUT.map(str::to_owned));
        let vocabulary = self.direct.vocabulary(choice.peer)?;
        self.peer = choice.peer;
        let mut generator = Generator::new(seed, choice, vocabulary);
        generator.check_groups()?;
        let mut failures = 0;
        for index in 1..=operations {
            let operation = generator.next();
            let Operation { client, words } = &operation;
            let differs = self.nodes.is_some() && forwarding::must_differ(words);
            if *client == WAITER || differs || LEFT_OUT.iter().any(|name| is_named(words, name)) {
                continue;
            }
            let theirs =
                match self.run(&operation).map_err(|text| format!("seed {seed}, command {index}:\n{text}")) {
                    Ok(theirs) => theirs,
                    Err(report) if keep_going => {
                        println!("{report}\n");
                        failures += 1;
                        self.reset()?;
                        continue;
                    }
                    Err(report) => return Err(format!("{report}\n{}", self.proxy.log())),
                };
            if let Some(Answer::Value(Value::Bulk(payload))) = &theirs
                && is_named(words, "dump")
            {
                generator.remember_payload(payload);
            }
        }
        if failures > 0 {
            return Err(format!("{failures} differences"));
        }
        let rate = operations as f64 / began.elapsed().as_secs_f64();
        let accepted: Vec<String> =
            self.accepted.iter().map(|(rule, count)| format!("{rule} {count}")).collect();
        let refused = match self.nodes {
            Some(_) => format!("{:?}", self.refused),
            None => self.refused.values().sum::<u64>().to_string(),
        };
        let way = self.nodes.as_mut().map_or(Ok("the proxy".to_owned()), Nodes::summary)?;
        Ok(format!(
            "{operations} commands of seed {seed} through {way}, {rate:.0} per second, {refused} of them refused; accepted \
             differences: {}",
            accepted.join(", ")
        ))
    }

    /// Runs a command on both sides. Returns the reply of the server, unless the proxy has refused the command.
    fn run(&mut self, operation: &Operation) -> Outcome<Option<Answer>> {
        let Operation { client, words } = operation;
        let is_in_multi = self.queued[*client].is_some();
        let may_lose_watch =
            self.nodes.as_mut().map_or(Ok(false), |nodes| nodes.prepare(operation, is_in_multi))?;
        let ours = self.proxy.call(*client, words);
        if self.may_refuse(words, &ours) {
            *self.refused.entry(String::from_utf8_lossy(&words[0]).to_lowercase()).or_default() += 1;
            self.history.push(format!("{} ──▶ refused", shown(operation)));
            if self.queued[*client].is_some() {
                // The transaction must fail on the other side, too.
                self.direct.call(*client, &[b"GET".to_vec()]);
            }
            return Ok(None);
        }
        if may_lose_watch && matches!(&ours, Answer::Value(value) if value.is_null()) {
            *self.accepted.entry("moved watch").or_default() += 1;
            self.queued[*client] = None;
            self.direct.call(*client, &[b"DISCARD".to_vec()]);
            return Ok(None);
        }
        let theirs = self.direct.call(*client, words);
        self.history.push(format!("{} ──▶ {}", shown(operation), short(&theirs)));
        let ended = follow(&mut self.queued[*client], words, &theirs);
        match compare(self.peer, words, &ended, &ours, &theirs) {
            Verdict::Equal => {}
            Verdict::Accepted(rule) => {
                *self.accepted.entry(rule).or_default() += 1;
                if UNEQUAL_DATA.contains(&rule) {
                    ended.iter().chain([words]).flatten().for_each(|word| self.delete(*client, word));
                }
            }
            // Servers also count expired keys that no command has found yet.
            Verdict::Different
                if is_named(words, "dbsize")
                    && keys(&mut self.proxy, *client) == keys(&mut self.direct, *client) =>
            {
                *self.accepted.entry("expired").or_default() += 1;
            }
            Verdict::Different => {
                let recent = related(&self.history, operation);
                return Err(format!("{recent}\n{}", difference(operation, &ended, &ours, &theirs)));
            }
        }
        let_shortest_expiry_pass(words);
        Ok(Some(theirs))
    }

    fn may_refuse(&self, words: &[Vec<u8>], answer: &Answer) -> bool {
        let has_keys = || Command::lookup(&words[0]).is_some_and(|command| !command.key_specs.is_empty());
        is_refusal(answer, &REFUSALS)
            || is_refusal(answer, &REFUSALS_FOR_KEYS) && (self.nodes.is_none() || !has_keys())
    }

    /// Empties both sides, and opens new connections.
    fn reset(&mut self) -> Outcome<()> {
        self.queued = Default::default();
        self.history.clear();
        self.nodes.iter_mut().try_for_each(Nodes::end_move)?;
        for peer in [&mut self.proxy, &mut self.direct] {
            peer.connect()?;
            peer.call(0, &[b"FLUSHALL".to_vec()]);
        }
        Ok(())
    }

    fn delete(&mut self, client: usize, key: &[u8]) {
        for peer in [&mut self.proxy, &mut self.direct] {
            peer.call(client, &[b"DEL".to_vec(), key.to_vec()]);
        }
    }
}

/// The names of all keys in the selected database.
fn keys(peer: &mut Peer, client: usize) -> BTreeSet<Vec<u8>> {
    match peer.call(client, &[b"KEYS".to_vec(), b"*".to_vec()]) {
        Answer::Value(Value::Array(names)) => {
            names.iter().filter_map(|name| name.as_bytes().map(<[u8]>::to_vec)).collect()
        }
        _ => BTreeSet::new(),
    }
}

/// Shows a command and both replies. Of a transaction, it shows the commands with different replies.
fn difference(operation: &Operation, queued: &[Vec<Vec<u8>>], ours: &Answer, theirs: &Answer) -> String {
    let mut text = format!("{}\n  proxy:  {}\n  server: {}", shown(operation), short(ours), short(theirs));
    let (Answer::Value(Value::Array(ours)), Answer::Value(Value::Array(theirs))) = (ours, theirs) else {
        return text;
    };
    for (words, (ours, theirs)) in
        queued.iter().zip(ours.iter().zip(theirs)).filter(|(_, pair)| pair.0 != pair.1)
    {
        let inner = Operation { client: operation.client, words: words.clone() };
        let [ours, theirs] = [ours, theirs].map(|reply| Answer::Value(reply.clone()));
        text.push_str(&format!("\nin it, {}", difference(&inner, &[], &ours, &theirs)));
    }
    text
}

/// The last commands with the same key, or with watched keys before EXEC, and those that concern transactions.
fn related(history: &[String], Operation { client, words }: &Operation) -> String {
    const ALWAYS: [&str; 8] =
        ["multi", "exec", "discard", "select", "watch", "unwatch", "flushdb", "flushall"];
    let key = words.get(1).map(|key| String::from_utf8_lossy(key).into_owned()).unwrap_or_default();
    let watch = format!("client {client}: watch ");
    let watched = history.iter().rev().find_map(|line| line.strip_prefix(&watch)?.split(" ──▶").next());
    let keys: Vec<&str> = watched.filter(|_| is_named(words, "exec")).unwrap_or(&key).split(' ').collect();
    let is_related = |line: &&String| {
        let mut words = line.split(' ').skip(2);
        ALWAYS.contains(&words.next().unwrap_or_default()) || words.any(|word| keys.contains(&word))
    };
    let found: Vec<&str> =
        history.iter().rev().filter(is_related).take(SHOWN_COMMANDS).map(String::as_str).collect();
    found.into_iter().rev().collect::<Vec<_>>().join("\n")
}

/// Starts a server that deletes expired keys only when a command finds them.
fn start(command: &[&str]) -> Outcome<Peer> {
    let mut server = Peer::start("server", command)?;
    server.call(0, &["DEBUG", "SET-ACTIVE-EXPIRE", "0"].map(|word| word.as_bytes().to_vec()));
    Ok(server)
}

fn is_refusal(answer: &Answer, beginnings: &[&str]) -> bool {
    let Answer::Value(value) = answer else { return false };
    value.as_error().is_some_and(|error| beginnings.iter().any(|start| error.starts_with(start)))
}
