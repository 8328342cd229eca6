//! Reserves the slots that have an element for a blocked client of another node, until that client has taken
//! it.
//!
//! Ordinary commands wait for such a slot, and the first attempt of a span gives way.
//! A lock that can wait ignores the reservation, so reservations cause no deadlock.

use crate::message::Connection;
use shoal_state_machine::Monotonic;

/// The time in which the node of a blocked client must have taken its element.
const RESERVED_MS: u64 = 500;

/// A connection has at most one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reservations(Vec<(Connection, u16, Monotonic)>);

impl Reservations {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, now: Monotonic, connection: Connection, slot: u16) {
        self.end(connection);
        self.0.push((connection, slot, now));
    }

    pub fn end(&mut self, connection: Connection) {
        self.0.retain(|(other, ..)| *other != connection);
    }

    pub fn has(&self, connection: Connection) -> bool {
        self.0.iter().any(|(other, ..)| *other == connection)
    }

    pub fn slots(&self) -> impl Iterator<Item = u16> {
        self.0.iter().map(|&(_, slot, _)| slot)
    }

    /// Ends the reservations whose time is over, and returns their connections.
    pub fn expire(&mut self, now: Monotonic) -> Vec<Connection> {
        let late = self.0.extract_if(.., |(_, _, since)| now.ms_since(*since) >= RESERVED_MS);
        late.map(|(connection, ..)| connection).collect()
    }
}
