//! Requests that no single server can run. An owner with [`crate::RelayDialect::takes_handovers`] runs them
//! itself.
//!
//! The relay hands over a transaction with keys of several homes.
//! A server gives back a script that needs other keys than it has.

use crate::event::{Event, Handover};
use crate::expected::Task;
use crate::link_choice::lose_watch;
use crate::replies::Answer;
use crate::retries::Exchange;
use crate::state::State;
use shoal_protocol::command::Properties;
use shoal_protocol::join::Targets;
use shoal_protocol::{Command, CommandId, errors};
use shoal_server_core::ClientCore;

/// The replies with which a server gives a request back, unchanged.
/// They are blob errors, which no script can return.
pub const CROSS_SHARD: &[u8] = b"!10\r\nCROSSSHARD\r\n";
pub const MISSING_SCRIPT: &[u8] = b"!8\r\nNOSCRIPT\r\n";

/// Whether a command in a transaction concerns all keys, the connection of the client, or its node.
pub(crate) fn needs_owner(command: &Command) -> bool {
    use CommandId as Id;
    matches!(command.targets, Targets::Database(_) | Targets::Cursor)
        || command.has(Properties::INDEXED)
        || matches!(command.id, Id::Select | Id::Info | Id::ClientId | Id::ClientGetname | Id::ClientSetname)
        || matches!(command.id, Id::ClientInfo | Id::ClientSetinfo | Id::AclWhoami | Id::Role | Id::Lastsave)
        || matches!(command.id, Id::SlowlogGet | Id::SlowlogLen | Id::SlowlogReset | Id::Wait | Id::Waitaof)
}

/// Gives a request to the owner. The next request of its client waits for the reply.
pub(crate) fn hand_over(state: &mut State, handover: Handover) {
    state.client_mut(handover.client).wait_for_replies();
    state.emit(Event::Handover(Box::new(handover)));
}

/// Returns false unless the reply gives the request back.
pub(crate) fn take_back(state: &mut State, core: &mut ClientCore, exchange: Exchange<'_>) -> bool {
    let Exchange { expected, request, reply, .. } = exchange;
    if reply != CROSS_SHARD && reply != MISSING_SCRIPT {
        return false;
    }
    let Some(to) = expected.recipient(core) else { return true };
    if expected.task == Task::Watched {
        // EXEC has ended the watch. The client repeats its transaction.
        state.client_mut(to.client).own_links_mut().hand_over_next();
        let null = lose_watch(state, core, to.client, None);
        state.answer(core, expected, Answer::Reply(null));
    } else if reply == MISSING_SCRIPT && state.client(to.client).has_requests_after(&to) {
        // The script must not run after the requests that have passed it.
        let error = [b"-", errors::NO_SCRIPT.as_bytes(), b"\r\n"].concat();
        state.answer(core, expected, Answer::Reply(&error));
    } else {
        let handover = Handover {
            is_transaction: expected.skipped > 0 && expected.task != Task::Restricted,
            lacks_script: reply == MISSING_SCRIPT,
            ..Handover::of_transaction(to.client, *expected, request.to_vec())
        };
        hand_over(state, handover);
    }
    true
}
