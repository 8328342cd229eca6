//! The hash table for keys, members and fields. Its segments grow in small steps and split one at a time.
//!
//! ```text
//!  hash:  ┌─ directory ─┬─ place in the segment ─┬─ …
//!         └─ top depth ─┴─ bits, as a fraction ──┴─ …        64 bits
//!
//!  directory ──▶ segment ──▶ bucket 0 … bucket n-1           1 ≤ n ≤ 32, each one cache line
//!
//!  bucket: ┌ 7 tags of 8 bits ┬ marks ┬ 7 pointers of 48 bits + 16 bits of hash ┐   64 bytes
//! ```
//!
//! - A segment owns a range of hashes. The hash of an item, as a fraction of that range, gives the position
//!   in the segment. A segment grows from one bucket to 32 buckets and then splits into two halves. From four
//!   buckets on, each step adds at most a quarter. So a growing table with larger segments is at least 75 %
//!   full. No operation moves more pointers than one segment has, and memory usage has no jumps.
//! - The tag and the pointer together keep 24 bits of the hash of an item. These bits find the item.
//!   When a segment grows or splits, they usually give the new position without a read of the item.
//! - Cursors of [`Table::scan`] are the first [`CURSOR_BITS`] bits of a hash, in reverse order. They stay
//!   valid across growth, splits and merges. A scan visits items that share these bits in one call, so every
//!   call advances and no item is skipped. A call can end at any hash between two items. It chooses the one
//!   with the fewest bits, so cursors of small tables are small numbers.
//! - The mark of an item is a bit for the owner of the table. Databases mark keys that expire.
//!   Each segment counts its marked items and keeps a lower bound of their deadlines.
//! - Clones share their segments (`clones`). A change of a shared segment panics.
//!
//! The design builds on extendible hashing (Fagin et al., 1979) and linear probing with buckets. The `unsafe`
//! code is in `bucket` (items behind tagged pointers) and `segment` (which knows their type). This module
//! only calls it.

#![allow(unsafe_code, reason = "a hint to the processor to fetch a bucket early")]

mod bucket;
mod buckets;
mod chunks;
mod clones;
mod directory;
mod owners;
mod sample;
mod segment;
mod statistics;
mod steps;
mod unordered;
mod visit;

pub use bucket::{Item, ItemMut, ItemRef};
pub use sample::{Hand, Spot};
pub use segment::{CACHE_LINE_BYTES, prefetch, prefetch_item};
pub use statistics::Statistics;
pub use unordered::scan_unordered;

use crate::hasher::{Hasher, share_below, spread};
use crate::mover::Mover;
use bucket::SLOTS;
use chunks::Chunks;
use directory::Directory;
use segment::{MAX_SLOTS, Segment, Shortcut};
use shoal_protocol::size_class;
use std::num::NonZeroU64;

pub const NO_DEADLINE: u64 = u64::MAX;

/// A search for due items ends with the segment in which it has found this many.
pub const DUE_PER_SEARCH: usize = 256;

/// The maximum number of hash bits that the directory uses. No machine has the memory for 2^32 segments.
const MAX_DEPTH: u32 = 32;

/// The maximum average number of items per segment when space is reserved.
/// The densest segments get half as many again.
const RESERVED_ITEMS_MAX: usize = MAX_SLOTS * 9 / 16;

/// The maximum number of keys to prefetch at once.
const PREFETCHED_MAX: usize = 16;

/// The minimum number of items for prefetching. The processor's cache holds smaller tables.
pub const PREFETCH_MIN_ITEMS: usize = 4096;

/// The maximum number of hash bits in a cursor. Some clients parse cursors as floating point numbers and
/// print them again. So cursors have at most 15 digits, together with the 14 bits for the slot of a key.
pub const CURSOR_BITS: u32 = 35;

/// The bits of a hash that a cursor can hold.
const CURSOR_MASK: u64 = !(u64::MAX >> CURSOR_BITS);

