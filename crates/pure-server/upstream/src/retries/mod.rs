//! Requests that are sent again: to the server that another one has named, or later.
//!
//! ```text
//! -MOVED, -ASK ──────────────────────────────────────────▶ the named server, at once
//! -LOADING, -TRYAGAIN, no connection … ──▶ holds.rs ──────▶ the server of the key, until the time limit
//! ```
//!
//! `resending.rs` decides whether a request may be sent again.
//! `order.rs` keeps the requests of a client from overtaking each other meanwhile.
//!
//! A *held* request waits for its next attempt. Its *home* is the slot, group or server to which its keys
//! belong, and is unrelated to the home of a span. An *overtaker* is a later request of the same client that
//! a server has run while an earlier one on the same keys was held.
//!
//! A script can return an error that looks like a redirection. So a *probe* first asks the server whether it
//! really refuses the keys of that script.

mod holds;
mod order;
#[cfg(test)]
mod tests;

pub use holds::HOLD_LIMIT_MS;
pub(crate) use holds::{Held, Target};

use crate::encoded::{ACCEPTED, keys_of};
use crate::expected::{Expected, Recipient, Task};
use crate::link_choice::{lose_watch, send_encoded};
use crate::pool::Data;
use crate::replicas::needs_primary;
use crate::replies::{Answer, Redirection};
use crate::resending::{Delivery, may_send_again};
use crate::state::State;
use crate::stops::STOPPED;
use crate::{outages, questions, scripts};
use holds::{Holds, Named};
use order::{find_lost, is_way_clear, precedes};
use shoal_protocol::command::Flags;
use shoal_protocol::{CommandId, ErrorCode, RequestReader, keys};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::{Backoff, Monotonic, Now};
use std::collections::{BTreeMap, BTreeSet};

/// The time until the next attempt is half of the time that the request has waited, within these limits.
const PAUSES: Backoff = Backoff::new(10, 250);
/// The number of servers that a request is sent to without a pause.
const REDIRECTIONS_MAX: u8 = 5;

/// The error instead of a redirection that the proxy could not follow. The redirection itself would make a
/// cluster client connect to the servers directly.
const UNSETTLED: &[u8] = b"-TRYAGAIN the nodes of the cluster do not agree on the server of this key\r\n";
/// The error for a blocked XREAD that could skip entries if it were sent again.
const POSITION_LOST: &[u8] =
    b"-UNBLOCKED the server has changed, and the last id of the stream is not known\r\n";

#[derive(Debug, Default)]
pub(crate) struct Retries {
    holds: Holds,
}

/// A request with the reply that a server has given to it.
#[derive(Clone, Copy)]
pub(crate) struct Exchange<'a> {
    pub link: usize,
    pub expected: &'a Expected,
    pub request: &'a [u8],
    pub reply: &'a [u8],
}

/// The server for an attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Way {
    server: usize,
    is_asking: bool,
}

impl Retries {
    /// Whether a client has requests that wait for their next attempt.
    #[inline]
    pub fn has_held(&self, client: Handle) -> bool {
        !self.holds.of(client).is_empty()
    }

    /// Whether a request of a client is on its way to a server, or waits for its next attempt.
    pub fn has_requests_out(&self, state: &State, client: Handle) -> bool {
        state.clients().get(client).is_some_and(|client| client.has_sent()) || self.has_held(client)
    }

    /// Makes all held requests due, because the pool knows better servers.
    pub fn hurry(&mut self, now: Monotonic) {
        self.holds.hurry(now);
    }

    /// Drops the held requests of a client without an answer. Returns the last one.
    pub fn forget(&mut self, client: Handle) -> Option<Expected> {
        self.holds.forget(client).map(|held| held.expected)
    }

    /// The next time at which held requests need attention.
    pub fn wake_at(&self, state: &State) -> Option<Monotonic> {
        let times = self.holds.clients().iter().flat_map(|&client| {
            let retry_at = is_way_clear(&self.holds, state, client).then(|| self.holds.retry_at(client));
            self.holds.of(client).iter().map(Held::ends_at).chain(retry_at)
        });
        times.min()
    }

