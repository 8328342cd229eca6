//! The pause after a command or a snapshot of the primary has failed at this replica.
//!
//! A full synchronisation follows it, so the pause protects the primary if the same command fails again and again.

use shoal_state_machine::Monotonic;

const FIRST_MS: u64 = 10_000;
const LONGEST_MS: u64 = 320_000;

#[derive(Debug, Default)]
pub(super) struct Pause {
    /// The end and the length of the last pause.
    last: Option<(Monotonic, u64)>,
}

impl Pause {
    /// Begins a pause that takes twice as long as the last one. Returns its length in seconds.
    pub fn begin(&mut self, now: Monotonic) -> u64 {
        let duration_ms = self.last.map_or(FIRST_MS, |(_, last_ms)| (last_ms * 2).min(LONGEST_MS));
        self.last = Some((now.plus_ms(duration_ms), duration_ms));
        duration_ms / 1000
    }

    pub fn lasts(&self, now: Monotonic) -> bool {
        self.last.is_some_and(|(until, _)| now < until)
    }

    /// Returns whether there was a pause to end.
    pub fn end(&mut self, now: Monotonic) -> bool {
        self.last.take_if(|(until, _)| now < *until).is_some()
    }
}
