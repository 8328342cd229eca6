//! The bounds of a query, and the account of its memory and work.

use shoal_protocol::{ErrorReply, Outcome};

pub const EXPRESSION_MAX_BYTES: usize = 64 << 10;
/// The sum of all expressions of a command, with the values of their parameters.
pub const ALL_EXPRESSIONS_MAX_BYTES: usize = 256 << 10;
pub const EXPRESSION_DEPTH_MAX: usize = 64;
pub const STEPS_MAX: usize = 256;
/// The values of one row, and the keys of one SORTBY.
pub const PROPERTIES_MAX: usize = 2048;
/// Each use searches the properties, so this limit bounds the time for parsing.
pub const PROPERTY_USES_MAX: usize = 16_384;
/// A row with lists belongs to one group for each combination of their elements.
pub const GROUPS_PER_ROW_MAX: usize = 1 << 16;
pub const SAMPLE_MAX: usize = 1000;
pub const SPELLING_DISTANCE_MAX: usize = 4;

/// The memory of the rows of a query, and the work that no budget has paid yet.
#[derive(Debug)]
pub struct Meter {
    used_bytes: usize,
    max_bytes: usize,
    work_ns: usize,
}

impl Meter {
    pub fn new(max_bytes: usize) -> Self {
        Self { used_bytes: 0, max_bytes, work_ns: 0 }
    }

    /// Counts memory, and the work of filling it.
    pub fn reserve(&mut self, bytes: usize) -> Outcome {
        self.used_bytes = self.used_bytes.saturating_add(bytes);
        self.work(bytes / 2);
        if self.used_bytes <= self.max_bytes {
            return Ok(());
        }
        Err(ErrorReply::from(format!(
            "SEARCH_LIMIT_OVER The rows of the query need more than {} bytes. Narrow the query, load fewer fields or use LIMIT",
            self.max_bytes
        )))
    }

    pub fn release(&mut self, bytes: usize) {
        self.used_bytes = self.used_bytes.saturating_sub(bytes);
    }

    /// Releases all that was reserved since [`Self::used_bytes`] returned this number.
    pub fn release_to(&mut self, used_bytes: usize) {
        self.used_bytes = used_bytes;
    }

    pub fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    pub fn work(&mut self, work_ns: usize) {
        self.work_ns = self.work_ns.saturating_add(work_ns);
    }

    pub fn take_work_ns(&mut self) -> usize {
        std::mem::take(&mut self.work_ns)
    }
}

/// Refuses a count above its limit.
pub fn check(count: usize, max: usize, things: &str) -> Outcome {
    if count <= max {
        Ok(())
    } else {
        Err(format!("SEARCH_LIMIT_OVER Too many {things}: the limit is {max}").into())
    }
}
