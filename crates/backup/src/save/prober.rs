//! Reads the status of a primary, and compares its clock with the steady time.

use super::placing::Probe;
use shoal_client::Client;
use shoal_source::probe::Status;
use shoal_source::{Outcome, time};

/// The steady time, for all threads.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SteadyClock {
    /// The time by which it is ahead of [`time::uptime_ms`].
    pub lead_ms: i64,
}

/// One reply to INFO.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    pub probe: Probe,
    pub status: Status,
}

impl SteadyClock {
    pub fn now_ms(self) -> u64 {
        time::uptime_ms().saturating_add_signed(self.lead_ms)
    }
}

impl Reading {
    pub fn take(client: &mut Client, clock: SteadyClock) -> Outcome<Self> {
        let before_ms = clock.now_ms();
        let status = Status::read(client)?;
        Ok(Self { probe: Probe::new((before_ms, clock.now_ms()), status.clock_ms, status.offset), status })
    }

    /// The lead of the clock, if it is exact enough for a vote on the time.
    pub fn exact_lead_ms(&self) -> Option<i64> {
        (self.status.clock_ms > 0 && self.probe.doubt_ms <= crate::labels::AGREEMENT_MS / 4)
            .then_some(self.probe.lead_ms)
    }
}
