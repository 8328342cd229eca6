//! Makes several servers look like one: splits requests, and carries transactions and subscriptions.
//!
//! ```text
//!  owner: command, rights ──▶ await_confirmation, check_order ──┬─▶ run_in_transaction ─┬─▶ Upstream
//!                                                               └─▶ run_by_route ───────┘
//! ```
//!
//! The owner runs the commands of [`Route::Here`] itself. It must call [`RelayContext::take_event`] after each input.

mod pauses;
mod requests;
mod routes;
mod split;
mod subscriber;
mod subscriptions;
mod tracking;
mod transactions;

pub use pauses::PauseCause;
pub use requests::Call;
pub use routes::{Route, Routes, option_with_other_keys};
pub use split::DENIED;
pub use transactions::WatchCheck;

use crate::answers::Origin;
use crate::dialect::RelayDialect;
use crate::links::link::LinkId;
use crate::upstream::{Event, Upstream};
use crate::views::View;
use pauses::Paused;
use shoal_protocol::request::ProtocolError;
use shoal_server_core::{ClientCore, Close, Handle, RequestStatus};
use shoal_state_machine::{Monotonic, Now};
use std::collections::VecDeque;
use subscriber::Subscriber;
use transactions::Transaction;

/// The time between two looks at slow readers, incomplete subscriptions and replaced primaries.
pub const CHORES_MS: u64 = 100;

/// The state of clients beside their open requests.
pub struct Relay {
    dialect: RelayDialect,
    /// By the handles of the clients.
    clients: Vec<Client>,
    paused: Vec<Paused>,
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

#[derive(Debug, Default)]
struct Client {
    transaction: Option<Box<Transaction>>,
    subscriber: Option<Box<Subscriber>>,
}

impl Relay {
    pub fn new(now: Now, dialect: RelayDialect) -> Self {
        let (clients, paused, events) = Default::default();
        Self { dialect, clients, paused, has_chores: false, chores_at: now.monotonic, events }
    }

    pub fn set_dialect(&mut self, dialect: RelayDialect) {
        self.dialect = dialect;
    }

    pub fn is_subscriber(&self, client: Handle) -> bool {
        self.clients.get(client.0 as usize).is_some_and(|state| state.subscriber.is_some())
    }

    /// Whether a client has no open request, transaction, subscription or client-side caching.
    #[inline]
    pub fn is_idle(&self, upstream: &Upstream, client: Handle) -> bool {
        let state = self.clients.get(client.0 as usize);
        state.is_none_or(|state| state.transaction.is_none() && state.subscriber.is_none())
            && !upstream.owes_replies(client)
            && upstream.client(client).is_none_or(|state| state.tracking.is_none())
    }

    /// The size of the commands and the watched keys in the transaction of a client.
    pub fn queued_bytes(&self, client: Handle) -> usize {
        let transaction = self.clients.get(client.0 as usize).and_then(|state| state.transaction.as_ref());
        transaction.map_or(0, |own| own.bytes())
    }

    /// Lets [`RelayContext::work`] return true soon.
    pub fn ask_for_chores(&mut self) {
        self.has_chores = true;
    }

    /// The next time for [`RelayContext::work`].
    pub fn wake_at(&self, upstream: &Upstream) -> Option<Monotonic> {
        upstream.wake_at().into_iter().chain(self.has_chores.then_some(self.chores_at)).min()
    }
}

impl RelayContext<'_> {
    /// Must precede the first request of a client.
    #[inline]
    pub fn admit_client(&mut self, client: Handle) {
        if self.relay.clients.len() <= client.0 as usize {
            self.relay.clients.resize_with(client.0 as usize + 1, Client::default);
            self.upstream.admit(client);
        }
    }

    /// Forgets a client after its end or RESET.
    pub fn forget(&mut self, client: Handle) {
        self.admit_client(client);
        self.upstream.forget(self.core, client);
        self.relay.paused.retain(|paused| paused.client != client);
        self.relay.clients[client.0 as usize] = Client::default();
    }

    #[inline]
    pub fn take_event(&mut self) -> Option<Event> {
        self.settle();
        self.relay.events.pop_front()
    }

    /// Ends late requests, and follows changes of the servers. Returns true if it is time for periodic work. The owner then calls
    /// [`Upstream::send_due`].
    pub fn work(&mut self, now: Now) -> bool {
        self.upstream.end_forbidden_waits(self.core, now);
        self.upstream.check_servers(self.core, now);
        self.settle();
        if self.upstream.take_change(now) {
            for client in (0..self.relay.clients.len() as u32).map(Handle) {
                self.renew_subscriptions(now, client);
                self.upstream.track_everywhere(self.core, client);
            }
        }
        let is_due = self.relay.has_chores && self.relay.chores_at <= now.monotonic;
        if is_due {
            self.relay.chores_at = now.monotonic.plus_ms(CHORES_MS);
            self.relay.has_chores = self.relay.paused.iter().any(|paused| paused.cause == PauseCause::Client);
            self.relay.has_chores |= self.upstream.end_replaced_links(self.core, now);
            self.settle();
            self.tend_subscribers(now);
        }
        is_due
    }

    /// Uses these servers from now on.
    pub fn apply_view(&mut self, now: Now, view: View) {
        self.relay.has_chores |= self.upstream.apply_view(self.core, now, view);
    }

    /// Handles bytes of a server. `from_source` gets the replies of [`Origin::Source`].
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
            match origin {
                Origin::Feed { client, link } => self.deliver(now, client, link, reply),
                Origin::Tracking(client) => self.pass_invalidation(client, reply),
                Origin::Source => from_source(self, reply),
            }
        }
    }

    /// Handles input that breaks the protocol. The replies to earlier requests come first.
    pub fn protocol_error(&mut self, client: Handle, error: ProtocolError) {
        if !self.upstream.owes_replies(client) {
            return self.core.protocol_error(client, error);
        }
        self.core.stats.protocol_errors += 1;
        self.refuse(client, &format!("ERR {error}").into());
        self.end_after_replies(client);
    }

    /// Closes the connection of a client as soon as it has all replies.
    pub fn end_after_replies(&mut self, client: Handle) -> RequestStatus {
        self.upstream.end_with_last_reply(client);
        if !self.upstream.owes_replies(client) {
            self.core.close(client, Close::AfterReply);
        } else if let Some(session) = self.core.clients.session_mut(client) {
            // No further request of this client is read.
            session.is_blocked = true;
        }
        RequestStatus::Blocked
    }

    #[inline]
    fn is_resp3(&self, client: Handle) -> bool {
        self.core.clients.session(client).is_some_and(|session| session.is_resp3)
    }

    /// Handles the events of the upstream, before the place of a lost connection is used again.
    #[inline]
    fn settle(&mut self) {
        while let Some(event) = self.upstream.take_event() {
            if let Event::LinkLost { client, link } = event {
                self.lose_subscriptions(client, link);
            }
            self.relay.events.push_back(event);
        }
    }
}
