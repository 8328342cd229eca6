//! The CPU time of transactions and scripts over two shards, against that of their commands forwarded singly.
//!
//! The first node has no slots, and the two others have one half each. The time is the sum of all three.
//!
//! MGET and MSET have ten random keys of three shards, and are compared with one GET or SET on the same port.

use super::forwarding::{Node, cpu_us_of, form_cluster, start, three_shards};
use super::loader::{connect, load, set};
use super::modes::ratios;
use super::report::Row;
use super::server::Core;
use super::speed::{GET, KEYS, SET, rate_of};
use super::{Size, median};
use shoal_client::Client;
use shoal_harness::Outcome;
use shoal_protocol::slot::hash_tag_of_slot;
use std::process::Command;

const CLIENTS: u16 = 50;
const HALF: u16 = 8192;
const RATIO_MAX: f64 = 3.0;
const SCRIPT: &str = "redis.call('lpush', KEYS[1], ARGV[1]) return redis.call('lpush', KEYS[2], ARGV[1])";
/// The commands with ten keys. Each has its command with one key, and the limit for the ratio of the two.
const WITH_TEN_KEYS: [(&str, &[&str], f64); 2] = [("MGET", GET, 3.0), ("MSET", SET, 4.5)];

/// The way in which a client sends one command for each of its two keys.
#[derive(Clone, Copy)]
enum Form {
    Singly,
    Transaction,
    Script,
}

struct Case {
    name: &'static str,
    form: Form,
    command: &'static str,
    value_bytes: usize,
    /// With a long list, one client uses its keys alone.
    has_long_lists: bool,
}

const fn case(name: &'static str, form: Form, command: &'static str, value_bytes: usize) -> Case {
    Case { name, form, command, value_bytes, has_long_lists: false }
}

const CASES: [Case; 5] = [
    case("MULTI with two SET", Form::Transaction, "SET", 16),
    case("MULTI with two SET of 64 KiB", Form::Transaction, "SET", 64 * 1024),
    case("script with two LPUSH", Form::Script, "LPUSH", 16),
    Case {
        has_long_lists: true,
        ..case("MULTI with two LPUSH to long lists", Form::Transaction, "LPUSH", 16)
    },
    Case { has_long_lists: true, ..case("script with two LPUSH to long lists", Form::Script, "LPUSH", 16) },
];

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = transactions(binary, size)?;
    rows.extend(commands_with_ten_keys(binary, size)?);
    Ok(rows)
}

fn transactions(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let nodes = [start(binary, Core::Server)?, start(binary, Core::Load)?, start(binary, Core::Load)?];
    form_cluster(&nodes, &nodes[1..])?;
    let mut rows = Vec::new();
    for case in &CASES {
        connect(nodes[0].forwarding.number())?.run(&["FLUSHALL", "SYNC"])?;
        if case.has_long_lists {
            for (node, key) in nodes[1..].iter().zip(keys_of(0)) {
                load(node.server.port, 0..size.elements, |number| {
                    ["RPUSH".to_owned(), key.clone(), format!("{number:016}")].into()
                })?;
            }
        }
        let count = size.requests / if case.value_bytes > 1024 || case.has_long_lists { 500 } else { 50 };
        let of = |form| cpu_s(&nodes, case, form, count);
        let found = ratios(size.rounds, || of(case.form), || of(Form::Singly))?;
        rows.push(Row::alone(
            format!("{}: total CPU", case.name),
            "× forwarded singly",
            median(found),
            RATIO_MAX,
        ));
    }
    Ok(rows)
}

fn commands_with_ten_keys(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let (port, servers) = three_shards(binary, [Core::Server, Core::Load, Core::Load])?;
    load(port, 0..KEYS, set)?;
    let requests = size.requests / 20;
    let cpu_us = |words: &[&str]| {
        let options = format!("benchmark --csv -p {port} -r {KEYS} -n {requests} -c {CLIENTS}");
        let mut command = Command::new(binary);
        command.args(options.split(' ')).args(words);
        cpu_us_of(&servers, requests, || rate_of(&mut command).map(drop))
    };
    let mut rows = Vec::new();
    for (name, single, limit) in WITH_TEN_KEYS {
        let words = [vec![name], single[1..].repeat(10)].concat();
        let ratio = median(ratios(size.rounds, || cpu_us(&words), || cpu_us(single))?);
        let name = format!("{name} of 10 keys across three shards: total CPU");
        rows.push(Row::alone(name, "× one key", ratio, limit));
    }
    Ok(rows)
}

/// One key of each shard, in slots that no other client uses.
fn keys_of(client: u16) -> [String; 2] {
    [client, HALF + client].map(|slot| format!("{{{}}}", hash_tag_of_slot(slot).escape_ascii()))
}

/// The CPU time for about `count` pairs of commands.
fn cpu_s(nodes: &[Node], case: &Case, form: Form, count: u64) -> Outcome<f64> {
    let client_count = if case.has_long_lists { 1 } else { CLIENTS };
    let clients =
        (0..client_count).map(|number| Ok((connect(nodes[0].forwarding.number())?, keys_of(number))));
    let mut clients = clients.collect::<Outcome<Vec<(Client, [String; 2])>>>()?;
    let value = "v".repeat(case.value_bytes);
    let cpu = || nodes.iter().map(|node| node.server.cpu().as_secs_f64()).sum::<f64>();
    let before = cpu();
    for _ in 0..count.div_ceil(client_count.into()) {
        for exchange in 0..if matches!(form, Form::Singly) { 2 } else { 1 } {
            let mut reply_count = 0;
            for (client, [one, other]) in &mut clients {
                let commands = [vec![case.command, one, &value], vec![case.command, other, &value]];
                let requests = match form {
                    Form::Singly => vec![commands[exchange].clone()],
                    Form::Transaction => [&[vec!["MULTI"]], &commands[..], &[vec!["EXEC"]]].concat(),
                    Form::Script => vec![vec!["EVAL", SCRIPT, "2", one, other, &value]],
                };
                requests.iter().for_each(|request| client.queue(request));
                client.flush()?;
                reply_count = requests.len();
            }
            for (client, _) in &mut clients {
                for _ in 0..reply_count {
                    if let Some(error) = client.receive()?.as_error() {
                        return Err(format!("{}: {error}", case.name));
                    }
                }
            }
        }
    }
    Ok(cpu() - before)
}
