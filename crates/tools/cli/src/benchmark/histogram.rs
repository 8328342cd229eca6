//! The distribution of latencies, with the buckets and rounding of `redis-benchmark`, so that the results are
//! comparable.

/// The largest latency that the histogram distinguishes, in microseconds.
/// Longer latencies count as this value.
pub(super) const LATENCY_US_MAX: u64 = 3_000_000;
/// The smallest latency that the histogram must distinguish from zero, in microseconds.
const LATENCY_US_MIN: u64 = 10;

/// A histogram of latencies from 10 µs to 3 s.
#[derive(Clone, Debug)]
pub(super) struct Histogram(hdrhistogram::Histogram<u64>);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Percentile {
    pub percentile: f64,
    /// The largest latency that falls below it.
    pub value_us: u64,
    pub cumulative_count: u64,
}

/// The figures of a summary, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Summary {
    pub average: f64,
    pub minimum: f64,
    pub p50: f64,
    pub p95: f64,
    pub p99: f64,
    pub p999: f64,
    pub maximum: f64,
}

impl Histogram {
    /// Creates an empty histogram with this number of significant digits, from 1 to 5.
    pub(super) fn new(significant_digits: u32) -> Self {
        let digits = significant_digits.clamp(1, 5) as u8;
        let histogram = hdrhistogram::Histogram::new_with_bounds(LATENCY_US_MIN, LATENCY_US_MAX, digits);
        Self(histogram.expect("these bounds are valid"))
    }

    pub(super) fn record(&mut self, latency_us: u64, times: u64) {
        self.0.saturating_record_n(latency_us.min(LATENCY_US_MAX), times);
    }

    /// Adds what another histogram of the same precision has counted.
    pub(super) fn merge(&mut self, other: &Self) {
        self.0.add(&other.0).expect("both have the same bounds");
    }

    /// How many latencies were counted.
    pub(super) fn total(&self) -> u64 {
        self.0.len()
    }

    /// The usual figures.
    pub(super) fn summary(&self) -> Summary {
        let milliseconds = |microseconds: u64| microseconds as f64 / 1000.0;
        Summary {
            average: self.0.mean() / 1000.0,
            minimum: milliseconds(self.0.min()),
            p50: milliseconds(self.at_percentile(50.0)),
            p95: milliseconds(self.at_percentile(95.0)),
            p99: milliseconds(self.at_percentile(99.0)),
            p999: milliseconds(self.at_percentile(99.9)),
            maximum: milliseconds(self.0.max()),
        }
    }

    /// The latency that this share of the counted ones, in percent, does not exceed.
    /// The library rounds the number of latencies up, and `redis-benchmark` rounds it to the nearest.
    pub(super) fn at_percentile(&self, percentile: f64) -> u64 {
        let wanted = ((percentile / 100.0 * self.total() as f64 + 0.5) as u64).max(1);
        let mut cumulative_count = 0;
        let reached = self.0.iter_recorded().find(|step| {
            cumulative_count += step.count_at_value();
            cumulative_count >= wanted
        });
        reached.map_or(0, |step| self.0.highest_equivalent(step.value_iterated_to()))
    }

    /// The distribution at 0 %, 50 %, 75 %, 87.5 % and so on. Each step halves the rest.
    pub(super) fn percentiles(&self) -> Vec<Percentile> {
        let mut lines: Vec<Percentile> = Vec::new();
        let mut percentile = 0.0f64;
        let mut cumulative_count = 0;
        for step in self.0.iter_recorded() {
            cumulative_count += step.count_at_value();
            let reached = 100.0 * cumulative_count as f64 / self.total() as f64;
            let value_us = self.0.highest_equivalent(step.value_iterated_to());
            if percentile <= reached {
                lines.push(Percentile { percentile, value_us, cumulative_count });
            }
            while percentile <= reached && cumulative_count != self.total() {
                let halvings = (100.0 / (100.0 - percentile)).log2().floor() as i32 + 1;
                percentile += 100.0 / 2f64.powi(halvings);
            }
        }
        if let Some(last) = lines.last().copied() {
            lines.push(Percentile { percentile: 100.0, ..last });
        }
        lines
    }

    /// The distribution in steps of 0.1 ms up to 2 ms, then in steps of 1 ms.
    /// Steps without new latencies are left out.
    pub(super) fn cumulative(&self) -> Vec<Percentile> {
        const FINE_STEP_US: u64 = 100;
        const FINE_MAX_US: u64 = 2000;
        const COARSE_STEP_US: u64 = 1000;
        let mut lines: Vec<Percentile> = Vec::new();
        let mut level = FINE_STEP_US;
        let mut step = FINE_STEP_US;
        let mut cumulative_count = 0;
        for bucket in self.0.iter_all() {
            cumulative_count += bucket.count_at_value();
            let lowest = self.0.lowest_equivalent(bucket.value_iterated_to());
            while lowest >= self.0.lowest_equivalent(level.min(LATENCY_US_MAX)) {
                let value_us = self.0.highest_equivalent(lowest);
                let changed = lines.last().is_none_or(|line| line.cumulative_count != cumulative_count);
                if changed {
                    let percentile = 100.0 * cumulative_count as f64 / self.total() as f64;
                    lines.push(Percentile { percentile, value_us, cumulative_count });
                }
                level += step;
                if value_us > FINE_MAX_US {
                    step = COARSE_STEP_US;
                }
                if cumulative_count == self.total() || level > LATENCY_US_MAX {
                    break;
                }
            }
            let done = lines.last().is_some_and(|line| line.cumulative_count == self.total());
            if done || level > LATENCY_US_MAX {
                break;
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_those_of_the_buckets() {
        let mut histogram = Histogram::new(3);
        for value in [33, 100, 100, 200, 3000] {
            histogram.record(value, 1);
        }
        let summary = histogram.summary();
        assert_eq!((summary.minimum, summary.maximum), (0.032, 3.007));
        assert_eq!((summary.p50, summary.p99), (0.103, 3.007));
        histogram.record(9_000_000, 5);
        assert_eq!(histogram.summary().p99, 3000.319);
    }

    #[test]
    fn distributions_end_at_everything() {
        let mut histogram = Histogram::new(3);
        for value in 0..1000 {
            histogram.record(30 + value, 1);
        }
        let lines = histogram.percentiles();
        assert_eq!(lines[0], Percentile { percentile: 0.0, value_us: 31, cumulative_count: 2 });
        assert_eq!(lines[1].percentile, 50.0);
        assert_eq!(lines[2].percentile, 75.0);
        assert_eq!(lines.last().map(|line| (line.percentile, line.cumulative_count)), Some((100.0, 1000)));
        let lines = histogram.cumulative();
        assert_eq!(lines[0], Percentile { percentile: 7.4, value_us: 103, cumulative_count: 74 });
        assert_eq!(lines[1].value_us, 207);
        assert_eq!(lines.last().map(|line| line.cumulative_count), Some(1000));
    }

    #[test]
    fn threads_are_merged() {
        let mut left = Histogram::new(3);
        let mut right = Histogram::new(3);
        left.record(100, 2);
        right.record(500, 3);
        left.merge(&right);
        let summary = left.summary();
        assert_eq!((left.total(), summary.minimum, summary.maximum), (5, 0.096, 0.503));
    }
}
