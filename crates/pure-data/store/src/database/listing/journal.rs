//! The keys that have entered or left the result of a listing since its first moment.

use super::queue::Queue;
use crate::entry::{Entry, NewValue, Text};
use crate::hasher::Hasher;
use crate::table::{Item, Position, Table};

/// The approximate memory of the table for each key.
const PLACE_BYTES: usize = 16;

/// The value of each entry is 1 if the key belongs to the reply, and 0 otherwise.
/// A [`Table`] never pauses for a rehash.
#[derive(Debug)]
pub(super) struct Journal {
    hasher: Hasher,
    keys: Table<Entry>,
    held_bytes: usize,
    /// [`Journal::pop`] has emptied the segments before this hash.
    emptied_hash: u64,
}

impl Journal {
    pub fn new(hasher: Hasher) -> Self {
        Self { hasher, keys: Table::new(), held_bytes: 0, emptied_hash: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        !self.is_empty() && self.keys.find(self.hasher.hash(key), key).is_some()
    }

    /// Records that a key leaves the result (`was_listed`) or enters it.
    /// Returns true if the key is new in the journal.
    pub fn record(&mut self, hash: u64, key: &[u8], was_listed: bool) -> bool {
        let Some(position) = self.keys.find(hash, key) else {
            let entry = Entry::new(key, NewValue::Integer(i64::from(was_listed)), None);
            self.held_bytes += entry.size_bytes(0) + PLACE_BYTES;
            self.keys.insert(&self.hasher, hash, entry);
            return true;
        };
        // A key that has entered and left again needs no record.
        if was_listed && !is_in_reply(&self.keys.item(position)) {
            self.remove(position, hash, false);
        }
        false
    }

    /// Removes a key, or advances to the next segment. `queue` receives the key if it belongs to the reply.
    /// Do not record changes afterwards.
    pub fn pop(&mut self, queue: Option<&mut Queue>) {
        let hash = self.emptied_hash;
        let Some(position) = self.keys.first_in_segment(hash) else {
            self.emptied_hash = self.keys.segment_end(hash).unwrap_or(0);
            return;
        };
        let entry = self.remove(position, hash, true);
        if let Some(queue) = queue
            && is_in_reply(&entry)
        {
            queue.push(entry.key());
        }
    }

    fn remove(&mut self, position: Position, hash: u64, keep_size: bool) -> Entry {
        let entry = self.keys.remove(&self.hasher, position, hash, keep_size);
        self.held_bytes -= entry.size_bytes(0) + PLACE_BYTES;
        entry
    }
}

fn is_in_reply(entry: &Entry) -> bool {
    matches!(entry.text(), Some(Text::Integer(1)))
}
