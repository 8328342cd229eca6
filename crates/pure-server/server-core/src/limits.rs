//! The limit for the pending output of a client: `client-output-buffer-limit`.
//!
//! The node checks the limits after each command of a client, and after each command that pushes output to
//! other clients. It does this also inside a batch, so that no client can exceed its limit by much.

use crate::client_core::ClientCore;
use crate::client_line::ClientType;
use crate::host::{CoreHost, LogLevel};
use crate::{Admission, ClientKind, Close, Handle, Session};
use shoal_config::{ClientClass, OutputBufferLimit};
use shoal_protocol::request::Limits;
use shoal_state_machine::{Monotonic, Now};

/// The node does not check the limits for less output than this.
/// Redis also gives every client a buffer of this size.
pub const UNCHECKED_OUTPUT_BYTES: usize = 16 * 1024;

/// The limit for the input and the output of a link between nodes. It carries the requests of many clients,
/// whose own limits apply on the other node.
pub const LINK_BUFFER_MAX_BYTES: u64 = 4 << 30;
const OF_LINKS: OutputBufferLimit =
    OutputBufferLimit { hard_bytes: LINK_BUFFER_MAX_BYTES, soft_bytes: 0, soft_seconds: 0 };
/// The limit for clients that have not logged in.
/// They could otherwise fill the memory with replies that they never read.
const BEFORE_LOGIN: OutputBufferLimit =
    OutputBufferLimit { hard_bytes: UNCHECKED_OUTPUT_BYTES as u64, soft_bytes: 0, soft_seconds: 0 };

/// Whether `waiting_bytes` of output exceed a limit.
/// The caller keeps `over_soft_since` for each client between the calls.
pub fn is_over_limit(
    limit: OutputBufferLimit,
    waiting_bytes: u64,
    over_soft_since: &mut Option<Monotonic>,
    now: Monotonic,
) -> bool {
    let is_over_soft = limit.soft_bytes > 0 && waiting_bytes >= limit.soft_bytes;
    if !is_over_soft {
        *over_soft_since = None;
    }
    if limit.hard_bytes > 0 && waiting_bytes >= limit.hard_bytes {
        return true;
    }
    if !is_over_soft {
        return false;
    }
    let since = *over_soft_since.get_or_insert(now);
    now.ms_since(since) > limit.soft_seconds.saturating_mul(1000)
}

impl ClientCore {
    /// Records that another client or the server has pushed output to this client.
    pub fn record_output(&mut self, handle: Handle, waiting_bytes: usize) {
        self.record_client_memory(handle);
        if waiting_bytes > UNCHECKED_OUTPUT_BYTES
            && self.clients.session(handle).is_none_or(|session| self.has_reached_limit(session))
            && !self.over_output_limit.contains(&handle)
        {
            self.over_output_limit.push(handle);
        }
    }

    /// Checks the output of the client whose command has just run.
    pub fn check_own_output(&mut self, now: Now, host: &mut dyn CoreHost, session: &mut Session) {
        if !self.is_output_over(session, now) {
            return;
        }
        let mut line = String::new();
        crate::client_line::write_line(&mut line, session, &self.users, now, None);
        let text = format!(
            "Client {} scheduled to be closed ASAP for overcoming of output buffer limits.",
            line.trim_end()
        );
        host.log(LogLevel::Warning, &text);
        session.close = Close::Now;
        session.output.clear();
        self.stats.output_limit_disconnections += 1;
    }

    /// Checks the clients that received pushed output, and those over their soft limit.
    pub fn check_output_limits(&mut self, now: Now, host: &mut dyn CoreHost) {
        for handle in std::mem::take(&mut self.over_output_limit) {
            let Some(mut session) = self.clients.take(handle) else { continue };
            if session.is_limited() {
                self.check_own_output(now, host, &mut session);
            }
            // A client over its soft limit is checked again until it has read enough or the time limit has
            // passed.
            if session.memory.over_soft_limit_since.is_some() && session.is_limited() {
                self.over_output_limit.push(handle);
            }
            self.clients.put_back(handle, session);
        }
    }

