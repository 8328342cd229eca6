//! The command `cargo xtask crash`. It kills servers under load and then checks their data.

use shoal_harness::{Outcome, process, workspace};

#[derive(clap::Args)]
pub struct Options {
    /// Number of runs on each disk
    #[arg(long, default_value_t = 100)]
    runs: u64,
    /// Seed of the first run
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The disk that the server uses
    #[arg(long, default_value = "both", value_parser = ["real", "simulated", "both"])]
    disk: String,
    /// Keep the files of failed runs
    #[arg(long)]
    keep: bool,
    /// Build without optimisation
    #[arg(long)]
    debug: bool,
}

/// Runs the seeds, then tests the faults of the disk.
pub fn run(options: Options) -> Outcome<()> {
    let Options { runs, seed, disk, keep, debug } = options;
    let mut cargo = workspace::cargo();
    cargo.args(["run", "--quiet", "--package", "shoal-crash"]).args((!debug).then_some("--release"));
    cargo.args(["--", "run", "--disk", &disk, "--runs", &runs.to_string(), "--seed", &seed.to_string()]);
    cargo.args(keep.then_some("--keep"));
    process::run(&mut cargo).map_err(|_| "runs failed; --seed S --runs 1 --keep repeats one".to_owned())
}
