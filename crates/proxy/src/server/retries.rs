//! Requests that are sent again: to the server that another one has named, or later.
//!
//! ```text
//! -MOVED, -ASK ──────────────────────────────────────────▶ the named server, at once
//! -LOADING, -TRYAGAIN, no connection … ──▶ Client::held ──▶ the server of the key, until the time limit
//! ```
//!
//! A client's requests must not overtake each other. So its next requests wait for all replies, and its held requests are sent
//! together when no other one is on its way. A held request gets its error if a later one for the same home has succeeded.

use super::links::{Expected, Recipient, Task};
use super::pool::Pool;
use super::replicas::needs_primary;
use super::servers::{Data, Role};
use super::{PROBE_MS, ProxyServer, scripts};
use crate::config::{Address, ServerAddress};
use shoal_protocol::command::Flags;
use shoal_protocol::request::Limits;
use shoal_protocol::{CommandId, RequestReader, keys};
use shoal_server_core::Handle;
use shoal_state_machine::{Monotonic, Now};
use shoal_upstream::replies::{Answer, Redirection};

/// The time that a request waits for a server if the pool has no time limit.
pub(super) const HOLD_LIMIT_MS: u64 = 10_000;
/// The maximum size of all held requests. Others get their error at once.
const HELD_MAX_BYTES: usize = 256 * 1024 * 1024;
/// The time until the next attempt is half of the time that the request has waited, within these limits.
const PAUSE_MS: std::ops::RangeInclusive<u64> = 10..=250;
/// The number of servers that a request is sent to without a pause.
const REDIRECTIONS_MAX: u8 = 5;

/// The error instead of a redirection that the proxy could not follow. A client for clusters would leave the proxy.
const UNSETTLED: &[u8] = b"-TRYAGAIN the nodes of the cluster do not agree on the server of this key\r\n";
const PLACE_LOST: &[u8] =
    b"-UNBLOCKED the server has changed, and the proxy does not know the last id of the stream\r\n";

/// The limits for a request that has already been accepted.
pub(super) const ACCEPTED: Limits =
    Limits { max_bulk_bytes: i64::MAX, max_buffer_bytes: usize::MAX, authenticated: true };

/// A request that waits for its next attempt.
#[derive(Debug)]
pub(super) struct Held {
    pub expected: Expected,
    pub home: usize,
    pub is_read: bool,
    pub request: Vec<u8>,
    /// The reply if the time is over.
    pub error: Vec<u8>,
}

impl Held {
    fn place(&self) -> (u64, u32) {
        self.expected.to.map_or((0, 0), |to| (to.number, to.part))
    }

    fn ends_at(&self) -> Monotonic {
        self.expected.deadline().unwrap_or_else(|| self.expected.since.plus_ms(HOLD_LIMIT_MS))
    }
}

/// The error for a client whose request cannot be sent again.
fn shown(reply: &[u8]) -> &[u8] {
    if reply.starts_with(b"-MOVED ") || reply.starts_with(b"-ASK ") { UNSETTLED } else { reply }
}

impl ProxyServer {
    /// A server has answered a request, or has lost it.
    #[inline]
    pub(super) fn sent_ended(&mut self, to: &Recipient) {
        // The handle may belong to another client now.
        if self.is_connected(to) {
            let client = &mut self.clients[to.client.0 as usize];
            client.sent = client.sent.saturating_sub(1);
        }
    }

    /// Whether the client of this request has held requests.
    #[inline]
    pub(super) fn is_held(&self, to: &Recipient) -> bool {
        !self.clients[to.client.0 as usize].held.is_empty()
    }

