//! Requests that are sent again: to the server that another one has named, or later.
//!
//! ```text
//! -MOVED, -ASK ──────────────────────────────────────────▶ the named server, at once
//! -LOADING, -TRYAGAIN, no connection … ──▶ Client::held ──▶ the server of the key, until the time limit
//! ```
//!
//! `order.rs` keeps the requests of a client from overtaking each other meanwhile.

use crate::links::{Expected, Recipient, Task};
use crate::order::{Named, keys_of};
use crate::replicas::needs_primary;
use crate::replies::{Answer, Redirection};
use crate::scripts;
use crate::servers::Data;
use crate::upstream::{PROBE_MS, Upstream};
use shoal_protocol::command::Flags;
use shoal_protocol::request::Limits;
use shoal_protocol::{CommandId, RequestReader, keys};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::{Monotonic, Now};
use std::collections::{BTreeMap, BTreeSet};

/// The time that a request waits for a server if the pool has no time limit.
pub const HOLD_LIMIT_MS: u64 = 10_000;
/// The maximum size of all held requests. Others get their error at once.
const HELD_MAX_BYTES: usize = 256 * 1024 * 1024;
/// The time until the next attempt is half of the time that the request has waited, within these limits.
const PAUSE_MS: std::ops::RangeInclusive<u64> = 10..=250;
/// The number of servers that a request is sent to without a pause.
const REDIRECTIONS_MAX: u8 = 5;

/// The error instead of a redirection that the proxy could not follow. A client for clusters would leave the proxy.
pub(crate) const UNSETTLED: &[u8] =
    b"-TRYAGAIN the nodes of the cluster do not agree on the server of this key\r\n";
const PLACE_LOST: &[u8] =
    b"-UNBLOCKED the server has changed, and the last id of the stream is not known\r\n";

/// The limits for a request that has already been accepted.
pub(crate) const ACCEPTED: Limits =
    Limits { max_bulk_bytes: i64::MAX, max_buffer_bytes: usize::MAX, authenticated: true };

/// A request that waits for its next attempt.
#[derive(Debug)]
pub(crate) struct Held {
    pub expected: Expected,
    pub home: usize,
    pub is_read: bool,
    pub request: Vec<u8>,
    /// The reply if the time is over.
    pub error: Vec<u8>,
    pub keys: BTreeSet<Vec<u8>>,
    /// `None` if the pool chooses the server.
    pub named: Option<Named>,
}

impl Held {
    pub fn new(expected: Expected, (home, is_read): (usize, bool), request: Vec<u8>, error: &[u8]) -> Self {
        Self { expected, home, is_read, request, error: error.to_vec(), keys: BTreeSet::new(), named: None }
    }

