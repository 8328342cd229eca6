//! A set of slots as a bitmap, for quick lookups and for the cluster bus.

use crate::SlotRanges;
use crate::slot::SLOT_COUNT;
use std::sync::{Arc, LazyLock};

const BITMAP_BYTES: usize = SLOT_COUNT as usize / 8;

const WORDS: usize = SLOT_COUNT as usize / 64;

/// A set of slots as a bitmap of 2048 bytes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SlotSet {
    words: [u64; WORDS],
    count: u16,
}

impl SlotSet {
    pub const fn empty() -> Self {
        Self { words: [0; WORDS], count: 0 }
    }

    /// Returns an empty set that all users share. In a large cluster half of the nodes have no slots.
    pub fn shared_empty() -> Arc<Self> {
        static EMPTY: LazyLock<Arc<SlotSet>> = LazyLock::new(|| Arc::new(SlotSet::empty()));
        EMPTY.clone()
    }

    pub const fn full() -> Self {
        Self { words: [u64::MAX; WORDS], count: SLOT_COUNT }
    }

    /// Creates a set from the bitmap of the bus. Slot n is bit n%8 of byte n/8.
    pub fn from_bitmap(bitmap: &[u8; BITMAP_BYTES]) -> Self {
        let mut set = Self::empty();
        let (chunks, _) = bitmap.as_chunks::<8>();
        for (word, chunk) in set.words.iter_mut().zip(chunks) {
            *word = u64::from_le_bytes(*chunk);
        }
        set.count = set.words.iter().map(|word| word.count_ones() as u16).sum();
        set
    }

    pub fn to_bitmap(&self) -> [u8; BITMAP_BYTES] {
        let mut bitmap = [0; BITMAP_BYTES];
        let (chunks, _) = bitmap.as_chunks_mut::<8>();
        for (word, chunk) in self.words.iter().zip(chunks) {
            *chunk = word.to_le_bytes();
        }
        bitmap
    }

    /// Whether `slot` is in the set. Returns false for invalid slot numbers.
    #[inline]
    pub fn contains(&self, slot: u16) -> bool {
        self.words.get(usize::from(slot / 64)).is_some_and(|word| word & (1 << (slot % 64)) != 0)
    }

    /// Adds a slot. Returns whether it was missing. Ignores invalid slot numbers.
    pub fn insert(&mut self, slot: u16) -> bool {
        let Some(word) = self.words.get_mut(usize::from(slot / 64)) else { return false };
        let bit = 1 << (slot % 64);
        let added = *word & bit == 0;
        *word |= bit;
        self.count += u16::from(added);
        added
    }

    /// Adds the slots from `first` to `last`, a word at a time. Ignores invalid slot numbers.
    pub fn insert_range(&mut self, first: u16, last: u16) {
        let words = (0..).zip(&mut self.words).take(usize::from(last / 64) + 1).skip(usize::from(first / 64));
        for (index, word) in words {
            let from_first = u64::MAX << first.saturating_sub(index * 64);
            let until_last = u64::MAX >> (index * 64 + 63).saturating_sub(last);
            let added = from_first & until_last & !*word;
            *word |= added;
            self.count += added.count_ones() as u16;
        }
    }

    pub fn remove(&mut self, slot: u16) -> bool {
        let Some(word) = self.words.get_mut(usize::from(slot / 64)) else { return false };
        let bit = 1 << (slot % 64);
        let removed = *word & bit != 0;
        *word &= !bit;
        self.count -= u16::from(removed);
        removed
    }

