//! Requests without a connection.

use super::{Request, SharedBytes, WordLocation, Words};
use crate::block_bytes;

/// A request that owns its words. It is used for commands queued in MULTI, for commands of scripts, and in
/// tests.
#[derive(Clone, Debug, Default)]
pub struct OwnedRequest {
    pub(super) buffer: Vec<u8>,
    pub(super) words: Words,
}

impl OwnedRequest {
    pub fn new<I>(words: I) -> Self
    where
        I: IntoIterator,
        I::Item: AsRef<[u8]>,
    {
        let mut owned = Self { buffer: Vec::new(), words: Words::new() };
        for word in words {
            owned.push(word.as_ref());
        }
        owned
    }

    /// No words, and room for this number of them with this size in all.
    pub fn with_capacity(words: usize, bytes: usize) -> Self {
        let words = Words { places: Vec::with_capacity(words), blocks: Vec::new() };
        Self { buffer: Vec::with_capacity(bytes), words }
    }

    /// Copies a request. Large arguments are shared.
    pub fn copy(request: &Request<'_>) -> Self {
        if request.is_encoded() {
            return Self {
                buffer: request.buffer.to_vec(),
                words: Words { places: request.places.to_vec(), blocks: Vec::new() },
            };
        }
        let places = Vec::with_capacity(request.len());
        let mut owned = Self { buffer: Vec::new(), words: Words { places, blocks: Vec::new() } };
        (0..request.len()).for_each(|index| owned.push_from(*request, index));
        owned
    }

    /// Appends the word at `index` of another request. A large word is shared.
    pub fn push_from(&mut self, request: Request<'_>, index: usize) {
        match request.shared(index) {
            Some(bytes) => self.push_shared(bytes),
            None => self.push(request.argument(index)),
        }
    }

    pub fn push(&mut self, word: &[u8]) {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(word);
        self.words.push_range(&self.buffer, start, self.buffer.len());
    }

    /// Removes all words but keeps their memory, up to a limit.
    pub fn clear(&mut self) {
        /// The maximum size of the memory that is kept.
        const KEPT_BYTES: usize = 64 * 1024;
        self.buffer.clear();
        self.buffer.shrink_to(KEPT_BYTES);
        self.words.clear();
        self.words.places.shrink_to(KEPT_BYTES / size_of::<WordLocation>());
    }

    /// Appends a word that is shared, not copied.
    pub fn push_shared(&mut self, word: &SharedBytes) {
        self.words.push_block(word.clone());
    }

    pub fn as_request(&self) -> Request<'_> {
        self.words.request(&self.buffer)
    }

    /// The allocated memory, with the rounding of the allocator. Without that, a part of a long transaction
    /// would count as data.
    pub fn size_bytes(&self) -> usize {
        let Words { places, blocks } = &self.words;
        let lists = [
            self.buffer.capacity(),
            places.capacity() * size_of::<WordLocation>(),
            blocks.capacity() * size_of::<SharedBytes>(),
        ];
        let sizes = lists.into_iter().chain(blocks.iter().map(|block| block.capacity()));
        sizes.filter(|bytes| *bytes > 0).map(block_bytes).sum()
    }
}
