//! The CPU time of all servers per request on a forwarding port of three shards without replicas.
//!
//! The clients' node has its own core. The two other nodes share the other core with the load.

use super::Size;
use super::forwarding::{STARTS, cpu_us_of, three_shards};
use super::loader::{VALUE, load, set};
use super::report::Row;
use super::server::Core;
use super::speed::{GET, KEYS, SET, rate_of};
use shoal_harness::Outcome;
use std::process::Command;

/// The tag has the slot 15495, which belongs to the third node.
const SET_IN_SLOT: &[&str] = &["SET", "{a}:__rand_int__", VALUE];
/// The name, the words, the requests per write, the clients, and the requests of a round.
const CASES: [(&str, &[&str], u64, u64, u64); 6] = [
    ("SET of random keys", SET, 16, 1, 4800),
    ("SET of random keys", SET, 16, 50, 32_000),
    ("GET of random keys", GET, 16, 1, 4800),
    ("GET of random keys", GET, 16, 50, 32_000),
    ("SET in one slot of another node", SET_IN_SLOT, 16, 50, 32_000),
    ("SET of random keys", SET, 1, 50, 4800),
];

/// The load generator is that of the first program for all.
pub fn measure(binaries: &[&str], size: Size) -> Outcome<Vec<Row>> {
    let mut samples = CASES.map(|_| vec![Vec::new(); binaries.len()]);
    for _ in 0..STARTS {
        let start = |binary: &&str| three_shards(binary, [Core::Server, Core::Load, Core::Load]);
        let clusters = binaries.iter().map(start).collect::<Outcome<Vec<_>>>()?;
        clusters.iter().try_for_each(|(port, _)| load(*port, 0..KEYS, set))?;
        for ((_, words, pipeline, clients, requests), samples) in CASES.into_iter().zip(&mut samples) {
            for _ in 0..size.rounds {
                for ((port, servers), samples) in clusters.iter().zip(&mut *samples) {
                    let options = format!(
                        "benchmark --csv -p {port} -r {KEYS} -n {requests} -P {pipeline} -c {clients}"
                    );
                    let mut command = Command::new(binaries[0]);
                    command.args(options.split(' ')).args(words);
                    samples.push(cpu_us_of(servers, requests, || rate_of(&mut command).map(drop))?);
                }
            }
        }
    }
    let rows = CASES.into_iter().zip(samples).map(|((name, _, pipeline, clients, _), samples)| {
        Row::of_programs(format!("{name}, -P {pipeline}, -c {clients}: total CPU per request"), "µs", samples)
    });
    Ok(rows.collect())
}
