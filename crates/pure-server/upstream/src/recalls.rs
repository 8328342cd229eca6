//! Takes blocked writes back from a primary that Sentinels have replaced, and from all primaries before a
//! shutdown.
//!
//! ```text
//!  own connection:     CLIENT ID ─▶ :7    BLPOP jobs 0 ─────────────────▶ -UNBLOCKED ─▶ the new primary
//!  shared connection:                     a new view ─▶ CLIENT UNBLOCK 7 ERROR
//! ```
//!
//! The old primary learns of its replacement seconds later, and Sentinels then close its connections without
//! a reply. The worker would lose its connection, because only a reply proves that its command has taken
//! nothing. The node of a cluster replies by itself.
//!
//! Before a shutdown, a blocked write would take a job whose reply the ending process no longer passes on.

use crate::encoded::encoded_words;
use crate::expected::{Expected, Task};
use crate::questions;
use crate::state::State;
use shoal_server_core::ClientCore;
use shoal_state_machine::Now;

const RECALLED: &[u8] = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";
/// The reply of a primary that becomes a replica. It closes the connection afterwards.
const DEMOTED: &[u8] =
    b"-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n";

/// The state of a connection for blocking commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Recall {
    #[default]
    Unprepared,
    /// The server has not answered CLIENT ID, or has refused it.
    Asked,
    Possible {
        id: u64,
    },
    Sent {
        id: u64,
    },
}

/// Must precede a blocking command on its connection.
/// A read needs no recall, because it can always be sent again.
pub(crate) fn prepare(state: &mut State, core: &mut ClientCore, now: Now, link: usize, expected: &Expected) {
    let has_sentinels = state.settings().has_views && !state.pool().is_cluster();
    let is_needed = expected.may_write() && (has_sentinels || state.settings().dialect.recalls_at_end);
    if is_needed && state.link(link).recall() == Recall::Unprepared {
        state.link_mut(link).set_recall(Recall::Asked);
        questions::ask(state, core, now, link, Task::ClientId, &encoded_words(&["CLIENT", "ID"]));
    }
}

/// Takes the reply to CLIENT ID.
pub(crate) fn take_id(state: &mut State, link: usize, reply: &[u8]) {
    let digits = reply.trim_ascii_end().strip_prefix(b":").and_then(|digits| str::from_utf8(digits).ok());
    if let Some(id) = digits.and_then(|digits| digits.parse().ok()) {
        state.link_mut(link).set_recall(Recall::Possible { id });
    }
}

/// Asks a primary to end the wait on this connection, if it is replaced or this process stops.
/// The caller repeats this, because the order can arrive before the blocking command.
pub(crate) fn send(state: &mut State, core: &mut ClientCore, now: Now, index: usize) {
    let link = state.link(index);
    let (Recall::Possible { id } | Recall::Sent { id }) = link.recall() else { return };
    let Some(server) = link.server() else { return };
    let is_replaced = link.replaced_at().is_some() && !state.pool().is_cluster();
    if (is_replaced || state.is_stopping()) && link.awaits(Task::Waiting) {
        state.link_mut(index).set_recall(Recall::Sent { id });
        let shared = questions::connect_shared(state, server);
        let request = encoded_words(&["CLIENT", "UNBLOCK", &id.to_string(), "ERROR"]);
        questions::ask(state, core, now, shared, Task::Ignored, &request);
    }
}

/// Recalls all blocked writes, and sends no new ones. Returns whether one of them still lacks its reply.
pub(crate) fn send_all(state: &mut State, core: &mut ClientCore, now: Now) -> bool {
    state.begin_stop();
    for index in state.links().indexes() {
        send(state, core, now, index);
    }
    let mut requests = state.links().iter().flat_map(|link| link.requests());
    requests.any(|expected| expected.task == Task::Waiting && expected.may_write())
}

/// Gives the reply to a recall the words of a demoted primary.
/// An operator's own CLIENT UNBLOCK reaches the client.
pub(crate) fn translate<'a>(state: &State, link: usize, reply: &'a [u8]) -> &'a [u8] {
    if reply == RECALLED && matches!(state.link(link).recall(), Recall::Sent { .. }) {
        DEMOTED
    } else {
        reply
    }
}

/// Whether no further command may use the connection of this reply. It could be lost without a reply.
pub(crate) fn ends_link(reply: &[u8]) -> bool {
    reply == DEMOTED
}
