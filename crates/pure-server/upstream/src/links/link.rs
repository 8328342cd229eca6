//! One connection to a server: its state, its open requests, and the bytes in both directions.

use super::lanes::Lanes;
use crate::expected::{Expected, Recipient, Task};
use crate::pool::ServerReport;
use crate::recalls::Recall;
use crate::replies::Batch;
use shoal_protocol::OutputBuffer;
use shoal_protocol::scanner::ReplyScanner;
use shoal_server_core::{ClientCore, Handle, Session};
use shoal_state_machine::{Monotonic, Now};
use std::borrow::Cow;
use std::collections::VecDeque;

/// The maximum number of unanswered requests on a connection. Clients with further ones wait.
const LINK_REQUESTS_MAX: usize = 64 * 1024;
/// The maximum size of the requests that wait to be sent, or that may have to be sent again.
const LINK_OUTPUT_MAX_BYTES: usize = 16 * 1024 * 1024;
/// The capacity that a connection without requests keeps.
const KEPT_REQUESTS: usize = 1024;

/// An attempt to connect to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkId {
    index: u32,
    /// The number of earlier attempts at this entry.
    attempt: u32,
}

impl LinkId {
    #[inline]
    pub(crate) fn index(self) -> usize {
        self.index as usize
    }
}

/// Who uses a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The requests of all clients.
    #[default]
    Shared,
    /// One client at a time, for transactions and commands that wait.
    Own,
    /// The messages for one subscriber.
    Feed,
    /// All requests of one client to this server, for client-side caching.
    Private,
    /// The questions of the proxy about the present servers.
    Discovery,
    /// Those of the owner with any server. See [`crate::Upstream::open_aside`].
    Aside,
}

/// The state that the clients of a connection share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LinkKind {
    pub database: u32,
    pub is_resp3: bool,
    /// See [`Lanes`]. Only shared connections differ in it.
    pub lane: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Closed,
    Opening,
    Open(Handle),
}

/// An entry for a connection to a server.
#[derive(Debug, Default)]
pub(crate) struct Link {
    /// `None` after the server has left the pool. The connection then ends with its last reply.
    server: Option<usize>,
    kind: LinkKind,
    purpose: Purpose,
    /// The client that uses the connection alone now.
    owner: Option<Handle>,
    attempt: u32,
    state: State,
    expected: VecDeque<Expected>,
    /// Copies of the requests in `expected`, if they may have to be sent again.
    kept: OutputBuffer,
    /// The earliest time limit among the requests that have been redirected to this connection.
    redirected_deadline: Option<Monotonic>,
    /// The number of missing replies to the requests that prepare the connection.
    setup_missing: usize,
    /// Requests that wait until the connection is open and prepared.
    waiting: OutputBuffer,
    replaced_at: Option<Monotonic>,
    recall: Recall,
    batch: Batch,
    /// The held requests to which the probes in `expected` belong.
    probes: VecDeque<Recipient>,
    scanner: ReplyScanner,
    /// The begin of an incomplete reply.
    partial: Vec<u8>,
    /// The present reply is too long, so its bytes are dropped.
    is_skipping: bool,
    /// The incomplete reply is large, and other clients would wait behind it.
    is_clogged: bool,
}

/// Whom the connection serves.
impl Link {
    #[inline]
    pub fn server(&self) -> Option<usize> {
        self.server
    }

    pub fn kind(&self) -> LinkKind {
        self.kind
    }

    #[inline]
    pub fn purpose(&self) -> Purpose {
        self.purpose
    }

    #[inline]
    pub fn owner(&self) -> Option<Handle> {
        self.owner
    }

    pub fn assign(&mut self, server: Option<usize>, kind: LinkKind, purpose: Purpose, owner: Option<Handle>) {
        self.server = server;
        self.kind = kind;
        self.purpose = purpose;
        self.owner = owner;
    }

    /// Returns the former kind.
    pub fn replace_kind(&mut self, kind: LinkKind) -> LinkKind {
        std::mem::replace(&mut self.kind, kind)
    }

