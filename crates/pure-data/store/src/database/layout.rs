//! The distribution of keys over tables, and the bitmaps that select the tables of some slots.

use shoal_protocol::slot::SLOT_COUNT;

/// The distribution of keys over tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// One table for all keys.
    Single,
    /// One table per hash slot. A table is created on first use, so an empty slot costs little memory.
    PerSlot,
}

/// One bit for each slot, set for those in the ranges.
pub(crate) fn slot_bits(ranges: &[(u16, u16)]) -> Vec<u64> {
    let mut bits = vec![0; usize::from(SLOT_COUNT) / 64];
    for slot in ranges.iter().flat_map(|&(first, last)| first..=last) {
        if let Some(word) = bits.get_mut(usize::from(slot) / 64) {
            *word |= 1 << (slot % 64);
        }
    }
    bits
}
