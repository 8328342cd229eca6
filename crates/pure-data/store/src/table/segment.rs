//! A segment: up to 32 buckets that own one range of hashes.

#![allow(unsafe_code, reason = "segments own the entries their buckets point to")]

use super::bucket::{Bucket, Item, ItemMut, ItemRef, SLOTS};
use super::buckets::Buckets;
use super::owners::Owners;
use super::{CURSOR_BITS, NO_DEADLINE};
use crate::hasher::Hasher;
use crate::mover::Mover;
use crate::sharing::record_left;
use shoal_protocol::size_class;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ptr::NonNull;

/// The possible numbers of buckets in a segment. Multiplied by 64 bytes, they are size classes of the
/// allocator.
const SIZES: [u8; 16] = [1, 2, 3, 4, 5, 6, 7, 8, 10, 12, 14, 16, 20, 24, 28, 32];
const MAX_BUCKETS: usize = SIZES[SIZES.len() - 1] as usize;
/// The number of slots in the largest segment.
pub const MAX_SLOTS: usize = MAX_BUCKETS * SLOTS;
/// A segment of `n` slots is full with `n - n / FREE_SHARE` items.
const FREE_SHARE: usize = 16;
/// The number of hash bits that the tag and the pointer of an item keep.
const FINGERPRINT_BITS: u32 = 24;
/// The kept hash bits come from a window that moves in steps of this many bits.
/// So at least 17 bits remain after the bits that the directory uses.
const WINDOW_STEP: u32 = 8;
/// The distance between the item that is visited and the one that is prefetched.
const VISITED_AHEAD: usize = 16;
/// Two halves merge when together they fill at most this many slots.
const MERGE_BELOW: usize = 14 * SLOTS;

/// One word with all data for a look-up: the address and number of a segment's buckets, and the depth of the
/// segment.
///
/// Buckets are aligned to 64 bytes, and their addresses fit in 48 bits. The lower bits hold the index of the
/// number in [`SIZES`], the upper bits hold the depth. So a look-up goes directly from the directory to the
/// bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortcut(*const u8);

const SIZE_MASK: usize = 0x3f;
const DEPTH_SHIFT: u32 = 48;

// SAFETY: a shortcut belongs to a table and moves with it. Only the table follows it.
unsafe impl Send for Shortcut {}

impl Shortcut {
    #[inline]
    fn depth(self) -> u32 {
        (self.0.addr() >> DEPTH_SHIFT) as u32
    }

    #[inline]
    fn bucket_count(self) -> usize {
        usize::from(SIZES[self.0.addr() & SIZE_MASK & (SIZES.len() - 1)])
    }

    #[inline]
    fn buckets(self) -> *const Bucket {
        self.0.map_addr(|address| address & ((1 << DEPTH_SHIFT) - 1) & !SIZE_MASK).cast()
    }

    /// Finds the item with this key. Returns its bucket and slot.
    ///
    /// # Safety
    /// The segment of this shortcut exists and has not changed its buckets since then.
    /// Its items are of type `T`.
    #[inline]
    pub unsafe fn find<T: Item>(self, hash: u64, key: &[u8]) -> Option<(u8, u8)> {
        let count = self.bucket_count();
        let fingerprint = fingerprint(self.depth(), hash);
        let mut index = home(self.depth(), count, fingerprint);
        for _ in 0..count {
            // SAFETY: `index` is below the number of buckets. The caller guarantees that the buckets exist.
            let bucket = unsafe { &*self.buckets().add(index) };
            // SAFETY: the caller guarantees that the items are of type `T`.
            if let Some(slot) = unsafe { bucket.find::<T>(fingerprint, key) } {
                return Some((index as u8, slot));
            }
            if !bucket.has_overflowed() {
                return None;
            }
            index = if index + 1 == count { 0 } else { index + 1 };
        }
        None
    }

    /// Prefetches the bucket where an item with this hash belongs, and the next one, to which it may have
    /// overflowed.
    #[inline]
    pub fn prefetch_bucket(self, hash: u64) {
        let index = home(self.depth(), self.bucket_count(), fingerprint(self.depth(), hash));
        prefetch(self.buckets().wrapping_add(index).cast());
        prefetch(self.buckets().wrapping_add(index + 1).cast());
    }

