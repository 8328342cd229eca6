//! Chooses the connection for the request of a client: a shared one, or one that the client has for itself.
//!
//! A client needs its own for a transaction, a command that waits, subscriptions and client-side caching.

use crate::clients::Fault;
use crate::encoded::encoded_words;
use crate::expected::{Expected, Recipient, Task};
use crate::links::{LinkKind, Purpose};
use crate::questions::{ask, send_asking};
use crate::recalls;
use crate::replies::{Answer, error};
use crate::state::State;
use shoal_protocol::CommandId;
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

const SERVERS_CHANGED: &str = "the servers of the pool have changed";

/// One of the connections to a server. A client always uses the same one, so that its requests stay in order.
#[inline]
pub(crate) fn choose(state: &mut State, core: &mut ClientCore, server: usize, client: Handle) -> usize {
    if state.client(client).own_links().is_tracking() {
        return tracking_link(state, core, server, client);
    }
    let kind = LinkKind { lane: state.client(client).lane(), ..kind_for(state, core, client) };
    let count = state.settings().connections_per_server;
    let links = state.links_mut().shared(server, kind, count);
    links[client.0 as usize % links.len()]
}

/// Whether a client must wait for a shared connection. A client without open requests has not filled it.
#[inline]
pub(crate) fn is_full_for(
    state: &State,
    core: &ClientCore,
    client: Handle,
    index: usize,
    limit_divisor: usize,
) -> bool {
    state.link(index).is_full(core, limit_divisor)
        && (state.clients().owes_replies(client) || state.clients().tunnel(client).is_some())
}

/// Sends an encoded request of a client on a connection that suits it.
/// It can have an earlier time limit than others there.
pub(crate) fn send_encoded(
    state: &mut State,
    core: &mut ClientCore,
    now: Now,
    server: usize,
    mut expected: Expected,
    request: &[u8],
    is_asking: bool,
) {
    let Some(Recipient { client, .. }) = expected.to else { return };
    let mut rewritten = None;
    let mut questions = Vec::new();
    expected.is_asking = is_asking;
    let index = match expected.task {
        Task::Waiting if state.is_stopping() && expected.may_write() => {
            return state.park(client, expected);
        }
        Task::Waiting => {
            let has_views = state.settings().has_views;
            let limit_ms = state.settings().limit_ms;
            if let Some(wait) = state.client_mut(client).wait_mut() {
                rewritten = wait.rewrite(now.monotonic, request);
                if has_views {
                    questions = wait.streams().ask();
                }
                expected = wait.attempt(now.monotonic, expected, limit_ms);
            }
            let index = take(state, core, client, server, Purpose::Own);
            recalls::prepare(state, core, now, index, &expected);
            index
        }
        Task::FirstWatch => bind_transaction(state, core, client, server, is_asking),
        _ => choose(state, core, server, client),
    };
    for question in questions {
        send_asking(state, core, now, index, is_asking);
        ask(state, core, now, index, Task::StreamEnd, &question);
    }
    send_asking(state, core, now, index, is_asking);
    state.link_mut(index).respect_deadline(&expected);
    state.send(core, index, expected, |output| output.extend(rewritten.as_deref().unwrap_or(request)));
    if expected.task == Task::Waiting {
        free(state, core, index);
    }
}

/// A connection to a server that only this client uses.
pub(crate) fn take(
    state: &mut State,
    core: &ClientCore,
    client: Handle,
    server: usize,
    purpose: Purpose,
) -> usize {
    let kind = kind_for(state, core, client);
    state.links_mut().take(Some(server), kind, purpose, Some(client))
}

/// Lets other clients use a connection after its last reply.
pub(crate) fn free(state: &mut State, core: &mut ClientCore, index: usize) {
    if state.link_mut(index).free() {
        state.end_if_unneeded(core, index);
    }
}

/// Closes a connection that its client needs no more. The client stays connected.
pub(crate) fn close(state: &mut State, core: &mut ClientCore, index: usize) {
    if let Some(owner) = state.link_mut(index).take_owner() {
        state.client_mut(owner).own_links_mut().lose_link(index);
    }
    state.drop_link(core, index);
}

/// Closes the connections that only this client has used.
pub(crate) fn close_all_of(state: &mut State, core: &mut ClientCore, client: Handle) {
    for index in state.links().indexes() {
        let link = state.link(index);
        let waits = link.purpose() == Purpose::Own
            && link.requests().iter().any(|expected| expected.to.is_some_and(|to| to.client == client));
        if link.owner() == Some(client) || waits {
            close(state, core, index);
        }
    }
}

