//! Compaction rules. A rule keeps the aggregate of the bucket with the source's last sample. The destination
//! holds the aggregates of the earlier buckets. A rule only returns the changes for it.

use crate::Sample;
use crate::bucket::Bucket;
use crate::chunk::Chunk;
use crate::curve::{Grid, Span};
use crate::evidence::{Evidence, ROUNDING};
use crate::samples::Samples;
use shoal_protocol::join::series::Aggregator;

#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub destination: Box<[u8]>,
    pub aggregator: Aggregator,
    pub grid: Grid,
    /// `None` until the first sample after the creation of the rule.
    pub open: Option<Bucket>,
    /// Earlier samples of both series can be older than this rule. 0 after the rule has passed them.
    pub own_from_ms: i64,
    pub interruption: Option<Box<Interruption>>,
}

/// A jump of the time has expired all samples. If a wrong clock was the cause, the user deletes the later
/// samples, and the bucket continues.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interruption {
    pub bucket: Bucket,
    /// The times of the samples before and after the jump.
    pub from_ms: i64,
    pub to_ms: i64,
}

/// A change of a destination.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Update {
    /// The aggregate of a bucket that a new sample has closed. It replaces no sample.
    Closed(Sample),
    Corrected(Sample),
    /// The inclusive bounds of aggregates that are no longer valid.
    Removed(i64, i64),
}

impl Rule {
    pub fn new(destination: &[u8], aggregator: Aggregator, grid: Grid) -> Self {
        Self {
            destination: destination.into(),
            aggregator,
            grid,
            open: None,
            own_from_ms: 0,
            interruption: None,
        }
    }

    /// The aggregate of the open bucket, for LATEST. As in Redis, a count or a sum shows 0 if it has skipped
    /// all samples, although the destination gets no sample for such a bucket.
    pub fn latest(&self) -> Option<Sample> {
        let open = self.open?;
        let begins_at_zero =
            matches!(self.aggregator, Aggregator::Count | Aggregator::CountNan | Aggregator::Sum);
        open.result(None).or(begins_at_zero.then_some(Sample { time_ms: open.span.time_ms(), value: 0.0 }))
    }

    /// Follows a sample that is later than `previous`, the last one so far.
    /// The retention now begins at `floor_ms`.
    #[inline]
    pub fn append(&mut self, sample: Sample, previous: Option<Sample>, floor_ms: i64) -> Option<Update> {
        if let Some(open) = self.open.as_mut().filter(|open| open.span.contains(sample.time_ms)) {
            open.add(sample);
            return None;
        }
        if let Some(interruption) =
            self.interruption.take_if(|own| previous.is_none() && sample.time_ms < own.to_ms)
            && interruption.from_ms < sample.time_ms
        {
            return self.resume(interruption.bucket, sample);
        }
        let before = if self.open.is_some() { previous } else { None };
        let mut bucket = Bucket::new(self.aggregator, self.grid.span(sample.time_ms), before);
        bucket.add(sample);
        let closed = self.open.replace(bucket).filter(|closed| closed.span.last_ms < sample.time_ms)?;
        if self.own_from_ms <= closed.span.time_ms() {
            self.own_from_ms = 0;
        }
        let from_ms = previous.unwrap_or(sample).time_ms;
        self.follow_retention(Interruption { bucket: closed, from_ms, to_ms: sample.time_ms }, floor_ms);
        closed.result(Some(sample)).map(Update::Closed)
    }

    /// Follows the first sample after the deletion of those that have caused an interruption.
    fn resume(&mut self, interrupted: Bucket, sample: Sample) -> Option<Update> {
        let time_ms = interrupted.span.time_ms();
        if interrupted.span.contains(sample.time_ms) {
            self.open.insert(interrupted).add(sample);
            return Some(Update::Removed(time_ms, time_ms));
        }
        let next = Bucket::new(self.aggregator, self.grid.span(sample.time_ms), interrupted.curve.last);
        self.open.insert(next).add(sample);
        let result = interrupted.result(Some(sample))?;
        (self.aggregator == Aggregator::Twa).then_some(Update::Corrected(result))
    }

