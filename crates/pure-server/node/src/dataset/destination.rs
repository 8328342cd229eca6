//! The state of a destination of `shoal copy`. While it is closed, only the copy changes its keys.

use shoal_formats::destination::{CopyRecord, CopyState};
use shoal_protocol::{ErrorReply, Outcome};
use shoal_server_core::Session;
use shoal_server_core::info::Lines;
use shoal_state_machine::{Monotonic, Now};

/// The time for which INFO shows the report of a reverse copy. A running copy repeats it sooner.
const REPORT_LIFETIME_MS: u64 = 15_000;
/// INFO shows that no reverse copy runs for this time after the cutover, or after the last report.
const ROLLBACK_INTEREST_MS: u64 = 24 * 3_600_000;
const NOT_THE_WRITER: ErrorReply = ErrorReply::new("TAKEN This process does not write the copy any more");

#[derive(Debug, Default)]
pub(crate) struct Destination {
    /// Only this part is stored and replicated.
    record: Option<CopyRecord>,
    /// The offset of the stream before that record.
    record_offset: u64,
    /// The token of the process that may write, or 0.
    writer: u64,
    /// That process has said that it passes on the commands of Redis.
    pub has_redis_source: bool,
    /// The last request to that process, and its answer.
    pub notes: [Vec<u8>; 2],
    /// The last report of the reverse copy, and its time.
    pub reverse_copy: Option<(ReverseCopy, Monotonic)>,
}

/// The copy that keeps the former source up to date after a cutover.
#[derive(Debug)]
pub(crate) struct ReverseCopy {
    pub destination: String,
    /// `None` if the destination has refused a write.
    pub lag_ms: Option<u64>,
}

impl Destination {
    pub fn record(&self) -> Option<&CopyRecord> {
        self.record.as_ref()
    }

    pub fn set_record(&mut self, record: Option<CopyRecord>, offset: u64) {
        self.record = record;
        self.record_offset = offset;
    }

    pub fn record_offset(&self) -> u64 {
        self.record_offset
    }

    pub fn writer(&self) -> u64 {
        self.writer
    }

    pub fn set_writer(&mut self, token: u64) {
        self.writer = token;
    }

    #[inline]
    pub fn is_closed(&self) -> bool {
        self.record.as_ref().is_some_and(CopyRecord::is_closed)
    }

    pub fn check_writer(&self, session: &Session) -> Outcome {
        if self.writer != 0 && session.choices.copy_token == self.writer {
            Ok(())
        } else {
            Err(NOT_THE_WRITER)
        }
    }

    /// Clients can write only to an open destination, and the copy only to a closed one.
    pub fn check_write(&self, session: &Session) -> Outcome {
        match (self.record.as_ref().filter(|record| record.is_closed()), session.choices.copy_token) {
            (None, 0) => Ok(()),
            (Some(CopyRecord { state: CopyState::Retired, peer, .. }), 0) => Err(ErrorReply::from(format!(
                "CLOSED The data of this server have moved to {peer}. Send writes there"
            ))),
            (Some(CopyRecord { peer, .. }), 0) => Err(ErrorReply::from(format!(
                "CLOSED This server is a copy of {peer}. Send writes there, or cut over with 'shoal copy switch'"
            ))),
            (Some(_), _) => self.check_writer(session),
            (None, _) => Err(NOT_THE_WRITER),
        }
    }

    /// A closed destination shows its record, and an open one the report of its reverse copy.
    pub fn info(&self, now: Now, lines: &mut Lines) {
        let Some(record) = self.record.as_ref().filter(|record| record.is_closed()) else {
            self.rollback_info(now, lines);
            return;
        };
        lines.field("copy_state", record.state.name());
        lines.field("copy_peer", record.peer.as_str());
        lines.field("copy_is_complete", u64::from(record.state != CopyState::Copying));
        if record.state == CopyState::Following {
            lines.field("copy_lag_ms", now.unix_ms().saturating_sub(record.time_ms));
        }
    }

    fn rollback_info(&self, now: Now, lines: &mut Lines) {
        let report = self.reverse_copy.as_ref().map(|(copy, at)| (copy, now.monotonic.ms_since(*at)));
        if let Some((copy, age_ms)) = report.filter(|(_, age_ms)| *age_ms < REPORT_LIFETIME_MS) {
            let Some(lag_ms) = copy.lag_ms else {
                lines.field("copy_incomplete_destination", copy.destination.as_str());
                return;
            };
            lines.field("copy_rollback", "possible");
            lines.field("copy_rollback_peer", copy.destination.as_str());
            lines.field("copy_rollback_lag_ms", lag_ms.saturating_add(age_ms));
            return;
        }
        let Some(record) = self.record.as_ref().filter(|record| !record.peer.is_empty()) else { return };
        let since_cutover_ms = now.unix_ms().saturating_sub(record.time_ms);
        if report.map_or(since_cutover_ms, |(_, age_ms)| age_ms) < ROLLBACK_INTEREST_MS {
            lines.field("copy_rollback", "unreported");
            lines.field("copy_rollback_peer", record.peer.as_str());
        }
    }
}
