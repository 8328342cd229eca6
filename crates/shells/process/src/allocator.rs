//! jemalloc with size classes of 8 bytes.
//!
//! The build sets `--with-lg-quantum=3` (see `.cargo/config.toml`). So a block of 24 or 40 bytes needs no
//! extra memory. Blocks of these sizes have an alignment of only 8 bytes. The wrapper in the jemalloc crate
//! requests an alignment only above 16 bytes. So this module has its own wrapper.
//!
//! This module counts the allocated bytes, because the server checks `maxmemory` before every command. The
//! statistics of jemalloc are expensive to read. They also leave out the memory that threads keep for later
//! allocations. Each thread has its own counter and adds it to the shared counter when the difference is
//! large enough.

#![allow(unsafe_code, reason = "the global allocator's interface")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ffi::{CStr, c_int, c_void};
use std::sync::atomic::{AtomicI64, Ordering};
use tikv_jemalloc_sys as jemalloc;

/// The alignment of all blocks without an explicit request.
const QUANTUM_BYTES: usize = 8;

/// The options of jemalloc, under the symbol name that jemalloc reads. Freed pages return to the system after
/// half a second, because growing tables free many pages. Blocks of 8 KiB, the parts of long lists, share
/// groups of 128 KiB. By default each of them would need 128 bytes of administration. Large blocks begin at
/// the start of a page. By default each of them would need a page more, to begin at a random place.
///
/// `slab_sizes` counts the pages of jemalloc. On Arm they have 64 KiB, whatever the kernel uses (see
/// `.cargo/config.toml`).
#[unsafe(export_name = "_rjem_malloc_conf")]
pub static OPTIONS: &[u8] = if cfg!(target_arch = "aarch64") {
    b"dirty_decay_ms:500,muzzy_decay_ms:0,slab_sizes:8192-8192:2,cache_oblivious:false\0"
} else {
    b"dirty_decay_ms:500,muzzy_decay_ms:0,slab_sizes:8192-8192:32,cache_oblivious:false\0"
};

/// The allocator of the process.
pub struct Jemalloc;

/// The limit of a thread's own counter. Above it, the thread updates the shared counter.
const UNTOLD_MAX_BYTES: i64 = 2 * 1024;

/// The shared counter of allocated bytes.
static USED_BYTES: AtomicI64 = AtomicI64::new(0);
/// The part of them that threads have allocated since their [`count_apart`].
static APART_BYTES: AtomicI64 = AtomicI64::new(0);

thread_local! {
    /// The share of this thread in [`APART_BYTES`], while it counts.
    static OWN_APART_BYTES: Cell<Option<i64>> = const { Cell::new(None) };
    /// The bytes of this thread that are not yet in the shared counter.
    /// The value needs no destructor, so it is usable while a thread starts or ends.
    static UNTOLD_BYTES: Cell<i64> = const { Cell::new(0) };
}

/// Returns the number of allocated bytes. The bytes of the calling thread are exact. Each other thread can
/// differ by up to 2 KiB. The result is zero unless [`Jemalloc`] is the global allocator.
pub fn used_bytes() -> u64 {
    let used = USED_BYTES.load(Ordering::Relaxed) + UNTOLD_BYTES.try_with(Cell::get).unwrap_or(0);
    u64::try_from(used).unwrap_or(0)
}

/// Begins or ends a second count of what the calling thread allocates.
pub fn count_apart(is_on: bool) {
    APART_BYTES.fetch_sub(OWN_APART_BYTES.replace(is_on.then_some(0)).unwrap_or(0), Ordering::Relaxed);
}

/// The result of the second count, or 0.
pub fn apart_bytes() -> u64 {
    u64::try_from(APART_BYTES.load(Ordering::Relaxed)).unwrap_or(0)
}

/// The largest size for which this module computes the size class itself. Up to this size there are four
/// classes per doubling, at least 8 bytes apart. For larger blocks it asks jemalloc.
const SMALL_MAX_BYTES: usize = 4096;

/// The real size of a block for this requested size, which must not be zero.
#[inline]
fn class_bytes(size: usize) -> i64 {
    let bytes = if size <= SMALL_MAX_BYTES {
        shoal_protocol::size_class(size)
    } else {
        // SAFETY: the call only computes a size, and the argument is not zero.
        unsafe { jemalloc::nallocx(size, 0) }
    };
    bytes as i64
}

