//! Tells defragmentation which blocks are in sparse slabs of jemalloc.
//!
//! A slab is a group of pages for blocks of one size. It returns to the system only when all its blocks are
//! free. New blocks fill the oldest slab that has room, so copies of the blocks in sparse slabs come
//! together.

#![allow(unsafe_code, reason = "the controls of jemalloc")]

use shoal_store::mover::{Block, Heap};
use std::ffi::c_void;
use std::ptr::null_mut;
use std::sync::OnceLock;
use tikv_jemalloc_sys as jemalloc;

/// The largest block in a slab. Larger blocks have pages of their own.
/// On Arm, the pages of jemalloc have 64 KiB.
const SLAB_BLOCK_MAX_BYTES: usize = if cfg!(target_arch = "aarch64") { 224 * 1024 } else { 14 * 1024 };

/// Blocks of one size stay where they are while at most this part of their places is free.
const FREE_SHARE: usize = 32;

/// The result of `experimental.utilization.query`.
#[derive(Default)]
#[repr(C)]
struct Utilization {
    /// The address of the slab that gets the next block of this size.
    current_slab: usize,
    free: usize,
    places: usize,
    slab_bytes: usize,
    /// The same numbers for all slabs of this size together.
    all_free: usize,
    all_places: usize,
}

/// The control that tells the utilization, in the form that needs no look-up by name.
struct Slabs([usize; 3]);

/// Returns `None` unless jemalloc is the global allocator.
pub(crate) fn heap() -> Option<&'static dyn Heap> {
    static SLABS: OnceLock<Slabs> = OnceLock::new();
    let mut control = [0; 3];
    let mut length = 3;
    let name = c"experimental.utilization.query";
    // SAFETY: the name ends with a zero byte, and the array has the stated length.
    let status = unsafe { jemalloc::mallctlnametomib(name.as_ptr(), control.as_mut_ptr(), &raw mut length) };
    (status == 0 && shoal_process::allocator::used_bytes() > 0)
        .then(|| SLABS.get_or_init(|| Slabs(control)) as &dyn Heap)
}

impl Heap for Slabs {
    fn is_worth_moving(&self, block: Block) -> bool {
        if block.size_bytes() > SLAB_BLOCK_MAX_BYTES {
            return false;
        }
        let mut address = block.address();
        let mut found = Utilization::default();
        let mut size = size_of::<Utilization>();
        let input = (&raw mut address).cast::<c_void>();
        let output = (&raw mut found).cast::<c_void>();
        // SAFETY: the address is in a live block of jemalloc.
        // The input and the output have the sizes that the control expects.
        let status = unsafe {
            jemalloc::mallctlbymib(
                self.0.as_ptr(),
                self.0.len(),
                output,
                &raw mut size,
                input,
                size_of::<usize>(),
            )
        };
        status == 0
            && found.is_sparse()
            && address.addr().wrapping_sub(found.current_slab) >= found.slab_bytes
    }

    fn set_cache(&self, mut is_on: bool) {
        let name = c"thread.tcache.enabled";
        // SAFETY: the name ends with a zero byte, and the control takes one `bool`.
        unsafe {
            jemalloc::mallctl(
                name.as_ptr(),
                null_mut(),
                null_mut(),
                (&raw mut is_on).cast(),
                size_of::<bool>(),
            )
        };
    }
}

impl Utilization {
    /// Whether the slab has about the average share of free places, or more.
    /// Slabs with equal shares must move too.
    fn is_sparse(&self) -> bool {
        self.all_free > self.all_places / FREE_SHARE
            && self.free * self.all_places * 8 >= self.all_free * self.places * 7
    }
}
