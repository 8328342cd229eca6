//! Makes several servers look like one: splits requests, and carries transactions and subscriptions.
//!
//! ```text
//!  owner's checks ──▶ answer_subscriber, needs_all_replies ──┬─▶ run_in_transaction ─┬─▶ Upstream
//!                                                            └─▶ run_by_route ───────┘
//! ```
//!
//! The owner runs the commands of [`Route::Here`] itself.
//! It must call [`RelayContext::take_event`] after each input.

mod pauses;
mod requests;
mod routes;
mod sender;
mod split;
mod subscriber;
mod subscriptions;
mod tracking;
mod transactions;

pub use pauses::PauseCause;
pub use routes::{Route, Routes};
pub use sender::Call;
pub use split::DENIED;
pub use transactions::WatchCheck;

use crate::clients::Shape;
use crate::dialect::RelayDialect;
use crate::encoded::{encoded, encoded_words};
use crate::event::Event;
use crate::expected::{Expected, Task};
use crate::layout::View;
use crate::link_choice;
use crate::links::LinkId;
use crate::retries::{Held, Target};
use crate::upstream::{Origin, Upstream};
use pauses::{Attempt, Pauses};
use sender::Sender;
use shoal_protocol::join::JoinKind;
use shoal_protocol::request::ProtocolError;
use shoal_protocol::{CommandId, ErrorReply, Request, errors};
use shoal_server_core::{ClientCore, Close, Handle, RequestStatus, not_for_subscribers};
use shoal_state_machine::{Monotonic, Now};
use std::collections::VecDeque;
use subscriptions::Subscriptions;
use transactions::Transactions;

/// The time between two checks of slow readers, incomplete subscriptions and replaced primaries.
pub const CHORES_MS: u64 = 100;

/// The state of clients beside their open requests.
pub struct Relay {
    dialect: RelayDialect,
    transactions: Transactions,
    subscriptions: Subscriptions,
    pauses: Pauses,
    /// See [`CHORES_MS`].
    has_chores: bool,
    chores_at: Monotonic,
    /// The events of the upstream that the owner has not taken yet.
    events: VecDeque<Event>,
}

/// A [`Relay`] with the parts that it needs during one call.
pub struct RelayContext<'a> {
    pub relay: &'a mut Relay,
    pub upstream: &'a mut Upstream,
    pub core: &'a mut ClientCore,
}

impl Relay {
    pub fn new(now: Now, dialect: RelayDialect) -> Self {
        Self {
            dialect,
            transactions: Transactions::default(),
            subscriptions: Subscriptions::default(),
            pauses: Pauses::default(),
            has_chores: false,
            chores_at: now.monotonic,
            events: VecDeque::new(),
        }
    }

    pub fn set_dialect(&mut self, dialect: RelayDialect) {
        self.dialect = dialect;
    }

    pub fn is_subscriber(&self, client: Handle) -> bool {
        self.subscriptions.has(client)
    }

    /// Whether the next request of a client must wait for the confirmations of the last one, with
    /// [`PauseCause::Replies`].
    #[inline]
    pub fn is_changing_subscriptions(&self, client: Handle) -> bool {
        self.subscriptions.is_changing(client)
    }

    pub fn has_transaction(&self, client: Handle) -> bool {
        self.transactions.has(client)
    }

    /// Whether a client is between MULTI and EXEC.
    #[inline]
    pub fn is_collecting(&self, client: Handle) -> bool {
        self.transactions.is_collecting(client)
    }

    /// The home of the keys that a client watches.
    #[inline]
    pub fn watched_home(&self, client: Handle) -> Option<usize> {
        self.transactions.watched_home(client)
    }

    /// Records that the owner watches keys for a client. So the owner must run its transaction.
    pub fn keep_for_owner(&mut self, client: Handle) {
        self.transactions.keep_for_owner(client);
    }

    /// The size of the commands and the watched keys in the transaction of a client.
    pub fn queued_bytes(&self, client: Handle) -> usize {
        self.transactions.bytes(client)
    }

