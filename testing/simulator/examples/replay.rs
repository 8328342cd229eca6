//! Runs seeds of the simulator on all cores, and prints the failures, a checksum for each seed, or all events of one seed.
//! `cargo xtask sim` calls it.

#![allow(clippy::print_stdout, reason = "a command-line tool prints its results")]

use clap::Parser;
use shoal_simulator::{
    CountingAllocator, Failure, Options, Promise, Report, Simulation, Waiver, draws_disk_tier,
};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// `cargo xtask sim --help` describes the options.
#[derive(Clone, Copy, Parser)]
struct Arguments {
    first: u64,
    /// The first seed that does not run
    end: u64,
    #[arg(long)]
    whole_nodes: bool,
    #[arg(long)]
    whole_group: bool,
    #[arg(long)]
    forwarding: bool,
    #[arg(long)]
    spanning: bool,
    #[arg(long)]
    healing: bool,
    #[arg(long)]
    histories: bool,
    #[arg(long)]
    ordinary_histories: bool,
    #[arg(long)]
    linearizable: bool,
    #[arg(long)]
    disk_tier: bool,
    #[arg(long)]
    without: Option<Waiver>,
    #[arg(long)]
    replication: bool,
    #[arg(long)]
    sentinels: bool,
    #[arg(long)]
    proxy: bool,
    #[arg(long)]
    moving: bool,
    #[arg(long)]
    containers: bool,
    #[arg(long)]
    nodes: Option<usize>,
    #[arg(long)]
    log: bool,
    #[arg(long)]
    checksums: bool,
}

impl Arguments {
    fn simulation(self) -> Simulation {
        let choices = [
            (self.whole_nodes, Simulation::WholeNodes),
            (self.whole_group, Simulation::WholeGroup),
            (self.forwarding, Simulation::Forwarding),
            (self.spanning, Simulation::Spanning),
            (self.healing, Simulation::Healing),
            (self.histories, Simulation::Histories),
            (self.ordinary_histories, Simulation::OrdinaryHistories),
            (self.replication, Simulation::Replication),
            (self.sentinels, Simulation::Sentinels),
            (self.proxy, Simulation::Proxy),
            (self.moving, Simulation::Moving),
            (self.containers, Simulation::Containers),
        ];
        choices.into_iter().find(|(is_chosen, _)| *is_chosen).map_or(Simulation::Model, |(_, chosen)| chosen)
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let Arguments { first, end, nodes, .. } = arguments;
    let promise = if arguments.linearizable { Promise::Linearizable } else { Promise::Asynchronous };
    let options =
        Options { nodes, promise, waived: arguments.without, log: arguments.log || arguments.checksums };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let seeds = (first..end).filter(|seed| !arguments.disk_tier || draws_disk_tier(*seed));
    let count = seeds.clone().count();
    let mut done = 0_u64;
    let mut checksums = BTreeMap::new();
    let see = |seed, result: &Result<Report, Failure>| {
        let log = result.as_ref().map_or_else(|failure| &failure.log, |report| &report.log);
        if arguments.log {
            println!("{log}");
        }
        if let Err(failure) = result {
            println!("failed: {failure}");
        }
        done += 1;
        if arguments.checksums {
            let mut hasher = DefaultHasher::new();
            result
                .as_ref()
                .map_or_else(|failure| format!("{log}{failure}"), |_| log.clone())
                .hash(&mut hasher);
            checksums.insert(seed, hasher.finish());
        } else if done.is_multiple_of(100) {
            println!("{done} of {count} seeds");
        }
    };
    let summary = arguments.simulation().run_seeds(seeds, options, threads, see);
    for (seed, checksum) in &checksums {
        println!("{seed} {checksum:016x}");
    }
    if !arguments.checksums {
        println!("{}", summary.total);
    }
    println!("{} passed, {} failed", summary.passed, summary.failed);
    if summary.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
