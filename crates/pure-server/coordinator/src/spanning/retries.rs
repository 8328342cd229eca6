//! The pauses of a job between temporary failures, such as those during a failover, and their limit.

use shoal_state_machine::{Backoff, Monotonic};

/// The time between two attempts after a temporary failure. It grows with the duration of the failures.
pub(super) const PAUSES: Backoff = Backoff::new(2, 100);

#[derive(Clone, Debug, Default)]
pub(super) struct Retries {
    /// The start of the first attempt that has failed since the last commit.
    failing_since: Option<Monotonic>,
}

impl Retries {
    /// The duration of the present failures, if there are any.
    pub fn failing_ms(&self, now: Monotonic) -> Option<u64> {
        self.failing_since.map(|since| now.ms_since(since))
    }

    /// Records the failure of an attempt that began at `began_at`. Returns the time of the next attempt, or
    /// `None` if the failures have lasted for more than `limit_ms`.
    pub fn record_failure(
        &mut self,
        now: Monotonic,
        began_at: Monotonic,
        limit_ms: u64,
    ) -> Option<Monotonic> {
        let failing_ms = now.ms_since(*self.failing_since.get_or_insert(began_at));
        (failing_ms <= limit_ms).then(|| now.plus_ms(PAUSES.after_failing_ms(failing_ms)))
    }

    /// Records a failure that this node has caused itself. The time until now does not count for the limit.
    pub fn record_own_failure(&mut self, now: Monotonic) {
        self.failing_since = Some(now);
    }

    pub fn record_commit(&mut self) {
        self.failing_since = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_grow_until_the_failures_have_lasted_too_long() {
        let at = Monotonic::from_ms;
        let mut retries = Retries::default();
        assert_eq!(retries.record_failure(at(10), at(10), 1000), Some(at(12)));
        assert_eq!(retries.record_failure(at(110), at(109), 1000), Some(at(160)));
        assert_eq!(retries.record_failure(at(1010), at(1009), 1000), Some(at(1110)));
        assert_eq!(retries.record_failure(at(1011), at(1010), 1000), None);
        retries.record_commit();
        assert_eq!(retries.failing_ms(at(2000)), None);
        assert_eq!(retries.record_failure(at(2000), at(2000), 1000), Some(at(2002)));
    }
}
