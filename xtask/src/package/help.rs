//! The programs in the binary, as `--help` shows them.

use super::Architecture;
use shoal_harness::Outcome;
use shoal_harness::process::{caught, output};
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(10);

/// A program of the binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// The first argument that selects it. Empty for the binary itself.
    pub name: String,
    pub summary: String,
    /// The text of `--help`.
    pub help: String,
}

impl Program {
    /// The name of its man page.
    pub fn page(&self) -> String {
        if self.name.is_empty() { "shoal".to_owned() } else { format!("shoal-{}", self.name) }
    }
}

/// Asks the binary for its programs.
pub fn programs(binary: &Path, architecture: Architecture) -> Outcome<Vec<Program>> {
    let own = help(binary, architecture, &[])?;
    let mut programs = list(&own);
    if programs.is_empty() {
        return Err(format!("shoal --help lists no programs: {own}"));
    }
    for program in &mut programs {
        program.help = help(binary, architecture, &[&program.name])?;
    }
    let summary = "a Redis-compatible, clustered, highly available in-memory store".to_owned();
    programs.insert(0, Program { name: String::new(), summary, help: own });
    Ok(programs)
}

/// Asks the binary for its completions.
pub fn completions(binary: &Path, architecture: Architecture, shell: &str) -> Outcome<String> {
    output(architecture.command(binary).args(["completions", shell]))
}

fn help(binary: &Path, architecture: Architecture, words: &[&str]) -> Outcome<String> {
    let mut command = architecture.command(binary);
    let finished = caught(command.args(words).arg("--help"), LIMIT)?;
    let binary = binary.to_string_lossy();
    let text = finished.output.replace(&*binary, "shoal");
    if text.trim().is_empty() { Err(format!("{} --help says nothing", words.join(" "))) } else { Ok(text) }
}

/// The programs in the help of the binary. Each has a line with two spaces at its beginning.
fn list(help: &str) -> Vec<Program> {
    let lines = help.lines().filter_map(|line| line.strip_prefix("  ")).filter(|line| !line.starts_with(' '));
    let program = |line: &str| {
        let (name, summary) = line.split_once(' ')?;
        let is_name = name.chars().all(|part| part.is_ascii_lowercase() || part == '-');
        let summary = summary.split(" (also ").next().unwrap_or_default().trim();
        is_name.then(|| Program { name: name.to_owned(), summary: summary.to_owned(), help: String::new() })
    };
    lines.filter_map(program).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found() {
        let help = "Shoal.\n\nUsage: shoal PROGRAM\n\n  server         the server (also redis-server)\n  up             starts it\n";
        let names: Vec<_> = list(help).into_iter().map(|program| (program.name, program.summary)).collect();
        let expected = [("server", "the server"), ("up", "starts it")];
        assert_eq!(names, expected.map(|(name, summary)| (name.to_owned(), summary.to_owned())));
    }
}