    /// Sends the held requests whose time has come.
    pub fn work(&mut self, state: &mut State, core: &mut ClientCore, now: Now) {
        for client in self.holds.begin_round() {
            let late = self.holds.extract(client, |held| held.ends_at() <= now.monotonic);
            let is_due =
                self.holds.retry_at(client) <= now.monotonic && is_way_clear(&self.holds, state, client);
            let due = self.holds.extract(client, |_| is_due);
            self.holds.end_visit(client);
            refuse_all(state, core, late);
            // The way of the first request of each home. `None` after a request of the home has stayed.
            // If all requests must keep their order, they count as one home.
            let keeps_order = state.settings().dialect.keeps_order;
            let mut ways = BTreeMap::new();
            for mut held in due {
                let way = way_of(state, &held);
                let first = ways.entry((!keeps_order).then_some(held.target.home)).or_insert(Some(way));
                if *first == Some(way) {
                    self.retry(state, core, now, held, way);
                } else {
                    *first = None;
                    held.named.iter_mut().for_each(|named| named.on_link = None);
                    self.holds.insert(client, held);
                }
            }
        }
    }

    /// Refuses all held requests, because the servers of the pool were replaced.
    pub fn end_all(&mut self, state: &mut State, core: &mut ClientCore) {
        for client in self.holds.begin_round() {
            refuse_all(state, core, self.holds.extract(client, |_| true));
        }
    }

    /// Lets an encoded request wait for a server of its home.
    /// It gets the error if the pool will know no better one.
    pub fn delay(&mut self, state: &mut State, core: &mut ClientCore, now: Now, held: Held) {
        let expected = held.expected;
        let error = held.error.clone();
        if !self.await_better_server(state, core, now, held) {
            outages::refuse(state, core, &expected, &error);
        }
    }

    /// Handles a reply after which the request may be sent again.
    /// Returns false if the client must get the reply.
    pub fn redirect(
        &mut self,
        state: &mut State,
        core: &mut ClientCore,
        now: Now,
        exchange: Exchange<'_>,
    ) -> bool {
        let Exchange { link, expected, request, reply } = exchange;
        let Some(to) = expected.recipient(core) else { return true };
        let server = state.link(link).server();
        let (home, is_read) = read_again(state, core, to.client, request);
        let home = home.or_else(|| state.pool().home_with(server?));
        let target = home.map(|home| Target { home, is_read });
        let is_error_of_script = || {
            reply != STOPPED
                && expected.command.is_some_and(|command| scripts::is_own_error(command, home, reply))
        };
        let redirection = match Redirection::read(reply) {
            Some(redirection) if !is_error_of_script() => redirection,
            _ => return target.is_some_and(|target| self.take_overtaker(state, core, now, exchange, target)),
        };
        let replica = server.filter(|&server| {
            is_read && redirection == Redirection::Later && state.server(server).is_replica()
        });
        if let Some(replica) = replica {
            state.server_mut(replica).set_data(Data::Unknown);
        } else if !is_temporary(state, &redirection, reply) {
            return false;
        }
        state.doubt_view();
        let is_script = expected.command.is_some_and(scripts::is_script);
        let delivery = if is_script { Delivery::Answered } else { Delivery::Refused };
        // A script that only reads can be repeated, but it must not choose a server, which would get the
        // password.
        let is_doubtful =
            !may_send_again(delivery, expected.effect()) || is_script && redirection != Redirection::Later;
        // Later requests take the same way, so that they stay behind the script.
        let needs_probe =
            is_doubtful || (state.link(link).has_probes() && self.holds.awaits_probe(to.client));
        if !needs_probe || reply == STOPPED || expected.task != Task::Usual {
            return self.follow(state, core, now, exchange, redirection, target);
        }
        let expected = Expected { task: Task::Probe, ..*expected };
        let held = target.map(|target| Held::new(expected, target, request.to_vec(), shown(reply)));
        if held.is_some_and(|held| self.hold(state, core, now, held)) {
            state.link_mut(link).begin_probe(to);
            questions::send_asking(state, core, now, link, expected.is_asking);
            questions::ask(state, core, now, link, Task::Probe, &scripts::probe(expected.command, request));
        } else {
            outages::fail(state, core, &expected, Answer::Reply(shown(reply)));
        }
        true
    }

