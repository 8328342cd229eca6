//! Checks the dependencies with cargo-deny: their licences, their origins and their known faults.

use shoal_harness::process::{caught, output, run};
use shoal_harness::{Outcome, conda, workspace};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

pub const DENY: conda::Package = conda::Package { name: "cargo-deny", version: "0.19.0" };
const LIMIT: Duration = Duration::from_secs(300);
/// The advisories that are used when the present ones cannot be fetched. See the README beside them.
const SAVED: &str = "xtask/advisories";
const SAVED_ON: &str = "2025-02-24";
/// The name that cargo-deny gives to its copy of the database. It contains a hash of the address.
const COPY: &str = "advisory-db-3157b0e258782691";

/// Checks everything.
///
/// # Errors
/// What cargo-deny has found.
pub fn check() -> Outcome<String> {
    let program = DENY.program()?;
    deny(&program, &["check", "licenses", "bans", "sources"])?;
    let Err(error) = deny(&program, &["check", "advisories"]) else { return Ok(String::new()) };
    if !error.contains("failed to fetch advisory database") {
        return Err(error);
    }
    let config = use_saved_advisories()?;
    let words = ["--offline", "check", "--config", &config, "--disable-fetch", "advisories"];
    deny(&program, &words)?;
    Ok(format!("with the advisories of {SAVED_ON}, because the present ones cannot be fetched"))
}

fn deny(program: &Path, words: &[&str]) -> Outcome<()> {
    let finished = caught(Command::new(program).args(words).current_dir(workspace::root()), LIMIT)?;
    if finished.success { Ok(()) } else { Err(finished.output) }
}

/// Prepares the saved advisories in the form that cargo-deny expects. Returns the path of its configuration.
fn use_saved_advisories() -> Outcome<String> {
    let failed = |error: std::io::Error| format!("the saved advisories: {error}");
    let directory = workspace::target_directory()?.join("advisories");
    let copy = directory.join(COPY);
    let _ = std::fs::remove_dir_all(&directory);
    std::fs::create_dir_all(&copy).map_err(failed)?;
    run(Command::new("cp").arg("-r").arg(workspace::root().join(SAVED).join("crates")).arg(&copy))?;
    let identity =
        ["-c", "user.name=tests", "-c", "user.email=tests@localhost", "-c", "commit.gpgsign=false"];
    for words in [&["init", "--quiet"][..], &["add", "."], &["commit", "--quiet", "--message", "Copy"]] {
        output(Command::new("git").current_dir(&copy).args(identity).args(words))?;
    }
    let rules = workspace::text("deny.toml")?.unwrap_or_default();
    let path = directory.join("deny.toml");
    let advisories = format!("[advisories]\ndb-path = {directory:?}\nmaximum-db-staleness = \"P100Y\"\n");
    std::fs::write(&path, format!("{rules}\n{advisories}")).map_err(failed)?;
    Ok(path.to_string_lossy().into_owned())
}
