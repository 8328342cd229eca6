//! Takes samples of the present values, and estimates what a review of all values would save.
//!
//! A first tour measures the values, and a second one takes each n-th, so that the samples have the wanted
//! size. The order of a table is random. So the samples do not depend on how the data have arrived. Both
//! tours pass all keys, because a single stream can have most of the data.

use super::tour::{Spot, Step, Tour};
use super::treatment::{PLAIN_MIN_BYTES, Treatment, VISIT_WORK, is_tried, sizes_of_whole};
use crate::database::Database;
use crate::entry::Entry;
use crate::types::chain;
use shoal_compression::{SAMPLE_MAX_BYTES, SAMPLES_MAX_BYTES, Samples};

#[derive(Debug, Default)]
pub(super) struct Survey {
    tour: Tour,
    /// The size that samples of all values would have, as far as the first tour has come.
    sample_bytes: usize,
    /// One in this many values is a sample. It is `None` during the first tour.
    stride: Option<usize>,
    /// The number of values since the last sample.
    skipped: usize,
    findings: Findings,
}

/// The figures are estimates for all values.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub samples: Samples,
    /// The size of the values that compression has given up on.
    pub refused_bytes: u64,
    /// The memory that a review would save with the present dictionary.
    pub gain_bytes: u64,
}

impl Survey {
    /// The memory of the samples.
    pub fn size_bytes(&self) -> usize {
        self.findings.samples.size_bytes()
    }

    /// Returns the findings with the last step.
    pub fn step(&mut self, databases: &mut [Database], treatment: &mut Treatment) -> Option<Findings> {
        let Self { tour, sample_bytes, stride, skipped, .. } = self;
        let step = tour.step(databases, |entry| {
            let (parts, part_bytes) = parts_of(entry);
            *sample_bytes += parts * part_bytes.min(SAMPLE_MAX_BYTES);
            let stride = (*stride)?;
            let count = (*skipped + parts) / stride;
            *skipped = (*skipped + parts) % stride;
            parts.checked_div(count)
        });
        match (step, self.stride) {
            (Step::Moved(keys), _) => treatment.add_work(keys * VISIT_WORK),
            (Step::Visit(spot), stride) => self.sample(databases, treatment, spot, stride.unwrap_or(1)),
            (Step::End, Some(_)) => return Some(std::mem::take(&mut self.findings)),
            (Step::End, None) => {
                self.stride = Some(self.sample_bytes.div_ceil(SAMPLES_MAX_BYTES).max(1));
                self.tour = Tour::default();
            }
        }
        None
    }

    fn sample(&mut self, databases: &[Database], treatment: &mut Treatment, spot: Spot, stride: usize) {
        let (sizes, reviewed_bytes) = treatment.sample(databases, spot, &mut self.findings.samples);
        if is_tried(&databases[spot.database].entry(spot.found), spot) {
            let represented = stride as u64;
            let refused_bytes = if sizes.frame_bytes.is_none() { sizes.plain_bytes } else { 0 };
            self.findings.refused_bytes += represented * refused_bytes as u64;
            self.findings.gain_bytes += represented * (sizes.held_bytes() - reviewed_bytes) as u64;
        }
    }
}

/// The number of the parts of a value that can have a frame, and the plain size of one. A candidate does not
/// count, because its exemplar may not exist yet.
fn parts_of(entry: &Entry) -> (usize, usize) {
    if let Some(chain) = entry.plain_value().and_then(chain::of) {
        return (chain.inner_len(), chain.node_bytes());
    }
    let plain_bytes = sizes_of_whole(entry).plain_bytes;
    (usize::from(plain_bytes >= PLAIN_MIN_BYTES && !entry.is_waiting()), plain_bytes)
}
