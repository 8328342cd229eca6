//! Collects the parts that a command removes from a collection, so that another thread can free them.

use crate::keyspace::{LAZY_FREE_BYTES, LAZY_FREE_EFFORT};
use crate::removed::Removed;
use std::fmt::Debug;

/// The number of collected parts that are measured. Measuring all would take about as long as freeing them.
const MEASURED_MAX: usize = 64;

/// The removed parts. The first ones are freed at once, so a small removal allocates nothing.
#[derive(Debug)]
pub struct Removal<T> {
    parts: Vec<T>,
    /// The allocations and the bytes of the collected parts that were measured.
    /// Without such parts, those of the freed ones.
    measured: (usize, usize),
}

impl<T> Default for Removal<T> {
    fn default() -> Self {
        Self { parts: Vec::new(), measured: (0, 0) }
    }
}

impl<T: Debug + Send + 'static> Removal<T> {
    /// Frees or collects a part. `measure` returns its number of allocations and its bytes.
    pub fn add(&mut self, part: T, measure: impl FnOnce(&T) -> (usize, usize)) {
        if self.parts.len() < MEASURED_MAX {
            let (effort, bytes) = measure(&part);
            self.measured = (self.measured.0 + effort, self.measured.1 + bytes);
            if self.parts.is_empty() {
                if self.measured.0 <= LAZY_FREE_EFFORT && self.measured.1 <= LAZY_FREE_BYTES {
                    return;
                }
                self.measured = (effort, bytes);
            }
        }
        self.parts.push(part);
    }

    /// The collected parts, if there are any.
    #[inline]
    pub fn finish(self) -> Option<Removed> {
        let count = self.parts.len();
        let (effort, bytes) = self.measured;
        let estimate = |sum: usize| sum.saturating_mul(count) / count.min(MEASURED_MAX);
        (count > 0).then(|| Removed::new(self.parts, estimate(effort), estimate(bytes)))
    }
}
