//! The progress and the cancellation of a running command of the manager.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Lets another thread follow and cancel a command. All clones refer to the same command.
#[derive(Clone, Debug, Default)]
pub struct Control {
    is_cancelled: Arc<AtomicBool>,
    done: Arc<AtomicU64>,
}

impl Control {
    /// Asks the command to stop at the next point at which no slot is open.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    /// The position of the progress bar. A command that moves slots counts slots, also those that are partly
    /// copied.
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    pub(crate) fn report(&self, done: u64) {
        self.done.store(done, Ordering::Relaxed);
    }

    /// The flag that a signal handler sets to cancel the command.
    pub fn flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_cancelled)
    }
}
