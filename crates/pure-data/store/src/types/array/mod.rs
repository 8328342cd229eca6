//! Arrays: strings at any indexes of 64 bits. Only the elements need memory, not the gaps between them.
//!
//! ```text
//! Array ─▶ head                    the chunk for the indexes from 0 on
//!       └▶ tree ─▶ chunk, chunk    each for the indexes from its key up to the next key; see `chunk`
//! ```
//!
//! No chunk is empty, unless the array is. A small array has only the head.
//! The clones of an array share its chunks.

mod cell;
mod chunk;

pub use cell::{Cell, Content, Fraction};
pub use chunk::SLICE_LEN;

use super::{Collection, collection_of, scaled};
use crate::digest::Digest;
use crate::mover::{Mover, Next};
use crate::removal::Removal;
use crate::sharing::{Contents, Part};
use chunk::Chunk;
use shoal_protocol::Features;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow, Range};

/// The number after the highest index.
pub const INDEX_END: u64 = u64::MAX;
/// A digest of Redis takes a step for each gap. Arrays with more gaps get another digest, which needs no such
/// steps.
const DIGEST_GAPS_MAX: u64 = 1 << 20;
/// The block of a chunk, with its number of owners.
const CHUNK_BYTES: usize = size_of::<Chunk>() + size_of::<usize>();
/// Freeing looks at each cell. This many take as long as one allocation.
const CELLS_PER_ALLOCATION: usize = 64;

type Tree = BTreeMap<u64, Part<Chunk>>;

#[derive(Clone, Debug, Default)]
pub struct Array(Box<Parts>);

#[derive(Clone, Debug, Default)]
struct Parts {
    head: Part<Chunk>,
    /// A box keeps small arrays small.
    tree: Option<Box<Tree>>,
    count: usize,
    /// The number of slices that have elements.
    slices: usize,
    cursor: u64,
    /// The number of elements that were set with a block of their own. Removals do not lower it.
    blocks_max: usize,
}

/// The dense part of an array, for ARINFO.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shape {
    pub dense_slices: usize,
    pub dense_cells: usize,
    pub dense_elements: usize,
}

impl Array {
    /// The index for the next insertion. With [`INDEX_END`], no insertion is possible.
    pub fn cursor(&self) -> u64 {
        self.0.cursor
    }

    pub fn set_cursor(&mut self, cursor: u64) {
        self.0.cursor = cursor;
    }

    /// The number after the highest index that has an element, or 0.
    pub fn end(&self) -> u64 {
        let last = self.tree().last_key_value().map_or(&self.0.head, |(_, chunk)| chunk);
        if self.is_empty() { 0 } else { last.last_index() + 1 }
    }

    #[inline]
    fn tree(&self) -> &Tree {
        static EMPTY: Tree = Tree::new();
        self.0.tree.as_deref().unwrap_or(&EMPTY)
    }

    /// The chunk for an index, and its key. The head has the key 0.
    #[inline]
    fn owner(&self, index: u64) -> (u64, &Chunk) {
        let found = self.tree().range(..=index).next_back();
        found.map_or((0, &self.0.head), |(key, chunk)| (*key, chunk))
    }

    #[inline]
    fn owner_mut(&mut self, index: u64) -> (u64, &mut Part<Chunk>) {
        let Parts { head, tree, .. } = &mut *self.0;
        let found = tree.as_mut().and_then(|tree| tree.range_mut(..=index).next_back());
        found.map_or((0, head), |(key, chunk)| (*key, chunk))
    }

    fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        std::iter::once(&self.0.head).chain(self.tree().values()).map(|chunk| &**chunk)
    }

    #[inline]
    pub fn get(&self, index: u64) -> Option<&Cell> {
        self.owner(index).1.get(index)
    }

    /// Sets an element below [`INDEX_END`]. Returns true if the index had none.
    pub fn set(&mut self, index: u64, mut cell: Cell) -> bool {
        debug_assert!(index < INDEX_END && !cell.is_gap());
        self.0.blocks_max += usize::from(cell.has_block());
        loop {
            let chunk = self.owner_mut(index).1.edit();
            let slices = chunk.slice_count();
            match chunk.set(index, cell) {
                Ok(is_new) => {
                    self.0.slices += chunk.slice_count() - slices;
                    self.0.count += usize::from(is_new);
                    return is_new;
                }
                // If a part is empty, the index belongs to that part.
                Err((refused, boundary)) => {
                    let upper = Part::new(chunk.split_off(boundary));
                    self.0.tree.get_or_insert_default().insert(boundary, upper);
                    cell = refused;
                }
            }
        }
    }

    /// Removes the elements with these indexes. Returns their number.
    /// `removal` gets the chunks that lose all elements.
    pub fn remove(&mut self, mut indexes: Range<u64>, removal: &mut Removal<Part<Chunk>>) -> usize {
        let before = self.0.count;
        let blocks_max = self.0.blocks_max;
        while !indexes.is_empty() && !self.is_empty() {
            let (key, chunk) = self.owner_mut(indexes.end - 1);
            let count = chunk.count();
            let slices = chunk.slice_count();
            if chunk.is_within(&indexes) {
                let effort = 2 + count / CELLS_PER_ALLOCATION + blocks_max.min(count);
                removal.add(self.take_chunk(key), |chunk| (effort, chunk.clone_bytes()));
                self.0.slices -= slices;
                self.0.count -= count;
            } else if chunk.range(&indexes).next().is_some() {
                let removed = chunk.edit().remove(&indexes);
                self.0.slices -= slices - chunk.slice_count();
                self.0.count -= removed;
            }
            indexes.end = key;
        }
        before - self.0.count
    }

    /// Removes the chunk with this key. The next chunk replaces a removed head.
    fn take_chunk(&mut self, key: u64) -> Part<Chunk> {
        let Parts { head, tree, .. } = &mut *self.0;
        tree.as_mut().and_then(|tree| tree.remove(&key)).unwrap_or_else(|| {
            let next = tree.as_mut().and_then(|tree| tree.pop_first());
            std::mem::replace(head, next.map(|(_, next)| next).unwrap_or_default())
        })
    }

    /// Visits the elements with these indexes, in ascending order unless `is_reversed`.
    #[inline]
    pub fn walk<'a>(
        &'a self,
        indexes: Range<u64>,
        is_reversed: bool,
        mut visit: impl FnMut(u64, &'a Cell) -> ControlFlow<()>,
    ) {
        if indexes.is_empty() {
            return;
        }
        let later = self.tree().range((Bound::Excluded(indexes.start), Bound::Excluded(indexes.end)));
        let mut chunks = std::iter::once(self.owner(indexes.start).1).chain(later.map(|(_, chunk)| &**chunk));
        let mut visit = |(index, cell)| visit(index, cell);
        let _ = if is_reversed {
            chunks.rev().try_for_each(|chunk| chunk.range(&indexes).rev().try_for_each(&mut visit))
        } else {
            chunks.try_for_each(|chunk| chunk.range(&indexes).try_for_each(&mut visit))
        };
    }

    /// All elements in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &Cell)> {
        self.chunks().flat_map(|chunk| chunk.range(&(0..INDEX_END)))
    }

    pub fn slice_count(&self) -> usize {
        self.0.slices
    }

    /// The number of chunks in the tree.
    pub fn tree_len(&self) -> usize {
        self.tree().len()
    }

    pub fn shape(&self) -> Shape {
        let mut shape = Shape::default();
        for chunk in self.chunks().filter(|chunk| chunk.is_dense()) {
            shape.dense_slices += 1;
            shape.dense_cells += chunk.cell_count();
            shape.dense_elements += chunk.count();
        }
        shape
    }
}

impl Collection for Array {
    collection_of!(Array);

    fn len(&self) -> usize {
        self.0.count
    }

    fn encoding(&self) -> &'static str {
        "sliced-array"
    }

    fn feature(&self) -> Features {
        Features::REDIS_8_8
    }

    fn size_bytes(&self, samples: usize) -> usize {
        /// A chunk in the tree, with its key and pointer in a node that is half full.
        const BRANCH_BYTES: usize = CHUNK_BYTES + 3 * size_of::<u64>();
        let limit = if samples == 0 { usize::MAX } else { samples };
        let add = |sum: (usize, usize), (bytes, count)| (sum.0 + bytes, sum.1 + count);
        let cells =
            self.chunks().take(limit).map(|chunk| (chunk.size_bytes(), chunk.count())).fold((0, 0), add);
        let blocks = self.iter().take(limit).map(|(_, cell)| (cell.block_bytes(), 1)).fold((0, 0), add);
        let estimate = |(bytes, count)| scaled(bytes, count, self.len());
        size_of::<Parts>() + CHUNK_BYTES + self.tree_len() * BRANCH_BYTES + estimate(cells) + estimate(blocks)
    }

    fn mix_into(&self, digest: &mut Digest) {
        let has_few_gaps = self.end() - self.len() as u64 <= DIGEST_GAPS_MAX;
        let mut next = 0;
        for (index, cell) in self.iter() {
            if has_few_gaps {
                (next..index).for_each(|_| digest.mix(b"(null)"));
            } else {
                digest.mix(&index.to_be_bytes());
            }
            cell.with_bytes(|bytes| digest.mix(bytes));
            next = index + 1;
        }
    }

    fn free_effort(&self) -> usize {
        1 + 2 * self.tree_len() + self.len() / CELLS_PER_ALLOCATION + self.0.blocks_max.min(self.len())
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        if at == 0 {
            mover.boxed(&mut self.0);
            self.0.tree.iter_mut().for_each(|tree| mover.boxed(tree));
        }
        let Parts { head, tree, .. } = &mut *self.0;
        let next = if at == 0 {
            Some((&0, head))
        } else {
            tree.as_mut().and_then(|tree| tree.range_mut(at..).next())
        };
        let Some((key, chunk)) = next else { return Next::End };
        if let Some(chunk) = mover.enter(chunk) {
            chunk.move_blocks(mover);
        }
        Next::At(key + 1)
    }
}

#[cfg(test)]
mod tests;
