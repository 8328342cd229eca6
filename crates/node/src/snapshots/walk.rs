//! Paces a snapshot without fork. The walk stays a little ahead of the thread that writes, and writers wait if they would cost
//! too much.
//!
//! | a command changes | it waits while |
//! |---|---|
//! | a large collection that is not written yet | the thread has not written it, but at most 5 s |
//! | another key that is not saved yet, or any key of a full cache | the old values of changed keys exceed their limit |
//!
//! No command waits for a disk, replica or other node that takes no bytes. The snapshot ends if that needs too much memory.

use crate::dataset::Dataset;
use crate::host::{Backlog, Host, SnapshotContext, SnapshotTarget};
use shoal_state_machine::Monotonic;
use shoal_store::ChangeCost;

/// The walk stops while the work of the thread exceeds this share of the used memory (1/100), within these bounds.
const AHEAD_SHARE: u64 = 100;
const AHEAD_MIN_BYTES: u64 = 512 * 1024;
const AHEAD_MAX_BYTES: u64 = 4 * 1024 * 1024;
/// The old values of changed keys can take this share of the used memory (1/25), and at least `CHANGED_MIN_BYTES`.
const CHANGED_SHARE: u64 = 25;
const CHANGED_MIN_BYTES: u64 = 1024 * 1024;
/// While the thread makes no progress for `STALL_MS`, as during a sync of the disk, old values can take a reserve of this many
/// quarters of their limit.
const RESERVE_QUARTERS: u64 = 3;
const STALL_MS: u64 = 15;
/// A receiver that has taken no bytes for this time is stuck.
const STUCK_AFTER_MS: u64 = 200;
/// The same time for a disk. It is also the longest wait for large collections, which are copied afterwards.
const PATIENCE_MS: u64 = 5000;
/// The wait for large collections is over when no command has waited for this time.
const CALM_MS: u64 = 100;
/// The additional memory for old values while the receiver is stuck. It equals the default limit of a replica's output.
const STUCK_MAX_BYTES: u64 = 256 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Walk {
    /// Keys are left to visit.
    is_visiting: bool,
    /// The bytes go to another server.
    is_sent: bool,
    ahead_bytes: u64,
    changed_max_bytes: u64,
    /// The part of the reserve that old values can take now.
    reserve_bytes: u64,
    backlog: Backlog,
    /// The last time at which the thread made progress, or had nothing to do.
    moved_at: Monotonic,
    has_waiting: bool,
    /// Keys were evicted during the walk. So every write can make the snapshot keep further keys.
    has_evicted: bool,
    delay: Option<Delay>,
}

/// A time in which commands wait for large collections.
#[derive(Clone, Copy, Debug)]
struct Delay {
    began_at: Monotonic,
    /// The last time at which a command waited.
    waited_at: Monotonic,
}

impl Delay {
    fn is_too_long_at(self, time: Monotonic) -> bool {
        time.ms_since(self.began_at) >= PATIENCE_MS
    }
}

/// What the node must do after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Nothing,
    /// Commands that have waited can try again.
    Resume,
    /// The receiver is stuck, and the memory for old values is used up.
    GiveUp,
}

impl Walk {
    pub fn new(now: Monotonic, target: SnapshotTarget, context: &SnapshotContext) -> Self {
        Self {
            is_visiting: true,
            is_sent: matches!(target, SnapshotTarget::Stream | SnapshotTarget::Slots),
            ahead_bytes: (context.options.used_memory_bytes / AHEAD_SHARE)
                .clamp(AHEAD_MIN_BYTES, AHEAD_MAX_BYTES),
            changed_max_bytes: CHANGED_MIN_BYTES.max(context.options.used_memory_bytes / CHANGED_SHARE),
            reserve_bytes: 0,
            backlog: Backlog::default(),
            moved_at: now,
            has_waiting: false,
            has_evicted: false,
            delay: None,
        }
    }