    /// The limit for the pending output of a client.
    #[inline]
    pub fn output_limit(&self, session: &Session) -> OutputBufferLimit {
        if !self.is_admitted(session) && session.kind == ClientKind::Normal {
            return BEFORE_LOGIN;
        }
        let class = match session.kind {
            ClientKind::Export => ClientClass::Replica,
            _ => ClientType::of(session).class(),
        };
        let limits = &self.config.client_output_buffer_limit;
        match limits.of(class) {
            // The requests of others cause its output. So it needs a limit, like a subscriber.
            limit if session.is_monitor && limit.hard_bytes == 0 => limits.of(ClientClass::Pubsub),
            _ if session.admission == Admission::Link
                && class == ClientClass::Normal
                && !session.is_monitor =>
            {
                OF_LINKS
            }
            limit => limit,
        }
    }

    /// The limits for the next request on a connection.
    #[inline]
    pub fn input_limits(&self, handle: Handle) -> Limits {
        let session = self.clients.session(handle);
        let least_bytes = session.map_or(0, least_input_bytes);
        let bulk_bytes = self.config.proto_max_bulk_len_bytes.max(least_bytes);
        let buffer_bytes = self.config.client_query_buffer_limit_bytes.max(least_bytes);
        Limits {
            max_bulk_bytes: i64::try_from(bulk_bytes).unwrap_or(i64::MAX),
            max_buffer_bytes: usize::try_from(buffer_bytes).unwrap_or(usize::MAX),
            authenticated: session
                .is_some_and(|session| self.is_admitted(session) && !self.needs_secret(session)),
        }
    }

    /// Disconnects a client whose transaction needs more memory than `client-query-buffer-limit` allows.
    pub fn check_queue(&mut self, now: Now, host: &mut dyn CoreHost, session: &mut Session) {
        let queued_bytes = session.transaction.as_ref().map_or(0, |transaction| transaction.size_bytes);
        let limit_bytes = self.config.client_query_buffer_limit_bytes.max(least_input_bytes(session));
        if queued_bytes as u64 <= limit_bytes || session.is_internal {
            return;
        }
        let line = String::from_utf8_lossy(&self.line_for_log(now, session)).into_owned();
        host.log(LogLevel::Warning, &format!("Closing a client whose transaction is too large: {line}"));
        session.close = Close::Now;
        session.transaction = None;
        self.stats.query_limit_disconnections += 1;
    }

    /// Logs that the input of a client exceeds `client-query-buffer-limit`.
    #[cold]
    pub fn log_input_limit(&self, now: Now, host: &mut (impl CoreHost + ?Sized), handle: Handle) {
        let Some(session) = self.clients.session(handle) else { return };
        let line = String::from_utf8_lossy(&self.line_for_log(now, session)).into_owned();
        host.log(LogLevel::Warning, &format!("Closing client that reached max query buffer length: {line}"));
    }

    /// Whether a check of the output could have an effect. This keeps the list of clients to check short,
    /// because each message searches it once for each subscriber.
    fn has_reached_limit(&self, session: &Session) -> bool {
        let OutputBufferLimit { hard_bytes, soft_bytes, .. } = self.output_limit(session);
        let is_reached = |limit_bytes| limit_bytes > 0 && session.output.len() as u64 >= limit_bytes;
        is_reached(hard_bytes) || is_reached(soft_bytes) || session.memory.over_soft_limit_since.is_some()
    }

    fn is_output_over(&mut self, session: &mut Session, now: Now) -> bool {
        let limit = self.output_limit(session);
        let waiting_bytes = session.output.len() as u64;
        is_over_limit(limit, waiting_bytes, &mut session.memory.over_soft_limit_since, now.monotonic)
    }
}

#[inline]
fn least_input_bytes(session: &Session) -> u64 {
    if session.admission == Admission::Link || session.choices.copy_token != 0 {
        LINK_BUFFER_MAX_BYTES
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn soft_limits_apply_after_a_time() {
        let limit = OutputBufferLimit { hard_bytes: 100, soft_bytes: 50, soft_seconds: 2 };
        let mut since = None;
        let mut is_over =
            |bytes, second: u64| is_over_limit(limit, bytes, &mut since, Monotonic::from_ms(second * 1000));
        for (bytes, second, expected) in [
            (100, 0, true),
            (49, 1, false),
            (60, 2, false),
            (60, 4, false),
            (40, 5, false),
            (60, 6, false),
            (60, 8, false),
            (60, 9, true),
        ] {
            assert_eq!(is_over(bytes, second), expected, "{bytes} bytes at {second} s");
        }
        let none = OutputBufferLimit { hard_bytes: 0, soft_bytes: 0, soft_seconds: 0 };
        assert!(!is_over_limit(none, u64::MAX, &mut None, Monotonic(0)));
    }
}
