//! The disk of one process's disk tier. Transfers end late and in any order, the disk stalls, and a read can
//! return a wrong bit. The files can also be damaged permanently.

use super::heap::outside;
use shoal_state_machine::Rng;
use shoal_store::testing::TestDisk;

/// The longest usual time between two ends of transfers.
const DELAY_MAX_US: u64 = 500;
/// One in this many such times is a stall of up to this length.
const STALL_SHARE: u64 = 500;
const STALL_MAX_US: u64 = 100_000;
/// One in this many transfers is followed by a damaged read. The node reads again, and gets the right bytes.
const DAMAGED_SHARE: u64 = 50;
/// Lasting damage changes one in about this many bytes, so it hits most records.
const DAMAGE_DISTANCE_BYTES: usize = 40;

pub(super) struct TierDisk {
    pub disk: TestDisk,
    rng: Rng,
    /// The time at which the next transfers end.
    next_us: Option<u64>,
}

impl TierDisk {
    pub fn new(seed: u64) -> Self {
        Self { disk: TestDisk::with_runner(|work| outside(work)), rng: Rng::new(seed), next_us: None }
    }

    pub fn damage(&mut self) {
        self.disk.damage_files(|| 1 + self.rng.index(2 * DAMAGE_DISTANCE_BYTES));
    }

    /// Ends some of the running transfers, if their time has come.
    pub fn before_turn(&mut self, now_us: u64, space: Result<(), String>) {
        outside(|| self.disk.set_error(space.err().as_deref()));
        if self.next_us.take_if(|at_us| *at_us <= now_us).is_none() {
            return;
        }
        let running = self.disk.running();
        for left in (1..=running).rev().take(1 + self.rng.index(2 * running.max(1))) {
            self.disk.end(self.rng.index(left));
        }
        if self.rng.chance(1, DAMAGED_SHARE) {
            self.disk.damage_reads(1);
        }
    }

    /// Returns the time at which the next transfers end.
    pub fn after_turn(&mut self, now_us: u64) -> Option<u64> {
        if self.next_us.is_none() && self.disk.running() > 0 {
            let max_us = if self.rng.chance(1, STALL_SHARE) { STALL_MAX_US } else { DELAY_MAX_US };
            self.next_us = Some(now_us + 1 + self.rng.below(max_us));
        }
        self.next_us
    }
}
