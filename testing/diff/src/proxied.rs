//! Compares the replies of the proxy with those of a direct connection.
//!
//! ```text
//!   Generator ──▶ proxy ──▶ one or more servers
//!            └──▶ one server, unless the proxy has refused the command
//! ```

use super::compare::{Verdict, compare, is_named};
use super::generate::{Choice, Generator, Operation, WAITER};
use super::pair::{follow, let_shortest_expiry_pass};
use super::peer::{Answer, CLIENTS, Peer};
use super::shown::{short, shown};
use shoal_harness::Outcome;
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

/// The beginnings of errors with which the proxy refuses a command.
const REFUSALS: [&str; 4] = [
    "ERR unsupported command",
    "ERR the keys of",
    "ERR a transaction can only have commands",
    "ERR invalid cursor",
];
/// Commands whose effect is random, or which concern the whole server.
const LEFT_OUT: [&str; 9] =
    ["spop", "client", "info", "hello", "reset", "swapdb", "quit", "function", "cluster"];
/// The number of earlier commands that are printed with a difference.
const SHOWN_COMMANDS: usize = 20;

/// Runs random commands on the proxy and on a server. Returns a summary, or an error that names the first difference.
pub fn compare_proxy(
    seed: u64,
    operations: usize,
    binary: &Path,
    choice: &Choice,
    servers: u8,
) -> Outcome<String> {
    let began = Instant::now();
    let binary = binary.to_string_lossy();
    let mut direct = start(&binary)?;
    let servers = (0..servers).map(|_| start(&binary)).collect::<Outcome<Vec<Peer>>>()?;
    let mut proxy = Peer::proxy(&binary, &servers)?;
    let mut choice = choice.clone();
    choice.without.extend(LEFT_OUT.map(str::to_owned));
    let mut generator = Generator::new(seed, choice);
    let mut queued: [Option<Vec<Vec<Vec<u8>>>>; CLIENTS] = Default::default();
    let mut history: Vec<String> = Vec::new();
    let (mut refused, mut accepted) = (0, BTreeMap::<&str, u64>::new());
    for index in 1..=operations {
        let operation = generator.next();
        let Operation { client, words } = &operation;
        if *client == WAITER || LEFT_OUT.iter().any(|name| is_named(words, name)) {
            continue;
        }
        history.push(shown(&operation));
        let ours = proxy.call(*client, words);
        if is_refusal(&ours) {
            refused += 1;
            if let Some(line) = history.last_mut() {
                line.push_str(" ──▶ refused");
            }
            if queued[*client].is_some() {
                // The transaction must fail on the other side, too.
                direct.call(*client, &[b"GET".to_vec()]);
            }
            continue;
        }
        let theirs = direct.call(*client, words);
        if let Some(line) = history.last_mut() {
            line.push_str(&format!(" ──▶ {}", short(&theirs)));
        }
        let ended = follow(&mut queued[*client], words, &theirs);
        match compare(words, &ended, &ours, &theirs) {
            Verdict::Equal => {}
            Verdict::Accepted(rule) => *accepted.entry(rule).or_default() += 1,
            // Servers also count expired keys that no command has found yet.
            Verdict::Different
                if is_named(words, "dbsize") && keys(&mut proxy, *client) == keys(&mut direct, *client) =>
            {
                *accepted.entry("expired").or_default() += 1;
            }
            Verdict::Different => {
                let recent = related(&history, words);
                return Err(format!(
                    "seed {seed}, command {index}:\n{recent}\n  proxy:  {}\n  server: {}\n{}",
                    short(&ours),
                    short(&theirs),
                    proxy.log()
                ));
            }
        }
        if let Answer::Value(Value::Bulk(payload)) = &theirs
            && is_named(words, "dump")
        {
            generator.remember_payload(payload);
        }
        let_shortest_expiry_pass(words);
    }
    let rate = operations as f64 / began.elapsed().as_secs_f64();
    let accepted: Vec<String> = accepted.iter().map(|(rule, count)| format!("{rule} {count}")).collect();
    Ok(format!(
        "{operations} commands of seed {seed} through the proxy, {rate:.0} per second, {refused} of them refused; accepted \
         differences: {}",
        accepted.join(", ")
    ))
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

/// The last commands with the same key, and those that begin or end transactions.
fn related(history: &[String], words: &[Vec<u8>]) -> String {
    let key = words.get(1).map(|key| String::from_utf8_lossy(key).into_owned()).unwrap_or_default();
    let is_related = |line: &&String| {
        let mut words = line.split(' ').skip(2);
        let name = words.next().unwrap_or_default();
        ["multi", "exec", "discard", "select"].contains(&name) || words.any(|word| word == key)
    };
    let found: Vec<&str> =
        history.iter().rev().filter(is_related).take(SHOWN_COMMANDS).map(String::as_str).collect();
    found.into_iter().rev().collect::<Vec<_>>().join("\n")
}

/// Starts a server that deletes expired keys only when a command finds them.
fn start(binary: &str) -> Outcome<Peer> {
    let mut server = Peer::start("shoal", &[binary, "server"])?;
    server.call(0, &["DEBUG", "SET-ACTIVE-EXPIRE", "0"].map(|word| word.as_bytes().to_vec()));
    Ok(server)
}

fn is_refusal(answer: &Answer) -> bool {
    let Answer::Value(value) = answer else { return false };
    value.as_error().is_some_and(|error| REFUSALS.iter().any(|start| error.starts_with(start)))
}