// A segment begins at a cursor. So items that share the bits of a cursor are in one segment.
const _: () = assert!(MAX_DEPTH <= CURSOR_BITS);

/// The position of an item. It is valid until the table changes.
///
/// It is one word, even in an `Option`, so that functions return it in a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position(NonZeroU64);

impl Position {
    #[inline]
    fn new(segment: u32, bucket: u8, slot: u8) -> Self {
        Self(NonZeroU64::MIN | u64::from(segment) << 32 | u64::from(bucket) << 24 | u64::from(slot) << 16)
    }

    #[inline]
    fn segment(self) -> usize {
        (self.0.get() >> 32) as usize
    }

    #[inline]
    fn bucket(self) -> u8 {
        (self.0.get() >> 24) as u8
    }

    #[inline]
    fn slot(self) -> u8 {
        (self.0.get() >> 16) as u8
    }

    /// The same position with a number of 15 bits for the owner of the table.
    /// The position must not have one yet.
    #[inline]
    pub(crate) fn with_label(self, label: u16) -> Self {
        Self(self.0 | u64::from(label << 1))
    }

    #[inline]
    pub(crate) fn label(self) -> u16 {
        self.0.get() as u16 >> 1
    }
}

/// A hash table of items that contain their keys.
#[derive(Debug)]
pub struct Table<T: Item> {
    directory: Directory,
    segments: Chunks<Segment<T>>,
    length: usize,
    marked: usize,
}

impl<T: Item> Default for Table<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Item> Table<T> {
    /// An empty table. It allocates with the first item.
    pub const fn new() -> Self {
        Self { directory: Directory::new(), segments: Chunks::new(), length: 0, marked: 0 }
    }

    /// An empty table with room for `items` items. See [`Table::reserve`].
    pub fn with_capacity(items: usize) -> Self {
        let mut table = Self::new();
        table.reserve(items);
        table
    }

    pub fn len(&self) -> usize {
        self.length
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub fn marked_len(&self) -> usize {
        self.marked
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The number of items that fit without growing.
    pub fn capacity(&self) -> usize {
        self.segments.iter().map(Segment::capacity).sum()
    }

    /// Bytes held by the table itself, without its items.
    pub fn size_bytes(&self) -> usize {
        self.directory.size_bytes()
            + size_class(self.segments.capacity() * size_of::<Segment<T>>())
            + self.segments.iter().map(Segment::size_bytes).sum::<usize>()
    }

    #[inline]
    pub fn find(&self, hash: u64, key: &[u8]) -> Option<Position> {
        let shortcut = self.directory.shortcut(hash)?;
        // SAFETY: after every change of a segment's buckets, the table calls `enter` before any other
        // operation. All items are of type `T`.
        let (bucket, slot) = unsafe { shortcut.find::<T>(hash, key) }?;
        Some(Position::new(self.directory.place(hash)?, bucket, slot))
    }

    /// Finds an item without its key. Only the upper 50 bits of `hash` matter.
    pub fn find_where(&self, hash: u64, is_wanted: impl Fn(&T) -> bool) -> Option<Position> {
        let place = self.directory.place(hash)?;
        let (bucket, slot) = self.segments[place as usize].find_where(hash, is_wanted)?;
        Some(Position::new(place, bucket, slot))
    }

    /// Prefetches the table's own fields.
    #[inline]
    pub fn prefetch_itself(&self) {
        let address = std::ptr::from_ref(self).cast::<u8>();
        for offset in (0..size_of::<Self>()).step_by(segment::CACHE_LINE_BYTES) {
            prefetch(address.wrapping_add(offset));
        }
    }

    /// Prefetches the memory that [`Table::find`] reads first.
    /// Call [`Table::prefetch_bucket`] a moment later.
    #[inline]
    pub fn prefetch_directory(&self, hash: u64) {
        self.directory.prefetch(hash);
    }

    /// Prefetches the bucket of a hash, and what [`Table::item`] reads first.
    /// Call [`Table::prefetch_item`] a moment later for the rest.
    #[inline]
    pub fn prefetch_bucket(&self, hash: u64) {
        if let (Some(shortcut), Some(place)) = (self.directory.shortcut(hash), self.directory.place(hash)) {
            shortcut.prefetch_bucket(hash);
            if let Some(segment) = self.segments.get(place as usize) {
                // The fields of a segment can lie in two cache lines.
                let start = std::ptr::from_ref(segment).cast::<u8>();
                prefetch(start);
                prefetch(start.wrapping_add(size_of::<Segment<T>>() - 1));
            }
        }
    }

    /// Prefetches the item that [`Table::find`] will probably return.
    #[inline]
    pub fn prefetch_item(&self, hash: u64) {
        if let Some(shortcut) = self.directory.shortcut(hash) {
            // SAFETY: the same as in `find`.
            unsafe { shortcut.prefetch_item(hash) };
        }
    }

    /// Prefetches the items with these hashes, after [`Table::prefetch_directory`].
    /// Each step reads what the last one has prefetched.
    #[inline]
    pub fn prefetch_hashes(&self, hashes: impl Iterator<Item = u64> + Clone) {
        hashes.clone().for_each(|hash| self.prefetch_bucket(hash));
        hashes.for_each(|hash| self.prefetch_item(hash));
    }

    /// Prefetches the memory for look-ups of these keys, for at most `PREFETCHED_MAX` keys.
    /// Does nothing for a small table, because the processor's cache already holds it.
    pub fn prefetch_keys<'k>(&self, hasher: &Hasher, keys: impl Iterator<Item = &'k [u8]>) {
        if self.length < PREFETCH_MIN_ITEMS {
            return;
        }
        let mut hashes = [0; PREFETCHED_MAX];
        let mut count = 0;
        for (hash, key) in hashes.iter_mut().zip(keys) {
            *hash = hasher.hash(key);
            self.prefetch_bucket(*hash);
            count += 1;
        }
        hashes[..count].iter().for_each(|&hash| self.prefetch_item(hash));
    }

    #[inline]
    pub fn item(&self, position: Position) -> ItemRef<'_, T> {
        self.segments[position.segment()].item(position.bucket(), position.slot())
    }