/// Closes the connections of open transactions, because their servers may change.
/// With `has_new_channels`, also those of subscribers.
pub(crate) fn close_bound(state: &mut State, core: &mut ClientCore, has_new_channels: bool) {
    let error = error(SERVERS_CHANGED);
    for index in state.links().indexes() {
        let link = state.link(index);
        if link.owner().is_some() && (has_new_channels || link.purpose() != Purpose::Feed) {
            state.disconnect(core, index);
            for expected in state.reset(core, index) {
                state.record_return(core, &expected);
                state.answer(core, &expected, Answer::Error(&error));
            }
        }
    }
}

/// See [`crate::Upstream::follow_session`].
pub(crate) fn follow_session(state: &mut State, core: &mut ClientCore, now: Now, client: Handle) {
    state.client_mut(client).wait_for_replies();
    let new = kind_for(state, core, client);
    for index in state.client(client).own_links().links() {
        let old = state.link_mut(index).replace_kind(new);
        if old.is_resp3 != new.is_resp3 {
            let hello = encoded_words(&["HELLO", if new.is_resp3 { "3" } else { "2" }]);
            ask(state, core, now, index, Task::Usual, &hello);
        }
        if old.database != new.database {
            ask(state, core, now, index, Task::Usual, &encoded_words(&["SELECT", &new.database.to_string()]));
            // If the server refuses SELECT, the next requests would run in the old database.
            // So they wait for its reply. The client has no open requests that could wait here.
            state.link_mut(index).prepare_again(core);
        }
    }
}

/// Gives the transaction of a client a connection to this server, instead of its present one.
pub(crate) fn bind_transaction(
    state: &mut State,
    core: &mut ClientCore,
    client: Handle,
    server: usize,
    is_asking: bool,
) -> usize {
    if let Some(old) = state.transaction(client).unbind() {
        free(state, core, old);
    }
    let link = if state.clients().is_tracking(client) {
        tracking_link(state, core, server, client)
    } else {
        take(state, core, client, server, Purpose::Own)
    };
    state.transaction(client).bind(link, is_asking);
    link
}

/// The reply to WATCH or EXEC if the server of the watched keys cannot run it. The client then repeats its
/// transaction.
pub(crate) fn lose_watch(
    state: &mut State,
    core: &ClientCore,
    client: Handle,
    command: Option<CommandId>,
) -> &'static [u8] {
    if command == Some(CommandId::Watch) {
        state.transaction(client).fail(Fault::Unwatched);
        return b"+OK\r\n";
    }
    if kind_for(state, core, client).is_resp3 { b"_\r\n" } else { b"*-1\r\n" }
}

/// Sends the messages of a transaction to the server of the channels, if EXEC has succeeded on another one.
pub(crate) fn publish_after_exec(
    state: &mut State,
    core: &mut ClientCore,
    now: Now,
    client: Handle,
    reply: &[u8],
) {
    let (requests, count) = state.client_mut(client).own_links_mut().replace_messages((Vec::new(), 0));
    if count > 0
        && matches!(reply, [b'*', b'1'..=b'9', ..])
        && let Some(server) = state.pool_mut().primary_of(b"")
    {
        let link = choose(state, core, server, client);
        let expected =
            Expected::unanswered(now, state.settings().limit_ms).with_task(Task::Ignored, count - 1);
        state.send(core, link, expected, |output| output.extend(&requests));
    }
}

/// Begins client-side caching with new connections.
/// Returns the first one, on which the caller must send `setup`.
pub(crate) fn begin_tracking(
    state: &mut State,
    core: &mut ClientCore,
    client: Handle,
    server: usize,
    setup: Vec<u8>,
    is_broadcast: bool,
) -> usize {
    for former in state.client_mut(client).own_links_mut().begin_tracking(setup, is_broadcast) {
        close(state, core, former);
    }
    let link = take(state, core, client, server, Purpose::Private);
    state.client_mut(client).own_links_mut().add_tracking_link(server, link);
    link
}

/// With BCAST, all servers must report changes, also those of keys that the client has not read.
pub(crate) fn track_everywhere(state: &mut State, core: &mut ClientCore, client: Handle) {
    if !state.client(client).own_links().has_broadcast() {
        return;
    }
    for home in state.pool().all_homes() {
        if let Ok(server) = state.reach(home, false) {
            tracking_link(state, core, server, client);
        }
    }
}