    /// Prefetches the item that probably has this hash.
    ///
    /// # Safety
    /// The same as for [`Shortcut::find`].
    #[inline]
    pub unsafe fn prefetch_item(self, hash: u64) {
        let fingerprint = fingerprint(self.depth(), hash);
        let count = self.bucket_count();
        let mut index = home(self.depth(), count, fingerprint);
        for _ in 0..count {
            // SAFETY: `index` is below the number of buckets. The caller guarantees that the buckets exist.
            let bucket = unsafe { &*self.buckets().add(index) };
            match bucket.likely_item(fingerprint) {
                Some(item) => return prefetch_item(item),
                None if bucket.has_overflowed() => index = if index + 1 == count { 0 } else { index + 1 },
                None => return,
            }
        }
    }
}

/// Prefetches the beginning of an item. Most entries have two lines.
#[inline]
pub fn prefetch_item(item: *const u8) {
    prefetch(item);
    prefetch(item.wrapping_add(CACHE_LINE_BYTES));
}

pub const CACHE_LINE_BYTES: usize = 64;

/// Loads a cache line into the processor's cache. Any address is allowed.
#[inline]
pub fn prefetch(address: *const u8) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: prefetching never faults.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(all(target_arch = "aarch64", not(miri)))]
    // SAFETY: prefetching never faults. Stable Rust has no function for this instruction.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags));
    }
    #[cfg(any(miri, not(any(target_arch = "x86_64", target_arch = "aarch64"))))]
    let _ = address;
}

/// The position of the kept bits in a hash, for a segment of this depth.
#[inline]
const fn window(depth: u32) -> u32 {
    depth / WINDOW_STEP * WINDOW_STEP
}

/// The kept bits of a hash in a segment of this depth.
#[inline]
const fn fingerprint(depth: u32, hash: u64) -> u32 {
    ((hash << window(depth)) >> (64 - FINGERPRINT_BITS)) as u32
}

/// The bucket where an item belongs. The kept bits after those of the directory, as a fraction, select it.
#[inline]
const fn home(depth: u32, bucket_count: usize, fingerprint: u32) -> usize {
    let used = depth - window(depth);
    let fraction = (fingerprint << used) & ((1 << FINGERPRINT_BITS) - 1);
    (fraction as usize * bucket_count) >> FINGERPRINT_BITS
}

#[derive(Debug)]
pub struct Segment<T: Item> {
    buckets: Buckets,
    /// The tables that share the buckets. Together they own each item once.
    owners: Owners,
    /// A lower bound of the deadlines of the marked items.
    earliest: u64,
    count: u16,
    marked: u16,
    /// The number of removals since the items were last placed. Removals do not clear overflow bits.
    removed: u16,
    depth: u8,
    /// The upper half of the first hash of the range.
    /// The lower half is zero, because the depth is at most 32.
    start: u32,
    items: PhantomData<T>,
}

// SAFETY: the segment owns its items. So it may move to another thread if the items may.
// Shared items are only read and cloned, which all items that are `Clone` allow on several threads.
unsafe impl<T: Item + Send> Send for Segment<T> {}

impl<T: Item> Segment<T> {
    pub fn new() -> Self {
        Self::with_buckets(0, 0, 1)
    }

    /// An empty segment for the hashes that share the first `depth` bits with `start`.
    /// It has space for `items` items, up to the largest size of a segment.
    pub fn with_room(start: u64, depth: u32, items: usize) -> Self {
        Self::with_buckets(start, depth, size_for(items))
    }

    fn with_buckets(start: u64, depth: u32, count: usize) -> Self {
        let buckets = Buckets::new(count);
        Self {
            buckets,
            owners: Owners::default(),
            earliest: NO_DEADLINE,
            count: 0,
            marked: 0,
            removed: 0,
            depth: depth as u8,
            start: (start >> 32) as u32,
            items: PhantomData,
        }
    }

    /// Returns whether no other table shares the buckets. Only then can the segment change.
    #[inline]
    pub fn reclaim(&mut self) -> bool {
        self.owners.reclaim()
    }

