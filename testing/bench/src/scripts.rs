//! CPU time per EVALSHA of a script with two commands, with and without pipelines.

use super::loader::connect;
use super::report::{RATE, Row};
use super::server::Server;
use super::{Size, speed};
use shoal_harness::{Kind, Outcome};

/// The script. Both servers answer with its hash.
const SCRIPT: &str = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])";
/// Requests per write, and the limit for the CPU time as a part of that of Redis.
const CASES: [(u64, f64); 2] = [(1, 0.8), (16, 0.7)];
const KEYS: u64 = 100_000;

/// The medians of alternating rounds on both servers.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = [Server::start(Kind::Shoal, binary)?, Server::start(Kind::Redis, binary)?];
    let mut hash = String::new();
    for server in &servers {
        hash = connect(server.port)
            .and_then(|mut client| client.text(&["SCRIPT", "LOAD", SCRIPT]))
            .map_err(|error| format!("loading the script: {error}"))?;
    }
    let words = ["EVALSHA", &hash, "1", "key:__rand_int__", "a value of some thirty-two bytes"];
    let mut rows = Vec::new();
    for (pipeline, limit) in CASES {
        let test = speed::Test { words: &words, keys: KEYS, pipeline, requests: size.requests, binary };
        let [ours, theirs] = speed::compare(&servers, &test, size.rounds, |_| Ok(()))?;
        let name = if pipeline > 1 { format!("EVALSHA, -P {pipeline}") } else { "EVALSHA".to_owned() };
        rows.push(Row::against(format!("{name}: CPU per request"), "µs", ours.0, theirs.0, limit));
        rows.push(Row::shown(format!("{name}: throughput"), RATE, ours.1, theirs.1));
    }
    Ok(rows)
}
