//! The clocks that state machines receive as arguments.

use std::ops::{Add, Sub};
use std::time::Duration;

/// A point on the process's monotonic clock, in microseconds since an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic(pub u64);

impl Monotonic {
    /// The point `milliseconds` after the clock's start.
    pub const fn from_ms(milliseconds: u64) -> Self {
        Self(milliseconds.saturating_mul(1000))
    }

    /// Whole milliseconds since the clock's start.
    pub const fn as_ms(self) -> u64 {
        self.0 / 1000
    }

    /// The time from `earlier` to this point, or zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    /// The milliseconds from `earlier` to this point, or zero if `earlier` is later.
    pub const fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0) / 1000
    }

    /// The point `milliseconds` after this one.
    pub const fn plus_ms(self, milliseconds: u64) -> Self {
        Self(self.0.saturating_add(milliseconds.saturating_mul(1000)))
    }

    /// The earliest of the times that are set. Event loops call this in each turn, and the compiler unrolls
    /// this loop better than a chain of iterators.
    #[inline]
    pub fn earliest<const N: usize>(times: [Option<Self>; N]) -> Option<Self> {
        let mut earliest = None;
        for time in &times {
            if let Some(time) = *time {
                earliest = Some(earliest.map_or(time, |earlier| time.min(earlier)));
            }
        }
        earliest
    }
}

impl Add<Duration> for Monotonic {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)))
    }
}

impl Sub for Monotonic {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

/// The values of both clocks. The shell reads them together, once per iteration of its event loop.
///
/// Intervals and deadlines use [`Now::monotonic`].
/// Output for users and stored times (expiry, `CLUSTER NODES`, log lines) use the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub monotonic: Monotonic,
    /// Microseconds since 1970-01-01 UTC.
    pub unix_us: u64,
}

impl Now {
    /// Creates a value from both clocks, for tests and the simulator.
    pub const fn new(monotonic: Monotonic, unix_us: u64) -> Self {
        Self { monotonic, unix_us }
    }

    /// The time after a number of microseconds, on both clocks.
    #[must_use]
    pub const fn plus_us(self, us: u64) -> Self {
        Self { monotonic: Monotonic(self.monotonic.0 + us), unix_us: self.unix_us + us }
    }

    /// Milliseconds since 1970-01-01 UTC.
    pub const fn unix_ms(&self) -> u64 {
        self.unix_us / 1000
    }

    /// Seconds since 1970-01-01 UTC.
    pub const fn unix_s(&self) -> u64 {
        self.unix_us / 1_000_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monotonic_arithmetic_saturates() {
        let early = Monotonic::from_ms(5);
        let late = early.plus_ms(7);
        assert_eq!(late.ms_since(early), 7);
        assert_eq!(early.ms_since(late), 0);
        assert_eq!(early - late, Duration::ZERO);
        assert_eq!(Monotonic(u64::MAX).plus_ms(1), Monotonic(u64::MAX));
        assert_eq!(early + Duration::from_micros(3), Monotonic(5003));
    }

    #[test]
    fn the_earliest_time_ignores_unset_ones() {
        let times = [None, Some(Monotonic(7)), Some(Monotonic(3)), None, Some(Monotonic(5))];
        assert_eq!(Monotonic::earliest(times), Some(Monotonic(3)));
        assert_eq!(Monotonic::earliest([None, None]), None);
    }
}
