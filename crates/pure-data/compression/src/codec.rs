//! Makes the frame of a value, and keeps the dictionary and the exemplars that new frames use.

use crate::delta::{Delta, Differ};
use crate::dictionary::{Dictionary, Exemplar, Tables};
use crate::encoder::Encoder;
use crate::exemplars::Exemplars;
use crate::features::Features;
use crate::ledger::{Ledger, Usage};
use crate::rents::Rents;
use crate::training::{Samples, Training};
use std::fmt;
use std::sync::Arc;

/// Only values of this size use exemplars. The dictionary has room for many shorter templates.
pub const LONG_BYTES: usize = 512;
/// The first exemplar of a page may have only the layout of its site, and the next one its template.
const SEARCHES_MAX: usize = 3;
/// An exemplar must shorten the input of zstd by this part. A new one must also shrink a frame by it.
const GAIN_SHARE: usize = 16;
/// An exemplar is kept without a test if the frames of its values need this many times its memory.
const NEGLIGIBLE_FACTOR: u64 = 32;
/// [`looks_random`] reads this many bytes. Random ones have about 57 different values, and text has below 45.
const PROBE_BYTES: usize = 64;
const RANDOM_MIN_VALUES: u32 = 50;

pub struct Codec {
    ledger: Arc<Ledger>,
    encoder: Encoder,
    tables: Arc<Tables>,
    /// The tables without an exemplar.
    dictionary: Arc<Dictionary>,
    exemplars: Exemplars,
    rents: Rents,
    differ: Differ,
    best: Attempt,
    other: Attempt,
    /// The bytes that all steps have read so far.
    read_bytes: u64,
}

/// A compressed value.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    pub dictionary: &'a Arc<Dictionary>,
    pub bytes: &'a [u8],
}

/// One way to compress a value.
#[derive(Default)]
struct Attempt {
    /// The number of the exemplar. Without one, `delta` has no meaning.
    exemplar: Option<u64>,
    delta: Delta,
    frame: Vec<u8>,
}

/// Whether a value seems to be encrypted or compressed already. This test is much cheaper than an attempt.
pub fn looks_random(value: &[u8]) -> bool {
    let is_random = |start: usize| {
        let mut seen = [0_u64; 4];
        for byte in value.iter().skip(start).take(PROBE_BYTES) {
            seen[usize::from(byte >> 6)] |= 1 << (byte & 63);
        }
        seen.iter().map(|word| word.count_ones()).sum::<u32>() >= RANDOM_MIN_VALUES
    };
    // A record can begin or end with a random part, such as a signature.
    let last = value.len().saturating_sub(PROBE_BYTES);
    [last / 2, last / 8, last].into_iter().all(is_random)
}

impl Default for Codec {
    fn default() -> Self {
        let ledger = Arc::default();
        let tables = Tables::new(&[], &ledger);
        Self {
            ledger,
            encoder: Encoder::new(&[]),
            dictionary: Dictionary::new(&tables, None),
            tables,
            exemplars: Exemplars::default(),
            rents: Rents::default(),
            differ: Differ::default(),
            best: Attempt::default(),
            other: Attempt::default(),
            read_bytes: 0,
        }
    }
}