    /// Handles a reply after which the request may be sent again. Returns false if the client must get the reply.
    pub(super) fn redirect(
        &mut self,
        now: Now,
        index: usize,
        expected: &Expected,
        redirection: Option<Redirection>,
        request: &[u8],
        reply: &[u8],
    ) -> bool {
        let Some(to) = expected.to.filter(|to| self.is_connected(to)) else { return true };
        let (home, is_read) = self.read_again(to.client, request);
        let server = self.links[index].server;
        let home = home.or_else(|| self.home_with(server?));
        let redirection = redirection
            .filter(|_| !expected.command.is_some_and(|command| scripts::is_own_error(command, home, reply)));
        let Some(redirection) = redirection else {
            self.settle_overtaken(&to, home);
            return false;
        };
        let replica = server.filter(|&server| {
            is_read && redirection == Redirection::Later && self.servers[server].is_replica()
        });
        if let Some(replica) = replica {
            self.servers[replica].data = Data::Unknown;
        } else if !self.is_temporary(&redirection, reply) {
            return false;
        }
        self.refresh_soon();
        // Later requests take the same way, so that they stay behind the script.
        let needs_trial = expected.command.is_some_and(scripts::may_write)
            || (!self.links[index].trials.is_empty() && self.clients[to.client.0 as usize].awaits_trial());
        if !needs_trial || expected.task != Task::Usual {
            return self.follow(now, server, expected, (redirection, reply), (home, is_read, request));
        }
        let expected = Expected { task: Task::Trial, ..*expected };
        let held = home.map(|home| Held {
            expected,
            home,
            is_read,
            request: request.to_vec(),
            error: shown(reply).to_vec(),
        });
        if held.is_some_and(|held| self.hold(now, held)) {
            self.links[index].trials.push_back(to);
            self.send_question(
                now,
                index,
                Task::Trial,
                &scripts::trial(expected.command, request),
                expected.is_asking,
            );
        } else {
            self.answer(&to, Answer::Reply(shown(reply)));
        }
        true
    }

    /// Takes the reply to the oldest trial on a connection. The reply is empty if the connection has failed.
    pub(super) fn take_trial(&mut self, now: Now, index: usize, reply: &[u8]) {
        let Some(to) = self.links[index].trials.pop_front() else { return };
        let all = &mut self.clients[to.client.0 as usize].held;
        let Some(place) = all.iter().position(|held| held.expected.to == Some(to)) else { return };
        all[place].expected.task = Task::Usual;
        if let Some(redirection) = Redirection::read(reply) {
            let Held { expected, home, is_read, request, error } = all.remove(place);
            self.held_bytes -= request.len();
            if self.is_temporary(&redirection, reply) {
                self.follow(
                    now,
                    self.links[index].server,
                    &expected,
                    (redirection, reply),
                    (Some(home), is_read, &request),
                );
            } else {
                self.answer(&to, Answer::Reply(&error));
            }
        } else if all[place].expected.command.is_some_and(scripts::may_write) {
            let held = all.remove(place);
            self.end_held(vec![held]);
        }
    }

    /// Sends a refused request to the named server, or holds it. Returns false if the client must get the reply.
    fn follow(
        &mut self,
        now: Now,
        server: Option<usize>,
        expected: &Expected,
        (redirection, reply): (Redirection, &[u8]),
        (home, is_read, request): (Option<usize>, bool, &[u8]),
    ) -> bool {
        let Some(to) = expected.to else { return true };
        let named = match redirection {
            Redirection::Moved { slot, address } => Some((self.learn_move(slot, address, server), false)),
            Redirection::Ask { address } => Some((self.learn_named(address, server), true)),
            Redirection::Later => None,
        };
        let wait = self.clients[to.client.0 as usize].wait.as_ref();
        match expected.task {
            Task::Waiting if wait.is_some_and(|wait| wait.streams.could_skip()) => {
                self.answer(&to, Answer::Reply(PLACE_LOST));
                return true;
            }
            Task::Bound => return false,
            Task::Watched => {
                let reply = self.lose_watch(to.client, expected.command.map(|command| command.id));
                self.answer(&to, Answer::Reply(reply));
                return true;
            }
            // The keys are watched only after another attempt.
            Task::FirstWatch => _ = self.lose_watch(to.client, Some(CommandId::Watch)),
            _ => {}
        }
        if let Some((server, is_asking)) = named.filter(|_| expected.redirections < REDIRECTIONS_MAX) {
            self.clients[to.client.0 as usize].waits_for_replies = true;
            let expected = Expected { redirections: expected.redirections + 1, ..*expected };
            self.send_encoded(now, server, expected, request, is_asking);
            return true;
        }
        let error = shown(reply);
        let expected = Expected { redirections: 0, ..*expected };
        let held = home.map(|home| Held {
            expected,
            home,
            is_read,
            request: request.to_vec(),
            error: error.to_vec(),
        });
        if !held.is_some_and(|held| self.hold(now, held)) {
            self.answer(&to, Answer::Reply(error));
        }
        true
    }

    /// Whether the pool can follow a redirection, or the error will end by itself. Independent servers only end to load.
    fn is_temporary(&self, redirection: &Redirection, reply: &[u8]) -> bool {
        match redirection {
            Redirection::Later => self.discovery.is_some() || reply.starts_with(b"-LOADING "),
            _ => self.is_cluster(),
        }
    }

