//! Changes of the servers. The owner finds out which servers exist, and passes on each view.
//!
//! Clients must leave a primary that was replaced.
//! A frozen server closes no connection, so they would wait for ever.

use crate::event::Event;
use crate::expected::{Expected, Task};
use crate::layout::{Address, ServerAddress, View};
use crate::links::{LinkKind, Purpose};
use crate::pool::Role;
use crate::questions;
use crate::state::State;
use shoal_server_core::ClientCore;
use shoal_state_machine::{Monotonic, Now, record_situation};

/// The time in which a replaced primary can send its last replies.
const LAST_REPLIES_MS: u64 = 1000;
pub(crate) const REPLACED: &str = "is no longer a primary";

#[derive(Debug, Default)]
pub(crate) struct Views {
    source: Option<Source>,
}

/// The connection on which the owner asks for views.
#[derive(Clone, Copy, Debug)]
struct Source {
    link: usize,
    server: usize,
}

impl Views {
    /// Uses these servers from now on. Returns true if it has marked connections for [`has_outstayed`].
    pub fn apply(&self, state: &mut State, core: &mut ClientCore, now: Now, view: View) -> bool {
        let primaries = state.pool().primaries();
        state.pool_mut().learn_view(view);
        let has_marked = mark_replaced(state, core, now, primaries);
        self.forget_unnamed(state, core);
        has_marked
    }

    pub fn has_source(&self, state: &State) -> bool {
        self.source.is_some_and(|Source { link, server }| {
            state.link(link).server() == Some(server) && state.link(link).purpose() == Purpose::Discovery
        })
    }

    pub fn choose_source(&mut self, state: &mut State, source: &ServerAddress, role: Role) {
        let server = state.pool_mut().learn(source, role);
        let link = state.links_mut().take(Some(server), LinkKind::default(), Purpose::Discovery, None);
        self.source = Some(Source { link, server });
    }

    pub fn source_address<'a>(&self, state: &'a State) -> Option<&'a Address> {
        self.source.map(|source| state.server(source.server).address())
    }

    pub fn ask_source(&self, state: &mut State, core: &mut ClientCore, expected: Expected, request: &[u8]) {
        if let Some(source) = self.source {
            state.send(core, source.link, expected, |output| output.extend(request));
        }
    }

    pub fn drop_source(&mut self, state: &mut State, core: &mut ClientCore, now: Monotonic) {
        state.pool_mut().miss_view(now);
        if let Some(source) = self.source.take() {
            state.drop_link(core, source.link);
        }
    }

    /// The connection to the source has failed.
    pub fn lose_source(&mut self, state: &mut State, now: Monotonic) {
        if state.settings().has_views {
            self.source = None;
            state.pool_mut().miss_view(now);
            state.emit(Event::SourceFailed(now));
        }
    }

    /// Drops the servers that no longer belong to a shard.
    /// Those with open requests stay: a second connection to the same server could overtake the first one.
    fn forget_unnamed(&self, state: &mut State, core: &mut ClientCore) {
        // A node without slots can still answer questions.
        let asked = self.source.map(|source| source.server);
        let idle = state
            .pool()
            .servers_that(|server| server.role() != Role::Sentinel && server.open_requests() == 0);
        for server in idle {
            if !state.pool().has_shard_with(server) && asked != Some(server) {
                state.notice(server, "has left the pool");
                retire_links(state, core, server);
                state.pool_mut().remove(server);
            }
        }
    }
}

/// Whether a client still waits on a marked connection whose time is over. The caller must then end it.
pub(crate) fn has_outstayed(state: &mut State, now: Monotonic, index: usize) -> bool {
    let link = state.link_mut(index);
    let Some(at) = link.replaced_at().filter(|&at| now.ms_since(at) >= LAST_REPLIES_MS) else { return false };
    link.set_replaced_at(None);
    link.owner().is_some() || link.requests().front().is_some_and(|oldest| oldest.since <= at)
}

/// Marks the connections to those of these servers that are no longer primaries.
/// Returns false if there are none.
///
/// A redirection can name a new primary before the views do.
/// So the mark ends when a view names the server again.
fn mark_replaced(state: &mut State, core: &mut ClientCore, now: Now, mut servers: Vec<usize>) -> bool {
    let primaries = state.pool().primaries();
    servers.retain(|server| !primaries.contains(server));
    let mut has_marked = false;
    for index in state.links().indexes() {
        let link = state.link_mut(index);
        if link.server().is_some_and(|server| primaries.contains(&server)) {
            record_situation("a redirection names a new primary before the views do", || {
                link.replaced_at().is_some() && link.awaits(Task::Waiting)
            });
            link.set_replaced_at(None);
        }
        let Some(server) = link.server().filter(|server| servers.contains(server)) else { continue };
        if link.purpose() == Purpose::Discovery || link.is_closed() {
            continue;
        }
        link.set_replaced_at(Some(now.monotonic));
        has_marked = true;
        if link.purpose() == Purpose::Shared && state.server(server).is_replica() && state.pool().is_cluster()
        {
            questions::ask(state, core, now, index, Task::Ignored, b"*1\r\n$8\r\nREADONLY\r\n");
        }
    }
    has_marked
}

/// A server has left the pool. Its connections still bring the replies to their requests.
fn retire_links(state: &mut State, core: &mut ClientCore, server: usize) {
    for index in state.links().indexes() {
        if state.link(index).server() != Some(server) {
            continue;
        }
        if state.link(index).purpose() == Purpose::Private {
            // Nothing tells its client any more which keys change.
            state.drop_link(core, index);
        }
        state.link_mut(index).retire();
        state.end_if_done(core, index);
    }
    state.links_mut().forget_server(server);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    /// After a redirection, an older view makes the new primary look replaced for a moment.
    #[test]
    fn a_request_keeps_its_connection_if_a_view_names_its_server_again() {
        for (last_primary, is_ended) in [(2, false), (3, true)] {
            let mut fixture = Fixture::new();
            fixture.ask("GET k1");
            fixture.view(3);
            fixture.view(last_primary);
            let Fixture { upstream, core, now, links, .. } = &mut fixture;
            now.monotonic = now.monotonic.plus_ms(LAST_REPLIES_MS);
            upstream.end_replaced_links(core, *now);
            let end = Event::Disconnect(links[&2].0);
            let mut events = std::iter::from_fn(|| upstream.state_mut().take_event());
            assert_eq!(events.any(|event| event == end), is_ended);
        }
    }

    #[test]
    fn a_server_leaves_the_pool_after_its_last_reply() {
        let mut fixture = Fixture::new();
        let has_left = |fixture: &Fixture| {
            fixture.events.contains(&Event::Notice("server host:2 has left the pool".to_owned()))
        };
        fixture.ask("GET k1");
        fixture.view(3);
        assert!(!has_left(&fixture));
        fixture.answer(2, "+value\r\n");
        fixture.view(3);
        assert!(has_left(&fixture));
        assert_eq!(fixture.output(0), "+value");
        assert_eq!(fixture.events.last(), Some(&Event::Disconnect(fixture.links[&2].0)));
    }
}
