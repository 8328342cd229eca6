//! The replies and transactions that wait until the other nodes have their messages.
//!
//! A client that has such a reply may publish the next message at any node.
//! So no subscriber can get that one first.

use shoal_server_core::Handle;
use shoal_state_machine::Monotonic;
use std::collections::VecDeque;

/// The longest wait. It is short, because the replies for other clients can be behind a withheld one.
const WAIT_MS: u64 = 250;

#[derive(Clone, Copy, Debug)]
pub(super) enum Waiter {
    /// The client with this handle and ID has a withheld reply.
    Reply(Handle, u64),
    /// A job of the coordinator keeps its locks.
    Job(u64),
}

#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// Each with the number of the last survey that it waits for, and its deadline.
    waiting: VecDeque<(Waiter, u64, Monotonic)>,
}

impl Confirmations {
    pub fn add(&mut self, now: Monotonic, waiter: Waiter, last_survey: u64) {
        self.waiting.push_back((waiter, last_survey, now.plus_ms(WAIT_MS)));
    }

    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.waiting.front().map(|&(.., deadline)| deadline)
    }

    /// The next one whose wait has ended. `first_open` is the number of the oldest survey that lacks an
    /// answer.
    #[inline]
    pub fn take_due(&mut self, now: Monotonic, first_open: u64) -> Option<Waiter> {
        let due = self.waiting.pop_front_if(|(_, last, deadline)| *last < first_open || *deadline <= now);
        due.map(|(waiter, ..)| waiter)
    }
}
