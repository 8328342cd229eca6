//! Many commands on Shoal, Valkey and Redis 8, with and without I/O threads.
//!
//! ```text
//! for 1 and 3 threads: start all servers, then for each command: Shoal, Valkey, Redis, Shoal, Valkey, …
//! ```
//!
//! No server gets more threads than the machine has cores. Servers with threads share all cores with the load generator.
//! The ratio of CPU times is the median over the rounds of Shoal's time divided by that of the better peer.
//! So it can differ from the ratio of the medians.

use super::commands::{self, CASES, Case, Figures, Keys, SCRIPT, SCRIPT_CHECKSUM};
use super::loader::{VALUE, connect, load, set};
use super::report::{OF_BEST_PEER, RATE, Row};
use super::server::{Core, Server, core_count};
use super::speed::KEYS;
use super::{Size, median};
use shoal_harness::Outcome;

const THREADS: [usize; 2] = [1, 3];
const PIPELINES: [u64; 2] = [1, 16];
/// There are many cases, so each of them gets fewer rounds than other figures.
const ROUNDS_MAX: usize = 5;

/// The rows of one case. The first two have the CPU time of the main thread and of all threads.
type Measured = [Row; 5];

/// Returns the rows of all cases, and a summary for each number of threads and each pipeline.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = Vec::new();
    for threads in THREADS.into_iter().filter(|&threads| threads <= core_count()) {
        // Servers with threads need all cores, and so does their load.
        let core = if threads == 1 { Core::Server } else { Core::Any };
        if core == Core::Any {
            core.enter();
        }
        let servers = Server::start_newest(binary, core, &["--io-threads", &threads.to_string()])?;
        for server in &servers {
            prepare(server)?;
        }
        let mut tables =
            PIPELINES.map(|pipeline| (format!("io-threads {threads}, -P {pipeline}"), Vec::new()));
        for keys in [Keys::Usual, Keys::Many] {
            if keys == Keys::Many {
                for server in &servers {
                    load(server.port, 0..size.many_keys, set)?;
                }
            }
            for (pipeline, (title, table)) in PIPELINES.into_iter().zip(&mut tables) {
                for case in CASES.iter().filter(|case| case.keys == keys) {
                    let name = format!("{title}, {}", case.name);
                    eprintln!("  {name}");
                    table.push(compare(&name, &servers, case, pipeline, binary, size)?);
                }
            }
        }
        for (title, table) in tables {
            let summary = summary(&title, &table);
            rows.extend(table.into_iter().flatten().chain(summary));
        }
    }
    Ok(rows)
}

/// Adds the data that the commands read.
fn prepare(server: &Server) -> Outcome<()> {
    let mut client = connect(server.port)?;
    let large = "x".repeat(64 * 1024);
    client.run(&["SET", "large", &large])?;
    let elements = vec![VALUE; 100];
    client.run(&[&["RPUSH", "long-list"], elements.as_slice()].concat())?;
    let checksum = client.run(&["SCRIPT", "LOAD", SCRIPT])?;
    if checksum.as_text().as_deref() != Some(SCRIPT_CHECKSUM) {
        return Err(format!("the script has the checksum {checksum:?}"));
    }
    load(server.port, 0..KEYS, set)?;
    Ok(())
}

fn compare(
    name: &str,
    servers: &[Server; 3],
    case: &Case,
    pipeline: u64,
    binary: &str,
    size: Size,
) -> Outcome<Measured> {
    let mut samples: [Vec<Figures>; 3] = Default::default();
    let factor = if pipeline == 1 { 0.1 } else { 0.5 };
    let requests = (size.requests as f64 * factor * case.share) as u64;
    let keys = if case.keys == Keys::Many { size.many_keys } else { KEYS };
    for _ in 0..size.rounds.min(ROUNDS_MAX) {
        for (server, samples) in servers.iter().zip(&mut samples) {
            samples.push(case.round(server, pipeline, requests, keys, binary)?);
        }
    }
    // The speed of the machine changes, so only figures of the same round are compared.
    let ratio = |figure: fn(&Figures) -> f64| {
        let [ours, valkey, redis] = &samples;
        let rounds = ours.iter().zip(valkey.iter().zip(redis));
        median(rounds.map(|(ours, (one, other))| figure(ours) / figure(one).min(figure(other))).collect())
    };
    let row = |what: &str, unit, figure: fn(&Figures) -> f64| {
        commands::row(format!("{name}: {what}"), unit, &samples, figure)
    };
    let cpu = |what: &str, figure: fn(&Figures) -> f64| row(what, "µs", figure).paired(ratio(figure));
    Ok([
        cpu("CPU of the main thread", |figures| figures.main_us),
        cpu("CPU of all threads", |figures| figures.all_us),
        row("throughput", RATE, |figures| figures.rate),
        row("p99", "ms", |figures| figures.p99_ms),
        row("p99.9", "ms", |figures| figures.p999_ms),
    ])
}

fn summary(title: &str, cases: &[Measured]) -> Vec<Row> {
    let ratios = |index: usize| -> Vec<f64> { cases.iter().filter_map(|rows| rows[index].ratio()).collect() };
    let worst = |ratios: &[f64]| ratios.iter().copied().fold(0.0, f64::max);
    let (main, all) = (ratios(0), ratios(1));
    let row =
        |text: &str, ratio, limit| Row::alone(format!("{title}: CPU of {text}"), OF_BEST_PEER, ratio, limit);
    vec![
        row("the main thread, highest ratio", worst(&main), 1.0),
        row("all threads, highest ratio", worst(&all), 1.0),
        row("the main thread, median ratio", median(main), 0.8),
    ]
}
