//! One database with its tables: one table for all keys, or one table per hash slot.

mod candidates;
mod found;
mod indexing;
mod layout;
mod links;
mod listing;
mod residents;
mod sample;
mod tally;
mod visit;
mod walk;

pub(crate) use candidates::{Candidates, Handle};
pub use found::{Found, HashedKey};
pub use indexing::{FrozenIndexes, Indexes, Indexing, Moment};
pub use layout::Layout;
pub(crate) use layout::slot_bits;
pub use listing::Listing;
pub(crate) use residents::{Residents, Sums};
pub(crate) use sample::{Sample, Sweep};
#[cfg(any(test, feature = "testing"))]
pub(crate) use tally::assert_tally;
pub use tally::{Histogram, Tally};
pub(crate) use visit::SegmentPlace;

use crate::entry::{Entry, ValueMut};
use crate::field_expiry::{FieldExpiry, first_field_expiry_ms, is_timed, uses_idempotence};
use crate::garbage::{Garbage, Lists};
use crate::hasher::Hasher;
use crate::known_keys::{KNOWN_MAX, KnownKeys};
use crate::labels::Labels;
use crate::table::{DUE_PER_SEARCH, Item, ItemRef, NO_DEADLINE, Statistics, Table};
use crate::types::Collection;
use listing::Listings;
use shoal_protocol::Features;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use std::sync::Arc;
use tally::Measure;
use walk::Walk;

#[derive(Debug)]
pub struct Database {
    hasher: Hasher,
    layout: Layout,
    /// With one table per slot, this list and `occupied` are empty until the first key arrives.
    tables: Vec<Option<Box<Table<Entry>>>>,
    /// One bit per table, set if the table has keys.
    occupied: Vec<u64>,
    /// One bit per slot, set if the keys of the slot are hidden. Empty if all slots are visible.
    hidden: Arc<[u64]>,
    length: usize,
    expiring: usize,
    expire_slot: usize,
    expire_hash: u64,
    /// The keys of hashes and sets with expiring elements.
    field_expiry: FieldExpiry,
    /// The keys of streams with records of idempotent XADD.
    stream_expiry: FieldExpiry,
    tally: Tally,
    labels: Labels,
    /// `None` without `value-compression`. Each method that changes a value informs it.
    candidates: Option<Box<Candidates>>,
    /// `None` until the disk tier is turned on. Each method that changes a value informs it.
    residents: Option<Box<Residents>>,
    /// `None` before the first search index. Each method that changes a collection or an expiry informs it.
    indexing: Option<Box<Indexing>>,
    recent: Recent,
    known: KnownKeys,
    /// The running snapshot. Each method that changes an entry lets it save the entry first.
    walk: Option<Box<Walk>>,
    /// The running KEYS commands. Each method that adds or removes a key, or changes its expiry, informs
    /// them.
    listings: Listings,
}

/// The result of the last look-up. Consecutive commands on one key then need no hash and no search.
/// Every change that may move another key into the position clears it.
#[derive(Clone, Copy, Debug, Default)]
struct Recent {
    found: Option<Found>,
    /// The look-up before the last one found the same entry.
    is_repeated: bool,
}

impl Database {
    pub fn new(layout: Layout, hasher: Hasher) -> Self {
        let mut database = Self {
            hasher,
            layout,
            tables: Vec::new(),
            occupied: Vec::new(),
            hidden: Arc::default(),
            length: 0,
            expiring: 0,
            expire_slot: 0,
            expire_hash: 0,
            field_expiry: FieldExpiry::default(),
            stream_expiry: FieldExpiry::default(),
            tally: Tally::default(),
            labels: Labels::default(),
            candidates: None,
            residents: None,
            indexing: None,
            recent: Recent::default(),
            known: KnownKeys::default(),
            walk: None,
            listings: Listings::default(),
        };
        database.clear();
        database
    }

    /// The distribution of keys over tables.
    pub fn layout(&self) -> Layout {
        self.layout
    }

