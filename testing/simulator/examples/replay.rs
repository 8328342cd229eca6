//! Runs seeds of the simulator on all cores, and prints the failures, a checksum for each seed, or all events of one seed.
//! `cargo xtask sim` calls it.

#![allow(clippy::print_stdout, reason = "a command-line tool prints its results")]

use clap::Parser;
use shoal_simulator::{
    Options, ProxyReport, ReplicationReport, Scenario, SentinelReport, run_proxy, run_replication,
    run_sentinels, run_with_options,
};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Copy, Parser)]
struct Arguments {
    first: u64,
    /// The first seed that does not run
    end: u64,
    /// Simulate replication between whole nodes instead of a cluster
    #[arg(long)]
    replication: bool,
    /// Simulate Sentinels that watch whole nodes
    #[arg(long)]
    sentinels: bool,
    /// Simulate a proxy between clients and a cluster
    #[arg(long)]
    proxy: bool,
    /// Move slots all the time
    #[arg(long)]
    moving: bool,
    /// Nodes return quickly, without their files or at other addresses
    #[arg(long)]
    containers: bool,
    #[arg(long)]
    nodes: Option<usize>,
    /// Print all events
    #[arg(long)]
    log: bool,
    /// Print a checksum of the events of each seed
    #[arg(long)]
    checksums: bool,
}

/// The results of all seeds so far.
#[derive(Default)]
struct Results {
    passed: u64,
    failed: u64,
    replication: ReplicationReport,
    sentinels: SentinelReport,
    proxy: ProxyReport,
    /// The checksum of the events of each seed.
    checksums: BTreeMap<u64, u64>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let next = AtomicU64::new(arguments.first);
    let results = Mutex::new(Results::default());
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= arguments.end {
                break;
            }
            let outcome = run(seed, arguments);
            let Ok(mut results) = results.lock() else { break };
            results.record(seed, arguments, outcome);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let results = results.into_inner().unwrap_or_default();
    for (seed, checksum) in &results.checksums {
        println!("{seed} {checksum:016x}");
    }
    if arguments.replication {
        println!("{}", results.replication);
    }
    if arguments.sentinels {
        println!("{}", results.sentinels);
    }
    if arguments.proxy {
        println!("{}", results.proxy);
    }
    println!("{} passed, {} failed", results.passed, results.failed);
    if results.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// What a successful run leaves.
#[derive(Default)]
struct Run {
    log: String,
    replication: Option<ReplicationReport>,
    sentinels: Option<SentinelReport>,
    proxy: Option<ProxyReport>,
}

/// Runs one seed. The error describes the failure. It contains the events if they are kept.
fn run(seed: u64, arguments: Arguments) -> Result<Run, String> {
    let keeps_log = arguments.log || arguments.checksums;
    let shorten = |failure: String| match keeps_log {
        true => failure,
        false => failure.lines().next().unwrap_or_default().to_owned(),
    };
    if arguments.replication {
        let report = run_replication(seed).map_err(shorten)?;
        return Ok(Run { log: report.log.clone(), replication: Some(report), ..Run::default() });
    }
    if arguments.sentinels {
        let report = run_sentinels(seed).map_err(shorten)?;
        return Ok(Run { log: report.log.clone(), sentinels: Some(report), ..Run::default() });
    }
    if arguments.proxy {
        let report = run_proxy(seed).map_err(shorten)?;
        return Ok(Run { log: report.log.clone(), proxy: Some(report), ..Run::default() });
    }
    let options = Options { log: keeps_log, nodes: arguments.nodes, is_moving: arguments.moving };
    let scenario = match arguments.moving {
        true => Scenario::moving(seed, arguments.nodes),
        false if arguments.containers => Scenario::containers(seed, arguments.nodes),
        false => Scenario::random(seed, arguments.nodes),
    };
    let report = run_with_options(seed, &scenario, options)
        .map_err(|failure| format!("{}{failure}", failure.log.as_deref().unwrap_or_default()))?;
    Ok(Run { log: report.log.unwrap_or_default(), ..Run::default() })
}

impl Results {
    /// Adds the result of a seed. Prints its failure immediately.
    fn record(&mut self, seed: u64, arguments: Arguments, outcome: Result<Run, String>) {
        match &outcome {
            Ok(run) => {
                self.passed += 1;
                if let Some(report) = &run.replication {
                    self.replication.add(report);
                }
                if let Some(report) = &run.sentinels {
                    self.sentinels.add(report);
                }
                if let Some(report) = &run.proxy {
                    self.proxy.add(report);
                }
                if arguments.log {
                    println!("{}", run.log);
                }
            }
            Err(failure) => {
                self.failed += 1;
                println!("failed: {failure}");
            }
        }
        if arguments.checksums {
            let mut hasher = DefaultHasher::new();
            outcome.map_or_else(|failure| failure, |run| run.log).hash(&mut hasher);
            self.checksums.insert(seed, hasher.finish());
        }
        let (done, all) = (self.passed + self.failed, arguments.end - arguments.first);
        if done.is_multiple_of(100) && !arguments.checksums {
            println!("{done} of {all} seeds");
        }
    }
}