    /// Lets other clients use the connection after its last reply. Returns false if its purpose forbids that.
    pub fn free(&mut self) -> bool {
        let may_be_freed = matches!(self.purpose, Purpose::Own | Purpose::Feed);
        if may_be_freed {
            self.purpose = Purpose::Own;
            self.owner = None;
        }
        may_be_freed
    }

    pub fn take_owner(&mut self) -> Option<Handle> {
        self.owner.take()
    }

    /// Lets the connection end with its last reply.
    pub fn retire(&mut self) {
        self.server = None;
    }

    /// Whether a client would notice the end of the connection.
    pub fn is_busy(&self) -> bool {
        !self.expected.is_empty() || self.owner.is_some()
    }

    /// Whether the connection is retired, and has its last reply.
    #[inline]
    pub fn is_done(&self) -> bool {
        self.server.is_none() && !self.is_closed() && !self.is_busy() && self.purpose != Purpose::Aside
    }

    /// The time at which the owner has learned that the server is no longer a primary.
    pub fn replaced_at(&self) -> Option<Monotonic> {
        self.replaced_at
    }

    pub fn set_replaced_at(&mut self, at: Option<Monotonic>) {
        self.replaced_at = at;
    }

    pub fn recall(&self) -> Recall {
        self.recall
    }

    pub fn set_recall(&mut self, recall: Recall) {
        self.recall = recall;
    }

    /// Whether a request with this task has no reply yet.
    pub fn awaits(&self, task: Task) -> bool {
        self.expected.iter().any(|expected| expected.task == task)
    }

    /// The latest attempt at the entry with this index.
    pub fn id(&self, index: usize) -> LinkId {
        LinkId { index: index as u32, attempt: self.attempt }
    }

    pub fn begin_attempt(&mut self, index: usize) -> LinkId {
        self.state = State::Opening;
        self.attempt = self.attempt.wrapping_add(1);
        self.id(index)
    }

    /// The earliest time limit of a request.
    pub fn deadline(&self) -> Option<Monotonic> {
        let oldest = self.expected.front().and_then(Expected::deadline);
        oldest.into_iter().chain(self.redirected_deadline).min()
    }

    /// Whether the connection waits for the next client that needs its own.
    pub fn is_spare(&self) -> bool {
        self.purpose == Purpose::Own && self.owner.is_none() && self.expected.is_empty()
    }

    /// Whether the server can have received the requests.
    pub fn is_ready(&self) -> bool {
        matches!(self.state, State::Open(_)) && self.setup_missing == 0
    }

    /// Adds the present numbers of this connection to those of its server.
    pub fn count(&self, report: &mut ServerReport) {
        let requests = self.expected.len() as u64;
        let bytes: u64 = self.expected.iter().map(|expected| u64::from(expected.request_bytes)).sum();
        let (count, size) = match self.state {
            State::Open(_) => {
                report.connections += 1;
                (&mut report.unanswered, &mut report.unanswered_bytes)
            }
            _ => (&mut report.waiting, &mut report.waiting_bytes),
        };
        *count += requests;
        *size += bytes;
    }
}

/// The life of the connection.
impl Link {
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.state == State::Closed
    }

    /// Whether this attempt is the latest one, and has not ended.
    #[inline]
    pub fn is_current(&self, id: LinkId) -> bool {
        self.attempt == id.attempt && !self.is_closed()
    }

    /// The session of the open connection.
    pub fn handle(&self) -> Option<Handle> {
        if let State::Open(handle) = self.state { Some(handle) } else { None }
    }

    /// The connection is open. The requests of `setup` come before all others.
    pub fn open(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        mut session: Session,
        setup: &[(Vec<u8>, Task)],
    ) -> Handle {
        // The server must answer these in the time of the requests behind them.
        let limits = self.expected.front().map(|first| (first.since, first.limit_ms));
        let (since, limit_ms) = limits.unwrap_or((now.monotonic, 0));
        for (index, (request, task)) in setup.iter().enumerate() {
            session.output.extend(request);
            self.expected
                .insert(index, Expected { since, task: *task, ..Expected::unanswered(now, limit_ms) });
        }
        let handle = core.clients.insert(session);
        self.state = State::Open(handle);
        self.setup_missing = setup.len();
        self.send_waiting(core);
        handle
    }

    /// Makes the entry a closed one of this server. Returns the requests without a reply.
    pub fn reset(&mut self, server: Option<usize>) -> VecDeque<Expected> {
        let new = Self { server, attempt: self.attempt, kind: self.kind, ..Self::default() };
        std::mem::replace(self, new).expected
    }
}

