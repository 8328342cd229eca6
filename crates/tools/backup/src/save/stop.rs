//! Decides when a follower that was told to stop has read the writes up to its signal.

use super::journal::Journal;
use super::renewal;
use crate::importers;
use shoal_source::{ErrorKind, Outcome};

/// A stream without data for this time has no more. Its primary may have stopped first, or lost its majority.
const SILENCE_LIMIT_MS: u64 = 3000;
/// The time for streams that are behind. Supervisors kill a process some seconds later.
const READING_LIMIT_MS: u64 = 20_000;

/// All times are steady times.
pub(super) struct Stop {
    signal_ms: u64,
    /// The last result of [`Journal::offsets_before`].
    offsets: u64,
    offsets_changed_ms: u64,
}

impl Stop {
    pub fn new(signal_ms: u64) -> Self {
        Self { signal_ms, offsets: 0, offsets_changed_ms: signal_ms }
    }

    /// Returns `None` while the follower must read further, and an error if writes are left.
    pub fn review(&mut self, journal: &Journal) -> Option<Outcome> {
        let now_ms = journal.now_ms();
        let offsets = journal.offsets_before(self.signal_ms);
        if offsets != self.offsets {
            self.offsets = offsets;
            self.offsets_changed_ms = now_ms;
        }
        let is_silent = now_ms > self.offsets_changed_ms + SILENCE_LIMIT_MS;
        let has_signal = importers::newest_ms(journal.catalog()) >= Some(self.signal_ms);
        if has_signal && !renewal::has_gap(journal) || is_silent {
            return Some(Ok(()));
        }
        let text =
            "The backup was behind its primaries, and has not stored the last writes before the signal.";
        (now_ms > self.signal_ms + READING_LIMIT_MS).then(|| Err(ErrorKind::Interrupted.error(text)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::Archive;
    use crate::audit::Findings;
    use crate::catalog::{Point, Timeline};
    use crate::periods::{self, tests::timeline};
    use crate::save::id_change::Piece;
    use crate::save::journal::Rules;

    #[test]
    fn a_stop_during_a_new_snapshot_leaves_no_gap() {
        let rules = Rules { follows: true, batch_ms: 1000, keep: None, writer: 1 };
        let (mut journal, _) = Journal::new(Archive::default(), &Findings::default(), rules, 5000);
        let old = journal.add_timeline(timeline(&[(1000, "0-16383")], 4000)).unwrap();
        let new = Timeline { replaces: Some(old), ..timeline(&[(4500, "0-16383")], 5500) };
        journal.add_timeline(new).unwrap();
        let mut stop = Stop::new(5000);
        assert!(stop.review(&journal).is_none(), "the old reader is behind");

        let points = vec![Point { time_ms: 5000, ..Point::default() }];
        journal.add_stream(old, "", Piece { start: 0, bytes: Vec::new(), points }).unwrap();
        assert!(stop.review(&journal).is_some_and(|end| end.is_ok()));
        assert_eq!(periods::of(journal.catalog()), [(1100, 5400)]);
    }
}
