//! The CPU time of a large reply or request, of a new connection, and of a script with much garbage.
//!
//! Rounds alternate between the servers. The ratio is the median of the ratios of single rounds.

use super::Size;
use super::loader::{connect, fill, generator};
use super::report::Row;
use super::server::{Core, Server};
use shoal_harness::{LATER, Outcome, process};
use std::time::Duration;

/// The limit for a reply and a connection, relative to the best peer.
const RATIO: f64 = 0.9;
const LARGE_BYTES: u64 = 500_000;
const LARGE_KEYS: u64 = 10;
/// The name of a row, the last arguments of the load generator, and the limit.
const REQUESTS: [(&str, &[&str], f64); 3] = [
    ("GET of 500 KB", &["GET", "key:__rand_int__"], RATIO),
    ("SET of 500 KB", &["SET", "key:__rand_int__", "__data__"], 1.0),
    ("PING on a new connection", &["-k", "0", "PING"], RATIO),
];
/// Scripts of Shoal may use as much memory as the data, so the garbage does not fit.
const MAXMEMORY: &str = "64mb";
/// The script takes seconds.
const SCRIPT_ROUNDS: usize = 3;
const SCRIPT: &str = "local kept = {} \
    for i = 1, 650000 do kept[i] = 'a string that the script keeps:' .. i end \
    for i = 1, 2000000 do local discarded = 'a string that the script discards:' .. i end \
    return #kept";

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = Server::start_newest(binary, Core::Server, &["--maxmemory", MAXMEMORY])?;
    for server in &servers {
        fill(binary, server, LARGE_KEYS, LARGE_BYTES)?;
    }
    let (mut rows, count) = (Vec::new(), size.requests / 100);
    for (name, words, ratio) in REQUESTS {
        for clients in ["1", "50"] {
            let send = |server: &Server| {
                let mut command = generator(binary, server, LARGE_KEYS, LARGE_BYTES);
                // The generator warns about `-k 0`, so its output is shown only after a failure.
                let finished = process::caught(
                    command.args(["-c", clients, "-n", &count.to_string()]).args(words),
                    LATER,
                )?;
                if finished.success { Ok(()) } else { Err(finished.output) }
            };
            let samples = samples(&servers, size.rounds, send, |cpu| cpu.as_secs_f64() * 1e6 / count as f64)?;
            rows.push(Row::of_rounds(format!("{name}, -c {clients}: CPU per request"), "µs", samples, ratio));
        }
    }
    let script = |server: &Server| Ok(connect(server.port)?.run(&["EVAL", SCRIPT, "0"]).map(drop)?);
    let samples = samples(&servers, SCRIPT_ROUNDS, script, |cpu| cpu.as_secs_f64())?;
    let name = "a script that keeps 650,000 strings and discards 2 million, with maxmemory: CPU";
    rows.push(Row::of_rounds(name.to_owned(), "s", samples, 1.0));
    Ok(rows)
}

/// Returns a figure for the CPU time of each round of each server.
fn samples(
    servers: &[Server; 3],
    rounds: usize,
    work: impl Fn(&Server) -> Outcome<()>,
    figure: impl Fn(Duration) -> f64,
) -> Outcome<[Vec<f64>; 3]> {
    let mut samples = <[Vec<f64>; 3]>::default();
    for _ in 0..rounds {
        for (server, samples) in servers.iter().zip(&mut samples) {
            let before = server.cpu_at_rest()?;
            server.named(work(server))?;
            samples.push(figure(server.cpu_at_rest()?.saturating_sub(before)));
        }
    }
    Ok(samples)
}