/// The connection to a server of a client with client-side caching.
fn tracking_link(state: &mut State, core: &mut ClientCore, server: usize, client: Handle) -> usize {
    let caching = state.client_mut(client).own_links_mut().replace_caching(Vec::new()).unwrap_or_default();
    let link = state.client(client).own_links().tracking_link(server).unwrap_or_else(|| {
        let link = take(state, core, client, server, Purpose::Private);
        let setup = state.client_mut(client).own_links_mut().add_tracking_link(server, link);
        state.send(core, link, Expected::unlimited(), |output| output.extend(&setup));
        link
    });
    if !caching.is_empty() {
        state.send(core, link, Expected::unlimited(), |output| output.extend(&caching));
    }
    link
}

/// The kind of connection that a client needs.
#[inline]
fn kind_for(state: &State, core: &ClientCore, client: Handle) -> LinkKind {
    let is_resp3 = core.clients.session(client).is_some_and(|session| session.is_resp3);
    let database = state.client(client).database().unwrap_or(state.settings().database);
    LinkKind { database, is_resp3, lane: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;
    use crate::upstream::Origin;
    use crate::{Event, LinkDialect};
    use shoal_server_core::Identity;

    #[test]
    fn the_owner_gets_messages_and_learns_of_lost_connections() {
        let mut fixture = Fixture::new();
        let Fixture { upstream, core, now, client, .. } = &mut fixture;
        let client = *client;
        let link = take(upstream.state_mut(), core, client, 0, Purpose::Feed);
        upstream.state_mut().send_stream(core, link, |output| output.extend(b"SUBSCRIBE a\r\n"));
        let bound = bind_transaction(upstream.state_mut(), core, client, 1, false);
        ask(upstream.state_mut(), core, *now, bound, Task::Ignored, b"WATCH k1\r\n");
        fixture.wait_ms(0);
        let message = |text: &[u8]| (Origin::Feed { client, link }, text.to_vec());
        assert_eq!(fixture.answer(1, "+a\r\n+b\r\n+"), [message(b"+a\r\n"), message(b"+b\r\n")]);
        assert_eq!(fixture.answer(1, "c\r\n"), [message(b"+c\r\n")]);
        fixture.hang_up(2);
        assert_eq!(fixture.events.last(), Some(&Event::LinkLost { client, link: bound }));
        assert_eq!(fixture.upstream.state_mut().transaction(client).fault(), Some(Fault::Unwatched));
    }

    #[test]
    fn no_write_passes_a_select_on_a_connection_that_is_being_prepared() {
        let mut fixture = Fixture::new();
        let Fixture { upstream, core, now, client, .. } = &mut fixture;
        upstream.client_mut(*client).select(1);
        let link = begin_tracking(upstream.state_mut(), core, *client, 0, Vec::new(), false);
        ask(upstream.state_mut(), core, *now, link, Task::Ignored, b"CLIENT TRACKING ON\r\n");
        fixture.wait_ms(0);
        fixture.upstream.client_mut(fixture.client).select(2);
        fixture.upstream.follow_session(&mut fixture.core, fixture.now, fixture.client);
        fixture.ask("SET k2 v");
        fixture.answer(1, "+OK\r\n+OK\r\n");
        assert_eq!(fixture.output(1), "SELECT 1 CLIENT TRACKING ON SELECT 2");
        fixture.answer(1, "+OK\r\n");
        assert_eq!(fixture.output(1), "SET k2 v");
    }

    #[test]
    fn no_request_joins_a_large_reply_of_another_client() {
        let mut fixture = Fixture::with_dialect(LinkDialect { has_lanes: true, ..LinkDialect::SHOAL });
        let reader = fixture.client;
        let session = fixture.core.new_session(fixture.now, Identity::default());
        let other = fixture.core.clients.insert(session);
        fixture.upstream.state_mut().clients_mut().admit(other);
        let link_of = |fixture: &mut Fixture, client| {
            assert!(!fixture.upstream.state_mut().must_wait(client, false));
            let server = fixture.upstream.primary_of(b"k1").unwrap();
            choose(fixture.upstream.state_mut(), &mut fixture.core, server, client)
        };
        let usual = link_of(&mut fixture, other);
        assert_eq!(link_of(&mut fixture, reader), usual);
        fixture.ask("GET k1");
        fixture.ask("GET k1");
        let half = "x".repeat(300_000);
        fixture.answer(2, &format!("$600000\r\n{half}"));
        assert_ne!(link_of(&mut fixture, other), usual, "the large reply is arriving");
        assert_eq!(link_of(&mut fixture, reader), usual, "its client keeps its order");
        fixture.answer(2, &format!("{half}\r\n"));
        assert_eq!(link_of(&mut fixture, other), usual);
        assert!(
            fixture.upstream.state_mut().must_wait(reader, false),
            "the pipeline drains before its lane changes"
        );
        fixture.answer(2, "+small\r\n");
        assert_ne!(link_of(&mut fixture, reader), usual, "further large replies are probable");
    }
}
