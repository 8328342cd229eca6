//! Runs new seeds of all simulations on all cores, and prints a command for each failure. `cargo xtask soak` calls it.

#![allow(clippy::print_stdout, reason = "a command-line tool prints its results")]

use clap::Parser;
use shoal_simulator::{Case, CountingAllocator, Soak};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// The number of seeds between two lines of progress.
const PROGRESS_SEEDS: u64 = 500;

#[derive(Parser)]
struct Arguments {
    first_seed: u64,
    /// The greatest number of seeds
    seeds: u64,
    /// No seed begins after this time
    seconds: u64,
}

fn main() -> ExitCode {
    let Arguments { first_seed, seeds, seconds } = Arguments::parse();
    let started = Instant::now();
    let next_seed = AtomicU64::new(first_seed);
    let soak = Mutex::new(Soak::default());
    let work = || {
        while started.elapsed() < Duration::from_secs(seconds) {
            let case = Case(next_seed.fetch_add(1, Ordering::Relaxed));
            if case.0 - first_seed >= seeds {
                break;
            }
            let result = case.run();
            let mut soak = soak.lock().unwrap_or_else(PoisonError::into_inner);
            soak.record(case, &result);
            if let Err(failure) = result {
                println!("failed: {failure}\n  cargo xtask sim {case} --log");
            }
            if (soak.passed + soak.failed).is_multiple_of(PROGRESS_SEEDS) {
                println!("{} seeds after {} s", soak.passed + soak.failed, started.elapsed().as_secs());
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let soak = soak.into_inner().unwrap_or_else(PoisonError::into_inner);
    println!("{soak}");
    if soak.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