    /// Whether the item at `position` has this key. False if the position is empty.
    #[inline]
    pub fn holds(&self, position: Position, key: &[u8]) -> bool {
        let segment = self.segments.get(position.segment());
        let item = segment.and_then(|segment| segment.get(position.bucket(), position.slot()));
        item.is_some_and(|item| item.key() == key)
    }

    /// The item at `position`, to be changed. Do not change its key.
    #[inline]
    pub fn item_mut(&mut self, position: Position) -> ItemMut<'_, T> {
        self.segments[position.segment()].item_mut(position.bucket(), position.slot())
    }

    /// Inserts an item whose key is not in the table.
    pub fn insert(&mut self, hasher: &Hasher, hash: u64, item: T) -> Position {
        if self.directory.is_empty() {
            self.segments.push(Segment::new());
            self.directory = Directory::of(0, self.entries());
        }
        loop {
            let index = self.directory.place(hash).unwrap_or(0);
            if self.segments[index as usize].is_full() {
                let segment = &mut self.segments[index as usize];
                let has_grown = segment.grow();
                let is_deepest = segment.depth() == self.directory.depth();
                self.directory.prepare(is_deepest && segment.capacity() == MAX_SLOTS);
                if !has_grown {
                    self.split(index, hasher);
                    continue;
                }
                self.refresh(hash);
            }
            let segment = &mut self.segments[index as usize];
            let (bucket, slot) = segment.insert(hash, item);
            self.length += 1;
            return Position::new(index, bucket, slot);
        }
    }

    /// Reserves space for `items` items in an empty table, so that most segments need not grow or split
    /// during the insertions. Does nothing if the table has items.
    pub fn reserve(&mut self, items: usize) {
        if !self.is_empty() || items <= MAX_SLOTS {
            return;
        }
        let (depth, ranges) = reserved_ranges(items);
        self.segments = ranges.map(|(start, room)| Segment::with_room(start, depth, room)).collect();
        self.directory = Directory::of(depth, self.entries());
    }

    /// Like [`Table::reserve`], but also for a table that has some of the items.
    pub fn spread(&mut self, items: usize, hasher: &Hasher) {
        if self.is_empty() || items <= MAX_SLOTS {
            return self.reserve(items);
        }
        let (depth, ranges) = reserved_ranges(items);
        for (start, room) in ranges {
            while let Some(index) = self.directory.place(start) {
                if self.segments[index as usize].depth() >= depth {
                    self.segments[index as usize].make_room(room);
                    self.enter(index);
                    break;
                }
                self.split(index, hasher);
            }
        }
    }

    /// Replaces an item by another with the same key. Keeps the mark and returns the old item.
    pub fn replace(&mut self, position: Position, item: T) -> T {
        self.segments[position.segment()].replace(position.bucket(), position.slot(), item)
    }

    /// Removes and returns an item. The table may shrink unless `keep_size` is set.
    pub fn remove(&mut self, hasher: &Hasher, position: Position, hash: u64, keep_size: bool) -> T {
        let segment = &mut self.segments[position.segment()];
        self.marked -= usize::from(segment.is_marked(position.bucket(), position.slot()));
        let item = segment.remove(position.bucket(), position.slot());
        self.length -= 1;
        if !keep_size {
            if segment.shrink() {
                self.refresh(hash);
            }
            self.merge(hash, hasher);
        }
        item
    }

    /// Marks an item with a deadline, or removes the mark. [`Table::earliest`] uses the deadline.
    pub fn set_mark(&mut self, position: Position, deadline: Option<u64>) {
        let segment = &mut self.segments[position.segment()];
        let was = segment.set_mark(position.bucket(), position.slot(), deadline);
        self.marked = self.marked + usize::from(deadline.is_some()) - usize::from(was);
    }

    /// Visits `count` items from `cursor` on, in the order of their hashes. Also visits the next items if
    /// they share the first [`CURSOR_BITS`] hash bits with the last one. With `marked_only`, only marked
    /// items count. Returns the cursor for the next call, or 0 at the end. Cursors are below
    /// `1 << CURSOR_BITS`. The upper bits of a larger number are ignored.
    ///
    /// The number of bits in a cursor grows with the logarithm of the table's size.
    pub fn scan(
        &self,
        cursor: u64,
        count: usize,
        marked_only: bool,
        mut visit: impl FnMut(ItemRef<'_, T>),
    ) -> u64 {
        let mut left = count.max(1);
        let mut from = cursor.reverse_bits() & CURSOR_MASK;
        loop {
            let Some(index) = self.directory.place(from) else { return 0 };
            let segment = &self.segments[index as usize];
            let (visited, next) = segment.scan(from, left, marked_only, &mut visit);
            left = left.saturating_sub(visited);
            match next.or_else(|| segment.end_of(from)) {
                None => return 0,
                Some(next) => from = next,
            }
            if left == 0 {
                return from.reverse_bits();
            }
        }
    }

    /// Searches whole segments from hash `from` on, and passes each marked item whose deadline has passed to
    /// `visit`. Stops after `segment_budget` segments, or earlier after [`DUE_PER_SEARCH`] items. Returns the
    /// hash at which the next call starts, or 0 at the end.
    ///
    /// A segment without due items costs one comparison.
    pub fn due(
        &mut self,
        mut from: u64,
        now: u64,
        segment_budget: usize,
        deadline_of: impl Fn(&T) -> u64,
        mut visit: impl FnMut(&T),
    ) -> u64 {
        let mut found = 0;
        for _ in 0..segment_budget.max(1) {
            let Some(index) = self.directory.place(from) else { return 0 };
            let segment = &mut self.segments[index as usize];
            if segment.earliest() <= now {
                segment.visit_due(now, &deadline_of, &mut |item: &T| {
                    found += 1;
                    visit(item);
                });
            }
            match segment.end_of(from) {
                None => return 0,
                Some(next) => from = next,
            }
            if found >= DUE_PER_SEARCH {
                break;
            }
        }
        from
    }

    /// A lower bound of the deadlines of the marked items in the segment that holds `hash`.
    pub fn earliest(&self, hash: u64) -> u64 {
        self.directory.place(hash).map_or(NO_DEADLINE, |index| self.segments[index as usize].earliest())
    }

    /// A random item. All items have the same probability, and marked ones approximately the same. `random`
    /// returns 64 random bits. With `marked_only`, only marked items are candidates. Returns `None` if the
    /// table has no candidates.
    pub fn random(&self, marked_only: bool, mut random: impl FnMut() -> u64) -> Option<ItemRef<'_, T>> {
        /// The number of random attempts. After that, the search continues in order from a random position.
        /// This happens if the table is mostly empty or mostly unmarked.
        const TRIES: usize = 64;
        if self.length == 0 || (marked_only && self.marked == 0) {
            return None;
        }
        for _ in 0..if marked_only { 0 } else { TRIES } {
            // Every possible slot has the same probability, and so has every item.
            let segment = &self.segments[(random() % self.segments.len() as u64) as usize];
            let slots = if self.segments.len() == 1 { segment.capacity() } else { MAX_SLOTS };
            if let Some(item) = segment.slot_item((random() % slots as u64) as usize) {
                return Some(item);
            }
        }
        for _ in 0..TRIES {
            // The random number is spread like the hashes.
            // So segments are chosen in proportion to their items.
            let index = self.directory.place(spread(random()))?;
            if let Some((bucket, slot)) = self.segments[index as usize].random(marked_only, random()) {
                return Some(self.segments[index as usize].item(bucket, slot));
            }
        }
        for start in [random(), 0] {
            let mut found = None;
            let mut from = start;
            while let Some(index) = self.directory.place(from) {
                let segment = &self.segments[index as usize];
                if let Some((bucket, slot)) = segment.first(marked_only) {
                    found = Some(segment.item(bucket, slot));
                    break;
                }
                match segment.end_of(from) {
                    None => break,
                    Some(next) => from = next,
                }
            }
            if found.is_some() {
                return found;
            }
        }
        None
    }

    /// All items, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = ItemRef<'_, T>> {
        self.segments.iter().flat_map(Segment::iter)
    }

    /// Visits all items in the order of their hashes.
    pub fn for_each(&self, mut visit: impl FnMut(ItemRef<'_, T>)) {
        let mut from = 0;
        while let Some(index) = self.directory.place(from) {
            let segment = &self.segments[index as usize];
            segment.scan(from, usize::MAX, false, &mut visit);
            match segment.end_of(from) {
                None => return,
                Some(next) => from = next,
            }
        }
    }

    /// Visits all items in any order, without reading them.
    pub fn for_each_unsorted<'a>(&'a self, mut visit: impl FnMut(ItemRef<'a, T>)) {
        self.segments.iter().for_each(|segment| segment.for_each(&mut visit));
    }

    /// Prefetches all items of the segment that owns `hash`.
    pub fn prefetch_segment(&self, hash: u64) {
        let Some(index) = self.directory.place(hash) else { return };
        self.segments[index as usize].each_address(prefetch_item);
    }

    /// Visits the items of the segment that owns `hash`, to be changed.
    /// Returns false as soon as `visit` does.
    pub fn visit_segment(&mut self, hash: u64, mut visit: impl FnMut(&mut T) -> bool) -> bool {
        let Some(index) = self.directory.place(hash) else { return true };
        let segment = &mut self.segments[index as usize];
        for bucket in 0..segment.buckets().len() as u8 {
            for slot in 0..SLOTS as u8 {
                if segment.get(bucket, slot).is_some() && !visit(&mut segment.item_mut(bucket, slot)) {
                    return false;
                }
            }
        }
        true
    }

    /// Moves the segment that owns `hash`, and passes its items to `visit`, unless it is shared.
    /// Returns the first hash of the next segment.
    pub(crate) fn move_segment(
        &mut self,
        hash: u64,
        mover: &mut Mover<'_>,
        mut visit: impl FnMut(&mut T, &mut Mover<'_>),
    ) -> Option<u64> {
        self.prefetch_segment(hash);
        if hash == 0 {
            self.directory.move_blocks(mover);
            self.segments.move_first(mover);
        }
        let place = self.directory.place(hash)?;
        if !self.segments[place as usize].reclaim() {
            return self.segment_end(hash);
        }
        if self.segments[place as usize].move_buckets(mover) {
            self.enter(place);
        }
        self.visit_segment(hash, |item| {
            visit(item, mover);
            true
        });
        self.segment_end(hash)
    }

    /// The first hash of the segment after the one that owns `hash`.
    pub fn segment_end(&self, hash: u64) -> Option<u64> {
        self.segments[self.directory.place(hash)? as usize].end_of(hash)
    }

    /// The place and shortcut of each segment.
    fn entries(&self) -> impl Iterator<Item = (u32, Shortcut)> {
        (0..).zip(self.segments.iter().map(Segment::shortcut))
    }

    /// Splits a segment into two halves of its range.
    fn split(&mut self, index: u32, hasher: &Hasher) {
        let depth = self.segments[index as usize].depth();
        assert!(depth < MAX_DEPTH, "items of equal hash fill a segment");
        if depth == self.directory.depth() {
            self.directory.double();
        }
        let upper = self.segments[index as usize].split(hasher);
        let place = self.segments.len() as u32;
        self.segments.push(upper);
        self.enter(index);
        self.enter(place);
    }

    /// Merges the segment that owns `hash` with its other half, if both are small.
    fn merge(&mut self, hash: u64, hasher: &Hasher) {
        let Some(index) = self.directory.place(hash) else { return };
        let depth = self.segments[index as usize].depth();
        if depth == 0 {
            return;
        }
        let other_hash = hash ^ (1 << (64 - depth));
        let Some(other) = self.directory.place(other_hash) else { return };
        let ours = &self.segments[index as usize];
        let theirs = &self.segments[other as usize];
        if theirs.depth() != depth || !ours.should_merge(theirs) {
            return;
        }
        if !self.segments[other as usize].reclaim() {
            return;
        }
        let (mut low, high) = if hash < other_hash { (index, other) } else { (other, index) };
        let upper = self.segments.swap_remove(high as usize);
        let last = self.segments.len() as u32;
        if low == last {
            low = high;
        } else if high != last {
            self.enter(high);
        }
        self.segments[low as usize].absorb(upper, hasher);
        self.enter(low);
        self.directory.fit(self.segments.len());
    }

    /// Updates the directory for the segment at `place`.
    fn enter(&mut self, place: u32) {
        let segment = &self.segments[place as usize];
        self.directory.set(segment.start(), segment.depth(), place, segment.shortcut());
    }

    /// Updates the directory after a change of the buckets in the segment that owns `hash`.
    fn refresh(&mut self, hash: u64) {
        if let Some(place) = self.directory.place(hash) {
            self.enter(place);
        }
    }
}

/// The depth of a table for more than [`MAX_SLOTS`] items.
/// Also the first hash of each segment, and the items that it must fit.
fn reserved_ranges(items: usize) -> (u32, impl Iterator<Item = (u64, usize)>) {
    let depth = items.div_ceil(RESERVED_ITEMS_MAX).next_power_of_two().trailing_zeros().min(MAX_DEPTH);
    let below = move |place: u64| share_below(place as f64 / (1_u64 << depth) as f64) * items as f64;
    let range = move |place: u64| {
        // Reserve the average plus one standard deviation.
        // About one segment in six gets more items and grows as usual.
        let mean = (below(place + 1) - below(place)) as usize;
        (place << (64 - depth), mean + mean.isqrt())
    };
    (depth, (0..1 << depth).map(range))
}

#[cfg(test)]
mod tests;
