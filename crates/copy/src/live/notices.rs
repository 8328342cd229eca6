//! Lines for the output of a copy, which runs for long.

use shoal_manager::Operator;
use shoal_source::time;
use std::time::{Duration, Instant};

/// A shorter trouble is not shown.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// The least time between two lines about a trouble, and the time after which the same line is repeated.
const CHANGE_TIME: Duration = Duration::from_secs(5);
const REPETITION_TIME: Duration = Duration::from_secs(60);

/// Shows the troubles of one kind, without filling the output.
pub(super) struct Troubles {
    operator: Operator,
    since: Option<Instant>,
    shown: Option<(String, Instant)>,
}

/// Prints a line with its time.
pub(super) fn tell(operator: &Operator, text: &str) {
    operator.print(&format!("{} {text}", time::show(time::now_ms())));
}

pub(super) fn warn(operator: &Operator, text: &str) {
    operator.warn(&format!("{} {text}", time::show(time::now_ms())));
}

/// Such as `0.25 s`.
pub(super) fn seconds_text(duration_ms: u64) -> String {
    format!("{}.{:02} s", duration_ms / 1000, duration_ms % 1000 / 10)
}

impl Troubles {
    pub fn new(operator: &Operator) -> Self {
        Self { operator: operator.clone(), since: None, shown: None }
    }

    /// Returns for how long there has been trouble.
    pub fn see(&mut self, text: &str) -> Duration {
        let duration = self.since.get_or_insert_with(Instant::now).elapsed();
        let is_due = |(shown, at): &(String, Instant)| {
            at.elapsed() >= if shown == text { REPETITION_TIME } else { CHANGE_TIME }
        };
        if duration >= QUIET_TIME && self.shown.as_ref().is_none_or(is_due) {
            warn(&self.operator, &format!("{}. Trying again.", text.trim_end_matches('.')));
            self.shown = Some((text.to_owned(), Instant::now()));
        }
        duration
    }

    pub fn end(&mut self) {
        if let Some((since, _)) = self.since.take().zip(self.shown.take()) {
            tell(&self.operator, &format!("The copy continues after {} seconds.", since.elapsed().as_secs()));
        }
    }
}