    /// Whether a client has no open request, transaction, subscription or client-side caching.
    #[inline]
    pub fn is_idle(&self, upstream: &Upstream, client: Handle) -> bool {
        upstream.clients().get(client).is_none_or(|state| {
            !state.owes_replies()
                && !state.own_links().is_tracking()
                && !self.transactions.has(client)
                && !self.subscriptions.has(client)
        })
    }

    /// Lets [`RelayContext::work`] return true soon.
    pub fn ask_for_chores(&mut self) {
        self.has_chores = true;
    }

    /// The next time for [`RelayContext::work`] and [`Upstream::send_due`].
    pub fn wake_at(&self, upstream: &Upstream) -> Option<Monotonic> {
        Monotonic::earliest([upstream.wake_at(), self.chores_at()])
    }

    /// Whether [`Relay::resume`] has work.
    pub fn can_resume(
        &self,
        core: &ClientCore,
        upstream: &Upstream,
        is_busy: impl Fn(Handle) -> bool,
    ) -> bool {
        self.pauses.any(|client, cause| !lasts(core, upstream, &self.subscriptions, client, cause, &is_busy))
    }

    /// Names the clients whose cause has ended. `is_busy` tells whether [`PauseCause::Client`] lasts.
    pub fn resume(
        &mut self,
        core: &mut ClientCore,
        upstream: &Upstream,
        is_busy: impl Fn(&ClientCore, Handle) -> bool,
        resume: impl FnMut(Handle),
    ) {
        let lasts = |core: &ClientCore, client, cause| {
            lasts(core, upstream, &self.subscriptions, client, cause, |client| is_busy(core, client))
        };
        self.pauses.end(core, lasts, resume);
    }

    fn chores_at(&self) -> Option<Monotonic> {
        (self.has_chores || self.subscriptions.has_chores()).then_some(self.chores_at)
    }
}

