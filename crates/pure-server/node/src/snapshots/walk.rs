//! Paces a snapshot without fork. The walk stays a little ahead of the thread that writes.
//!
//! The old values of changed keys go to the thread at once, and the walk pauses until they are written.
//! `base/budget.rs` limits their memory.

use crate::dataset::Dataset;
use crate::host::{Backlog, Host, SnapshotContext};
use shoal_state_machine::Monotonic;
use shoal_store::tier::Tier;

/// The walk stops while the work of the thread exceeds this share of the used memory (1/100), within these
/// bounds. A small budget lowers the result further.
const AHEAD_SHARE: u64 = 100;
const AHEAD_MIN_BYTES: u64 = 512 * 1024;
const AHEAD_MAX_BYTES: u64 = 4 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Walk {
    /// Keys are left to visit.
    is_visiting: bool,
    /// The disk tier has not read the next cold values yet.
    awaits_disk: bool,
    ahead_bytes: u64,
    backlog: Backlog,
    /// The last time at which the thread made progress, or had nothing to do.
    moved_at: Monotonic,
}

impl Walk {
    pub fn new(now: Monotonic, context: &SnapshotContext) -> Self {
        Self {
            is_visiting: true,
            awaits_disk: false,
            ahead_bytes: (context.options.used_memory_bytes / AHEAD_SHARE)
                .clamp(AHEAD_MIN_BYTES, AHEAD_MAX_BYTES)
                .min(context.ahead_max_bytes),
            backlog: Backlog::default(),
            moved_at: now,
        }
    }

    pub fn step(&mut self, now: Monotonic, host: &mut dyn Host, dataset: &mut Dataset) {
        let shell = host.snapshots();
        self.awaits_disk = false;
        let before = self.backlog;
        self.backlog = shell.backlog();
        let slice_bytes = shell.slice_bytes().min(self.ahead_bytes);
        let has_moved = self.backlog.batches != before.batches || self.backlog.bytes != before.bytes;
        if has_moved || self.backlog.weight == 0 {
            self.moved_at = now;
        }
        // While the thread is behind, the values of many turns go into one batch.
        if self.has_work() || self.is_visiting && dataset.keys().saved_weight() >= slice_bytes {
            let budget_bytes = if self.has_work() { slice_bytes } else { 0 };
            self.is_visiting = !dataset.continue_walk(budget_bytes, &mut |batch| shell.write(batch));
            self.backlog.weight = shell.backlog().weight;
            self.awaits_disk = dataset.keys().tier().is_some_and(Tier::delays_snapshot);
            if !self.is_visiting {
                shell.close();
            }
        }
    }

    pub fn has_work(&self) -> bool {
        self.is_visiting && !self.awaits_disk && self.backlog.weight < self.ahead_bytes
    }

    pub fn moved_at(&self) -> Monotonic {
        self.moved_at
    }
}
