//! Pub/Sub. A subscriber has its own connection to each server that it needs. The proxy writes the confirmations itself.
//!
//! ```text
//! channels and patterns ──────────▶ the server of the channels, which also gets PUBLISH
//! those for events of keys ───────▶ all primaries
//! shard channels of a cluster ────▶ the primary of the slot
//! ```

use super::subscriber::{Heard, Subscriber, Topic};
use super::{Call, PauseCause, RelayContext, Route};
use crate::clients::wait::FAILOVER_MS;
use crate::replies::error;
use crate::retries::HOLD_LIMIT_MS;
use shoal_protocol::value::encode_request;
use shoal_protocol::{CommandId, errors};
use shoal_server_core::{Close, Handle, RequestStatus, not_for_subscribers};
use shoal_state_machine::{Monotonic, Now};

/// The size of unread messages at which a subscriber is disconnected, as in Redis.
const UNREAD_MAX_BYTES: usize = 32 * 1024 * 1024;
/// The time between two attempts to reach a server.
const RENEW_MS: u64 = 250;

impl RelayContext<'_> {
    /// Runs SUBSCRIBE, UNSUBSCRIBE and similar commands.
    pub(super) fn run_subscription(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { now, client, request, .. } = call;
        let is_resp3 = self.is_resp3(client);
        let subscriber = self.relay.clients[client.0 as usize].subscriber.get_or_insert_default();
        let topics = subscriber.begin(now.monotonic, &request, is_resp3);
        self.place_topics(now, client, &topics);
        self.finish_subscription(now, client);
        RequestStatus::Done
    }

    /// Checks a request of a client that has subscriptions. `None` lets it run in the usual way.
    pub(super) fn check_subscriber(&mut self, call: Call<'_>) -> Option<RequestStatus> {
        let Call { client, request, .. } = call;
        if self.is_resp3(client) || call.route == Route::Subscription {
            return None;
        }
        let refusal = match call.id() {
            Some(CommandId::Quit | CommandId::Reset) => return None,
            Some(CommandId::Ping) if !self.relay.dialect.has_subscriber_pong || request.len() > 2 => {
                return None;
            }
            Some(CommandId::Ping) => {
                let mut reply = Vec::new();
                encode_request(&[b"pong".as_slice(), request.argument(1)], &mut reply);
                return Some(self.answer_here(client, &reply));
            }
            _ => call
                .command
                .map_or_else(|| errors::unknown_command(call.name().as_bytes(), &[]), not_for_subscribers),
        };
        Some(self.refuse_request(call.now, client, &request, &refusal))
    }

    /// Lets the next request of a client wait for the confirmations of the last one.
    #[inline]
    pub fn await_confirmation(&mut self, client: Handle) -> Option<RequestStatus> {
        self.subscriber(client)?.is_changing().then(|| self.pause(client, PauseCause::Replies))
    }

    /// Handles the output of a server on a subscriber's connection.
    pub(super) fn deliver(&mut self, now: Now, client: Handle, link: usize, frame: &[u8]) {
        let Some(session) = self.core.clients.session_mut(client) else { return };
        let Some(subscriber) = &mut self.relay.clients[client.0 as usize].subscriber else { return };
        match subscriber.hear(link, frame, session.is_resp3, &mut session.output) {
            Heard::Nothing if session.output.len() + subscriber.bytes() > UNREAD_MAX_BYTES => {
                self.upstream.expel(self.core, client, "is a subscriber and reads too slowly");
            }
            Heard::Nothing => {}
            Heard::Elsewhere(redirection) => {
                subscriber.renew_at = Some(now.monotonic);
                self.upstream.learn_redirection(link, redirection);
            }
            Heard::Refusal => self.cancel_subscription(now, client, frame),
            Heard::Loss => {
                self.upstream.expel(self.core, client, "has a subscription that a server refuses");
            }
        }
        self.finish_subscription(now, client);
    }

    /// A connection of a client has ended. Only Sentinels and clusters replace the server of the channels.
    pub(super) fn lose_subscriptions(&mut self, client: Handle, link: usize) {
        let Some(subscriber) = self.subscriber(client).filter(|own| own.has_link(link)) else { return };
        subscriber.renew_at.get_or_insert(Monotonic(0));
        if subscriber.remove_link(link) && self.upstream.views.is_none() {
            self.core.close(client, Close::Now);
        }
        self.relay.has_chores = true;
    }

    /// Repeats failed subscriptions, and ends the commands whose time is over.
    pub(super) fn tend_subscribers(&mut self, now: Now) {
        let limit_ms =
            Some(u64::from(self.upstream.settings.limit_ms)).filter(|&ms| ms > 0).unwrap_or(HOLD_LIMIT_MS);
        for client in (0..self.relay.clients.len() as u32).map(Handle) {
            let Some(subscriber) = self.subscriber(client) else { continue };
            let is_due = subscriber.renew_at.is_some_and(|at| at <= now.monotonic);
            if subscriber.is_late(now.monotonic, limit_ms) {
                let error = error("no server has confirmed the subscription in time");
                self.cancel_subscription(now, client, &error);
            }
            self.finish_subscription(now, client);
            if is_due {
                self.renew_subscriptions(now, client);
            }
        }
    }

    /// Moves all subscriptions of a client to the present servers.
    pub(super) fn renew_subscriptions(&mut self, now: Now, client: Handle) {
        let is_cluster = self.upstream.pool().is_cluster();
        let Some(subscriber) = &mut self.relay.clients[client.0 as usize].subscriber else { return };
        let primaries = self.upstream.pool().primaries();
        let is_primary = |address: &_| {
            primaries.iter().any(|&server| self.upstream.pool().server(server).address == *address)
        };
        // Each node of a cluster has all messages, and a move could lose some.
        subscriber.main.take_if(|main| !is_cluster || !is_primary(main));
        let former: Vec<usize> = subscriber
            .links()
            .filter(|(_, address, _)| !is_primary(address))
            .map(|(link, ..)| link)
            .collect();
        for &link in &former {
            subscriber.remove_link(link);
        }
        subscriber.renew_at = None;
        let since = subscriber.unserved_since.take().unwrap_or(now.monotonic);
        let topics: Vec<Topic> = subscriber.topics().iter().cloned().collect();
        former.into_iter().for_each(|link| self.upstream.end_private_link(self.core, link));
        if self.place_topics(now, client, &topics) {
            return;
        }
        if now.monotonic.ms_since(since) >= FAILOVER_MS {
            self.upstream.expel(self.core, client, "has a subscription without a server");
        } else if let Some(subscriber) = self.subscriber(client) {
            subscriber.unserved_since = Some(since);
        }
    }

    #[inline]
    fn subscriber(&mut self, client: Handle) -> Option<&mut Subscriber> {
        self.relay.clients[client.0 as usize].subscriber.as_deref_mut()
    }

    /// Tells the servers which of these topics the client has. Returns false if one has no working server.
    fn place_topics(&mut self, now: Now, client: Handle, topics: &[Topic]) -> bool {
        let Some(mut subscriber) = self.relay.clients[client.0 as usize].subscriber.take() else {
            return true;
        };
        subscriber.main = subscriber.main.take().or_else(|| self.upstream.channel_address());
        let main = subscriber.main.as_ref().and_then(|main| self.upstream.pool().find(main));
        let (mut is_served, mut is_complete) = (true, true);
        for topic in topics {
            let is_wanted = subscriber.topics().contains(topic);
            // The owner needs this for lists of clients, limits and changes of rights.
            if let Some(session) = self.core.clients.session_mut(client) {
                let (kind, name) = topic.parts();
                session.subscriptions.set(kind, name, is_wanted);
            }
            let mut servers = if is_wanted { self.servers_of(topic, main) } else { Vec::new() };
            servers.retain(|&server| {
                let is_open = self.open_feed(client, &mut subscriber, server);
                is_complete &= is_open;
                is_open
            });
            is_served &= !is_wanted || !servers.is_empty();
            let addresses: Vec<_> =
                servers.iter().map(|&server| &self.upstream.pool().server(server).address).collect();
            for (link, request) in subscriber.place(topic, &addresses) {
                self.upstream.send_stream(self.core, link, |output| output.extend(&request));
            }
        }
        if !is_served || !is_complete {
            subscriber.renew_at.get_or_insert(now.monotonic.plus_ms(RENEW_MS));
            self.relay.has_chores = true;
            self.upstream.doubt_view();
        }
        self.relay.clients[client.0 as usize].subscriber = Some(subscriber);
        is_served
    }

    fn servers_of(&mut self, topic: &Topic, main: Option<usize>) -> Vec<usize> {
        let server = match topic.shard_channel().filter(|_| self.upstream.pool().is_cluster()) {
            Some(channel) => self.upstream.primary_of(channel),
            None if topic.has_key_events() => return self.upstream.pool().primaries(),
            None => main,
        };
        server.into_iter().collect()
    }

    /// Gives a subscriber a connection to a server. Returns false if it has none, and the server is away.
    fn open_feed(&mut self, client: Handle, subscriber: &mut Subscriber, server: usize) -> bool {
        let address = self.upstream.pool().server(server).address.clone();
        if subscriber.links().any(|(_, known, _)| *known == address) {
            return true;
        }
        let is_working = !self.upstream.pool().server(server).is_away();
        if is_working {
            subscriber.add_link(self.upstream.take_feed_link(self.core, client, server), address);
        }
        is_working
    }

    fn cancel_subscription(&mut self, now: Now, client: Handle, error: &[u8]) {
        let topics = self.subscriber(client).map(Subscriber::cancel).unwrap_or_default();
        self.place_topics(now, client, &topics);
        self.reply(client, error);
    }

    /// Confirms the client's command if the servers have done so. After its last topic, the client frees its connections.
    fn finish_subscription(&mut self, now: Now, client: Handle) {
        let state = &mut self.relay.clients[client.0 as usize].subscriber;
        let (Some(subscriber), Some(session)) = (state.as_mut(), self.core.clients.session_mut(client))
        else {
            return;
        };
        subscriber.finish(now.monotonic, &mut session.output);
        if !session.output.is_empty() {
            self.core.clients.mark_pending(client);
        }
        self.relay.has_chores |= subscriber.is_changing() || subscriber.renew_at.is_some();
        let Some(ended) = state.take_if(|own| own.topics().is_empty() && !own.is_changing()) else { return };
        for (link, _, is_clean) in ended.links() {
            if is_clean {
                self.upstream.free_own_link(self.core, link);
            } else {
                self.upstream.end_private_link(self.core, link);
            }
        }
    }
}