/// Clients, servers and time.
impl RelayContext<'_> {
    /// Must precede the first request of a client.
    #[inline]
    pub fn admit_client(&mut self, client: Handle) {
        if self.upstream.clients().get(client).is_none() {
            self.upstream.state_mut().clients_mut().admit(client);
            self.relay.transactions.reset(client);
            self.relay.subscriptions.reset(client);
        }
    }

    /// Forgets a client after its end or RESET.
    pub fn forget(&mut self, client: Handle) {
        self.admit_client(client);
        self.upstream.forget(self.core, client);
        self.relay.pauses.forget(client);
        self.relay.transactions.reset(client);
        self.relay.subscriptions.reset(client);
    }

    #[inline]
    pub fn take_event(&mut self) -> Option<Event> {
        self.settle();
        self.relay.events.pop_front()
    }

    /// Ends late requests, and follows changes of the servers. Returns true if it is time for periodic work.
    /// The owner then calls [`Upstream::send_due`].
    pub fn work(&mut self, now: Now) -> bool {
        self.upstream.end_forbidden_waits(self.core, now);
        self.upstream.check_servers(self.core, now);
        self.settle();
        if self.upstream.take_change(now) {
            let Parts { mut sender, subscriptions, .. } = self.parts();
            for client in sender.state.clients().handles() {
                subscriptions.renew(&mut sender, now, client);
                link_choice::track_everywhere(sender.state, sender.core, client);
            }
        }
        let is_due = self.relay.chores_at().is_some_and(|at| at <= now.monotonic);
        if is_due {
            self.relay.chores_at = now.monotonic.plus_ms(CHORES_MS);
            self.relay.subscriptions.clear_chores();
            self.relay.has_chores = self.relay.pauses.any(|_, cause| cause == PauseCause::Client);
            self.relay.has_chores |= self.upstream.end_replaced_links(self.core, now);
            self.settle();
            let Parts { mut sender, subscriptions, .. } = self.parts();
            subscriptions.tend(&mut sender, now);
        }
        is_due
    }

    /// The pool gets a new configuration, in which the keys of transactions can have other homes.
    pub fn lose_homes(&mut self) {
        let Parts { mut sender, transactions, .. } = self.parts();
        transactions.lose_homes(&mut sender);
    }

    /// Uses these servers from now on.
    pub fn apply_view(&mut self, now: Now, view: View) {
        self.relay.has_chores |= self.upstream.apply_view(self.core, now, view);
    }

    /// Handles bytes of a server. `from_source` gets the replies of [`Upstream::ask_source`].
    #[inline]
    pub fn link_input(
        &mut self,
        now: Now,
        link: LinkId,
        bytes: &[u8],
        mut from_source: impl FnMut(&mut Self, &[u8]),
    ) {
        let Some(mut input) = self.upstream.input(link, bytes) else { return };
        while let Some((origin, reply)) = self.upstream.read(self.core, now, &mut input) {
            self.settle();
            let Parts { mut sender, subscriptions, .. } = self.parts();
            match origin {
                Origin::Feed { client, link } => subscriptions.deliver(&mut sender, now, client, link, reply),
                Origin::Tracking(client) => tracking::pass_invalidation(&mut sender, client, reply),
                Origin::Source => from_source(self, reply),
            }
        }
        while let Some((expected, followups)) = self.upstream.state_mut().take_round() {
            split::send_round(&mut self.parts().sender, now, expected, followups);
        }
    }

    /// Handles input that breaks the protocol. The replies to earlier requests come first.
    pub fn protocol_error(&mut self, client: Handle, error: ProtocolError) {
        if !self.upstream.clients().owes_replies(client) {
            return self.core.protocol_error(client, error);
        }
        self.core.stats.protocol_errors += 1;
        self.refuse(client, &shoal_server_core::protocol_error_reply(error));
        self.end_after_replies(client);
    }

    /// Closes the connection of a client as soon as it has all replies.
    pub fn end_after_replies(&mut self, client: Handle) -> RequestStatus {
        self.upstream.client_mut(client).end_with_last_reply();
        if !self.upstream.clients().owes_replies(client) {
            self.core.close(client, Close::AfterReply);
        } else if let Some(session) = self.core.clients.session_mut(client) {
            // No further request of this client is read.
            session.is_blocked = true;
        }
        RequestStatus::Blocked
    }

    /// Handles the events of the upstream, before the index of a lost connection is used again.
    #[inline]
    fn settle(&mut self) {
        while let Some(event) = self.upstream.state_mut().take_event() {
            if let Event::LinkLost { client, link } = event {
                let Parts { mut sender, subscriptions, .. } = self.parts();
                subscriptions.lose_link(&mut sender, client, link);
            }
            self.relay.events.push_back(event);
        }
    }

    #[inline]
    fn parts(&mut self) -> Parts<'_> {
        let (state, retries) = self.upstream.lend();
        Parts {
            sender: Sender { state, retries, core: self.core, dialect: &self.relay.dialect },
            transactions: &mut self.relay.transactions,
            subscriptions: &mut self.relay.subscriptions,
        }
    }
}