    #[inline]
    fn assert_unshared(&mut self) {
        assert!(self.owners.is_sole(), "a shared segment does not change");
    }

    pub fn depth(&self) -> u32 {
        u32::from(self.depth)
    }

    /// The first hash of the range.
    pub fn start(&self) -> u64 {
        u64::from(self.start) << 32
    }

    pub fn capacity(&self) -> usize {
        self.buckets.len() * SLOTS
    }

    pub fn size_bytes(&self) -> usize {
        size_class(self.buckets.len() * size_of::<Bucket>())
    }

    /// Returns true if the buckets have moved. The shortcut is outdated then.
    pub fn move_buckets(&mut self, mover: &mut Mover<'_>) -> bool {
        self.assert_unshared();
        let is_wanted = mover.wants(self.buckets.as_ptr(), self.size_bytes());
        if is_wanted {
            let mut fresh = Buckets::new(self.buckets.len());
            fresh.swap_with_slice(&mut self.buckets);
            self.buckets = fresh;
        }
        is_wanted
    }

    pub fn earliest(&self) -> u64 {
        self.earliest
    }

    pub fn has_marks(&self) -> bool {
        self.marked > 0
    }

    pub fn is_full(&self) -> bool {
        usize::from(self.count) >= full_at(self.buckets.len())
    }

    /// The first hash after the range that contains `hash`, or `None` at the end of all hashes.
    pub fn end_of(&self, hash: u64) -> Option<u64> {
        if self.depth == 0 {
            return None;
        }
        let width = 1u64 << (64 - self.depth());
        (hash & !(width - 1)).checked_add(width)
    }

    /// The shortcut to this segment. It is valid until the buckets change.
    pub fn shortcut(&self) -> Shortcut {
        let index = SIZES.iter().position(|&size| usize::from(size) == self.buckets.len()).unwrap_or(0);
        let address = self.buckets.raw().cast::<u8>().cast_const();
        assert!(address.addr() >> DEPTH_SHIFT == 0, "an address beyond 48 bits");
        Shortcut(address.map_addr(|address| address | index | (self.depth() as usize) << DEPTH_SHIFT))
    }

    fn window(&self) -> u32 {
        window(self.depth())
    }

    fn fingerprint(&self, hash: u64) -> u32 {
        fingerprint(self.depth(), hash)
    }

    fn home(&self, fingerprint: u32) -> usize {
        home(self.depth(), self.buckets.len(), fingerprint)
    }