    /// Takes the reply to the oldest probe on a connection. The reply is empty if the connection has failed.
    pub fn take_probe(
        &mut self,
        state: &mut State,
        core: &mut ClientCore,
        now: Now,
        link: usize,
        reply: &[u8],
    ) {
        let Some(to) = state.link_mut(link).end_probe() else { return };
        let Some(held) = self.holds.end_probe(to) else { return };
        let redirection = Redirection::read(reply);
        if redirection.is_none() && !held.expected.command.is_some_and(scripts::is_script) {
            return;
        }
        let Some(held) = self.holds.extract(to.client, |held| held.expected.to == Some(to)).pop() else {
            return;
        };
        match redirection {
            Some(redirection) if is_temporary(state, &redirection, reply) => {
                let exchange = Exchange { link, expected: &held.expected, request: &held.request, reply };
                self.follow(state, core, now, exchange, redirection, Some(held.target));
            }
            Some(_) => state.answer(core, &held.expected, Answer::Reply(&held.error)),
            None => {
                self.end_overtaken(state, core, &to, held.target.home, &held.keys);
                outages::refuse(state, core, &held.expected, &held.error);
            }
        }
    }

    /// Resets a connection that has failed. Its requests go to another server, or get the error.
    pub fn rescue(&mut self, state: &mut State, core: &mut ClientCore, now: Now, link: usize, error: &[u8]) {
        let server = state.link(link).server();
        let was_ready = state.link(link).is_ready();
        while state.link(link).has_probes() {
            self.take_probe(state, core, now, link, b"");
        }
        let copies = state.link_mut(link).take_copies();
        let expected = state.reset(core, link);
        let is_lost = find_lost(&expected, Delivery::on_lost_connection(was_ready));
        for ((expected, request), is_lost) in expected.into_iter().zip(copies).zip(is_lost) {
            if expected.to.is_none() {
                continue;
            }
            state.record_return(core, &expected);
            let is_lost = is_lost || was_ready && could_skip(state, &expected);
            if is_lost && expected.may_write() {
                self.lose_overtaker(state, core, &expected, &request);
                if expected.task == Task::Waiting {
                    state.hang_up(core, &expected);
                    continue;
                }
            }
            let target = if is_lost { None } else { next_target(state, core, server, &expected, &request) };
            let is_saved = target.is_some_and(|target| {
                let held = Held::new(expected, target, request, error);
                // The primary can answer for a replica.
                if !state.settings().has_views || expected.task == Task::Waiting {
                    self.hold(state, core, now, held)
                } else {
                    self.await_better_server(state, core, now, held)
                }
            });
            if !is_saved {
                outages::refuse(state, core, &expected, error);
            }
        }
    }

    /// Sends a refused request to the named server, or holds it.
    /// Returns false if the client must get the reply.
    fn follow(
        &mut self,
        state: &mut State,
        core: &mut ClientCore,
        now: Now,
        exchange: Exchange<'_>,
        redirection: Redirection,
        target: Option<Target>,
    ) -> bool {
        let Exchange { link, expected, request, reply } = exchange;
        let Some(to) = expected.to else { return true };
        let asked = state.link(link).server();
        let way = match redirection {
            Redirection::Moved { slot, address } => {
                Some(Way { server: state.pool_mut().learn_move(slot, address, asked), is_asking: false })
            }
            Redirection::Ask { address } => {
                Some(Way { server: state.pool_mut().learn_named(address, asked), is_asking: true })
            }
            Redirection::Later => None,
        };
        match expected.task {
            Task::Waiting if could_skip(state, expected) => {
                outages::fail(state, core, expected, Answer::Reply(POSITION_LOST));
                return true;
            }
            Task::Bound => return false,
            Task::Watched => {
                let reply = lose_watch(state, core, to.client, expected.command.map(|command| command.id));
                state.answer(core, expected, Answer::Reply(reply));
                return true;
            }
            // The keys are watched only after another attempt.
            Task::FirstWatch => _ = lose_watch(state, core, to.client, Some(CommandId::Watch)),
            _ => {}
        }
        let way = if expected.redirections < REDIRECTIONS_MAX { way } else { None };
        let expected = Expected { redirections: way.map_or(0, |_| expected.redirections + 1), ..*expected };
        if let Some(Way { server, is_asking }) = way
            && !self.has_requests_out(state, to.client)
        {
            state.client_mut(to.client).wait_for_replies();
            send_encoded(state, core, now, server, expected, request, is_asking);
            return true;
        }
        let named = way.map(|Way { server, is_asking }| Named {
            address: state.server(server).address().clone(),
            is_asking,
            on_link: Some(link),
        });
        let error = shown(reply);
        let held =
            target.map(|target| Held { named, ..Held::new(expected, target, request.to_vec(), error) });
        if !held.is_some_and(|held| self.hold(state, core, now, held)) {
            outages::fail(state, core, &expected, Answer::Reply(error));
        }
        true
    }

