//! Samples of values, and the training of a dictionary from them.

use crate::encoder::{Context, Encoder};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, TryLockError};
use zstd::zstd_safe::train_from_buffer;

/// The size of all samples for one dictionary.
pub(crate) const SAMPLES_MAX_BYTES: usize = 2 << 20;
/// A longer value gives only its beginning.
pub(crate) const SAMPLE_MAX_BYTES: usize = 16 << 10;
/// Fewer values say too little about others.
const SAMPLES_MIN: usize = 32;
/// One in this many samples is kept out of the training, to test its result.
const TESTED_SHARE: usize = 8;
/// A dictionary has this part of the size of its samples.
const DICTIONARY_SHARE: usize = 20;
/// A new dictionary must shrink its test samples to this part of their present size.
const USEFUL_SHARE: f32 = 0.9;

#[derive(Default)]
pub(crate) struct Samples {
    trained: Pile,
    tested: Pile,
    /// The size that the tested samples have with the present dictionaries.
    present_bytes: f32,
}

#[derive(Default)]
struct Pile {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
}

/// The work of about a tenth of a second. All clones share it, and it runs only once.
#[derive(Clone)]
pub struct Training(Arc<Mutex<Progress>>);

enum Progress {
    Waiting(Samples),
    /// `None` if no useful dictionary was found.
    Done(Option<Encoder>),
}

impl Samples {
    /// `share` is the part of its bytes that the value keeps today.
    pub fn add(&mut self, value: &[u8], share: f32) {
        let sample = &value[..value.len().min(SAMPLE_MAX_BYTES)];
        let is_tested = (self.trained.lengths.len() + self.tested.lengths.len()).is_multiple_of(TESTED_SHARE);
        let pile = if is_tested { &mut self.tested } else { &mut self.trained };
        pile.bytes.extend_from_slice(sample);
        pile.lengths.push(sample.len());
        if is_tested {
            self.present_bytes += sample.len() as f32 * share;
        }
    }

    pub fn bytes(&self) -> usize {
        self.trained.bytes.len() + self.tested.bytes.len()
    }

    pub fn is_full(&self) -> bool {
        self.bytes() + SAMPLE_MAX_BYTES > SAMPLES_MAX_BYTES
    }

    /// The allocated memory.
    pub fn size_bytes(&self) -> usize {
        let size = |pile: &Pile| pile.bytes.capacity() + pile.lengths.capacity() * size_of::<usize>();
        size(&self.trained) + size(&self.tested)
    }

    fn train(&self) -> Option<Encoder> {
        if self.trained.lengths.len() < SAMPLES_MIN {
            return None;
        }
        let mut content = Vec::with_capacity(self.bytes() / DICTIONARY_SHARE);
        train_from_buffer(&mut content, &self.trained.bytes, &self.trained.lengths).ok()?;
        let candidate = Encoder::new(&content, 0.0);
        let mut context = Context::new();
        let mut frame = Vec::new();
        let mut rest = self.tested.bytes.as_slice();
        let mut new_bytes = 0.0;
        for length in &self.tested.lengths {
            candidate.compress(&mut context, rest.split_off(..*length)?, &mut frame)?;
            new_bytes += frame.len() as f32;
        }
        let is_useful = new_bytes < self.present_bytes * USEFUL_SHARE;
        is_useful.then(|| Encoder::new(&content, new_bytes / self.tested.bytes.len() as f32))
    }
}

impl Training {
    pub(crate) fn new(samples: Samples) -> Self {
        Self(Arc::new(Mutex::new(Progress::Waiting(samples))))
    }

    /// Does the work, or waits for the thread that does it.
    pub fn run(&self) {
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Progress::Waiting(samples) = &*progress {
            *progress = Progress::Done(samples.train());
        }
    }

    /// Returns false while the work is not done. Otherwise `adopt` gets the new encoder, if there is one.
    pub(crate) fn deliver(&self, adopt: impl FnMut(Encoder)) -> bool {
        let mut progress = match self.0.try_lock() {
            Ok(progress) => progress,
            Err(TryLockError::Poisoned(error)) => error.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let Progress::Done(encoder) = &mut *progress else { return false };
        encoder.take().into_iter().for_each(adopt);
        true
    }
}

impl fmt::Debug for Samples {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Samples({} bytes)", self.bytes())
    }
}

impl fmt::Debug for Training {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Training")
    }
}
