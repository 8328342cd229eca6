//! The seam for search. A database holds its indexes without knowing them, and notes the documents that
//! change.

use crate::account::Booking;
use crate::entry::{Entry, Value};
use crate::removed::Removed;
use crate::sharing::Since;
use crate::table::Item;
use crate::types::Type;
use shoal_formats::catalogue::Stored;
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// The elements from which the size of an old value is estimated.
const SAMPLES: usize = 5;
/// A text whose words are all new needs about this multiple of its size.
const DOCUMENT_FACTOR: usize = 10;

/// The indexes of one database.
pub trait Indexes: Any + Debug + Send {
    /// Whether a peer needs search for them.
    fn is_used(&self) -> bool;

    /// Drops all indexes. Returns their memory.
    fn clear(&mut self) -> Removed;

    /// A frozen view for a snapshot.
    fn freeze(&self) -> Box<dyn FrozenIndexes>;
}

pub trait FrozenIndexes: Debug + Send {
    fn save(&self, write: &mut dyn FnMut(Stored));

    fn size_bytes(&self) -> usize;

    /// Keeps the booking for its memory until it is dropped.
    fn hold(&mut self, booking: Arc<Booking>);
}

#[derive(Debug, Default)]
pub struct Indexing {
    /// `None` while [`crate::Keyspace::with_indexes`] has lent them.
    pub(crate) indexes: Option<Box<dyn Indexes>>,
    prefixes: Prefixes,
    /// The keys that have changed in this turn.
    changed: BTreeMap<Box<[u8]>, Note>,
    snapshot: SnapshotCharge,
    /// One for each long query.
    moments: Vec<(Prefixes, Weak<Mutex<OldValues>>)>,
}

#[derive(Debug)]
struct Note {
    /// The place of the first change among those of other keys.
    order: usize,
    /// The changes of the value. A new expiry and a refused edit do not count.
    writes: usize,
}

/// The parts of the indexes that only a snapshot still needs.
#[derive(Debug, Default)]
struct SnapshotCharge {
    booking: Weak<Booking>,
    bytes: usize,
    max_bytes: usize,
}

/// A sorted list in which no prefix begins with another one.
#[derive(Clone, Debug, Default)]
struct Prefixes(Arc<[Vec<u8>]>);

/// The values that documents had when a long query began, as far as they have changed.
#[derive(Debug)]
pub struct Moment(Arc<Mutex<OldValues>>);

#[derive(Debug)]
struct OldValues {
    entries: BTreeMap<Box<[u8]>, Entry>,
    room_bytes: usize,
    /// It covers these values, and the parts of indexes that are left to the query.
    booking: Booking,
    booked_bytes: usize,
}

impl Indexing {
    /// Chooses the keys whose changes are noted.
    pub fn watch(&mut self, prefixes: Vec<Vec<u8>>) {
        self.prefixes = Prefixes::new(prefixes);
    }

    /// Estimates the memory of a value with its index entries, as a multiple of its own.
    pub(crate) fn memory_factor(&self, entry: &Entry) -> usize {
        if is_document(entry) && self.prefixes.cover(entry.key()) { DOCUMENT_FACTOR } else { 1 }
    }

    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the changed keys in the order of their first changes, and whether their values were written.
    pub fn take_changes(&mut self) -> impl Iterator<Item = (Box<[u8]>, bool)> + use<> {
        let mut keys = Vec::from_iter(std::mem::take(&mut self.changed));
        keys.sort_unstable_by_key(|(_, note)| note.order);
        keys.into_iter().map(|(key, note)| (key, note.writes > 0))
    }

    /// Begins to keep old values. The moment is lost if they exceed `room_bytes`, and after a flush.
    pub fn begin_moment(&mut self, prefixes: Vec<Vec<u8>>, room_bytes: usize, booking: Booking) -> Moment {
        let old = Arc::new(Mutex::new(OldValues {
            entries: BTreeMap::new(),
            room_bytes,
            booking,
            booked_bytes: 0,
        }));
        self.moments.retain(|(_, other)| other.strong_count() > 0);
        self.moments.push((Prefixes::new(prefixes), Arc::downgrade(&old)));
        Moment(old)
    }

    pub fn keeps(&self, moment: &Moment) -> bool {
        self.moments.iter().any(|(_, old)| old.as_ptr() == Arc::as_ptr(&moment.0))
    }

