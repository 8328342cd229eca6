//! Work for the thread of long reads, and its result.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Returns microseconds since some start.
type Stopwatch<'a> = &'a mut dyn FnMut() -> u64;

pub struct Job(Box<dyn FnOnce(Stopwatch<'_>) + Send>);

/// The place for the result of a [`Job`]. Dropping it cancels the job.
#[derive(Debug)]
pub struct Pending<T>(Arc<Mutex<Option<T>>>);

impl Job {
    /// `work` gets a function that returns its microseconds so far, or `None` if it is cancelled.
    pub fn new<T: Send + 'static>(
        work: impl FnOnce(&mut dyn FnMut() -> Option<u64>) -> T + Send + 'static,
    ) -> (Self, Pending<T>) {
        let pending = Pending(Arc::default());
        let place = Arc::downgrade(&pending.0);
        let run = move |stopwatch_us: Stopwatch<'_>| {
            let began_us = stopwatch_us();
            let is_wanted = || place.strong_count() > 0;
            let result = is_wanted()
                .then(|| work(&mut || is_wanted().then(|| stopwatch_us().saturating_sub(began_us))));
            if let Some(place) = place.upgrade() {
                *Pending(place).lock() = result;
            }
        };
        (Self(Box::new(run)), pending)
    }

    pub fn run(self, mut stopwatch_us: impl FnMut() -> u64) {
        (self.0)(&mut stopwatch_us);
    }
}

impl<T> Pending<T> {
    pub fn is_ready(&self) -> bool {
        self.lock().is_some()
    }

    pub fn take(&self) -> Option<T> {
        self.lock().take()
    }

    fn lock(&self) -> MutexGuard<'_, Option<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Job")
    }
}
