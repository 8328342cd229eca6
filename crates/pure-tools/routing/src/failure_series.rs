//! Limits the duration of a series of failures.

/// The present series of failures. All times are milliseconds of one monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct FailureSeries {
    first_failure_ms: Option<u64>,
}

impl FailureSeries {
    /// Returns whether the series is still shorter than `limit_ms`, so that another attempt should follow.
    pub fn see_failure(&mut self, now_ms: u64, limit_ms: u64) -> bool {
        self.first_failure_ms.get_or_insert(now_ms);
        self.failing_ms(now_ms) < limit_ms
    }

    /// The duration of the present series.
    pub fn failing_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.first_failure_ms.unwrap_or(now_ms))
    }

    /// Ends the series.
    pub fn see_success(&mut self) {
        self.first_failure_ms = None;
    }
}