    pub const fn len(&self) -> u16 {
        self.count
    }

    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        self.words.iter().enumerate().flat_map(|(index, &word)| {
            let base = index as u16 * 64;
            let mut rest = word;
            std::iter::from_fn(move || {
                if rest == 0 {
                    return None;
                }
                let bit = rest.trailing_zeros() as u16;
                rest &= rest - 1;
                Some(base + bit)
            })
        })
    }

    /// The first slot from `slot` on that is not in the set, or [`SLOT_COUNT`].
    pub fn next_gap(&self, slot: u16) -> u16 {
        let mut before = (1 << (slot % 64)) - 1;
        let mut words = (0..).zip(self.words.iter()).skip(usize::from(slot / 64));
        let gap = words.find_map(|(index, word): (u16, _)| {
            let word = word | std::mem::take(&mut before);
            (word != u64::MAX).then(|| index * 64 + word.trailing_ones() as u16)
        });
        gap.unwrap_or(SLOT_COUNT)
    }

    pub fn minus(&self, other: &Self) -> Self {
        self.combine(other, |mine, theirs| mine & !theirs)
    }

    pub fn union(&self, other: &Self) -> Self {
        self.combine(other, |mine, theirs| mine | theirs)
    }

    pub fn intersection(&self, other: &Self) -> Self {
        self.combine(other, |mine, theirs| mine & theirs)
    }

    pub fn is_disjoint(&self, other: &Self) -> bool {
        self.intersection(other).is_empty()
    }

    fn combine(&self, other: &Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        let mut set = self.clone();
        set.words.iter_mut().zip(&other.words).for_each(|(word, &theirs)| *word = combine(*word, theirs));
        set.count = set.words.iter().map(|word| word.count_ones() as u16).sum();
        set
    }

    /// Returns the set as ranges. This runs for each node whenever nodes.conf is saved, so it processes whole
    /// words instead of single slots.
    pub fn ranges(&self) -> SlotRanges {
        let mut ranges = SlotRanges::default();
        for (index, &word) in self.words.iter().enumerate() {
            let base = index as u16 * 64;
            let mut rest = word;
            while rest != 0 {
                let start = rest.trailing_zeros();
                let length = (rest >> start).trailing_ones();
                ranges.insert_range(base + start as u16, base + (start + length - 1) as u16);
                // Adding the lowest bit of a run clears the run and sets the next higher bit.
                // That bit was not set before, so the `&` removes it.
                rest &= rest.wrapping_add(1 << start);
            }
        }
        ranges
    }
}

impl Default for SlotSet {
    fn default() -> Self {
        Self::empty()
    }
}

impl std::fmt::Debug for SlotSet {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{{{}}}", self.ranges().with_spaces())
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        let mut set = Self::empty();
        for slot in slots {
            set.insert(slot);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bitmap_layout_is_that_of_the_bus() {
        let set: SlotSet = [0, 9, 16383].into_iter().collect();
        let bitmap = set.to_bitmap();
        assert_eq!((bitmap[0], bitmap[1], bitmap[2047]), (1, 2, 0x80));
        assert_eq!(SlotSet::from_bitmap(&bitmap), set);
        assert_eq!(set.len(), 3);
    }

    #[test]
    fn insert_remove_count() {
        let mut set = SlotSet::full();
        assert_eq!(set.len(), 16384);
        assert!(set.remove(5) && !set.remove(5) && set.insert(5) && !set.insert(5));
        assert!(!set.insert(16384) && !set.contains(16384) && !set.remove(u16::MAX));
        assert!(set.minus(&SlotSet::full()).is_empty());
        assert_eq!(SlotSet::full().ranges().with_spaces(), "0-16383");
    }

    #[test]
    fn gaps_are_found_across_words() {
        let set: SlotSet = (3..200).chain(201..SLOT_COUNT).collect();
        let gaps = [0, 3, 63, 64, 200, 201, 16383, SLOT_COUNT].map(|slot| set.next_gap(slot));
        assert_eq!(gaps, [0, 200, 200, 200, 200, SLOT_COUNT, SLOT_COUNT, SLOT_COUNT]);
    }

    #[test]
    fn ranges_join_neighbours() {
        let ranges: SlotRanges = [1, 2, 3, 7, 9, 10].into_iter().collect();
        assert_eq!(ranges.with_spaces(), "1-3 7 9-10");
        assert_eq!(ranges.len(), 6);
        assert_eq!(ranges.to_set().ranges(), ranges);
    }

    #[test]
    fn ranges_of_a_set_are_those_of_its_slots() {
        let of = |ranges: &[(u16, u16)]| {
            let slots: Vec<u16> = ranges.iter().flat_map(|&(first, last)| first..=last).collect();
            let set: SlotSet = slots.iter().copied().collect();
            assert_eq!(set.ranges().as_slice(), ranges);
            assert_eq!(slots.into_iter().collect::<SlotRanges>().as_slice(), ranges);
        };
        of(&[]);
        of(&[(0, 0), (2, 63), (65, 127), (129, 191), (193, 16383)]);
        of(&[(1, 62), (64, 64), (66, 70), (72, 128), (16383, 16383)]);
        of(&[(0, 16383)]);
    }

    #[test]
    fn a_range_adds_the_same_slots_as_single_inserts() {
        let bounds = [0, 1, 62, 63, 64, 65, 127, 128, 5460, SLOT_COUNT - 1, SLOT_COUNT, u16::MAX];
        for (first, last) in bounds.into_iter().flat_map(|first| bounds.map(|last| (first, last))) {
            let mut set: SlotSet = [63, 200].into_iter().collect();
            set.insert_range(first, last);
            assert_eq!(set, (first..=last).chain([63, 200]).collect(), "{first} to {last}");
        }
    }
}
