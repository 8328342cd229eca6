//! A histogram of durations, with log-linear buckets of two significant digits.
//!
//! Each duration up to 255 ns has its own bucket. Above that, each power of two has 128 equal buckets.
//! The HDR histograms of Redis use the same buckets (two digits, 1 ns to 1 s), so the percentiles are equal.
//!
//! Every command records its duration here. That takes two thirds of the time that the library `hdrhistogram`
//! takes, and the memory is only as large as necessary.

/// The number of buckets for one power of two.
const BUCKETS_PER_OCTAVE: u64 = 128;
/// The number of bits of a duration that select a bucket.
const KEPT_BITS: u32 = BUCKETS_PER_OCTAVE.ilog2() + 1;
/// The longest duration. Longer durations count as this duration.
const LONGEST_NS: u64 = 1_000_000_000;
/// The first step of [`Histogram::cumulative`].
const FIRST_STEP_NS: u64 = 1024;

/// A histogram of durations. The memory depends on the longest recorded duration, and is at most 12 KiB.
#[derive(Clone, Debug, Default)]
pub struct Histogram {
    counts: Vec<u32>,
    total: u64,
}

impl Histogram {
    #[inline]
    pub fn record_us(&mut self, duration_us: u64) {
        const SHORT: [usize; 4] = [bucket_of(1), bucket_of(1000), bucket_of(2000), bucket_of(3000)];
        let computed = || bucket_of(duration_us.saturating_mul(1000).min(LONGEST_NS));
        let index = SHORT.get(duration_us as usize).copied().unwrap_or_else(computed);
        if index >= self.counts.len() {
            self.counts.resize(index + 1, 0);
        }
        self.counts[index] = self.counts[index].saturating_add(1);
        self.total += 1;
    }

    /// Adds the durations of another histogram.
    pub fn add(&mut self, other: &Self) {
        self.counts.resize(self.counts.len().max(other.counts.len()), 0);
        self.counts.iter_mut().zip(&other.counts).for_each(|(own, other)| *own = own.saturating_add(*other));
        self.total += other.total;
    }

    /// The number of durations up to this one, with the precision of the buckets.
    pub fn count_up_to_us(&self, limit_us: u64) -> u64 {
        let end = bucket_of(limit_us.saturating_mul(1000).clamp(1, LONGEST_NS)) + 1;
        self.counts.iter().take(end).map(|&count| u64::from(count)).sum()
    }

    /// The number of recorded durations.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The duration in nanoseconds that `percentile` percent of the values do not exceed.
    /// Returns zero without values.
    pub fn percentile_ns(&self, percentile: f64) -> u64 {
        let wanted = ((percentile.clamp(0.0, 100.0) / 100.0 * self.total as f64 + 0.5) as u64).max(1);
        let mut seen = 0;
        for (index, &count) in self.counts.iter().enumerate() {
            seen += u64::from(count);
            if seen >= wanted {
                return highest_of(index);
            }
        }
        0
    }

    /// Pairs of a duration in microseconds and the number of values up to this duration.
    /// Each duration is about twice the previous one. Steps without additional values are left out.
    pub fn cumulative(&self) -> Vec<(u64, u64)> {
        let mut steps = Vec::new();
        let mut index = 0;
        let mut seen = 0;
        let mut step_ns = FIRST_STEP_NS;
        while index < self.counts.len() {
            let before = seen;
            let end = bucket_of(step_ns) + 1;
            for &count in self.counts.iter().take(end).skip(index) {
                seen += u64::from(count);
            }
            index = end;
            if seen > before {
                steps.push((highest_of(end - 1) / 1000, seen));
            }
            step_ns *= 2;
        }
        steps
    }
}

#[inline]
const fn bucket_of(duration_ns: u64) -> usize {
    let bits = u64::BITS - duration_ns.leading_zeros();
    let shift = bits.saturating_sub(KEPT_BITS);
    (shift as u64 * BUCKETS_PER_OCTAVE + (duration_ns >> shift)) as usize
}

/// The longest duration of a bucket.
fn highest_of(index: usize) -> u64 {
    let index = index as u64;
    if index < 2 * BUCKETS_PER_OCTAVE {
        return index;
    }
    let shift = index / BUCKETS_PER_OCTAVE - 1;
    let kept = index - shift * BUCKETS_PER_OCTAVE;
    ((kept + 1) << shift) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_have_no_gaps() {
        let mut last = 0;
        for index in 1..3000 {
            let highest = highest_of(index);
            assert_eq!(bucket_of(highest), index);
            assert_eq!(bucket_of(last + 1), index);
            last = highest;
        }
    }

    /// The expected values come from redis-server 7.0.15, for single calls of these durations in
    /// microseconds.
    #[test]
    fn percentiles_are_those_of_redis() {
        for (duration_us, expected_ns) in
            [(5, 5023), (6, 6015), (7, 7007), (8, 8031), (25, 25_087), (27, 27_007), (36, 36_095)]
        {
            let mut histogram = Histogram::default();
            histogram.record_us(duration_us);
            assert_eq!(histogram.percentile_ns(50.0), expected_ns, "{duration_us} µs");
        }
        let mut histogram = Histogram::default();
        assert_eq!(histogram.percentile_ns(50.0), 0);
        (1..=100).for_each(|duration_us| histogram.record_us(duration_us));
        assert_eq!(histogram.percentile_ns(50.0) / 1000, 50);
        assert_eq!(histogram.percentile_ns(99.0) / 1000, 99);
        let mut sum = Histogram::default();
        sum.record_us(7);
        sum.add(&histogram);
        assert_eq!((sum.total(), sum.percentile_ns(50.0)), (101, histogram.percentile_ns(50.0)));
        histogram.record_us(u64::MAX);
        assert!(histogram.percentile_ns(100.0) >= LONGEST_NS);
    }

    #[test]
    fn steps_double() {
        let mut histogram = Histogram::default();
        [1, 3, 3, 33, 40].iter().for_each(|&duration_us| histogram.record_us(duration_us));
        assert_eq!([0, 3, 33, 100].map(|limit_us| histogram.count_up_to_us(limit_us)), [0, 3, 4, 5]);
        assert_eq!(histogram.cumulative(), [(1, 1), (4, 3), (33, 4), (66, 5)]);
    }
}