impl Codec {
    /// The frame can be longer than the value. Returns `None` if zstd has no memory.
    ///
    /// A new value can become an exemplar. `identity` is then a number that differs for other keys. It is
    /// `None` for a value that the codec has seen before.
    pub fn compress(&mut self, plain: &[u8], identity: Option<u64>) -> Option<Frame<'_>> {
        if let Some(features) = self.encode(plain, None)? {
            if let Some(number) = self.exemplars.find(&features, |_, member| !member.is_proven) {
                self.try_new(number, plain)?;
            } else if let Some(identity) = identity {
                let share = self.best.frame.len() as f32 / Exemplar::cost_bytes(plain) as f32;
                if self.exemplars.has_room() && self.rents.pay(&features, identity as u16, share) {
                    self.exemplars.add(Exemplar::new(plain, &self.ledger), &features, &self.tables);
                }
            }
        }
        let member = self.best.exemplar.map(|number| self.exemplars.member(number));
        let dictionary = member.map_or(&self.dictionary, |member| &member.dictionary);
        debug_assert!(dictionary.decompress(&self.best.frame, plain.len()) == plain);
        Some(Frame { dictionary, bytes: &self.best.frame })
    }

    /// The dictionary of the frames that need no exemplar.
    pub fn common_dictionary(&self) -> &Arc<Dictionary> {
        &self.dictionary
    }

    /// Like [`Codec::compress`], but with [`Codec::common_dictionary`].
    pub fn compress_without_exemplar(&mut self, plain: &[u8]) -> Option<Frame<'_>> {
        self.best.exemplar = None;
        self.read_bytes += self.best.compress(plain, &mut self.encoder)?;
        Some(Frame { dictionary: &self.dictionary, bytes: &self.best.frame })
    }

    /// Takes a sample of a value. Returns the size that its frame would have now.
    pub fn sample(&mut self, plain: &[u8], samples: &mut Samples) -> Option<usize> {
        let frame_bytes = self.compress(plain, None)?.bytes.len();
        let Self { encoder, best, other, .. } = self;
        let measure =
            |part: &[u8]| encoder.compress(part, &mut other.frame).map_or(0, |()| other.frame.len());
        samples.add(best.input(plain), measure);
        Some(frame_bytes)
    }

    /// Takes the result of a training. Returns whether it has replaced the dictionary, or `None` while the
    /// training is not done.
    pub fn learn(&mut self, training: &Training) -> Option<bool> {
        let content = training.take_result()?;
        if !content.is_empty() {
            self.replace_tables(&content);
        }
        Some(!content.is_empty())
    }

    /// Retires the next exemplar if it saves less than it costs. `next` begins at 0.
    /// Returns its size if it is retired and values still use it, or else 0. Returns `None` behind the last
    /// one.
    pub fn prune(&mut self, next: &mut u64) -> Option<u64> {
        let number = self.exemplars.next_from(*next)?;
        *next = number + 1;
        let exemplar = Arc::clone(&self.exemplars.member(number).exemplar);
        let cost_bytes = Exemplar::cost_bytes(&exemplar.bytes) as u64;
        let frame_bytes = exemplar.frame_bytes.read();
        if frame_bytes >= NEGLIGIBLE_FACTOR * cost_bytes
            || self.encode(&exemplar.bytes, Some(number)).is_none()
        {
            return Some(0);
        }
        // Without the exemplar, its values would shrink as much as it does itself.
        let share = self.best.frame.len() as f32 / exemplar.bytes.len() as f32;
        let earned_share =
            (exemplar.plain_bytes.read() as f32 * share - frame_bytes as f32) / cost_bytes as f32;
        if earned_share >= 1.0 {
            return Some(0);
        }
        self.rents.refund(&self.exemplars.member(number).features, earned_share);
        self.exemplars.retire(number);
        Some(if frame_bytes > 0 { cost_bytes } else { 0 })
    }

    /// Retires the dictionary and all exemplars. Each is freed with its last value.
    pub fn forget(&mut self) {
        self.exemplars.retire_all();
        self.rents = Rents::default();
        self.forget_dictionary();
    }

    /// Retires the dictionary, and keeps the exemplars.
    pub fn forget_dictionary(&mut self) {
        self.replace_tables(&[]);
        self.release_buffers();
    }

    /// Frees the memory that only a running compression needs.
    pub fn release_buffers(&mut self) {
        self.differ = Differ::default();
        self.best = Attempt::default();
        self.other = Attempt::default();
    }

    pub fn usage(&self) -> Usage {
        let usage = self.ledger.read();
        Usage { dictionary_bytes: usage.dictionary_bytes + self.encoder.size_bytes() as u64, ..usage }
    }

    /// A part of [`Codec::usage`] that is quicker to get.
    pub fn frame_bytes(&self) -> u64 {
        self.ledger.frame_bytes.read()
    }

    /// The memory of the buffers.
    pub fn size_bytes(&self) -> usize {
        let of_attempt = |attempt: &Attempt| attempt.delta.bytes.capacity() + attempt.frame.capacity();
        self.rents.size_bytes() + self.differ.size_bytes() + of_attempt(&self.best) + of_attempt(&self.other)
    }

    /// A count that grows with the work of the codec. zstd takes about 4 ns for each unit.
    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Fills `best` with the help of the proven exemplars. For a long value, it returns the features of the
    /// bytes that these lack.
    fn encode(&mut self, plain: &[u8], excluded: Option<u64>) -> Option<Option<Features>> {
        self.best.exemplar = None;
        let features = (plain.len() >= LONG_BYTES).then(|| self.choose_exemplar(plain, excluded));
        self.read_bytes += self.best.compress(plain, &mut self.encoder)?;
        Some(features)
    }

    fn choose_exemplar(&mut self, plain: &[u8], excluded: Option<u64>) -> Features {
        let mut features = Features::of(plain);
        self.read_bytes += plain.len() as u64 / 4;
        for _ in 0..SEARCHES_MAX {
            let taken = [excluded, self.best.exemplar];
            let found = self
                .exemplars
                .find(&features, |number, member| member.is_proven && !taken.contains(&Some(number)));
            if !found.is_some_and(|number| self.is_shorter_with(number, plain)) {
                break;
            }
            std::mem::swap(&mut self.best, &mut self.other);
            features = Features::of(self.best.delta.literals());
        }
        features
    }

    /// Gives `other` the difference to an exemplar. For a rather short value it must be small, because the
    /// dictionary serves a loose likeness better.
    fn is_shorter_with(&mut self, number: u64, plain: &[u8]) -> bool {
        let exemplar = &self.exemplars.member(number).exemplar.bytes;
        self.differ.compare(number, exemplar, plain, &mut self.other.delta);
        self.other.exemplar = Some(number);
        self.read_bytes += plain.len() as u64 / 4;
        let max_bytes = if plain.len() < 2 * LONG_BYTES { plain.len() / 2 } else { plain.len() };
        self.other.delta.bytes.len() < max_bytes
            && is_smaller(&self.other.delta.bytes, self.best.input(plain))
    }

    /// The first value that resembles a new exemplar decides whether it stays.
    fn try_new(&mut self, number: u64, plain: &[u8]) -> Option<()> {
        if self.is_shorter_with(number, plain) {
            self.read_bytes += self.other.compress(plain, &mut self.encoder)?;
            if is_smaller(&self.other.frame, &self.best.frame) {
                std::mem::swap(&mut self.best, &mut self.other);
                self.exemplars.prove(number);
                return Some(());
            }
        }
        self.exemplars.retire(number);
        Some(())
    }

    fn replace_tables(&mut self, content: &[u8]) {
        self.tables.retire();
        self.tables = Tables::new(content, &self.ledger);
        self.encoder = Encoder::new(content);
        self.dictionary = Dictionary::new(&self.tables, None);
        self.exemplars.use_tables(&self.tables);
    }
}

impl Attempt {
    fn input<'a>(&'a self, plain: &'a [u8]) -> &'a [u8] {
        if self.exemplar.is_some() { &self.delta.bytes } else { plain }
    }

    /// Returns the length of the input.
    fn compress(&mut self, plain: &[u8], encoder: &mut Encoder) -> Option<u64> {
        let input = if self.exemplar.is_some() { &self.delta.bytes } else { plain };
        encoder.compress(input, &mut self.frame)?;
        Some(input.len() as u64)
    }
}

impl fmt::Debug for Codec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.usage().fmt(formatter)
    }
}

fn is_smaller(new: &[u8], old: &[u8]) -> bool {
    new.len() < old.len() - old.len() / GAIN_SHARE
}

#[cfg(test)]
mod tests;
