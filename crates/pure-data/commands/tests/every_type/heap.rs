//! An allocator that counts the memory of each thread, and wants to move each block.

#![allow(unsafe_code, reason = "wraps the allocator of the system")]

use shoal_protocol::block_bytes;
use shoal_store::mover::{Block, Heap};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

pub struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static HELD_BYTES: Cell<i64> = const { Cell::new(0) };
}

/// The growth of this thread's memory during a function, in the size classes of the server's allocator.
pub fn growth_bytes(run: impl FnOnce()) -> i64 {
    let before = HELD_BYTES.get();
    run();
    HELD_BYTES.get() - before
}

// SAFETY: both functions pass their arguments to the allocator of the system.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HELD_BYTES.set(HELD_BYTES.get() + block_bytes(layout.size()) as i64);
        // SAFETY: the caller keeps the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        HELD_BYTES.set(HELD_BYTES.get() - block_bytes(layout.size()) as i64);
        // SAFETY: the caller keeps the same contract.
        unsafe { System.dealloc(block, layout) }
    }
}

impl Heap for Counting {
    fn is_worth_moving(&self, _block: Block) -> bool {
        true
    }

    fn set_cache(&self, _is_on: bool) {}
}
