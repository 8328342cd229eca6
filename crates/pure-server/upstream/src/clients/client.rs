//! The open requests of one client, and the rules that keep later requests from overtaking them.

use super::own_links::OwnLinks;
use super::wait::{FirstAttempt, Wait};
use super::written::{Written, server_bit};
use crate::expected::{Expected, Recipient};
use crate::links::Lanes;
use crate::replies::{Answer, ReplyQueue};
use shoal_protocol::join::{Followup, Join};
use shoal_protocol::{Command, CommandId, OutputBuffer, Request};
use shoal_state_machine::Monotonic;

/// The number of unanswered requests from which a client waits.
/// Within the range, the size of its replies decides.
pub const OPEN_REQUESTS: std::ops::RangeInclusive<usize> = 4..=16 * 1024;
/// The probable size of a client's open replies. Other clients of the connection wait behind them.
const OPEN_REPLIES_BYTES: usize = 4 * 1024 * 1024;
/// The probable size of the first replies.
const FIRST_REPLY_BYTES: usize = 32 * 1024;

/// The way in which the replies of servers make the reply to a request.
#[derive(Debug)]
pub enum Shape {
    Whole,
    /// One reply whose errors all become one text, as in twemproxy.
    WholeWithOneError,
    Parts(Join),
}

#[derive(Debug, Default)]
pub struct Client {
    replies: ReplyQueue,
    /// The connection ends after the last reply.
    is_ending: bool,
    /// The probable size of a reply, after the first one. Rises at once, and falls slowly.
    reply_bytes: Option<usize>,
    /// The version of the pool that has chosen the servers of the open requests.
    version: u64,
    /// See [`Lanes`].
    lane: u8,
    /// The next request runs after the last reply.
    waits_for_replies: bool,
    /// The last request waits for data on a server.
    wait: Option<Wait>,
    own_links: OwnLinks,
    /// The database after SELECT.
    database: Option<u32>,
    /// The number of requests and parts that are on their way to a server.
    sent: u32,
    /// The [`server_bit`]s of the servers that have got requests since the client last had all replies.
    used_servers: u64,
    /// The last of these servers, and whether there was another one.
    last_server: Option<usize>,
    is_spread: bool,
    /// The owner has kept one of the open requests, to send it later.
    has_kept: bool,
    /// The number of the request after the latest one that can change data.
    writes_until: u64,
    written: Written,
}

impl Client {
    /// Lets the next request wait for all replies.
    pub fn wait_for_replies(&mut self) {
        self.waits_for_replies = true;
    }

    /// Announces a request that waits for data. It is then sent with [`crate::Task::Waiting`].
    pub fn block(&mut self, now: Monotonic, command: Option<CommandId>, request: &Request<'_>) {
        self.waits_for_replies = true;
        self.wait = Some(Wait::new(now, command, request));
    }

    /// The state of the open request that waits for data, if there is one.
    pub fn first_attempt(&mut self) -> Option<&mut FirstAttempt> {
        if self.replies.is_empty() {
            return None;
        }
        self.wait.as_mut().map(|wait| &mut wait.first_attempt)
    }

    /// [`crate::Upstream::follow_session`] must follow.
    pub fn select(&mut self, database: u32) {
        self.database = Some(database);
    }

    /// Whether the client still waits for a reply.
    #[inline]
    pub(crate) fn owes_replies(&self) -> bool {
        !self.replies.is_empty()
    }

    #[inline]
    pub(crate) fn replies(&self) -> &ReplyQueue {
        &self.replies
    }

    #[inline]
    pub(crate) fn database(&self) -> Option<u32> {
        self.database
    }

    #[inline]
    pub(crate) fn lane(&self) -> u8 {
        self.lane
    }

    #[inline]
    pub(crate) fn wait(&self) -> Option<&Wait> {
        self.wait.as_ref()
    }

    pub(crate) fn wait_mut(&mut self) -> Option<&mut Wait> {
        self.wait.as_mut()
    }

    #[inline]
    pub(crate) fn own_links(&self) -> &OwnLinks {
        &self.own_links
    }