    /// Records the new primary of a slot, and returns its index.
    pub(super) fn learn_move(&mut self, slot: u16, address: Address, named_by: Option<usize>) -> usize {
        let server = self.learn_named(address, named_by);
        if let Pool::Shards(pool) = &mut self.pool {
            pool.move_slot(slot, server, &self.servers[server].report.name);
        }
        server
    }

    /// The index of a server that another one has named.
    fn learn_named(&mut self, address: Address, named_by: Option<usize>) -> usize {
        self.learn(
            &ServerAddress { address: self.complete(address, named_by), password: None },
            Role::Primary,
        )
    }

    /// A server that does not know its own host name is on the host of the one that has named it.
    fn complete(&self, address: Address, named_by: Option<usize>) -> Address {
        match (address, named_by.map(|server| &self.servers[server].address)) {
            (Address::Tcp { host, port }, Some(Address::Tcp { host: known, .. })) if host.is_empty() => {
                Address::Tcp { host: known.clone(), port }
            }
            (address, _) => address,
        }
    }

    pub(super) fn is_connected(&self, to: &Recipient) -> bool {
        self.core.clients.session(to.client).is_some_and(|session| session.id == to.client_id)
    }

    /// The home of an encoded request or transaction, and whether a replica may answer it.
    pub(super) fn read_again(&mut self, client: Handle, request: &[u8]) -> (Option<usize>, bool) {
        let mut reader = RequestReader::new();
        reader.feed(request);
        let (mut home, mut is_read) = (None, self.clients[client.0 as usize].may_read_replica());
        while let Ok(Some(request)) = reader.next(&ACCEPTED) {
            let Ok(command) = self.core.names.find(&request) else { break };
            is_read &= command.flags.contains(Flags::READONLY) && !needs_primary(command);
            let mut first = None;
            match command.id {
                CommandId::Spublish if self.is_cluster() => first = Some(request.argument(1)),
                CommandId::Publish | CommandId::Spublish => home = self.pool.home_of(b"", &mut self.rng),
                _ => keys::for_each(command, &request, |key| first = first.or(Some(key))),
            }
            if let Some(key) = first {
                return (self.pool.home_of(key, &mut self.rng), is_read);
            }
        }
        (home, false)
    }

    /// A home whose requests this server gets.
    fn home_with(&self, server: usize) -> Option<usize> {
        let Pool::Shards(pool) = &self.pool else { return Some(server) };
        let has_server =
            |shard: &super::pool::Shard| shard.primary == Some(server) || shard.replicas.contains(&server);
        Some(pool.home_in(pool.shards().iter().position(has_server)?))
    }

    /// A request has succeeded. Earlier ones to the same home cannot be sent any more.
    fn settle_overtaken(&mut self, to: &Recipient, home: Option<usize>) {
        let held = &mut self.clients[to.client.0 as usize].held;
        let is_overtaken = |held: &mut Held| Some(held.home) == home && held.place().0 < to.number;
        let overtaken: Vec<Held> = held.extract_if(.., is_overtaken).collect();
        self.end_held(overtaken);
    }

    /// The client gets the errors of these requests.
    fn end_held(&mut self, ended: Vec<Held>) {
        for held in ended {
            self.held_bytes -= held.request.len();
            if let Some(to) = &held.expected.to {
                self.report.refused += 1;
                self.answer(to, Answer::Error(&held.error));
            }
        }
    }

    /// The servers are others now, so no held request can find its server.
    pub(super) fn end_all_held(&mut self) {
        for client in std::mem::take(&mut self.holding) {
            let held = std::mem::take(&mut self.clients[client.0 as usize].held);
            self.end_held(held);
        }
    }

    /// Keeps a request for a later attempt. Returns false if its time is over.
    pub(super) fn hold(&mut self, now: Now, mut held: Held) -> bool {
        let Some(to) = held.expected.to.filter(|to| self.is_connected(to)) else { return true };
        if let Some(wait) = &mut self.clients[to.client.0 as usize].wait {
            held.expected = wait.interrupt(now.monotonic, held.expected);
        }
        let size = held.request.len();
        if held.ends_at() <= now.monotonic || self.held_bytes + size > HELD_MAX_BYTES {
            return false;
        }
        self.held_bytes += size;
        let client = &mut self.clients[to.client.0 as usize];
        client.waits_for_replies = true;
        let waited = now.monotonic.ms_since(held.expected.since);
        client.retry_at = now.monotonic.plus_ms((waited / 2).clamp(*PAUSE_MS.start(), *PAUSE_MS.end()));
        if client.held.is_empty() {
            self.holding.push(to.client);
        }
        let place = client.held.partition_point(|other| other.place() < held.place());
        client.held.insert(place, held);
        true
    }

