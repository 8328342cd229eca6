//! A top-k sketch: HeavyKeeper (Gong and others, 2018), with a heap of the most frequent items.
//!
//! An item has one bucket in each row. A bucket has the fingerprint of its owner, and a count. Each other
//! item in the bucket lowers the count with the probability `decay ^ count`, and takes the bucket at 0.

mod heap;
mod stored;
#[cfg(test)]
mod tests;

pub(crate) use heap::Heap;
pub(crate) use stored::TYPE;

use crate::hash::{cell, murmur32};
use crate::math::power;
use crate::pages::{Pages, table_bytes};

const BUCKET_BYTES: usize = 8;
/// The size of a place of the heap in the stored form.
const PLACE_BYTES: usize = 24;
const FINGERPRINT_SEED: u32 = 1919;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub k: u32,
    pub width: u32,
    pub depth: u32,
    pub decay: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct TopK {
    settings: Settings,
    /// Pairs of fingerprint and count, row by row.
    buckets: Pages,
    heap: Heap,
    /// The state of the random numbers. It is saved, so replicas and a restart draw the same numbers.
    random_state: u64,
}

impl Settings {
    /// The bytes of the buckets and of the heap in the stored form, if the settings are valid.
    pub fn stored_bytes(self) -> Option<[u64; 2]> {
        let buckets = table_bytes(self.width.into(), self.depth.into(), BUCKET_BYTES)?;
        let heap = table_bytes(self.k.into(), 1, PLACE_BYTES)?;
        (self.decay > 0.0 && self.decay <= 1.0).then_some([buckets, heap])
    }
}

impl TopK {
    /// The settings must be valid.
    pub fn new(settings: Settings) -> Self {
        let buckets = Pages::zeroed(settings.width as usize * settings.depth as usize * BUCKET_BYTES);
        Self { settings, buckets, heap: Heap::new(settings.k), random_state: 0 }
    }

    pub fn settings(&self) -> Settings {
        self.settings
    }

    pub fn heap(&self) -> &Heap {
        &self.heap
    }

    /// Counts an item. Returns the item that it has expelled from the heap.
    pub fn increase(&mut self, item: &[u8], increment: u32) -> Option<Box<[u8]>> {
        let fingerprint = murmur32(item, FINGERPRINT_SEED);
        let mut highest = 0;
        for row in 0..self.settings.depth {
            let index = cell(item, row, self.settings.width);
            let (owner, count) = self.buckets.pair(index);
            let (new_owner, new_count) = if owner == fingerprint || count == 0 {
                (fingerprint, count.saturating_add(increment))
            } else {
                self.decayed(owner, count, fingerprint, increment)
            };
            if new_owner != owner || new_count != count {
                self.buckets.set_pair(index, new_owner, new_count);
            }
            if new_owner == fingerprint {
                highest = highest.max(new_count);
            }
        }
        if self.counts_in_heap() {
            let listed = self.heap.count(fingerprint, item).unwrap_or(0);
            highest = highest.max(listed.saturating_add(increment));
        }
        if highest < self.heap.lowest_count() { None } else { self.heap.put(fingerprint, item, highest) }
    }

    pub fn is_listed(&self, item: &[u8]) -> bool {
        self.heap.contains(murmur32(item, FINGERPRINT_SEED), item)
    }

    pub fn count(&self, item: &[u8]) -> u32 {
        let fingerprint = murmur32(item, FINGERPRINT_SEED);
        let buckets =
            (0..self.settings.depth).map(|row| self.buckets.pair(cell(item, row, self.settings.width)));
        let own = buckets.filter(|(owner, _)| *owner == fingerprint);
        let highest = own.map(|(_, count)| count).max().unwrap_or(0);
        match self.heap.count(fingerprint, item) {
            Some(listed) if self.counts_in_heap() => listed,
            // As in Redis, a listed item has no count after its buckets fell below the heap.
            Some(_) if highest < self.heap.lowest_count() => 0,
            _ => highest,
        }
    }

    /// With a decay below 1, a bucket with a high count keeps its owner. So a frequent item can lack buckets,
    /// and the heap must count it. With 1, the counts are exactly those of Redis.
    fn counts_in_heap(&self) -> bool {
        self.settings.decay < 1.0
    }

    /// The bucket of another item, after `increment` attempts to lower its count.
    ///
    /// While the attempts will probably lower the count, they lower it in steps. Each step uses the expected
    /// number of attempts. So the largest increment needs fewer than 1,000 steps, and one random number.
    fn decayed(&mut self, owner: u32, mut count: u32, fingerprint: u32, increment: u32) -> (u32, u32) {
        /// A step takes at most this share (1/64) of the count, so that the probability changes little.
        const STEP_SHARE: u32 = 64;
        let mut attempts = f64::from(increment);
        while count > 0 {
            let probability = power(self.settings.decay, count);
            let expected = attempts * probability;
            if expected < 1.0 {
                count -= u32::from(self.draw() < expected);
                return if count == 0 { (fingerprint, 1) } else { (owner, count) };
            }
            let step = (expected as u32).min(1 + count / STEP_SHARE);
            attempts -= f64::from(step) / probability;
            count -= step;
        }
        // The attempt that empties the bucket also counts for the new owner.
        (fingerprint, attempts as u32 + 1)
    }

    /// A number from 0 to below 1, by SplitMix64. Replicas of all versions must use the same generator.
    fn draw(&mut self) -> f64 {
        self.random_state = self.random_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.random_state;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ (bits >> 31)) >> 11) as f64 / (1u64 << 53) as f64
    }
}
