//! Samples of the present values, and the training of a dictionary from them.

use crate::cover;
use crate::encoder::Encoder;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, TryLockError};

/// The size of all samples for one dictionary.
pub const SAMPLES_MAX_BYTES: usize = 2 << 20;
/// A longer value gives only a part.
pub const SAMPLE_MAX_BYTES: usize = 4 << 10;
/// Fewer values say too little about others.
const SAMPLES_MIN: usize = 32;
/// One in this many samples is kept out of the training, to test its result.
const TESTED_SHARE: usize = 8;
/// A dictionary has this part of the size of its samples, within a bound.
const DICTIONARY_SHARE: usize = 8;
const DICTIONARY_MAX_BYTES: usize = 120 << 10;
/// The length of the pieces that a dictionary consists of.
const SEGMENT_BYTES: u32 = 1024;
/// A new dictionary must shrink the tested samples to this part of their present size.
const USEFUL_SHARE: f32 = 0.97;

#[derive(Default)]
pub struct Samples {
    trained: Pile,
    tested: Pile,
    /// The size that the tested samples have with the present dictionary.
    present_bytes: usize,
}

#[derive(Default)]
struct Pile {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
}

/// The work of up to a tenth of a second. All clones share it, and it runs only once.
#[derive(Clone)]
pub struct Training {
    job: Arc<Mutex<Job>>,
    size_bytes: usize,
}

/// Its owner allocates and frees all buffers. So the thread changes no count of memory.
struct Job {
    samples: Samples,
    /// The room for the dictionary. When the job is done, it has the dictionary, or nothing if that is
    /// useless.
    content: Vec<u8>,
    frame: Vec<u8>,
    is_done: bool,
}

impl Samples {
    /// Adds an input of zstd. `measure` returns the size of a frame with the present dictionary.
    pub(crate) fn add(&mut self, input: &[u8], measure: impl FnOnce(&[u8]) -> usize) {
        let count = self.trained.lengths.len() + self.tested.lengths.len();
        // Successive samples take different parts of long values.
        let start = count % input.len().div_ceil(SAMPLE_MAX_BYTES).max(1) * SAMPLE_MAX_BYTES;
        let sample = &input[start.min(input.len().saturating_sub(SAMPLE_MAX_BYTES))..];
        let sample = &sample[..sample.len().min(SAMPLE_MAX_BYTES)];
        if self.bytes() + sample.len() > SAMPLES_MAX_BYTES {
            return;
        }
        let is_tested = count % TESTED_SHARE == TESTED_SHARE - 1;
        let pile = if is_tested { &mut self.tested } else { &mut self.trained };
        pile.bytes.extend_from_slice(sample);
        pile.lengths.push(sample.len());
        if is_tested {
            self.present_bytes += measure(sample);
        }
    }

    pub fn bytes(&self) -> usize {
        self.trained.bytes.len() + self.tested.bytes.len()
    }

    /// The allocated memory.
    pub fn size_bytes(&self) -> usize {
        let size = |pile: &Pile| pile.bytes.capacity() + pile.lengths.capacity() * size_of::<usize>();
        size(&self.trained) + size(&self.tested)
    }

    /// Returns `None` if there are too few samples.
    pub fn into_training(self) -> Option<Training> {
        (self.trained.lengths.len() >= SAMPLES_MIN).then(|| {
            let content = vec![0; (self.bytes() / DICTIONARY_SHARE).min(DICTIONARY_MAX_BYTES)];
            let frame = Vec::with_capacity(2 * SAMPLE_MAX_BYTES);
            let size_bytes = self.size_bytes() + content.len() + frame.capacity();
            Training {
                job: Arc::new(Mutex::new(Job { samples: self, content, frame, is_done: false })),
                size_bytes,
            }
        })
    }
}

impl Pile {
    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.bytes.as_slice();
        self.lengths.iter().filter_map(move |length| rest.split_off(..*length))
    }
}

impl Training {
    /// The most memory that zstd allocates itself for a training.
    pub const WORKING_BYTES: usize = cover::WORKING_BYTES;

    /// Does the work, or waits for the thread that does it.
    pub fn run(&self) {
        let mut job = self.job.lock().unwrap_or_else(PoisonError::into_inner);
        if !std::mem::replace(&mut job.is_done, true) {
            let length = job.train().unwrap_or(0);
            job.content.truncate(length);
        }
    }

    /// The memory of the samples and buffers.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Returns `None` while the work is not done, and no bytes if it has found no better dictionary.
    pub(crate) fn take_result(&self) -> Option<Vec<u8>> {
        let mut job = match self.job.try_lock() {
            Ok(job) => job,
            Err(TryLockError::Poisoned(_)) => return Some(Vec::new()),
            Err(TryLockError::WouldBlock) => return None,
        };
        job.is_done.then(|| {
            job.samples = Samples::default();
            std::mem::take(&mut job.content)
        })
    }
}

impl Job {
    /// Returns the length of a useful dictionary.
    fn train(&mut self) -> Option<usize> {
        let Samples { trained, tested, present_bytes } = &self.samples;
        let content = cover::train(&mut self.content, &trained.bytes, &trained.lengths, SEGMENT_BYTES)?;
        let mut encoder = Encoder::new(content);
        let mut tested_bytes = 0;
        for sample in tested.iter() {
            encoder.compress(sample, &mut self.frame)?;
            tested_bytes += self.frame.len();
        }
        (tested_bytes as f32 <= *present_bytes as f32 * USEFUL_SHARE).then_some(content.len())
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
