//! Builds the programs of all tests, and runs the tests that `cargo test` ignores.

use serde_json::Value;
use shoal_harness::{Outcome, process, workspace};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The number of ignored tests that run at a time. They share the machine with the other steps.
const THREADS: &str = "8";

#[derive(Default)]
pub struct Programs {
    tests: Vec<TestProgram>,
    /// The program `shoal`, as the tests use it.
    pub shoal: PathBuf,
}

struct TestProgram {
    name: String,
    path: PathBuf,
    /// The directory of the package, which is the working directory under cargo.
    directory: PathBuf,
}

impl Programs {
    /// Builds all tests, and with them the program `shoal`.
    pub fn build() -> Outcome<Self> {
        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--no-run", "--message-format", "json-render-diagnostics"]);
        let text = process::output(cargo.stdin(Stdio::null()))?;
        let messages: Vec<Value> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let mut paths =
            messages.iter().filter_map(|message| message.get("executable")?.as_str().map(PathBuf::from));
        let shoal =
            paths.find(|path| path.ends_with("shoal")).ok_or("cargo did not build the program shoal")?;
        Ok(Self { tests: messages.iter().filter_map(test_program).collect(), shoal })
    }

    /// Runs the ignored tests that these arguments select. Returns the number of tests in each program.
    pub fn run_ignored(&self, words: &[&str], limit: Duration) -> Outcome<String> {
        let (mut summary, mut failures) = (String::new(), String::new());
        for program in &self.tests {
            let mut command = Command::new(&program.path);
            command
                .args(["--ignored", "--test-threads", THREADS])
                .args(words)
                .current_dir(&program.directory);
            let finished = process::caught(&mut command, limit)?;
            match result(&finished.output) {
                _ if !finished.success => failures += &format!("{}:\n{}", program.name, finished.output),
                Some(line) if line.contains(" 0 passed") => {}
                line => summary += &format!("{}: {}\n", program.name, line.unwrap_or("no result")),
            }
        }
        match (failures.is_empty(), summary.is_empty()) {
            (true, false) => Ok(summary),
            (true, true) => Err(format!("no test matches {words:?}")),
            (false, _) => Err(failures),
        }
    }
}

/// Returns the test program that a message of cargo describes, if there is one.
fn test_program(message: &Value) -> Option<TestProgram> {
    let text = |pointer: &str| message.pointer(pointer)?.as_str();
    message.pointer("/profile/test")?.as_bool()?.then_some(TestProgram {
        name: text("/target/name")?.to_owned(),
        path: text("/executable")?.into(),
        directory: Path::new(text("/manifest_path")?).parent()?.to_owned(),
    })
}

/// The closing line of a test program.
fn result(output: &str) -> Option<&str> {
    output.lines().rev().find_map(|line| line.strip_prefix("test result: "))
}
