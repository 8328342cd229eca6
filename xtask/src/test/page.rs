//! Checks the JavaScript of the console: its format with Prettier, and its JSDoc types with TypeScript.
//!
//! The lock file of the crate pins both tools. They are installed below the build directory.

use shoal_harness::process::caught;
use shoal_harness::{Outcome, workspace};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const CRATE: &str = "crates/tools/console";
const PACKAGE_FILES: [&str; 2] = ["package.json", "package-lock.json"];
const LIMIT: Duration = Duration::from_secs(600);

/// Checks all scripts of the page.
///
/// # Errors
/// The tools cannot be installed, or have found something.
pub fn check() -> Outcome<String> {
    let (source, installed) = (workspace::root().join(CRATE), workspace::target_directory()?.join("page"));
    install(&source, &installed)?;
    let tool = |name: &str| installed.join("node_modules/.bin").join(name);
    let (prettier, scripts) = (tool("prettier"), "page/*.{js,ts}");
    run(Command::new(&prettier).args(["--check", scripts]), &source).map_err(|error| {
        format!("{error}To correct the format, run in {CRATE}: {} --write '{scripts}'", prettier.display())
    })?;
    run(Command::new(tool("tsc")).args(["--project", "."]), &source)?;
    Ok(String::new())
}

fn install(source: &Path, directory: &Path) -> Outcome<()> {
    let failed = |error: std::io::Error| format!("{}: {error}", directory.display());
    fs::create_dir_all(directory).map_err(failed)?;
    for name in PACKAGE_FILES {
        fs::copy(source.join(name), directory.join(name)).map_err(failed)?;
    }
    let mut npm = Command::new("npm");
    npm.args(["ci", "--include=dev", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"]);
    run(npm.env("npm_config_cache", directory.join("downloads")), directory)
}

fn run(command: &mut Command, directory: &Path) -> Outcome<()> {
    let finished = caught(command.current_dir(directory), LIMIT)?;
    if finished.success { Ok(()) } else { Err(finished.output) }
}
