//! Moves single blocks of memory out of pages that are mostly empty, so that the allocator can return these
//! pages.
//!
//! A move is a copy: the new block is allocated before the old one is freed.
//! The allocator decides which blocks are worth it.

#![allow(unsafe_code, reason = "moves the content of a box to a new box")]

use crate::sharing::{Contents, Part};
use shoal_protocol::SharedBytes;
use std::collections::VecDeque;
use std::sync::Arc;

/// A live block of the global allocator. Only this crate can create one.
#[derive(Clone, Copy, Debug)]
pub struct Block {
    address: *const u8,
    size_bytes: usize,
}

impl Block {
    /// An address inside the block.
    pub fn address(self) -> *const u8 {
        self.address
    }

    pub fn size_bytes(self) -> usize {
        self.size_bytes
    }
}

/// The global allocator, as defragmentation needs it.
pub trait Heap: Sync {
    /// Whether a copy of a block would land in a fuller page. A refusal holds for all blocks of the page.
    fn is_worth_moving(&self, block: Block) -> bool;

    /// Turns this thread's cache of freed blocks on or off.
    /// With the cache, each copy would get the place of the last original.
    fn set_cache(&self, is_on: bool);
}

/// The place where the work on a collection continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// In the same part, at a position that only the collection understands.
    /// It may be outdated, but is never invalid.
    At(u64),
    /// At the beginning of the next part.
    Part,
    End,
}

impl Next {
    /// The next position of the last part.
    pub fn or_end(at: Option<u64>) -> Self {
        at.map_or(Self::End, Self::At)
    }

    pub fn or_part(at: Option<u64>) -> Self {
        at.map_or(Self::Part, Self::At)
    }
}

/// The pages in which a block was not worth moving. The other blocks there need no question to the allocator,
/// which takes far longer than the rest of a visit. Use one set for one pass.
#[derive(Debug)]
pub struct DensePages(Vec<u64>);

impl DensePages {
    /// No system has smaller pages.
    const PAGE_BYTES: usize = 4096;

    /// An empty set for a heap of this size. Pages share a bit only if they are several such heaps apart.
    pub fn new(heap_bytes: u64) -> Self {
        Self(vec![0; (heap_bytes as usize / Self::PAGE_BYTES / 16).next_power_of_two()])
    }

    #[inline]
    fn bit(&mut self, address: usize) -> (&mut u64, u64) {
        let page = address / Self::PAGE_BYTES;
        let mask = self.0.len() - 1;
        (&mut self.0[(page / 64) & mask], 1 << (page % 64))
    }
}

/// Moves blocks, and counts them.
pub struct Mover<'a> {
    heap: &'a dyn Heap,
    dense_pages: &'a mut DensePages,
    pub moved: u64,
    pub moved_bytes: u64,
    pub kept: u64,
}

impl<'a> Mover<'a> {
    pub fn new(heap: &'a dyn Heap, dense_pages: &'a mut DensePages) -> Self {
        Self { heap, dense_pages, moved: 0, moved_bytes: 0, kept: 0 }
    }

    /// The number of blocks so far.
    pub fn seen(&self) -> u64 {
        self.moved + self.kept
    }

    /// Whether the caller must move the block that contains `address`.
    /// It must be a live block of the global allocator, unless its size is 0.
    #[inline]
    pub(crate) fn wants<T>(&mut self, address: *const T, size_bytes: usize) -> bool {
        let (word, bit) = self.dense_pages.bit(address.addr());
        let is_asked = size_bytes > 0 && *word & bit == 0;
        let is_wanted = is_asked && self.heap.is_worth_moving(Block { address: address.cast(), size_bytes });
        if is_wanted {
            self.moved += 1;
            self.moved_bytes += size_bytes as u64;
        } else {
            *word |= if is_asked { bit } else { 0 };
            self.kept += 1;
        }
        is_wanted
    }

    /// Moves a value that owns one block, which contains `bytes`.
    pub fn flat<T: Clone>(&mut self, value: &mut T, bytes: fn(&T) -> &[u8]) {
        if self.wants(bytes(value).as_ptr(), bytes(value).len()) {
            *value = value.clone();
        }
    }

    pub fn boxed<T>(&mut self, boxed: &mut Box<T>) {
        if self.wants(&raw const **boxed, size_of::<T>()) {
            let fresh = Box::new_uninit();
            // SAFETY: the old box is read once and then overwritten. Nothing between the two steps can panic.
            unsafe { std::ptr::write(boxed, Box::write(fresh, *std::ptr::read(boxed))) };
        }
    }

    /// Moves a part, unless it is shared. The contents get a clone, so use it for contents without further
    /// blocks.
    pub fn part<T: Contents>(&mut self, part: &mut Part<T>) {
        if part.unshared().is_some() && self.wants(&raw const **part, size_of::<T>()) {
            *part = Part::new(T::clone(part));
        }
    }

    /// Moves a part without the blocks of its contents, and returns the contents.
    /// Does nothing if the part is shared.
    pub fn enter<'p, T: Contents + Default>(&mut self, part: &'p mut Part<T>) -> Option<&'p mut T> {
        let contents = part.unshared()?;
        if self.wants(&raw const *contents, size_of::<T>()) {
            *part = Part::new(std::mem::take(contents));
        }
        part.unshared()
    }

    pub fn vector<T>(&mut self, vector: &mut Vec<T>) {
        if self.wants(vector.as_ptr(), vector.capacity() * size_of::<T>()) {
            let mut fresh = Vec::with_capacity(vector.capacity());
            fresh.append(vector);
            *vector = fresh;
        }
    }

    pub fn ring<T>(&mut self, ring: &mut VecDeque<T>) {
        if ring.front().is_some_and(|front| self.wants(front, ring.capacity() * size_of::<T>())) {
            let mut fresh = VecDeque::with_capacity(ring.capacity());
            fresh.append(ring);
            *ring = fresh;
        }
    }

    /// Moves a long string, unless a reply or a snapshot shares it.
    pub(crate) fn shared(&mut self, shared: &mut SharedBytes) {
        let Some(bytes) = Arc::get_mut(shared) else { return };
        self.vector(bytes);
        if self.wants(&raw const *bytes, size_of_val(bytes)) {
            *shared = Arc::new(std::mem::take(bytes));
        }
    }
}
