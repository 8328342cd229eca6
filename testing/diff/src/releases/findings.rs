//! Collects the differences of one group. A kind of difference is shown once, with its count.

use shoal_harness::Outcome;
use std::collections::BTreeMap;

pub struct Findings {
    keep_going: bool,
    /// The count and the first example for each title.
    kinds: BTreeMap<String, (usize, String)>,
}

impl Findings {
    pub fn new(keep_going: bool) -> Self {
        Self { keep_going, kinds: BTreeMap::new() }
    }

    /// Whether a comparison continues after a difference.
    pub fn keeps_going(&self) -> bool {
        self.keep_going
    }

    pub fn has(&self, title: &str) -> bool {
        self.kinds.contains_key(title)
    }

    pub fn add(&mut self, title: String, example: String) {
        self.kinds.entry(title).or_insert((0, example)).0 += 1;
    }

    pub fn conclude(&self) -> Outcome<()> {
        let shown = |(title, (count, example)): (&String, &(usize, String))| {
            format!("--- {title} ({count})\n{example}")
        };
        if self.kinds.is_empty() {
            Ok(())
        } else {
            Err(Vec::from_iter(self.kinds.iter().map(shown)).join("\n"))
        }
    }
}