    pub(crate) fn own_links_mut(&mut self) -> &mut OwnLinks {
        &mut self.own_links
    }

    /// Whether the client has as many open requests as this part of the limits allows.
    #[inline]
    pub(crate) fn has_enough(&self, limit_divisor: usize) -> bool {
        let open = self.replies.len() * limit_divisor;
        open >= *OPEN_REQUESTS.start()
            && (open >= *OPEN_REQUESTS.end() || open.saturating_mul(self.reply_bytes()) >= OPEN_REPLIES_BYTES)
    }

    /// After WATCH, a client must see the present values.
    /// A replica that loses its primary would neither wake a waiting client nor invalidate a cache.
    #[inline]
    pub(crate) fn may_read_replica(&self) -> bool {
        !self.own_links.has_transaction() && self.wait.is_none() && !self.own_links.is_tracking()
    }

    /// Whether the next request must wait for the replies to earlier ones, because it could overtake them.
    /// This is always possible if it `changes_link`.
    #[inline]
    pub(crate) fn must_wait(&mut self, pool_version: u64, lanes: Lanes, changes_link: bool) -> bool {
        self.waits_for_replies |= std::mem::replace(&mut self.version, pool_version) != pool_version;
        if self.replies.is_empty() {
            self.used_servers = 0;
            self.last_server = None;
            self.is_spread = false;
            self.has_kept = false;
            self.lane = lanes.choose(self.reply_bytes());
            if self.waits_for_replies {
                self.waits_for_replies = false;
                self.wait = None;
            }
        } else {
            self.waits_for_replies |= lanes.must_leave(self.lane, self.reply_bytes());
        }
        (self.waits_for_replies || changes_link) && !self.replies.is_empty()
    }

    /// Announces the next command, after [`Client::must_wait`] has returned false.
    #[inline]
    pub(crate) fn adapt_lane(&mut self, lanes: Lanes, command: Option<&Command>) {
        if let Some(command) = command
            && self.replies.is_empty()
        {
            self.lane = lanes.adapt(self.lane, command);
        }
    }

    /// Gives the reply to a request its position in the order. Returns the number of the request.
    #[inline]
    pub(crate) fn expect(&mut self, shape: Shape) -> u64 {
        match shape {
            Shape::Whole => self.replies.expect(),
            Shape::WholeWithOneError => self.replies.expect_all(),
            Shape::Parts(join) => self.replies.expect_parts(join),
        }
    }

    /// Records that a request or a part has left for a server.
    #[inline]
    pub(crate) fn record_sent(&mut self, server: Option<usize>, expected: &Expected) {
        self.sent += 1;
        self.used_servers |= server.map_or(0, server_bit);
        self.is_spread |=
            std::mem::replace(&mut self.last_server, server).is_some_and(|last| Some(last) != server);
        self.record_request(server, expected);
    }

    /// Records that the owner keeps a request for this server. No later one may pass it.
    pub(crate) fn record_kept(&mut self, server: Option<usize>, expected: &Expected) {
        self.has_kept = true;
        self.record_request(server, expected);
    }

    #[inline]
    fn record_request(&mut self, server: Option<usize>, expected: &Expected) {
        if let Some(to) = expected.to.as_ref()
            && expected.may_write()
        {
            self.writes_until = self.writes_until.max(to.number + 1);
            server.into_iter().for_each(|server| self.written.record(expected.since, server));
        }
    }

    /// Whether a request could take effect before an open one, although one of them writes.
    /// `server` tells where it goes.
    #[inline]
    pub(crate) fn could_overtake(&self, may_write: bool, server: impl FnOnce() -> Option<usize>) -> bool {
        if self.replies.is_empty() {
            return false;
        }
        self.has_kept
            || (may_write || self.writes_until > self.replies.first())
                && self.last_server.is_some()
                && (self.is_spread || self.last_server != server())
    }

    pub(crate) fn written(&mut self) -> &mut Written {
        &mut self.written
    }

    /// Records that a server has answered a request, or has lost it.
    #[inline]
    pub(crate) fn record_return(&mut self) {
        self.sent = self.sent.saturating_sub(1);
    }

