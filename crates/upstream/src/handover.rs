//! Requests that no single server can run. An owner with [`crate::RelayDialect::takes_handovers`] runs them itself.
//!
//! The relay hands over a transaction with keys of several homes. A server gives back a script that needs other keys than it has.

use crate::links::{Expected, Task};
use crate::replies::Answer;
use crate::upstream::{Event, Upstream};
use shoal_protocol::{Command, CommandId, errors};
use shoal_server_core::{ClientCore, Handle};

/// The replies with which a server gives a request back, unchanged. They are blob errors, which no script can return.
pub const CROSS_SHARD: &[u8] = b"!10\r\nCROSSSHARD\r\n";
pub const MISSING_SCRIPT: &[u8] = b"!8\r\nNOSCRIPT\r\n";

/// A request whose reply the owner must give to [`Upstream::answer`]. Later requests of the client wait for that.
#[derive(Clone, Debug)]
pub struct Handover {
    pub client: Handle,
    pub expected: Expected,
    /// The encoded commands. MULTI, RESTRICT and EXEC among them have no meaning.
    pub requests: Vec<u8>,
    /// The client expects the reply of EXEC.
    pub is_transaction: bool,
    /// The server did not know a script.
    pub lacks_script: bool,
}

/// A client has at most one handover at a time.
impl PartialEq for Handover {
    fn eq(&self, other: &Self) -> bool {
        self.client == other.client
    }
}

impl Eq for Handover {}

impl Handover {
    pub(crate) fn of_transaction(client: Handle, expected: Expected, requests: Vec<u8>) -> Self {
        Self { client, expected, requests, is_transaction: true, lacks_script: false }
    }
}

/// Whether a command in a transaction concerns all keys, or the connection of the client.
pub(crate) fn needs_owner(command: &Command) -> bool {
    use CommandId as Id;
    matches!(command.id, Id::Keys | Id::Scan | Id::Dbsize | Id::Randomkey | Id::Flushall | Id::Flushdb)
        || matches!(command.id, Id::Select | Id::Info | Id::ClientId | Id::ClientGetname | Id::ClientSetname)
}

impl Upstream {
    pub(crate) fn hand_over(&mut self, handover: Handover) {
        self.events.push_back(Event::Handover(Box::new(handover)));
    }

    pub(crate) fn take_wish_for_handover(&mut self, client: Handle) -> bool {
        std::mem::take(&mut self.clients[client.0 as usize].hands_over_next)
    }

    /// Returns false unless the reply gives the request back.
    pub(crate) fn take_back(
        &mut self,
        core: &mut ClientCore,
        expected: &Expected,
        reply: &[u8],
        request: &[u8],
    ) -> bool {
        let Some(to) = expected.to.filter(|_| reply == CROSS_SHARD || reply == MISSING_SCRIPT) else {
            return false;
        };
        if !self.is_connected(core, &to) {
            return true;
        }
        if expected.task == Task::Watched {
            // EXEC has ended the watch. The client repeats its transaction.
            self.clients[to.client.0 as usize].hands_over_next = true;
            let null = self.lose_watch(core, to.client, None);
            self.answer(core, expected, Answer::Reply(null));
        } else if reply == MISSING_SCRIPT && self.has_later_requests(&to) {
            // The script must not run after the requests that have passed it.
            self.answer(
                core,
                expected,
                Answer::Reply(&[b"-", errors::NO_SCRIPT.as_bytes(), b"\r\n"].concat()),
            );
        } else {
            self.wait_for_replies(to.client);
            self.hand_over(Handover {
                is_transaction: expected.skipped > 0 && expected.task != Task::Restricted,
                lacks_script: reply == MISSING_SCRIPT,
                ..Handover::of_transaction(to.client, *expected, request.to_vec())
            });
        }
        true
    }
}
