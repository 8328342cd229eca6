//! Keeps reads away from independent servers that are replicas without the data of their primaries.
//!
//! The file of such a pool does not name roles, and a restart can change them.
//! So each connection for reads begins with INFO.
//!
//! | the server is | the pool may move keys | otherwise |
//! |---|---|---|
//! | a replica with keys, but no link to its primary | it gets keys only if none is better | it answers |
//! | a replica without keys, or one that loads | the same | its replies to reads become `LOADING` |

use crate::expected::{Expected, Task};
use crate::links::Purpose;
use crate::pool::{Data, Inspection};
use crate::questions;
use crate::replicas::{INFO, data_in, has_line};
use crate::state::State;
use shoal_server_core::ClientCore;
use shoal_state_machine::{Monotonic, Now};

/// The time between two questions to a replica that does not follow its primary.
const INSPECT_MS: u64 = 200;
const UNFILLED: &[u8] = b"-LOADING The server is a replica that has no data of its primary yet\r\n";

/// The timer of these questions.
#[derive(Debug, Default)]
pub(crate) struct Inspections {
    next_at: Option<Monotonic>,
}

impl Inspections {
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.next_at
    }

    /// Asks the replicas that were behind again, if it is time.
    pub fn work(&mut self, state: &mut State, core: &mut ClientCore, now: Now) {
        if self.next_at.take_if(|at| *at <= now.monotonic).is_none() {
            return;
        }
        // A server that is away is asked on the connection of its test.
        for server in
            state.pool().servers_that(|server| server.inspected_data() < Data::Current && !server.is_away())
        {
            self.next_at = Some(now.monotonic.plus_ms(INSPECT_MS));
            let link = questions::connect_shared(state, server);
            if state.link(link).is_ready() && !state.link(link).awaits(Task::Inspection) {
                questions::ask(state, core, now, link, Task::Inspection, INFO);
            }
        }
    }

    /// Takes the reply to INFO. An error shows no replica, so the server is used.
    pub fn take_answer(&mut self, state: &mut State, now: Monotonic, server: usize, reply: &[u8]) {
        let data = if has_line(reply, "role:slave") { data_in(reply) } else { Data::Current };
        let old = state.server(server).inspected_data();
        state.pool_mut().record_inspection(server, Inspection::Answered(data));
        if data < Data::Current {
            self.follow_up(now);
        }
        let text = match data {
            _ if data == old => return,
            Data::Current => "has its data, and gets reads",
            Data::Old => "is a replica without a connection to its primary",
            Data::Missing | Data::Unknown => "has no data of its primary, and gets no reads",
        };
        state.notice(server, text);
    }

    /// A server may be behind, and must be asked again.
    pub fn follow_up(&mut self, now: Monotonic) {
        self.next_at.get_or_insert(now.plus_ms(INSPECT_MS));
    }
}

/// The request that prepares a connection, if it needs one.
pub(crate) fn setup_request(state: &State, link: usize) -> Option<(Vec<u8>, Task)> {
    let link = state.link(link);
    let is_needed = state.pool().is_ring()
        && matches!(link.purpose(), Purpose::Shared | Purpose::Private)
        && state.server(link.server()?).inspection() != Inspection::Refused;
    is_needed.then(|| (INFO.to_vec(), Task::Inspection))
}

/// A server has closed a connection. Another proxy, such as twemproxy, does that for INFO, and is then used
/// without it.
pub(crate) fn record_hang_up(state: &mut State, link: usize, server: usize) {
    if state.link(link).awaits(Task::Inspection)
        && state.server(server).inspection() == Inspection::Unanswered
    {
        state.pool_mut().record_inspection(server, Inspection::Refused);
    }
}

/// Replaces the reply of an empty replica to a read, because it would say that existing keys are missing.
#[inline]
pub(crate) fn screen<'a>(state: &State, link: usize, expected: &Expected, reply: &'a [u8]) -> &'a [u8] {
    let is_empty = |server: usize| state.server(server).inspected_data() == Data::Missing;
    let is_void = state.link(link).server().is_some_and(is_empty)
        && expected.task == Task::Usual
        && !expected.may_write();
    if is_void { UNFILLED } else { reply }
}