    pub fn item(&self, bucket: u8, slot: u8) -> ItemRef<'_, T> {
        self.get(bucket, slot).expect("a position does not outlive a change of its table")
    }

    /// The item at a position, or `None` if the slot is empty.
    #[inline]
    pub fn get(&self, bucket: u8, slot: u8) -> Option<ItemRef<'_, T>> {
        let bucket = self.buckets.get(usize::from(bucket))?;
        // SAFETY: the slot holds a `T`.
        bucket.is_occupied(slot).then(|| unsafe { bucket.item(slot) })
    }

    /// The first item with these kept hash bits that `is_wanted` accepts.
    #[inline]
    pub fn find_by_fingerprint(
        &self,
        fingerprint: u32,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Option<ItemRef<'_, T>> {
        self.locate(fingerprint, is_wanted).and_then(|(bucket, slot)| self.get(bucket, slot))
    }

    /// The bucket and the slot of the first item near a hash that `is_wanted` accepts.
    pub fn find_where(&self, hash: u64, is_wanted: impl Fn(&T) -> bool) -> Option<(u8, u8)> {
        self.locate(self.fingerprint(hash), is_wanted)
    }

    #[inline]
    fn locate(&self, fingerprint: u32, is_wanted: impl Fn(&T) -> bool) -> Option<(u8, u8)> {
        let home = self.home(fingerprint);
        for index in (home..self.buckets.len()).chain(0..home) {
            let bucket = &self.buckets[index];
            // SAFETY: the bucket's items are of type `T`.
            if let Some(slot) = unsafe { bucket.find_where::<T>(fingerprint, &is_wanted) } {
                return Some((index as u8, slot));
            }
            if !bucket.has_overflowed() {
                break;
            }
        }
        None
    }

    pub fn item_mut(&mut self, bucket: u8, slot: u8) -> ItemMut<'_, T> {
        self.assert_unshared();
        let bucket = &mut self.buckets[usize::from(bucket)];
        assert!(bucket.is_occupied(slot), "a position outlived a change of its table");
        // SAFETY: the slot holds a `T`.
        unsafe { bucket.item_mut(slot) }
    }

    /// Inserts an item. The segment must not be full.
    pub fn insert(&mut self, hash: u64, item: T) -> (u8, u8) {
        self.assert_unshared();
        let fingerprint = self.fingerprint(hash);
        self.count += 1;
        let mut index = self.home(fingerprint);
        loop {
            let bucket = &mut self.buckets[index];
            if let Some(slot) = bucket.vacant_slot() {
                bucket.put(slot, fingerprint, item.into_pointer(), false);
                return (index as u8, slot);
            }
            bucket.set_overflowed();
            index = if index + 1 == self.buckets.len() { 0 } else { index + 1 };
        }
    }

    pub fn replace(&mut self, bucket: u8, slot: u8, item: T) -> T {
        self.assert_unshared();
        let bucket = &mut self.buckets[usize::from(bucket)];
        assert!(bucket.is_occupied(slot), "a position outlived a change of its table");
        let before = bucket.swap(slot, item.into_pointer());
        // SAFETY: the slot held a `T`. The bucket does not own it after the swap.
        unsafe { T::from_pointer(before.unwrap_unchecked()) }
    }

    pub fn remove(&mut self, bucket: u8, slot: u8) -> T {
        self.assert_unshared();
        let taken = self.buckets[usize::from(bucket)].take(slot);
        assert!(taken.is_some(), "a position outlived a change of its table");
        self.count -= 1;
        self.removed = self.removed.saturating_add(1);
        // SAFETY: the assertion above has checked `taken`. The bucket does not own the pointer any more.
        let (_, pointer, marked) = unsafe { taken.unwrap_unchecked() };
        self.forget_mark(marked);
        // SAFETY: the slot held a `T`.
        unsafe { T::from_pointer(pointer) }
    }

    fn forget_mark(&mut self, marked: bool) {
        self.marked -= u16::from(marked);
        if self.marked == 0 {
            self.earliest = NO_DEADLINE;
        }
    }

    pub fn is_marked(&self, bucket: u8, slot: u8) -> bool {
        self.buckets[usize::from(bucket)].is_marked(slot)
    }

    /// Marks an item or removes its mark. Returns whether it was marked before.
    pub fn set_mark(&mut self, bucket: u8, slot: u8, deadline: Option<u64>) -> bool {
        self.assert_unshared();
        let place = &mut self.buckets[usize::from(bucket)];
        let was = place.is_marked(slot);
        place.set_mark(slot, deadline.is_some());
        self.marked += u16::from(deadline.is_some());
        self.forget_mark(was);
        if let Some(deadline) = deadline {
            self.earliest = self.earliest.min(deadline);
        }
        was
    }

    /// Grows by one step. Returns false if the segment has its largest size and must be split.
    pub fn grow(&mut self) -> bool {
        let Some(&size) = SIZES.iter().find(|&&size| usize::from(size) > self.buckets.len()) else {
            return false;
        };
        self.resize(usize::from(size));
        true
    }

    /// Grows until `items` items fit, up to the largest size.
    pub fn make_room(&mut self, items: usize) {
        if size_for(items) > self.buckets.len() {
            self.resize(size_for(items));
        }
    }

    /// Shrinks if more than half of the slots are empty. After many removals, places all items again to clear
    /// old overflow bits. Returns true if the buckets have changed.
    pub fn shrink(&mut self) -> bool {
        let capacity = self.capacity();
        if self.buckets.len() > 1 && usize::from(self.count) * 2 < capacity {
            self.resize(size_for(usize::from(self.count) + usize::from(self.count) / 8));
            true
        } else if usize::from(self.removed) > capacity / 4 {
            self.resize(self.buckets.len());
            true
        } else {
            false
        }
    }

    fn resize(&mut self, size: usize) {
        self.assert_unshared();
        self.buckets.iter().for_each(|bucket| prefetch(std::ptr::from_ref(bucket).cast()));
        let mut filling = Filling::new(self.depth(), size);
        each_kept(&self.buckets, |kept| filling.place(kept));
        self.buckets = filling.buckets;
        self.removed = 0;
    }

    /// Moves the upper half of the range into a new segment.
    pub fn split(&mut self, hasher: &Hasher) -> Self {
        self.assert_unshared();
        let half = 1 << (FINGERPRINT_BITS - 1 - (self.depth() - self.window()));
        let mut parts: [Vec<Kept>; 2] = std::array::from_fn(|_| Vec::with_capacity(self.count.into()));
        self.take_all(|kept @ (fingerprint, ..)| parts[usize::from(fingerprint & half != 0)].push(kept));
        let [low, high] = parts;
        let mut upper = Self::with_buckets(self.start() | 1 << (63 - self.depth()), self.depth(), 0);
        upper.earliest = self.earliest;
        self.refill(self.depth() + 1, low, hasher);
        upper.refill(self.depth(), high, hasher);
        upper
    }

    /// Takes back the items of the upper half.
    pub fn absorb(&mut self, mut upper: Self, hasher: &Hasher) {
        self.assert_unshared();
        upper.assert_unshared();
        let mut all = Vec::with_capacity(usize::from(self.count + upper.count));
        self.take_all(|kept| all.push(kept));
        upper.take_all(|kept| all.push(kept));
        self.earliest = self.earliest.min(upper.earliest);
        self.refill(self.depth() - 1, all, hasher);
    }

    /// Whether both halves together are small enough for one segment.
    pub fn should_merge(&self, other: &Self) -> bool {
        usize::from(self.count) + usize::from(other.count) <= MERGE_BELOW
    }

    /// Passes each item to `keep`, which then owns it. The segment has no buckets afterwards.
    fn take_all(&mut self, keep: impl FnMut(Kept)) {
        each_kept(&std::mem::replace(&mut self.buckets, Buckets::new(0)), keep);
    }

    /// Replaces the content by `items`. The old items have already left the segment.
    /// The hash bits of `items` still belong to the old depth.
    fn refill(&mut self, depth: u32, mut items: Vec<Kept>, hasher: &Hasher) {
        let window = self.window();
        self.depth = depth as u8;
        if self.window() != window {
            items.iter().for_each(|(_, pointer, _)| prefetch(pointer.as_ptr()));
            for (fingerprint, pointer, _) in &mut items {
                // SAFETY: the pointer came from a bucket of this segment, so it owns a `T`.
                // `ManuallyDrop` leaves the ownership with `items`.
                let item = unsafe { ManuallyDrop::new(T::from_pointer(*pointer)) };
                *fingerprint = self.fingerprint(hasher.hash(item.key()));
            }
        }
        self.count = items.len() as u16;
        self.marked = items.iter().filter(|(_, _, marked)| *marked).count() as u16;
        self.removed = 0;
        if self.marked == 0 {
            self.earliest = NO_DEADLINE;
        }
        let mut filling = Filling::new(depth, size_for(items.len()));
        items.into_iter().for_each(|kept| filling.place(kept));
        self.buckets = filling.buckets;
    }

    /// Visits `count` items in the order of their hashes, starting at hash `from`. Also visits the next items
    /// if they share the first [`CURSOR_BITS`] hash bits with the last one. Returns the number of visited
    /// items. If the segment has more items, also returns a hash from which to continue.
    pub fn scan(
        &self,
        from: u64,
        count: usize,
        marked_only: bool,
        visit: &mut impl FnMut(ItemRef<'_, T>),
    ) -> (usize, Option<u64>) {
        let first = self.fingerprint(from);
        // The number of hash bits that the kept bits have and a cursor does not have.
        let surplus = (self.window() + FINGERPRINT_BITS).saturating_sub(CURSOR_BITS);
        let mut found: Vec<(u32, u8, u8)> = Vec::with_capacity(usize::from(self.count));
        self.each_slot(|bucket, slot| {
            let fingerprint = self.buckets[usize::from(bucket)].fingerprint(slot);
            if fingerprint >= first && (!marked_only || self.is_marked(bucket, slot)) {
                found.push((fingerprint, bucket, slot));
            }
        });
        found.sort_unstable();
        let end = match found.get(count.saturating_sub(1)) {
            None => found.len(),
            Some(&(last, _, _)) => {
                found.partition_point(|&(fingerprint, _, _)| fingerprint >> surplus <= last >> surplus)
            }
        };
        for (index, &(_, bucket, slot)) in found[..end].iter().enumerate() {
            if let Some(&(_, bucket, slot)) = found[..end].get(index + VISITED_AHEAD) {
                prefetch_item(self.buckets[usize::from(bucket)].address(slot));
            }
            visit(self.item(bucket, slot));
        }
        let next = found.get(end).zip(found[..end].last()).map(|(&(next, _, _), &(last, _, _))| {
            // The bits after the first difference are not necessary to separate the two items.
            let unnecessary = (next ^ last).ilog2();
            let separating = next >> unnecessary << unnecessary;
            // The bits before the window are those of `from`, which is in this segment.
            let window = self.window();
            let before = if window == 0 { 0 } else { from & !(u64::MAX >> window) };
            before | u64::from(separating) << (64 - FINGERPRINT_BITS - window)
        });
        (end, next)
    }

    /// Visits all items in any order, without reading them.
    pub fn for_each<'a>(&'a self, visit: &mut impl FnMut(ItemRef<'a, T>)) {
        self.each_slot(|bucket, slot| visit(self.item(bucket, slot)));
    }

    /// Visits each marked item whose deadline has passed.
    /// Computes the lower bound of the deadlines again from all marked items.
    pub fn visit_due(&mut self, now: u64, deadline_of: &impl Fn(&T) -> u64, visit: &mut impl FnMut(&T)) {
        let mut earliest = NO_DEADLINE;
        self.each_slot(|bucket, slot| {
            if self.is_marked(bucket, slot) {
                let item = self.item(bucket, slot);
                let deadline = deadline_of(&item);
                if deadline <= now {
                    visit(&item);
                }
                earliest = earliest.min(deadline);
            }
        });
        self.earliest = earliest;
    }

    /// A random item, found through a random slot.
    /// `None` if the slot is empty or does not have the required mark.
    pub fn random(&self, marked_only: bool, random: u64) -> Option<(u8, u8)> {
        let wanted = if marked_only { self.marked } else { self.count };
        if wanted == 0 {
            return None;
        }
        if self.capacity() <= usize::from(wanted) * 2 {
            let at = (random % self.capacity() as u64) as usize;
            let bucket = (at / SLOTS) as u8;
            let slot = (at % SLOTS) as u8;
            let fits = self.buckets[usize::from(bucket)].is_occupied(slot)
                && (!marked_only || self.is_marked(bucket, slot));
            return fits.then_some((bucket, slot));
        }
        self.nth(marked_only, (random % u64::from(wanted)) as usize)
    }

    /// The item in slot `at` of the segment. `None` if the slot is empty or does not exist.
    pub fn slot_item(&self, at: usize) -> Option<ItemRef<'_, T>> {
        let bucket = self.buckets.get(at / SLOTS)?;
        let slot = (at % SLOTS) as u8;
        // SAFETY: the slot holds a `T`.
        bucket.is_occupied(slot).then(|| unsafe { bucket.item(slot) })
    }

    pub fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }

    /// All items, bucket by bucket.
    pub fn iter(&self) -> impl Iterator<Item = ItemRef<'_, T>> {
        (0..self.capacity()).filter_map(|at| self.slot_item(at))
    }

    pub fn first(&self, marked_only: bool) -> Option<(u8, u8)> {
        self.nth(marked_only, 0)
    }

    fn nth(&self, marked_only: bool, index: usize) -> Option<(u8, u8)> {
        let mut left = index;
        let mut found = None;
        self.each_slot(|bucket, slot| {
            if found.is_none() && (!marked_only || self.is_marked(bucket, slot)) {
                if left == 0 {
                    found = Some((bucket, slot));
                }
                left = left.saturating_sub(1);
            }
        });
        found
    }

    /// Passes the address of each item to `visit`.
    pub fn each_address(&self, mut visit: impl FnMut(*const u8)) {
        self.each_slot(|bucket, slot| visit(self.buckets[usize::from(bucket)].address(slot)));
    }

    fn each_slot(&self, mut visit: impl FnMut(u8, u8)) {
        for (index, bucket) in self.buckets.iter().enumerate() {
            for slot in (0..SLOTS as u8).filter(|&slot| bucket.is_occupied(slot)) {
                visit(index as u8, slot);
            }
        }
    }
}

