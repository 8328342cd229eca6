//! Lets other threads run in the middle of long work.
//!
//! Linux often wakes a local client on a processor that is busy.
//! The client then waits until the next tick, which can be 4 ms.

use std::time::{Duration, Instant};

/// A thread that keeps the processor for longer is not a client that has only waited for its reply.
const SHORT_ABSENCE: Duration = Duration::from_millis(1);
/// After a long absence, a thread keeps its processor this many times as long.
/// So a busy neighbour takes little of its time.
const RUN_PER_ABSENCE: u32 = 50;

#[derive(Debug, Default)]
pub struct Courtesy {
    next_at: Option<Instant>,
}

impl Courtesy {
    /// Gives the processor to a waiting thread, unless the last one has kept it for long.
    pub fn give_way(&mut self, now: Instant) {
        if self.next_at.is_none_or(|at| now >= at) {
            std::thread::yield_now();
            let absence = now.elapsed();
            self.next_at = (absence > SHORT_ABSENCE).then(|| now + absence * RUN_PER_ABSENCE);
        }
    }
}