    /// Creates the indexes on first use.
    pub(super) fn lend<T: Indexes + Default, R>(&mut self, run: impl FnOnce(&mut T, &mut Self) -> R) -> R {
        let mut indexes = self.indexes.take().unwrap_or_else(|| Box::<T>::default());
        let own = (&mut *indexes as &mut dyn Any).downcast_mut().expect("one crate has indexes");
        let since = Since::now();
        let result = run(own, self);
        self.charge(since.left_bytes());
        self.indexes = Some(indexes);
        result
    }

    pub(super) fn charge_snapshot(&mut self, frozen: &mut dyn FrozenIndexes, booking: Arc<Booking>) {
        self.snapshot =
            SnapshotCharge { booking: Arc::downgrade(&booking), bytes: 0, max_bytes: frozen.size_bytes() };
        frozen.hold(booking);
    }

    /// Counts the parts that changes of the indexes have left to a snapshot, and to the newest query.
    /// They must not cause evictions.
    fn charge(&mut self, left_bytes: usize) {
        if let Some(booking) = self.snapshot.booking.upgrade() {
            self.snapshot.bytes = self.snapshot.max_bytes.min(self.snapshot.bytes + left_bytes);
            booking.raise_to(self.snapshot.bytes);
        }
        if let Some(newest) = self.moments.iter().rev().find_map(|(_, old)| old.upgrade()) {
            lock(&newest).charge(left_bytes);
        }
    }

    /// Notes a value that arrives.
    #[inline(never)]
    pub(super) fn note_new(&mut self, entry: &Entry) {
        let key = entry.key();
        if is_document(entry) && self.prefixes.cover(key) {
            let first = Note { order: self.changed.len(), writes: 0 };
            self.changed.entry(key.into()).or_insert(first).writes += 1;
        }
    }

    /// Follows [`Self::note_old`] if the value stays as it was.
    #[inline(never)]
    pub(super) fn note_same(&mut self, entry: &Entry) {
        if let Some(note) = self.changed.get_mut(entry.key())
            && is_document(entry)
        {
            note.writes = note.writes.saturating_sub(1);
        }
    }

    /// Notes a value that is about to change or leave.
    #[inline(never)]
    pub(super) fn note_old(&mut self, entry: &Entry) {
        self.note_new(entry);
        self.moments.retain(|(prefixes, old)| {
            let is_wanted = is_document(entry) && prefixes.cover(entry.key());
            old.upgrade().is_some_and(|old| !is_wanted || lock(&old).keep(entry))
        });
    }

    pub(super) fn clear(&mut self) -> Option<Removed> {
        *self = Self { indexes: self.indexes.take(), ..Self::default() };
        self.indexes.as_mut().map(|indexes| indexes.clear())
    }
}

impl Moment {
    /// Visits the old value of a key. Returns false if the key has not changed.
    pub fn read(&self, key: &[u8], visit: &mut dyn FnMut(&Entry)) -> bool {
        lock(&self.0).entries.get(key).map(|entry| entry.with_plain(visit)).is_some()
    }
}

impl OldValues {
    fn charge(&mut self, bytes: usize) {
        self.booked_bytes += bytes;
        self.booking.raise_to(self.booked_bytes);
    }

    /// Returns false if the room is used up.
    fn keep(&mut self, entry: &Entry) -> bool {
        if !self.entries.contains_key(entry.key()) {
            let bytes = entry.size_bytes(SAMPLES);
            self.room_bytes = self.room_bytes.saturating_sub(bytes);
            self.charge(bytes);
            self.entries.insert(entry.key().into(), entry.copied(entry.key()));
        }
        self.room_bytes > 0
    }
}

impl Prefixes {
    fn new(mut prefixes: Vec<Vec<u8>>) -> Self {
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        Self(prefixes.into())
    }

    fn cover(&self, key: &[u8]) -> bool {
        let lower = &self.0[..self.0.partition_point(|prefix| prefix.as_slice() <= key)];
        lower.last().is_some_and(|prefix| key.starts_with(prefix))
    }
}

fn is_document(entry: &Entry) -> bool {
    !entry.is_string()
        && match entry.plain_value() {
            Some(Value::Hash(_)) => true,
            None => matches!(entry.kind(), Type::Hash | Type::Module),
            Some(Value::Module(module)) => module.value().is_document(),
            _ => false,
        }
}

fn lock(old: &Mutex<OldValues>) -> MutexGuard<'_, OldValues> {
    old.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::Prefixes;

    #[test]
    fn a_longer_prefix_does_not_hide_a_shorter_one() {
        let prefixes = Prefixes::new(["ab", "a", "abc", "cd"].map(Vec::from).into());
        assert_eq!(
            ["", "a", "az", "b", "c", "cde"].map(|key| prefixes.cover(key.as_bytes())),
            [false, true, true, false, false, true]
        );
    }
}
