//! Waiting for a condition, and telling the user about a long wait.

use std::cell::Cell;
use std::fmt;
use std::time::{Duration, Instant};

/// The interval between two calls of the probe.
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
/// A wait is silent for this time.
const FIRST_NOTICE: Duration = Duration::from_secs(3);
/// The time between two notices about one wait.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// Decides when a command says what it waits for. All waits of the launcher and the manager use it.
#[derive(Debug)]
pub struct Waiting {
    began: Instant,
    /// The time of the next notice, counted from `began`.
    next: Cell<Duration>,
}

impl Waiting {
    /// The wait begins now.
    pub fn begin() -> Self {
        Self { began: Instant::now(), next: Cell::new(FIRST_NOTICE) }
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns a line for the user, if one is due. `subject` continues "waiting for".
    /// It ends with a full stop, and a sentence about the likely cause follows.
    pub fn notice(&self, subject: impl FnOnce() -> String) -> Option<String> {
        self.notice_at(self.elapsed(), subject)
    }

    fn notice_at(&self, elapsed: Duration, subject: impl FnOnce() -> String) -> Option<String> {
        if elapsed < self.next.get() {
            return None;
        }
        self.next.set(elapsed + NOTICE_INTERVAL);
        Some(format!("After {} s, still waiting for {}", elapsed.as_secs(), subject()))
    }
}

/// The result of one look at a condition: `true`, or a value.
pub trait Probe {
    type Found;

    /// Returns a value if the wait is over.
    fn found(self) -> Option<Self::Found>;
}

impl Probe for bool {
    type Found = ();

    fn found(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Probe for Option<T> {
    type Found = T;

    fn found(self) -> Self {
        self
    }
}

/// The condition was not met within the time limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimedOut {
    what: String,
    limit: Duration,
}

impl fmt::Display for TimedOut {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "not within {:?}: {}", self.limit, self.what)
    }
}

impl std::error::Error for TimedOut {}

impl From<TimedOut> for String {
    fn from(error: TimedOut) -> Self {
        error.to_string()
    }
}

/// Calls `probe` until it returns `true` or a value. It is called at least once.
///
/// # Errors
/// This did not happen within `limit`. The error names `what`.
pub fn wait_for<P: Probe>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> P,
) -> Result<P::Found, TimedOut> {
    let start = Instant::now();
    loop {
        if let Some(found) = probe().found() {
            return Ok(found);
        }
        if start.elapsed() > limit {
            return Err(TimedOut { what: what.to_owned(), limit });
        }
        std::thread::sleep(PROBE_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_first_value() {
        let mut calls = 0;
        let found = wait_for("three calls", Duration::from_secs(10), || {
            calls += 1;
            (calls == 3).then_some(calls)
        });
        assert_eq!(found, Ok(3));
    }

    #[test]
    fn a_long_wait_is_named_after_three_seconds_and_then_every_ten() {
        let waiting = Waiting::begin();
        let notice = |second| waiting.notice_at(Duration::from_secs(second), || "a. Why.".to_owned());
        let expected = [3, 13, 23].map(|second| format!("After {second} s, still waiting for a. Why."));
        assert_eq!(Vec::from_iter((0..30).filter_map(notice)), expected);
    }

    #[test]
    fn names_what_did_not_happen() {
        let error = wait_for("a miracle", Duration::ZERO, || false).unwrap_err();
        assert_eq!(error.to_string(), "not within 0ns: a miracle");
    }
}
