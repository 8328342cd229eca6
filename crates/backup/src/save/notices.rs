//! Tells each fault once, and not at each retry.

use shoal_manager::Operator;
use shoal_source::{Error, ErrorKind, time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

#[derive(Default)]
pub(super) struct Notices {
    operator: Operator,
    open: BTreeMap<String, Notice>,
    remarked: BTreeSet<&'static str>,
}

/// The fault of one subject.
struct Notice {
    since: Instant,
    last: Error,
    /// The first time at which the credentials were refused.
    refused_since: Option<Instant>,
}

impl Notices {
    pub fn new(operator: Operator) -> Self {
        Self { operator, ..Self::default() }
    }

    pub fn begin(&mut self, subject: &str, error: &Error) {
        let known = self.open.remove(subject);
        if known.as_ref().is_none_or(|known| known.last != *error) {
            self.operator.warn(&format!("{} {error}", time::show(time::now_ms())));
        }
        let (since, refused_since) =
            known.map_or((Instant::now(), None), |known| (known.since, known.refused_since));
        let refused_since = refused_since.or((error.kind == ErrorKind::Access).then(Instant::now));
        self.open.insert(subject.to_owned(), Notice { since, last: error.clone(), refused_since });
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

    /// A wrong clock is never the reason of a failure.
    pub fn oldest(&self) -> Option<&Error> {
        let faults = self.open.iter().filter(|(subject, _)| *subject != "clocks").map(|(_, notice)| notice);
        faults.min_by_key(|notice| notice.since).map(|notice| &notice.last)
    }

    /// A refusal of the credentials that has lasted this long, and stops the saving. A missing right to delete does not.
    pub fn lasting_refusal(&self, limit: Duration) -> Option<&Error> {
        let vital = self
            .open
            .iter()
            .filter(|(subject, _)| subject.contains(':') || ["survey", "target"].contains(&subject.as_str()));
        let lasting =
            vital.filter(|(_, notice)| notice.refused_since.is_some_and(|since| since.elapsed() >= limit));
        lasting.map(|(_, notice)| &notice.last).find(|error| error.kind == ErrorKind::Access)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_present_refusal_that_stops_the_saving_lasts() {
        let (notices, refusal) = (&mut Notices::default(), Error::of_reply("WRONGPASS"));
        notices.begin("cleaning", &refusal);
        notices.begin("h:1", &refusal);
        notices.begin("h:1", &Error::of_reply("LOADING"));
        assert_eq!(notices.lasting_refusal(Duration::ZERO), None);
        notices.begin("h:1", &refusal);
        assert_eq!(
            [Duration::ZERO, Duration::MAX].map(|limit| notices.lasting_refusal(limit)),
            [Some(&refusal), None]
        );
    }
}
