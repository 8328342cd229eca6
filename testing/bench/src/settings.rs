//! The CPU time of GET and SET under the settings that real servers have, such as a full cache.
//!
//! `shoal benchmark` sends pipelines of 16 on 50 connections. Each case starts new servers.

use super::Size;
use super::loader::{VALUE_BYTES, connect, fill};
use super::report::Row;
use super::server::{Core, Server, Settings};
use super::speed::{GET, KEYS, SET, Test, cpu_us_with};
use shoal_harness::Outcome;

/// The limit for the CPU time, relative to the best peer.
const RATIO: f64 = 0.6;

struct Case {
    name: &'static str,
    settings: Settings<'static>,
    /// The requests of one more client, which stays connected.
    requests: &'static [&'static [&'static str]],
    /// Further options of the load generator.
    options: &'static [&'static str],
    /// Whether nearly every SET adds a key and evicts another one.
    is_full: bool,
}

const PLAIN: Case = Case { name: "", settings: &[], requests: &[], options: &[], is_full: false };
const CASES: [Case; 4] = [
    Case {
        name: "into a full cache",
        settings: &[("maxmemory", "32mb"), ("maxmemory-policy", "allkeys-lru")],
        is_full: true,
        ..PLAIN
    },
    Case {
        name: "with maxmemory",
        settings: &[("maxmemory", "1gb"), ("maxmemory-policy", "allkeys-lru")],
        ..PLAIN
    },
    Case {
        name: "of a user with key patterns",
        requests: &[&["ACL", "SETUSER", "limited", "on", ">password", "~session:*", "~key:*", "+@all"]],
        options: &["--user", "limited", "-a", "password"],
        ..PLAIN
    },
    Case {
        name: "beside a tracking client",
        requests: &[&["HELLO", "3"], &["CLIENT", "TRACKING", "ON"], &["GET", "tracked"]],
        ..PLAIN
    },
];
/// More keys than the full cache holds.
const OVERFLOWING_KEYS: u64 = 500_000;
/// The range of the keys that are written to the full cache.
const DISTINCT_KEYS: u64 = 1_000_000_000;

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = Vec::new();
    for case in &CASES {
        let commands: &[&[&str]] = if case.is_full { &[SET] } else { &[GET, SET] };
        for words in commands {
            let name = format!("{}, -P 16 {}: CPU per request", words[0], case.name);
            let keys = if case.is_full { DISTINCT_KEYS } else { KEYS };
            let test = Test { words, keys, pipeline: 16, requests: size.requests, binary };
            rows.push(match samples(case, &test, size.rounds) {
                Ok(samples) => Row::of_rounds(name, "µs", samples, RATIO),
                Err(reason) => Row::failed(name, reason),
            });
        }
    }
    Ok(rows)
}

fn samples(case: &Case, test: &Test<'_>, rounds: usize) -> Outcome<[Vec<f64>; 3]> {
    let servers = Server::start_newest_set(test.binary, Core::Server, case.settings)?;
    let mut clients = Vec::new();
    for server in servers.iter().flatten() {
        fill(test.binary, server, if case.is_full { OVERFLOWING_KEYS } else { KEYS }, VALUE_BYTES)?;
        if case.is_full != (server.info("evicted_keys")? > 0.0) {
            return server.named(Err("only a full cache must evict keys".to_owned()));
        }
        let mut client = connect(server.port)?;
        for words in case.requests {
            server.named(client.run(words).map_err(String::from))?;
        }
        clients.push(client);
    }
    let mut samples = <[Vec<f64>; 3]>::default();
    for _ in 0..rounds {
        for (server, samples) in servers.iter().zip(&mut samples) {
            let Some(server) = server else { continue };
            let port = server.port.to_string();
            samples.push(cpu_us_with(server, &[&["-p", &port], case.options].concat(), test)?);
        }
    }
    Ok(samples)
}
