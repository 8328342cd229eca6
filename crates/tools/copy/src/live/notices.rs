//! Lines for the output of a copy, which runs for long.

use shoal_copy_control::Fault;
use shoal_manager::Operator;
use shoal_routing::FailureSeries;
use shoal_source::time;
use std::time::Duration;

/// A failure that ends within this time is not shown.
const QUIET_MS: u64 = 1000;
/// The least time between two lines about a trouble, and the time after which the same line is repeated.
const CHANGE_MS: u64 = 5000;
const REPETITION_MS: u64 = 60_000;

/// Limits the failures of one kind of work in time, and shows them without filling the output.
pub(super) struct Troubles {
    operator: Operator,
    failures: FailureSeries,
    /// The last line, and its uptime.
    shown: Option<(String, u64)>,
}

/// Prints a line with its time.
pub(super) fn tell(operator: &Operator, text: &str) {
    operator.print(&format!("{} {text}", time::show(time::now_ms())));
}

pub(super) fn warn(operator: &Operator, text: &str) {
    operator.warn(&format!("{} {text}", time::show(time::now_ms())));
}

/// Formats a duration, for example as `0.25 s`.
pub(super) fn seconds_text(duration_ms: u64) -> String {
    format!("{}.{:02} s", duration_ms / 1000, duration_ms % 1000 / 10)
}

impl Troubles {
    pub fn new(operator: &Operator) -> Self {
        Self { operator: operator.clone(), failures: FailureSeries::default(), shown: None }
    }

    /// Returns whether the work must be repeated. `limit` is the time for which a passing fault may last.
    pub fn see(&mut self, text: &str, fault: Fault, limit: Option<Duration>) -> bool {
        let now_ms = time::uptime_ms();
        let Some(limit_ms) = fault.retry_limit_ms(limit.map(time::duration_ms)) else { return false };
        if !self.failures.see_failure(now_ms, limit_ms) {
            return false;
        }
        let is_due = |(shown, shown_ms): &(String, u64)| {
            now_ms >= shown_ms + if shown == text { REPETITION_MS } else { CHANGE_MS }
        };
        if self.failures.failing_ms(now_ms) >= QUIET_MS && self.shown.as_ref().is_none_or(is_due) {
            warn(&self.operator, &format!("{}. Trying again.", text.trim_end_matches('.')));
            self.shown = Some((text.to_owned(), now_ms));
        }
        true
    }

    pub fn end(&mut self) {
        if self.shown.take().is_some() {
            let seconds = self.failures.failing_ms(time::uptime_ms()) / 1000;
            tell(&self.operator, &format!("The copy continues after {seconds} seconds."));
        }
        self.failures.see_success();
    }
}