    pub fn step(&mut self, now: Monotonic, host: &mut dyn Host, dataset: &mut Dataset) -> Step {
        let (shell, before) = (host.snapshots(), self.backlog);
        self.backlog = shell.backlog();
        let slice_bytes = shell.slice_bytes();
        let has_moved = self.backlog.batches != before.batches;
        if has_moved || self.backlog.bytes != before.bytes || self.backlog.weight.work == 0 {
            self.moved_at = now;
        }
        let has_more_room = self.adjust_reserve(now, before.weight.changed);
        // While the thread is behind, the values of many turns go into one batch.
        if self.has_work() || self.is_visiting && dataset.keys().saved_weight().work >= slice_bytes {
            let budget_bytes = if self.has_work() { slice_bytes } else { 0 };
            self.is_visiting = !dataset.continue_walk(budget_bytes, &mut |batch| shell.write(batch));
            self.backlog.weight = shell.backlog().weight;
            if !self.is_visiting {
                shell.close();
            }
        }
        let is_stuck = self.is_stuck(now);
        if is_stuck && self.backlog.weight.changed > self.changed_max_bytes + STUCK_MAX_BYTES {
            return Step::GiveUp;
        }
        let mut is_delay_over = false;
        if let Some(delay) = &mut self.delay
            && self.has_waiting
            && !delay.is_too_long_at(delay.waited_at)
        {
            (delay.waited_at, is_delay_over) = (now, delay.is_too_long_at(now));
        }
        self.delay.take_if(|delay| now.ms_since(delay.waited_at) >= CALM_MS);
        let can_resume = self.has_waiting && (has_moved || has_more_room || is_stuck || is_delay_over);
        self.has_waiting &= !can_resume;
        if can_resume { Step::Resume } else { Step::Nothing }
    }

    /// Opens the reserve during a stall, and returns whether it has grown. Afterwards it shrinks by half of the written bytes, so
    /// writers continue at half of the thread's speed.
    fn adjust_reserve(&mut self, now: Monotonic, changed_before_bytes: u64) -> bool {
        let before_bytes = self.reserve_bytes;
        self.reserve_bytes = if now.ms_since(self.moved_at) >= STALL_MS {
            self.whole_reserve_bytes()
        } else {
            let taken_bytes = before_bytes.min(changed_before_bytes.saturating_sub(self.changed_max_bytes));
            taken_bytes.saturating_sub(changed_before_bytes.saturating_sub(self.backlog.weight.changed) / 2)
        };
        self.reserve_bytes > before_bytes
    }

    fn whole_reserve_bytes(&self) -> u64 {
        self.changed_max_bytes / 4 * RESERVE_QUARTERS
    }

    /// The time at which the reserve opens for the commands that wait.
    pub fn wake_at(&self) -> Option<Monotonic> {
        let is_closed = self.reserve_bytes < self.whole_reserve_bytes();
        (self.has_waiting && is_closed).then(|| self.moved_at.plus_ms(STALL_MS))
    }

    pub fn has_work(&self) -> bool {
        self.is_visiting && self.backlog.weight.work < self.ahead_bytes
    }

    fn is_stuck(&self, now: Monotonic) -> bool {
        now.ms_since(self.moved_at) >= if self.is_sent { STUCK_AFTER_MS } else { PATIENCE_MS }
    }

    pub fn record_eviction(&mut self) {
        self.has_evicted = true;
    }

    pub fn has_waiting(&self) -> bool {
        self.has_waiting
    }

    /// Whether a command must wait before it changes this key. [`Step::Resume`] follows then.
    pub fn must_wait(&mut self, now: Monotonic, dataset: &mut Dataset, database: usize, key: &[u8]) -> bool {
        let must_wait = !self.is_stuck(now)
            && match dataset.prepare_change(database, key) {
                ChangeCost::Nothing if !self.has_evicted => false,
                ChangeCost::Nothing | ChangeCost::Memory => {
                    self.backlog.weight.changed > self.changed_max_bytes + self.reserve_bytes
                }
                ChangeCost::Delay => {
                    !self.delay.get_or_insert(Delay { began_at: now, waited_at: now }).is_too_long_at(now)
                }
            };
        self.has_waiting |= must_wait;
        must_wait
    }
}
