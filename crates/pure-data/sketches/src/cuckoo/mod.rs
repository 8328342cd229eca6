//! A cuckoo filter (Fan and others, 2014) with fingerprints of one byte, in layers.
//!
//! An item has two buckets in each layer. The number of buckets is a power of two, and no layer is smaller
//! than an older one. So a fingerprint and its bucket give its other bucket, and its buckets in older layers.
//!
//! A large filter shrinks in steps, while its items would fill at most half of its older layers. New items
//! then avoid the newest layer, and each deletion clears some of its slots. The stored number of deletions
//! chooses these slots, so replicas and a restart take the same steps.

mod stored;
#[cfg(test)]
mod tests;

pub(crate) use stored::TYPE;

use crate::filter::{Filter, Room};
use crate::hash::murmur64;
use crate::pages::{Pages, table_bytes};
use shoal_protocol::ErrorReply;
use std::ops::Range;

const LAYERS_MAX: usize = u16::MAX as usize;
/// A deletion compacts a filter up to this size at once, as in Redis.
const SMALL_MAX_BYTES: u64 = 1 << 20;
/// The slots that one deletion clears in a larger filter.
const STEP_SLOTS: usize = 256;
/// The most fingerprints that move in an older layer, to make room for one while the filter shrinks.
const SHRINKING_ITERATIONS: usize = 20;
/// The fingerprint in a free slot.
const FREE: u8 = 0;

const FULL: ErrorReply = ErrorReply::new("Filter is full");
const TOO_MANY_LAYERS: ErrorReply = ErrorReply::new("Maximum expansions reached");

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// The buckets of the first layer.
    pub buckets: u64,
    pub bucket_size: u8,
    /// The most fingerprints that one insertion moves.
    pub iterations_max: u16,
    /// A power of two. With 0, the filter does not grow.
    pub expansion: u16,
}

#[derive(Clone, Debug)]
pub(crate) struct Cuckoo {
    /// Never empty.
    layers: Vec<Layer>,
    settings: Settings,
    items: u64,
    /// The deletions since the last compaction.
    deletions: u64,
}

#[derive(Clone, Debug)]
struct Layer {
    buckets: u64,
    bucket_size: usize,
    slots: Pages,
    used_slots: usize,
}

/// A fingerprint with one of its buckets. Each layer uses as many low bits of `bucket` as it needs.
#[derive(Clone, Copy)]
struct Mark {
    fingerprint: u8,
    bucket: u64,
}

impl Settings {
    /// The buckets of a layer, if the filter can have this layer.
    fn buckets_of(self, layer: usize) -> Option<u64> {
        if layer >= LAYERS_MAX {
            return None;
        }
        let factor = u64::from(self.expansion).checked_pow(layer as u32)?;
        let buckets = self.buckets.checked_mul(factor).filter(|buckets| buckets.is_power_of_two())?;
        table_bytes(buckets, self.bucket_size.into(), 1).map(|_| buckets)
    }
}

impl Cuckoo {
    pub fn new(settings: Settings, room: Room<'_>) -> Result<Self, ErrorReply> {
        let mut filter = Self { layers: Vec::new(), settings, items: 0, deletions: 0 };
        filter.grow(room)?;
        Ok(filter)
    }

    pub fn settings(&self) -> Settings {
        self.settings
    }

    pub fn layer_count(&self) -> usize {
        self.layers.len()
    }

    pub fn items(&self) -> u64 {
        self.items
    }

    pub fn deletions(&self) -> u64 {
        self.deletions
    }

    /// Adds one more copy of an item. With an error, the filter is unchanged.
    pub fn add(&mut self, item: &[u8], layers_max: usize, room: Room<'_>) -> Result<(), ErrorReply> {
        let mark = Mark::of(item);
        let newest = self.layers.len() - 1;
        let is_placed = self.is_shrinking() && settle(&mut self.layers[..newest], mark)
            || self.layers.iter_mut().rev().any(|layer| layer.place(mark))
            || self.layers[newest].displace(mark, self.settings.iterations_max.into());
        if !is_placed {
            if self.settings.expansion > 0 && self.layers.len() >= layers_max {
                return Err(TOO_MANY_LAYERS);
            }
            self.grow(room)?;
            self.layers[newest + 1].place(mark);
        }
        self.items = self.items.saturating_add(1);
        Ok(())
    }

