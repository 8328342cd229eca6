//! Sends the requests that an upstream makes itself: those that prepare a connection, and questions to
//! servers.

use crate::encoded::{ASKING, encoded_words};
use crate::expected::{Expected, Task};
use crate::links::{LinkKind, Purpose};
use crate::pool::{Role, Server};
use crate::state::State;
use shoal_server_core::ClientCore;
use shoal_state_machine::Now;

/// The time limit for the test of a failed server.
const PING_MS: u32 = 1000;

/// The requests that prepare a connection.
pub(crate) fn setup_requests(state: &State, index: usize) -> impl Iterator<Item = Vec<u8>> {
    let link = state.link(index);
    let kind = link.kind();
    let settings = state.settings();
    let server = link.server().map(|server| state.server(server));
    // The password of a pool is not for its Sentinels.
    let is_sentinel = server.map(Server::role) == Some(Role::Sentinel);
    let common = if is_sentinel { None } else { settings.password.as_ref() };
    let password = server.and_then(|server| server.address_with_password().password.as_ref()).or(common);
    let auth = password.map(|password| encoded_words(&["AUTH", password]));
    let hello = kind.is_resp3.then(|| encoded_words(&["HELLO", "3"]));
    let uses_database = kind.database != 0 && (password.is_none() || settings.dialect.selects_with_password);
    let select = uses_database.then(|| encoded_words(&["SELECT", &kind.database.to_string()]));
    // Without it, the replica of a cluster refuses reads.
    let reads_replica = link.purpose() != Purpose::Discovery && server.is_some_and(Server::is_replica);
    let readonly = (reads_replica && state.pool().is_cluster()).then(|| encoded_words(&["READONLY"]));
    [auth, hello, select, readonly].into_iter().flatten()
}

/// Connects to all servers, if the settings ask for it.
pub(crate) fn preconnect(state: &mut State) {
    if state.settings().preconnect {
        state.pool().servers_that(|_| true).into_iter().for_each(|server| _ = connect_shared(state, server));
    }
}

/// Opens the connections to a server that most clients will need. Returns the first one.
pub(crate) fn connect_shared(state: &mut State, server: usize) -> usize {
    let kind = LinkKind { database: state.settings().database, ..LinkKind::default() };
    let count = state.settings().connections_per_server;
    let links = state.links_mut().shared(server, kind, count).to_vec();
    links.iter().for_each(|&index| state.connect(index));
    links[0]
}

/// Asks a failed server for a sign of life.
pub(crate) fn ping(state: &mut State, core: &mut ClientCore, now: Now, server: usize) {
    let link = connect_shared(state, server);
    if state.link(link).requests().is_empty() {
        let expected = Expected::unanswered(now, PING_MS).with_task(Task::Test, 0);
        state.send(core, link, expected, |output| output.extend(b"*1\r\n$4\r\nPING\r\n"));
    }
}

/// Sends a request whose reply `task` handles. With [`Task::Usual`], it must succeed.
pub(crate) fn ask(
    state: &mut State,
    core: &mut ClientCore,
    now: Now,
    index: usize,
    task: Task,
    request: &[u8],
) {
    let expected = Expected::unanswered(now, state.settings().limit_ms).with_task(task, 0);
    state.send(core, index, expected, |output| output.extend(request));
}

/// With `is_asking`, lets the next request reach a slot that its server imports.
pub(crate) fn send_asking(state: &mut State, core: &mut ClientCore, now: Now, index: usize, is_asking: bool) {
    if is_asking {
        ask(state, core, now, index, Task::Ignored, ASKING);
    }
}
