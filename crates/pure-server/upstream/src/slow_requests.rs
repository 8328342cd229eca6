//! Writes requests that have needed too long to the log.

use crate::encoded::ACCEPTED;
use shoal_protocol::{Command, RequestReader};
use shoal_server_core::{ClientCore, Handle, LogKind};
use shoal_state_machine::Now;

/// The maximum number of lines about slow requests in a second.
const LINES_MAX: u32 = 20;

#[derive(Debug, Default)]
pub(crate) struct SlowRequests {
    /// The time from which a request is slow.
    from_us: Option<u64>,
    /// A second since 1970, and the number of lines in it.
    second: u64,
    count: u32,
}

impl SlowRequests {
    pub fn set_limit(&mut self, slow_ms: Option<u64>) {
        self.from_us = slow_ms.map(|ms| ms.saturating_mul(1000));
    }

    #[inline]
    pub fn is_slow(&self, duration_us: u64) -> bool {
        self.from_us.is_some_and(|from_us| duration_us >= from_us)
    }

    /// Records a slow request. Returns its text for the log, unless this second has had enough lines.
    pub fn record(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        client: Handle,
        request: &[u8],
        duration_us: u64,
    ) -> Option<String> {
        if std::mem::replace(&mut self.second, now.unix_s()) != now.unix_s() {
            self.count = 0;
        }
        self.count += 1;
        if self.count > LINES_MAX {
            return None;
        }
        let mut reader = RequestReader::new();
        reader.feed(request);
        let request = reader.next(&ACCEPTED).ok()??;
        let session = core.clients.session(client)?;
        let command = Command::lookup(request.argument(0))?;
        // The log of slow commands shortens long words and hides passwords.
        core.command_logs.add((LogKind::Slow, duration_us), &core.config, now, session, (command, &request));
        let words = core.command_logs.entries(LogKind::Slow).take(1).flat_map(|entry| &entry.words);
        let words: Vec<String> = words.map(|word| word.escape_ascii().to_string()).collect();
        let address = &session.identity.address;
        Some(format!("needed {} ms for '{}' of {address}", duration_us / 1000, words.join(" ")))
    }
}
