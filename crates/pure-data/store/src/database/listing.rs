//! The reply of KEYS, written in steps while the database changes.
//! It has exactly the keys of its first moment.
//!
//! ```text
//!  Listing ──▶ State ◀╌╌ Database
//!  (steps)     (cursor, journal)   (reports each key that appears, disappears or gets another expiry)
//! ```
//!
//! A listing finds its database by this link, so it follows SWAPDB.
//! Before a database gives up its keys, its listings collect the rest of their replies.

mod journal;
mod queue;
mod state;

use super::{Database, Found, HashedKey, Layout};
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::table::{Item, Table};
use shoal_protocol::Reply;
use state::{Selection, State};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// A running KEYS command. Dropping the listing ends it.
#[derive(Debug)]
pub struct Listing(Arc<Mutex<State>>);

impl Listing {
    /// Writes the next part of the reply, which includes the array header. Returns true at the end.
    ///
    /// A step writes about `slice_bytes`, and visits about `slice_bytes / 32` keys.
    /// It writes nothing while it counts the keys.
    pub fn step(&mut self, keyspace: &Keyspace, reply: &mut Reply<'_>, slice_bytes: usize) -> bool {
        let is_own = |other: &Weak<Mutex<State>>| std::ptr::eq(other.as_ptr(), Arc::as_ptr(&self.0));
        let database = keyspace.databases().find(|database| database.listings.0.iter().any(is_own));
        let mut state = lock(&self.0);
        state.advance(database, slice_bytes.max(1));
        state.write(reply, slice_bytes.max(1))
    }

    /// The memory that the listing holds. It grows with the keys that change before the listing has written
    /// them.
    pub fn held_bytes(&self) -> usize {
        lock(&self.0).held_bytes()
    }
}

/// The listings that may still read a database.
#[derive(Debug, Default)]
pub(super) struct Listings(Vec<Weak<Mutex<State>>>);

/// The time at which a key expires, or `u64::MAX` if it never does. `None` means that the key does not exist.
type Lifetime = Option<u64>;

fn lifetime(expiry_ms: Option<u64>) -> Lifetime {
    Some(expiry_ms.unwrap_or(u64::MAX))
}

impl Listings {
    #[inline]
    pub fn record_insertion(&mut self, place: HashedKey, entry: &Entry) {
        if !self.0.is_empty() {
            self.record(place, entry.key(), None, lifetime(entry.expiry_ms()));
        }
    }

    #[inline]
    pub fn record_removal(&mut self, place: HashedKey, entry: &Entry) {
        if !self.0.is_empty() {
            self.record(place, entry.key(), lifetime(entry.expiry_ms()), None);
        }
    }

    /// Also forgets the listings that no longer read the database.
    #[cold]
    #[inline(never)]
    fn record(&mut self, place: HashedKey, key: &[u8], before: Lifetime, after: Lifetime) {
        self.0.retain(|state| {
            let Some(state) = state.upgrade() else { return false };
            let mut state = lock(&state);
            state.record(place, key, before, after);
            state.reads_database()
        });
    }
}

impl Database {
    /// Begins to list the keys that match a glob pattern now.
    ///
    /// Keys that expire at `expired_at_ms` or earlier are not listed. Hidden slots are not listed, unless
    /// `only_slot` names them. With [`Layout::Single`], `only_slot` has no effect.
    pub fn begin_listing(
        &mut self,
        pattern: &[u8],
        only_slot: Option<u16>,
        expired_at_ms: Option<u64>,
    ) -> Listing {
        let mut slots = vec![0; self.occupied.len()];
        let (length, expiring) = if let Some(slot) = only_slot
            && self.layout == Layout::PerSlot
        {
            if let Some(word) = slots.get_mut(usize::from(slot) / 64) {
                *word = 1_u64 << (slot % 64);
            }
            (self.slot_len(slot), self.table(slot).map_or(0, Table::marked_len))
        } else {
            for (index, word) in slots.iter_mut().enumerate() {
                *word = self.visible_bits(index).unwrap_or(0);
            }
            self.visible_len()
        };
        let pattern: Option<Box<[u8]>> = (pattern != b"*").then(|| pattern.into());
        let count = (pattern.is_none() && (expiring == 0 || expired_at_ms.is_none())).then_some(length);
        let selection = Selection { pattern, slots, expired_at_ms };
        let state = Arc::new(Mutex::new(State::new(selection, count, self.hasher)));
        self.listings.0.retain(|other| other.strong_count() > 0);
        self.listings.0.push(Arc::downgrade(&state));
        Listing(state)
    }

    /// Lets all listings collect their remaining keys at once. They do not read the database afterwards.
    pub(crate) fn release_listings(&mut self) {
        for state in std::mem::take(&mut self.listings.0).iter().filter_map(Weak::upgrade) {
            lock(&state).advance(Some(&*self), usize::MAX);
        }
    }

    /// Informs the listings before a key gets this expiry.
    #[inline]
    pub(super) fn record_expiry(&mut self, found: Found, expiry_ms: Option<u64>) {
        if !self.listings.0.is_empty()
            && let Some(Some(table)) = self.tables.get(usize::from(found.slot()))
        {
            let entry = table.item(found.position());
            self.listings.record(
                found.place(),
                entry.key(),
                lifetime(entry.expiry_ms()),
                lifetime(expiry_ms),
            );
        }
    }

    /// Informs the listings that the table of a slot has left the database.
    pub(super) fn record_cleared_slot(&mut self, slot: u16, table: &Table<Entry>) {
        if !self.listings.0.is_empty() {
            table.for_each(|entry| {
                let place = HashedKey { hash: self.hasher.hash(entry.key()), slot };
                self.listings.record_removal(place, &entry);
            });
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.release_listings();
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
