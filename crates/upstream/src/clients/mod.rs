//! The open requests of each client, and the way of their answers to its output.

pub mod stream_ends;
pub mod wait;

use crate::clients::wait::Wait;
use crate::links::{Expected, Recipient};
use crate::own_links::{Binding, Tracking};
use crate::replies::{Answer, Join, ReplyQueue};
use crate::upstream::{Event, Upstream};
use shoal_protocol::{Command, CommandId, Request};
use shoal_server_core::{ClientCore, Close, Handle};
use shoal_state_machine::Now;

/// The number of unanswered requests from which a client waits. Within the range, the size of its replies decides.
pub const OPEN_REQUESTS: std::ops::RangeInclusive<usize> = 4..=16 * 1024;
/// The probable size of a client's open replies. Other clients of the connection wait behind them.
const OPEN_REPLIES_BYTES: usize = 4 * 1024 * 1024;
/// The probable size of the first replies.
const FIRST_REPLY_BYTES: usize = 32 * 1024;
/// The unread replies at which a client is disconnected.
const UNREAD_MAX_BYTES: usize = 1024 * 1024 * 1024;

/// Encoded requests, and their number.
pub type Messages = (Vec<u8>, u32);

/// The way in which the replies of servers make the reply to a request.
#[derive(Debug)]
pub enum Shape {
    Whole,
    /// One reply whose errors all become one text, as in twemproxy.
    WholeWithOneError,
    Parts(Join),
}

/// The requests of a client that are not finished. The fields that keep their order are private.
#[derive(Debug, Default)]
pub(crate) struct Client {
    replies: ReplyQueue,
    /// The connection ends after the last reply.
    is_ending: bool,
    /// The probable size of a reply, after the first one. Rises at once, and falls slowly.
    reply_bytes: Option<usize>,
    /// The version of the pool that has chosen the servers of the open requests.
    version: u64,
    /// See `lanes.rs`.
    lane: u8,
    /// The next request runs after the last reply.
    waits_for_replies: bool,
    /// The last request waits for data on a server.
    pub wait: Option<Wait>,
    pub binding: Option<Binding>,
    /// The messages to publish if the last EXEC succeeds.
    pub messages: Messages,
    /// A server has given back a transaction with WATCH, so the owner must run the next one.
    pub hands_over_next: bool,
    /// The database after SELECT.
    pub database: Option<u32>,
    pub tracking: Option<Box<Tracking>>,
    /// The connection that carries all bytes in both directions.
    pub tunnel: Option<usize>,
    /// The number of requests and parts that are on their way to a server.
    sent: u32,
    /// The [`server_bit`]s of the servers that have got requests since the client last had all replies.
    used_servers: u64,
    /// The number of the latest request that can change data.
    last_write: u64,
}

/// Several servers can share a bit.
#[inline]
fn server_bit(server: usize) -> u64 {
    1 << (server % 64)
}

impl Client {
    /// Records that a request or a part has left for a server.
    #[inline]
    pub fn record_sent(&mut self, server: Option<usize>, to: &Recipient, may_write: bool) {
        self.sent += 1;
        self.used_servers |= server.map_or(0, server_bit);
        if may_write {
            self.last_write = self.last_write.max(to.number);
        }
    }

    /// Records that a server has answered a request, or has lost it.
    #[inline]
    pub fn record_return(&mut self) {
        self.sent = self.sent.saturating_sub(1);
    }

    /// Whether a request is on its way to a server.
    pub fn has_sent(&self) -> bool {
        self.sent > 0
    }

    /// Whether a request that can change data has left after this one.
    pub fn has_written_after(&self, to: &Recipient) -> bool {
        self.last_write > to.number
    }

    #[inline]
    pub fn lane(&self) -> u8 {
        self.lane
    }

    #[inline]
    fn reply_bytes(&self) -> usize {
        self.reply_bytes.unwrap_or(FIRST_REPLY_BYTES)
    }
}

impl Upstream {
    /// Must precede the first request of a client.
    #[inline]
    pub fn admit(&mut self, client: Handle) {
        if self.clients.len() <= client.0 as usize {
            self.clients.resize_with(client.0 as usize + 1, Client::default);
        }
    }

    /// Forgets a client after its end or RESET. The servers then forget its transaction, and end its waiting.
    pub fn forget(&mut self, core: &mut ClientCore, client: Handle) {
        self.admit(client);
        self.end_own_links(core, client);
        self.holds.forget(client);
        self.clients[client.0 as usize] = Client::default();
    }

    #[inline]
    pub(crate) fn client(&self, client: Handle) -> Option<&Client> {
        self.clients.get(client.0 as usize)
    }

    /// Whether a client still waits for a reply.
    #[inline]
    pub fn owes_replies(&self, client: Handle) -> bool {
        self.client(client).is_some_and(|state| !state.replies.is_empty())
    }

