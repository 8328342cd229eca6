//! The latency monitors of predixy: histograms of the time that some commands need.

/// A histogram of the time that some commands need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatencyMonitor {
    pub name: String,
    /// By the ids of the commands. The last value is for commands without an id.
    pub covers: Vec<bool>,
    /// The ends of the steps in microseconds, in ascending order.
    pub steps_us: Vec<u64>,
}

/// The requests of a latency monitor by their duration: the sum of microseconds and the number for each step.
/// The last step has no end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Steps(pub Vec<(u64, u64)>);

impl Steps {
    /// The steps of these monitors, without measurements.
    pub(crate) fn for_all(monitors: &[LatencyMonitor]) -> Vec<Self> {
        monitors.iter().map(|monitor| Self(vec![(0, 0); monitor.steps_us.len() + 1])).collect()
    }

    pub(crate) fn record(&mut self, monitor: &LatencyMonitor, duration_us: u64) {
        let step = monitor.steps_us.partition_point(|&end_us| end_us < duration_us);
        if let Some((sum_us, count)) = self.0.get_mut(step) {
            *sum_us += duration_us;
            *count += 1;
        }
    }

    pub fn add(&mut self, other: &Self) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            *own = (own.0 + other.0, own.1 + other.1);
        }
    }
}
