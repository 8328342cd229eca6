//! Pub/Sub. A subscriber has its own connection to each server that it needs.
//! The proxy writes the confirmations itself.
//!
//! ```text
//! channels and patterns ──────────▶ the server of the channels, which also gets PUBLISH
//! those for events of keys ───────▶ all primaries
//! shard channels of a cluster ────▶ the primary of the slot
//! ```

use super::sender::{Call, Sender};
use super::subscriber::{Heard, Subscriber, Topic};
use crate::clients::FAILOVER_MS;
use crate::link_choice;
use crate::links::Purpose;
use crate::replies::{Redirection, error};
use crate::retries::HOLD_LIMIT_MS;
use shoal_server_core::{Close, Handle};
use shoal_state_machine::{Monotonic, Now};

/// The size of unread messages at which a subscriber is disconnected, as in Redis.
const UNREAD_MAX_BYTES: usize = 32 * 1024 * 1024;
/// The time between two attempts to reach a server.
const RENEW_MS: u64 = 250;

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// By the handles of the clients.
    clients: Vec<Option<Box<Subscriber>>>,
    /// Whether [`Subscriptions::tend`] has work.
    has_chores: bool,
}

impl Subscriptions {
    /// Makes room for a client, and forgets its subscriptions.
    pub fn reset(&mut self, client: Handle) {
        self.clients.resize_with(self.clients.len().max(client.0 as usize + 1), || None);
        self.clients[client.0 as usize] = None;
    }

    #[inline]
    pub fn has(&self, client: Handle) -> bool {
        matches!(self.clients.get(client.0 as usize), Some(Some(_)))
    }

    /// Whether the last command of a client waits for confirmations.
    #[inline]
    pub fn is_changing(&self, client: Handle) -> bool {
        self.clients[client.0 as usize].as_ref().is_some_and(|subscriber| subscriber.is_changing())
    }

    pub fn has_chores(&self) -> bool {
        self.has_chores
    }

    /// Precedes [`Subscriptions::tend`], which finds out whether work remains.
    pub fn clear_chores(&mut self) {
        self.has_chores = false;
    }

    /// Runs SUBSCRIBE, UNSUBSCRIBE and similar commands.
    pub fn run(&mut self, sender: &mut Sender<'_>, call: Call<'_>) {
        let Call { now, client, request, .. } = call;
        let is_resp3 = sender.is_resp3(client);
        let subscriber = self.clients[client.0 as usize].get_or_insert_default();
        let topics = subscriber.begin(now.monotonic, &request, is_resp3);
        self.assign_topics(sender, now, client, &topics);
        self.finish(sender, now, client);
    }

    /// Handles the output of a server on a subscriber's connection.
    pub fn deliver(&mut self, sender: &mut Sender<'_>, now: Now, client: Handle, link: usize, frame: &[u8]) {
        let Some(session) = sender.core.clients.session_mut(client) else { return };
        let Some(subscriber) = &mut self.clients[client.0 as usize] else { return };
        match subscriber.hear(link, frame, session.is_resp3, &mut session.output) {
            Heard::Nothing if session.output.len() + subscriber.bytes() > UNREAD_MAX_BYTES => {
                sender.state.expel(sender.core, client, "is a subscriber and reads too slowly");
            }
            Heard::Nothing => {}
            Heard::Elsewhere(redirection) => {
                subscriber.renew_by(now.monotonic);
                if let (Redirection::Moved { slot, address }, true) =
                    (redirection, sender.state.pool().is_cluster())
                {
                    let named_by = sender.state.link(link).server();
                    sender.state.pool_mut().learn_move(slot, address, named_by);
                }
                sender.state.doubt_view();
            }
            Heard::Refusal => {
                self.cancel(sender, now, client);
                sender.reply(client, frame);
            }
            Heard::Loss => {
                sender.state.expel(sender.core, client, "has a subscription that a server refuses");
            }
        }
        self.finish(sender, now, client);
    }

    /// A connection of a client has ended. Only Sentinels and clusters replace the server of the channels.
    pub fn lose_link(&mut self, sender: &mut Sender<'_>, client: Handle, link: usize) {
        let Some(subscriber) = self.subscriber(client).filter(|own| own.has_link(link)) else { return };
        subscriber.renew_by(Monotonic(0));
        if subscriber.remove_link(link) && !sender.state.settings().has_views {
            sender.core.close(client, Close::Now);
        }
        self.has_chores = true;
    }

    /// Repeats failed subscriptions, and ends the commands whose time is over.
    pub fn tend(&mut self, sender: &mut Sender<'_>, now: Now) {
        let limit_ms =
            Some(u64::from(sender.state.settings().limit_ms)).filter(|&ms| ms > 0).unwrap_or(HOLD_LIMIT_MS);
        for client in sender.state.clients().handles() {
            let Some(subscriber) = self.subscriber(client) else { continue };
            let is_due = subscriber.renew_at().is_some_and(|at| at <= now.monotonic);
            if subscriber.is_late(now.monotonic, limit_ms) {
                self.cancel(sender, now, client);
                sender.fail(client, &error("no server has confirmed the subscription in time"));
            }
            self.finish(sender, now, client);
            if is_due {
                self.renew(sender, now, client);
            }
        }
    }

