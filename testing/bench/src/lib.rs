//! The command `cargo xtask bench`. It compares Shoal with other servers, on the same machine in the same
//! run.
//!
//! ```text
//! parts ──▶ report: rows ──▶ results: the data file ──▶ page, chart: documents and charts
//! ```
//!
//! Absolute times depend on the machine, so only the ratio is significant. Rounds alternate between the
//! servers, and medians are compared. The load generator runs on one core and the servers on another. The
//! module of each part describes its method.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool prints its results")]

mod chart;
mod cluster;
mod commands;
pub mod compression;
mod costs;
mod disk_tier;
mod durability;
mod elements;
mod everysec;
mod expiry;
mod failover;
mod forwarding;
mod fragments;
mod geo;
mod grid;
mod headline;
pub mod hostile;
mod idle;
mod latency;
mod launched;
mod loader;
mod loading;
mod memory;
mod misses;
mod modes;
mod modules;
mod page;
mod persistence;
mod pipelines;
mod profiles;
mod proxy;
mod queues;
mod records;
mod replicated;
mod report;
mod results;
mod scale;
mod scripts;
mod security;
mod series;
mod server;
mod settings;
mod sizes;
mod snapshots;
mod spans;
mod speed;
mod stalls;
mod sweep;
mod tails;
mod threads;
mod types;
mod workloads;

use report::Row;
use server::{Core, Server, Settings};
use shoal_harness::{Kind, Outcome, workspace};
use std::path::PathBuf;
use std::time::Duration;

/// The amount of work in the measurements.
#[derive(Clone, Copy)]
pub struct Size {
    /// Alternating rounds of each speed.
    pub rounds: usize,
    /// The number of requests in a round. Rounds with pipelines have four times as many.
    pub requests: u64,
    pub keys: &'static [u64],
    /// Elements of one key in memory, elements of the sorted set that is measured, and keys of `headline`.
    pub elements: u64,
    /// Keys loaded while latency is measured.
    pub load: u64,
    /// Keys of all types in a snapshot.
    pub persisted: u64,
    /// The duration of the idle measurement, in seconds.
    pub idle_seconds: u64,
    /// The number of failovers of each program.
    pub failovers: usize,
    /// Keys of the row with many keys in `threads`.
    pub many_keys: u64,
    /// The first words of the rows of `commands` and `stalls` that are measured. An empty list selects all.
    pub commands: &'static [String],
    /// The time that a server gets in one round of one row of `commands`.
    pub command_round: Duration,
    /// The CPU time of one wave of such a round, with its preparation. Slow commands get fewer connections.
    pub command_wave: Duration,
    /// The texts that the name of a cell of `grid` must all contain.
    pub cells: &'static [String],
    /// The time that a server gets in one round of one cell.
    pub cell_round: Duration,
    /// The time for which `expiry` waits for the reports of a server.
    pub expiry_watch: Duration,
    /// `sizes` takes one of this many size classes, and loads about this much data for each value.
    pub class_step: usize,
    pub class_mib: u64,
    /// The keys of `defrag`, and the time after their deletion.
    pub defrag_keys: u64,
    pub defrag_seconds: u64,
    /// The sizes of the datasets of `snapshots`.
    pub snapshot_mib: &'static [u64],
    /// The numbers of elements in the large keys of `stalls`.
    pub stall_elements: &'static [u64],
    /// The length of a trace of `misses`.
    pub trace_reads: u64,
    /// The duration of `churn`, and its `maxmemory`.
    pub churn: Duration,
    pub churn_mib: u64,
    /// The keys of the parts about the disk tier.
    pub tier_keys: u64,
    /// The files of `records`, with one JSON object in each line.
    pub records: &'static [PathBuf],
    /// The path of RedisTimeSeries, for `series`.
    pub timeseries_module: Option<&'static str>,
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
    commands: &[],
    command_round: Duration::from_millis(20),
    command_wave: Duration::from_millis(10),
    cells: &[],
    cell_round: Duration::from_millis(30),
    expiry_watch: Duration::from_secs(30),
    class_step: 1,
    class_mib: 48,
    defrag_keys: 1_400_000,
    defrag_seconds: 25,
    snapshot_mib: &[1024],
    stall_elements: &[1_000_000, 10_000_000],
    trace_reads: 2_000_000,
    churn: Duration::from_secs(30 * 60),
    churn_mib: 1024,
    tier_keys: 1_000_000,
    records: &[],
    timeseries_module: None,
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
    commands: &[],
    command_round: Duration::ZERO,
    command_wave: Duration::from_millis(2),
    cells: &[],
    cell_round: Duration::from_millis(15),
    expiry_watch: Duration::from_secs(2),
    class_step: 12,
    class_mib: 16,
    // Fewer keys would waste less than `active-defrag-ignore-bytes`.
    defrag_keys: 700_000,
    defrag_seconds: 10,
    snapshot_mib: &[64],
    stall_elements: &[100_000],
    trace_reads: 200_000,
    churn: Duration::from_secs(20),
    churn_mib: 128,
    tier_keys: 1_000_000,
    records: &[],
    timeseries_module: None,
};

