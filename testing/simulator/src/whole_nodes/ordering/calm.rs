//! The times without faults. Only they promise the order and delivery of messages, and the work of clients that have left.

/// A fault still counts for this time after the cluster has settled. Nodes may use the cluster bus meanwhile.
const GRACE_US: u64 = 2_000_000;

#[derive(Debug, Default)]
pub(super) struct Calm {
    /// The begin and the end of each disturbance.
    disturbances: Vec<(u64, u64)>,
}

impl Calm {
    /// Records the time from the first fault of an episode until the cluster has settled.
    pub fn disturb(&mut self, begin_us: u64, settled_us: u64) {
        self.disturbances.push((begin_us, settled_us + GRACE_US));
    }

    pub fn covers(&self, begin_us: u64, end_us: u64) -> bool {
        self.disturbances.iter().all(|&(from_us, until_us)| end_us < from_us || until_us <= begin_us)
    }

    /// The time from which no recorded fault counts.
    pub fn returns_us(&self) -> u64 {
        self.disturbances.iter().map(|&(_, until_us)| until_us).max().unwrap_or(0)
    }
}
