//! Common commands, and one round of `shoal benchmark` with such a command on 50 connections.

use super::loader::VALUE;
use super::median;
use super::report::Row;
use super::server::Server;
use serde_json::Value;
use shoal_harness::Outcome;
use std::process::{Child, Command, Stdio};

const CONNECTIONS: u64 = 50;

/// A command for the load generator.
pub struct Case {
    pub name: &'static str,
    /// The words of the command. `__rand_int__` becomes a random number.
    words: &'static [&'static str],
    pub keys: Keys,
    /// A tenth of the connections sends SET instead.
    has_writers: bool,
    /// Requests of a round, compared to those of a small command.
    pub share: f64,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Keys {
    Usual,
    Many,
}

const fn case(name: &'static str, words: &'static [&'static str]) -> Case {
    Case { name, words, keys: Keys::Usual, has_writers: false, share: 1.0 }
}

const KEY: &str = "key:__rand_int__";
pub const GET: Case = case("GET", &["GET", KEY]);
pub const SET: Case = case("SET", &["SET", KEY, VALUE]);
pub const INCR: Case = case("INCR", &["INCR", "counter:__rand_int__"]);
pub const LPUSH: Case = case("LPUSH", &["LPUSH", "list:__rand_int__", VALUE]);
pub const HSET: Case = case("HSET", &["HSET", "hash:__rand_int__", "field:__rand_int__", VALUE]);
pub const ZADD: Case = case("ZADD", &["ZADD", "zset:__rand_int__", "__rand_int__", "member:__rand_int__"]);
pub const MSET: Case = Case {
    share: 0.3,
    ..case(
        "MSET of 10 keys",
        &[
            "MSET", KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY,
            VALUE, KEY, VALUE, KEY, VALUE,
        ],
    )
};
pub const CASES: [Case; 15] = [
    GET,
    SET,
    Case { has_writers: true, ..case("90 % GET, 10 % SET", &["GET", KEY]) },
    INCR,
    LPUSH,
    case("RPOP", &["RPOP", "list:__rand_int__"]),
    case("SADD", &["SADD", "set:__rand_int__", "member:__rand_int__"]),
    HSET,
    ZADD,
    MSET,
    Case {
        share: 0.3,
        ..case("MGET of 10 keys", &["MGET", KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY])
    },
    Case { share: 0.2, ..case("LRANGE of 100", &["LRANGE", "long-list", "0", "99"]) },
    Case { share: 0.1, ..case("GET of 64 KiB", &["GET", "large"]) },
    case("EVALSHA of one GET", &["EVALSHA", SCRIPT_CHECKSUM, "1", KEY]),
    Case { keys: Keys::Many, ..case("GET, many keys", &["GET", KEY]) },
];
pub const SCRIPT: &str = "return redis.call('GET', KEYS[1])";
pub const SCRIPT_CHECKSUM: &str = "d3c21d0c2b9ca22f82737626a27bcaf5d288f99f";

/// The figures of one round. The CPU times are those of the server, per request.
pub struct Figures {
    pub main_us: f64,
    pub all_us: f64,
    pub rate: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
}

impl Case {
    /// Runs the load generator of `binary`. Random numbers are below `keys`.
    pub fn round(
        &self,
        server: &Server,
        pipeline: u64,
        requests: u64,
        keys: u64,
        binary: &str,
    ) -> Outcome<Figures> {
        let start = |words: &[&str], connections: u64, requests: u64| -> Outcome<Child> {
            let mut command = Command::new(binary);
            command.args([
                "benchmark",
                "--json",
                "-p",
                &server.port.to_string(),
                "-P",
                &pipeline.to_string(),
            ]);
            command.args(["-c", &connections.to_string(), "-n", &requests.to_string()]);
            command.args(["-r", &keys.to_string()]).args(words);
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
            command.spawn().map_err(|error| error.to_string())
        };
        let before = server.cpu_by_thread();
        let (writers, writes) = if self.has_writers { (CONNECTIONS / 10, requests / 10) } else { (0, 0) };
        let other = if self.has_writers { Some(start(&["SET", KEY, VALUE], writers, writes)?) } else { None };
        let reader = start(self.words, CONNECTIONS - writers, requests - writes)?;
        let result = finish(reader)?;
        if let Some(other) = other {
            finish(other)?;
        }
        let after = server.cpu_by_thread();
        let number = |pointer: &str| result.pointer(pointer).and_then(Value::as_f64).unwrap_or(f64::NAN);
        let per_request_us = |spent: std::time::Duration| spent.as_secs_f64() * 1e6 / requests as f64;
        Ok(Figures {
            main_us: per_request_us(after.main.saturating_sub(before.main)),
            all_us: per_request_us(after.all.saturating_sub(before.all)),
            rate: number("/requests_per_second"),
            p99_ms: number("/latency_ms/p99"),
            p999_ms: number("/latency_ms/p99.9"),
        })
    }
}

/// A row with the medians of Shoal and its two peers.
pub fn row(
    name: String,
    unit: &'static str,
    samples: &[Vec<Figures>; 3],
    figure: fn(&Figures) -> f64,
) -> Row {
    let [ours, theirs @ ..] = samples.each_ref().map(|samples| median(samples.iter().map(figure).collect()));
    Row::shown(name, unit, ours, theirs)
}

fn finish(load: Child) -> Outcome<Value> {
    let output = load.wait_with_output().map_err(|error| error.to_string())?;
    serde_json::from_slice(&output.stdout).map_err(|error| format!("the load generator: {error}"))
}
