//! The totals of a closed chunk. With them, a rule corrects a long bucket without decoding it.

use crate::Sample;
use crate::curve::Curve;

/// The totals leave out the first sample, to which the distances and the area refer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    pub min: f64,
    pub max: f64,
    pub sum: f64,
    pub distances: f64,
    /// The sum of the squared distances.
    pub squares: f64,
    pub area: f64,
}

impl Summary {
    pub fn of(mut samples: impl Iterator<Item = Sample>) -> Self {
        let first = samples.next().unwrap_or_default();
        let mut summary = Self { min: first.value, max: first.value, ..Self::default() };
        let mut curve = Curve::new(first.time_ms, Some(first));
        for sample in samples {
            let distance = sample.value - first.value;
            summary.min = summary.min.min(sample.value);
            summary.max = summary.max.max(sample.value);
            summary.sum += sample.value;
            summary.distances += distance;
            summary.squares += distance * distance;
            curve.add(sample);
        }
        Self { area: curve.area, ..summary }
    }

    /// Whether the chunk has no NaN, and no value that could make a sum overflow.
    pub fn is_usable(&self) -> bool {
        (self.squares + self.max * self.max).is_finite()
    }
}
