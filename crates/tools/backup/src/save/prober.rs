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

/// One reading of both clocks of this process.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Now {
    pub steady_ms: u64,
    /// The machine's clock, which can step.
    pub wall_ms: u64,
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

    pub fn now(self) -> Now {
        Now { steady_ms: self.now_ms(), wall_ms: time::now_ms() }
    }
}

impl Reading {
    /// The server has replied between the steady times `asked_ms` and `answered_ms`.
    pub fn new(status: Status, asked_ms: u64, answered_ms: u64) -> Self {
        Self { probe: Probe::new(asked_ms, answered_ms, status.clock_ms, status.offset), status }
    }

    pub fn take(client: &mut Client, clock: SteadyClock) -> Outcome<Self> {
        let asked_ms = clock.now_ms();
        let status = Status::read(client)?;
        Ok(Self::new(status, asked_ms, clock.now_ms()))
    }

    /// The lead of the clock, if it is exact enough for a vote on the time.
    pub fn exact_lead_ms(&self) -> Option<i64> {
        (self.status.clock_ms > 0 && self.probe.doubt_ms <= crate::labels::AGREEMENT_MS / 4)
            .then_some(self.probe.lead_ms)
    }
}
