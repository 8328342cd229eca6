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

    pub fn set(&mut self, id: u32, numbers: &[u64]) {
        if self.of(id).eq(numbers.iter().copied()) {
            return;
        }
        for old in self.of(id).collect::<Vec<_>>() {
            self.ordered.remove(key(old, id));
        }
        numbers.iter().for_each(|number| self.ordered.insert(key(*number, id), ()));
        let mut further = Vec::new();
        numbers.iter().skip(1).for_each(|number| varint::push(&mut further, *number));
        self.first.set(id, numbers.first().copied().unwrap_or(0));
        self.further.set(id, &further);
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