    /// The interrupted bucket, if this first sample of an empty series would come before its end.
    pub fn passed_bucket(&self, samples: &Samples, time_ms: i64) -> Option<Span> {
        let interruption = self.interruption.as_ref().filter(|own| time_ms <= own.from_ms)?;
        samples.last().is_none().then_some(interruption.bucket.span)
    }

    /// Keeps the longest jump that has expired all samples, until the retention has passed it.
    fn follow_retention(&mut self, step: Interruption, floor_ms: i64) {
        let length_ms = |jump: &Interruption| jump.to_ms - jump.from_ms;
        if step.from_ms >= floor_ms {
            self.interruption.take_if(|known| known.to_ms < floor_ms);
        } else if self.interruption.as_ref().is_none_or(|known| length_ms(known) <= length_ms(&step)) {
            self.interruption = Some(Box::new(step));
        }
    }

    /// Whether a sample at this time concerns only the open bucket, which keeps its samples meanwhile.
    pub fn absorbs(&self, samples: &Samples, time_ms: i64, is_newest: bool) -> bool {
        let retention_ms = samples.settings().retention_ms;
        let takes_late_samples =
            self.aggregator != Aggregator::Twa && (retention_ms == 0 || retention_ms >= self.grid.bucket_ms);
        (is_newest || takes_late_samples) && self.open.is_some_and(|open| open.span.contains(time_ms))
    }

    /// Whether [`Rule::correct`] needs no other samples.
    pub fn can_adjust(&self, samples: &Samples, sample: Sample, old: Option<f64>) -> bool {
        self.adjusted(samples, sample, old).is_some()
    }

    /// Whether the bucket of a time has lost no samples, so that it can be computed again.
    /// `aggregate_at` reads the destination.
    pub fn is_whole(
        &self,
        samples: &Samples,
        time_ms: i64,
        aggregate_at: impl Fn(i64) -> Option<f64>,
    ) -> bool {
        let span = self.grid.span(time_ms);
        if span.time_ms() < samples.floor_ms() {
            return false;
        }
        let (known, after) = match self.open.filter(|open| open.span == span) {
            Some(open) => (open.result(None).map(|known| known.value), None),
            None => (aggregate_at(span.time_ms()), self.successor(samples, span)),
        };
        // The first aggregate of a rule lacks the samples that are older than the rule.
        known.is_none_or(|known| Evidence::new(self.aggregator, span, samples, known).covers_tail(after))
    }

    /// The aggregate for a bucket that has closed, if the destination already has the value `known`.
    /// `None` if that value is neither older than the rule nor the aggregate of the bucket's first samples.
    pub fn replacement(&self, samples: &Samples, closed: Sample, known: f64) -> Option<Sample> {
        let span = self.grid.span(closed.time_ms);
        let evidence = (span.time_ms() >= samples.floor_ms())
            .then(|| Evidence::new(self.aggregator, span, samples, known));
        let is_foreign = closed.time_ms < self.own_from_ms;
        match evidence {
            // The user has filled the destination while the bucket was open.
            Some(evidence) if evidence.covers_head() => evidence.whole.result(self.successor(samples, span)),
            _ => is_foreign.then_some(closed),
        }
    }

    /// The state of a closed bucket with the aggregate `known`, if the chunks still have its expired samples.
    pub fn recovered(&self, samples: &Samples, span: Span, known: f64) -> Option<Bucket> {
        let before = samples
            .chunks(0, span.start_ms - 1)
            .next_back()
            .and_then(|chunk| chunk.samples().take_while(|sample| sample.time_ms < span.start_ms).last());
        let mut bucket = Bucket::new(self.aggregator, span, before);
        let stored = samples.chunks(span.start_ms, span.last_ms).flat_map(Chunk::samples);
        stored.filter(|sample| span.contains(sample.time_ms)).for_each(|sample| bucket.add(sample));
        let own = bucket.result(self.successor(samples, span))?.value;
        ((own - known).abs() <= ROUNDING * known.abs()).then_some(bucket)
    }