    /// Whether all earlier requests of a client have their replies, or the client has left.
    pub fn is_next(&self, core: &ClientCore, expected: &Expected) -> bool {
        let to = expected.to.filter(|to| self.is_connected(core, to));
        to.is_none_or(|to| self.clients[to.client.0 as usize].replies.first() == to.number)
    }

    pub(crate) fn has_later_requests(&self, to: &Recipient) -> bool {
        let replies = &self.clients[to.client.0 as usize].replies;
        replies.first() + replies.len() as u64 > to.number + 1
    }

    /// Whether a client has client-side caching.
    pub fn is_tracking(&self, client: Handle) -> bool {
        self.client(client).is_some_and(|state| state.tracking.is_some())
    }

    /// Whether a request of a client is on its way to a server, or waits for its next attempt.
    pub fn has_requests_out(&self, client: Handle) -> bool {
        self.client(client).is_some_and(|state| state.sent > 0) || !self.holds.of(client).is_empty()
    }

    /// Whether a client has as many open requests as this part of the limits allows.
    #[inline]
    pub fn has_enough(&self, client: Handle, limit_divisor: usize) -> bool {
        let state = &self.clients[client.0 as usize];
        let open = state.replies.len() * limit_divisor;
        open >= *OPEN_REQUESTS.start()
            && (open >= *OPEN_REQUESTS.end()
                || open.saturating_mul(state.reply_bytes()) >= OPEN_REPLIES_BYTES)
    }

    /// The number of replies that all clients wait for.
    pub fn open_requests(&self) -> usize {
        self.clients.iter().map(|client| client.replies.len()).sum()
    }

    /// The size of the replies of a client that wait for earlier ones.
    pub fn waiting_bytes(&self, client: Handle) -> usize {
        self.client(client).map_or(0, |state| state.replies.bytes())
    }

    /// Whether the last request of a client is one that waits for data.
    #[inline]
    pub fn is_blocked(&self, client: Handle) -> bool {
        self.client(client).is_some_and(|state| state.wait.is_some())
    }

    #[inline]
    pub fn tunnel(&self, client: Handle) -> Option<usize> {
        self.client(client)?.tunnel
    }

    /// After WATCH, a client must see the present values. A replica that loses its primary would neither wake a waiting client nor
    /// invalidate a cache.
    #[inline]
    pub(crate) fn may_read_replica(&self, client: Handle) -> bool {
        let state = &self.clients[client.0 as usize];
        state.binding.is_none() && state.wait.is_none() && state.tracking.is_none()
    }

    /// Whether the next request of a client must wait for the replies to earlier ones, because it could overtake them. This is always
    /// possible if it `changes_link`.
    #[inline]
    pub fn must_wait(&mut self, client: Handle, changes_link: bool) -> bool {
        let (state, version) = (&mut self.clients[client.0 as usize], self.pool.version());
        state.waits_for_replies |= std::mem::replace(&mut state.version, version) != version;
        if state.replies.is_empty() {
            state.used_servers = 0;
            state.lane = self.lanes.choose(state.reply_bytes());
            if state.waits_for_replies {
                (state.waits_for_replies, state.wait) = (false, None);
            }
        } else {
            state.waits_for_replies |= self.lanes.must_leave(state.lane, state.reply_bytes());
        }
        (state.waits_for_replies || changes_link) && !state.replies.is_empty()
    }

    /// Announces the next command of a client, after [`Upstream::must_wait`] has returned false.
    #[inline]
    pub(crate) fn adapt_lane(&mut self, client: Handle, command: Option<&Command>) {
        let state = &mut self.clients[client.0 as usize];
        if let Some(command) = command.filter(|_| state.replies.is_empty()) {
            state.lane = self.lanes.adapt(state.lane, command);
        }
    }

    /// Whether the owner can run a request for this home itself. It would overtake no open request, and no server has to track
    /// its keys. [`Upstream::must_wait`] must have returned false.
    #[inline]
    pub fn may_bypass(&mut self, client: Handle, home: usize) -> bool {
        let state = &self.clients[client.0 as usize];
        let is_unused = |server| state.used_servers & server_bit(server) == 0;
        state.tracking.is_none()
            && (state.replies.is_empty() || self.pool.server_at(home, false).is_some_and(is_unused))
    }

    /// Lets the next request of a client wait for all replies.
    pub fn wait_for_replies(&mut self, client: Handle) {
        self.clients[client.0 as usize].waits_for_replies = true;
    }

    /// Announces a request that waits for data. It is then sent with [`Task::Waiting`].
    pub fn block(&mut self, now: Now, client: Handle, command: Option<CommandId>, request: &Request<'_>) {
        let state = &mut self.clients[client.0 as usize];
        (state.waits_for_replies, state.wait) = (true, Some(Wait::new(now.monotonic, command, request)));
    }

