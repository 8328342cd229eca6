//! Pauses that grow while the attempts of a task fail.

use crate::Monotonic;

/// The limits of a growing pause. The caller keeps the last pause, the number of failures or the time of the
/// first failure, and uses the method for that value. So machines and shells can both use this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first_ms: u64,
    longest_ms: u64,
}

impl Backoff {
    /// Pauses that grow from `first_ms` to `longest_ms`. If the first is greater, all pauses are the longest.
    pub const fn new(first_ms: u64, longest_ms: u64) -> Self {
        Self { first_ms, longest_ms }
    }

    /// The pause after the first failure.
    pub fn first_ms(self) -> u64 {
        self.within_limits(0)
    }

    /// The pause that follows one of `last_ms`, and is twice as long. Zero means that there was none.
    pub fn next_ms(self, last_ms: u64) -> u64 {
        self.within_limits(last_ms.saturating_mul(2))
    }

    /// The first pause, doubled this number of times.
    pub fn doubled_ms(self, doublings: u32) -> u64 {
        self.within_limits(self.first_ms.saturating_mul(2_u64.saturating_pow(doublings)))
    }

    /// The time of the next attempt of a task that has failed since `since`. The pause is half of that time.
    pub fn retry_at(self, now: Monotonic, since: Monotonic) -> Monotonic {
        now.plus_ms(self.after_failing_ms(now.ms_since(since)))
    }

    /// The pause of a task that has failed for `failing_ms`, which is half of that time.
    pub fn after_failing_ms(self, failing_ms: u64) -> u64 {
        self.within_limits(failing_ms / 2)
    }

    pub fn longest_ms(self) -> u64 {
        self.longest_ms
    }

    fn within_limits(self, pause_ms: u64) -> u64 {
        pause_ms.max(self.first_ms).min(self.longest_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(10, 50);

    #[test]
    fn pauses_double_up_to_the_limit() {
        assert_eq!(BACKOFF.first_ms(), 10);
        assert_eq!([0, 10, 20, 40, u64::MAX].map(|last_ms| BACKOFF.next_ms(last_ms)), [10, 20, 40, 50, 50]);
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|count| BACKOFF.doubled_ms(count)), [10, 20, 40, 50, 50]);
    }

    #[test]
    fn a_pause_is_half_of_the_time_since_the_first_failure() {
        let retry_ms = |now_ms| BACKOFF.retry_at(Monotonic::from_ms(now_ms), Monotonic::from_ms(100)).as_ms();
        assert_eq!([100, 160, 1000].map(retry_ms), [110, 190, 1050]);
    }
}