    /// The number of keys. It includes expired keys that are not deleted yet.
    pub fn len(&self) -> usize {
        self.length
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// See [`crate::Keyspace::hide_slots`].
    pub(crate) fn hide_slots(&mut self, bits: Arc<[u64]>) {
        self.hidden = bits;
    }

    pub fn is_hidden(&self, slot: u16) -> bool {
        self.hidden.get(usize::from(slot) / 64).is_some_and(|word| word & (1 << (slot % 64)) != 0)
    }

    /// The number of visible keys, and the number of visible keys with an expiry.
    pub fn visible_len(&self) -> (usize, usize) {
        let mut counts = (self.length, self.expiring);
        for (index, word) in self.hidden.iter().enumerate() {
            let mut bits = word & self.occupied.get(index).copied().unwrap_or(0);
            while bits != 0 {
                let slot = index * 64 + bits.trailing_zeros() as usize;
                bits &= bits - 1;
                if let Some(table) = self.tables.get(slot).and_then(Option::as_deref) {
                    counts.0 -= table.len();
                    counts.1 -= table.marked_len();
                }
            }
        }
        counts
    }

    /// The number of keys with an expiry.
    pub fn expiring_len(&self) -> usize {
        self.expiring
    }

    /// The number of hashes and sets with expiring elements.
    pub fn timed_collections_len(&self) -> usize {
        self.field_expiry.len()
    }

    /// The features that a peer needs for the values.
    #[inline]
    pub fn features(&self) -> Features {
        self.tally.features()
            | if self.timed_collections_len() > 0 { Features::TIMED_HASHES } else { Features::NONE }
            | if self.indexes().is_some_and(Indexes::is_used) { Features::SEARCH } else { Features::NONE }
    }

    #[inline]
    pub fn indexes(&self) -> Option<&dyn Indexes> {
        self.indexing()?.indexes.as_deref()
    }

    #[inline]
    pub fn indexing(&self) -> Option<&Indexing> {
        self.indexing.as_deref()
    }

    /// From now on, the claim covers the old parts that only the frozen indexes need.
    pub(crate) fn charge_snapshot(
        &mut self,
        frozen: &mut dyn FrozenIndexes,
        booking: crate::account::Booking,
    ) {
        if let Some(indexing) = &mut self.indexing {
            indexing.charge_snapshot(frozen, booking.into());
        }
    }

    /// Lends the indexes together with the keys. Creates them on first use.
    pub(crate) fn with_indexes<T: Indexes + Default, R>(
        &mut self,
        run: impl FnOnce(&mut T, &mut Indexing, &Self) -> R,
    ) -> R {
        let mut indexing = self.indexing.take().unwrap_or_default();
        let result = indexing.lend(|own, indexing| run(own, indexing, self));
        self.indexing = Some(indexing);
        result
    }

    #[inline]
    fn note_for_indexes(&mut self, found: Found) {
        self.show_to_indexes(found, Indexing::note_old);
    }

    /// Follows an edit that has changed nothing.
    #[inline]
    pub(crate) fn note_same(&mut self, found: Found) {
        self.show_to_indexes(found, Indexing::note_same);
    }

    #[inline]
    fn show_to_indexes(&mut self, found: Found, note: impl FnOnce(&mut Indexing, &Entry)) {
        if let Some(indexing) = &mut self.indexing
            && let Some(table) = &self.tables[usize::from(found.slot())]
        {
            note(indexing, &table.item(found.position()));
        }
    }

    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Begins or ends the count of memory in the tally. The beginning visits all keys.
    pub(crate) fn count_memory(&mut self, is_counted: bool) {
        if is_counted != self.tally.memory().is_some() {
            self.tally.reset_memory(is_counted);
            for table in self.tables.iter_mut().flatten().filter(|table| is_counted && !table.is_empty()) {
                let mut next = Some(0);
                while let Some(hash) = next {
                    table.visit_segment(hash, |entry| {
                        self.tally.add_memory(entry);
                        true
                    });
                    next = table.segment_end(hash);
                }
            }
        }
    }

    /// Bytes held by the tables, without the entries.
    pub fn table_bytes(&self) -> usize {
        let tables = self.tables.iter().flatten().map(|table| table.size_bytes() + size_of::<Table<Entry>>());
        tables.sum::<usize>() + self.tables.capacity() * size_of::<usize>()
    }

    /// The memory usage of a key in bytes: its block, the data behind the block, and its share of the table.
    /// The size of a collection is estimated from `samples` elements; 0 measures all.
    pub fn memory_usage(&self, found: Found, samples: usize) -> usize {
        /// A bucket is a cache line of seven items.
        const BUCKET_SHARE_BYTES: usize = 64_usize.div_ceil(7);
        self.entry(found).size_bytes(samples) + BUCKET_SHARE_BYTES
    }

    /// The number of entries that fit without growing.
    pub fn capacity(&self) -> usize {
        self.tables.iter().flatten().map(|table| table.capacity()).sum()
    }

    /// The fill level of the tables. With `expiring_only`, only keys with an expiry count.
    pub fn statistics(&self, expiring_only: bool) -> Statistics {
        let tables = self.tables.iter().flatten();
        tables.fold(Statistics::default(), |sum, table| sum.plus(&table.statistics(expiring_only)))
    }

    #[inline]
    pub fn hashed(&self, key: &[u8]) -> HashedKey {
        self.known.get(key).unwrap_or_else(|| self.compute(key))
    }

    /// Like [`Database::hashed`], for a key that `other` may just have looked up.
    #[inline]
    pub fn hashed_after(&self, other: &Self, key: &[u8]) -> HashedKey {
        match other.known.get(key) {
            Some(known) if other.hasher == self.hasher && self.layout == Layout::Single => {
                HashedKey { slot: 0, ..known }
            }
            _ => self.compute(key),
        }
    }

    /// The hash slot of a key.
    #[inline]
    pub fn slot_of(&self, key: &[u8]) -> u16 {
        match self.known.get(key) {
            Some(known) if self.layout == Layout::PerSlot => known.slot,
            _ => key_slot(key),
        }
    }

    fn compute(&self, key: &[u8]) -> HashedKey {
        HashedKey::new(key, self.layout, &self.hasher)
    }

    /// Prefetches what [`Database::prefetch_bucket`] reads first.
    #[inline]
    pub fn prefetch_directory(&self, place: HashedKey) {
        if let Some(table) = self.table(place.slot) {
            table.prefetch_directory(place.hash);
        }
    }

    /// Prefetches the bucket of a key that will be inserted.
    #[inline]
    pub fn prefetch_bucket(&self, place: HashedKey) {
        if let Some(table) = self.table(place.slot) {
            table.prefetch_bucket(place.hash);
        }
    }

    /// Prefetches the entries of the keys that will be looked up next, for at most `KNOWN_MAX` keys.
    /// Returns their number.
    pub fn prefetch<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>) -> usize {
        let mut places = [HashedKey::default(); KNOWN_MAX];
        let mut count = 0;
        self.known.clear();
        for (place, key) in places.iter_mut().zip(keys) {
            *place = self.compute(key);
            self.known.push(key, *place);
            if self.layout == Layout::Single {
                // The entry of the directory arrives while the other keys are hashed.
                self.prefetch_directory(*place);
            }
            count += 1;
        }
        self.prefetch_entries(&places[..count]);
        count
    }

