//! The aggregate of one bucket of a compaction rule.

use crate::Sample;
use crate::chunk::Chunk;
use crate::curve::{Curve, Span};
use crate::samples::Samples;
use shoal_protocol::join::series::{Accumulator, Aggregator};

/// Sums of three integers below this bound are exact in doubles.
const EXACT_BOUND: f64 = (1_u64 << 51) as f64;
/// From this value on, the plain sums that Redis stores for a variance lose too many digits.
pub(crate) const LARGE_VALUE: f64 = 1000.0;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bucket {
    pub span: Span,
    pub accumulator: Accumulator,
    /// Only for `twa`. Its neighbours are the samples directly before and after the bucket.
    pub curve: Curve,
}

impl Bucket {
    pub fn new(aggregator: Aggregator, span: Span, before: Option<Sample>) -> Self {
        Self {
            span,
            accumulator: Accumulator { origin: Some(0.0), ..Accumulator::new(aggregator) },
            curve: Curve::new(span.time_ms(), before),
        }
    }

    /// Aggregates the samples that have not expired. It decodes only the chunks at both ends.
    pub fn of(aggregator: Aggregator, span: Span, samples: &Samples) -> Self {
        let before = (aggregator == Aggregator::Twa).then(|| samples.before(span.start_ms));
        let mut bucket = Self::new(aggregator, span, before.flatten());
        let kept = Span { start_ms: span.start_ms.max(samples.floor_ms()), ..span };
        for chunk in samples.chunks(kept.start_ms, kept.last_ms) {
            let (first_ms, last_ms) = chunk.bounds();
            let is_closed = samples.last().is_some_and(|last| last_ms < last.time_ms);
            if !(is_closed && kept.contains(first_ms) && kept.contains(last_ms) && bucket.add_chunk(chunk)) {
                let within = chunk.samples().take_while(|sample| sample.time_ms <= kept.last_ms);
                within.filter(|sample| sample.time_ms >= kept.start_ms).for_each(|sample| bucket.add(sample));
            }
        }
        bucket
    }

    /// Adds a closed chunk through its summary. Returns whether it does.
    fn add_chunk(&mut self, chunk: &Chunk) -> bool {
        let keeps_mean = self.accumulator.aggregator == Aggregator::Avg && self.accumulator.other != 0.0;
        if keeps_mean {
            return false;
        }
        let Some(rest) = chunk.summary() else { return false };
        self.add(chunk.first());
        let state = &mut self.accumulator;
        let count = chunk.len() as u64 - 1;
        match state.aggregator {
            Aggregator::CountNan => return true,
            Aggregator::Count | Aggregator::CountAll | Aggregator::First => {}
            Aggregator::Last => state.value = chunk.end().last.value,
            Aggregator::Sum | Aggregator::Avg => state.value += rest.sum,
            Aggregator::Min | Aggregator::Max | Aggregator::Range => {
                state.value = state.value.max(rest.max);
                state.other = state.other.min(rest.min);
            }
            Aggregator::StdP | Aggregator::StdS | Aggregator::VarP | Aggregator::VarS => {
                let shift = chunk.first().value - state.origin.unwrap_or_default();
                state.value += rest.distances + count as f64 * shift;
                state.other += rest.squares + shift * (2.0 * rest.distances + count as f64 * shift);
            }
            Aggregator::Twa => {
                self.curve.area += rest.area;
                self.curve.last = Some(chunk.end().last);
            }
        }
        state.count += count;
        true
    }

    #[inline]
    pub fn add(&mut self, sample: Sample) {
        let state = &mut self.accumulator;
        if state.count == 0 && state.aggregator.is_spread() && sample.value.abs() >= LARGE_VALUE {
            state.origin = Some(sample.value);
        }
        state.add(sample.value);
        if self.accumulator.aggregator == Aggregator::Twa {
            self.curve.add(sample);
        }
    }

    pub fn result(&self, after: Option<Sample>) -> Option<Sample> {
        let value = match self.accumulator.aggregator {
            Aggregator::Twa => self.curve.average(self.span.end_ms(), after),
            _ => self.accumulator.result(),
        };
        (self.accumulator.count > 0).then_some(Sample { time_ms: self.span.time_ms(), value })
    }

    /// Adds a late value, unless the order of values matters. Returns whether it does.
    pub fn insert(&mut self, sample: Sample) -> bool {
        let is_possible =
            !matches!(self.accumulator.aggregator, Aggregator::First | Aggregator::Last | Aggregator::Twa);
        if is_possible {
            self.add(sample);
        }
        is_possible
    }

    /// Replaces a value, if the result needs no other samples. Returns whether it does. A sum may be rounded
    /// differently, unless it `prefers_samples` and the value shrinks. The rounding of the old value could
    /// then outweigh the new one.
    pub fn replace(&mut self, old: f64, new: f64, prefers_samples: bool) -> bool {
        let must_be_exact = prefers_samples && new.abs() < old.abs();
        let state = &mut self.accumulator;
        let is_exact = |value: f64| value.abs() < EXACT_BOUND && (!must_be_exact || value.fract() == 0.0);
        let keeps_max = new >= old || old < state.value;
        let keeps_min = new <= old || old > state.other;
        match state.aggregator {
            _ if old.is_nan() || new.is_nan() => return false,
            Aggregator::Count | Aggregator::CountNan | Aggregator::CountAll => {}
            _ if state.count == 0 => return false,
            Aggregator::Last => state.add(new),
            Aggregator::Max if keeps_max => state.add(new),
            Aggregator::Min if keeps_min => state.add(new),
            Aggregator::Range if keeps_max && keeps_min => state.add(new),
            Aggregator::Sum | Aggregator::Avg
                if state.other == 0.0 && [state.value, old, new].into_iter().all(is_exact) =>
            {
                state.value += new - old;
            }
            _ => return false,
        }
        true
    }
}
