//! Crash tests on the real disk and on a simulated disk, and tests with disk faults. `cargo xtask crash` runs more of them.

mod nodes_file;

use shoal_crash::faults::SCENARIOS;
use shoal_crash::run::{DiskKind, Settings, run};

const RUNS: u64 = 10;

fn settings() -> Settings {
    Settings::new(shoal_harness::workspace::own_program("shoal-crash"))
}

/// Most of a run is a load of a given duration, so two run side by side.
fn run_seeds(disk: DiskKind) {
    std::thread::scope(|scope| {
        for first in [1, 2] {
            scope.spawn(move || (first..=RUNS).step_by(2).for_each(|seed| run_seed(disk, seed)));
        }
    });
}

fn run_seed(disk: DiskKind, seed: u64) {
    if let Err(error) = run(seed, disk, &settings()) {
        panic!("cargo xtask crash --runs 1 --seed {seed} --disk {disk}\n{error}");
    }
}

#[test]
fn a_killed_server_keeps_acknowledged_writes() {
    run_seeds(DiskKind::Real);
}

#[test]
fn a_power_cut_removes_only_unsynced_data() {
    run_seeds(DiskKind::Simulated);
}

#[test]
fn disk_faults_are_handled_as_documented() {
    for (name, scenario) in SCENARIOS {
        if let Err(error) = scenario(&settings()) {
            panic!("{name}: {error}");
        }
    }
}