    /// Prefetches the entries that are probably at these places. Every step reads what the last one has
    /// prefetched, so the processor waits for all places at the same time.
    fn prefetch_entries(&self, places: &[HashedKey]) {
        if self.layout == Layout::Single {
            return self
                .table(0)
                .into_iter()
                .for_each(|table| table.prefetch_hashes(places.iter().map(|place| place.hash)));
        }
        let tables = || places.iter().filter_map(|place| Some((self.table(place.slot)?, place.hash)));
        tables().for_each(|(table, _)| table.prefetch_itself());
        tables().for_each(|(table, hash)| table.prefetch_directory(hash));
        tables().for_each(|(table, hash)| table.prefetch_bucket(hash));
        tables().for_each(|(table, hash)| table.prefetch_item(hash));
    }

    pub fn find(&self, key: &[u8]) -> Option<Found> {
        self.find_at(self.hashed(key), key)
    }

    /// Finds a key whose hash and slot are known.
    #[inline(always)]
    pub fn find_at(&self, place: HashedKey, key: &[u8]) -> Option<Found> {
        let position = self.table(place.slot)?.find(place.hash, key)?;
        Some(Found::new(place, position))
    }

    /// Like [`Database::find`], but faster for repeated look-ups of the same key.
    #[inline]
    pub fn look_up(&mut self, key: &[u8]) -> Option<Found> {
        if self.recent.is_repeated
            && let Some(found) = self.recent.found
            && self.table(found.slot()).is_some_and(|table| table.holds(found.position(), key))
        {
            return Some(found);
        }
        let place = self.known.take(key).unwrap_or_else(|| self.hashed(key));
        let found = self.find_at(place, key)?;
        self.recent = Recent { found: Some(found), is_repeated: self.recent.found == Some(found) };
        Some(found)
    }

