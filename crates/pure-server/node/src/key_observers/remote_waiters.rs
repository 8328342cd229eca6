//! The connections of other nodes that wait for keys, for a blocking command across shards.
//!
//! ```text
//!  OBSERVE ─▶ waiting ── its turn, and an element is there ─▶ woken, with a reservation
//!                                                               ├─ OBSERVE: it keeps its turn
//!                                                               └─ OBSERVE without keys: it ends
//! ```
//!
//! Remote waiters take nothing themselves. The node of a woken waiter takes the element in a transaction, and
//! the next one is woken after that.

use super::Audience;
use shoal_server_core::Handle;
use shoal_spanning::Wanted;
use shoal_store::{Keyspace, Type, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A database and a key.
type DatabaseKey = (usize, Vec<u8>);

#[derive(Debug)]
struct RemoteWaiter {
    /// Its position in the order of all waiting clients, also of those of this node.
    turn: u64,
    database_keys: Vec<DatabaseKey>,
    wanted: Wanted,
    /// The number of changes when the waiter last checked its keys.
    looked_at: u64,
    /// The connection has asked for the change, and waits for its reply.
    is_awaited: bool,
    is_woken: bool,
    reserved: Option<DatabaseKey>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The connections that take an element, by their turns.
    takers: BTreeMap<u64, Handle>,
    readers: BTreeSet<Handle>,
    changed_at: u64,
    is_reserved: bool,
}

#[derive(Debug, Default)]
pub(crate) struct RemoteWaiters {
    by_connection: BTreeMap<Handle, RemoteWaiter>,
    by_key: BTreeMap<DatabaseKey, Queue>,
    /// The keys whose next waiting client may be served.
    ready: BTreeSet<DatabaseKey>,
    changes: u64,
}

impl RemoteWaiters {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_connection.is_empty()
    }

    #[inline]
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub fn has(&self, connection: Handle) -> bool {
        self.by_connection.contains_key(&connection)
    }

    pub fn waits_for(&self, database_key: &DatabaseKey) -> bool {
        self.by_key.contains_key(database_key)
    }

    pub fn is_reserved(&self, database_key: &DatabaseKey) -> bool {
        self.by_key.get(database_key).is_some_and(|queue| queue.is_reserved)
    }

    /// The connection has found nothing in these keys. If it has waited before, it keeps its turn.
    pub fn add(&mut self, connection: Handle, database_keys: Vec<DatabaseKey>, wanted: Wanted, turn: u64) {
        let turn = self.by_connection.get(&connection).map_or(turn, |earlier| earlier.turn);
        self.remove(connection);
        for database_key in &database_keys {
            let queue = self.by_key.entry(database_key.clone()).or_default();
            match wanted {
                Wanted::Change => _ = queue.readers.insert(connection),
                _ => _ = queue.takers.insert(turn, connection),
            }
        }
        let looked_at = self.changes;
        let waiter = RemoteWaiter {
            turn,
            database_keys,
            wanted,
            looked_at,
            is_awaited: false,
            is_woken: false,
            reserved: None,
        };
        self.by_connection.insert(connection, waiter);
    }

    /// Returns true if the change has not happened yet. The connection then gets `OK` with it.
    pub fn await_change(&mut self, connection: Handle) -> bool {
        let waiter = self.by_connection.get_mut(&connection).filter(|waiter| !waiter.is_woken);
        waiter.map(|waiter| waiter.is_awaited = true).is_some()
    }

    /// Returns whether the connection has waited for a reply. The caller must write it.
    pub fn end_await(&mut self, connection: Handle) -> bool {
        self.by_connection.get_mut(&connection).is_some_and(|waiter| std::mem::take(&mut waiter.is_awaited))
    }

    pub fn remove(&mut self, connection: Handle) {
        let Some(waiter) = self.by_connection.remove(&connection) else { return };
        for database_key in waiter.database_keys {
            let Some(queue) = self.by_key.get_mut(&database_key) else { continue };
            queue.takers.remove(&waiter.turn);
            queue.readers.remove(&connection);
            let has_reserved = waiter.reserved.as_ref() == Some(&database_key);
            queue.is_reserved &= !has_reserved;
            if queue.takers.is_empty() && queue.readers.is_empty() {
                self.by_key.remove(&database_key);
            }
            self.ready.extend(has_reserved.then_some(database_key));
        }
    }

    /// Reports the change of a key.
    pub fn touch(&mut self, audience: &mut Audience<'_>, database_key: &DatabaseKey) {
        let Some(queue) = self.by_key.get_mut(database_key) else { return };
        self.changes += 1;
        queue.changed_at = self.changes;
        self.ready.insert(database_key.clone());
        for connection in &queue.readers {
            self.by_connection
                .get_mut(connection)
                .into_iter()
                .for_each(|waiter| waiter.wake(audience, *connection));
        }
    }

    pub fn touch_all(&mut self, audience: &mut Audience<'_>) {
        Vec::from_iter(self.by_key.keys().cloned())
            .iter()
            .for_each(|database_key| self.touch(audience, database_key));
    }

    pub fn take_ready(&mut self) -> Option<DatabaseKey> {
        self.ready.pop_first()
    }

    /// Lets [`RemoteWaiters::take_ready`] name a key again, if a connection waits for it.
    pub fn put_off(&mut self, database_key: &DatabaseKey) {
        if self.waits_for(database_key) {
            self.ready.insert(database_key.clone());
        }
    }

    /// The first connection that could take something from a key, with its turn.
    pub fn next_to_serve(&self, keys: &Keyspace, database_key: &DatabaseKey) -> Option<(u64, Handle)> {
        let queue = self.by_key.get(database_key)?;
        let database = keys.database(database_key.0);
        let entry = database.find(&database_key.1).map(|found| database.entry(found));
        let waiters = queue
            .takers
            .values()
            .filter_map(|connection| Some((*connection, self.by_connection.get(connection)?)));
        let mut waiters =
            waiters.take_while(|(_, waiter)| entry.is_some() || matches!(waiter.wanted, Wanted::Group(_)));
        let is_served = |waiter: &RemoteWaiter| match (&waiter.wanted, entry.as_ref()) {
            (Wanted::Group(name), entry) => entry.is_none_or(|entry| has_news(entry.value(), name)),
            (Wanted::List, Some(entry)) => entry.kind() == Type::List,
            (Wanted::SortedSet, Some(entry)) => entry.kind() == Type::SortedSet,
            (_, entry) => entry.is_some(),
        };
        let (connection, waiter) = waiters.find(|(_, waiter)| {
            waiter.reserved.is_none() && waiter.looked_at < queue.changed_at && is_served(waiter)
        })?;
        Some((waiter.turn, connection))
    }

    /// Wakes a connection. The others wait until it has looked at the key.
    pub fn reserve(&mut self, audience: &mut Audience<'_>, connection: Handle, database_key: &DatabaseKey) {
        if let Some((waiter, queue)) =
            self.by_connection.get_mut(&connection).zip(self.by_key.get_mut(database_key))
        {
            waiter.reserved = Some(database_key.clone());
            queue.is_reserved = true;
            waiter.wake(audience, connection);
        }
    }

    /// A connection has not used its reservation. Its node may have failed, or may wait for a failed one.
    /// The same is probable for the next ones, so all that wait for this key look at it now, and wait again.
    pub fn give_up(&mut self, audience: &mut Audience<'_>, connection: Handle) {
        let database_key = self.by_connection.get(&connection).and_then(|waiter| waiter.reserved.as_ref());
        let queue = database_key.and_then(|database_key| self.by_key.get(database_key));
        for connection in Vec::from_iter(queue.into_iter().flat_map(|queue| queue.takers.values().copied())) {
            self.by_connection
                .get_mut(&connection)
                .into_iter()
                .for_each(|waiter| waiter.wake(audience, connection));
            self.remove(connection);
        }
    }
}

impl RemoteWaiter {
    fn wake(&mut self, audience: &mut Audience<'_>, connection: Handle) {
        self.is_woken = true;
        if std::mem::take(&mut self.is_awaited)
            && let Some(session) = audience.session(connection)
        {
            session.reply().ok();
            audience.core.clients.mark_pending(connection);
        }
    }
}

/// Whether XREADGROUP would have an entry or an error as its reply.
fn has_news(value: Value<'_>, group: &[u8]) -> bool {
    let Value::Stream(stream) = value else { return true };
    stream
        .group(group)
        .is_none_or(|group| stream.log().last_entry_id().is_some_and(|last| last > group.last_id))
}
