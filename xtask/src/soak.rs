//! The command `cargo xtask soak`. It runs all simulations with seeds that no test uses, at low priority.
//!
//! `cargo xtask sim --operator` is left out, because its real processes would miss their time limits at low priority.

use shoal_harness::{Outcome, process, workspace};
use std::ops::Range;
use std::process::Command;

/// The tests use seeds below this range.
const FIRST_SEEDS: Range<u64> = 1_000_000..1_000_000_000_000;

/// The options of cargo that select the program for all other simulations.
const SIMULATOR: [&str; 7] =
    ["--quiet", "--profile", "soak", "--package", "shoal-simulator", "--example", "soak"];

/// The simulations that are tests of their crates, because they need private parts.
const CRATE_SIMULATIONS: [CrateSimulation; 3] = [
    CrateSimulation { test: "io_threads::simulation", variable: "SHOAL_SEEDS", seeds_per_minute: 10 },
    CrateSimulation { test: "save::simulation", variable: "SHOAL_BACKUP_SEEDS", seeds_per_minute: 1 },
    CrateSimulation { test: "merge::simulation", variable: "SHOAL_COPY_SEEDS", seeds_per_minute: 10 },
];

#[derive(clap::Args)]
pub struct Options {
    /// The time for the seeds of the simulator. Builds and the simulations of single crates add a little
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=525_600))]
    minutes: u64,
    /// End earlier, after this number of seeds of the simulator
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// The first seed, to repeat or continue a run. By default, it is random
    #[arg(long, value_name = "SEED", value_parser = clap::value_parser!(u64).range(..FIRST_SEEDS.end))]
    first_seed: Option<u64>,
}

struct CrateSimulation {
    /// The module of its test.
    test: &'static str,
    /// The environment variable with its seeds.
    variable: &'static str,
    seeds_per_minute: u64,
}

pub fn run(options: Options) -> Outcome<()> {
    let first_seed = options.first_seed.unwrap_or_else(|| fastrand::u64(FIRST_SEEDS));
    println!("The first seed is {first_seed}.");
    // A failed build must not count as a failed seed.
    process::run(cargo_at_low_priority().args(["test", "--quiet", "--lib", "--no-run"]))?;
    process::run(cargo_at_low_priority().arg("build").args(SIMULATOR))?;
    let mut has_failed = false;
    for simulation in CRATE_SIMULATIONS {
        has_failed |=
            !simulation.passes(first_seed..first_seed + options.minutes * simulation.seeds_per_minute)?;
    }
    let mut cargo = cargo_at_low_priority();
    cargo.arg("run").args(SIMULATOR).arg("--");
    cargo.args(
        [first_seed, options.seeds.unwrap_or(u64::MAX), options.minutes * 60]
            .map(|number| number.to_string()),
    );
    has_failed |= process::run(&mut cargo).is_err();
    if has_failed { Err("seeds have failed; the commands above repeat them".to_owned()) } else { Ok(()) }
}

impl CrateSimulation {
    /// Prints the result. The test names the seed of a failure.
    fn passes(&self, seeds: Range<u64>) -> Outcome<bool> {
        let Self { test, variable, .. } = self;
        // The same packages as in a plain `cargo test` need no second build.
        let arguments = ["test", "--quiet", "--lib", test, "--", "--include-ignored"];
        let mut cargo = cargo_at_low_priority();
        cargo.args(arguments).env(variable, format!("{seeds:?}"));
        let output = cargo.output().map_err(|error| format!("cargo: {error}"))?;
        if output.status.success() {
            println!("{test}: {} seeds passed", seeds.end - seeds.start);
        } else {
            println!(
                "{}{}",
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr)
            );
            println!("failed: {test}\n  {variable}={seeds:?} cargo {}", arguments.join(" "));
        }
        Ok(output.status.success())
    }
}

fn cargo_at_low_priority() -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(workspace::cargo().get_program()).current_dir(workspace::root());
    command
}
