//! Elements with neighbouring indexes.
//!
//! ```text
//! dense    base 8200          cells  a b · c d   a cell for each index from `base` on; no end is empty
//! sparse   lows 7 900 70000   cells  a b c       `base` has the upper 32 bits of all indexes
//! ```
//!
//! A dense chunk lies within one slice of [`SLICE_LEN`] indexes. A sparse one can have many slices.
//! No slice is in two chunks, so a full slice is always one dense chunk, in whichever order it was filled.

use super::cell::Cell;
use crate::mover::Mover;
use crate::sharing::Contents;
use crate::types::scaled;
use shoal_protocol::size_class;
use std::collections::VecDeque;
use std::ops::Range;

pub const SLICE_LEN: u64 = 4096;
/// The indexes of a sparse chunk differ only in these bits.
const LOW_MASK: u64 = u32::MAX as u64;
/// The most elements of a sparse chunk.
const SPARSE_MAX: usize = 256;
/// A dense chunk with this many elements accepts any gaps. With fewer, it becomes sparse.
const DENSE_MIN: usize = SPARSE_MAX / 2;

#[derive(Clone, Debug, Default)]
pub struct Chunk {
    base: u64,
    cells: VecDeque<Cell>,
    /// The lower 32 bits of the index of each cell, in ascending order. Empty in a dense chunk.
    lows: Vec<u32>,
    /// The number of cells that are not gaps.
    count: u32,
    /// The number of slices that have elements.
    slices: u32,
}

impl Contents for Chunk {
    /// Estimates the blocks of long elements from the first elements, because each release of a shared chunk
    /// calls this.
    fn clone_bytes(&self) -> usize {
        const SAMPLES: usize = 8;
        let blocks = self.cells.iter().filter(|cell| !cell.is_gap()).take(SAMPLES).map(Cell::block_bytes);
        size_of::<Self>() + self.size_bytes() + scaled(blocks.sum(), self.count().min(SAMPLES), self.count())
    }
}

/// The first index of the slice of `index`.
const fn slice_of(index: u64) -> u64 {
    index & !(SLICE_LEN - 1)
}

/// The number of slices of these sorted indexes.
fn slices_in(lows: &[u32]) -> u32 {
    lows.chunk_by(|one, other| slice_of((*one).into()) == slice_of((*other).into())).count() as u32
}

impl Chunk {
    pub fn count(&self) -> usize {
        self.count as usize
    }

    pub fn slice_count(&self) -> usize {
        self.slices as usize
    }

    /// The number of cells, with the gaps.
    pub fn cell_count(&self) -> usize {
        self.cells.len()
    }

    #[inline]
    pub fn is_dense(&self) -> bool {
        self.lows.is_empty()
    }

    #[inline]
    fn index_at(&self, position: usize) -> u64 {
        self.base + self.lows.get(position).map_or(position as u64, |low| u64::from(*low))
    }

    /// The highest index. The chunk is not empty.
    pub fn last_index(&self) -> u64 {
        self.index_at(self.cells.len() - 1)
    }

    /// Whether all elements have one of these indexes. The chunk is not empty.
    pub fn is_within(&self, indexes: &Range<u64>) -> bool {
        indexes.start <= self.index_at(0) && self.last_index() < indexes.end
    }

    /// The number of cells before `index`.
    #[inline]
    fn rank(&self, index: u64) -> usize {
        let offset = index.saturating_sub(self.base);
        match self.lows.last() {
            None => offset.min(self.cells.len() as u64) as usize,
            Some(last) if u64::from(*last) < offset => self.lows.len(),
            Some(_) => self.lows.partition_point(|low| u64::from(*low) < offset),
        }
    }

    #[inline]
    pub fn get(&self, index: u64) -> Option<&Cell> {
        let position = self.rank(index);
        self.cells.get(position).filter(|cell| !cell.is_gap() && self.index_at(position) == index)
    }

