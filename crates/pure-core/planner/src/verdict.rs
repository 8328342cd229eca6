//! The verdict on the health of a [`Layout`]: its state, and the findings in words.
//!
//! Both forms of `shoal status`, `--cluster check`, the console and `/ready` print this verdict.
//! A tool adds a remark only for a fact that the nodes cannot know, such as the end of `shoal up`.
//!
//! Advice follows from a fact, and never from a guess:
//!
//! | fact | file |
//! |---|---|
//! | the error that the observer has got | `absence.rs` |
//! | the error that a node reports about itself | `reported.rs`, with `remedies.rs` |
//! | the goal of a cluster that heals itself | `healing.rs` |
//! | a figure or a state in INFO | `words.rs` |

mod absence;
mod healing;
mod losses;
mod readiness;
mod remedies;
mod reported;
mod start;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_of_causes;
#[cfg(test)]
mod tests_of_reasons;
mod words;

pub(crate) use absence::remedy;
pub use losses::unresolved_losses;
pub use readiness::Readiness;
pub use start::Start;

use crate::findings::{Finding, Level, Problem, domains, findings};
use crate::layout::Layout;
use crate::text::printable;
use crate::versions::Versions;
use std::collections::BTreeSet;
use std::fmt;

/// The remarks about a layout, the worst first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub remarks: Vec<Remark>,
}

/// A finding in words. Its texts have no hidden characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remark {
    pub level: Level,
    pub text: String,
    /// What to do.
    pub advice: String,
    pub topic: Topic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Nodes,
    /// The cluster has not reached its goal.
    Goal,
    /// Nothing has failed, but the cluster could not lose a machine or zone.
    Domains,
    /// Nothing has failed, but `shoal copy` has closed the nodes for writes.
    Closed,
    /// A loss of data is unresolved. It needs a person, but no program must wait for its end.
    Loss,
}

impl Verdict {
    /// Judges a layout. A shard gets at most one remark about its promise.
    /// One calm remark replaces the findings that a [`Start`] explains.
    pub fn of(layout: &Layout) -> Self {
        let mut weakened = BTreeSet::new();
        let mut verdict = Self::default();
        let findings = findings(layout);
        let start = Start::of(layout, &findings);
        verdict.remarks.extend(start.remark(&findings));
        for finding in findings.iter().filter(|finding| !start.explains(finding)) {
            let Some(remark) = Remark::of(layout, finding) else { continue };
            if !matches!(finding.problem, Problem::Promise(primary, _) if !weakened.insert(&primary.id)) {
                verdict.add(remark);
            }
        }
        unresolved_losses(layout).for_each(|(node, loss)| verdict.add(losses::remark(layout, node, loss)));
        verdict
    }

    /// The verdict while no member is known. `problem` says why the first address does not answer.
    pub fn of_seed(address: &str, problem: Option<&crate::Silence>) -> Self {
        let (text, advice) = match problem {
            Some(cause) => (absence::failure(address, cause), absence::remedy(cause)),
            None => (format!("{address} has not named its nodes yet."), "Wait, and repeat `shoal status`."),
        };
        Self { remarks: vec![Remark::new(Level::Critical, &text, advice)] }
    }

    /// Adds a remark behind those that are at least as bad.
    pub fn add(&mut self, remark: Remark) {
        let position = self.remarks.partition_point(|other| other.level >= remark.level);
        self.remarks.insert(position, remark);
    }

    /// The state of the whole. Notes do not count.
    pub fn state(&self) -> Level {
        let levels = self.remarks.iter().map(|remark| remark.level);
        levels.filter(|level| *level > Level::Note).max().unwrap_or(Level::Well)
    }

    /// The worst remark about a fault of the nodes. A start waits until there is none.
    pub fn fault(&self) -> Option<&Remark> {
        let is_of_nodes = |remark: &Remark| !matches!(remark.topic, Topic::Domains | Topic::Loss);
        self.remarks.iter().find(|remark| remark.level > Level::Note && is_of_nodes(remark))
    }

    /// The remarks about unresolved losses.
    pub fn losses(&self) -> impl Iterator<Item = &Remark> {
        self.remarks.iter().filter(|remark| remark.topic == Topic::Loss)
    }

    /// The remark that makes `shoal status` exit with 1: a fault, or else an unresolved loss.
    pub fn alarm(&self) -> Option<&Remark> {
        self.fault().or_else(|| self.losses().next())
    }

    /// The verdict in one sentence.
    pub fn headline(&self) -> &'static str {
        let has =
            |topic| self.remarks.iter().any(|remark| remark.level > Level::Starting && remark.topic == topic);
        if has(Topic::Nodes) || has(Topic::Closed) || self.state() == Level::Critical {
            "Not all is well."
        } else if self.remarks.iter().any(|remark| remark.level == Level::Starting) {
            "A start or restart is in progress."
        } else if has(Topic::Loss) {
            "All nodes work, but a loss of data is unresolved."
        } else if has(Topic::Goal) {
            "All nodes work, but the cluster has not reached its desired size."
        } else if has(Topic::Domains) {
            "All nodes work, but they are not spread well."
        } else if self.is_all_well() {
            "All is well."
        } else {
            "All nodes work, but clients cannot write."
        }
    }

    /// Whether each shard takes writes, each replica follows its primary, and no loss is unresolved.
    pub fn is_all_well(&self) -> bool {
        self.state() == Level::Well && self.remarks.iter().all(|remark| remark.topic != Topic::Closed)
    }

    /// Whether a start or restart is all that keeps the nodes from being well.
    pub fn is_starting(&self) -> bool {
        self.fault().is_some_and(|worst| worst.level == Level::Starting)
    }
}

impl Remark {
    /// Creates a remark about nodes.
    pub fn new(level: Level, text: &str, advice: &str) -> Self {
        Self { level, text: printable(text), advice: printable(advice), topic: Topic::Nodes }
    }

    /// Creates the calm remark about a start or a restart.
    pub fn of_start(text: &str) -> Self {
        Self::new(Level::Starting, text, "Wait, and repeat `shoal status`.")
    }

    /// Puts a finding into words. `None` for one that passes in a moment, or that another one implies.
    pub fn of(layout: &Layout, finding: &Finding<'_>) -> Option<Self> {
        let (text, advice) = words::of_problem(layout, &finding.problem)?;
        let topic = match finding.problem {
            Problem::WeakDomain(..) => Topic::Domains,
            Problem::GoalAhead(_) => Topic::Goal,
            Problem::Closed(_) => Topic::Closed,
            _ => Topic::Nodes,
        };
        Some(Self { topic, ..Self::new(finding.level, &text, &advice) })
    }
}

/// Two lines, each with its end.
impl fmt::Display for Remark {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}: {}\n  {}", self.level.name(), self.text, self.advice)
    }
}

/// The lines about the name, the goal, the machines and zones that the cluster can lose, and mixed versions.
pub fn outlook(layout: &Layout) -> String {
    let name = layout.name().map(|name| format!("Cluster: {name}"));
    let lines =
        name.into_iter().chain(layout.goal().map(ToString::to_string)).chain(domains::answers(layout));
    lines.chain(Versions::of(layout).lines()).map(|line| printable(&line) + "\n").collect()
}