    /// Follows a late sample, or the replacement of the value `old`, which `samples` already has.
    pub fn correct(&mut self, samples: &Samples, sample: Sample, old: Option<f64>) -> Vec<Update> {
        let Some(open) = self.adjusted(samples, sample, old) else {
            return self.revise(samples, sample.time_ms, sample.time_ms);
        };
        self.open = Some(open);
        Vec::new()
    }

    /// The open bucket after such a change, if that needs no other samples.
    fn adjusted(&self, samples: &Samples, sample: Sample, old: Option<f64>) -> Option<Bucket> {
        let mut open = self.open.filter(|open| open.span.contains(sample.time_ms))?;
        let is_last = samples.last().is_some_and(|last| last.time_ms == sample.time_ms);
        let is_whole = open.span.time_ms() >= samples.floor_ms();
        let is_done = match old {
            _ if !is_whole && !is_last && self.aggregator == Aggregator::Last => open.accumulator.count > 0,
            // The aggregate must cover the last samples without a gap, see `Evidence::covers_tail`.
            None if is_whole && sample.time_ms < self.own_from_ms => false,
            None => open.insert(sample),
            // An earlier sample can be older than the rule.
            Some(old) => (is_last || !is_whole) && open.replace(old, sample.value, is_whole),
        };
        is_done.then_some(open)
    }

    /// Follows a change of the samples at both times, and the deletion of those between them.
    pub fn revise(&mut self, samples: &Samples, first_ms: i64, last_ms: i64) -> Vec<Update> {
        let [head, tail] = [first_ms, last_ms].map(|time_ms| self.grid.span(time_ms));
        let Some(newest) = samples.last().map(|last| self.grid.span(last.time_ms)) else {
            self.open = None;
            return vec![Update::Removed(head.start_ms, tail.start_ms - 1)];
        };
        let mut updates = Vec::new();
        let mut spans = vec![head, tail];
        if head.end_ms() < tail.start_ms {
            updates.push(Update::Removed(head.end_ms(), tail.start_ms - 1));
        }
        if newest < tail {
            let outdated = [Some(newest), (newest < head && head < tail).then_some(head)];
            updates.extend(
                outdated.into_iter().flatten().map(|span| Update::Removed(span.time_ms(), span.time_ms())),
            );
            spans.push(newest);
        }
        let others = self.neighbours(samples, first_ms, last_ms).map(|time_ms| self.grid.span(time_ms));
        spans.extend(others.filter(|span| span.time_ms() >= samples.floor_ms()));
        spans.sort_unstable();
        spans.dedup();
        for span in spans.into_iter().filter(|span| *span <= newest) {
            let bucket = Bucket::of(self.aggregator, span, samples);
            if span == newest {
                self.open = Some(bucket);
            } else {
                let result = bucket.result(self.successor(samples, span));
                updates
                    .push(result.map_or(Update::Removed(span.time_ms(), span.time_ms()), Update::Corrected));
            }
        }
        updates
    }

    /// The times of the samples around a range, if their buckets depend on it.
    pub fn neighbours(
        &self,
        samples: &Samples,
        first_ms: i64,
        last_ms: i64,
    ) -> impl Iterator<Item = i64> + use<> {
        let around =
            (self.aggregator == Aggregator::Twa).then(|| [samples.before(first_ms), samples.after(last_ms)]);
        around.into_iter().flatten().flatten().map(|sample| sample.time_ms)
    }

    /// The sample after a bucket, if its aggregate depends on it.
    fn successor(&self, samples: &Samples, span: Span) -> Option<Sample> {
        (self.aggregator == Aggregator::Twa).then(|| samples.after(span.last_ms))?
    }
}
