//! The connections of other nodes that wait for a change of keys, for a blocking command across shards. They take nothing.

use super::Audience;
use shoal_server_core::Handle;
use std::collections::BTreeMap;

/// A database and a key.
type Place = (usize, Vec<u8>);

#[derive(Debug)]
struct RemoteWaiter {
    places: Vec<Place>,
    /// Its client takes one element, so the others need not wake with it.
    takes: bool,
    /// The connection has asked for the change, and waits for its reply.
    is_awaited: bool,
}

#[derive(Debug, Default)]
pub(crate) struct RemoteWaiters {
    by_connection: BTreeMap<Handle, RemoteWaiter>,
    /// The oldest first.
    by_key: BTreeMap<Place, Vec<Handle>>,
}

impl RemoteWaiters {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_connection.is_empty()
    }

    pub fn has(&self, connection: Handle) -> bool {
        self.by_connection.contains_key(&connection)
    }

    pub fn add(&mut self, connection: Handle, places: Vec<Place>, takes: bool) {
        self.remove(connection);
        places.iter().for_each(|place| self.by_key.entry(place.clone()).or_default().push(connection));
        self.by_connection.insert(connection, RemoteWaiter { places, takes, is_awaited: false });
    }

    /// Returns true if the change has not happened yet. The connection then gets `OK` with it.
    pub fn await_change(&mut self, connection: Handle) -> bool {
        self.by_connection.get_mut(&connection).map(|remote_waiter| remote_waiter.is_awaited = true).is_some()
    }

    pub fn is_awaited(&self, connection: Handle) -> bool {
        self.by_connection.get(&connection).is_some_and(|remote_waiter| remote_waiter.is_awaited)
    }

    /// Returns whether the connection waits for a reply.
    pub fn remove(&mut self, connection: Handle) -> bool {
        let Some(remote_waiter) = self.by_connection.remove(&connection) else { return false };
        for place in &remote_waiter.places {
            let Some(connections) = self.by_key.get_mut(place) else { continue };
            connections.retain(|other| *other != connection);
            if connections.is_empty() {
                self.by_key.remove(place);
            }
        }
        remote_waiter.is_awaited
    }

    /// Reports the change of a key. The client that takes an element changes the key again, which wakes the next one.
    pub fn touch(&mut self, audience: &mut Audience<'_>, place: &Place) {
        let Some(connections) = self.by_key.get(place) else { return };
        let mut has_element = audience.dataset.keys().database(place.0).find(&place.1).is_some();
        let takes =
            |connection| self.by_connection.get(connection).is_some_and(|remote_waiter| remote_waiter.takes);
        let woken =
            connections.iter().filter(|connection| !takes(connection) || std::mem::take(&mut has_element));
        for connection in woken.copied().collect::<Vec<_>>() {
            if self.remove(connection)
                && let Some(session) = audience.session(connection)
            {
                session.reply().ok();
                audience.core.clients.mark_pending(connection);
            }
        }
    }
}
