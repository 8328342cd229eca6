//! Decides up to which time a copy with SCAN provably has all writes, and when it must read keys again.
//!
//! Each *inspection* of the source shows whether events have covered all writes since the previous one. If
//! not, the time stays until the affected keys were read again. So the lag grows instead of hiding the gap.

/// The keys that may have changed without an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    #[default]
    None,
    /// The streams with consumer groups.
    Groups,
    AllKeys,
}

/// All times are milliseconds of one monotonic clock.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The keys that must be read again, and whose reading has not begun.
    open: Gap,
    is_reading: bool,
    /// The events and the present reading cover all writes up to this time.
    covered_ms: u64,
    proven_ms: u64,
}

impl Coverage {
    /// The copy begins to read all keys for another reason, after it has subscribed to the events.
    pub fn begin_pass(&mut self, now_ms: u64) {
        *self = Self { open: Gap::None, is_reading: true, covered_ms: now_ms, ..*self };
    }

    /// Takes the result of the inspection that has begun at `began_ms`. Returns the keys that the copy must
    /// begin to read now. Without `may_read`, they wait for a later inspection.
    pub fn see_inspection(&mut self, began_ms: u64, gap: Gap, may_read: bool) -> Gap {
        self.open = self.open.max(gap);
        if self.open != Gap::None && (self.is_reading || !may_read) {
            return Gap::None;
        }
        self.is_reading |= self.open != Gap::None;
        self.covered_ms = began_ms;
        std::mem::take(&mut self.open)
    }

    /// The copy gives up the present reading, so that it proves nothing.
    pub fn abandon(&mut self) {
        *self = Self { open: Gap::AllKeys, is_reading: false, covered_ms: self.proven_ms, ..*self };
    }

    /// The copy has no reading left, and has applied the events up to `events_ms`. Returns the time up to
    /// which the destination has all writes.
    pub fn see_rest(&mut self, events_ms: u64) -> u64 {
        self.is_reading = false;
        self.proven_ms = self.proven_ms.max(self.covered_ms.min(events_ms));
        self.proven_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_first_pass() -> Coverage {
        let mut coverage = Coverage::default();
        coverage.begin_pass(10);
        assert_eq!(coverage.see_rest(15), 10);
        coverage
    }

    #[test]
    fn the_time_needs_both_an_inspection_and_the_events() {
        let mut coverage = after_first_pass();
        assert_eq!(coverage.see_inspection(20, Gap::None, true), Gap::None);
        assert_eq!([18, 29].map(|events_ms| coverage.see_rest(events_ms)), [18, 20]);
    }

    #[test]
    fn a_gap_during_a_reading_needs_another_one() {
        let mut coverage = after_first_pass();
        assert_eq!(coverage.see_inspection(20, Gap::AllKeys, true), Gap::AllKeys);
        assert_eq!(coverage.see_inspection(30, Gap::Groups, true), Gap::None);
        assert_eq!(coverage.see_inspection(40, Gap::None, true), Gap::None);
        assert_eq!(coverage.see_rest(45), 20);
        assert_eq!(coverage.see_inspection(50, Gap::None, true), Gap::Groups);
        assert_eq!(coverage.see_rest(55), 50);
    }

    #[test]
    fn an_abandoned_reading_proves_nothing() {
        let mut coverage = after_first_pass();
        coverage.see_inspection(20, Gap::AllKeys, true);
        coverage.abandon();
        assert_eq!(coverage.see_inspection(30, Gap::None, false), Gap::None);
        assert_eq!(coverage.see_rest(35), 10);
        assert_eq!(coverage.see_inspection(40, Gap::None, true), Gap::AllKeys);
    }
}