    pub fn place(&self) -> (u64, u32) {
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

/// Each held request ends once. A second end would run it twice, or answer it twice.
fn release(held_bytes: &mut usize, bytes: usize) {
    *held_bytes = held_bytes.checked_sub(bytes).expect("a held request ends twice");
}

impl Upstream {
    /// A server has answered a request, or has lost it.
    #[inline]
    pub(crate) fn sent_ended(&mut self, core: &ClientCore, to: &Recipient) {
        // The handle may belong to another client now.
        if self.is_connected(core, to) {
            let client = &mut self.clients[to.client.0 as usize];
            client.sent = client.sent.saturating_sub(1);
        }
    }

    /// Whether the client of this request has held requests.
    #[inline]
    pub(crate) fn is_held(&self, to: &Recipient) -> bool {
        !self.clients[to.client.0 as usize].held.is_empty()
    }

    /// Handles a reply after which the request may be sent again. Returns false if the client must get the reply.
    pub(crate) fn redirect(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        index: usize,
        expected: &Expected,
        (redirection, reply): (Option<Redirection>, &[u8]),
        request: &[u8],
    ) -> bool {
        let Some(to) = expected.to.filter(|to| self.is_connected(core, to)) else { return true };
        let (home, is_read) = self.read_again(core, to.client, request);
        let server = self.links[index].server;
        let home = home.or_else(|| self.pool.home_with(server?));
        let redirection = redirection
            .filter(|_| !expected.command.is_some_and(|command| scripts::is_own_error(command, home, reply)));
        let Some(redirection) = redirection else {
            return self.take_overtaker(core, now, expected, (home, is_read, request));
        };
        let replica = server.filter(|&server| {
            is_read && redirection == Redirection::Later && self.pool.servers[server].is_replica()
        });
        if let Some(replica) = replica {
            self.pool.servers[replica].data = Data::Unknown;
        } else if !self.is_temporary(&redirection, reply) {
            return false;
        }
        self.doubt_view();
        // A script that only reads can be repeated, but it must not choose a server, which would get the password.
        let is_doubtful =
            if redirection == Redirection::Later { scripts::may_write } else { scripts::is_script };
        // Later requests take the same way, so that they stay behind the script.
        let needs_trial = expected.command.is_some_and(is_doubtful)
            || (!self.links[index].trials.is_empty() && self.clients[to.client.0 as usize].awaits_trial());
        if !needs_trial || expected.task != Task::Usual {
            return self.follow(core, now, index, expected, (redirection, reply), (home, is_read, request));
        }
        let expected = Expected { task: Task::Trial, ..*expected };
        let held = home.map(|home| Held::new(expected, (home, is_read), request.to_vec(), shown(reply)));
        if held.is_some_and(|held| self.hold(core, now, held)) {
            self.links[index].trials.push_back(to);
            self.send_question(
                core,
                now,
                index,
                Task::Trial,
                &scripts::trial(expected.command, request),
                expected.is_asking,
            );
        } else {
            self.answer(core, &expected, Answer::Reply(shown(reply)));
        }
        true
    }

    /// Takes the reply to the oldest trial on a connection. The reply is empty if the connection has failed.
    pub(crate) fn take_trial(&mut self, core: &mut ClientCore, now: Now, index: usize, reply: &[u8]) {
        let Some(to) = self.links[index].trials.pop_front() else { return };
        let all = &mut self.clients[to.client.0 as usize].held;
        let Some(place) = all.iter().position(|held| held.expected.to == Some(to)) else { return };
        all[place].expected.task = Task::Usual;
        if let Some(redirection) = Redirection::read(reply) {
            let Held { expected, home, is_read, request, error, .. } = all.remove(place);
            release(&mut self.held_bytes, request.len());
            if self.is_temporary(&redirection, reply) {
                self.follow(
                    core,
                    now,
                    index,
                    &expected,
                    (redirection, reply),
                    (Some(home), is_read, &request),
                );
            } else {
                self.answer(core, &expected, Answer::Reply(&error));
            }
        } else if all[place].expected.command.is_some_and(scripts::is_script) {
            let held = all.remove(place);
            self.end_overtaken(core, &to, held.home, &held.keys);
            self.end_held(core, vec![held]);
        }
    }

    /// Sends a refused request to the named server, or holds it. Returns false if the client must get the reply.
    fn follow(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        index: usize,
        expected: &Expected,
        (redirection, reply): (Redirection, &[u8]),
        (home, is_read, request): (Option<usize>, bool, &[u8]),
    ) -> bool {
        let Some(to) = expected.to else { return true };
        let server = self.links[index].server;
        let named = match redirection {
            Redirection::Moved { slot, address } => {
                Some((self.pool.learn_move(slot, address, server), false))
            }
            Redirection::Ask { address } => Some((self.pool.learn_named(address, server), true)),
            Redirection::Later => None,
        };
        let wait = self.clients[to.client.0 as usize].wait.as_ref();
        match expected.task {
            Task::Waiting if wait.is_some_and(|wait| wait.streams.could_skip()) => {
                self.answer(core, expected, Answer::Reply(PLACE_LOST));
                return true;
            }
            Task::Bound => return false,
            Task::Watched => {
                let reply = self.lose_watch(core, to.client, expected.command.map(|command| command.id));
                self.answer(core, expected, Answer::Reply(reply));
                return true;
            }
            // The keys are watched only after another attempt.
            Task::FirstWatch => _ = self.lose_watch(core, to.client, Some(CommandId::Watch)),
            _ => {}
        }
        let named = named.filter(|_| expected.redirections < REDIRECTIONS_MAX);
        let expected = Expected { redirections: named.map_or(0, |_| expected.redirections + 1), ..*expected };
        let client = &mut self.clients[to.client.0 as usize];
        if let Some((server, is_asking)) = named.filter(|_| client.sent == 0 && client.held.is_empty()) {
            client.waits_for_replies = true;
            self.send_encoded(core, now, server, expected, request, is_asking);
            return true;
        }
        let named = named.map(|(server, is_asking)| Named {
            address: self.pool.servers[server].address.clone(),
            is_asking,
            on_link: Some(index),
        });
        let error = shown(reply);
        let held =
            home.map(|home| Held { named, ..Held::new(expected, (home, is_read), request.to_vec(), error) });
        if !held.is_some_and(|held| self.hold(core, now, held)) {
            self.answer(core, &expected, Answer::Reply(error));
        }
        true
    }

    /// Whether the pool can follow a redirection, or the error will end by itself. Independent servers only end to load.
    fn is_temporary(&self, redirection: &Redirection, reply: &[u8]) -> bool {
        match redirection {
            Redirection::Later => self.views.is_some() || reply.starts_with(b"-LOADING "),
            _ => self.pool.is_cluster(),
        }
    }

    #[inline]
    pub(crate) fn is_connected(&self, core: &ClientCore, to: &Recipient) -> bool {
        core.clients.session(to.client).is_some_and(|session| session.id == to.client_id)
    }

    /// The home of an encoded request or transaction, and whether a replica may answer it.
    pub(crate) fn read_again(
        &mut self,
        core: &ClientCore,
        client: Handle,
        request: &[u8],
    ) -> (Option<usize>, bool) {
        let mut reader = RequestReader::new();
        reader.feed(request);
        let (mut home, mut is_read) = (None, self.may_read_replica(client));
        while let Ok(Some(request)) = reader.next(&ACCEPTED) {
            let Ok(command) = core.names.find(&request) else { break };
            is_read &= command.flags.contains(Flags::READONLY) && !needs_primary(command);
            let mut first = None;
            match command.id {
                CommandId::Spublish if self.pool.is_cluster() => first = Some(request.argument(1)),
                CommandId::Publish | CommandId::Spublish => home = self.pool.home_of(b""),
                _ => keys::for_each(command, &request, |key| first = first.or(Some(key))),
            }
            if let Some(key) = first {
                return (self.pool.home_of(key), is_read);
            }
        }
        (home, false)
    }

    /// The client gets the errors of these requests.
    pub(crate) fn end_held(&mut self, core: &mut ClientCore, ended: Vec<Held>) {
        for held in ended {
            release(&mut self.held_bytes, held.request.len());
            self.refuse(core, &held.expected, &held.error);
        }
    }

    /// The servers are others now, so no held request can find its server.
    pub(crate) fn end_all_held(&mut self, core: &mut ClientCore) {
        for client in std::mem::take(&mut self.holding) {
            let held = std::mem::take(&mut self.clients[client.0 as usize].held);
            self.end_held(core, held);
        }
    }

    /// Keeps a request for a later attempt. Returns false if its time is over.
    pub(crate) fn hold(&mut self, core: &ClientCore, now: Now, mut held: Held) -> bool {
        let Some(to) = held.expected.to.filter(|to| self.is_connected(core, to)) else { return true };
        if let Some(wait) = &mut self.clients[to.client.0 as usize].wait {
            held.expected = wait.interrupt(now.monotonic, held.expected);
        }
        let size = held.request.len();
        if held.ends_at() <= now.monotonic || self.held_bytes + size > HELD_MAX_BYTES {
            return false;
        }
        self.held_bytes += size;
        if held.keys.is_empty() {
            held.keys = keys_of(core, &held.request);
        }
        let client = &mut self.clients[to.client.0 as usize];
        client.waits_for_replies = true;
        if held.named.is_none() && held.expected.task != Task::Trial {
            let waited = now.monotonic.ms_since(held.expected.since);
            client.retry_at = now.monotonic.plus_ms((waited / 2).clamp(*PAUSE_MS.start(), *PAUSE_MS.end()));
        } else if client.held.is_empty() {
            client.retry_at = now.monotonic;
        }
        self.keep(to.client, held);
        true
    }

    /// Puts a request among the held ones of its client.
    fn keep(&mut self, client: Handle, held: Held) {
        let all = &mut self.clients[client.0 as usize].held;
        if all.is_empty() && !self.holding.contains(&client) {
            self.holding.push(client);
        }
        all.insert(all.partition_point(|other| other.place() < held.place()), held);
    }

    /// Lets an encoded request wait for a server of its home. It gets the error if the pool will know no better server.
    pub(crate) fn delay(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        expected: Expected,
        (home, is_read): (usize, bool),
        request: Vec<u8>,
        error: &[u8],
    ) {
        if !self.send_elsewhere(core, now, Held::new(expected, (home, is_read), request, error)) {
            self.refuse(core, &expected, error);
        }
    }

    /// A request has no usable server, or has lost its connection. It waits if the pool will know a better server. Returns false if
    /// the client must get the error.
    fn send_elsewhere(&mut self, core: &ClientCore, now: Now, held: Held) -> bool {
        let Some(views) = &self.views else { return false };
        let server = self.pool.server_at(held.home, held.is_read);
        // After a longer failure, new requests do not wait.
        let failing_ms = match (server, views.missing_since()) {
            (Some(server), _) => self.pool.servers.failing_ms(now.monotonic, server),
            (None, Some(since)) => now.monotonic.ms_since(since),
            (None, None) => return false,
        };
        let limit_ms = if held.expected.limit_ms > 0 { held.expected.limit_ms.into() } else { HOLD_LIMIT_MS };
        self.doubt_view();
        failing_ms < limit_ms && self.hold(core, now, held)
    }

    /// A connection has failed with this request on it. Returns false if the client must get the error.
    pub(crate) fn save_request(
        &mut self,
        core: &ClientCore,
        now: Now,
        server: Option<usize>,
        expected: Expected,
        request: Vec<u8>,
        error: &[u8],
    ) -> bool {
        let is_replica = server.is_some_and(|server| self.pool.servers[server].is_replica());
        let is_bound = matches!(expected.task, Task::Bound | Task::Watched);
        let Some(to) = expected.to.filter(|_| !is_bound && (self.views.is_some() || is_replica)) else {
            return false;
        };
        let (home, is_read) = self.read_again(core, to.client, &request);
        let Some(home) = home.or_else(|| self.pool.home_with(server?)) else { return false };
        let held = Held::new(expected, (home, is_read), request, error);
        // The primary can answer for a replica.
        if self.views.is_none() || expected.task == Task::Waiting {
            self.hold(core, now, held)
        } else {
            self.send_elsewhere(core, now, held)
        }
    }

    /// The next time at which held requests need attention.
    pub(crate) fn retry_at(&self) -> Option<Monotonic> {
        let times = self.holding.iter().flat_map(|&client| {
            let state = &self.clients[client.0 as usize];
            state.held.iter().map(Held::ends_at).chain(self.may_send_again(client).then_some(state.retry_at))
        });
        times.min()
    }

    /// Tries all held requests now, because the servers have changed.
    pub(crate) fn retry_now(&mut self, now: Now) {
        for client in &self.holding {
            self.clients[client.0 as usize].retry_at = now.monotonic;
        }
    }

    /// Sends the held requests whose time has come.
    pub(crate) fn retry_held(&mut self, core: &mut ClientCore, now: Now) {
        for client in std::mem::take(&mut self.holding) {
            let state = &mut self.clients[client.0 as usize];
            let late: Vec<Held> = state.held.extract_if(.., |held| held.ends_at() <= now.monotonic).collect();
            let is_due = state.retry_at <= now.monotonic && self.may_send_again(client);
            let state = &mut self.clients[client.0 as usize];
            let due = if is_due { std::mem::take(&mut state.held) } else { Vec::new() };
            if !state.held.is_empty() {
                self.holding.push(client);
            }
            self.end_held(core, late);
            // The way of the first request of each home. `None` after a request of the home has stayed.
            let mut ways = BTreeMap::new();
            for mut held in due {
                let way = self.way_of(&held);
                let first = ways.entry(held.home).or_insert(Some(way));
                if *first == Some(way) {
                    self.retry(core, now, held, way);
                } else {
                    *first = None;
                    held.named.iter_mut().for_each(|named| named.on_link = None);
                    self.keep(client, held);
                }
            }
        }
    }

    /// The server for the next attempt, and whether it needs ASKING. `None` if no server works.
    fn way_of(&mut self, held: &Held) -> Option<(usize, bool)> {
        match &held.named {
            Some(named) => Some((self.pool.learn_named(named.address.clone(), None), named.is_asking)),
            None => self.reach(held.home, held.is_read).ok().map(|server| (server, false)),
        }
    }

    fn retry(&mut self, core: &mut ClientCore, now: Now, held: Held, way: Option<(usize, bool)>) {
        release(&mut self.held_bytes, held.request.len());
        let expected = held.expected;
        let may_wait = match way {
            Some((server, is_asking)) => {
                let wait = expected.to.and_then(|to| self.clients[to.client.0 as usize].wait.as_ref());
                let Some(until) = wait.and_then(|wait| wait.avoids(server)) else {
                    return self.send_encoded(core, now, server, expected, &held.request, is_asking);
                };
                // The client gets the error if this server works and stays the primary.
                let is_failing = self.pool.servers[server].health.is_failing();
                if is_failing {
                    self.probe(core, now, server, PROBE_MS);
                }
                self.doubt_view();
                is_failing || now.monotonic < until
            }
            None => true,
        };
        let error = held.error.clone();
        if !(may_wait && self.hold(core, now, Held { named: None, ..held })) {
            self.refuse(core, &expected, &error);
        }
    }

    /// A client has left.
    pub(crate) fn drop_held(&mut self, client: Handle) {
        let held = std::mem::take(&mut self.clients[client.0 as usize].held);
        release(&mut self.held_bytes, held.iter().map(|held| held.request.len()).sum::<usize>());
        self.holding.retain(|other| *other != client);
    }
}
