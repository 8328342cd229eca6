//! The command `cargo xtask bench`. It compares Shoal with the installed `redis-server`, on the same machine in the same
//! run.
//!
//! Absolute times depend on the machine, so only the ratio is significant. Rounds alternate between the two servers, and
//! medians are compared. The load generator runs on one core and the servers on another.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool prints its results")]

mod cluster;
mod elements;
mod everysec;
mod failover;
pub mod hostile;
mod idle;
mod latency;
mod launched;
mod loader;
mod memory;
mod modes;
mod persistence;
mod proxy;
mod report;
mod scale;
mod scripts;
mod security;
mod server;
mod speed;
mod tails;
mod threads;
mod types;

use report::Row;
use server::Kind;
use shoal_harness::{Outcome, process, workspace};
use std::process::Command;
use std::time::Duration;

/// The amount of work in the measurements.
#[derive(Clone, Copy)]
pub struct Size {
    /// Alternating rounds of each speed.
    pub rounds: usize,
    /// The number of requests in a round. Rounds with pipelines have four times as many.
    pub requests: u64,
    pub keys: &'static [u64],
    /// Elements of one key in memory, and of the sorted set that is measured.
    pub elements: u64,
    /// Keys loaded while latency is measured.
    pub load: u64,
    /// Keys of all types in a snapshot.
    pub persisted: u64,
    /// The duration of the idle measurement, in seconds.
    pub idle_seconds: u64,
    /// The number of failovers of each program.
    pub failovers: usize,
    /// Keys of the row with many keys in the table of `threads`.
    pub many_keys: u64,
    /// Whether the figures go to docs/benchmarks.md.
    pub renews_page: bool,
}

const FULL: Size = Size {
    rounds: 7,
    requests: 300_000,
    keys: &[700_000, 1_000_000, 1_400_000],
    elements: 1_000_000,
    load: 10_000_000,
    persisted: 5_000_000,
    idle_seconds: 60,
    failovers: 20,
    many_keys: 5_000_000,
    renews_page: true,
};
const QUICK: Size = Size {
    rounds: 3,
    requests: 100_000,
    keys: &[700_000],
    elements: 200_000,
    load: 1_000_000,
    persisted: 300_000,
    idle_seconds: 10,
    failovers: 3,
    many_keys: 500_000,
    renews_page: false,
};

type Part = (&'static str, fn(&str, Size) -> Outcome<Vec<Row>>);

const PARTS: [Part; 18] = [
    ("speed", speed::measure),
    ("types", types::measure),
    ("single", types::measure_single),
    ("scripts", scripts::measure),
    ("elements", elements::measure),
    ("memory", memory::measure),
    ("latency", latency::measure),
    ("tails", tails::measure),
    ("modes", modes::measure),
    ("security", security::measure),
    ("scale", scale::measure),
    ("persistence", persistence::measure),
    ("everysec", everysec::measure),
    ("idle", idle::measure),
    ("cluster", cluster::measure),
    ("failover", failover::measure),
    ("proxy", proxy::measure),
    // It frees the load generator from its core, so it runs last.
    ("threads", threads::measure),
];

#[derive(clap::Args)]
pub struct Options {
    /// Fewer and smaller measurements. Does not change docs/benchmarks.md.
    #[arg(long)]
    quick: bool,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
    /// Run only these parts, and renew only their rows in docs/benchmarks.md
    #[arg(long, value_name = "PART,PART", value_delimiter = ',', value_parser = PARTS.map(|(name, _)| name))]
    only: Vec<String>,
    /// The program to measure instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<String>,
}

/// Runs the measurements, prints the table, and renews docs/benchmarks.md.
pub fn run(options: Options) -> Outcome<()> {
    let Options { quick, json, only, binary } = options;
    let binary = match binary {
        // Some parts start it in other directories.
        Some(path) => std::path::absolute(&path).map_or(path, |path| path.to_string_lossy().into_owned()),
        None => workspace::program(true)?.to_string_lossy().into_owned(),
    };
    let size = if quick { QUICK } else { FULL };
    pin_to_load_core();
    let mut rows = Vec::new();
    for (name, measure) in PARTS {
        if only.is_empty() || only.iter().any(|word| word == name) {
            eprintln!("measuring {name}…");
            rows.extend(measure(&binary, size)?);
        }
    }
    if json {
        println!("{}", report::json(&rows));
    } else {
        println!("{}", report::table(&rows));
    }
    if size.renews_page {
        if only.is_empty() { report::write(&rows, &binary)? } else { report::update(&rows)? }
    }
    let missed: Vec<&str> = rows.iter().filter(|row| !row.is_met()).map(|row| row.name.as_str()).collect();
    if missed.is_empty() { Ok(()) } else { Err(format!("above the limit: {}", missed.join("; "))) }
}

/// Pins this process and its load generators to the first core.
fn pin_to_load_core() {
    let process = std::process::id().to_string();
    if !process::output(Command::new("taskset").args(["-p", "-c", "0", &process]))
        .is_ok_and(|text| !text.is_empty())
    {
        eprintln!("taskset is missing: servers and load share the cores, figures will vary");
    }
}

/// The lowest figure of all peers.
fn best_peer(measure: impl Fn(Kind) -> Outcome<f64>) -> Outcome<f64> {
    Kind::PEERS.into_iter().try_fold(f64::INFINITY, |best, kind| Ok(best.min(measure(kind)?)))
}

/// The 99.9th percentile, in microseconds.
fn slowest_thousandth_us(mut waits: Vec<Duration>) -> f64 {
    waits.sort();
    let at = waits.len() * 999 / 1000;
    waits.get(at).map_or(f64::NAN, |wait| wait.as_secs_f64() * 1e6)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