    pub fn count(&self, item: &[u8]) -> u64 {
        let mark = Mark::of(item);
        self.layers.iter().map(|layer| layer.count(mark) as u64).sum()
    }

    /// Deletes one copy of an item, if there is one.
    pub fn delete(&mut self, item: &[u8]) -> bool {
        let mark = Mark::of(item);
        // The match can belong to another item. That item then also matches our copy in an older layer, but
        // it need not match one in a newer layer. So the search must begin with the newest layer.
        if !self.layers.iter_mut().rev().any(|layer| layer.replace(mark, mark.fingerprint, FREE)) {
            return false;
        }
        self.items = self.items.saturating_sub(1);
        self.deletions = self.deletions.saturating_add(1);
        let is_due = self.layers.len() > 1 && self.deletions > self.items / 10;
        if is_due && self.array_bytes() <= SMALL_MAX_BYTES {
            self.compact(false);
        } else if self.is_shrinking() {
            self.shrink();
        }
        true
    }

    /// Moves fingerprints to older layers, and frees the newest layers if they become empty. Unless the
    /// compaction `is_complete`, it ends at the first layer that stays.
    pub fn compact(&mut self, is_complete: bool) {
        for index in (1..self.layers.len()).rev() {
            let (older, rest) = self.layers.split_at_mut(index);
            for range in rest[0].slots.page_ranges() {
                if rest[0].slots.used_page(&range).is_some() {
                    rest[0].drain(range, |mark| older.iter_mut().any(|layer| layer.place(mark)));
                }
            }
            if rest[0].used_slots == 0 && rest.len() == 1 {
                self.layers.pop();
            } else if !is_complete {
                break;
            }
        }
        self.deletions = 0;
    }

    fn is_shrinking(&self) -> bool {
        let [_, .., newest] = &self.layers[..] else { return false };
        let slots = self.array_bytes();
        slots > SMALL_MAX_BYTES && self.items <= (slots - newest.slots.len() as u64) / 2
    }

    fn shrink(&mut self) {
        let Some((newest, older)) = self.layers.split_last_mut() else { return };
        let slots = newest.slots.len();
        let start = (self.deletions % slots.div_ceil(STEP_SLOTS) as u64) as usize * STEP_SLOTS;
        newest.drain(start..slots.min(start + STEP_SLOTS), |mark| settle(older, mark));
        while let [_, .., Layer { used_slots: 0, .. }] = self.layers[..] {
            self.layers.pop();
            self.deletions = 0;
        }
    }

    #[cold]
    fn grow(&mut self, room: Room<'_>) -> Result<(), ErrorReply> {
        let buckets = self.settings.buckets_of(self.layers.len()).ok_or(FULL)?;
        let bytes = buckets * u64::from(self.settings.bucket_size);
        room(self.array_bytes() + bytes, bytes)?;
        self.layers.reserve_exact(1);
        self.layers.push(Layer::new(buckets, self.settings.bucket_size));
        Ok(())
    }
}

impl Layer {
    fn new(buckets: u64, bucket_size: u8) -> Self {
        let bucket_size = usize::from(bucket_size);
        Self { buckets, bucket_size, slots: Pages::zeroed(buckets as usize * bucket_size), used_slots: 0 }
    }

    fn write(&mut self, offset: usize, contents: &[u8]) {
        let used = |run: &[u8]| run.iter().filter(|content| **content != FREE).count();
        if self.used_slots > 0 {
            self.used_slots -= self.slots.runs(offset..offset + contents.len()).map(used).sum::<usize>();
        }
        self.used_slots += used(contents);
        self.slots.write(offset, contents);
    }

    /// Returns the old content of the slot.
    #[inline]
    fn set(&mut self, slot: usize, new: u8) -> u8 {
        let [old] = std::mem::replace(self.slots.cell_mut(slot), [new]);
        self.used_slots = self.used_slots + usize::from(new != FREE) - usize::from(old != FREE);
        old
    }

