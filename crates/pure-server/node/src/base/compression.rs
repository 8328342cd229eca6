//! Gives `value-compression` its turns, its thread for trainings and the facts about memory.

use super::Below;
use crate::dataset::relief_limit_bytes;
use shoal_store::compression::Compression;

/// Values that become plain leave this part of the memory limit free for writes.
const FREE_SHARE: u64 = 8;

#[derive(Debug, Default)]
pub(crate) struct Compressor {
    /// The memory that the process may use, or 0 if it is unknown.
    available_bytes: u64,
}

impl Compressor {
    pub fn begin_period(&mut self, below: &mut Below<'_>, period_us: u64) {
        if !below.dataset.keys().has_relief() {
            return;
        }
        if self.available_bytes == 0 {
            self.available_bytes = below.host.process().stats().available_bytes();
        }
        let limit_bytes = self.limit_bytes(below);
        let room_bytes =
            (limit_bytes - limit_bytes / FREE_SHARE).saturating_sub(below.host.used_memory_bytes());
        below.base.dataset.begin_compression_period(period_us, room_bytes);
    }

    /// See [`relief_limit_bytes`].
    #[inline]
    pub fn limit_bytes(&self, base: &super::Base) -> u64 {
        relief_limit_bytes(base.core.config.maxmemory_bytes, self.available_bytes)
    }

    #[inline]
    pub fn has_work(base: &super::Base) -> bool {
        // A change would copy each page that a forked child shares.
        base.dataset.keys().compression().is_some_and(Compression::has_work)
            && !base.dataset.keys().frozen_pages
            && !base.is_script_running()
    }

    #[inline]
    pub fn run_slice(below: &mut Below<'_>) {
        if Self::has_work(below) {
            below.base.dataset.compress();
        }
        start_training(below);
    }
}

#[inline]
pub(super) fn start_training(below: &mut Below<'_>) {
    if let Some(training) = below.base.dataset.compression_mut().and_then(Compression::take_training) {
        below.host.process().train(training);
    }
}
