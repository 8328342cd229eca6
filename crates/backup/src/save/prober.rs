//! Reads the clock and the number of keys of a primary. A stream has no room for questions, so it needs a second connection.

use super::placing::Probe;
use shoal_client::Client;
use shoal_protocol::info::{database_sizes, info_count, info_field};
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
    /// An old server does not show its clock.
    pub has_clock: bool,
    /// `None` while the server loads its data.
    pub keys: Option<u64>,
    pub replication_id: String,
    pub is_shutting_down: bool,
}

impl SteadyClock {
    pub fn now_ms(self) -> u64 {
        time::uptime_ms().saturating_add_signed(self.lead_ms)
    }
}

impl Reading {
    /// Also returns the whole reply.
    pub fn take(client: &mut Client, clock: SteadyClock) -> Outcome<(Self, String)> {
        let before_ms = clock.now_ms();
        let info = client.text(&["INFO"])?;
        let (clock_ms, offset) =
            (info_count(&info, "server_time_usec") / 1000, info_count(&info, "master_repl_offset"));
        let keys =
            database_sizes(&info).map(|(_, keys)| keys.max(0).unsigned_abs()).fold(0, u64::saturating_add);
        let reading = Self {
            probe: Probe::new((before_ms, clock.now_ms()), clock_ms, offset),
            has_clock: clock_ms > 0,
            keys: (info_count(&info, "loading") == 0).then_some(keys),
            replication_id: info_field(&info, "master_replid").unwrap_or_default().trim().to_owned(),
            is_shutting_down: info_field(&info, "shutdown_in_milliseconds").is_some(),
        };
        Ok((reading, info))
    }

    /// The lead of the clock, if it is exact enough for a vote on the time.
    pub fn exact_lead_ms(&self) -> Option<i64> {
        (self.has_clock && self.probe.doubt_ms <= crate::labels::AGREEMENT_MS / 4)
            .then_some(self.probe.lead_ms)
    }
}
