//! The blocking commands that may still find data at once, although further requests of their clients wait.
//!
//! A client that closes its connection ends a blocked command, and drops the requests behind it. All must run if it does not block.

use crate::base::Below;
use crate::host::Action;
use shoal_server_core::Handle;
use shoal_state_machine::Monotonic;
use shoal_upstream::{Look, Upstream};
use std::collections::VecDeque;

/// The time in which another node answers a command that finds data.
const LOOK_MS: u64 = 250;

/// The ends of the looks. A client has at most one for each of its commands within [`LOOK_MS`].
#[derive(Debug, Default)]
pub(super) struct Looks(VecDeque<(Monotonic, Handle)>);

impl Looks {
    /// Must follow the deferral of a request.
    pub fn allow(&mut self, now: Monotonic, upstream: &mut Upstream, client: Handle) {
        if let Some(look @ Look::Unknown) = upstream.client_mut(client).look() {
            *look = Look::RunningUntil(now.plus_ms(LOOK_MS));
            self.0.push_back((now.plus_ms(LOOK_MS), client));
        }
    }

    pub fn wake_at(&self) -> Option<Monotonic> {
        self.0.front().map(|&(at, _)| at)
    }

    pub fn work(&mut self, below: &mut Below<'_>, upstream: &mut Upstream) {
        while let Some((at, client)) = self.0.pop_front_if(|(at, _)| *at <= below.now.monotonic) {
            end(below, upstream, client, Look::RunningUntil(at));
        }
    }
}

/// Ends the look of a client if it has this state. The connection is then closed if the client has left.
pub(super) fn end(below: &mut Below<'_>, upstream: &mut Upstream, client: Handle, state: Look) {
    if let Some(look) = upstream.client_mut(client).look().filter(|look| **look == state) {
        *look = Look::Ended;
        below.ask(Action::Resume(client));
    }
}
