//! Tells each fault once, and not at each retry.

use crate::{time, warn};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

#[derive(Default)]
pub(super) struct Notices {
    /// The last text of each subject that has a fault.
    open: BTreeMap<String, (Instant, String)>,
    remarked: BTreeSet<&'static str>,
}

impl Notices {
    pub fn begin(&mut self, subject: &str, text: &str) {
        let (_, known) =
            self.open.entry(subject.to_owned()).or_insert_with(|| (Instant::now(), String::new()));
        if std::mem::replace(known, text.to_owned()) != text {
            warn(&format!("{} {text}", time::show(time::now_ms())));
        }
    }

    pub fn has(&self, subject: &str) -> bool {
        self.open.contains_key(subject)
    }

    /// Returns whether the subject had a fault.
    pub fn end(&mut self, subject: &str) -> bool {
        self.open.remove(subject).is_some()
    }

    pub fn set(&mut self, subject: &str, text: Option<&str>) {
        match text {
            Some(text) => self.begin(subject, text),
            None => _ = self.end(subject),
        }
    }

    /// Tells a fact that is not a fault.
    pub fn remark(&mut self, subject: &'static str, text: &str) {
        if self.remarked.insert(subject) {
            warn(text);
        }
    }

    pub fn count(&self) -> usize {
        self.open.len()
    }

    /// Ends the faults of servers that are not needed any more. Only their subjects have a colon.
    pub fn keep_servers(&mut self, is_needed: impl Fn(&str) -> bool) {
        self.open.retain(|subject, _| !subject.contains(':') || is_needed(subject));
    }

    pub fn oldest(&self) -> Option<&str> {
        self.open.values().min_by_key(|(since, _)| *since).map(|(_, text)| text.as_str())
    }
}
