//! The counters of a whole pool.

use crate::latency::{LatencyMonitor, Steps};

#[derive(Debug)]
pub struct Counters {
    refused: u64,
    ejections: u64,
    monitors: Vec<Steps>,
}

impl Counters {
    /// The number of requests that have an error of the proxy as their reply.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    pub fn ejections(&self) -> u64 {
        self.ejections
    }

    /// In the order of [`crate::Settings::monitors`].
    pub fn monitors(&self) -> &[Steps] {
        &self.monitors
    }

    pub(crate) fn new(monitors: &[LatencyMonitor]) -> Self {
        Self { refused: 0, ejections: 0, monitors: Steps::for_all(monitors) }
    }

    pub(crate) fn replace_monitors(&mut self, monitors: &[LatencyMonitor]) {
        self.monitors = Steps::for_all(monitors);
    }

    pub(crate) fn record_refusal(&mut self) {
        self.refused += 1;
    }

    pub(crate) fn take_refused(&mut self) -> u64 {
        std::mem::take(&mut self.refused)
    }

    pub(crate) fn record_ejection(&mut self) {
        self.ejections += 1;
    }

    pub(crate) fn record_latency(&mut self, index: usize, monitor: &LatencyMonitor, duration_us: u64) {
        self.monitors[index].record(monitor, duration_us);
    }
}