#[inline]
fn count(bytes: i64) {
    let _ = UNTOLD_BYTES.try_with(|untold| {
        let bytes = untold.get() + bytes;
        if bytes.abs() < UNTOLD_MAX_BYTES {
            untold.set(bytes);
        } else {
            untold.set(0);
            tell(bytes);
        }
    });
}

#[inline(never)]
fn tell(bytes: i64) {
    // The second count is never too low for a reader that looks at it before and after the first.
    let counts = OWN_APART_BYTES.try_with(|own| own.replace(own.get().map(|sum| sum + bytes)).is_some());
    let apart = if counts == Ok(true) { bytes } else { 0 };
    if apart > 0 {
        APART_BYTES.fetch_add(apart, Ordering::Relaxed);
    }
    USED_BYTES.fetch_add(bytes, Ordering::Relaxed);
    if apart < 0 {
        APART_BYTES.fetch_add(apart, Ordering::Relaxed);
    }
}

/// Counts the bytes of an allocation, unless it has failed.
#[inline]
fn counted(block: *mut c_void, bytes: i64) -> *mut u8 {
    if !block.is_null() {
        count(bytes);
    }
    block.cast()
}

/// The flags of jemalloc for an alignment. They contain its binary logarithm.
#[inline]
fn flags(layout: Layout) -> c_int {
    if layout.align() <= QUANTUM_BYTES { 0 } else { layout.align().trailing_zeros() as c_int }
}

// SAFETY: every call passes the size and the alignment of the layout to jemalloc. The size is never zero, as
// `GlobalAlloc` guarantees. So blocks have the requested size and alignment. All threads may call jemalloc,
// and it does not unwind.
unsafe impl GlobalAlloc for Jemalloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero.
        let block = unsafe { jemalloc::mallocx(layout.size(), flags(layout)) };
        counted(block, class_bytes(layout.size()))
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero. The flag requests zeroed memory.
        let block = unsafe { jemalloc::mallocx(layout.size(), flags(layout) | jemalloc::MALLOCX_ZERO) };
        counted(block, class_bytes(layout.size()))
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-class_bytes(layout.size()));
        // SAFETY: the block was allocated here with this layout.
        unsafe { jemalloc::sdallocx(block.cast::<c_void>(), layout.size(), flags(layout)) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the block was allocated here with this layout, and the new size is not zero.
        let block = unsafe { jemalloc::rallocx(block.cast::<c_void>(), new_size, flags(layout)) };
        counted(block, class_bytes(new_size) - class_bytes(layout.size()))
    }
}

/// Returns all unused pages to the system.
pub fn purge() {
    control(c"arena.4096.purge");
}

/// Returns the pages to the system that have been unused for some time.
/// The allocator does this itself, but only while the process allocates memory.
pub fn purge_old() {
    control(c"arena.4096.decay");
}

/// Calls a control of the allocator that has no input and no output. In the names, 4096 means all arenas
/// (`MALLCTL_ARENAS_ALL`).
fn control(name: &CStr) {
    let none = std::ptr::null_mut();
    let length = std::ptr::null_mut();
    // SAFETY: the name ends with a zero byte, and the control has no input and no output.
    unsafe { jemalloc::mallctl(name.as_ptr(), none, length, none, 0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_large_buffer_is_known() {
        for size in (12..30).flat_map(|bits| [1 << bits, (1 << bits) + 1, (5 << (bits - 2)) + 30]) {
            let excess = shoal_protocol::block_bytes(size) as i64 - class_bytes(size);
            assert!((0..128 * 1024).contains(&excess), "{size}: {excess}");
        }
    }

    #[test]
    fn failed_allocations_are_not_counted() {
        let huge = Layout::array::<u8>(1 << 60).unwrap();
        let small = Layout::new::<u64>();
        // SAFETY: no size is zero, and a block stays valid if it cannot grow.
        unsafe {
            let block = Jemalloc.alloc(small);
            assert!(Jemalloc.alloc(huge).is_null() && Jemalloc.alloc_zeroed(huge).is_null());
            assert!(Jemalloc.realloc(block, small, huge.size()).is_null());
            Jemalloc.dealloc(block, small);
        }
        assert!(used_bytes() < 1 << 50);
    }

    #[test]
    fn classes_are_those_of_the_allocator() {
        for size in (1..5000).chain([16_000, 100_001, 114_688, 114_689, 1 << 20, (1 << 20) + 1, 123_456_789])
        {
            // SAFETY: the call only computes a size, and the argument is not zero.
            let expected = unsafe { jemalloc::nallocx(size, 0) };
            assert_eq!(class_bytes(size), expected as i64, "{size}");
        }
    }
}
