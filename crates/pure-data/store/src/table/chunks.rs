//! A list that moves only a limited number of items when it grows.

use crate::mover::Mover;

const CHUNK_ITEMS: usize = 1024;

/// A list of parts. The first part grows like a vector.
/// The other parts have a fixed size, and their items do not move when the list grows.
///
/// So the time of a push does not depend on the length, and a short list costs no more than a vector.
#[derive(Debug)]
pub struct Chunks<T> {
    first: Vec<T>,
    /// The other parts. All except the last one are full.
    others: Vec<Vec<T>>,
}

impl<T> Chunks<T> {
    pub const fn new() -> Self {
        Self { first: Vec::new(), others: Vec::new() }
    }

    pub fn len(&self) -> usize {
        let before_last = self.others.len().saturating_sub(1) * CHUNK_ITEMS;
        self.first.len() + before_last + self.others.last().map_or(0, Vec::len)
    }

    /// The number of items that fit without another allocation.
    pub fn capacity(&self) -> usize {
        self.first.capacity() + self.others.len() * CHUNK_ITEMS
    }

    pub fn push(&mut self, item: T) {
        if self.first.len() < CHUNK_ITEMS {
            if self.first.is_empty() {
                // Many lists have one item, and a vector would allocate space for four.
                self.first.reserve_exact(1);
            }
            self.first.push(item);
            return;
        }
        if self.others.last().is_none_or(|last| last.len() == CHUNK_ITEMS) {
            self.others.push(Vec::with_capacity(CHUNK_ITEMS));
        }
        if let Some(last) = self.others.last_mut() {
            last.push(item);
        }
    }

    /// Removes an item and moves the last item into its place.
    pub fn swap_remove(&mut self, index: usize) -> T {
        let last = self.pop().expect("an index of this list");
        match self.get_mut(index) {
            Some(item) => std::mem::replace(item, last),
            None => last,
        }
    }

    fn pop(&mut self) -> Option<T> {
        let Some(last) = self.others.last_mut() else {
            let item = self.first.pop();
            if self.first.len() < self.first.capacity() / 4 {
                self.first.shrink_to(self.first.len() * 2);
            }
            return item;
        };
        let item = last.pop();
        if last.is_empty() {
            self.others.pop();
        }
        if self.others.len() < self.others.capacity() / 4 {
            self.others.shrink_to(self.others.len() * 2);
        }
        item
    }

    #[inline]
    pub fn get(&self, index: usize) -> Option<&T> {
        match (index / CHUNK_ITEMS).checked_sub(1) {
            None => self.first.get(index),
            Some(other) => self.others.get(other)?.get(index % CHUNK_ITEMS),
        }
    }

    #[inline]
    pub fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        match (index / CHUNK_ITEMS).checked_sub(1) {
            None => self.first.get_mut(index),
            Some(other) => self.others.get_mut(other)?.get_mut(index % CHUNK_ITEMS),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.first.iter().chain(self.others.iter().flatten())
    }

    /// Moves the first part. The others are so large that they have pages of their own.
    pub fn move_first(&mut self, mover: &mut Mover<'_>) {
        mover.vector(&mut self.first);
    }
}

impl<T> std::ops::Index<usize> for Chunks<T> {
    type Output = T;

    #[inline]
    fn index(&self, index: usize) -> &T {
        self.get(index).expect("an index of this list")
    }
}

impl<T> std::ops::IndexMut<usize> for Chunks<T> {
    #[inline]
    fn index_mut(&mut self, index: usize) -> &mut T {
        self.get_mut(index).expect("an index of this list")
    }
}

impl<T> FromIterator<T> for Chunks<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut chunks = Self::new();
        items.into_iter().for_each(|item| chunks.push(item));
        chunks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_of_a_full_chunk_do_not_move() {
        let mut chunks = Chunks::new();
        let mut addresses = Vec::new();
        for number in 0..5 * CHUNK_ITEMS + 7 {
            assert_eq!(chunks.len(), number);
            assert!(chunks.get(number).is_none());
            chunks.push(number);
            assert!(chunks.capacity() >= chunks.len());
            addresses.push(std::ptr::from_ref(&chunks[number]));
        }
        for (number, address) in addresses.iter().enumerate() {
            assert_eq!(chunks[number], number);
            if number >= CHUNK_ITEMS {
                assert_eq!(std::ptr::from_ref(&chunks[number]), *address);
            }
        }
        chunks[CHUNK_ITEMS] = 3;
        *chunks.get_mut(2 * CHUNK_ITEMS - 1).unwrap() = 4;
        let expected = (0..5 * CHUNK_ITEMS + 7).map(|number| match number {
            CHUNK_ITEMS => 3,
            number if number == 2 * CHUNK_ITEMS - 1 => 4,
            number => number,
        });
        assert!(chunks.iter().copied().eq(expected.clone()));
    }

    #[test]
    fn swap_remove_works_and_frees_memory() {
        let mut chunks: Chunks<_> = (0..3 * CHUNK_ITEMS + 5).collect();
        let mut expected: Vec<_> = (0..3 * CHUNK_ITEMS + 5).collect();
        while !expected.is_empty() {
            let index = expected.len() * 7 / 9;
            assert_eq!(chunks.swap_remove(index), expected.swap_remove(index));
            assert_eq!(chunks.len(), expected.len());
            if expected.len() % 97 == 0 {
                assert!(chunks.iter().eq(&expected));
            }
            assert!(chunks.capacity() <= (4 * chunks.len()).max(chunks.len() + CHUNK_ITEMS));
        }
        assert!(chunks.others.capacity() + chunks.capacity() <= 4);
    }

    #[test]
    fn a_short_list_is_one_vector() {
        let chunks: Chunks<u8> = (0..100).collect();
        assert_eq!((chunks.len(), chunks.others.capacity()), (100, 0));
        assert_eq!(chunks.capacity(), chunks.first.capacity());
    }
}
