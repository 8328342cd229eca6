//! Decides whether a copy repeats work that has failed.

/// The time between two attempts.
pub const RETRY_PAUSE_MS: u64 = 100;
/// The time for which a command that must end waits for a server. A failover takes less.
pub const RETRY_LIMIT_MS: u64 = 60_000;
/// The time for which another writer may still be known. The destination forgets a silent one sooner.
const TAKEN_LIMIT_MS: u64 = 12_000;

/// The kind of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It can end by itself, as a failover does.
    Passing,
    /// Another copy is the writer of the destination. That copy may have been killed a moment ago.
    Taken,
    /// The user must change something.
    Final,
}

/// The present series of failures. All times are milliseconds of one monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retries {
    first_failure_ms: Option<u64>,
}

impl Retries {
    /// Returns whether the work must be repeated, after [`RETRY_PAUSE_MS`].
    /// `limit_ms` is the time for which a passing fault may last, and `None` has no end.
    pub fn see_failure(&mut self, now_ms: u64, fault: Fault, limit_ms: Option<u64>) -> bool {
        let limit_ms = match fault {
            Fault::Passing => limit_ms,
            Fault::Taken => Some(TAKEN_LIMIT_MS),
            Fault::Final => return false,
        };
        self.first_failure_ms.get_or_insert(now_ms);
        limit_ms.is_none_or(|limit_ms| self.failing_ms(now_ms) < limit_ms)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_has_its_limit() {
        for (fault, limit_ms, expected) in [
            (Fault::Passing, None, [true, true, true]),
            (Fault::Passing, Some(5000), [true, false, false]),
            (Fault::Taken, None, [true, true, false]),
            (Fault::Final, None, [false, false, false]),
        ] {
            let mut retries = Retries::default();
            let repeats = [100, 5100, 12_100].map(|now_ms| retries.see_failure(now_ms, fault, limit_ms));
            assert_eq!(repeats, expected, "{fault:?} {limit_ms:?}");
        }
    }

    #[test]
    fn a_success_begins_a_new_series() {
        let mut retries = Retries::default();
        assert!(retries.see_failure(0, Fault::Passing, Some(10)));
        retries.see_success();
        assert!(retries.see_failure(50, Fault::Passing, Some(10)));
    }
}
