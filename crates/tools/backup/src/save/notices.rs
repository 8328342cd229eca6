//! The messages of a backup. Each fault is reported once, and not at each retry.

use super::prober::Now;
use shoal_manager::Operator;
use shoal_source::{Error, ErrorKind, time};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Notices {
    operator: Operator,
    now: Now,
    open: BTreeMap<String, Notice>,
    remarked: BTreeSet<&'static str>,
}

/// The fault of one subject. Its times are steady times.
struct Notice {
    since_ms: u64,
    last: Error,
    /// The first time at which the credentials were refused.
    refused_since_ms: Option<u64>,
}

impl Notices {
    pub fn new(operator: Operator, now: Now) -> Self {
        Self { operator, now, ..Self::default() }
    }

    pub fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    /// Prints a line that begins with the present time.
    pub fn print(&self, text: &str) {
        self.operator.print(&format!("{} {text}", time::show(self.now.wall_ms)));
    }

    /// Shows a warning that begins with the present time.
    pub fn warn(&self, text: &str) {
        self.operator.warn(&format!("{} {text}", time::show(self.now.wall_ms)));
    }

    pub fn begin(&mut self, subject: &str, error: &Error) {
        let known = self.open.remove(subject);
        if known.as_ref().is_none_or(|known| known.last != *error) {
            self.warn(&error.to_string());
        }
        let now_ms = self.now.steady_ms;
        let since_ms = known.as_ref().map_or(now_ms, |known| known.since_ms);
        let refused_since_ms = known
            .and_then(|known| known.refused_since_ms)
            .or((error.kind == ErrorKind::Access).then_some(now_ms));
        self.open.insert(subject.to_owned(), Notice { since_ms, last: error.clone(), refused_since_ms });
    }

    pub fn has(&self, subject: &str) -> bool {
        self.open.contains_key(subject)
    }

    /// Returns whether the subject had a fault.
    pub fn end(&mut self, subject: &str) -> bool {
        self.open.remove(subject).is_some()
    }

    pub fn set(&mut self, subject: &str, error: Option<&Error>) {
        match error {
            Some(error) => self.begin(subject, error),
            None => _ = self.end(subject),
        }
    }

    /// Tells a fact that is not a fault.
    pub fn remark(&mut self, subject: &'static str, text: &str) {
        if self.remarked.insert(subject) {
            self.operator.warn(text);
        }
    }

    pub fn count(&self) -> usize {
        self.open.len()
    }

    /// Ends the faults of servers that are not needed any more. Only their subjects have a colon.
    pub fn keep_servers(&mut self, is_needed: impl Fn(&str) -> bool) {
        self.open.retain(|subject, _| !subject.contains(':') || is_needed(subject));
    }

    /// The oldest open fault. Wrong clocks are left out, because they are never the reason for a failure.
    pub fn oldest(&self) -> Option<&Error> {
        let faults = self.open.iter().filter(|(subject, _)| *subject != "clocks").map(|(_, notice)| notice);
        faults.min_by_key(|notice| notice.since_ms).map(|notice| &notice.last)
    }

    /// A refusal of the credentials that has lasted this long, and stops the saving.
    /// A missing permission to delete does not.
    pub fn lasting_refusal(&self, limit_ms: u64) -> Option<&Error> {
        let vital = self.open.iter().filter(|(subject, _)| {
            subject.contains(':') || ["survey", "storage"].contains(&subject.as_str())
        });
        let is_long_ago = |since_ms: u64| self.now.steady_ms.saturating_sub(since_ms) >= limit_ms;
        let lasting = vital.filter(|(_, notice)| notice.refused_since_ms.is_some_and(is_long_ago));
        lasting.map(|(_, notice)| &notice.last).find(|error| error.kind == ErrorKind::Access)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_present_refusal_that_stops_the_saving_lasts() {
        let notices = &mut Notices::default();
        let refusal = Error::of_reply("WRONGPASS");
        notices.begin("cleaning", &refusal);
        notices.begin("h:1", &refusal);
        notices.begin("h:1", &Error::of_reply("LOADING"));
        assert_eq!(notices.lasting_refusal(0), None);
        notices.begin("h:1", &refusal);
        assert_eq!([0, 1].map(|limit_ms| notices.lasting_refusal(limit_ms)), [Some(&refusal), None]);
    }
}
