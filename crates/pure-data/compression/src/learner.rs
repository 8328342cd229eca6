//! Decides when a dictionary is trained, and from which values.
//!
//! A learner is *young* until the data have sufficed for a complete set of samples. Until then, each training
//! takes samples of all values, and its dictionary replaces the previous one. Later trainings take only the
//! values with poor frames, and add a dictionary for these.

use crate::encoder::Encoder;
use crate::training::{SAMPLE_MAX_BYTES, SAMPLES_MAX_BYTES, Samples, Training};

/// The size of the values that the first training needs.
const FIRST_BYTES: usize = 64 << 10;
/// The size of the poor values that a further dictionary needs. Each useless training raises it.
const POOR_MIN_BYTES: usize = 256 << 10;
const POOR_MAX_BYTES: usize = 32 << 20;
const GROWTH: usize = 4;

#[derive(Debug)]
pub(crate) struct Learner {
    phase: Phase,
    is_young: bool,
    /// The size of the values that must ask for a new dictionary, before samples are taken.
    wanted_bytes: usize,
}

#[derive(Debug)]
enum Phase {
    /// The size of the values that have asked so far.
    Counting(usize),
    Sampling(Samples),
    Training {
        training: Training,
        sample_bytes: usize,
        size_bytes: usize,
        is_handed_out: bool,
    },
}

/// The result of a training.
pub(crate) struct Lesson {
    pub encoder: Encoder,
    /// The earlier dictionaries have learned from fewer values of the same kind.
    pub replaces_others: bool,
}

impl Learner {
    pub fn new() -> Self {
        Self { phase: Phase::Counting(0), is_young: true, wanted_bytes: FIRST_BYTES }
    }

    pub fn is_young(&self) -> bool {
        self.is_young
    }

    pub fn is_sampling(&self) -> bool {
        matches!(self.phase, Phase::Sampling(_))
    }

    /// Whether samples are being taken or trained.
    pub fn is_busy(&self) -> bool {
        !matches!(self.phase, Phase::Counting(_))
    }

    /// Counts a value that asks for a new dictionary.
    pub fn count(&mut self, length: usize) {
        if let Phase::Counting(bytes) = &mut self.phase {
            *bytes += length.min(SAMPLE_MAX_BYTES);
            if *bytes >= self.wanted_bytes {
                self.phase = Phase::Sampling(Samples::default());
            }
        }
    }

    /// See [`Samples::add`]. It does nothing unless samples are being taken.
    pub fn add_sample(&mut self, value: &[u8], share: f32) {
        if let Phase::Sampling(samples) = &mut self.phase {
            samples.add(value, share);
            if samples.is_full() {
                self.end_round();
            }
        }
    }

    /// Further values would repeat those that it has seen.
    pub fn end_round(&mut self) {
        match &mut self.phase {
            Phase::Counting(bytes) if self.is_young => *bytes = 0,
            Phase::Sampling(samples) => {
                self.phase = Phase::Training {
                    sample_bytes: samples.bytes(),
                    size_bytes: samples.size_bytes(),
                    training: Training::new(std::mem::take(samples)),
                    is_handed_out: false,
                };
            }
            Phase::Counting(_) | Phase::Training { .. } => {}
        }
    }

    /// Returns each training once.
    pub fn hand_out(&mut self) -> Option<Training> {
        let Phase::Training { training, is_handed_out, .. } = &mut self.phase else { return None };
        (!std::mem::replace(is_handed_out, true)).then(|| training.clone())
    }

    /// Ends a training that is done. With `waits`, it finishes the training first.
    pub fn take_lesson(&mut self, waits: bool) -> Option<Lesson> {
        let Phase::Training { training, sample_bytes, .. } = &self.phase else { return None };
        if waits {
            training.run();
        }
        let replaces_others = self.is_young;
        let mut lesson = None;
        if !training.deliver(|encoder| lesson = Some(Lesson { encoder, replaces_others })) {
            return None;
        }
        self.is_young &= *sample_bytes < SAMPLES_MAX_BYTES / 2;
        self.wanted_bytes = if (lesson.is_some() || replaces_others) && !self.is_young {
            POOR_MIN_BYTES
        } else {
            (self.wanted_bytes.max(*sample_bytes) * GROWTH).min(POOR_MAX_BYTES)
        };
        self.phase = Phase::Counting(0);
        lesson
    }

    /// The memory of the samples.
    pub fn size_bytes(&self) -> usize {
        match &self.phase {
            Phase::Counting(_) => 0,
            Phase::Sampling(samples) => samples.size_bytes(),
            Phase::Training { size_bytes, .. } => *size_bytes,
        }
    }
}