/// Requests.
impl Link {
    /// The requests without a reply, the oldest first.
    #[inline]
    pub fn requests(&self) -> &VecDeque<Expected> {
        &self.expected
    }

    /// Whether the connection has as many requests as this part of the limits allows.
    #[inline]
    pub fn is_full(&self, core: &ClientCore, limit_divisor: usize) -> bool {
        let output_bytes = match self.state {
            State::Open(handle) if self.setup_missing == 0 => {
                core.clients.session(handle).map_or(0, |session| session.output.len())
            }
            _ => self.waiting.len(),
        };
        self.expected.len() >= LINK_REQUESTS_MAX / limit_divisor
            || output_bytes.max(self.kept.len()) >= LINK_OUTPUT_MAX_BYTES / limit_divisor
    }

    /// Adds a request, and returns its size. With `keeps_copy`, `write` is called twice.
    #[inline]
    pub fn send(
        &mut self,
        core: &mut ClientCore,
        expected: Expected,
        keeps_copy: bool,
        write: impl Fn(&mut OutputBuffer),
    ) -> usize {
        let open = match self.state {
            State::Open(handle) if self.setup_missing == 0 => {
                core.clients.session_mut(handle).map(|session| (handle, session))
            }
            _ => None,
        };
        let handle = open.as_ref().map(|(handle, _)| *handle);
        let output = open.map_or(&mut self.waiting, |(_, session)| &mut session.output);
        let before = output.len();
        write(output);
        let bytes = output.len() - before;
        if keeps_copy {
            write(&mut self.kept);
        }
        let request_bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.expected.push_back(Expected { request_bytes, ..expected });
        if let Some(handle) = handle {
            core.clients.mark_pending(handle);
        }
        bytes
    }

    /// Adds requests whose replies are not counted.
    pub fn send_stream(&mut self, core: &mut ClientCore, write: impl FnOnce(&mut OutputBuffer)) {
        write(&mut self.waiting);
        self.send_waiting(core);
    }

    /// Sends the requests that have waited, if the connection is prepared.
    pub fn send_waiting(&mut self, core: &mut ClientCore) {
        let State::Open(handle) = self.state else { return };
        if let Some(session) = core.clients.session_mut(handle)
            && self.setup_missing == 0
        {
            session.output.append(&mut self.waiting);
        }
        core.clients.mark_pending(handle);
    }

    /// Sends all present requests of an open connection. Later ones wait for their replies.
    pub fn prepare_again(&mut self, core: &mut ClientCore) {
        if self.handle().is_some() {
            self.setup_missing = 0;
            self.send_waiting(core);
            self.setup_missing = self.expected.len();
        }
    }

    /// Records the time limit of a request that may be earlier than those before it.
    pub fn respect_deadline(&mut self, expected: &Expected) {
        self.redirected_deadline = self.redirected_deadline.into_iter().chain(expected.deadline()).min();
    }

