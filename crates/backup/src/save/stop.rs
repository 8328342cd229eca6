//! Decides when a follower that was told to stop has read the writes up to its signal.

use super::journal::Journal;
use shoal_source::{ErrorKind, Outcome};
use std::time::{Duration, Instant};

/// A stream without data for this time has no more. Its primary may have stopped first, or lost its majority.
const SILENCE_LIMIT: Duration = Duration::from_secs(3);
/// The time for streams that are behind. Supervisors kill a process some seconds later.
const READING_LIMIT: Duration = Duration::from_secs(20);

pub(super) struct Stop {
    began_at: Instant,
    /// The time of the signal, by the steady clock.
    time_ms: u64,
    /// The last result of [`Journal::offsets_before`], and the time of its last change.
    offsets: (u64, Instant),
}

impl Stop {
    pub fn new(time_ms: u64) -> Self {
        Self { began_at: Instant::now(), time_ms, offsets: (0, Instant::now()) }
    }

    /// Returns `None` while the follower must read further, and an error if writes are left.
    pub fn review(&mut self, journal: &Journal) -> Option<Outcome> {
        let offsets = journal.offsets_before(self.time_ms);
        if offsets != self.offsets.0 {
            self.offsets = (offsets, Instant::now());
        }
        if journal.newest_ms() >= Some(self.time_ms) || self.offsets.1.elapsed() > SILENCE_LIMIT {
            return Some(Ok(()));
        }
        let text =
            "The backup was behind its primaries, and has not stored the last writes before the signal.";
        (self.began_at.elapsed() > READING_LIMIT).then(|| Err(ErrorKind::Interrupted.error(text)))
    }
}
