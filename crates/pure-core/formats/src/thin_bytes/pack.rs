//! One block for the bytes of several owners.
//!
//! ```text
//! ┌ owners 32 ┬ size 32 ┬ bytes of one owner ┬ bytes of the next owner ┬ …
//! ```
//!
//! An allocator has few sizes, so it leaves about a tenth of a block of some kilobytes unused.
//! A block for several owners loses less. It is freed with its last owner.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering, fence};

const HEADER_BYTES: usize = 2 * size_of::<u32>();
const ALIGNMENT: usize = 8;

/// A block that gets its owners. It is one of them itself.
#[derive(Debug)]
pub struct Pack {
    block: NonNull<u8>,
    size: usize,
    used: usize,
}

const fn layout(size: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and packs are far smaller than `isize::MAX`.
    unsafe { Layout::from_size_align_unchecked(size, ALIGNMENT) }
}

impl Pack {
    /// The size of the block for owners who need this many bytes together.
    pub const fn size_for(bytes: usize) -> usize {
        super::size_class(HEADER_BYTES + bytes)
    }

    /// A block with space for this many bytes.
    ///
    /// # Panics
    /// The block would be larger than [`super::MAX_BYTES`].
    pub fn with_capacity(bytes: usize) -> Self {
        let size = Self::size_for(bytes);
        assert!(size <= super::MAX_BYTES, "{bytes} bytes do not fit into a pack");
        // SAFETY: the layout is not empty, because it holds at least the header.
        let Some(block) = NonNull::new(unsafe { alloc(layout(size)) }) else {
            handle_alloc_error(layout(size))
        };
        // SAFETY: the block has space for the header and is aligned for its words.
        unsafe {
            block.cast::<AtomicU32>().write(AtomicU32::new(1));
            block.cast::<u32>().add(1).write(size as u32);
        }
        Self { block, size, used: HEADER_BYTES }
    }

    /// Reserves the next `bytes` bytes for a new owner. Returns the place and its distance from the start of
    /// the block, or `None` if there is not enough space. The place has the alignment of a `u32`.
    pub(super) fn reserve(&mut self, bytes: usize) -> Option<(NonNull<u8>, usize)> {
        let distance = self.used;
        let end = distance.checked_add(bytes)?.next_multiple_of(align_of::<u32>());
        if end > self.size {
            return None;
        }
        self.used = end;
        // SAFETY: the block exists as long as this owner, and the place is inside it.
        unsafe {
            self.block.cast::<AtomicU32>().as_ref().fetch_add(1, Ordering::Relaxed);
            Some((self.block.add(distance), distance))
        }
    }
}

impl Drop for Pack {
    fn drop(&mut self) {
        // SAFETY: this owner does not use the block again.
        unsafe { release(self.block) };
    }
}

/// Removes an owner. Frees the block if it was the last one.
///
/// # Safety
/// `block` is the start of a pack, and the caller gives up one owner's right to use it.
pub(super) unsafe fn release(block: NonNull<u8>) {
    // SAFETY: the block exists while it has owners.
    // Owners may be on different threads, so what they did happens before the block is freed.
    unsafe {
        if block.cast::<AtomicU32>().as_ref().fetch_sub(1, Ordering::Release) == 1 {
            fence(Ordering::Acquire);
            let size = block.cast::<u32>().add(1).read() as usize;
            dealloc(block.as_ptr(), layout(size));
        }
    }
}