    /// Moves all subscriptions of a client to the present servers.
    pub fn renew(&mut self, sender: &mut Sender<'_>, now: Now, client: Handle) {
        let is_cluster = sender.state.pool().is_cluster();
        let Some(subscriber) = &mut self.clients[client.0 as usize] else { return };
        let primaries = sender.state.pool().primaries();
        let is_primary =
            |address: &_| primaries.iter().any(|&server| sender.state.server(server).address() == address);
        // Each node of a cluster has all messages, and a move could lose some.
        let since = subscriber.begin_renewal(now.monotonic, |main| is_cluster && is_primary(main));
        let former: Vec<usize> = subscriber
            .links()
            .filter(|(_, address, _)| !is_primary(address))
            .map(|(link, ..)| link)
            .collect();
        for &link in &former {
            subscriber.remove_link(link);
        }
        let topics: Vec<Topic> = subscriber.topics().iter().cloned().collect();
        former.into_iter().for_each(|link| link_choice::close(sender.state, sender.core, link));
        if self.assign_topics(sender, now, client, &topics) {
            return;
        }
        if now.monotonic.ms_since(since) >= FAILOVER_MS {
            sender.state.expel(sender.core, client, "has a subscription without a server");
        } else if let Some(subscriber) = self.subscriber(client) {
            subscriber.stay_unserved(since);
        }
    }

    #[inline]
    fn subscriber(&mut self, client: Handle) -> Option<&mut Subscriber> {
        self.clients[client.0 as usize].as_deref_mut()
    }

    /// Tells the servers which of these topics the client has. Returns false if one has no working server.
    fn assign_topics(&mut self, sender: &mut Sender<'_>, now: Now, client: Handle, topics: &[Topic]) -> bool {
        let Some(mut subscriber) = self.clients[client.0 as usize].take() else {
            return true;
        };
        let main = subscriber.main(|| sender.state.pool_mut().channel_address());
        let main = main.and_then(|main| sender.state.pool().find(main));
        let mut is_served = true;
        let mut is_complete = true;
        for topic in topics {
            let is_wanted = subscriber.topics().contains(topic);
            // The owner needs this for lists of clients, limits and changes of permissions.
            if let Some(session) = sender.core.clients.session_mut(client) {
                let (kind, name) = topic.parts();
                session.subscriptions.set(kind, name, is_wanted);
            }
            let mut servers = if is_wanted { servers_of(sender, topic, main) } else { Vec::new() };
            servers.retain(|&server| {
                let is_open = open_feed(sender, client, &mut subscriber, server);
                is_complete &= is_open;
                is_open
            });
            is_served &= !is_wanted || !servers.is_empty();
            let addresses: Vec<_> =
                servers.iter().map(|&server| sender.state.server(server).address()).collect();
            for (link, request) in subscriber.assign(topic, &addresses) {
                sender.state.send_stream(sender.core, link, |output| output.extend(&request));
            }
        }
        if !is_served || !is_complete {
            subscriber.renew_by(now.monotonic.plus_ms(RENEW_MS));
            self.has_chores = true;
            sender.state.doubt_view();
        }
        self.clients[client.0 as usize] = Some(subscriber);
        is_served
    }

    fn cancel(&mut self, sender: &mut Sender<'_>, now: Now, client: Handle) {
        let topics = self.subscriber(client).map(Subscriber::cancel).unwrap_or_default();
        self.assign_topics(sender, now, client, &topics);
    }

    /// Confirms the client's command if the servers have done so.
    /// After its last topic, the client frees its connections.
    fn finish(&mut self, sender: &mut Sender<'_>, now: Now, client: Handle) {
        let state = &mut self.clients[client.0 as usize];
        let Some(session) = sender.core.clients.session_mut(client) else { return };
        let Some(subscriber) = state.as_mut() else { return };
        subscriber.finish(now.monotonic, &mut session.output);
        if !session.output.is_empty() {
            sender.core.clients.mark_pending(client);
        }
        self.has_chores |= subscriber.is_changing() || subscriber.renew_at().is_some();
        let Some(ended) = state.take_if(|own| own.topics().is_empty() && !own.is_changing()) else { return };
        for (link, _, is_clean) in ended.links() {
            if is_clean {
                link_choice::free(sender.state, sender.core, link);
            } else {
                link_choice::close(sender.state, sender.core, link);
            }
        }
    }
}

fn servers_of(sender: &mut Sender<'_>, topic: &Topic, main: Option<usize>) -> Vec<usize> {
    let server = match topic.shard_channel() {
        Some(channel) if sender.state.pool().is_cluster() => sender.state.pool_mut().primary_of(channel),
        _ if topic.has_key_events() => return sender.state.pool().primaries(),
        _ => main,
    };
    server.into_iter().collect()
}

/// Gives a subscriber a connection to a server. Returns false if it has none, and the server is away.
fn open_feed(sender: &mut Sender<'_>, client: Handle, subscriber: &mut Subscriber, server: usize) -> bool {
    let address = sender.state.server(server).address().clone();
    if subscriber.links().any(|(_, known, _)| *known == address) {
        return true;
    }
    let is_working = !sender.state.server(server).is_away();
    if is_working {
        subscriber
            .add_link(link_choice::take(sender.state, sender.core, client, server, Purpose::Feed), address);
    }
    is_working
}