    /// Keeps a request for a later attempt. Returns false if its time is over.
    fn hold(&mut self, state: &mut State, core: &ClientCore, now: Now, mut held: Held) -> bool {
        let Some(to) = held.expected.recipient(core) else { return true };
        if let Some(wait) = state.client_mut(to.client).wait_mut() {
            held.expected = wait.interrupt(now.monotonic, held.expected);
        }
        if held.ends_at() <= now.monotonic || !self.holds.has_room_for(&held) {
            return false;
        }
        if held.keys.is_empty() {
            held.keys = keys_of(core, &held.request);
        }
        state.client_mut(to.client).wait_for_replies();
        if held.named.is_none() && held.expected.task != Task::Probe {
            self.holds.set_retry_at(to.client, PAUSES.retry_at(now.monotonic, held.expected.since));
        } else if !self.has_held(to.client) {
            self.holds.set_retry_at(to.client, now.monotonic);
        }
        self.holds.insert(to.client, held);
        true
    }

    /// Holds a request without a usable server, if the pool will know a better one.
    /// Returns false if the client must get the error.
    fn await_better_server(&mut self, state: &mut State, core: &ClientCore, now: Now, held: Held) -> bool {
        if !state.settings().has_views {
            return false;
        }
        let server = state.pool_mut().server_at(held.target.home, held.target.is_read);
        // After a longer failure, new requests do not wait.
        let failing_ms = match (server, state.pool().view_missing_since()) {
            (Some(server), _) => state.server(server).failing_ms(now.monotonic),
            (None, Some(since)) => now.monotonic.ms_since(since),
            // A planned failover can leave a slot without an owner for a moment.
            (None, None) if held.expected.task == Task::Waiting || outages::closes(core, &held.expected) => 0,
            (None, None) => return false,
        };
        let limit_ms = if held.expected.limit_ms > 0 { held.expected.limit_ms.into() } else { HOLD_LIMIT_MS };
        state.doubt_view();
        failing_ms < limit_ms && self.hold(state, core, now, held)
    }

    fn retry(&mut self, state: &mut State, core: &mut ClientCore, now: Now, held: Held, way: Option<Way>) {
        let expected = held.expected;
        // A single server runs no request behind the one at which it has failed.
        if expected.to.is_some_and(|to| state.client(to.client).replies().is_cut_before(to.number)) {
            return;
        }
        if let Some(Way { server, is_asking }) = way {
            return send_encoded(state, core, now, server, expected, &held.request, is_asking);
        }
        let error = held.error.clone();
        if !self.hold(state, core, now, Held { named: None, ..held }) {
            outages::refuse(state, core, &expected, &error);
        }
    }

    /// A server has run a request whose client may have held ones.
    /// Returns true if the request is held now, and its reply is void.
    fn take_overtaker(
        &mut self,
        state: &mut State,
        core: &mut ClientCore,
        now: Now,
        exchange: Exchange<'_>,
        target: Target,
    ) -> bool {
        let Exchange { expected, request, .. } = exchange;
        let Some(to) = expected.to else { return false };
        let keys = keys_of(core, request);
        if !self.holds.of(to.client).iter().any(|held| precedes(held, &to, target.home, &keys)) {
            return false;
        }
        let is_repeated = may_send_again(Delivery::Answered, expected.effect())
            && expected.task == Task::Usual
            && self.hold(state, core, now, Held::new(*expected, target, request.to_vec(), UNSETTLED));
        if !is_repeated {
            self.end_overtaken(state, core, &to, target.home, &keys);
        }
        is_repeated
    }

    /// The connection of a request has failed, and the request may have run.
    fn lose_overtaker(
        &mut self,
        state: &mut State,
        core: &mut ClientCore,
        expected: &Expected,
        request: &[u8],
    ) {
        if let Some(to) = expected.recipient(core).filter(|to| self.has_held(to.client))
            && let (Some(home), _) = read_again(state, core, to.client, request)
        {
            self.end_overtaken(state, core, &to, home, &keys_of(core, request));
        }
    }

    /// Ends the held requests that had to run before this one.
    fn end_overtaken(
        &mut self,
        state: &mut State,
        core: &mut ClientCore,
        to: &Recipient,
        home: usize,
        keys: &BTreeSet<Vec<u8>>,
    ) {
        refuse_all(state, core, self.holds.extract(to.client, |held| precedes(held, to, home, keys)));
    }
}

