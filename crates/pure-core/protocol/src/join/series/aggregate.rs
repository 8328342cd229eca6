//! The functions that reduce many values of time series to one.

use crate::module_defaults::AGGREGATORS;
use Aggregator::*;

/// The order is that of [`AGGREGATORS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregator {
    Min,
    Max,
    Sum,
    Avg,
    Count,
    First,
    Last,
    Range,
    StdP,
    StdS,
    VarP,
    VarS,
    /// The time-weighted average. It needs the times, so an [`Accumulator`] only counts its values.
    Twa,
    CountNan,
    CountAll,
}

impl Aggregator {
    pub const ALL: [Self; AGGREGATORS.len()] =
        [Min, Max, Sum, Avg, Count, First, Last, Range, StdP, StdS, VarP, VarS, Twa, CountNan, CountAll];

    pub fn named(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name().as_bytes().eq_ignore_ascii_case(name))
    }

    /// Whether it is a variance or a standard deviation.
    pub fn is_spread(self) -> bool {
        matches!(self, StdP | StdS | VarP | VarS)
    }

    /// The name in lower case.
    pub fn name(self) -> &'static str {
        AGGREGATORS[self as usize]
    }
}

/// The state of one aggregator. Snapshots hold its fields.
#[derive(Clone, Copy, Debug)]
pub struct Accumulator {
    pub aggregator: Aggregator,
    /// The number of accepted values. Only `countNaN` and `countAll` accept NaN.
    pub count: u64,
    /// The maximum, the sum, or the chosen value.
    pub value: f64,
    /// The minimum, or the sum of squares. For `avg`, 1 means that `value` is the mean, because the sum was
    /// too large.
    pub other: f64,
    /// A variance sums the distances from this number. `None` chooses the first value.
    pub origin: Option<f64>,
}

impl Accumulator {
    /// An empty state. Its variance stays exact if large values are close to each other.
    pub fn new(aggregator: Aggregator) -> Self {
        let (value, other) = match aggregator {
            Min | Max | Range => (f64::NEG_INFINITY, f64::INFINITY),
            _ => (0.0, 0.0),
        };
        Self { aggregator, count: 0, value, other, origin: None }
    }

    #[inline]
    pub fn add(&mut self, value: f64) {
        if self.aggregator != CountAll && value.is_nan() != (self.aggregator == CountNan) {
            return;
        }
        self.count = self.count.saturating_add(1);
        match self.aggregator {
            Min | Max | Range => {
                self.value = if value > self.value { value } else { self.value };
                self.other = if value < self.other { value } else { self.other };
            }
            Sum => self.value += value,
            Avg => self.add_to_mean(value),
            First if self.count > 1 => {}
            First | Last => self.value = value,
            StdP | StdS | VarP | VarS => {
                let distance = value - *self.origin.get_or_insert(value);
                self.value += distance;
                self.other += distance * distance;
            }
            Count | CountNan | CountAll | Twa => {}
        }
    }

    /// The aggregate. Without values, a sum or a count is 0, and all others are NaN.
    pub fn result(&self) -> f64 {
        let count = self.count as f64;
        match self.aggregator {
            Count | CountNan | CountAll => count,
            Sum => self.value,
            _ if self.count == 0 => f64::NAN,
            Min => self.other,
            Avg if self.other == 0.0 => self.value / count,
            Max | First | Last | Avg => self.value,
            Range => self.value - self.other,
            StdP => self.variance(count).sqrt(),
            StdS => self.variance(count - 1.0).sqrt(),
            VarP => self.variance(count),
            VarS => self.variance(count - 1.0),
            Twa => f64::NAN,
        }
    }

    fn add_to_mean(&mut self, value: f64) {
        let sum = self.value + value;
        let count = self.count as f64;
        if self.other == 0.0 && (sum.is_finite() || self.count == 1) {
            self.value = sum;
            return;
        }
        let mean = if self.other == 0.0 { self.value / (count - 1.0) } else { self.value };
        self.value = mean * ((count - 1.0) / count) + value / count;
        self.other = 1.0;
    }

    fn variance(&self, divisor: f64) -> f64 {
        let count = self.count as f64;
        let variance = (count * self.other - self.value * self.value) / (count * divisor);
        if self.count == 1 || variance < 0.0 { 0.0 } else { variance }
    }
}
