//! The limits for requests, unread replies and memory. Each one hits the client that causes the load.

use super::{Action, ProxyServer};
use shoal_server_core::{ClientCore, ClientKind, Handle};
use shoal_state_machine::{Monotonic, Now};
use shoal_upstream::Upstream;

/// The unread replies from which a client waits while it reads.
/// A client that does not read may be sending a pipeline, and would wait for ever.
const READING_MAX_BYTES: u64 = 64 * 1024 * 1024;
/// A client with less memory is never disconnected for the memory limit.
const SMALL_CLIENT_BYTES: usize = 64 * 1024;
/// The time in which all threads can disconnect their largest clients. Afterwards, requests are refused.
const REPLACEMENT_MS: u64 = 1000;

/// Whether a client reads its replies.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// The number of looks at unread replies since the client has last read.
    looks: u8,
    /// The client has read since the last search for idle clients.
    was_active: bool,
}

impl Load {
    #[inline]
    pub fn has_read(&mut self) {
        self.looks = 0;
        self.was_active = true;
    }

    fn is_reading(&self) -> bool {
        self.looks < 2
    }
}

/// The memory of the process, compared with the limit of the pool.
#[derive(Debug, Default)]
pub(super) struct Memory {
    used_bytes: u64,
    max_bytes: Option<u64>,
    /// The memory has been within this limit, so the end of some clients can help.
    has_fitted: bool,
    over_since: Option<Monotonic>,
}

impl Memory {
    pub fn set_limit(&mut self, max_bytes: Option<u64>) {
        self.has_fitted &= max_bytes == self.max_bytes;
        self.max_bytes = max_bytes;
    }

    pub fn set_used(&mut self, bytes: u64) {
        self.used_bytes = bytes;
        if !self.is_over() {
            self.has_fitted = true;
            self.over_since = None;
        }
    }

    #[inline]
    pub fn is_over(&self) -> bool {
        self.max_bytes.is_some_and(|max| self.used_bytes > max)
    }

    #[inline]
    pub fn refuses(&self, now: Monotonic) -> bool {
        self.is_over()
            && (!self.has_fitted
                || self.over_since.is_some_and(|since| now.ms_since(since) >= REPLACEMENT_MS))
    }

    /// Whether a client has as many open requests or unread replies as this part of the limits allows.
    #[inline]
    pub fn is_busy(
        &self,
        core: &ClientCore,
        upstream: &Upstream,
        client: Handle,
        load: &Load,
        limit_divisor: usize,
    ) -> bool {
        let output_bytes = core.clients.session(client).map_or(0, |session| session.output.len());
        let max_bytes = self.max_bytes.map_or(u64::MAX, |max| max / 8).min(READING_MAX_BYTES);
        upstream.clients().has_enough(client, limit_divisor)
            || (output_bytes * limit_divisor) as u64 > max_bytes && load.is_reading()
            || self.is_over() && upstream.clients().owes_replies(client)
    }
}

impl ProxyServer {
    /// Whether the cause of a pause has ended for some client.
    pub(super) fn can_resume(&self) -> bool {
        self.relay.can_resume(&self.core, &self.upstream, |client| {
            self.memory.is_busy(&self.core, &self.upstream, client, &self.clients[client.0 as usize].load, 2)
        })
    }

    /// Continues with the requests of clients whose cause has ended.
    pub(super) fn resume_clients(&mut self) {
        let Self { relay, core, upstream, memory, clients, actions, .. } = self;
        let is_busy = |core: &ClientCore, client: Handle| {
            memory.is_busy(core, upstream, client, &clients[client.0 as usize].load, 2)
        };
        relay.resume(core, upstream, is_busy, |client| actions.push(Action::Resume(client)));
    }

    /// Finds the clients that have stopped reading.
    pub(super) fn look_at_readers(&mut self) {
        for (client, _) in self.core.clients.iter().filter(|(_, session)| !session.output.is_empty()) {
            if let Some(state) = self.clients.get_mut(client.0 as usize) {
                state.load.looks = state.load.looks.saturating_add(1);
            }
        }
    }

    /// The memory is over its limit. Disconnects the largest client, if it has a great part of it or does not
    /// read.
    pub(super) fn free_memory(&mut self, now: Now) {
        self.memory.over_since.get_or_insert(now.monotonic);
        self.relay.ask_for_chores();
        let great_bytes = self.memory.max_bytes.unwrap_or(u64::MAX) / 4;
        let clients = self.core.clients.iter().filter(|(_, session)| session.kind == ClientKind::Normal);
        let sizes = clients.filter_map(|(client, session)| {
            let state = self.clients.get(client.0 as usize);
            let bytes = session.output.len()
                + session.memory.input_bytes
                + self.relay.queued_bytes(client)
                + self.upstream.clients().waiting_bytes(client);
            let is_cause = bytes as u64 >= great_bytes || state.is_some_and(|state| !state.load.is_reading());
            (is_cause && bytes >= SMALL_CLIENT_BYTES).then_some((client, bytes))
        });
        if let Some((client, bytes)) = sizes.max_by_key(|&(_, bytes)| bytes) {
            let reason = format!("needs {bytes} bytes, and the proxy has reached its memory limit");
            self.upstream.expel(&mut self.core, client, &reason);
            self.memory.over_since = Some(now.monotonic);
        }
    }

    /// Disconnects silent clients. A client that waits for a reply or a message, or reads one, is not silent.
    pub(super) fn close_idle_clients(&mut self, now: Now) {
        for (client, state) in (0..).map(Handle).zip(&mut self.clients) {
            let waits = self.upstream.clients().owes_replies(client)
                || self.relay.is_subscriber(client)
                || self.upstream.clients().tunnel(client).is_some();
            if (std::mem::replace(&mut state.load.was_active, waits) || waits)
                && let Some(session) = self.core.clients.session_mut(client)
            {
                session.last_input_at = now.monotonic;
            }
        }
        self.core.close_idle_clients(now);
    }
}
