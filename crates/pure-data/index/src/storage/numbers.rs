//! The numbers of each id, and the ids in the order of their numbers. No number is 0.

use super::{Blobs, Paged, Tree, varint};
use std::ops::Range;

#[derive(Clone, Debug, Default)]
pub struct Numbers {
    first: Paged<u64>,
    further: Blobs,
    /// The two halves of a number, and an id. This form needs no padding.
    ordered: Tree<(u32, u32, u32)>,
}

impl Numbers {
    pub fn len(&self) -> usize {
        self.ordered.len()
    }

    pub fn size_bytes(&self) -> usize {
        self.first.size_bytes() + self.further.size_bytes() + self.ordered.size_bytes()
    }

    #[inline]
    pub fn of(&self, id: u32) -> impl Iterator<Item = u64> {
        Some(self.first.at(id))
            .filter(|first| *first != 0)
            .into_iter()
            .chain(varint::all(self.further.at(id)))
    }

    /// Returns the count of the added and removed numbers.
    pub fn set(&mut self, id: u32, numbers: &[u64]) -> usize {
        if self.of(id).eq(numbers.iter().copied()) {
            return 0;
        }
        let mut all =
            Vec::from_iter(self.of(id).map(|old| (old, false)).chain(numbers.iter().map(|new| (*new, true))));
        all.sort_unstable();
        all.dedup();
        let mut changes = 0;
        for equal in all.chunk_by(|left, right| left.0 == right.0) {
            match *equal {
                [(new, true)] => self.ordered.insert(key(new, id), ()),
                [(old, false)] => self.ordered.remove(key(old, id)),
                _ => continue,
            }
            changes += 1;
        }
        let mut further = Vec::new();
        numbers.iter().skip(1).for_each(|number| varint::push(&mut further, *number));
        self.first.set(id, numbers.first().copied().unwrap_or(0));
        self.further.set(id, &further);
        changes
    }

    pub fn count_in(&self, range: &Range<u64>) -> usize {
        self.ranks(range).len()
    }

    /// An id appears once for each of its numbers in the range.
    pub fn ids_in(&self, range: Range<u64>) -> impl Iterator<Item = u32> {
        self.ordered.keys(self.ranks(&range)).map(|key| key.2)
    }

    fn ranks(&self, range: &Range<u64>) -> Range<usize> {
        let rank = |number| self.ordered.rank(|other| *other < key(number, 0));
        rank(range.start)..rank(range.end)
    }
}

fn key(number: u64, id: u32) -> (u32, u32, u32) {
    ((number >> 32) as u32, number as u32, id)
}