/// The programs that a part compares Shoal with, in the order of the figures in its rows.
#[derive(Clone, Copy)]
enum Peers {
    Servers(&'static [Kind]),
    Twemproxy,
    /// Kvrocks, and memcached with its extstore.
    DiskStores,
    /// Shoal, built with the profile `dist`.
    Dist,
}

const ALL_PEERS: [Kind; 3] = [Kind::Redis, Kind::Valkey, Kind::Redis8];
const ALL: Peers = Peers::Servers(&ALL_PEERS);
const NEWEST: Peers = Peers::Servers(server::KINDS.split_at(1).1);
const REDIS: Peers = Peers::Servers(&[Kind::Redis]);
const REDIS_8: Peers = Peers::Servers(&[Kind::Redis8]);
const NONE: Peers = Peers::Servers(&[]);

#[derive(Clone, Copy)]
enum Measure {
    /// Takes the path of Shoal's program.
    One(fn(&str, Size) -> Outcome<Vec<Row>>),
    /// Like `One`, but so slow that only `--only` runs the part.
    Long(fn(&str, Size) -> Outcome<Vec<Row>>),
    /// Takes the path of Shoal's program, followed by that of `--baseline` if there is one.
    Compared(fn(&[&str], Size) -> Outcome<Vec<Row>>),
    /// Takes the programs of the profiles `release` and `dist`. The second build is slow, so only `--only`
    /// runs the part.
    Both(fn(&str, &str, Size) -> Outcome<Vec<Row>>),
}

const PARTS: [(&str, Measure, Peers); 48] = [
    ("headline", Measure::One(headline::measure), NEWEST),
    ("speed", Measure::One(speed::measure), REDIS),
    ("types", Measure::One(types::measure), REDIS),
    ("single", Measure::One(types::measure_single), REDIS),
    ("scripts", Measure::One(scripts::measure), REDIS),
    ("elements", Measure::One(elements::measure), ALL),
    ("memory", Measure::One(memory::measure), ALL),
    ("collections", Measure::One(records::measure_collections), NEWEST),
    ("records", Measure::Long(records::measure), NEWEST),
    ("latency", Measure::One(latency::measure), NEWEST),
    ("tails", Measure::One(tails::measure), NEWEST),
    ("stalls", Measure::One(stalls::measure), NEWEST),
    ("costs", Measure::One(costs::measure), NEWEST),
    ("modes", Measure::One(modes::measure), NONE),
    ("security", Measure::One(security::measure), REDIS),
    ("scale", Measure::One(scale::measure), REDIS),
    ("persistence", Measure::One(persistence::measure), NEWEST),
    ("loading", Measure::One(loading::measure), NEWEST),
    ("everysec", Measure::One(everysec::measure), REDIS),
    ("idle", Measure::One(idle::measure), NONE),
    ("cluster", Measure::One(cluster::measure), REDIS),
    ("failover", Measure::One(failover::measure), REDIS_8),
    ("durability", Measure::One(durability::measure), REDIS_8),
    ("replicated", Measure::One(replicated::measure), NEWEST),
    ("proxy", Measure::One(proxy::measure), Peers::Twemproxy),
    ("forwarding", Measure::One(forwarding::measure), NONE),
    ("spans", Measure::One(spans::measure), NONE),
    ("pipelines", Measure::Compared(pipelines::measure), NONE),
    ("queues", Measure::Compared(queues::measure), NONE),
    ("threads", Measure::One(threads::measure), NEWEST),
    ("settings", Measure::One(settings::measure), NEWEST),
    ("workloads", Measure::One(workloads::measure), NEWEST),
    ("commands", Measure::One(sweep::measure), NEWEST),
    ("geo", Measure::One(geo::measure), NEWEST),
    ("grid", Measure::One(grid::measure), NEWEST),
    ("expiry", Measure::One(expiry::measure), NEWEST),
    ("modules", Measure::One(modules::measure), NONE),
    ("series", Measure::Long(series::measure), REDIS_8),
    ("sizes", Measure::One(sizes::measure), NEWEST),
    ("defrag", Measure::One(fragments::measure_deletions), NEWEST),
    ("snapshots", Measure::One(snapshots::measure), NEWEST),
    ("misses", Measure::One(misses::measure), NEWEST),
    ("disk-tier", Measure::One(disk_tier::peers::measure), Peers::DiskStores),
    ("disk-tier-routes", Measure::One(disk_tier::routes::measure), NONE),
    ("disk-tier-costs", Measure::One(disk_tier::costs::measure), NONE),
    ("churn", Measure::Long(fragments::measure_churn), NEWEST),
    ("hostile", Measure::One(hostile::measure), REDIS),
    ("profiles", Measure::Both(profiles::measure), Peers::Dist),
];

#[derive(clap::Args)]
pub struct Options {
    /// Fewer and smaller measurements. Does not change the documents.
    #[arg(long)]
    quick: bool,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
    /// Run only these parts, and renew only their rows. The parts `churn`, `profiles`, `records` and `series`
    /// run only if they are named here.
    #[arg(long, value_name = "PART,PART", value_delimiter = ',', value_parser = PARTS.map(|(name, ..)| name))]
    only: Vec<String>,
    /// Measure only these commands in the parts `commands`, `stalls` and `workloads`. Does not change the
    /// documents.
    #[arg(long, value_name = "NAME,NAME", value_delimiter = ',')]
    commands: Vec<String>,
    /// Measure only the cells of the part `grid` whose names contain all these texts. Does not change the
    /// documents.
    #[arg(long, value_name = "TEXT,TEXT", value_delimiter = ',')]
    cells: Vec<String>,
    /// The sizes of the datasets in the part `snapshots` [default: 1]. The machine needs twice as much
    /// memory.
    #[arg(long, value_name = "GIB,GIB", value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..))]
    snapshot_gib: Vec<u16>,
    /// The numbers of elements in the part `stalls` [default: 1000000,10000000]
    #[arg(long, value_name = "COUNT,COUNT", value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    stall_elements: Vec<u64>,
    /// The duration of the part `churn` [default: 30]
    #[arg(long, value_name = "MINUTES")]
    churn_minutes: Option<u16>,
    /// The keys of the parts `disk-tier` and `disk-tier-routes`, with 128 MiB of memory for each million. Does
    /// not change the documents.
    #[arg(long, value_name = "MILLIONS", value_parser = clap::value_parser!(u16).range(1..=1000))]
    tier_keys: Option<u16>,
    /// The data sets of the part `records`, with one JSON object in each line
    #[arg(long, value_name = "FILE,FILE", value_delimiter = ',')]
    records: Vec<PathBuf>,
    /// A build of the module RedisTimeSeries, for the part `series`
    #[arg(long, value_name = "PATH")]
    timeseries_module: Option<String>,
    /// The cargo profile to build and measure. With --binary, the profile that built this program.
    #[arg(long, default_value = "release", value_parser = ["release", "dist"])]
    profile: String,
    /// The program to measure instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// An older program that the parts `pipelines` and `queues` measure in alternating rounds, and print as
    /// the peer
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// The second program of the part `profiles`, instead of a new build with the profile `dist`
    #[arg(long, value_name = "PATH")]
    dist_binary: Option<PathBuf>,
    /// Measure nothing. Write the charts and the generated tables from docs/benchmarks/results.tsv.
    #[arg(long, exclusive = true)]
    render: bool,
}

/// Runs the measurements and prints their rows. After each part, renews the data file, the charts and the
/// documents.
pub fn run(options: Options) -> Outcome<()> {
    let size = options.size();
    let is_selection = !options.commands.is_empty() || !options.cells.is_empty();
    let renews_documents = !options.quick && !is_selection && options.tier_keys.is_none();
    let Options { json, only, profile, binary, baseline, dist_binary, render, .. } = options;
    if render {
        return page::write(&results::read()?);
    }
    let is_named = |name: &str| only.iter().any(|word| word == name);
    if is_named("profiles") && profile != "release" {
        return Err("the part profiles compares release with dist: leave out --profile".to_owned());
    }
    // Builds come first, because the measurements pin this process to one core.
    workspace::restart_optimised()?;
    let binary = program(binary, &profile)?;
    let baseline = baseline.map(|path| program(Some(path), &profile)).transpose()?;
    let binaries: Vec<&str> = std::iter::once(binary.as_str()).chain(baseline.as_deref()).collect();
    let dist = is_named("profiles").then(|| program(dist_binary, "dist")).transpose()?;
    let mut rows = Vec::new();
    for (name, measure, peers) in PARTS {
        if !(is_named(name) || only.is_empty() && matches!(measure, Measure::One(_) | Measure::Compared(_))) {
            continue;
        }
        let peers = peers.names()?;
        eprintln!("measuring {name}…");
        Core::Load.enter();
        let measured = match measure {
            Measure::One(measure) | Measure::Long(measure) => measure(&binary, size)?,
            Measure::Compared(measure) => measure(&binaries, size)?,
            Measure::Both(measure) => measure(&binary, dist.as_deref().unwrap_or_default(), size)?,
        };
        if renews_documents {
            let (order, origin) = (PARTS.map(|(name, ..)| name), results::origin(&profile)?);
            let alone: Vec<Row> = measured.iter().map(Row::without_baseline).collect();
            let stored = if matches!(measure, Measure::Compared(_)) { &alone } else { &measured };
            page::write(&results::replace(&results::read()?, &order, name, stored, &peers, &origin))?;
        }
        rows.extend(measured.into_iter().map(|row| (name, row)));
    }
    if json {
        println!("{}", rows.iter().map(|(part, row)| row.json(part)).collect::<serde_json::Value>());
    } else {
        println!("{}", report::table(rows.iter().map(|(_, row)| row)));
    }
    let missed: Vec<&str> =
        rows.iter().filter(|(_, row)| !row.is_met()).map(|(_, row)| row.name.as_str()).collect();
    if missed.is_empty() {
        Ok(())
    } else {
        Err(format!("failed, or not within the limit: {}", missed.join("; ")))
    }
}

impl Options {
    fn size(&self) -> Size {
        let mut size = if self.quick { QUICK } else { FULL };
        size.records = self.records.clone().leak();
        size.timeseries_module = self.timeseries_module.clone().map(|path| &*path.leak());
        size.commands = self.commands.clone().leak();
        size.cells = self.cells.clone().leak();
        if !self.snapshot_gib.is_empty() {
            size.snapshot_mib =
                Vec::leak(self.snapshot_gib.iter().map(|&gib| u64::from(gib) << 10).collect());
        }
        if !self.stall_elements.is_empty() {
            size.stall_elements = self.stall_elements.clone().leak();
        }
        size.tier_keys = self.tier_keys.map_or(size.tier_keys, |millions| u64::from(millions) * 1_000_000);
        size.churn =
            self.churn_minutes.map_or(size.churn, |minutes| Duration::from_secs(u64::from(minutes) * 60));
        size
    }
}

impl Size {
    /// Whether `--commands` selects a row that begins with these words.
    fn selects(&self, words: &str) -> bool {
        let name = words.split([' ', ',']).next().unwrap_or_default();
        self.commands.is_empty() || self.commands.iter().any(|command| command.eq_ignore_ascii_case(name))
    }
}

impl Peers {
    /// The names and versions for the data file. Installs the servers of conda-forge if they are missing.
    fn names(self) -> Outcome<Vec<String>> {
        match self {
            Self::Servers(kinds) => kinds.iter().map(|&kind| server::peer_name(kind)).collect(),
            Self::Twemproxy => {
                Ok(vec![format!("twemproxy {}", server::version("nutcracker", "nutcracker-")?)])
            }
            Self::DiskStores => disk_tier::peers::names(),
            Self::Dist => Ok(vec![format!("Shoal {}, profile dist", env!("CARGO_PKG_VERSION"))]),
        }
    }
}

/// The program that the user has named, or a new build. The path is absolute, because some parts change the
/// directory.
fn program(named: Option<PathBuf>, profile: &str) -> Outcome<String> {
    let path = if named.is_some() { workspace::program_or(named)? } else { workspace::program_of(profile)? };
    Ok(path.to_string_lossy().into_owned())
}

/// The figures of [`ALL_PEERS`].
fn of_all_peers(measure: impl Fn(Kind) -> Outcome<f64>) -> Outcome<report::Theirs> {
    ALL_PEERS.into_iter().map(|kind| measure(kind).map(Some)).collect::<Outcome<_>>().map(report::Theirs)
}

/// Measures Shoal and its newest peers, one after another. A server that refuses a setting has no result.
fn of_newest<T>(
    binary: &str,
    settings: Settings<'_>,
    measure: impl Fn(&Server) -> Outcome<T>,
) -> Outcome<[Option<T>; 3]> {
    let one =
        |kind| Server::start_set(kind, binary, Core::Server, settings)?.as_ref().map(&measure).transpose();
    let [shoal, valkey, redis] = server::KINDS;
    Ok([one(shoal)?, one(valkey)?, one(redis)?])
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
