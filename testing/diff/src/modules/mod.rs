//! Compares the built-in modules with the real ones (`cargo xtask diff --module PATH`).
//!
//! ```text
//!   Grammar ──command──▶ Servers ──replies, values, events──▶ Case ──▶ rules ──different──▶ shrink
//!                           └──with --exchange──▶ Carriers
//! ```
//!
//! The values of a command's keys are compared right after it, so a rule sees the command that has caused a
//! difference. If a rule accepts different values, these keys are made equal again.

mod carriers;
mod case;
pub mod grammar;
mod json;
mod rules;
mod series;
mod servers;
mod sketches;
pub mod values;

use crate::compare::is_named;
use crate::generate::{Choice, Operation, Reference};
use crate::pair::Problem;
use crate::shrink::shrink_with;
use carriers::Carriers;
use grammar::{FAMILIES, Family, Grammar};
use servers::Servers;
use shoal_harness::Outcome;
use std::path::{Path, PathBuf};

pub struct Plan<'a> {
    pub seed: u64,
    /// The number of commands for each family.
    pub operations: usize,
    pub choice: &'a Choice,
    pub exchange: bool,
    pub keep_going: bool,
}

/// The programs with their first arguments: Shoal, and Redis with the modules.
type Programs<'a> = [Vec<&'a str>; 2];

impl Plan<'_> {
    /// Returns a summary with one line for each family, or an error with the shortest failing sequence.
    pub fn run(&self, binary: &Path, modules: &[PathBuf]) -> Outcome<String> {
        let is_unknown = |name: &&String| FAMILIES.iter().all(|family| family.name != *name);
        if let Some(name) = self.choice.groups.iter().find(is_unknown) {
            return Err(format!("no such group of modules: {name}"));
        }
        let absolute = |path: &PathBuf| match path.canonicalize() {
            Ok(path) => Ok(path.to_string_lossy().into_owned()),
            Err(error) => Err(format!("{}: {error}", path.display())),
        };
        let modules: Vec<String> = modules.iter().map(absolute).collect::<Outcome<_>>()?;
        let binary = binary.to_string_lossy();
        let peer = Choice { peer: Reference::Redis8, ..self.choice.clone() }
            .peer_program()?
            .to_string_lossy()
            .into_owned();
        let slice_size = self.choice.slice_size();
        let programs = [
            vec![&binary, "server", "--replicas-have-modules", "yes", "--reply-slice-size", &slice_size],
            [&*peer, "--crash-log-enabled", "no"]
                .into_iter()
                .chain(modules.iter().flat_map(|path| ["--loadmodule", path]))
                .collect(),
        ];
        let groups = &self.choice.groups;
        let is_chosen = |family: &&Family| groups.is_empty() || groups.iter().any(|name| name == family.name);
        let lines = FAMILIES.iter().filter(is_chosen).map(|family| {
            let summary = self.run_family(family, &programs);
            summary
                .map(|text| format!("{}: {text}", family.name))
                .map_err(|text| format!("{}: {text}", family.name))
        });
        Ok(lines.collect::<Outcome<Vec<_>>>()?.join("\n"))
    }

    fn run_family(&self, family: &Family, programs: &Programs<'_>) -> Outcome<String> {
        let Self { seed, operations, .. } = *self;
        let mut servers = Servers::start(programs, self.exchange)?;
        if !servers.has_command(family.command) {
            let text = format!("no module has {}", family.command);
            return if self.choice.groups.is_empty() {
                Ok(format!("skipped, because {text}"))
            } else {
                Err(text)
            };
        }
        let mut carriers =
            self.exchange.then(|| Carriers::start(programs, &mut servers.peers)).transpose()?;
        let mut grammar = Grammar::new(family.grammar, seed);
        let mut history = Vec::new();
        let mut failures = 0;
        for index in 1..=operations {
            let words = grammar.next();
            let is_left_out = self.choice.without.iter().any(|name| is_named(&words, name));
            if is_left_out || self.exchange && carriers::can_stop_replica(&words) {
                continue;
            }
            let operation = Operation { client: index % servers::PROTOCOLS, words };
            let outcome = servers.run(&operation, carriers.as_mut());
            history.push(operation);
            if let Err(problem) = outcome {
                let Problem::Different(text) = problem else { return Err(problem.to_string()) };
                let shortest = shrink_with(&history, |operations| servers.replay(operations))?;
                let report = format!("seed {seed}, command {index}:\n{}", shortest.unwrap_or(text));
                if !self.keep_going {
                    return Err(report);
                }
                println!("{report}\n");
                failures += 1;
                servers.reset()?;
                history.clear();
            }
            if let Some(carriers) = &mut carriers {
                let compared = carriers.after_command(&mut servers.peers, index == operations);
                compared.map_err(|text| format!("seed {seed}, after command {index}: {text}"))?;
            }
        }
        if failures > 0 {
            return Err(format!("{failures} differences"));
        }
        let carried = carriers.map(|carriers| carriers.summary()).unwrap_or_default();
        Ok(format!("{operations} commands of seed {seed}, {}{carried}", servers.tally.summary()?))
    }
}