    #[inline]
    fn first_slot(&self, mark: Mark) -> usize {
        (mark.bucket & (self.buckets - 1)) as usize * self.bucket_size
    }

    /// Finds a slot with this content in the bucket of a mark.
    #[inline]
    fn find_in_bucket(&self, mark: Mark, content: u8) -> Option<usize> {
        let mut slot = self.first_slot(mark);
        for run in self.slots.runs(slot..slot + self.bucket_size) {
            if let Some(index) = run.iter().position(|own| *own == content) {
                return Some(slot + index);
            }
            slot += run.len();
        }
        None
    }

    /// Finds a slot with this content in either bucket of a mark.
    #[inline]
    fn find(&self, mark: Mark, content: u8) -> Option<usize> {
        self.find_in_bucket(mark, content).or_else(|| self.find_in_bucket(mark.other(), content))
    }

    fn count(&self, mark: Mark) -> usize {
        let count_from = |slot: usize| {
            let contents = self.slots.runs(slot..slot + self.bucket_size).flatten();
            contents.filter(|own| **own == mark.fingerprint).count()
        };
        let [first, second] = [mark, mark.other()].map(|mark| self.first_slot(mark));
        count_from(first) + if second == first { 0 } else { count_from(second) }
    }

    #[inline]
    fn replace(&mut self, mark: Mark, old: u8, new: u8) -> bool {
        self.find(mark, old).map(|slot| self.set(slot, new)).is_some()
    }

    /// Puts a fingerprint into a free slot, if one of its buckets has one.
    #[inline]
    fn place(&mut self, mark: Mark) -> bool {
        self.replace(mark, FREE, mark.fingerprint)
    }

    /// Makes room for a fingerprint by moving others to their other buckets. After a failure, it undoes all
    /// moves, because a newer layer cannot find the buckets of a displaced fingerprint.
    fn displace(&mut self, mut mark: Mark, iterations: usize) -> bool {
        for iteration in 0..iterations {
            mark = self.exchange(mark, iteration).other();
            if let Some(slot) = self.find_in_bucket(mark, FREE) {
                self.set(slot, mark.fingerprint);
                return true;
            }
        }
        for iteration in (0..iterations).rev() {
            mark = self.exchange(mark.other(), iteration);
        }
        false
    }

    /// Puts a fingerprint into its bucket, and returns the one that was there. The slots take turns.
    fn exchange(&mut self, mark: Mark, iteration: usize) -> Mark {
        let slot = self.first_slot(mark) + iteration % self.bucket_size;
        Mark { fingerprint: self.set(slot, mark.fingerprint), ..mark }
    }

    /// Offers the fingerprints in these slots to `take`, and frees the slots of those that it accepts.
    fn drain(&mut self, slots: Range<usize>, mut take: impl FnMut(Mark) -> bool) {
        let contents = self.slots.runs(slots.clone()).collect::<Vec<_>>().concat();
        for (slot, fingerprint) in slots.zip(contents).filter(|(_, content)| *content != FREE) {
            if take(Mark { fingerprint, bucket: (slot / self.bucket_size) as u64 }) {
                self.set(slot, FREE);
            }
        }
    }
}

/// Puts a fingerprint into the oldest layer that has room, or can make room.
fn settle(layers: &mut [Layer], mark: Mark) -> bool {
    layers.iter_mut().any(|layer| layer.place(mark))
        || layers.iter_mut().any(|layer| layer.displace(mark, SHRINKING_ITERATIONS))
}

impl Mark {
    #[inline]
    fn of(item: &[u8]) -> Self {
        let hash = murmur64(item, 0);
        Self { fingerprint: (hash % 255 + 1) as u8, bucket: hash }
    }

    /// The same fingerprint in its other bucket.
    #[inline]
    fn other(self) -> Self {
        Self { bucket: self.bucket ^ (u64::from(self.fingerprint) * 0x5bd1_e995), ..self }
    }
}
