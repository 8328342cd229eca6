//! Requests that are sent again: to the server that another one has named, or later.
//!
//! ```text
//! -MOVED, -ASK ──────────────────────────────────────────▶ the named server, at once
//! -LOADING, -TRYAGAIN, no connection … ──▶ holds.rs ──────▶ the server of the key, until the time limit
//! ```
//!
//! `order.rs` keeps the requests of a client from overtaking each other meanwhile.

pub mod holds;
pub mod order;

use crate::links::{Expected, Recipient, Task};
use crate::pool::servers::Data;
use crate::replicas::needs_primary;
use crate::replies::{Answer, Redirection};
use crate::retries::holds::Held;
use crate::retries::order::{Named, keys_of};
use crate::scripts;
use crate::upstream::{PROBE_MS, Upstream};
use shoal_protocol::command::Flags;
use shoal_protocol::request::Limits;
use shoal_protocol::{CommandId, RequestReader, keys};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::{Monotonic, Now};
use std::collections::BTreeMap;

/// The time that a request waits for a server if the pool has no time limit.
pub const HOLD_LIMIT_MS: u64 = 10_000;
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

/// The error for a client whose request cannot be sent again.
fn shown(reply: &[u8]) -> &[u8] {
    if reply.starts_with(b"-MOVED ") || reply.starts_with(b"-ASK ") { UNSETTLED } else { reply }
}

impl Upstream {
    /// A server has answered a request, or has lost it.
    #[inline]
    pub(crate) fn sent_ended(&mut self, core: &ClientCore, to: &Recipient) {
        // The handle may belong to another client now.
        if self.is_connected(core, to) {
            self.clients[to.client.0 as usize].record_return();
        }
    }

    /// Whether the client of this request has held requests.
    #[inline]
    pub(crate) fn is_held(&self, to: &Recipient) -> bool {
        !self.holds.of(to.client).is_empty()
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
        let needs_probe = expected.command.is_some_and(is_doubtful)
            || (self.links[index].has_probes() && self.holds.awaits_probe(to.client));
        if !needs_probe || expected.task != Task::Usual {
            return self.follow(core, now, index, expected, (redirection, reply), (home, is_read, request));
        }
        let expected = Expected { task: Task::Probe, ..*expected };
        let held = home.map(|home| Held::new(expected, (home, is_read), request.to_vec(), shown(reply)));
        if held.is_some_and(|held| self.hold(core, now, held)) {
            self.links[index].begin_probe(to);
            self.send_question(
                core,
                now,
                index,
                Task::Probe,
                &scripts::probe(expected.command, request),
                expected.is_asking,
            );
        } else {
            self.answer(core, &expected, Answer::Reply(shown(reply)));
        }
        true
    }

    /// Takes the reply to the oldest probe on a connection. The reply is empty if the connection has failed.
    pub(crate) fn take_probe(&mut self, core: &mut ClientCore, now: Now, index: usize, reply: &[u8]) {
        let Some(to) = self.links[index].end_probe() else { return };
        let Some(held) = self.holds.end_probe(to) else { return };
        let redirection = Redirection::read(reply);
        if redirection.is_none() && !held.expected.command.is_some_and(scripts::is_script) {
            return;
        }
        let Some(held) = self.holds.extract(to.client, |held| held.expected.to == Some(to)).pop() else {
            return;
        };
        if let Some(redirection) = redirection {
            let Held { expected, home, is_read, request, error, .. } = held;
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
        } else {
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
        if let Some((server, is_asking)) = named.filter(|_| !self.has_requests_out(to.client)) {
            self.wait_for_replies(to.client);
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
            self.refuse(core, &held.expected, &held.error);
        }
    }

    /// The servers are others now, so no held request can find its server.
    pub(crate) fn end_all_held(&mut self, core: &mut ClientCore) {
        for client in self.holds.begin_round() {
            let held = self.holds.extract(client, |_| true);
            self.holds.end_visit(client);
            self.end_held(core, held);
        }
    }

    /// Keeps a request for a later attempt. Returns false if its time is over.
    pub(crate) fn hold(&mut self, core: &ClientCore, now: Now, mut held: Held) -> bool {
        let Some(to) = held.expected.to.filter(|to| self.is_connected(core, to)) else { return true };
        if let Some(wait) = &mut self.clients[to.client.0 as usize].wait {
            held.expected = wait.interrupt(now.monotonic, held.expected);
        }
        if held.ends_at() <= now.monotonic || !self.holds.has_room_for(&held) {
            return false;
        }
        if held.keys.is_empty() {
            held.keys = keys_of(core, &held.request);
        }
        self.wait_for_replies(to.client);
        if held.named.is_none() && held.expected.task != Task::Probe {
            let waited = now.monotonic.ms_since(held.expected.since);
            let pause_ms = (waited / 2).clamp(*PAUSE_MS.start(), *PAUSE_MS.end());
            self.holds.set_retry_at(to.client, now.monotonic.plus_ms(pause_ms));
        } else if !self.is_held(&to) {
            self.holds.set_retry_at(to.client, now.monotonic);
        }
        self.holds.insert(to.client, held);
        true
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
        let times = self.holds.clients().iter().flat_map(|&client| {
            let retry_at = self.may_send_again(client).then(|| self.holds.retry_at(client));
            self.holds.of(client).iter().map(Held::ends_at).chain(retry_at)
        });
        times.min()
    }

    /// Sends the held requests whose time has come.
    pub(crate) fn retry_held(&mut self, core: &mut ClientCore, now: Now) {
        for client in self.holds.begin_round() {
            let late = self.holds.extract(client, |held| held.ends_at() <= now.monotonic);
            let is_due = self.holds.retry_at(client) <= now.monotonic && self.may_send_again(client);
            let due = self.holds.extract(client, |_| is_due);
            self.holds.end_visit(client);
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
                    self.holds.insert(client, held);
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
}
