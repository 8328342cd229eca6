//! The words of one request, as ranges of a buffer and as shared blocks.

use super::{RESERVED_ARGUMENTS, SharedBytes};
use crate::reply::{OutputBuffer, Reply};
use std::sync::Arc;

/// The maximum end of a word, relative to the start of its request. A word that would end later gets a block
/// of its own, even if it is short. Tests use a lower limit that they can reach.
pub(super) const RANGES_MAX_BYTES: usize = if cfg!(test) { 128 * 1024 } else { u32::MAX as usize };

/// The location of a word. Normally it is a range of the buffer, relative to the start of the request.
/// If `end` is before `start`, the word has a block of its own, and `end` is the index of that block.
#[derive(Clone, Copy, Debug)]
pub(super) struct WordLocation {
    pub start: u32,
    pub end: u32,
}

impl WordLocation {
    pub fn of_block(number: usize) -> Self {
        Self { start: u32::MAX, end: number as u32 }
    }
}

/// The locations of the words of a request. Nearly all are ranges, which are cheap to write, read and
/// discard.
#[derive(Clone, Debug, Default)]
pub(super) struct Words {
    pub places: Vec<WordLocation>,
    pub blocks: Vec<SharedBytes>,
}

impl Words {
    pub const fn new() -> Self {
        Self { places: Vec::new(), blocks: Vec::new() }
    }

    #[inline]
    pub fn request<'a>(&'a self, buffer: &'a [u8]) -> Request<'a> {
        Request { buffer, places: &self.places, blocks: &self.blocks }
    }

    #[inline]
    pub fn push_range(&mut self, buffer: &[u8], start: usize, end: usize) {
        if end < RANGES_MAX_BYTES {
            self.places.push(WordLocation { start: start as u32, end: end as u32 });
        } else {
            self.push_block(Arc::new(buffer[start..end].to_vec()));
        }
    }

    pub fn push_block(&mut self, block: SharedBytes) {
        self.places.push(WordLocation::of_block(self.blocks.len()));
        self.blocks.push(block);
    }

    #[inline]
    pub fn clear(&mut self) {
        self.places.clear();
        if !self.blocks.is_empty() {
            self.blocks.clear();
        }
    }

    pub fn capacity_bytes(&self) -> usize {
        self.places.capacity() * size_of::<WordLocation>() + self.blocks.capacity() * size_of::<SharedBytes>()
    }

    /// The memory for more places than usual requests need.
    pub fn extra_bytes(&self) -> usize {
        self.places.capacity().saturating_sub(RESERVED_ARGUMENTS) * size_of::<WordLocation>()
    }
}

/// A request whose arguments are slices of the reader's buffer.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub(super) buffer: &'a [u8],
    pub(super) places: &'a [WordLocation],
    pub(super) blocks: &'a Vec<SharedBytes>,
}

impl<'a> Request<'a> {
    /// The number of words, the command's name included. Never zero.
    #[allow(clippy::len_without_is_empty, reason = "a request always has a name")]
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// The word at `index`, or an empty slice if there is none.
    #[inline]
    pub fn argument(&self, index: usize) -> &'a [u8] {
        let Some(&WordLocation { start, end }) = self.places.get(index) else { return &[] };
        match self.buffer.get(start as usize..end as usize) {
            Some(bytes) => bytes,
            None => self.shared(index).map_or(&[], |block| block),
        }
    }

    /// Whether the first word has one of these short lengths. This is cheaper than reading the word.
    #[inline(always)]
    pub fn has_name_of(&self, lengths: std::ops::RangeInclusive<usize>) -> bool {
        self.places
            .first()
            .is_some_and(|place| lengths.contains(&(place.end.wrapping_sub(place.start) as usize)))
    }

    /// The shared block of the word at `index`, if it has one. Callers can keep the block without a copy.
    #[inline]
    pub fn shared(&self, index: usize) -> Option<&'a SharedBytes> {
        let place = self.places.get(index).filter(|place| place.end < place.start)?;
        self.blocks.get(place.end as usize)
    }

    /// Appends the request in the form in which clients send it. Large words are not copied.
    #[inline]
    pub fn write_to(&self, output: &mut OutputBuffer) {
        if self.is_encoded() {
            return output.extend(self.buffer);
        }
        Reply::new(output, false).array(self.len());
        self.write_words_to(output);
    }

    /// Appends all words with their lengths, but not their number.
    pub fn write_words_to(&self, output: &mut OutputBuffer) {
        match self.is_encoded().then(|| self.buffer.iter().position(|&byte| byte == b'$')).flatten() {
            Some(start) => output.extend(&self.buffer[start..]),
            None => (0..self.len()).for_each(|index| self.write_word_to(index, output)),
        }
    }

    /// Appends one word with its length. A large word is not copied.
    pub fn write_word_to(&self, index: usize, output: &mut OutputBuffer) {
        // Words have the form of strings in replies.
        let mut reply = Reply::new(output, false);
        match self.shared(index) {
            Some(block) => reply.bulk_shared(block),
            None => reply.bulk(self.argument(index)),
        }
    }

    /// The size in bytes as an array of bulk strings.
    pub fn encoded_bytes(&self) -> usize {
        crate::value::request_bytes(self.iter())
    }

    /// An estimate of [`Request::encoded_bytes`] that does not visit the words of a small request.
    #[inline]
    pub fn received_bytes(&self) -> usize {
        if self.is_encoded() { self.buffer.len() } else { self.encoded_bytes() }
    }

    /// All words in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let request = *self;
        (0..request.len()).map(move |index| request.argument(index))
    }

    /// Whether the buffer has exactly the request as an array.
    /// Its words then begin after its first lines, and others at 0.
    #[inline]
    pub(super) fn is_encoded(&self) -> bool {
        self.places.first().is_some_and(|place| place.start > 0) && self.blocks.is_empty()
    }
}
