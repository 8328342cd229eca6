//! Tells defragmentation which blocks are in sparse slabs of jemalloc.
//!
//! A slab is a group of pages for blocks of one size. It returns to the system only when all its blocks are
//! free. New blocks fill the oldest slab that has room, so copies of the blocks in sparse slabs come
//! together. All slabs of one size form a *bin*.

#![allow(unsafe_code, reason = "the controls of jemalloc")]

use shoal_store::mover::{Block, Heap};
use std::ffi::CStr;
use std::ptr::null_mut;
use std::sync::OnceLock;
use tikv_jemalloc_sys as jemalloc;

/// The largest block in a slab. Larger blocks have pages of their own.
/// On Arm, the pages of jemalloc have 64 KiB.
const SLAB_BLOCK_MAX_BYTES: usize = if cfg!(target_arch = "aarch64") { 224 * 1024 } else { 14 * 1024 };

/// Blocks of one size stay where they are while at most this part of their places is free.
const FREE_SHARE: usize = 32;

/// The result of `experimental.utilization.batch_query` for one block.
#[derive(Default)]
#[repr(C)]
struct Slab {
    free: usize,
    places: usize,
    size_bytes: usize,
}

/// The name of a control, as numbers that need no look-up.
#[derive(Clone, Copy)]
struct Control<const LENGTH: usize>([usize; LENGTH]);

struct Slabs {
    query: Control<3>,
    /// The numbers of blocks and of slabs in a bin. They are those of the last epoch of the statistics, which
    /// each check of defragmentation renews.
    bin_blocks: Control<6>,
    bin_slabs: Control<6>,
    /// The size of the blocks in each bin, in ascending order.
    bin_sizes: Vec<usize>,
}

/// Returns `None` unless jemalloc is the global allocator.
pub(crate) fn heap() -> Option<&'static dyn Heap> {
    static SLABS: OnceLock<Option<Slabs>> = OnceLock::new();
    if shoal_process::allocator::used_bytes() == 0 {
        return None;
    }
    Some(SLABS.get_or_init(Slabs::new).as_ref()?)
}

impl Heap for Slabs {
    fn is_worth_moving(&self, block: Block) -> bool {
        block.size_bytes() <= SLAB_BLOCK_MAX_BYTES
            && self
                .slab_of(block)
                .is_some_and(|slab| self.is_sparse(&slab) && !self.is_filled_next(block, &slab))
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

impl Slabs {
    fn new() -> Option<Self> {
        let bin_size = Control::<4>::named(c"arenas.bin.0.size")?;
        let bin_sizes = (0..usize::from(u8::MAX)).map_while(|bin| bin_size.figure_of(bin));
        Some(Self {
            query: Control::named(c"experimental.utilization.batch_query")?,
            // The arena 4096 means all arenas together.
            bin_blocks: Control::named(c"stats.arenas.4096.bins.0.curregs")?,
            bin_slabs: Control::named(c"stats.arenas.4096.bins.0.curslabs")?,
            bin_sizes: bin_sizes.filter(|&bytes| bytes > 0).collect(),
        })
    }

    /// Returns `None` if the slab is full, or if the block has pages of its own.
    fn slab_of(&self, block: Block) -> Option<Slab> {
        let mut address = block.address();
        let mut slab = Slab::default();
        let mut size = size_of::<Slab>();
        // SAFETY: the address is in a live block of jemalloc.
        // The input and the output have the sizes that the control expects.
        let status = unsafe {
            jemalloc::mallctlbymib(
                self.query.0.as_ptr(),
                self.query.0.len(),
                (&raw mut slab).cast(),
                &raw mut size,
                (&raw mut address).cast(),
                size_of::<usize>(),
            )
        };
        if status == 0 && slab.free > 0 { Some(slab) } else { None }
    }

    /// Whether the slab has about the average share of free places in its bin, or more.
    /// Slabs with equal shares must move too.
    fn is_sparse(&self, slab: &Slab) -> bool {
        let Ok(bin) = self.bin_sizes.binary_search(&slab.block_bytes()) else { return false };
        let all_places = self.bin_slabs.figure_of(bin).unwrap_or(0) * slab.places;
        let all_free = all_places.saturating_sub(self.bin_blocks.figure_of(bin).unwrap_or(0));
        all_free > all_places / FREE_SHARE && slab.free * all_places * 8 >= all_free * slab.places * 7
    }

    /// Whether a copy of a block would land in the same slab. jemalloc does not tell that, so a trial does.
    fn is_filled_next(&self, block: Block, slab: &Slab) -> bool {
        // SAFETY: the size of a bin's blocks is not zero.
        let trial = unsafe { jemalloc::mallocx(slab.block_bytes(), jemalloc::MALLOCX_TCACHE_NONE) };
        if trial.is_null() {
            return true;
        }
        let is_near = trial.addr().abs_diff(block.address().addr()) < slab.size_bytes;
        let is_same = is_near && self.slab_of(block).is_none_or(|now| now.free < slab.free);
        // SAFETY: the block was allocated above, with this size.
        unsafe { jemalloc::sdallocx(trial, slab.block_bytes(), jemalloc::MALLOCX_TCACHE_NONE) };
        is_same
    }
}

impl Slab {
    fn block_bytes(&self) -> usize {
        self.size_bytes / self.places
    }
}

impl<const LENGTH: usize> Control<LENGTH> {
    fn named(name: &CStr) -> Option<Self> {
        let mut numbers = [0; LENGTH];
        let mut length = LENGTH;
        // SAFETY: the name ends with a zero byte, and the array has the stated length.
        let status =
            unsafe { jemalloc::mallctlnametomib(name.as_ptr(), numbers.as_mut_ptr(), &raw mut length) };
        if status == 0 { Some(Self(numbers)) } else { None }
    }

    /// Reads a figure of a bin. The last part of the name is the figure, and the part before it is the bin.
    fn figure_of(mut self, bin: usize) -> Option<usize> {
        self.0[LENGTH - 2] = bin;
        let mut figure = 0_usize;
        let mut size = size_of::<usize>();
        // SAFETY: the output has the stated size, and jemalloc checks the numbers of the name.
        let status = unsafe {
            jemalloc::mallctlbymib(
                self.0.as_ptr(),
                LENGTH,
                (&raw mut figure).cast(),
                &raw mut size,
                null_mut(),
                0,
            )
        };
        if status == 0 { Some(figure) } else { None }
    }
}
