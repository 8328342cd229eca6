//! Watches the number of keys of one primary, and notices a sudden fall.

use crate::catalog::Fall;
use shoal_formats::mark::STEP_MS;
use std::collections::VecDeque;

/// A fall takes at most this time.
const WINDOW_MS: u64 = 60_000;
/// Smaller numbers of keys vary too much.
const KEYS_MIN: u64 = 100;
/// The maximum number of falls that a line lists. The newest stay.
const FALLS_MAX: usize = 100;

/// The times and numbers of the last [`WINDOW_MS`].
#[derive(Default)]
pub(super) struct Counts(VecDeque<(u64, u64)>);

impl Counts {
    /// Returns whether `falls` has changed.
    pub fn add(&mut self, time_ms: u64, keys: u64, falls: &mut Vec<Fall>) -> bool {
        self.0.retain(|(earlier_ms, _)| earlier_ms + WINDOW_MS > time_ms);
        self.0.push_back((time_ms, keys));
        let peak = self.0.iter().map(|(_, keys)| *keys).max().unwrap_or(0);
        if let Some(fall) = falls.last_mut().filter(|fall| fall.times_ms.1 + WINDOW_MS > time_ms) {
            // The same fall continues. A queue that fills and empties quickly gets one entry in each window.
            let continues = peak <= fall.keys.1 && keys < fall.keys.1.div_ceil(2);
            if continues {
                (fall.times_ms.1, fall.keys.1) = (time_ms, keys);
                self.0.clear();
            }
            return continues;
        }
        let last_full = self.0.iter().rfind(|(_, keys)| *keys >= peak - peak / 100).copied();
        let Some((full_ms, before)) = last_full.filter(|_| peak >= KEYS_MIN && keys < peak / 2) else {
            return false;
        };
        falls.push(Fall { times_ms: (full_ms / STEP_MS * STEP_MS, time_ms), keys: (before, keys) });
        falls.drain(..falls.len().saturating_sub(FALLS_MAX));
        self.0.clear();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn falls(step_ms: u64, numbers: &[u64]) -> Vec<Fall> {
        let (mut counts, mut falls) = (Counts::default(), Vec::new());
        (0..).zip(numbers).for_each(|(index, keys)| _ = counts.add(index * step_ms, *keys, &mut falls));
        falls
    }

    #[test]
    fn a_fall_begins_at_the_last_full_count() {
        let numbers = [1000, 995, 800, 600, 400, 100, 0, 0];
        assert_eq!(falls(500, &numbers), [Fall { times_ms: (500, 3000), keys: (995, 0) }]);
        assert_eq!(falls(WINDOW_MS, &numbers), []);
    }
}
