//! Paces a snapshot without fork. The walk stays a little ahead of the thread that writes.
//!
//! No command waits for the snapshot. The old values of changed keys go to the thread at once, and the walk pauses until they
//! are written. If the disk or the receiver is stuck and the old values grow too much, the snapshot ends.

use crate::dataset::Dataset;
use crate::host::{Backlog, Host, SnapshotContext, SnapshotTarget};
use shoal_state_machine::Monotonic;

/// The walk stops while the work of the thread exceeds this share of the used memory (1/100), within these bounds.
const AHEAD_SHARE: u64 = 100;
const AHEAD_MIN_BYTES: u64 = 512 * 1024;
const AHEAD_MAX_BYTES: u64 = 4 * 1024 * 1024;
/// Another server that has taken no bytes for this time is stuck.
const RECEIVER_STUCK_MS: u64 = 200;
/// The same time for a disk.
const DISK_STUCK_MS: u64 = 5000;
/// The additional memory for old values while the thread is stuck. It equals the default limit of a replica's output.
const STUCK_MAX_BYTES: u64 = 256 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Walk {
    /// Keys are left to visit.
    is_visiting: bool,
    ahead_bytes: u64,
    stuck_after_ms: u64,
    backlog: Backlog,
    /// The last time at which the thread made progress, or had nothing to do.
    moved_at: Monotonic,
    /// The memory of the snapshot at that time.
    moved_memory_bytes: u64,
    must_give_up: bool,
}

impl Walk {
    pub fn new(now: Monotonic, target: SnapshotTarget, context: &SnapshotContext) -> Self {
        let is_sent = matches!(target, SnapshotTarget::Stream | SnapshotTarget::Slots);
        Self {
            is_visiting: true,
            ahead_bytes: (context.options.used_memory_bytes / AHEAD_SHARE)
                .clamp(AHEAD_MIN_BYTES, AHEAD_MAX_BYTES),
            stuck_after_ms: if is_sent { RECEIVER_STUCK_MS } else { DISK_STUCK_MS },
            backlog: Backlog::default(),
            moved_at: now,
            moved_memory_bytes: 0,
            must_give_up: false,
        }
    }

    pub fn step(&mut self, now: Monotonic, host: &mut dyn Host, dataset: &mut Dataset) {
        let (shell, before) = (host.snapshots(), self.backlog);
        self.backlog = shell.backlog();
        let (slice_bytes, memory_bytes) = (shell.slice_bytes(), dataset.keys().snapshot_memory().bytes());
        let has_moved = self.backlog.batches != before.batches || self.backlog.bytes != before.bytes;
        if has_moved || self.backlog.weight == 0 {
            (self.moved_at, self.moved_memory_bytes) = (now, memory_bytes);
        }
        // Only the growth counts. So a short stall does not end a snapshot that already keeps many old values.
        self.must_give_up = now.ms_since(self.moved_at) >= self.stuck_after_ms
            && memory_bytes > self.moved_memory_bytes + STUCK_MAX_BYTES;
        // While the thread is behind, the values of many turns go into one batch.
        if self.has_work() || self.is_visiting && dataset.keys().saved_weight() >= slice_bytes {
            let budget_bytes = if self.has_work() { slice_bytes } else { 0 };
            self.is_visiting = !dataset.continue_walk(budget_bytes, &mut |batch| shell.write(batch));
            self.backlog.weight = shell.backlog().weight;
            if !self.is_visiting {
                shell.close();
            }
        }
    }

    pub fn has_work(&self) -> bool {
        self.is_visiting && self.backlog.weight < self.ahead_bytes
    }

    pub fn must_give_up(&self) -> bool {
        self.must_give_up
    }
}
