//! Clients with a connection to the only server of a pool for themselves. MONITOR and the synchronization of
//! replicas need it, because the server then sends more than one reply for each request.

use crate::encoded::encoded_words;
use crate::expected::Task;
use crate::links::{LinkId, Purpose};
use crate::state::State;
use crate::{link_choice, questions};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

/// The size of a client's output from which the proxy stops reading from its server.
const CLIENT_OUTPUT_MAX_BYTES: usize = 1024 * 1024;

/// Gives the client a connection to this server until one of them ends it.
pub(crate) fn open(
    state: &mut State,
    core: &mut ClientCore,
    now: Now,
    client: Handle,
    server: usize,
) -> usize {
    let link = link_choice::take(state, core, client, server, Purpose::Own);
    state.client_mut(client).own_links_mut().replace_tunnel(Some(link));
    let name = core.clients.session(client).map(|session| session.name.clone()).unwrap_or_default();
    if !name.is_empty() {
        let request = encoded_words(&[&b"CLIENT"[..], b"SETNAME", &name]);
        questions::ask(state, core, now, link, Task::Usual, &request);
    }
    link
}

/// Passes bytes on to the client of a tunnel. Returns false if the connection is none.
#[inline]
pub(crate) fn deliver(state: &State, core: &mut ClientCore, index: usize, bytes: &[u8]) -> bool {
    let Some(client) = client_of(state, index) else { return false };
    if !state.link(index).requests().is_empty() {
        return false;
    }
    if let Some(session) = core.clients.session_mut(client) {
        session.output.extend(bytes);
        core.clients.mark_pending(client);
    }
    true
}

/// See [`crate::Upstream::wants_input`].
pub(crate) fn wants_input(state: &State, core: &ClientCore, link: LinkId) -> bool {
    let client = state.links().index_of(link).and_then(|index| client_of(state, index));
    let session = client.and_then(|client| core.clients.session(client));
    session.is_none_or(|session| session.output.len() < CLIENT_OUTPUT_MAX_BYTES)
}

/// The client at the other end of a connection, if it is a tunnel.
#[inline]
fn client_of(state: &State, index: usize) -> Option<Handle> {
    state.link(index).owner().filter(|&owner| state.clients().tunnel(owner) == Some(index))
}