impl<T: Item + Clone> Segment<T> {
    /// A segment that shares the buckets.
    pub fn shared(&self) -> Self {
        // SAFETY: each change asserts that the segment is the only owner, and only the last owner drops the
        // buckets.
        Self { buckets: unsafe { self.buckets.alias() }, owners: self.owners.add(), ..*self }
    }

    /// A segment with its own buckets and clones of the items.
    /// `moved` receives the items whose clones have other addresses.
    pub fn copied(&self, mut moved: impl FnMut(&T, &T)) -> Self {
        self.each_address(prefetch);
        let mut buckets = Buckets::of(self.buckets.iter().cloned().collect());
        self.each_slot(|bucket, slot| {
            let item = self.item(bucket, slot);
            let bucket = &mut buckets[usize::from(bucket)];
            let pointer = T::clone(&item).into_pointer();
            if bucket.swap(slot, pointer) != Some(pointer) {
                // SAFETY: the slot holds the clone.
                moved(&item, unsafe { bucket.item::<T>(slot) }.get());
            }
        });
        Self { buckets, owners: Owners::default(), ..*self }
    }
}

impl<T: Item> Drop for Segment<T> {
    fn drop(&mut self) {
        let size_bytes = self.size_bytes();
        if !self.owners.leave() {
            std::mem::forget(std::mem::replace(&mut self.buckets, Buckets::new(0)));
            return record_left(size_bytes);
        }
        // Each item reads its size before it is freed.
        self.each_address(prefetch);
        self.take_all(|(_, pointer, _)| {
            // SAFETY: the bucket held a `T` and does not own it any more.
            drop(unsafe { T::from_pointer(pointer) });
        });
    }
}