/// Requests.
impl RelayContext<'_> {
    /// Answers or refuses a request that a subscriber cannot run in the usual way. Returns `None` for all
    /// other requests.
    #[inline]
    pub fn answer_subscriber(&mut self, call: Call<'_>) -> Option<RequestStatus> {
        if self.relay.is_subscriber(call.client) { self.check_subscriber(call) } else { None }
    }

    /// Whether a request must wait for the open ones of its client, with [`PauseCause::Replies`].
    /// The owner must ask this for each request, because it also notices that the client has all its replies.
    #[inline]
    pub fn needs_all_replies(&mut self, call: &Call<'_>) -> bool {
        let Call { client, route, .. } = *call;
        let has_transaction = self.relay.has_transaction(client);
        let changes_link =
            if has_transaction { !self.relay.is_collecting(client) } else { route.needs_own_link() };
        // A redirected request would run after the one for all servers.
        let is_for_all = matches!(route, Route::All(_) | Route::Scan) && self.upstream.pool().is_cluster();
        // It would also get the new database or protocol.
        let changes_session = matches!(call.id(), Some(CommandId::Select | CommandId::Hello));
        self.must_wait(client, changes_link || is_for_all || changes_session)
    }

    /// Whether a request on keys can go to [`RelayContext::run_at`] without any other check of the relay.
    #[inline]
    pub fn is_clear_for(&mut self, client: Handle) -> bool {
        self.upstream.clients().get(client).is_some_and(|state| !state.has_enough(1))
            && !self.relay.has_transaction(client)
            && !self.relay.is_subscriber(client)
            && !self.must_wait(client, false)
    }

    /// Whether a request is one for [`RelayContext::run_in_transaction`].
    #[inline]
    pub fn is_for_transaction(&self, call: &Call<'_>) -> bool {
        (call.route == Route::Own || self.relay.is_collecting(call.client))
            && !matches!(call.id(), Some(CommandId::Quit | CommandId::Reset))
    }

    /// Runs a request after MULTI, or one that begins or ends a transaction.
    pub fn run_in_transaction(&mut self, call: Call<'_>) -> RequestStatus {
        let Parts { mut sender, transactions, .. } = self.parts();
        transactions.run(&mut sender, call);
        RequestStatus::Done
    }

    /// Sends a request outside of a transaction.
    #[inline]
    pub fn run_by_route(&mut self, call: Call<'_>) -> RequestStatus {
        let Parts { mut sender, subscriptions, .. } = self.parts();
        let attempt = requests::run_by_route(&mut sender, subscriptions, call);
        self.status(call.client, attempt)
    }

    /// Does the same for a request whose keys are known to have this home.
    #[inline]
    pub fn run_at(&mut self, call: Call<'_>, home: usize) -> RequestStatus {
        let Parts { mut sender, subscriptions, .. } = self.parts();
        let attempt = requests::run_at(&mut sender, subscriptions, call, home);
        self.status(call.client, attempt)
    }

    /// Sends each key of a request to its server.
    /// `denied` tells for each word whether the client may not use it as a key.
    pub fn split(&mut self, call: Call<'_>, kind: JoinKind, denied: &[bool]) -> RequestStatus {
        let attempt = split::send_parts(&mut self.parts().sender, call, kind, denied);
        self.status(call.client, attempt)
    }

    /// Sends a whole request on this connection.
    pub fn forward(&mut self, call: Call<'_>, link: usize, task: Task) {
        self.parts().sender.forward(call, link, task);
    }

    /// Sends a request of [`Upstream::keep`]. Its time limit begins now.
    pub fn send_kept(&mut self, now: Now, expected: Expected, home: usize, request: &Request<'_>) {
        let Sender { state, retries, core, .. } = self.parts().sender;
        let expected = Expected { since: now.monotonic, ..expected };
        match state.reach(home, false) {
            Ok(server) => {
                link_choice::send_encoded(state, core, now, server, expected, &encoded(request), false);
            }
            Err(error) => {
                let target = Target { home, is_read: false };
                retries.delay(state, core, now, Held::new(expected, target, encoded(request), &error));
            }
        }
    }

    pub fn pass_through_tunnel(
        &mut self,
        client: Handle,
        link: usize,
        request: &Request<'_>,
    ) -> RequestStatus {
        let attempt = requests::pass_through_tunnel(&mut self.parts().sender, link, request);
        self.status(client, attempt)
    }

    /// Sends a request of the owner on the connection of WATCH, during a [`crate::Handover`].
    pub fn check_watch(&mut self, now: Now, client: Handle, request: &[u8]) -> WatchCheck {
        transactions::check_watch(&mut self.parts().sender, now, client, request)
    }

    /// Ends the transaction of a client without EXEC, or after its [`crate::Handover`].
    pub fn discard(&mut self, now: Now, client: Handle) {
        let Parts { mut sender, transactions, .. } = self.parts();
        transactions.discard(&mut sender, now, client);
    }

    /// Gives the reply to a request its position in the order.
    pub fn expect(&mut self, call: &Call<'_>, shape: Shape) -> Expected {
        self.parts().sender.expect(call, shape)
    }

    /// Answers a request without a server.
    pub fn reply(&mut self, client: Handle, reply: &[u8]) {
        self.parts().sender.reply(client, reply);
    }

    /// Ends a request with a reply of the owner.
    pub fn answer_here(&mut self, client: Handle, reply: &[u8]) -> RequestStatus {
        self.reply(client, reply);
        RequestStatus::Done
    }

    pub fn refuse(&mut self, client: Handle, refusal: &ErrorReply) -> RequestStatus {
        self.parts().sender.refuse(client, refusal);
        RequestStatus::Done
    }

    /// Ends a request because of an outage. A client that takes such errors gets this encoded one.
    pub fn fail(&mut self, client: Handle, error: &[u8]) {
        self.parts().sender.fail(client, error);
    }

    /// Answers a request that cannot run. In a transaction, EXEC then fails, too.
    pub fn refuse_request(
        &mut self,
        now: Now,
        client: Handle,
        request: &Request<'_>,
        refusal: &ErrorReply,
    ) -> RequestStatus {
        let Parts { mut sender, transactions, .. } = self.parts();
        let attempt = transactions.refuse_request(&mut sender, now, client, request, refusal);
        self.status(client, attempt)
    }

    /// Lets the requests of a client wait.
    pub fn pause(&mut self, client: Handle, cause: PauseCause) -> RequestStatus {
        self.relay.pauses.begin(self.core, client, cause);
        self.relay.has_chores |= cause == PauseCause::Client;
        RequestStatus::Deferred
    }

    #[inline]
    fn status(&mut self, client: Handle, attempt: Attempt) -> RequestStatus {
        attempt.map_or_else(|cause| self.pause(client, cause), |()| RequestStatus::Done)
    }

    #[inline]
    fn must_wait(&mut self, client: Handle, changes_link: bool) -> bool {
        self.upstream.state_mut().must_wait(client, changes_link)
    }

    /// Checks a request of a client that has subscriptions. `None` lets it run in the usual way.
    fn check_subscriber(&mut self, call: Call<'_>) -> Option<RequestStatus> {
        let Call { client, request, .. } = call;
        if self.parts().sender.is_resp3(client) || call.route == Route::Subscription {
            return None;
        }
        let refusal = match call.id() {
            Some(CommandId::Quit | CommandId::Reset) => return None,
            Some(CommandId::Ping) if !self.relay.dialect.has_subscriber_pong || request.len() > 2 => {
                return None;
            }
            Some(CommandId::Ping) => {
                let reply = encoded_words(&[b"pong".as_slice(), request.argument(1)]);
                return Some(self.answer_here(client, &reply));
            }
            _ => call
                .command
                .map_or_else(|| errors::unknown_command(call.name().as_bytes(), &[]), not_for_subscribers),
        };
        Some(self.refuse_request(call.now, client, &request, &refusal))
    }
}

/// The parts of a relay, each of which can work with the sender.
struct Parts<'a> {
    sender: Sender<'a>,
    transactions: &'a mut Transactions,
    subscriptions: &'a mut Subscriptions,
}

/// Whether the cause of a pause still exists. It must end clearly, so that the client does not stop again at
/// once.
fn lasts(
    core: &ClientCore,
    upstream: &Upstream,
    subscriptions: &Subscriptions,
    client: Handle,
    cause: PauseCause,
    is_busy: impl Fn(Handle) -> bool,
) -> bool {
    match cause {
        PauseCause::Client => is_busy(client),
        PauseCause::Replies => upstream.clients().owes_replies(client) || subscriptions.is_changing(client),
        PauseCause::Versions => upstream.awaits_versions(),
        PauseCause::Link(index) => link_choice::is_full_for(upstream.state(), core, client, index, 2),
    }
}
