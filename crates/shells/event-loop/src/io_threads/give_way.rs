//! Lets other threads run before this one sleeps.
//!
//! On a busy machine, clients and other threads cause more work in the meantime. So a thread wakes less often
//! for the same number of requests, and waking costs more than a request. On an idle processor, the call
//! returns at once.

use std::thread::yield_now;
use std::time::{Duration, Instant};

/// Another program may use the processor for long. Then this thread keeps its processor for a while.
const LONG: Duration = Duration::from_millis(1);
/// The number of calls without effect after a long absence.
const SKIPPED: u32 = 4096;
/// How often a thread gives way before it sleeps.
const TIMES_BEFORE_SLEEP: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct GiveWay {
    skipped: u32,
}

impl GiveWay {
    /// Gives way until there is work, but not for long.
    pub fn before_sleep(&mut self, has_work: impl Fn() -> bool) {
        for _ in 0..TIMES_BEFORE_SLEEP {
            self.once();
            if has_work() {
                return;
            }
        }
    }

    pub fn once(&mut self) {
        if self.skipped > 0 {
            self.skipped -= 1;
            return;
        }
        let began = Instant::now();
        yield_now();
        if began.elapsed() > LONG {
            self.skipped = SKIPPED;
        }
    }
}
