//! Memory that is allocated for the missing pages of an array, and is never touched.
//!
//! The allocator counts it, so `maxmemory` and all figures of memory see the full size of an array. The
//! system maps none of it, so even gigabytes take little time.

use std::sync::{Arc, Mutex, PoisonError};

/// The memory of a page. Its product with a power of two is also a size class of the allocator.
pub(crate) const UNIT_BYTES: usize = 7168;
const BLOCK_MAX_UNITS: usize = 8192;

/// Clones share the blocks, as they share pages. The blocks follow the clone that lacks the fewest pages.
#[derive(Clone, Debug)]
pub(crate) struct Reservation {
    units: usize,
    blocks: Arc<Mutex<Blocks>>,
}

#[derive(Debug, Default)]
struct Blocks {
    units: usize,
    /// From the largest to the smallest.
    stack: Vec<Vec<u8>>,
}

impl Reservation {
    pub fn new(units: usize) -> Self {
        let mut blocks = Blocks::default();
        blocks.resize(units);
        Self { units, blocks: Arc::new(Mutex::new(blocks)) }
    }

    /// Frees the memory for one page.
    pub fn release_unit(&mut self) {
        self.units -= 1;
        let mut blocks = self.blocks.lock().unwrap_or_else(PoisonError::into_inner);
        if blocks.units > self.units {
            blocks.resize(self.units);
        }
    }
}

impl Blocks {
    /// Replaces blocks instead of shrinking them, because the allocator could copy their bytes.
    fn resize(&mut self, units: usize) {
        while self.units > units
            && let Some(block) = self.stack.pop()
        {
            self.units -= block.capacity() / UNIT_BYTES;
        }
        while let Some(power) = (units - self.units).min(BLOCK_MAX_UNITS).checked_ilog2() {
            let mut block = Vec::new();
            // The array also works without its reservation.
            if block.try_reserve_exact(UNIT_BYTES << power).is_err() {
                return;
            }
            self.units += 1 << power;
            self.stack.push(block);
        }
    }
}