    /// The elements with these indexes.
    #[inline]
    pub fn range(&self, indexes: &Range<u64>) -> impl DoubleEndedIterator<Item = (u64, &Cell)> + use<'_> {
        let positions = self.rank(indexes.start)..self.rank(indexes.end);
        let cells = positions.clone().zip(self.cells.range(positions));
        cells.filter(|(_, cell)| !cell.is_gap()).map(|(position, cell)| (self.index_at(position), cell))
    }

    /// Sets an element. Returns true if the index had none.
    ///
    /// # Errors
    /// The chunk has no room. Returns the cell, and the index for [`Chunk::split_off`].
    #[inline]
    pub fn set(&mut self, index: u64, cell: Cell) -> Result<bool, (Cell, u64)> {
        let position = self.rank(index);
        if position < self.cells.len() && self.index_at(position) == index {
            let is_new = std::mem::replace(&mut self.cells[position], cell).is_gap();
            self.count += u32::from(is_new);
            return Ok(is_new);
        }
        if self.count == 0 {
            self.base = index;
            self.slices = 1;
        } else if let Err(boundary) = self.choose_form(index) {
            return Err((cell, boundary));
        }
        if self.is_dense() {
            self.add_dense(index, cell);
        } else {
            let position = self.rank(index);
            self.slices += u32::from(!self.has_slice_beside(position, index));
            self.reserve(self.count() + 1);
            self.cells.insert(position, cell);
            self.lows.insert(position, index as u32);
        }
        self.count += 1;
        Ok(true)
    }

    /// Whether a sparse chunk has an element in the slice of `index`, whose rank is `position`.
    fn has_slice_beside(&self, position: usize, index: u64) -> bool {
        let mut neighbours = self.lows.iter().take(position + 1).skip(position.saturating_sub(1));
        neighbours.any(|low| slice_of(self.base + u64::from(*low)) == slice_of(index))
    }

    /// Takes the form that is best after the addition of `index`, or returns the index at which the chunk
    /// must split first.
    #[inline]
    fn choose_form(&mut self, index: u64) -> Result<(), u64> {
        let first = self.index_at(0).min(index);
        let last = self.last_index().max(index);
        if slice_of(first) == slice_of(last) {
            let cells = (last - first + 1) as usize;
            // A sparse element needs 12 bytes, and a dense cell 8.
            // The different limits prevent frequent changes.
            if self.is_dense() && self.count() < DENSE_MIN && cells > 2 * (self.count() + 1) {
                self.make_sparse();
            } else if !self.is_dense() && (self.count() >= SPARSE_MAX || 2 * cells <= 3 * self.count()) {
                self.make_dense();
            }
        } else if first & !LOW_MASK != last & !LOW_MASK {
            return Err(last & !LOW_MASK);
        } else if self.count() >= if self.is_dense() { DENSE_MIN } else { SPARSE_MAX } {
            return Err(slice_of(self.index_at(self.cells.len() / 2)).max(slice_of(first) + SLICE_LEN));
        } else if self.is_dense() {
            self.make_sparse();
        }
        Ok(())
    }

    /// Adds an element to a dense chunk.
    #[inline]
    fn add_dense(&mut self, index: u64, cell: Cell) {
        if index < self.base {
            let missing = (self.base - index) as usize;
            self.reserve(self.cells.len() + missing);
            (1..missing).for_each(|_| self.cells.push_front(Cell::default()));
            self.cells.push_front(cell);
            self.base = index;
        } else if let Some(gap) = self.cells.get_mut((index - self.base) as usize) {
            *gap = cell;
        } else {
            let position = (index - self.base) as usize;
            self.reserve(position + 1);
            (self.cells.len()..position).for_each(|_| self.cells.push_back(Cell::default()));
            self.cells.push_back(cell);
        }
    }

    /// Makes room for this many cells. The spare room is about a quarter, and never passes a power of two.
    #[inline]
    fn reserve(&mut self, cells: usize) {
        if cells > self.cells.capacity() {
            let roomy = size_class((cells + 2 + cells / 4) * size_of::<Cell>()) / size_of::<Cell>();
            let capacity = roomy.min(cells.next_power_of_two().max(4));
            self.cells.reserve_exact(capacity - self.cells.len());
            if !self.is_dense() {
                self.lows.reserve_exact(capacity - self.lows.len());
            }
        }
    }

    #[cold]
    fn make_sparse(&mut self) {
        self.lows = Vec::with_capacity(self.count() + 1);
        let indexes = self.cells.iter().enumerate().filter(|(_, cell)| !cell.is_gap());
        self.lows.extend(indexes.map(|(position, _)| (self.base + position as u64) as u32));
        self.cells.retain(|cell| !cell.is_gap());
        self.cells.shrink_to(self.count() + 1);
        self.base &= !LOW_MASK;
    }

    #[cold]
    fn make_dense(&mut self) {
        let first = self.index_at(0);
        let last = self.last_index();
        let Self { base, cells, lows, count, slices } = std::mem::take(self);
        self.base = first;
        self.count = count;
        self.slices = slices;
        self.reserve((last - first + 1) as usize);
        lows.into_iter().zip(cells).for_each(|(low, cell)| self.add_dense(base + u64::from(low), cell));
    }

    /// Moves the elements from `boundary` on into a new chunk. It is the first index of a slice.
    /// Either part can be empty.
    pub fn split_off(&mut self, boundary: u64) -> Self {
        match self.rank(boundary) {
            0 => std::mem::take(self),
            kept if kept == self.cells.len() => Self::default(),
            kept => {
                let cells = self.cells.split_off(kept);
                let lows = self.lows.split_off(kept);
                let slices = slices_in(&lows);
                self.count = kept as u32;
                self.slices -= slices;
                self.shrink();
                Self { base: self.base, count: cells.len() as u32, slices, cells, lows }
            }
        }
    }

    /// Removes the elements with these indexes. Returns their number.
    pub fn remove(&mut self, indexes: &Range<u64>) -> usize {
        let positions = self.rank(indexes.start)..self.rank(indexes.end);
        let removed = if self.is_dense() && (positions.start == 0 || positions.end == self.cells.len()) {
            let has_gaps = self.count() < self.cells.len();
            let gaps = if has_gaps {
                self.cells.range(positions.clone()).filter(|cell| cell.is_gap()).count()
            } else {
                0
            };
            self.base += if positions.start == 0 { positions.end as u64 } else { 0 };
            self.cells.drain(positions).len() - gaps
        } else if self.is_dense() {
            self.cells.range_mut(positions).map(std::mem::take).filter(|cell| !cell.is_gap()).count()
        } else {
            // Only the direct neighbours can share a slice with the removed elements.
            let around = positions.start.saturating_sub(1)..self.count().min(positions.end + 1);
            self.slices -= slices_in(&self.lows[around.clone()]);
            self.lows.drain(positions.clone());
            self.slices += slices_in(&self.lows[around.start..around.end - positions.len()]);
            self.cells.drain(positions).len()
        };
        self.count -= removed as u32;
        self.slices = self.slices.min(self.count);
        while self.cells.pop_back_if(|cell| cell.is_gap()).is_some() {}
        while self.cells.pop_front_if(|cell| cell.is_gap()).is_some() {
            self.base += 1;
        }
        if self.count() < DENSE_MIN / 2 && self.cells.len() > 4 * self.count() {
            self.make_sparse();
        } else if self.cells.capacity() > 4 * self.cells.len() {
            self.shrink();
        }
        removed
    }

    fn shrink(&mut self) {
        self.cells.shrink_to_fit();
        self.lows.shrink_to_fit();
    }

    /// The heap bytes, without the blocks of long elements.
    pub fn size_bytes(&self) -> usize {
        size_class(self.cells.capacity() * size_of::<Cell>())
            + size_class(self.lows.capacity() * size_of::<u32>())
    }

    pub fn move_blocks(&mut self, mover: &mut Mover<'_>) {
        mover.ring(&mut self.cells);
        mover.vector(&mut self.lows);
        self.cells.iter_mut().for_each(|cell| cell.move_block(mover));
    }
}