    #[inline]
    pub fn entry(&self, found: Found) -> ItemRef<'_, Entry> {
        self.table(found.slot()).expect("found in this table").item(found.position())
    }

    /// Changes a string. Its expiry must stay the same.
    #[inline]
    pub fn edit_string<R>(&mut self, found: Found, edit: impl FnOnce(&mut Entry) -> R) -> R {
        self.save_before_change(found);
        let was_waiting = self.begin_change(found);
        let mut entry = self.entry_to_reform(found);
        let before = entry.string_length().unwrap_or(0);
        let result = edit(&mut entry);
        let after = entry.string_length().unwrap_or(0);
        drop(entry);
        if before != after {
            self.tally.change(Measure::of_string(before), Measure::of_string(after));
        }
        self.end_change(found, was_waiting);
        result
    }

    /// Changes a collection. The caller has checked the type.
    #[inline]
    pub(crate) fn edit<T: Collection, R>(&mut self, found: Found, edit: impl FnOnce(&mut T) -> R) -> R {
        self.note_for_indexes(found);
        self.save_before_change(found);
        let was_waiting = self.begin_change(found);
        let table = self.tables[usize::from(found.slot())].as_mut().expect("found in this table");
        let mut entry = table.item_mut(found.position());
        let collection = T::of_mut(entry.value_mut()).expect("callers have looked at the type");
        let before = Measure::of_collection(collection);
        let result = edit(collection);
        self.tally.change(before, Measure::of_collection(collection));
        if self.tally.memory().is_some() {
            self.tally.remove_memory(&entry);
            self.tally.add_memory(&mut entry);
        }
        drop(entry);
        self.end_change(found, was_waiting);
        result
    }

    /// Changes a value without changing its length in the tally, or its labels.
    #[inline]
    pub(crate) fn edit_value<R>(&mut self, found: Found, edit: impl FnOnce(ValueMut<'_>) -> R) -> R {
        self.note_for_indexes(found);
        self.save_before_change(found);
        let was_waiting = self.begin_change(found);
        let table = self.tables[usize::from(found.slot())].as_mut().expect("found in this table");
        let mut entry = table.item_mut(found.position());
        let result = edit(entry.value_mut());
        self.tally.remove_memory(&entry);
        self.tally.add_memory(&mut entry);
        drop(entry);
        self.end_change(found, was_waiting);
        result
    }

    /// See [`Entry::freeze`]. The value stays the same, so a running snapshot need not save it first.
    pub(crate) fn freeze(&mut self, found: Found) -> Entry {
        if self.entry(found).is_shrunk() {
            self.with_residents(found, Entry::make_plain);
            self.enter_candidates(found, false);
        }
        self.entry_to_reform(found).freeze()
    }

    /// Takes an entry out of the sums of compression and of the disk tier. Returns whether it was a
    /// candidate.
    #[inline]
    fn begin_change(&mut self, found: Found) -> bool {
        self.has_sums() && self.leave_sums(found)
    }

    #[inline]
    fn end_change(&mut self, found: Found, was_waiting: bool) {
        if self.has_sums() {
            self.enter_sums(found, was_waiting);
        }
    }

    #[inline]
    fn has_sums(&self) -> bool {
        self.candidates.is_some() || self.residents.is_some()
    }

    #[inline(never)]
    fn leave_sums(&mut self, found: Found) -> bool {
        self.leave_residents(found);
        self.leave_candidates(found)
    }

    #[inline(never)]
    fn enter_sums(&mut self, found: Found, was_waiting: bool) {
        self.enter_candidates(found, was_waiting);
        self.enter_residents(found);
    }

    /// Sets the access clock. A running snapshot may get the new one.
    #[inline]
    pub fn set_access(&mut self, found: Found, clock: u32) {
        self.table_mut(found.slot()).item_mut(found.position()).set_access(clock);
    }

    /// Reserves space for `keys` keys in all. Does nothing if the database has half of them, or has one table
    /// per slot.
    pub fn reserve(&mut self, keys: usize) {
        if self.layout == Layout::Single && self.length < keys / 2 {
            let hasher = self.hasher;
            self.recent = Recent::default();
            self.table_mut(0).spread(keys, &hasher);
        }
    }

    /// Frees the reserved space if the database is still empty.
    pub fn release_unused(&mut self) {
        if self.layout == Layout::Single && self.length == 0 {
            self.tables[0] = None;
        }
    }

    /// Inserts an entry whose key does not exist yet.
    pub fn insert(&mut self, place: HashedKey, mut entry: Entry) -> Found {
        if self.tables.is_empty() {
            self.make_room_for(SLOT_COUNT.into());
        }
        if let Some(residents) = &mut self.residents {
            Residents::admit(&mut entry);
            residents.enter_changed(&mut entry);
        }
        entry.set_saved(self.is_ahead(place));
        self.listings.record_insertion(place, &entry);
        let expiry_ms = entry.expiry_ms();
        let hasher = self.hasher;
        self.recent = Recent::default();
        self.length += 1;
        self.tally.add(&mut entry);
        self.labels.add(&entry);
        self.candidates.iter_mut().for_each(|candidates| candidates.enter(&mut entry, place, false));
        self.indexing.iter_mut().for_each(|indexing| indexing.note_new(&entry));
        self.expiring += usize::from(expiry_ms.is_some());
        if let Some(at) = first_field_expiry_ms(&entry) {
            self.field_expiry.record(place.slot, entry.key(), Some(at), hasher);
        }
        if uses_idempotence(&entry) {
            self.stream_expiry.record(place.slot, entry.key(), Some(0), hasher);
        }
        self.occupied[usize::from(place.slot) / 64] |= 1 << (place.slot % 64);
        let table = self.table_mut(place.slot);
        let position = table.insert(&hasher, place.hash, entry);
        if expiry_ms.is_some() {
            table.set_mark(position, expiry_ms);
        }
        Found::new(place, position)
    }

    /// Replaces an entry by another with the same key. Returns the old entry.
    pub fn replace(&mut self, found: Found, mut entry: Entry) -> Entry {
        if self.residents.is_some() {
            Residents::admit(&mut entry);
        }
        self.note_for_indexes(found);
        self.indexing.iter_mut().for_each(|indexing| indexing.note_new(&entry));
        self.save_before_change(found);
        entry.set_saved(self.is_ahead(found.place()));
        let expiry_ms = entry.expiry_ms();
        self.record_expiry(found, expiry_ms);
        let first_field_ms = first_field_expiry_ms(&entry);
        if first_field_ms.is_some() || is_timed(&self.entry(found)) {
            self.field_expiry.record(found.slot(), entry.key(), first_field_ms, self.hasher);
        }
        if uses_idempotence(&entry) || uses_idempotence(&self.entry(found)) {
            self.stream_expiry.record(found.slot(), entry.key(), Some(0), self.hasher);
        }
        self.tally.add(&mut entry);
        let was_waiting = self.begin_change(found);
        let mut before = self.table_mut(found.slot()).replace(found.position(), entry);
        before.set_marks(false, false);
        self.end_change(found, was_waiting);
        self.tally.remove(&before);
        self.labels.remove(&before);
        self.tables[usize::from(found.slot())]
            .iter()
            .for_each(|table| self.labels.add(&table.item(found.position())));
        self.mark(found, before.expiry_ms().is_some(), expiry_ms);
        before
    }

    /// Removes an entry. With `keep_size` the table does not shrink, because a snapshot shares its pages.
    pub fn remove(&mut self, found: Found, keep_size: bool) -> Entry {
        self.note_for_indexes(found);
        self.save_before_change(found);
        let hasher = self.hasher;
        self.recent = Recent::default();
        let is_walked = self.walk.as_ref().is_some_and(|walk| walk.has_slot(found.slot()));
        let table = self.table_mut(found.slot());
        let mut entry = table.remove(&hasher, found.position(), found.place().hash, keep_size || is_walked);
        let slot = usize::from(found.slot());
        if table.is_empty() {
            if self.layout == Layout::PerSlot && !keep_size {
                self.tables[slot] = None;
            }
            self.occupied[slot / 64] &= !(1 << (slot % 64));
            self.walk.iter_mut().for_each(|walk| walk.finish_slot(found.slot()));
        }
        self.listings.record_removal(found.place(), &entry);
        self.length -= 1;
        self.tally.remove(&entry);
        self.labels.remove(&entry);
        if self.candidates.as_mut().is_some_and(|candidates| candidates.leave(&entry)) {
            entry.set_marks(false, false);
        }
        self.residents.iter_mut().for_each(|residents| residents.leave(&entry));
        self.expiring -= usize::from(entry.expiry_ms().is_some());
        if is_timed(&entry) {
            self.field_expiry.record(found.slot(), entry.key(), None, hasher);
        } else if uses_idempotence(&entry) {
            self.stream_expiry.record(found.slot(), entry.key(), None, hasher);
        }
        entry
    }

    /// Records the earliest field expiry of a hash.
    /// Call it after a field got an expiry, and after the removal of the first fields to expire.
    pub fn record_field_expiries(&mut self, found: Found) {
        let Self { tables, field_expiry, .. } = self;
        let Some(table) = tables.get(usize::from(found.slot())).and_then(Option::as_deref) else {
            return;
        };
        let entry = table.item(found.position());
        let first_expiry_ms = first_field_expiry_ms(&entry);
        field_expiry.record(found.slot(), entry.key(), first_expiry_ms, self.hasher);
    }

    /// Visits up to `limit` keys of hashes and sets that may have expired elements.
    /// Each call continues where the previous call ended. Returns true at the end of a round.
    pub fn find_due_collections(&mut self, now_ms: u64, limit: usize, visit: impl FnMut(&[u8])) -> bool {
        self.field_expiry.find_due(now_ms, limit, visit)
    }

    /// Like [`Database::find_due_collections`], for streams that may have expired records.
    pub fn find_due_streams(&mut self, now_ms: u64, limit: usize, visit: impl FnMut(&[u8])) -> bool {
        self.stream_expiry.find_due(now_ms, limit, visit)
    }

    pub(crate) fn schedule_stream(&mut self, key: &[u8], at_ms: Option<u64>) {
        self.stream_expiry.record(self.hashed(key).slot, key, at_ms, self.hasher);
    }

    /// Sets or removes an expiry, in milliseconds since 1970.
    pub fn set_expiry(&mut self, found: Found, expiry_ms: Option<u64>) {
        self.note_for_indexes(found);
        self.note_same(found);
        self.record_expiry(found, expiry_ms);
        self.save_before_change(found);
        let mut entry = self.entry_to_reform(found);
        let before = entry.expiry_ms().is_some();
        entry.set_expiry_ms(expiry_ms);
        drop(entry);
        self.mark(found, before, expiry_ms);
    }

    /// Protects a key from eviction, or ends that.
    pub(crate) fn set_blessed(&mut self, found: Found, is_blessed: bool) {
        if self.entry(found).is_blessed() != is_blessed {
            self.save_before_change(found);
            self.entry_to_reform(found).set_blessed(is_blessed);
            self.tally.count_blessed(if is_blessed { 1 } else { -1 });
        }
    }

    fn mark(&mut self, found: Found, before: bool, expiry_ms: Option<u64>) {
        self.expiring = self.expiring + usize::from(expiry_ms.is_some()) - usize::from(before);
        if before || expiry_ms.is_some() {
            self.table_mut(found.slot()).set_mark(found.position(), expiry_ms);
        }
    }

    /// Empties the database. Returns the tables, so that the caller can free them on another thread.
    pub fn clear(&mut self) -> Garbage {
        self.release_listings();
        self.recent = Recent::default();
        self.length = 0;
        self.expiring = 0;
        self.tally.clear();
        self.candidates.iter_mut().for_each(|candidates| candidates.clear());
        self.residents.iter_mut().for_each(|residents| residents.clear());
        self.expire_slot = 0;
        self.expire_hash = 0;
        let tables = (0..).zip(std::mem::take(&mut self.tables));
        self.make_room_for(usize::from(self.layout == Layout::Single));
        let tables = tables.filter_map(|(slot, table)| self.unless_needed(slot, table?)).collect();
        let expiries = [&mut self.field_expiry, &mut self.stream_expiry].map(std::mem::take);
        let indexes = self.indexing.as_mut().and_then(|indexing| indexing.clear());
        Garbage::Tables(tables, Lists { expiries, labels: std::mem::take(&mut self.labels), indexes })
    }

    #[cold]
    fn make_room_for(&mut self, table_count: usize) {
        self.occupied = vec![0; table_count.div_ceil(64)];
        self.tables = (0..table_count).map(|_| None).collect();
    }

    pub fn clear_slot(&mut self, slot: u16) -> Garbage {
        let Some(table) = self.tables.get_mut(usize::from(slot)).and_then(Option::take) else {
            return Garbage::Tables(Vec::new(), Default::default());
        };
        self.recent = Recent::default();
        self.record_cleared_slot(slot, &table);
        self.length -= table.len();
        self.expiring -= table.marked_len();
        table.for_each(|entry| {
            self.tally.remove(&entry);
            self.labels.remove(&entry);
            self.candidates.iter_mut().for_each(|candidates| _ = candidates.leave(&entry));
            self.residents.iter_mut().for_each(|residents| residents.leave(&entry));
            self.indexing.iter_mut().for_each(|indexing| indexing.note_old(&entry));
        });
        self.occupied[usize::from(slot) / 64] &= !(1 << (slot % 64));
        let expiries = [self.field_expiry.take_slot(slot), self.stream_expiry.take_slot(slot)];
        Garbage::Tables(
            self.unless_needed(slot, table).into_iter().collect(),
            Lists { expiries, ..Lists::default() },
        )
    }

    /// Returns a removed table, unless the running snapshot takes it.
    fn unless_needed(&mut self, slot: u16, table: Box<Table<Entry>>) -> Option<Box<Table<Entry>>> {
        match &mut self.walk {
            Some(walk) => walk.keep(slot, table),
            None => Some(table),
        }
    }

    pub fn slot_len(&self, slot: u16) -> usize {
        self.table(slot).map_or(0, Table::len)
    }

    pub fn slot_entries(&self, slot: u16, count: usize, mut visit: impl FnMut(&Entry)) {
        let mut left = count;
        if count > 0
            && let Some(table) = self.table(slot)
        {
            table.scan(0, count, false, |entry| {
                if left > 0 {
                    left -= 1;
                    visit(&entry);
                }
            });
        }
    }

    /// Searches the next `segment_budget` segments for expired keys and passes each to `visit`. Ends earlier
    /// after [`DUE_PER_SEARCH`] keys. Returns true at the end of a round. The next call then starts a new
    /// round.
    pub fn find_expired(
        &mut self,
        now_ms: u64,
        segment_budget: usize,
        mut visit: impl FnMut(&Entry),
    ) -> bool {
        /// The maximum number of tables per call, to limit the time for tables without expiring keys.
        const TABLES_PER_CALL: usize = 4096;
        let mut budget = segment_budget;
        let mut found = 0;
        for _ in 0..TABLES_PER_CALL {
            if self.expiring == 0 || budget == 0 || found >= DUE_PER_SEARCH {
                break;
            }
            let Some(slot) = self.next_visible(self.expire_slot) else {
                self.expire_slot = 0;
                self.expire_hash = 0;
                return true;
            };
            if slot != self.expire_slot {
                self.expire_hash = 0;
                self.expire_slot = slot;
            }
            let from = self.expire_hash;
            let table = self.table_mut(slot as u16);
            let mut next = 0;
            if table.marked_len() > 0 {
                let step = budget.min(table.segment_count());
                let deadline = |entry: &Entry| entry.expiry_ms().unwrap_or(NO_DEADLINE);
                next = table.due(from, now_ms, step, deadline, |entry| {
                    found += 1;
                    visit(entry);
                });
                budget -= step.max(1).min(budget);
            }
            self.expire_hash = next;
            if next == 0 {
                self.expire_slot = slot + 1;
            }
        }
        self.expiring == 0
    }

    #[inline]
    fn table(&self, slot: u16) -> Option<&Table<Entry>> {
        self.tables.get(usize::from(slot))?.as_deref()
    }

    #[inline]
    fn table_mut(&mut self, slot: u16) -> &mut Table<Entry> {
        self.tables[usize::from(slot)].get_or_insert_default()
    }
}

#[cfg(test)]
mod tests;
