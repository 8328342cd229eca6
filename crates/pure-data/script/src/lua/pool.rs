//! Keeps small memory blocks of Lua for the next script.
//! Each script allocates and frees about a dozen of them.

#![allow(unsafe_code, reason = "keeps blocks of Lua's memory")]

use std::alloc::Layout;
use std::cell::Cell;
use std::ptr;

/// The alignment that Lua expects from the allocator. Doubles, pointers and longs need it.
const ALIGNMENT: usize = 8;
/// The maximum size of a kept block.
const KEPT_MAX_BYTES: usize = CLASS_BYTES * CLASSES;
/// The sizes of kept blocks are multiples of this.
const CLASS_BYTES: usize = 16;
const CLASSES: usize = 8;
/// The maximum size of all kept blocks together.
const MAX_BYTES: usize = 1024 * 1024;

/// The beginning of a kept block.
struct Kept {
    next: *mut Kept,
}

/// Unused blocks, with one list for each size.
pub(super) struct Pool {
    kept: [Cell<*mut Kept>; CLASSES],
    bytes: Cell<usize>,
}

/// The size of the block for a value of `size` bytes.
fn block_bytes(size: usize) -> usize {
    if size <= KEPT_MAX_BYTES { size.next_multiple_of(CLASS_BYTES) } else { size }
}

/// The layout of the block for a value of `size` bytes. None if it is too large for an address.
pub(super) fn layout(size: usize) -> Option<Layout> {
    Layout::from_size_align(block_bytes(size), ALIGNMENT).ok()
}

impl Pool {
    pub(super) fn new() -> Self {
        Self { kept: [const { Cell::new(ptr::null_mut()) }; CLASSES], bytes: Cell::new(0) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    fn list(&self, layout: Layout) -> Option<&Cell<*mut Kept>> {
        if layout.size() > KEPT_MAX_BYTES {
            return None;
        }
        self.kept.get((layout.size() / CLASS_BYTES).wrapping_sub(1))
    }

    /// Returns a block, or null if there is not enough memory.
    ///
    /// # Safety
    /// The size in `layout` is not 0, and the layout comes from [`layout`].
    pub(super) unsafe fn allocate(&self, layout: Layout) -> *mut u8 {
        if let Some(list) = self.list(layout)
            && !list.get().is_null()
        {
            let block = list.get();
            // SAFETY: a kept block is unused and begins with the address of the next one.
            list.set(unsafe { (*block).next });
            self.bytes.set(self.bytes.get() - layout.size());
            return block.cast();
        }
        // SAFETY: the caller keeps the contract of this function.
        unsafe { std::alloc::alloc(layout) }
    }

    /// Takes a block back.
    ///
    /// # Safety
    /// The block comes from [`Pool::allocate`] with this layout and is not used any more.
    pub(super) unsafe fn free(&self, block: *mut u8, layout: Layout) {
        if let Some(list) = self.list(layout)
            && self.bytes.get() < MAX_BYTES
        {
            let block = block.cast::<Kept>();
            // SAFETY: every block is large enough and aligned for an address.
            unsafe { block.write(Kept { next: list.get() }) };
            list.set(block);
            self.bytes.set(self.bytes.get() + layout.size());
            return;
        }
        // SAFETY: the caller keeps the contract of this function.
        unsafe { std::alloc::dealloc(block, layout) }
    }

    /// Changes the size of a block. Returns null if there is not enough memory.
    /// The old block is then still valid.
    ///
    /// # Safety
    /// The contract of [`Pool::free`] applies, and the size in `new` is not 0.
    pub(super) unsafe fn resize(&self, block: *mut u8, old: Layout, new: Layout) -> *mut u8 {
        if old == new {
            return block;
        }
        // SAFETY: the caller keeps the contract of this function. Both blocks have room for the copied bytes.
        unsafe {
            if old.size() > KEPT_MAX_BYTES && new.size() > KEPT_MAX_BYTES {
                return std::alloc::realloc(block, old, new.size());
            }
            let moved = self.allocate(new);
            if !moved.is_null() {
                ptr::copy_nonoverlapping(block, moved, old.size().min(new.size()));
                self.free(block, old);
            }
            moved
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        for (index, list) in self.kept.iter().enumerate() {
            let Some(layout) = layout((index + 1) * CLASS_BYTES) else { continue };
            while !list.get().is_null() {
                let block = list.get();
                // SAFETY: as in `allocate`. All blocks in this list have this layout.
                unsafe {
                    list.set((*block).next);
                    std::alloc::dealloc(block.cast(), layout);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_used_again_and_keep_their_contents() {
        let pool = Pool::new();
        let [small, medium, large] = [20, 100, 5000].map(|size| layout(size).unwrap());
        assert_eq!([small, medium, large].map(|layout| layout.size()), [32, 112, 5000]);
        // SAFETY: each block is used with its own layout and freed once.
        unsafe {
            let first = pool.allocate(small);
            pool.free(first, small);
            assert_eq!(pool.bytes.get(), 32);
            let second = pool.allocate(small);
            assert_eq!((first, pool.bytes.get()), (second, 0));
            second.write_bytes(7, 32);
            let grown = pool.resize(second, small, medium);
            let grown = pool.resize(grown, medium, large);
            assert_eq!(std::slice::from_raw_parts(grown, 32), [7; 32]);
            let shrunk = pool.resize(grown, large, small);
            assert_eq!(std::slice::from_raw_parts(shrunk, 32), [7; 32]);
            pool.free(shrunk, small);
            let blocks: Vec<_> = (0..2 * MAX_BYTES / 112).map(|_| pool.allocate(medium)).collect();
            blocks.into_iter().for_each(|block| pool.free(block, medium));
        }
        assert!((MAX_BYTES..MAX_BYTES + 112).contains(&pool.bytes.get()));
    }
}