/// Repeats a read on the primary. Returns false if the primary fails, or if the read would see a later write
/// of its client.
pub(crate) fn read_from_primary(
    state: &mut State,
    core: &mut ClientCore,
    now: Now,
    exchange: Exchange<'_>,
) -> bool {
    let Exchange { expected, request, .. } = exchange;
    let Some(to) = expected.recipient(core) else { return false };
    let (Some(home), _) = read_again(state, core, to.client, request) else { return false };
    let Ok(primary) = state.reach(home, false) else { return false };
    if !may_send_again(Delivery::Answered, expected.effect())
        || state.client(to.client).has_written_after(&to)
    {
        return false;
    }
    send_encoded(state, core, now, primary, Expected { redirections: 1, ..*expected }, request, false);
    true
}

/// Whether another attempt of a blocked XREAD could skip entries.
fn could_skip(state: &mut State, expected: &Expected) -> bool {
    let wait = expected.to.and_then(|to| state.client_mut(to.client).wait_mut());
    expected.task == Task::Waiting && wait.is_some_and(|wait| wait.streams().could_skip())
}

/// The servers that can take over a request whose connection to `server` has failed.
fn next_target(
    state: &mut State,
    core: &ClientCore,
    server: Option<usize>,
    expected: &Expected,
    request: &[u8],
) -> Option<Target> {
    let is_replica = server.is_some_and(|server| state.server(server).is_replica());
    let is_bound = matches!(expected.task, Task::Bound | Task::Watched);
    let can_go_elsewhere = !is_bound && (state.settings().has_views || is_replica);
    if !can_go_elsewhere {
        return None;
    }
    let to = expected.to?;
    let (home, is_read) = read_again(state, core, to.client, request);
    Some(Target { home: home.or_else(|| state.pool().home_with(server?))?, is_read })
}

/// The server for the next attempt. `None` if no server works.
fn way_of(state: &mut State, held: &Held) -> Option<Way> {
    let Some(named) = &held.named else {
        let server = state.reach(held.target.home, held.target.is_read).ok()?;
        return Some(Way { server, is_asking: false });
    };
    Some(Way {
        server: state.pool_mut().learn_named(named.address.clone(), None),
        is_asking: named.is_asking,
    })
}

/// Whether the pool can follow a redirection, or the error will end by itself. If the servers of a pool never
/// change, only LOADING counts as temporary.
fn is_temporary(state: &State, redirection: &Redirection, reply: &[u8]) -> bool {
    match redirection {
        Redirection::Later => {
            state.settings().has_views || ErrorCode::of_reply(reply) == Some(ErrorCode::Loading)
        }
        _ => state.pool().is_cluster(),
    }
}

/// Parses an encoded request or transaction again. Returns its home, and whether a replica may answer it.
fn read_again(state: &mut State, core: &ClientCore, client: Handle, request: &[u8]) -> (Option<usize>, bool) {
    let mut reader = RequestReader::new();
    reader.feed(request);
    let mut home = None;
    let mut is_read = state.client(client).may_read_replica();
    while let Ok(Some(request)) = reader.next(&ACCEPTED) {
        let Ok(command) = core.names.find(&request) else { break };
        is_read &= command.flags.contains(Flags::READONLY) && !needs_primary(command);
        let mut first = None;
        match command.id {
            CommandId::Spublish if state.pool().is_cluster() => first = Some(request.argument(1)),
            CommandId::Publish | CommandId::Spublish => home = state.pool_mut().home_of(b""),
            _ => keys::for_each(command, &request, |key| first = first.or(Some(key))),
        }
        if let Some(key) = first {
            return (state.pool_mut().home_of(key), is_read);
        }
    }
    (home, false)
}

/// The client gets the errors of these requests.
fn refuse_all(state: &mut State, core: &mut ClientCore, ended: Vec<Held>) {
    for held in ended {
        outages::refuse(state, core, &held.expected, &held.error);
    }
}

/// The error for a client whose request cannot be sent again.
fn shown(reply: &[u8]) -> &[u8] {
    if ErrorCode::of_reply(reply).is_some_and(ErrorCode::is_redirection) || reply == STOPPED {
        UNSETTLED
    } else {
        reply
    }
}
