//! The parts that leave a collection, and may take long to free.

use crate::sharing::record_left;
use std::fmt::Debug;

/// The elements or nodes that a command has removed from a collection.
#[derive(Debug)]
pub struct Removed {
    _parts: Box<dyn Debug + Send>,
    pub(crate) effort: usize,
    pub(crate) size_bytes: usize,
}

impl Removed {
    /// `effort` is the approximate number of allocations.
    pub fn new(parts: impl Debug + Send + 'static, effort: usize, size_bytes: usize) -> Self {
        // A view may still have the parts.
        record_left(size_bytes);
        Self { _parts: Box::new(parts), effort, size_bytes }
    }
}
