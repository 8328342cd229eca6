//! The CPU time of a large reply, of a new connection, and of a script with much garbage.
//!
//! Rounds alternate between the servers. The ratio is the median of the ratios of single rounds.

use super::Size;
use super::loader::{connect, fill, generator};
use super::report::Row;
use super::server::{Core, Server};
use shoal_harness::{Outcome, process};

/// The limit for a reply and a connection, relative to the best peer.
const RATIO: f64 = 0.9;
const LARGE_BYTES: u64 = 500_000;
const LARGE_KEYS: u64 = 10;
/// Scripts of Shoal may use as much memory as the data, so the garbage does not fit.
const MAXMEMORY: &str = "64mb";
const SCRIPT: &str = "local kept = {} \
    for i = 1, 650000 do kept[i] = 'a string that the script keeps:' .. i end \
    for i = 1, 2000000 do local discarded = 'a string that the script discards:' .. i end \
    return #kept";

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = Server::start_newest(binary, Core::Server, &["--maxmemory", MAXMEMORY])?;
    for server in &servers {
        fill(binary, server, LARGE_KEYS, LARGE_BYTES)?;
    }
    // Returns the CPU time of one of `count` operations, in units of which a second has `scale`.
    let samples = |count: u64, scale: f64, work: &dyn Fn(&Server) -> Outcome<()>| {
        let mut samples = <[Vec<f64>; 3]>::default();
        for _ in 0..size.rounds {
            for (server, samples) in servers.iter().zip(&mut samples) {
                let before = server.cpu_at_rest()?;
                server.named(work(server))?;
                samples
                    .push(server.cpu_at_rest()?.saturating_sub(before).as_secs_f64() * scale / count as f64);
            }
        }
        Outcome::Ok(samples)
    };
    let requests = |name: &str, count: u64, arguments: &[&str]| {
        let samples = samples(count, 1e6, &|server| {
            let mut command = generator(binary, server, LARGE_KEYS, 1);
            process::output(command.args(["-n", &count.to_string()]).args(arguments)).map(drop)
        });
        Outcome::Ok(Row::of_rounds(format!("{name}: CPU per request"), "µs", samples?, RATIO))
    };
    let script = |server: &Server| Ok(connect(server.port)?.run(&["EVAL", SCRIPT, "0"]).map(drop)?);
    let script_name = "a script that keeps 650,000 strings and discards 2 million, with maxmemory: CPU";
    let (gets, connections) = (size.requests / 100, size.requests / 100);
    Ok(vec![
        requests("GET of 500 KB, 1 client", gets, &["-c", "1", "GET", "key:__rand_int__"])?,
        requests("GET of 500 KB, 50 clients", gets, &["-c", "50", "GET", "key:__rand_int__"])?,
        requests("PING on a new connection, 1 client", connections, &["-c", "1", "-k", "0", "PING"])?,
        requests("PING on a new connection, 50 clients", connections, &["-c", "50", "-k", "0", "PING"])?,
        Row::of_rounds(script_name.to_owned(), "ms", samples(1, 1e3, &script)?, 1.0),
    ])
}