    /// A request has no usable server, or has lost its connection. It waits if the pool will know a better server. Returns false if
    /// the client must get the error.
    pub(super) fn send_elsewhere(&mut self, now: Now, held: Held) -> bool {
        let Some(discovery) = &self.discovery else { return false };
        let server = self.pool.server_at(held.home, held.is_read, &self.servers, &mut self.rng);
        // After a longer failure, new requests do not wait.
        let failing_ms = match (server, discovery.failing_since) {
            (Some(server), _) => self.servers.failing_ms(now.monotonic, server),
            (None, Some(since)) => now.monotonic.ms_since(since),
            (None, None) => return false,
        };
        let limit_ms = if held.expected.limit_ms > 0 { held.expected.limit_ms.into() } else { HOLD_LIMIT_MS };
        self.refresh_soon();
        failing_ms < limit_ms && self.hold(now, held)
    }

    /// A connection has failed with this request on it. Returns false if the client must get the error.
    pub(super) fn save_request(
        &mut self,
        now: Now,
        server: Option<usize>,
        expected: Expected,
        request: Vec<u8>,
        error: &[u8],
    ) -> bool {
        let is_replica = server.is_some_and(|server| self.servers[server].is_replica());
        let is_bound = matches!(expected.task, Task::Bound | Task::Watched);
        let Some(to) = expected.to.filter(|_| !is_bound && (self.discovery.is_some() || is_replica)) else {
            return false;
        };
        let (home, is_read) = self.read_again(to.client, &request);
        let Some(home) = home.or_else(|| self.home_with(server?)) else { return false };
        let held = Held { expected, home, is_read, request, error: error.to_vec() };
        // The primary can answer for a replica.
        if self.discovery.is_none() || expected.task == Task::Waiting {
            self.hold(now, held)
        } else {
            self.send_elsewhere(now, held)
        }
    }

    /// The next time at which held requests need attention.
    pub(super) fn retry_at(&self) -> Option<Monotonic> {
        let clients = self.holding.iter().map(|client| &self.clients[client.0 as usize]);
        clients.flat_map(|client| client.held.iter().map(Held::ends_at).chain([client.retry_at])).min()
    }

    /// Tries all held requests now, because the servers have changed.
    pub(super) fn retry_now(&mut self, now: Now) {
        for client in &self.holding {
            self.clients[client.0 as usize].retry_at = now.monotonic;
        }
    }

    /// Sends the held requests whose time has come.
    pub(super) fn retry_held(&mut self, now: Now) {
        for client in std::mem::take(&mut self.holding) {
            let state = &mut self.clients[client.0 as usize];
            let late: Vec<Held> = state.held.extract_if(.., |held| held.ends_at() <= now.monotonic).collect();
            // Requests on their way can still overtake them.
            let is_due = state.retry_at <= now.monotonic && state.sent == 0 && !state.awaits_trial();
            let due = if is_due { std::mem::take(&mut state.held) } else { Vec::new() };
            if !state.held.is_empty() {
                self.holding.push(client);
            }
            self.end_held(late);
            for held in due {
                self.retry(now, held);
            }
        }
    }

    fn retry(&mut self, now: Now, held: Held) {
        self.held_bytes -= held.request.len();
        let server = self.reach(held.home, held.is_read);
        if let (&Ok(server), Some(to)) = (&server, held.expected.to)
            && let Some(until) =
                self.clients[to.client.0 as usize].wait.as_ref().and_then(|wait| wait.avoids(server))
        {
            // The client gets the error if this server works and stays the primary.
            let (is_failing, error) = (self.servers[server].health.is_failing(), held.error.clone());
            if is_failing {
                self.probe(now, server, PROBE_MS);
            }
            self.refresh_soon();
            if !((is_failing || now.monotonic < until) && self.hold(now, held)) {
                self.report.refused += 1;
                self.answer(&to, Answer::Error(&error));
            }
            return;
        }
        match server {
            Ok(server) => self.send_encoded(now, server, held.expected, &held.request, false),
            Err(_) => {
                let (to, error) = (held.expected.to, held.error.clone());
                if !self.hold(now, held)
                    && let Some(to) = &to
                {
                    self.report.refused += 1;
                    self.answer(to, Answer::Error(&error));
                }
            }
        }
    }

    /// A client has left.
    pub(super) fn drop_held(&mut self, client: Handle) {
        let held = std::mem::take(&mut self.clients[client.0 as usize].held);
        self.held_bytes -= held.iter().map(|held| held.request.len()).sum::<usize>();
        self.holding.retain(|other| *other != client);
    }
}
