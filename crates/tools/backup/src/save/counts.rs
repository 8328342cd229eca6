//! Watches the number of keys of one primary, and notices a sudden fall.

use crate::catalog::Fall;
use shoal_formats::mark::STEP_MS;
use shoal_replication::has_lost_most_keys;
use std::collections::VecDeque;

/// A fall takes at most this time.
const WINDOW_MS: u64 = 60_000;
/// Smaller numbers of keys vary too much.
const KEYS_MIN: u64 = 100;
/// The maximum number of falls that a timeline lists. The newest stay.
const FALLS_MAX: usize = 100;

/// A deletion can pause for this long.
const PAUSE_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Counts {
    /// The counts of the last [`WINDOW_MS`].
    recent: VecDeque<Count>,
    /// The last value for [`Counts::see_dropped`].
    dropped: Option<u64>,
}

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
    /// Takes the number of keys that the server has expired or evicted since its start. They are not lost, so
    /// the earlier counts are reduced by them.
    pub fn see_dropped(&mut self, total: u64) {
        let new = total.saturating_sub(self.dropped.replace(total).unwrap_or(total));
        for count in &mut self.recent {
            count.keys = count.keys.saturating_sub(new);
            count.top.1 = count.top.1.saturating_sub(new);
        }
    }

    /// Returns whether `falls` has changed.
    pub fn add(&mut self, time_ms: u64, keys: u64, falls: &mut Vec<Fall>) -> bool {
        self.recent.retain(|count| count.time_ms + WINDOW_MS > time_ms);
        self.recent.push_back(self.next_count(time_ms, keys));
        let peak = self.recent.iter().map(|count| count.keys).max().unwrap_or(0);
        if let Some(fall) = falls.last_mut().filter(|fall| fall.times_ms.1 + WINDOW_MS > time_ms) {
            // The same fall continues. A queue that fills and empties quickly gets one entry in each window.
            let continues = peak <= fall.keys.1 && has_lost_most_keys(fall.keys.1, keys);
            if continues {
                fall.times_ms.1 = time_ms;
                fall.keys.1 = keys;
                self.recent.clear();
            }
            return continues;
        }
        let last_full =
            self.recent.iter().rfind(|count| count.keys >= peak - peak / 100).map(|count| count.top);
        let Some((full_ms, before)) = last_full else { return false };
        if peak < KEYS_MIN || !has_lost_most_keys(peak, keys) {
            return false;
        }
        falls.push(Fall { times_ms: (full_ms / STEP_MS * STEP_MS, time_ms), keys: (before, keys) });
        falls.drain(..falls.len().saturating_sub(FALLS_MAX));
        self.recent.clear();
        true
    }

    fn next_count(&self, time_ms: u64, keys: u64) -> Count {
        let count = Count { time_ms, keys, changed_ms: time_ms, top: (time_ms, keys) };
        match self.recent.back() {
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
    fn expiry_and_eviction_are_no_fall() {
        let falls_with = |dropped: u64| {
            let mut counts = Counts::default();
            let mut falls = Vec::new();
            for (time_ms, keys, total) in [(0, 1000, 7), (500, 100, 7 + dropped)] {
                counts.see_dropped(total);
                counts.add(time_ms, keys, &mut falls);
            }
            falls.len()
        };
        assert_eq!([900, 100].map(falls_with), [0, 1]);
    }

    #[test]
    fn a_fall_includes_its_slow_beginning() {
        let numbers = [1000, 1000, 999, 999, 995, 800, 400];
        assert_eq!(falls(500, &numbers), [Fall { times_ms: (500, 3000), keys: (1000, 400) }]);
        assert_eq!(falls(PAUSE_MS, &numbers)[0].keys, (999, 400));
    }
}
