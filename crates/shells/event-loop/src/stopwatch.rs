//! A stopwatch for commands. It takes only a third of the time that a reading of the system's clock takes.
//!
//! The stopwatch reads the time stamp counter of the processor. It regularly compares the counter with the
//! monotonic clock to find its speed. The counter is used only if it is the clock source of Linux itself.
//! Only then is it known to be steady and equal on all cores. Otherwise, the stopwatch reads the clock.

#![allow(unsafe_code, reason = "the processor's time stamp counter has no safe interface")]

use crate::clock::Clock;

/// The minimum time of observation before the speed of the counter is used, in microseconds.
const FIRST_INTERVAL_US: u64 = 200_000;
/// The maximum difference between the counter and the clock at a comparison.
/// Above it, the counter is not used any more.
const DRIFT_MAX_US: u64 = 20_000;
/// The number of fraction bits in the speed, which is in microseconds per tick.
const FRACTION_BITS: u32 = 40;

/// Returns microseconds of the monotonic clock. It uses the counter of the processor if the counter is
/// reliable.
#[derive(Debug)]
pub struct Stopwatch {
    clock: Clock,
    /// The first reading of both clocks. `None` if the counter is not used.
    first: Option<Reading>,
    /// The last reading of both clocks, and the speed with [`FRACTION_BITS`] fraction bits.
    set: Option<(Reading, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    ticks: u64,
    at_us: u64,
}

impl Stopwatch {
    pub fn new(clock: Clock) -> Self {
        let is_steady = shoal_system::facts::clock_is_counter();
        let first = if is_steady { Reading::take(clock) } else { None };
        Self { clock, first, set: None }
    }

    /// Compares the counter with the clock. Must be called regularly.
    pub fn set(&mut self) {
        let Some(first) = self.first else { return };
        let Some(now) = Reading::take(self.clock) else { return };
        if let Some((set, speed)) = self.set
            && extrapolate(set, speed, now.ticks).abs_diff(now.at_us) > DRIFT_MAX_US
        {
            self.first = None;
            self.set = None;
            return;
        }
        self.set = speed(first, now).map(|speed| (now, speed));
    }

    /// The time since the start of the clock, in microseconds.
    #[inline]
    pub fn read_us(&self) -> u64 {
        match (self.set, ticks()) {
            (Some((set, speed)), Some(ticks)) => extrapolate(set, speed, ticks),
            _ => self.clock.monotonic().0,
        }
    }
}

impl Reading {
    /// Reads both clocks several times, and returns the most exact reading.
    /// The thread may have been interrupted during the others.
    fn take(clock: Clock) -> Option<Self> {
        const TRIES: usize = 4;
        let one = || {
            let before = ticks()?;
            let at_us = clock.monotonic().0;
            let gap = ticks()?.saturating_sub(before);
            Some((gap, Self { ticks: before + gap / 2, at_us }))
        };
        (0..TRIES).filter_map(|_| one()).min_by_key(|&(gap, _)| gap).map(|(_, reading)| reading)
    }
}

/// The speed of the counter. `None` if the readings are too close to each other, or if one of the clocks went
/// backwards.
fn speed(first: Reading, now: Reading) -> Option<u64> {
    let elapsed_us = now.at_us.checked_sub(first.at_us).filter(|&us| us >= FIRST_INTERVAL_US)?;
    let elapsed_ticks = now.ticks.checked_sub(first.ticks).filter(|&ticks| ticks > 0)?;
    u64::try_from((u128::from(elapsed_us) << FRACTION_BITS) / u128::from(elapsed_ticks)).ok()
}

#[inline]
fn extrapolate(set: Reading, speed: u64, ticks: u64) -> u64 {
    let since = u128::from(ticks.saturating_sub(set.ticks)) * u128::from(speed);
    set.at_us + (since >> FRACTION_BITS) as u64
}

/// Reads the counter of the processor. `None` if no counter is cheap to read.
#[inline]
fn ticks() -> Option<u64> {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: every processor of this architecture has the counter, and reading it changes nothing.
    return Some(unsafe { std::arch::x86_64::_rdtsc() });
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_become_microseconds() {
        // 2.5 GHz.
        let first = Reading { ticks: 1_000_000_000, at_us: 5_000_000 };
        assert_eq!(speed(first, Reading { ticks: 1_000_250_000, at_us: 5_000_100 }), None, "too early");
        assert_eq!(speed(first, Reading { ticks: 999_999_999, at_us: 9_000_000 }), None, "it went backwards");
        let later = Reading { ticks: 3_500_000_000, at_us: 6_000_000 };
        let speed = speed(first, later).unwrap();
        for elapsed_us in [0, 1, 99, 1_000_000, 3_600_000_000_u64] {
            let read = extrapolate(later, speed, later.ticks + elapsed_us * 2500);
            assert!(
                read.abs_diff(later.at_us + elapsed_us) <= 1 + elapsed_us / 1_000_000,
                "{elapsed_us}: {read}"
            );
        }
        assert_eq!(extrapolate(later, speed, 0), later.at_us, "never before what it was set to");
    }

    #[test]
    fn the_stopwatch_agrees_with_the_clock() {
        let clock = Clock::new();
        let mut stopwatch = Stopwatch::new(clock);
        let began = clock.monotonic().0;
        while clock.monotonic().0 < began + FIRST_INTERVAL_US + 1000 {
            stopwatch.set();
            let before = clock.monotonic().0;
            let read = stopwatch.read_us();
            let after = clock.monotonic().0;
            assert!((before - 1..=after + 1).contains(&read), "{before} {read} {after}");
        }
    }
}