    /// Whether a request is on its way to a server.
    pub(crate) fn has_sent(&self) -> bool {
        self.sent > 0
    }

    /// Whether the owner may still have a request that it has not sent.
    pub(crate) fn has_kept(&self) -> bool {
        self.has_kept && self.owes_replies()
    }

    /// Whether this server may have an open request.
    #[inline]
    pub(crate) fn has_used(&self, server: usize) -> bool {
        self.used_servers & server_bit(server) != 0
    }

    /// Whether a request that can change data has left after this one.
    pub(crate) fn has_written_after(&self, to: &Recipient) -> bool {
        self.writes_until > to.number + 1
    }

    pub(crate) fn has_requests_after(&self, to: &Recipient) -> bool {
        self.replies.first() + self.replies.len() as u64 > to.number + 1
    }

    /// Writes the reply to a request that no server has got, after all earlier replies.
    pub(crate) fn enqueue(&mut self, reply: &[u8], output: &mut OutputBuffer) {
        self.replies.reply(reply, output);
    }

    /// Takes the answer to a request or to a part of it. Returns the requests of a further round.
    #[inline]
    pub(crate) fn answer(
        &mut self,
        to: &Recipient,
        answer: Answer<'_>,
        output: &mut OutputBuffer,
    ) -> Option<Vec<Followup>> {
        let (Answer::Reply(reply) | Answer::Error(reply)) = answer;
        self.reply_bytes = Some(reply.len().max(self.reply_bytes() - self.reply_bytes() / 16));
        self.replies.answer(to.number, to.part, answer, output)
    }

    /// Whether the connection must end now.
    #[inline]
    pub(crate) fn has_ended(&self) -> bool {
        self.is_ending && self.replies.is_empty() || self.replies.has_reached_end()
    }

    /// Lets the last open reply end the connection.
    pub(crate) fn end_with_last_reply(&mut self) {
        self.is_ending = true;
    }

    #[inline]
    fn reply_bytes(&self) -> usize {
        self.reply_bytes.unwrap_or(FIRST_REPLY_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_server_core::Handle;

    fn request(client: &mut Client) -> Recipient {
        Recipient { client: Handle(0), client_id: 0, number: client.expect(Shape::Whole), part: 0 }
    }

    #[test]
    fn a_change_of_the_pool_lets_the_next_request_wait_for_all_replies() {
        let mut client = Client::default();
        let lanes = Lanes::new(false);
        assert!(!client.must_wait(0, lanes, true), "nothing can be overtaken");
        let to = request(&mut client);
        assert!(!client.must_wait(0, lanes, false));
        assert!(client.must_wait(0, lanes, true));
        assert!(client.must_wait(1, lanes, false));
        assert!(client.must_wait(1, lanes, false), "the cause lasts");
        client.answer(&to, Answer::Reply(b"+OK\r\n"), &mut OutputBuffer::new());
        assert!(!client.must_wait(1, lanes, false));
    }

    #[test]
    fn large_replies_allow_fewer_open_requests() {
        let allowed = |reply_bytes: usize| {
            let mut client = Client { reply_bytes: Some(reply_bytes), ..Client::default() };
            (1..=2 * OPEN_REQUESTS.end()).find(|_| {
                request(&mut client);
                client.has_enough(1)
            })
        };
        assert_eq!(allowed(1), Some(*OPEN_REQUESTS.end()));
        assert_eq!(allowed(OPEN_REPLIES_BYTES / 100 + 1), Some(100));
        assert_eq!(allowed(OPEN_REPLIES_BYTES), Some(*OPEN_REQUESTS.start()));
    }

    #[test]
    fn only_the_last_reply_ends_the_connection() {
        let mut client = Client::default();
        let requests = [request(&mut client), request(&mut client)];
        client.end_with_last_reply();
        let ends = requests.map(|to| {
            client.answer(&to, Answer::Reply(b"+OK\r\n"), &mut OutputBuffer::new());
            client.has_ended()
        });
        assert_eq!(ends, [false, true]);
    }
}
