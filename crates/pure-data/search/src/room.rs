//! The memory that an index may take while it is built.

use crate::indexes::Age;

/// A build that has taken less than this part of the limit (1/64) needs no reserve.
const SMALL_SHARE: u64 = 64;
/// A new index leaves this part of the limit (1/16) to the writers.
const RESERVE_SHARE: u64 = 16;
/// An index that has fitted before may exceed the limit by this part (1/8).
/// Its size depends on the order of the keys.
const EXCESS_SHARE: u64 = 8;

#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub used_bytes: u64,
    pub limit_bytes: u64,
    /// A full memory causes errors, and no evictions. For a replica, this applies after its promotion.
    pub refuses_writes: bool,
    pub is_replica: bool,
}

/// The scan of an index, and the linking of the vectors that it has found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Build {
    pub age: Age,
    /// The size of the index before the scan.
    pub first_bytes: usize,
    pub is_paused: bool,
}

impl Room {
    pub fn is_exceeded(self) -> bool {
        self.used_bytes > self.limit_bytes
    }

    pub(crate) fn allows(self, build: Build, index_bytes: usize) -> bool {
        let Self { used_bytes, limit_bytes, refuses_writes, is_replica } = self;
        let is_small = (index_bytes.saturating_sub(build.first_bytes) as u64) < limit_bytes / SMALL_SHARE;
        if build.age == Age::Old || !refuses_writes || is_small {
            return used_bytes < limit_bytes.saturating_add(limit_bytes / EXCESS_SHARE);
        }
        // A replica keeps half of the reserve, so that it completes each index that its primary completes.
        used_bytes < limit_bytes - limit_bytes / RESERVE_SHARE / (1 + u64::from(is_replica))
    }
}
