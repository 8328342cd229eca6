//! The consequences of failed attempts to follow the primary.
//!
//! A pause follows a command or a snapshot of the primary that has failed at this replica. Then comes a full
//! synchronisation. So the pause protects the primary if the same command fails again and again.

use super::dual_channel::Fault;
use crate::base::{Base, Below};
use crate::persistence::Aof;
use shoal_replication::Failure;
use shoal_state_machine::{Backoff, Monotonic};

const PAUSES: Backoff = Backoff::new(10_000, 320_000);

#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The end and the length of the last pause.
    pause: Option<(Monotonic, u64)>,
    /// The last snapshot could not be stored or loaded.
    has_rejected_snapshot: bool,
    /// The primary offered a separate snapshot connection, but then refused it.
    refuses_dual_channel: bool,
}

impl Retries {
    /// Begins a pause that takes twice as long as the last one. Returns its length in seconds.
    pub fn begin_pause(&mut self, now: Monotonic) -> u64 {
        let duration_ms = PAUSES.next_ms(self.pause.map_or(0, |(_, last_ms)| last_ms));
        self.pause = Some((now.plus_ms(duration_ms), duration_ms));
        duration_ms / 1000
    }

    /// Whether the next attempt must wait.
    pub fn is_paused(&self, below: &Below<'_>, aof: &Aof) -> bool {
        self.pause.is_some_and(|(until, _)| below.now.monotonic < until) || is_stopped_by_disk(below, aof)
    }

    /// Returns whether there was a pause to end.
    pub fn end_pause(&mut self, now: Monotonic) -> bool {
        self.pause.take_if(|(until, _)| now < *until).is_some()
    }

    pub fn may_use_dual_channel(&self) -> bool {
        !self.refuses_dual_channel
    }

    /// Each attempt costs the primary a snapshot, so the attempts pause after the second snapshot in a row
    /// that this node cannot use. If the primary refuses two connections permanently, later attempts use one.
    pub fn record_fault(&mut self, below: &mut Below<'_>, fault: &Fault) {
        self.refuses_dual_channel |= matches!(fault, Fault::Handshake(Failure::Refused));
        if matches!(fault, Fault::Snapshot(_)) && std::mem::replace(&mut self.has_rejected_snapshot, true) {
            let seconds = self.begin_pause(below.now.monotonic);
            below.warn(&format!("The next synchronisation follows in {seconds} seconds."));
        }
    }

    pub fn record_link_up(&mut self) {
        self.has_rejected_snapshot = false;
    }
}

/// Whether a failed append-only file keeps this replica from following its primary.
pub(super) fn is_stopped_by_disk(base: &Base, aof: &Aof) -> bool {
    aof.write_error().is_some() && !base.config().replica_ignore_disk_write_errors
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ground;

    #[test]
    fn pauses_double_up_to_their_limit() {
        let mut retries = Retries::default();
        assert_eq!([(); 7].map(|()| retries.begin_pause(Monotonic(0))), [10, 20, 40, 80, 160, 320, 320]);
        assert!(!retries.end_pause(Monotonic::from_ms(320_000)));
    }

    #[test]
    fn the_second_rejected_snapshot_in_a_row_begins_a_pause() {
        let mut ground = Ground::new("");
        let below = &mut ground.below();
        let mut retries = Retries::default();
        let rejected = Fault::Snapshot(String::new());
        retries.record_fault(below, &rejected);
        retries.record_link_up();
        retries.record_fault(below, &rejected);
        retries.record_fault(below, &Fault::Link(String::new()));
        assert!(!retries.end_pause(below.now.monotonic));
        retries.record_fault(below, &rejected);
        assert!(retries.end_pause(below.now.monotonic) && retries.may_use_dual_channel());
        retries.record_fault(below, &Fault::Handshake(Failure::Refused));
        assert!(!retries.may_use_dual_channel());
    }
}
