//! Decides when a follower that was told to stop has read the writes up to its signal.

use super::journal::Journal;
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
        if importers::newest_ms(journal.catalog()) >= Some(self.signal_ms) || is_silent {
            return Some(Ok(()));
        }
        let text =
            "The backup was behind its primaries, and has not stored the last writes before the signal.";
        (now_ms > self.signal_ms + READING_LIMIT_MS).then(|| Err(ErrorKind::Interrupted.error(text)))
    }
}
