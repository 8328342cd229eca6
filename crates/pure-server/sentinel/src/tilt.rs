//! Tilt: a pause of all decisions after this process has stood still.
//!
//! Replies that arrived meanwhile were not read, so every other process looks dead.
//! Changes of the system's clock do not matter, because all intervals use the monotonic clock.

use shoal_state_machine::Monotonic;

#[derive(Debug, Default)]
pub(crate) struct Tilt {
    last_tick_at: Option<Monotonic>,
    since: Option<Monotonic>,
    /// The start of the current period. Each further gap begins a new one.
    renewed_at: Monotonic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// This process has stood still for this time.
    Entered {
        gap_ms: u64,
    },
    Left,
}

impl Tilt {
    /// Must be called in each tick.
    pub fn tick(&mut self, now: Monotonic, trigger_ms: u64, period_ms: u64) -> Option<Change> {
        let gap_ms = self.last_tick_at.map_or(0, |last| now.ms_since(last));
        self.last_tick_at = Some(now);
        if gap_ms > trigger_ms {
            self.since.get_or_insert(now);
            self.renewed_at = now;
            return Some(Change::Entered { gap_ms });
        }
        if self.since.is_some() && now.ms_since(self.renewed_at) > period_ms {
            self.since = None;
            return Some(Change::Left);
        }
        None
    }

    pub fn since(&self) -> Option<Monotonic> {
        self.since
    }

    pub fn is_on(&self) -> bool {
        self.since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_begins_a_pause() {
        let mut tilt = Tilt::default();
        let mut tick = |ms| tilt.tick(Monotonic::from_ms(ms), 2000, 5000);
        assert_eq!(tick(90_000), None, "the first tick has no predecessor");
        assert_eq!(tick(92_000), None);
        assert_eq!(tick(94_001), Some(Change::Entered { gap_ms: 2001 }));
        assert_eq!(tick(95_000), None);
        assert_eq!(tick(98_000), Some(Change::Entered { gap_ms: 3000 }));
        assert_eq!([99_000, 101_000, 103_000].map(&mut tick), [None, None, None]);
        assert_eq!(tick(103_001), Some(Change::Left));
        assert_eq!(tick(103_002), None);
    }
}
