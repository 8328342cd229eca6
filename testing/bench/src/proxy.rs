//! The proxy beside twemproxy (`nutcracker`), in front of the same two servers.
//!
//! Each proxy has one thread and its own core. The two Redis servers share the other core with the load generator.

use super::loader::{VALUE, connect};
use super::report::Row;
use super::server::{Core, Server, cpu_of, resident_bytes, spawn};
use super::{Size, median};
use serde_json::Value;
use shoal_harness::{Daemon, Kind, Outcome, Port, process};
use std::net::TcpStream;
use std::process::Command;
use tempfile::TempDir;

const KEY: &str = "key:__rand_int__";
/// The measured commands, and the limits for the CPU time without pipelines and with them, relative to twemproxy.
const CASES: [(&str, &[&str]); 3] = [
    ("SET", &["SET", KEY, VALUE]),
    ("GET", &["GET", KEY]),
    ("MGET of 10 keys", &["MGET", KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY]),
];
const PIPELINES: [(u64, f64); 2] = [(1, 0.9), (16, 0.5)];
const IDLE_CLIENTS: usize = 10_000;
const IDLE_MAX_MIB: f64 = 40.0;

/// A running proxy. Dropping it ends the process.
struct Proxy {
    process: Daemon,
    port: Port,
    _directory: TempDir,
}

/// The figures of one round.
struct Figures {
    cpu_us: f64,
    p99_ms: f64,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = [
        Server::start_on(Kind::Redis, binary, Core::Load)?,
        Server::start_on(Kind::Redis, binary, Core::Load)?,
    ];
    let proxies = [start(binary, &["proxy"], &servers)?, start("nutcracker", &[], &servers)?];
    let mut rows = Vec::new();
    for (pipeline, limit) in PIPELINES {
        for (name, words) in CASES {
            let usual = if pipeline == 1 { size.requests / 5 } else { size.requests };
            let requests = if name.starts_with('M') { usual / 4 } else { usual };
            let mut samples = [Vec::new(), Vec::new()];
            // Without pipelines, the slowest replies vary from round to round.
            let rounds = if pipeline == 1 { 5 * size.rounds } else { size.rounds };
            for round_number in 0..rounds {
                // The first one of a round finds the servers in another state, so both take turns.
                for index in [round_number % 2, 1 - round_number % 2] {
                    samples[index].push(round(&proxies[index], words, pipeline, requests, binary)?);
                }
            }
            let [ours, theirs] = samples.map(|samples| {
                let of = |figure: fn(&Figures) -> f64| median(samples.iter().map(figure).collect());
                (of(|figures| figures.cpu_us), of(|figures| figures.p99_ms))
            });
            let name = format!("proxy, {name}, -P {pipeline}");
            rows.push(Row::against(format!("{name}: CPU per request"), "µs", ours.0, theirs.0, limit));
            rows.push(Row::against(format!("{name}: p99"), "ms", ours.1, theirs.1, 1.0));
        }
    }
    let idle = |proxy: &Proxy| -> Outcome<f64> {
        let open =
            || TcpStream::connect(("127.0.0.1", proxy.port.number())).map_err(|error| error.to_string());
        let clients = (0..IDLE_CLIENTS).map(|_| open()).collect::<Outcome<Vec<TcpStream>>>()?;
        // The last client is accepted after all others.
        connect(proxy.port.number())?.run(&["PING"])?;
        let bytes = resident_bytes(proxy.process.id());
        drop(clients);
        Ok(bytes as f64 / f64::from(1 << 20))
    };
    let (ours, theirs) = (idle(&proxies[0])?, idle(&proxies[1])?);
    rows.push(Row::below(
        "proxy, memory with 10,000 idle clients".to_owned(),
        "MiB",
        ours,
        theirs,
        IDLE_MAX_MIB,
    ));
    Ok(rows)
}

/// Starts a proxy over these servers, alone on its core.
fn start(program: &str, words: &[&str], servers: &[Server]) -> Outcome<Proxy> {
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let reserved = Port::reserve()?;
    let (port, statistics) = (reserved.number(), reserved.bus());
    let file = directory.path().join("nutcracker.yml");
    let servers: String =
        servers.iter().map(|server| format!("   - 127.0.0.1:{}:1\n", server.port)).collect();
    let text = format!("bench:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n{servers}");
    std::fs::write(&file, text).map_err(|error| error.to_string())?;
    let mut command = Core::Server.command(program);
    command.args(words).arg("-c").arg(&file);
    command.args(["-a", "127.0.0.1", "-s", &statistics.to_string(), "-o", "/dev/null"]);
    let process = spawn(&mut command, &directory, port)?;
    Ok(Proxy { process, port: reserved, _directory: directory })
}

fn round(proxy: &Proxy, words: &[&str], pipeline: u64, requests: u64, binary: &str) -> Outcome<Figures> {
    let before = cpu_of(proxy.process.id());
    let mut command = Command::new(binary);
    command.args([
        "benchmark",
        "--json",
        "-p",
        &proxy.port.number().to_string(),
        "-P",
        &pipeline.to_string(),
    ]);
    command.args(["-c", "50", "-n", &requests.to_string(), "-r", "100000"]).args(words);
    let text = process::output(&mut command)?;
    let spent = cpu_of(proxy.process.id()).saturating_sub(before);
    let result: Value =
        serde_json::from_str(&text).map_err(|error| format!("the load generator: {error}"))?;
    let p99_ms = result.pointer("/latency_ms/p99").and_then(Value::as_f64).unwrap_or(f64::NAN);
    Ok(Figures { cpu_us: spent.as_secs_f64() * 1e6 / requests as f64, p99_ms })
}