    /// [`Upstream::follow_session`] must follow.
    pub fn select(&mut self, client: Handle, database: u32) {
        self.clients[client.0 as usize].database = Some(database);
    }

    /// Gives the reply to a request its place in the order. The result, or each of its parts, must be sent, delayed or answered.
    #[inline]
    pub fn expect(
        &mut self,
        core: &ClientCore,
        now: Now,
        client: Handle,
        command: Option<&'static Command>,
        shape: Shape,
    ) -> Expected {
        let replies = &mut self.clients[client.0 as usize].replies;
        let number = match shape {
            Shape::Whole => replies.expect(),
            Shape::WholeWithOneError => replies.expect_all(),
            Shape::Parts(join) => replies.expect_parts(join),
        };
        let client_id = core.clients.session(client).map_or(0, |session| session.id);
        let to = Some(Recipient { client, client_id, number, part: 0 });
        Expected { to, command, ..Expected::unanswered(now, self.settings.limit_ms) }
    }

    /// Answers a request without a server.
    pub fn reply(&mut self, core: &mut ClientCore, client: Handle, reply: &[u8]) {
        self.counters.refused += u64::from(reply.starts_with(b"-"));
        self.enqueue(core, client, reply);
    }

    /// Gives a client the reply to a request that the owner has run, after all earlier replies.
    pub fn enqueue(&mut self, core: &mut ClientCore, client: Handle, reply: &[u8]) {
        if let Some(session) = core.clients.session_mut(client) {
            let replies = &mut self.clients[client.0 as usize].replies;
            let unread_bytes = session.output.len() + replies.bytes();
            replies.reply(reply, &mut session.output);
            self.limit_unread(core, client, unread_bytes);
            core.clients.mark_pending(client);
        }
    }

    /// Gives a client the answer to a request or to a part of it.
    #[inline]
    pub fn answer(&mut self, core: &mut ClientCore, expected: &Expected, answer: Answer<'_>) {
        let Some(to) = &expected.to else { return };
        let session = core.clients.session_mut(to.client).filter(|session| session.id == to.client_id);
        let Some(session) = session.filter(|session| session.close != Close::Now) else { return };
        let client = &mut self.clients[to.client.0 as usize];
        let (Answer::Reply(reply) | Answer::Error(reply)) = answer;
        client.reply_bytes = Some(reply.len().max(client.reply_bytes() - client.reply_bytes() / 16));
        let unread_bytes = session.output.len() + client.replies.bytes();
        client.replies.answer(to.number, to.part, answer, &mut session.output);
        if client.is_ending && client.replies.is_empty() {
            session.close = Close::AfterReply;
        }
        core.clients.mark_pending(to.client);
        self.limit_unread(core, to.client, unread_bytes);
    }

    /// Answers a request or a part with an error of the proxy.
    pub fn refuse(&mut self, core: &mut ClientCore, expected: &Expected, error: &[u8]) {
        self.counters.refused += 1;
        self.answer(core, expected, Answer::Error(error));
    }

    /// Whether a client that is leaving still gets replies. Data for a client that has left would be lost, so its waiting ends at once.
    pub fn can_get_replies(&self, client: Handle) -> bool {
        self.owes_replies(client) && !self.is_blocked(client)
    }

    /// See `ClientService::has_deferred_request`.
    pub fn has_deferred_request(&self, core: &ClientCore, client: Handle) -> bool {
        let waits = self.is_blocked(client) && self.owes_replies(client);
        !waits && core.clients.session(client).is_some_and(|session| session.is_deferred)
    }

    /// A client sends no more input. Returns true if its last reply will end the connection.
    pub fn input_ended(&mut self, client: Handle) -> bool {
        let still_reads = self.can_get_replies(client);
        if still_reads {
            self.end_with_last_reply(client);
        }
        still_reads
    }

    /// Lets the last reply that a client waits for end its connection.
    pub(crate) fn end_with_last_reply(&mut self, client: Handle) {
        self.clients[client.0 as usize].is_ending = true;
    }

    /// Disconnects a client, and writes the reason to the log.
    pub fn expel(&mut self, core: &mut ClientCore, client: Handle, reason: &str) {
        if let Some(session) = core.clients.session(client).filter(|session| session.close != Close::Now) {
            let address = &session.identity.address;
            self.events.push_back(Event::Notice(format!(
                "the client at {address} is disconnected, because it {reason}"
            )));
            core.close(client, Close::Now);
        }
    }

    /// Disconnects a client that has this size of unread replies and gets another one, if that is too much.
    #[inline]
    fn limit_unread(&mut self, core: &mut ClientCore, client: Handle, bytes: usize) {
        if bytes > UNREAD_MAX_BYTES && self.limits_unread {
            self.expel(core, client, "has 1 GiB of unread replies");
        }
    }
}
