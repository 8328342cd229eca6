//! The clocks of the process.

use shoal_state_machine::{Monotonic, Now};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Reads the clocks of the process. All copies return the same time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock {
    /// Creates a clock that starts now. It starts at one second, so that the time 0 can mean "never".
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }

    pub fn monotonic(&self) -> Monotonic {
        Monotonic(1_000_000 + u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    pub fn now(&self) -> Now {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now {
            monotonic: self.monotonic(),
            unix_us: u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX),
        }
    }
}
