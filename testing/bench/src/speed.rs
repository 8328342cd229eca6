//! CPU time per request and requests per second.
//!
//! `SET` and `GET` use 100,000 keys and 50 connections. `redis-benchmark` sends single requests, and `shoal benchmark` sends
//! pipelines. CPU time is that of all threads of the server.

use super::loader::VALUE;
use super::report::{RATE, Row};
use super::server::Server;
use super::{Size, median};
use shoal_harness::{Kind, Outcome, process};
use std::process::Command;

/// The measured commands. A row has the name, the words, the requests per write, and the limit for the CPU time relative to
/// Redis.
const CASES: &[(&str, &[&str], u64, f64)] =
    &[("SET", SET, 1, 0.95), ("GET", GET, 1, 0.95), ("SET", SET, 16, 0.7), ("GET", GET, 16, 0.7)];
pub const SET: &[&str] = &["SET", "key:__rand_int__", VALUE];
pub const GET: &[&str] = &["GET", "key:__rand_int__"];
pub const KEYS: u64 = 100_000;

/// A command for the load generator.
pub struct Test<'a> {
    /// The command. Twelve digits replace `__rand_int__`.
    pub words: &'a [&'a str],
    /// Random numbers are below this.
    pub keys: u64,
    /// Requests per write.
    pub pipeline: u64,
    pub requests: u64,
    /// Shoal's program, for its load generator.
    pub binary: &'a str,
}

/// Measures the CPU time and the throughput of each case. Rounds alternate between the servers.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = [Server::start(Kind::Shoal, binary)?, Server::start(Kind::Redis, binary)?];
    let mut rows = Vec::new();
    for &(name, words, pipeline, limit) in CASES {
        let requests = if pipeline > 1 { size.requests * 4 } else { size.requests };
        let test = Test { words, keys: KEYS, pipeline, requests, binary };
        let [ours, theirs] = compare(&servers, &test, size.rounds, |_| Ok(()))?;
        let name = if pipeline > 1 { format!("{name}, -P {pipeline}") } else { name.to_owned() };
        rows.push(Row::against(format!("{name}: CPU per request"), "µs", ours.0, theirs.0, limit));
        rows.push(Row::shown(format!("{name}: throughput"), RATE, ours.1, theirs.1));
    }
    Ok(rows)
}

/// Runs alternating rounds on both servers. Returns the medians of the CPU time per request in µs and of the requests per
/// second. `prepare` runs before each round and is not measured.
pub fn compare(
    servers: &[Server; 2],
    test: &Test<'_>,
    rounds: usize,
    prepare: impl Fn(&Server) -> Outcome<()>,
) -> Outcome<[(f64, f64); 2]> {
    let mut samples = [Samples::default(), Samples::default()];
    for _ in 0..rounds {
        for (server, samples) in servers.iter().zip(&mut samples) {
            prepare(server)?;
            let (cpu_us, rate) = run(server, &["-p", &server.port.to_string()], test)?;
            samples.cpu_us.push(cpu_us);
            samples.rate.push(rate);
        }
    }
    Ok(samples.map(Samples::medians))
}

/// Runs a test on one server. Returns the CPU time per request in µs.
pub fn cpu_us(server: &Server, test: &Test<'_>) -> Outcome<f64> {
    cpu_us_with(server, &["-p", &server.port.to_string()], test)
}

/// Like [`cpu_us`]. `options` tell the load generator how to connect.
pub fn cpu_us_with(server: &Server, options: &[&str], test: &Test<'_>) -> Outcome<f64> {
    run(server, options, test).map(|(cpu_us, _)| cpu_us)
}

fn run(server: &Server, options: &[&str], test: &Test<'_>) -> Outcome<(f64, f64)> {
    let before = server.cpu();
    let rate = load(options, test)?;
    let spent = server.cpu().saturating_sub(before);
    Ok((spent.as_secs_f64() * 1e6 / test.requests as f64, rate))
}

#[derive(Default)]
struct Samples {
    cpu_us: Vec<f64>,
    rate: Vec<f64>,
}

impl Samples {
    fn medians(self) -> (f64, f64) {
        (median(self.cpu_us), median(self.rate))
    }
}

/// Runs the load generator, which is the same for both, and gives the requests per second it counts.
///
/// With pipelines, `redis-benchmark` uses its whole core before Shoal does. Then Shoal waits for nearly every client
/// separately, while Redis waits for thirty at once. The figures would compare only the waiting. `shoal benchmark` keeps
/// both servers busy.
fn load(options: &[&str], test: &Test<'_>) -> Outcome<f64> {
    let mut command = match test.pipeline {
        1 => Command::new("redis-benchmark"),
        _ => {
            let mut command = Command::new(test.binary);
            command.arg("benchmark");
            command
        }
    };
    command.args(options).args(["-n", &test.requests.to_string(), "-P", &test.pipeline.to_string()]);
    command.args(["-r", &test.keys.to_string(), "-c", "50", "--csv"]).args(test.words);
    rate_of(&mut command)
}

/// Runs a load generator that has the option `--csv`. Returns its requests per second.
pub fn rate_of(command: &mut Command) -> Outcome<f64> {
    let text = process::output(command)?;
    // The name of the test comes before the figures and may contain any text.
    let figures = text.lines().last().unwrap_or_default().rsplit("\",\"");
    // The rate is the second of eight columns, so it is the seventh from the end.
    let rate = figures.take(FIGURES).last().and_then(|rate| rate.parse().ok());
    rate.ok_or_else(|| format!("the load generator printed no rate: {text}"))
}

/// The number of columns with figures. These are the rate and six latencies.
const FIGURES: usize = 7;
