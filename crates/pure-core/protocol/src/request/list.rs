//! Many requests in one buffer. Each costs a copy of its bytes, and no allocation.

use super::{OwnedRequest, RANGES_MAX_BYTES, Request, WordLocation, Words};
use std::ops::Range;
use std::sync::Arc;

/// Copies of requests. Their large words are shared.
#[derive(Clone, Debug, Default)]
pub struct RequestList {
    buffer: Vec<u8>,
    /// The places of each request are relative to its first byte.
    words: Words,
}

/// The location of a request in its [`RequestList`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ListedRequest {
    bytes: (u32, u32),
    places: (u32, u32),
}

/// The size of a list at some moment. The next request begins there.
#[derive(Clone, Copy, Default)]
struct ListEnd {
    bytes: usize,
    words: usize,
}

impl RequestList {
    /// No requests, and room for this number of words with this size in all.
    pub fn with_capacity(words: usize, bytes: usize) -> Self {
        let words = Words { places: Vec::with_capacity(words), blocks: Vec::new() };
        Self { buffer: Vec::with_capacity(bytes), words }
    }

    /// A list with only this request.
    pub fn of(request: OwnedRequest) -> (Self, ListedRequest) {
        let list = Self { buffer: request.buffer, words: request.words };
        let listed = list.since(ListEnd::default());
        (list, listed)
    }

    /// Appends a request, in the form in which it has arrived.
    #[inline]
    pub fn push(&mut self, request: Request<'_>) -> ListedRequest {
        if !request.is_encoded() || !self.has_room(request.buffer.len()) {
            return self.push_words(request, 0..request.len());
        }
        let start = self.end();
        self.buffer.extend_from_slice(request.buffer);
        self.words.places.extend_from_slice(request.places);
        self.since(start)
    }

    /// Appends the words at these indexes as one request. They must exist.
    #[inline]
    pub fn push_words(&mut self, request: Request<'_>, indexes: Range<usize>) -> ListedRequest {
        let start = self.end();
        match &request.places[indexes.clone()] {
            places @ [first, .., last] if request.blocks.is_empty() && self.has_room(last.end as usize) => {
                self.buffer.extend_from_slice(&request.buffer[first.start as usize..last.end as usize]);
                let moved = |place: &WordLocation| WordLocation {
                    start: place.start - first.start,
                    end: place.end - first.start,
                };
                self.words.places.extend(places.iter().map(moved));
            }
            _ => indexes.for_each(|index| self.push_word(start.bytes, request, index)),
        }
        self.since(start)
    }

    /// `listed` must come from this list.
    #[inline]
    pub fn get(&self, listed: ListedRequest) -> Request<'_> {
        let range = |(start, end): (u32, u32)| start as usize..end as usize;
        Request {
            buffer: self.buffer.get(range(listed.bytes)).unwrap_or_default(),
            places: self.words.places.get(range(listed.places)).unwrap_or_default(),
            blocks: &self.words.blocks,
        }
    }

    /// The approximate size of a request's words. It does not visit them if the list has only small words.
    #[inline]
    pub fn size_bytes(&self, listed: ListedRequest) -> usize {
        let request = self.get(listed);
        if request.blocks.is_empty() { request.buffer.len() } else { request.iter().map(<[u8]>::len).sum() }
    }

    fn push_word(&mut self, first_byte: usize, request: Request<'_>, index: usize) {
        let word = request.argument(index);
        match request.shared(index) {
            Some(block) => self.words.push_block(block.clone()),
            None if !self.has_room(word.len()) => self.words.push_block(Arc::new(word.to_vec())),
            None => {
                let start = self.buffer.len() - first_byte;
                self.buffer.extend_from_slice(word);
                self.words.push_range(&self.buffer[first_byte..], start, start + word.len());
            }
        }
    }

    fn has_room(&self, bytes: usize) -> bool {
        self.buffer.len() + bytes < RANGES_MAX_BYTES
    }

    fn end(&self) -> ListEnd {
        ListEnd { bytes: self.buffer.len(), words: self.words.places.len() }
    }

    /// The request that was appended after [`RequestList::end`].
    fn since(&self, start: ListEnd) -> ListedRequest {
        // The words behind the limit have blocks.
        let end = self.buffer.len().min(RANGES_MAX_BYTES);
        ListedRequest {
            bytes: (start.bytes as u32, end as u32),
            places: (start.words as u32, self.words.places.len() as u32),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Limits;
    use crate::value::encode_request;
    use crate::{OutputBuffer, RequestReader};

    #[test]
    fn requests_and_their_parts_keep_their_words_on_both_sides_of_the_limit() {
        let medium = "m".repeat(9000);
        let large = "l".repeat(RANGES_MAX_BYTES);
        let requests = [vec!["PING"], vec!["", "a", ""], vec!["SET", "k", &medium], vec!["SET", &large, "v"]];
        // Without the last request, the list has no blocks until it is full.
        for kinds in [3, 4] {
            let mut list = RequestList::default();
            let mut expected = Vec::new();
            for (count, words) in requests[..kinds].iter().cycle().take(40).enumerate() {
                let mut reader = RequestReader::new();
                let mut bytes = Vec::new();
                encode_request(words, &mut bytes);
                reader.feed(&bytes);
                let request = reader.next(&Limits::default()).unwrap().unwrap();
                let first = count % words.len();
                expected.push((list.push(request), &words[..]));
                expected.push((list.push_words(request, first..words.len()), &words[first..]));
                check(&list, &expected);
            }
            assert!(!list.words.blocks.is_empty());
        }
    }

    fn check(list: &RequestList, expected: &[(ListedRequest, &[&str])]) {
        for (listed, words) in expected {
            let request = list.get(*listed);
            let mut output = OutputBuffer::new();
            let mut bytes = Vec::new();
            assert!(request.iter().eq(words.iter().map(|word| word.as_bytes())));
            request.write_to(&mut output);
            request.write_words_to(&mut output);
            encode_request(words, &mut bytes);
            assert!(output.to_vec() == [&bytes[..], &bytes[b"*1\r\n".len()..]].concat());
        }
    }
}
