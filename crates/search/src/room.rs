//! The memory that first scans may use.

use crate::indexes::Age;

/// An index below this part of the limit (1/64) is always completed.
const SMALL_SHARE: u64 = 64;
/// A new index leaves this part of the limit (1/16) to the writers.
const RESERVE_SHARE: u64 = 16;
/// An index that has fitted before may exceed the limit by this part (1/8). Its size depends on the order of the keys.
const EXCESS_SHARE: u64 = 8;

#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub used_bytes: u64,
    pub limit_bytes: u64,
    /// A full memory causes errors here, and no evictions.
    pub refuses_writes: bool,
}

impl Room {
    pub fn is_exceeded(self) -> bool {
        self.used_bytes > self.limit_bytes
    }

    pub(crate) fn allows_scan(self, age: Age, index_bytes: usize) -> bool {
        let Self { used_bytes, limit_bytes, refuses_writes } = self;
        let end_bytes = if age == Age::New && refuses_writes {
            limit_bytes - limit_bytes / RESERVE_SHARE
        } else {
            limit_bytes.saturating_add(limit_bytes / EXCESS_SHARE)
        };
        used_bytes < end_bytes || (index_bytes as u64) < limit_bytes / SMALL_SHARE
    }
}