    /// Whether a request is over its time limit.
    pub fn check_deadline(&mut self, now: Monotonic) -> bool {
        if self.deadline().is_none_or(|deadline| deadline > now) {
            return false;
        }
        // A redirected request may already have its reply.
        self.redirected_deadline = self.expected.iter().filter_map(Expected::deadline).min();
        self.redirected_deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Frees the copy of the oldest request, which has its reply.
    #[inline]
    pub fn drop_copy(&mut self, expected: &Expected) {
        self.kept.consume(expected.request_bytes as usize);
    }

    /// Returns the copy of the oldest request.
    pub fn take_copy(&mut self, expected: &Expected) -> Vec<u8> {
        take_front(&mut self.kept, expected.request_bytes as usize)
    }

    /// Returns a copy of each request without a reply. The copies are empty if none were kept.
    pub fn take_copies(&mut self) -> Vec<Vec<u8>> {
        let Self { expected, kept, .. } = self;
        let copy = |expected: &Expected| {
            if kept.is_empty() { Vec::new() } else { take_front(kept, expected.request_bytes as usize) }
        };
        expected.iter().map(copy).collect()
    }

    pub fn has_probes(&self) -> bool {
        !self.probes.is_empty()
    }

    pub fn begin_probe(&mut self, to: Recipient) {
        self.probes.push_back(to);
    }

    /// Returns the held request of the oldest probe.
    pub fn end_probe(&mut self) -> Option<Recipient> {
        self.probes.pop_front()
    }
}

/// Replies.
impl Link {
    /// Puts new bytes behind the incomplete reply. [`Link::end_input`] must follow.
    #[inline]
    pub fn begin_input<'a>(&mut self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        if self.partial.is_empty() {
            return Cow::Borrowed(bytes);
        }
        let mut partial = std::mem::take(&mut self.partial);
        partial.extend_from_slice(bytes);
        Cow::Owned(partial)
    }

    /// The length of the first reply, if it is complete. The error means invalid bytes.
    #[inline]
    pub fn scan(&mut self, bytes: &[u8]) -> Result<Option<usize>, ()> {
        self.scanner.end(bytes).map_err(drop)
    }

    /// Takes the scanned beginning of an incomplete reply. Returns the number of its bytes that the caller
    /// must drop, because it answers a read and exceeds `max_bytes`. A single string can have any size.
    pub fn skip_long_read(&mut self, beginning: &[u8], max_bytes: usize) -> usize {
        let is_read = |expected: &Expected| expected.to.is_some() && !expected.may_write();
        self.is_skipping |= beginning.len() > max_bytes
            && !beginning.starts_with(b"$")
            && self.expected.front().is_some_and(is_read);
        if self.is_skipping { self.scanner.skip(beginning.len()) } else { 0 }
    }

    /// Must follow each complete reply. Returns whether [`Link::skip_long_read`] has dropped a part of it.
    #[inline]
    pub fn end_skipping(&mut self) -> bool {
        std::mem::take(&mut self.is_skipping)
    }

    /// Keeps the begin of an incomplete reply. Returns true if [`Link::is_clogged`] has changed.
    #[inline]
    pub fn end_input(&mut self, partial: Vec<u8>, lanes: Lanes) -> bool {
        self.partial = partial;
        if self.expected.is_empty() && self.expected.capacity() > 4 * KEPT_REQUESTS {
            self.expected.shrink_to(KEPT_REQUESTS);
        }
        let is_clogged =
            self.purpose == Purpose::Shared && (self.is_skipping || lanes.is_large(self.partial.len()));
        std::mem::replace(&mut self.is_clogged, is_clogged) != is_clogged
    }

    pub fn is_clogged(&self) -> bool {
        self.is_clogged
    }

    /// Takes a reply that comes before the last one of its request. Returns false for other replies.
    #[inline]
    pub fn skip(&mut self, reply: &[u8]) -> bool {
        self.expected.front().is_some_and(|first| first.skipped > 0 && self.batch.skip(first.skipped, reply))
    }

    /// Removes the request that has got its last reply.
    #[inline]
    pub fn take_request(&mut self) -> Option<Expected> {
        self.expected.pop_front()
    }

    /// Ends a request with several commands. See [`Batch::finish`].
    pub fn end_batch(&mut self, reply: &[u8]) -> Option<Vec<u8>> {
        self.batch.finish(reply)
    }

    /// Counts a reply. Returns true if its request has prepared the connection.
    #[inline]
    pub fn count_setup(&mut self) -> bool {
        let is_setup = self.setup_missing > 0;
        self.setup_missing = self.setup_missing.saturating_sub(1);
        is_setup
    }
}

/// Removes the first bytes of a buffer.
fn take_front(buffer: &mut OutputBuffer, count: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(count);
    for slice in buffer.slices(usize::MAX) {
        bytes.extend_from_slice(&slice[..slice.len().min(count - bytes.len())]);
        if bytes.len() == count {
            break;
        }
    }
    buffer.consume(bytes.len());
    bytes
}
