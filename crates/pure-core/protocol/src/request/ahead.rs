//! Requests that a reader has found before anyone asks for them.
//!
//! An I/O thread can do this part of the work, and prefetching needs the keys early.
//! The command then only takes the places of the words.

use super::{RESERVED_ARGUMENTS, UPCOMING_WORDS, UpcomingWords, WordLocation, short_line};

/// The requests after the current one, in their order.
#[derive(Debug, Default)]
pub(super) struct Ahead {
    places: Vec<WordLocation>,
    found: Vec<Found>,
    /// The number of requests that were taken, and of their words.
    taken: usize,
    taken_words: usize,
}

/// A request in the buffer. The places of its words are relative to its start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    words: u32,
    pub word_bytes: u32,
    /// The length of the request with all its lines.
    pub length: u32,
}

impl Ahead {
    pub const fn new() -> Self {
        Self { places: Vec::new(), found: Vec::new(), taken: 0, taken_words: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub fn clear(&mut self) {
        if !self.found.is_empty() {
            self.found.clear();
            self.places.clear();
            self.taken = 0;
            self.taken_words = 0;
        }
    }

    pub fn capacity_bytes(&self) -> usize {
        self.places.capacity() * size_of::<WordLocation>() + self.found.capacity() * size_of::<Found>()
    }

    /// Finds up to `limit` complete, usual requests at the start of `bytes`, unless as many are known
    /// already.
    pub fn find(&mut self, bytes: &[u8], limit: usize, max_word_bytes: usize) {
        if self.found.len() - self.taken >= limit {
            return;
        }
        self.clear();
        let mut rest = bytes;
        while self.found.len() < limit
            && let Some(found) = whole_request(rest, &mut self.places, max_word_bytes)
        {
            self.found.push(found);
            rest = &rest[found.length as usize..];
        }
    }

    /// Takes the next request, and replaces the content of `places` with the places of its words.
    #[inline]
    pub fn take(&mut self, places: &mut Vec<WordLocation>) -> Option<Found> {
        let found = *self.found.get(self.taken)?;
        let end = self.taken_words + found.words as usize;
        places.clear();
        places.extend_from_slice(&self.places[self.taken_words..end]);
        self.taken += 1;
        self.taken_words = end;
        if self.taken == self.found.len() {
            self.clear();
        }
        Some(found)
    }

    /// The first words after the names of the next requests. `bytes` begins with the first of them.
    pub fn upcoming<'a>(
        &'a self,
        mut bytes: &'a [u8],
        limit: usize,
        mut visit: impl FnMut(UpcomingWords<'a>),
    ) {
        let mut places = &self.places[self.taken_words..];
        for found in self.found.iter().skip(self.taken).take(limit) {
            let (own, others) = places.split_at(found.words as usize);
            let mut words: UpcomingWords<'a> = [&[]; UPCOMING_WORDS];
            for (word, place) in words.iter_mut().zip(own.iter().skip(1)) {
                *word = &bytes[place.start as usize..place.end as usize];
            }
            if own.len() > 1 {
                visit(words);
            }
            places = others;
            bytes = &bytes[found.length as usize..];
        }
    }
}

/// Finds a complete request of the usual form at the start of `bytes`, and adds the places of its words.
/// Without such a request, nothing changes.
#[inline]
pub(super) fn whole_request(
    bytes: &[u8],
    places: &mut Vec<WordLocation>,
    max_word_bytes: usize,
) -> Option<Found> {
    let (count, mut at) = short_line(bytes, b'*')?;
    if count == 0 || count > RESERVED_ARGUMENTS {
        return None;
    }
    let first = places.len();
    let mut word_bytes = 0;
    for _ in 0..count {
        let word = bytes.get(at..).and_then(|line| short_line(line, b'$'));
        let Some((length, line)) = word.filter(|&(length, _)| length <= max_word_bytes) else { break };
        let start = at + line;
        places.push(WordLocation { start: start as u32, end: (start + length) as u32 });
        word_bytes += length;
        at = start + length + 2;
    }
    if places.len() < first + count || at > bytes.len() {
        places.truncate(first);
        return None;
    }
    Some(Found { words: count as u32, word_bytes: word_bytes as u32, length: at as u32 })
}
