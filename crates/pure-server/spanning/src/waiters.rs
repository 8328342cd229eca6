//! The requests that wait for locked slots, in the order of their arrival.

use crate::message::{Connection, Need};
use crate::reservations::Reservations;
use shoal_protocol::SlotRanges;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Waiter {
    connection: Connection,
    need: Need,
    slots: SlotRanges,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum State {
    Waiting,
    /// The request will be tried again, and keeps its position until then.
    Woken,
    /// The request was already woken at the last [`Waiters::drop_absent`].
    Late,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Waiters(Vec<Waiter>);

impl Waiters {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has(&self, connection: Connection) -> bool {
        self.0.iter().any(|waiter| waiter.connection == connection)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the request must wait. `is_taken` tells whether a span has one of its slots.
    pub fn enter(
        &mut self,
        connection: Connection,
        need: Need,
        slots: SlotRanges,
        is_taken: bool,
        reserved: &Reservations,
    ) -> bool {
        let position = self.0.iter().position(|waiter| waiter.connection == connection);
        let position = position.inspect(|&position| drop(self.0.remove(position))).unwrap_or(self.0.len());
        let must_wait = is_taken || self.is_behind(position, need, &slots, reserved);
        if must_wait {
            self.0.insert(position, Waiter { connection, need, slots, state: State::Waiting });
        }
        must_wait
    }

    pub fn leave(&mut self, connection: Connection) {
        self.0.retain(|waiter| waiter.connection != connection);
    }

    /// The connections that can try again. Ordinary commands come first, because a lock would make them wait
    /// again.
    pub fn wake(
        &mut self,
        is_taken: impl Fn(Need, &SlotRanges) -> bool,
        reserved: &Reservations,
    ) -> Vec<Connection> {
        let mut woken = Vec::new();
        for position in 0..self.0.len() {
            let Waiter { connection, need, slots, state } = &self.0[position];
            if *state == State::Waiting
                && !self.is_behind(position, *need, slots, reserved)
                && !is_taken(*need, slots)
            {
                woken.push((need.is_lock(), *connection));
                self.0[position].state = State::Woken;
            }
        }
        woken.sort_by_key(|&(is_lock, _)| is_lock);
        woken.into_iter().map(|(_, connection)| connection).collect()
    }

    pub fn wake_all(self) -> Vec<Connection> {
        let waiting = self.0.into_iter().filter(|waiter| waiter.state == State::Waiting);
        waiting.map(|waiter| waiter.connection).collect()
    }

    /// Removes the requests that were woken and have not returned.
    /// They were refused, or were sent to another node.
    pub fn drop_absent(&mut self) {
        self.0.retain(|waiter| waiter.state != State::Late);
        let woken = self.0.iter_mut().filter(|waiter| waiter.state == State::Woken);
        woken.for_each(|waiter| waiter.state = State::Late);
    }

    /// Whether a lock must let one of the requests before this position go first.
    /// A command that waits for a reserved slot cannot, because the blocked client needs a lock.
    pub fn is_behind(
        &self,
        position: usize,
        need: Need,
        slots: &SlotRanges,
        reserved: &Reservations,
    ) -> bool {
        let conflicts = |earlier: &Waiter| {
            !(need.only_reads() && earlier.need.only_reads())
                && earlier.slots.intersects(slots)
                && (earlier.need.is_lock() || !reserved.slots().any(|slot| earlier.slots.contains(slot)))
        };
        need.is_lock() && self.0[..position].iter().any(conflicts)
    }
}
