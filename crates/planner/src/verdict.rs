//! The verdict on the health of a [`Layout`]: its state, and the findings in words.

mod words;

use crate::findings::{Level, Problem, findings};
use crate::layout::Layout;
use std::collections::BTreeSet;

/// The remarks about a layout, the worst first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub remarks: Vec<Remark>,
}

/// A finding in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remark {
    pub level: Level,
    pub text: String,
    /// What to do.
    pub advice: String,
    /// Whether nothing has failed, and the remark is only about the places of the nodes.
    pub is_about_places: bool,
}

impl Verdict {
    /// Judges a layout. A shard gets at most one remark about its promise.
    pub fn of(layout: &Layout) -> Self {
        let mut weakened = BTreeSet::new();
        let mut remarks = Vec::new();
        for finding in findings(layout) {
            let Some((text, advice)) = words::of_problem(layout, &finding.problem) else { continue };
            if !matches!(finding.problem, Problem::Promise(primary, _) if !weakened.insert(&primary.id)) {
                let is_about_places = matches!(finding.problem, Problem::WeakDomain(..));
                remarks.push(Remark { level: finding.level, text, advice, is_about_places });
            }
        }
        remarks.sort_by_key(|remark| std::cmp::Reverse(remark.level));
        Self { remarks }
    }

    /// The verdict while no member is known. `problem` says why the first address does not answer.
    pub fn of_seed(address: &str, problem: Option<&str>) -> Self {
        let (text, advice) = match problem {
            Some(cause) => (format!("{address} does not answer. {cause}."), words::remedy(cause)),
            None => (format!("{address} has not named its nodes yet."), "Wait. It may be loading its data."),
        };
        let advice = advice.to_owned();
        Self { remarks: vec![Remark { level: Level::Critical, text, advice, is_about_places: false }] }
    }

    /// The state of the whole. Notes do not count.
    pub fn state(&self) -> Level {
        let levels = self.remarks.iter().map(|remark| remark.level);
        levels.filter(|level| *level > Level::Note).max().unwrap_or(Level::Well)
    }

    /// The worst remark that makes `shoal status` exit with 1.
    pub fn fault(&self) -> Option<&Remark> {
        self.remarks.iter().find(|remark| remark.level > Level::Note && !remark.is_about_places)
    }
}
