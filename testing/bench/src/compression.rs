//! The command `cargo xtask compression`. It measures `value-compression` with data that real libraries have
//! written.
//!
//! ```text
//! libraries ──▶ Redis ──▶ datasets: files of commands ──▶ memory, disk_tier, cache, queues ──▶ tables
//! ```
//!
//! All figures are the memory or the CPU time of a server. The speed of this client does not count, so the
//! command does not need a release build of itself.

mod cache;
mod datasets;
mod disk_tier;
mod memory;
mod queues;

use crate::loader::{connect, load_all};
use crate::report::{self, Row};
use crate::server::{Core, Server};
use datasets::{Datasets, Request};
use shoal_harness::{Kind, Outcome};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// An idle server must have finished its compression after this time.
const SETTLE_LIMIT: Duration = Duration::from_secs(300);
/// The pause between two questions to a server that compresses. Frequent requests would slow its work down.
const SETTLE_INTERVAL: Duration = Duration::from_secs(1);
/// The largest error of a difference between two values of [`Server::cpu_with_ended_threads`].
const TICKS_ERROR: Duration = Duration::from_millis(20);

#[derive(clap::Args)]
pub struct Options {
    /// The program to measure instead of a new release build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Run only these parts
    #[arg(long, value_name = "PART,PART", value_delimiter = ',')]
    only: Vec<Part>,
    /// Multiply the number of items in each dataset, which is 7,500 to 50,000
    #[arg(long, value_name = "FACTOR", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    scale: u16,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// The memory of each dataset, beside Redis and Valkey
    Memory,
    /// The memory and the files of all datasets with a disk tier
    DiskTier,
    /// The CPU time of a write to a full cache
    Cache,
    /// The CPU time of a short queue and of a consumer group
    Queues,
}

/// Runs the measurements and prints their tables.
///
/// # Errors
/// A library or a server fails, compression changes the data, or a figure misses its limit.
pub fn run(options: Options) -> Outcome<()> {
    let binary = crate::program(options.binary, "release")?;
    let datasets = Datasets::prepare(options.scale.into())?;
    let is_selected = |part| options.only.is_empty() || options.only.contains(&part);
    let mut rows = Vec::new();
    if is_selected(Part::Memory) {
        eprintln!("measuring memory…");
        let usages = memory::measure(&binary, &datasets)?;
        println!("{}", memory::table(&usages)?);
        rows.extend(memory::rows(&usages));
    }
    if is_selected(Part::DiskTier) {
        eprintln!("measuring disk-tier…");
        rows.extend(disk_tier::measure(&binary, &datasets)?);
    }
    Core::Load.enter();
    if is_selected(Part::Cache) {
        eprintln!("measuring cache…");
        rows.extend(cache::measure(&binary, &datasets)?);
    }
    if is_selected(Part::Queues) {
        eprintln!("measuring queues…");
        rows.extend(queues::measure(&binary, &datasets)?);
    }
    // Each row names the server that it compares with, and this is not always a peer.
    println!("{}", report::table(&rows).replacen("best peer", "compared with", 1));
    match rows.iter().filter(|row| !Row::is_met(row)).count() {
        0 => Ok(()),
        count => Err(format!("{count} figures are not within their limits")),
    }
}

/// Starts Shoal with or without `value-compression`.
fn start_shoal(binary: &str, core: Core, compresses: bool) -> Outcome<Server> {
    let setting = if compresses { "yes" } else { "no" };
    let arguments = [
        "--value-compression",
        setting,
        "--enable-debug-command",
        "yes",
        "--enable-protected-configs",
        "yes",
    ];
    Server::start_with(Kind::Shoal, binary, core, &arguments)
}

fn send_all<'a>(servers: impl IntoIterator<Item = &'a Server>, requests: &[Request]) -> Outcome<()> {
    let ports = Vec::from_iter(servers.into_iter().map(|server| server.port));
    Ok(load_all(&ports, 0..requests.len() as u64, |number| Vec::from_iter(&requests[number as usize]))?)
}

fn count_keys(server: &Server) -> Outcome<i64> {
    connect(server.port)?.run(&["DBSIZE"])?.as_integer().ok_or_else(|| "DBSIZE gives no number".to_owned())
}

/// Waits until none of these Shoal servers compresses. All get the same requests, so the wait costs each the
/// same CPU time.
fn settle<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Outcome<()> {
    let servers = Vec::from_iter(servers);
    let began = Instant::now();
    while began.elapsed() < SETTLE_LIMIT {
        std::thread::sleep(SETTLE_INTERVAL);
        let running = servers.iter().map(|server| server.info("compression_running"));
        if running.sum::<Outcome<f64>>()? == 0.0 {
            return Ok(());
        }
    }
    Err(format!("compression_running is still 1 after {} s without writes", SETTLE_LIMIT.as_secs()))
}

/// Counts the CPU time of a server's process.
struct CpuMeter<'a> {
    server: &'a Server,
    living_threads: Duration,
    all_threads: Duration,
}

impl<'a> CpuMeter<'a> {
    fn start(server: &'a Server) -> Self {
        Self { server, living_threads: server.cpu(), all_threads: server.cpu_with_ended_threads() }
    }

    /// The time since the start. The exact count lacks threads that have ended, such as that of a training.
    /// So the coarse count replaces it if the difference is larger than the error.
    fn elapsed_us(&self) -> f64 {
        let exact = self.server.cpu().saturating_sub(self.living_threads);
        let coarse = self.server.cpu_with_ended_threads().saturating_sub(self.all_threads);
        let elapsed = if coarse > exact + TICKS_ERROR { coarse } else { exact };
        elapsed.as_secs_f64() * 1e6
    }
}
