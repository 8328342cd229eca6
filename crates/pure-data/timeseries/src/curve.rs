//! The bounds of buckets, and the time-weighted average within them.

use crate::Sample;

/// Buckets of equal length.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grid {
    /// Above 0.
    pub bucket_ms: i64,
    /// A time at which a bucket starts. It is not negative.
    pub alignment_ms: i64,
}

/// The inclusive bounds of a bucket. The first bucket can start before 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub start_ms: i64,
    pub last_ms: i64,
}

impl Grid {
    /// The bucket of a time that is not negative.
    pub fn span(self, time_ms: i64) -> Span {
        let start_ms = time_ms - (time_ms - self.alignment_ms).rem_euclid(self.bucket_ms);
        Span { start_ms, last_ms: start_ms.saturating_add(self.bucket_ms - 1) }
    }
}

impl Span {
    #[inline]
    pub fn contains(self, time_ms: i64) -> bool {
        (self.start_ms..=self.last_ms).contains(&time_ms)
    }

    /// The time of the bucket's aggregate.
    pub fn time_ms(self) -> i64 {
        self.start_ms.max(0)
    }

    /// The start of the next bucket.
    pub fn end_ms(self) -> i64 {
        self.last_ms.saturating_add(1)
    }
}

/// The straight lines between the samples of a bucket, and to its neighbours. It ignores NaN values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Curve {
    /// The area under the lines from `from_ms` to `last`.
    pub area: f64,
    /// The start of the bucket, or its first sample if no line comes from an earlier one.
    pub from_ms: i64,
    /// The last sample. At first it is the neighbour before the bucket.
    pub last: Option<Sample>,
    pub has_samples: bool,
}

impl Curve {
    pub fn new(start_ms: i64, before: Option<Sample>) -> Self {
        let last = before.filter(|before| !before.value.is_nan());
        Self { area: 0.0, from_ms: start_ms, last, has_samples: false }
    }

    pub fn add(&mut self, sample: Sample) {
        if sample.value.is_nan() {
            return;
        }
        match self.last.replace(sample) {
            None => self.from_ms = sample.time_ms,
            Some(last) => self.area += area(last, sample, last.time_ms.max(self.from_ms), sample.time_ms),
        }
        self.has_samples = true;
    }

    /// The average height up to `end_ms`, or up to the last sample if no neighbour follows.
    pub fn average(&self, end_ms: i64, after: Option<Sample>) -> f64 {
        let Some(last) = self.last else { return f64::NAN };
        match after.filter(|after| !after.value.is_nan()) {
            None if !self.has_samples => f64::NAN,
            None if last.time_ms == self.from_ms => last.value,
            None => self.area / (last.time_ms - self.from_ms) as f64,
            Some(after) if end_ms == self.from_ms => height(last, after, end_ms),
            Some(after) => {
                let rest = area(last, after, last.time_ms.max(self.from_ms), end_ms);
                (self.area + rest) / (end_ms - self.from_ms) as f64
            }
        }
    }
}

/// The area under a part of the line between two samples.
fn area(left: Sample, right: Sample, from_ms: i64, to_ms: i64) -> f64 {
    height(left, right, from_ms).midpoint(height(left, right, to_ms)) * (to_ms - from_ms) as f64
}

fn height(left: Sample, right: Sample, time_ms: i64) -> f64 {
    if time_ms == left.time_ms {
        left.value
    } else if time_ms == right.time_ms {
        right.value
    } else {
        let rise = (right.value - left.value) * (time_ms - left.time_ms) as f64;
        left.value + rise / (right.time_ms - left.time_ms) as f64
    }
}
