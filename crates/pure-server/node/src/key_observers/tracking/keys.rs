//! The table of tracked keys: which clients may hold a copy of a key.
//!
//! The table is a separate database whose values are client ids. So it uses little memory, grows without
//! pauses, and can be freed on another thread. The database of a key does not matter, because clients know
//! keys only by their names.

use shoal_state_machine::Rng;
use shoal_store::{Database, Entry, Garbage, Hasher, Layout, NewValue};

/// A key with fewer clients is never searched for clients that no longer track.
const SEARCHED_FROM_CLIENTS: usize = 8;

/// Bytes of a client id in the table.
const ID_BYTES: usize = size_of::<u64>();

#[derive(Debug)]
pub(super) struct TrackedKeys {
    keys: Database,
    item_count: usize,
}

impl TrackedKeys {
    pub fn new(hasher: Hasher) -> Self {
        Self { keys: Database::new(Layout::Single, hasher), item_count: 0 }
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// The number of clients at all keys together.
    pub fn item_count(&self) -> usize {
        self.item_count
    }

    /// Records that a client has read a key.
    ///
    /// Clients that no longer track (`is_tracking`) stay at their keys until the number of clients there has
    /// doubled. So their number is bounded, and the end of a connection needs no search of the table.
    pub fn add(&mut self, key: &[u8], id: u64, is_tracking: impl Fn(u64) -> bool) {
        let hashed = self.keys.hashed(key);
        let Some(found) = self.keys.find_at(hashed, key) else {
            self.keys.insert(hashed, Entry::new(key, NewValue::Bytes(&id.to_le_bytes()), None));
            self.item_count += 1;
            return;
        };
        let entry = self.keys.entry(found);
        if with_ids(&entry, |ids| ids.contains(&id.to_le_bytes())) {
            return;
        }
        let mut ids = ids_of(&entry);
        self.item_count -= ids.len();
        if ids.len() >= SEARCHED_FROM_CLIENTS && ids.len().is_power_of_two() {
            ids.retain(|&other| is_tracking(other));
        }
        ids.push(id);
        self.item_count += ids.len();
        let bytes: Vec<u8> = ids.iter().flat_map(|id| id.to_le_bytes()).collect();
        self.keys.edit_string(found, |entry| entry.set_value(NewValue::Bytes(&bytes)));
    }

    /// Removes a key. Returns the ids of its clients. `recent` is the database in which the key was probably
    /// changed. With `keep_size` the table does not shrink.
    pub fn take(&mut self, key: &[u8], recent: &Database, keep_size: bool) -> Vec<u64> {
        let Some(found) = self.keys.find_at(self.keys.hashed_after(recent, key), key) else {
            return Vec::new();
        };
        let ids = ids_of(&self.keys.remove(found, keep_size));
        self.item_count -= ids.len();
        ids
    }

    pub fn random(&self, rng: &mut Rng) -> Option<Vec<u8>> {
        self.keys.random(rng, false).map(|entry| shoal_store::table::Item::key(&*entry).to_vec())
    }

    /// Removes all keys. The caller frees the memory.
    pub fn clear(&mut self) -> Garbage {
        self.item_count = 0;
        self.keys.clear()
    }
}

fn ids_of(entry: &Entry) -> Vec<u64> {
    with_ids(entry, |ids| ids.iter().map(|id| u64::from_le_bytes(*id)).collect())
}

/// Calls `read` with the client ids of a key, as they are in the table.
fn with_ids<R>(entry: &Entry, read: impl FnOnce(&[[u8; ID_BYTES]]) -> R) -> R {
    match entry.text() {
        Some(text) => text.with_bytes(|bytes| read(bytes.as_chunks().0)),
        None => read(&[]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disconnected_clients_do_not_accumulate() {
        let mut keys = TrackedKeys::new(Hasher::new(1, 2));
        for id in 0..10_000 {
            // The last three clients are connected.
            keys.add(b"k", id, |other| other + 3 > id);
            keys.add(b"k", id, |_| true);
        }
        assert_eq!(keys.len(), 1);
        assert!(keys.item_count() <= 2 * SEARCHED_FROM_CLIENTS, "{}", keys.item_count());
        let ids = keys.take(b"k", &Database::new(Layout::Single, Hasher::new(1, 2)), false);
        assert!(ids.ends_with(&[9_997, 9_998, 9_999]), "{ids:?}");
        assert_eq!((keys.len(), keys.item_count()), (0, 0));
    }

    #[test]
    fn all_clients_of_a_key_are_known() {
        let mut keys = TrackedKeys::new(Hasher::new(1, 2));
        for id in 0..1000 {
            keys.add(b"k", id, |_| true);
        }
        keys.add(b"other", 7, |_| true);
        assert_eq!((keys.len(), keys.item_count()), (2, 1001));
        assert_eq!(
            keys.take(b"k", &Database::new(Layout::Single, Hasher::new(1, 2)), false),
            (0..1000).collect::<Vec<u64>>()
        );
        assert_eq!(keys.random(&mut Rng::new(1)), Some(b"other".to_vec()));
        assert_eq!(keys.clear().objects(), 1);
        assert_eq!((keys.len(), keys.item_count()), (0, 0));
    }
}
