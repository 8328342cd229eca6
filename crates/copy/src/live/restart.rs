//! Judges whether a primary has restarted, and whether it can have lost writes by that.

use serde::{Deserialize, Serialize};
use shoal_formats::crc64::crc64;
use shoal_protocol::info::{info_count, info_field};
use std::time::Duration;

/// INFO rounds the uptime by up to this time.
const UPTIME_ERROR: Duration = Duration::from_secs(1);
/// The growth of an append-only file between two looks at a quiet server. A larger file can be from before a rewrite.
const LOG_GROWTH_MAX_BYTES: u64 = 4 << 10;

/// The process of a primary, as its INFO shows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Process {
    /// The digests of its run ID, and of the ID of its stream.
    run: u64,
    stream: u64,
    /// The size of its append-only file, or 0.
    log_bytes: u64,
    #[serde(skip)]
    uptime: Duration,
}

impl Process {
    pub fn of(info: &str) -> Self {
        Self {
            run: crc64(info_field(info, "run_id").unwrap_or_default().as_bytes()),
            stream: crc64(info_field(info, "master_replid").unwrap_or_default().as_bytes()),
            log_bytes: info_count(info, "aof_current_size"),
            uptime: Duration::from_secs(info_count(info, "uptime_in_seconds")),
        }
    }

    /// Whether only commands have changed its data since then.
    pub fn continues(self, before: Self) -> bool {
        self.run != 0 && (self.run, self.stream) == (before.run, before.stream)
    }

    /// Whether a restart or a failover has come between both looks.
    pub fn replaces(self, before: Self) -> bool {
        before.run != 0 && self.run != before.run
    }

    /// The look at `before` has this age. A promoted replica has run already then.
    pub fn is_restart_of(self, before: Self, age: Duration) -> bool {
        self.run != before.run && self.uptime.saturating_sub(UPTIME_ERROR) <= age
    }

    /// For a primary whose stream tells nothing.
    pub fn may_have_lost(self, before: Self, age: Duration) -> bool {
        let growth = self.log_bytes.checked_sub(before.log_bytes).filter(|_| before.log_bytes > 0);
        self.is_restart_of(before, age) && growth.is_none_or(|growth| growth > LOG_GROWTH_MAX_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_process_without_the_old_log_may_have_lost_writes() {
        let process = |run, uptime_s, log_bytes| Process {
            run,
            stream: 0,
            log_bytes,
            uptime: Duration::from_secs(uptime_s),
        };
        let lost = |now: Process| now.may_have_lost(process(1, 0, 500), Duration::from_secs(5));
        assert_eq!([process(1, 1, 0), process(2, 60, 0), process(2, 1, 500)].map(lost), [false; 3]);
        assert_eq!([process(2, 1, 0), process(2, 1, 499), process(2, 1, 10_000)].map(lost), [true; 3]);
    }
}
