//! Compares the present code with the last release (`cargo xtask diff --peer previous`).
//!
//! ```text
//!              ┌─▶ present, previous ──▶ replies and data, equal or in the list of changes
//!   commands ──┼─▶ previous ──▶ replica, snapshot, append-only file, DUMP ──▶ present
//!              └─▶ present  ──▶ replica, snapshot, append-only file, DUMP ──▶ previous
//! ```
//!
//! A listed change lets a client's write have another result. It never lets a replica or a file have other data than
//! their source. The core commands use the comparisons with Redis. The other groups have grammars.

mod changes;
mod findings;
mod groups;
mod program;
mod replies;
mod state;
mod transfer;

pub use changes::intended_reply;
pub use program::can_build_last_release;

use crate::generate::{Choice, Operation};
use crate::modules::grammar::Grammar;
use crate::{differential, exchange};
use findings::Findings;
use groups::{GROUPS, Group};
use replies::Replies;
use shoal_harness::Outcome;
use std::path::Path;
use transfer::Transfer;

pub const DEFAULT_OPERATIONS: usize = 3000;
/// The groups without a grammar, each with the groups of the generator that it draws.
const GENERATED: [(&str, &[&str]); 2] = [("core", &[]), ("script", &["script"])];
/// Connection 0 uses RESP2, and connection 1 uses RESP3.
const PROTOCOLS: usize = 2;
/// The name of the program under test.
const PRESENT: &str = "present";

pub struct Plan {
    pub seed: u64,
    /// The number of commands for each group.
    pub operations: usize,
    pub choice: Choice,
    pub keep_going: bool,
}

/// A program, with its name in reports.
#[derive(Clone, Copy)]
struct Side<'a> {
    name: &'static str,
    program: &'a str,
}

impl Plan {
    /// Prints a summary or the differences for each group. Without `release`, the peer is the last one.
    pub fn run(mut self, binary: &Path, release: Option<&str>) -> Outcome<()> {
        let names = GENERATED.iter().map(|(name, _)| *name).chain(GROUPS.iter().map(|group| group.name));
        let mut names = Vec::from_iter(names);
        if let Some(unknown) = self.choice.groups.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(format!("no such group: {unknown}. The groups are {}", names.join(", ")));
        }
        names
            .retain(|name| self.choice.groups.is_empty() || self.choice.groups.iter().any(|own| own == name));
        let previous = self.choice.peer_binary.take().map_or_else(|| program::build(release), Ok)?;
        self.choice.peer_binary = Some(previous.clone());
        let mut failed = Vec::new();
        for name in names {
            let outcome = match GROUPS.iter().find(|group| group.name == name) {
                Some(group) => self.run_grammar(group, binary, &previous),
                None => self.run_generated(name, binary),
            };
            match outcome {
                Ok(summary) => println!("{name}: {summary}"),
                Err(report) => {
                    println!("{name}: {report}\n");
                    failed.push(name);
                }
            }
        }
        if failed.is_empty() {
            return Ok(());
        }
        Err(format!(
            "the releases differ in {}. An intended change belongs in testing/diff/src/releases/changes.rs",
            failed.join(", ")
        ))
    }

    fn run_generated(&self, name: &str, binary: &Path) -> Outcome<String> {
        let groups = GENERATED.iter().filter(|(own, _)| *own == name).flat_map(|(_, groups)| *groups);
        let choice =
            Choice { groups: groups.map(|&group| group.to_owned()).collect(), ..self.choice.clone() };
        let replies = differential(self.seed, self.operations, binary, &choice, self.keep_going)?;
        let data = exchange::exchange(self.seed, self.operations, binary, &choice)?;
        Ok(format!("{replies}; {data}"))
    }

    fn run_grammar(&self, group: &'static Group, binary: &Path, previous: &Path) -> Outcome<String> {
        let [binary, previous] = [binary, previous].map(Path::to_string_lossy);
        let present = Side { name: PRESENT, program: &binary };
        let previous = Side { name: "previous", program: &previous };
        let mut grammar = Grammar::new(group.grammar, self.seed);
        let draw = |index| Operation { client: index % PROTOCOLS, words: grammar.next() };
        let operations = Vec::from_iter((0..self.operations).map(draw));
        let mut findings = Findings::new(self.keep_going);
        let accepted = Replies::start(group, present, previous)?.run_all(&operations, &mut findings)?;
        let mut writes = 0;
        for (source, receiver) in [(previous, present), (present, previous)] {
            writes += Transfer::start(group, source, receiver)?.run_all(&operations, &mut findings)?;
        }
        findings.conclude().map_err(|report| format!("seed {}\n{report}", self.seed))?;
        Ok(format!(
            "{} commands of seed {}, {writes} exchanged writes; {accepted}",
            self.operations, self.seed
        ))
    }
}