/// An item outside its bucket: hash bits, pointer and mark.
type Kept = (u32, NonNull<u8>, bool);

/// New buckets that get all items of a segment. A growing table moves each item about six times, so the
/// free slots are counted and not searched.
struct Filling {
    buckets: Buckets,
    depth: u32,
    used_slots: [u8; MAX_BUCKETS],
}

impl Filling {
    fn new(depth: u32, size: usize) -> Self {
        Self { buckets: Buckets::new(size), depth, used_slots: [0; MAX_BUCKETS] }
    }

    /// The buckets must have a free slot.
    #[inline(always)]
    fn place(&mut self, (fingerprint, pointer, marked): Kept) {
        let buckets = &mut *self.buckets;
        let mut index = home(self.depth, buckets.len(), fingerprint);
        while usize::from(self.used_slots[index]) >= SLOTS {
            buckets[index].set_overflowed();
            index = if index + 1 == buckets.len() { 0 } else { index + 1 };
        }
        let slot = self.used_slots[index];
        self.used_slots[index] = slot + 1;
        buckets[index].put(slot, fingerprint, pointer, marked);
    }
}

#[inline(always)]
fn each_kept(buckets: &[Bucket], mut visit: impl FnMut(Kept)) {
    for bucket in buckets {
        for slot in 0..SLOTS as u8 {
            if let Some(kept) = bucket.content(slot) {
                visit(kept);
            }
        }
    }
}

/// The number of items at which a segment of this many buckets is full.
const fn full_at(buckets: usize) -> usize {
    let slots = buckets * SLOTS;
    slots - slots / FREE_SHARE
}

/// The smallest size that holds this many items without being more than full.
fn size_for(items: usize) -> usize {
    let size = SIZES.iter().copied().map(usize::from).find(|&size| full_at(size) >= items);
    // No segment has more items than the largest size allows.
    // A split does not add items, and a merge joins only small halves.
    size.unwrap_or(MAX_BUCKETS)
}
