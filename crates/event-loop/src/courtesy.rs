//! Lets other threads run in the middle of long work.
//!
//! Linux often wakes a local client on a processor that is busy. The client then waits until the next tick, which can be 4 ms.

use std::time::Instant;

/// After giving way, a thread runs this many times as long as it was away. So a busy neighbour cannot starve it.
const RUN_PER_ABSENCE: u32 = 4;

#[derive(Debug, Default)]
pub struct Courtesy {
    next_at: Option<Instant>,
}

impl Courtesy {
    /// Gives the processor to a waiting thread, unless the last one has kept it for long.
    pub fn give_way(&mut self, now: Instant) {
        if self.next_at.is_none_or(|at| now >= at) {
            std::thread::yield_now();
            self.next_at = Some(now + now.elapsed() * (1 + RUN_PER_ABSENCE));
        }
    }
}
