//! Runs tests on Linux with the system calls that macOS gets.

use super::steps::output_of;
use serde_json::Value;
use shoal_harness::{Outcome, workspace};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The test programs that run with `portable.rs`, with the names that select their tests. No name selects all.
const TESTS: [(&str, &[&str]); 6] = [
    ("shoal_system", &[]),
    ("shoal_event_loop", &[]),
    ("shoal_transport", &[]),
    ("shoal_process", &[]),
    ("shoal_launcher", &["nodes::", "console::"]),
    (
        "end_to_end",
        &[
            "launcher::a_cluster_keeps_its_data_after_a_restart",
            "launcher::down_lets_a_stopping_node_finish_its_snapshot",
            "persistence::a_snapshot_process_is_refused_without_linux",
            "sentinel::program::scripts_are_told_about_a_failover",
        ],
    ),
];

/// Returns the number of tests in each program. Only the crates above `system` are built again.
pub fn run() -> Outcome<String> {
    let directory = workspace::target_directory()?;
    let mut cargo = workspace::cargo();
    cargo.args([
        "test",
        "--no-run",
        "--features",
        "shoal/portable,shoal/long-tests",
        "--message-format",
        "json",
    ]);
    // The other steps are using the program in the usual directory, so only the intermediate files are shared.
    cargo.env("CARGO_BUILD_BUILD_DIR", &directory).arg("--target-dir").arg(directory.join("portable"));
    let messages: Vec<Value> =
        output_of(&mut cargo)?.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let mut summary = String::new();
    for (name, selection) in TESTS {
        let built = messages.iter().find_map(|message| test_program(message, name));
        let built = built.ok_or_else(|| format!("cargo did not build the tests of {name}"))?;
        // The harness looks for `shoal` in the directory above the test program.
        let program = directory.join("portable/debug/deps").join(name);
        link(&built, &program).map_err(|error| format!("{}: {error}", program.display()))?;
        let output = output_of(Command::new(program).args(selection))?;
        let count = output
            .rsplit_once("test result: ok. ")
            .and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
        let passed: usize = count.unwrap_or(0);
        if passed < selection.len().max(1) {
            return Err(format!("{name} lacks some of the tests {selection:?}:\n{output}"));
        }
        summary += &format!("{name}: {passed} passed\n");
    }
    Ok(summary)
}

fn link(original: &Path, name: &Path) -> std::io::Result<()> {
    name.parent().map_or(Ok(()), fs::create_dir_all)?;
    let _ = fs::remove_file(name);
    fs::hard_link(original, name)
}

fn test_program(message: &Value, name: &str) -> Option<PathBuf> {
    let is_wanted = message["target"]["name"] == name && message["profile"]["test"] == true;
    message["executable"].as_str().filter(|_| is_wanted).map(PathBuf::from)
}
