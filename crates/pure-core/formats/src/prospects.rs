//! Notices that strings do not compress, so that a snapshot spends little time on them.
//!
//! Strings of a similar length usually have the same origin, such as images or JSON.
//! So each power of two has its own count.

/// The number of failures in a row from which strings are skipped.
/// Each further one doubles the gap between two tries.
const FAILURES_MIN: u8 = 12;
/// The largest gap is 2 to this power.
const GAP_BITS_MAX: u8 = 6;
const CLASSES: usize = 24;

#[derive(Clone, Copy, Debug, Default)]
struct Class {
    failures: u8,
    /// The number of strings before the next try.
    skips: u8,
}

#[derive(Debug, Default)]
pub(crate) struct Prospects([Class; CLASSES]);

impl Prospects {
    pub const fn new() -> Self {
        Self([Class { failures: 0, skips: 0 }; CLASSES])
    }

    /// Whether the next string of this length is worth a try. [`Prospects::record`] must then follow.
    pub fn is_worth_a_try(&mut self, length: usize) -> bool {
        let class = self.class_of(length);
        class.skips.checked_sub(1).map(|skips| class.skips = skips).is_none()
    }

    pub fn record(&mut self, length: usize, is_shorter: bool) {
        let class = self.class_of(length);
        class.failures = if is_shorter { 0 } else { (class.failures + 1).min(FAILURES_MIN + GAP_BITS_MAX) };
        class.skips = class.failures.checked_sub(FAILURES_MIN).map_or(0, |bits| 1 << bits);
    }

    fn class_of(&mut self, length: usize) -> &mut Class {
        &mut self.0[(length.max(1).ilog2() as usize).min(CLASSES - 1)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of tries for a thousand strings.
    fn tries(prospects: &mut Prospects, length: usize, compresses: impl Fn(usize) -> bool) -> usize {
        let is_tried = |&number: &usize| {
            prospects.is_worth_a_try(length).then(|| prospects.record(length, compresses(number))).is_some()
        };
        (0..1000).filter(is_tried).count()
    }

    #[test]
    fn only_lengths_that_keep_failing_are_skipped() {
        let prospects = &mut Prospects::new();
        assert!(tries(prospects, 500, |_| false) < 40);
        assert_eq!(tries(prospects, 100, |number| number % 10 == 0), 1000);
        assert!(tries(prospects, 500, |_| true) > 930);
    }
}
