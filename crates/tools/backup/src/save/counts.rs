//! Watches the number of keys of one primary, and notices a sudden fall.

use crate::catalog::Fall;
use shoal_formats::mark::STEP_MS;
use std::collections::VecDeque;

/// A fall takes at most this time.
const WINDOW_MS: u64 = 60_000;
/// Smaller numbers of keys vary too much.
const KEYS_MIN: u64 = 100;
/// The maximum number of falls that a timeline lists. The newest stay.
const FALLS_MAX: usize = 100;

/// A deletion can pause for this long.
const PAUSE_MS: u64 = 10_000;

/// The counts of the last [`WINDOW_MS`].
#[derive(Default)]
pub(super) struct Counts(VecDeque<Count>);

#[derive(Clone, Copy)]
struct Count {
    time_ms: u64,
    keys: u64,
    /// The time of the last change of the number.
    changed_ms: u64,
    /// The time and the number from which the keys have only decreased.
    top: (u64, u64),
}

impl Counts {
    /// Returns whether `falls` has changed.
    pub fn add(&mut self, time_ms: u64, keys: u64, falls: &mut Vec<Fall>) -> bool {
        self.0.retain(|count| count.time_ms + WINDOW_MS > time_ms);
        self.0.push_back(self.next_count(time_ms, keys));
        let peak = self.0.iter().map(|count| count.keys).max().unwrap_or(0);
        if let Some(fall) = falls.last_mut().filter(|fall| fall.times_ms.1 + WINDOW_MS > time_ms) {
            // The same fall continues. A queue that fills and empties quickly gets one entry in each window.
            let continues = peak <= fall.keys.1 && keys < fall.keys.1.div_ceil(2);
            if continues {
                fall.times_ms.1 = time_ms;
                fall.keys.1 = keys;
                self.0.clear();
            }
            return continues;
        }
        let last_full = self.0.iter().rfind(|count| count.keys >= peak - peak / 100).map(|count| count.top);
        let Some((full_ms, before)) = last_full else { return false };
        if peak < KEYS_MIN || keys >= peak / 2 {
            return false;
        }
        falls.push(Fall { times_ms: (full_ms / STEP_MS * STEP_MS, time_ms), keys: (before, keys) });
        falls.drain(..falls.len().saturating_sub(FALLS_MAX));
        self.0.clear();
        true
    }

    fn next_count(&self, time_ms: u64, keys: u64) -> Count {
        let count = Count { time_ms, keys, changed_ms: time_ms, top: (time_ms, keys) };
        match self.0.back() {
            Some(last) if keys < last.keys => Count { top: last.top, ..count },
            Some(last) if keys == last.keys && keys < last.top.1 && time_ms < last.changed_ms + PAUSE_MS => {
                Count { time_ms, ..*last }
            }
            _ => count,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn falls(step_ms: u64, numbers: &[u64]) -> Vec<Fall> {
        let mut counts = Counts::default();
        let mut falls = Vec::new();
        (0..).zip(numbers).for_each(|(index, keys)| _ = counts.add(index * step_ms, *keys, &mut falls));
        falls
    }

    #[test]
    fn a_fall_begins_at_the_last_full_count() {
        let numbers = [1000, 990, 995, 800, 600, 400, 100, 0, 0];
        assert_eq!(falls(500, &numbers), [Fall { times_ms: (1000, 3500), keys: (995, 0) }]);
        assert_eq!(falls(WINDOW_MS, &numbers), []);
    }

    #[test]
    fn a_fall_includes_its_slow_beginning() {
        let numbers = [1000, 1000, 999, 999, 995, 800, 400];
        assert_eq!(falls(500, &numbers), [Fall { times_ms: (500, 3000), keys: (1000, 400) }]);
        assert_eq!(falls(PAUSE_MS, &numbers)[0].keys, (999, 400));
    }
}
