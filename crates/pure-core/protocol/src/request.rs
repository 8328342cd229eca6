//! An incremental reader for the requests of a client connection.
//!
//! ```text
//! bytes of the socket ──▶ RequestReader::space ──▶ ┌────────── buffer ─────────────┐
//!                                                  │ done │ request │ not yet read │
//!                                                  └──────┴─────────┴──────────────┘
//! an argument of 32 KiB or more ──────────────────▶ a block of its own, shared, never copied again
//! ```
//!
//! The reader does not copy requests. A [`Request`] is a list of ranges in the buffer. The reader keeps its
//! position between calls, so it reads each byte only once. The same input gives the same requests,
//! independent of how it is split.

mod ahead;
mod error;
mod line;
mod list;
mod owned;
mod words;

use crate::quoting;
use crate::{block_bytes, size_class};
use ahead::{Ahead, whole_request};
pub use error::ProtocolError;
use line::short_line;
pub use list::{ListedRequest, RequestList};
use memchr::memchr;
pub use owned::OwnedRequest;
use std::sync::Arc;
pub use words::Request;
use words::{RANGES_MAX_BYTES, WordLocation, Words};

/// Bytes with several owners, for example a large argument, a value or a reply.
pub type SharedBytes = Arc<Vec<u8>>;

/// The maximum length of an inline request or a length line.
pub const INLINE_MAX_BYTES: usize = 64 * 1024;
/// Arguments of this size or more get a shared block of their own.
pub const LARGE_ARGUMENT_BYTES: usize = 32 * 1024;
/// Longer words of a request need more than the usual steps.
const USUAL_WORD_MAX_BYTES: usize = LARGE_ARGUMENT_BYTES - 1;
/// The space offered for one read.
pub const READ_CHUNK_BYTES: usize = 16 * 1024;
/// A larger buffer grows by this size or by an eighth. Its free space counts for the memory limit of clients.
const DOUBLING_MAX_BYTES: usize = 128 * 1024;
/// The maximum size by which the block of a large argument grows ahead of the received bytes.
const LARGE_ARGUMENT_STEP_BYTES: usize = 1024 * 1024;
/// The first step. A client must send as much as it gets for a longer step.
const LARGE_ARGUMENT_FIRST_BYTES: usize = 64 * 1024;
/// The maximum number of arguments before authentication.
const UNAUTHENTICATED_MAX_ARGUMENTS: i64 = 10;
/// The maximum length of an argument before authentication.
const UNAUTHENTICATED_MAX_BULK_BYTES: i64 = 16384;
/// The maximum length of an inline request before authentication.
const UNAUTHENTICATED_MAX_INLINE_BYTES: usize = 8 * 1024;
/// The maximum number of received bytes of an incomplete request before authentication.
/// The buffer then stays within 32 KiB.
const UNAUTHENTICATED_MAX_BUFFER_BYTES: usize = 24 * 1024;
/// The number of word locations reserved before the words arrive.
const RESERVED_ARGUMENTS: usize = 1024;

/// The memory that a reader keeps for the places of found requests.
const AHEAD_KEPT_BYTES: usize = 1024;

/// Words of a request that [`RequestReader::upcoming`] shows.
pub const UPCOMING_WORDS: usize = 3;
/// The first words after a request's name.
pub type UpcomingWords<'a> = [&'a [u8]; UPCOMING_WORDS];

/// The limits for the input of a client.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `proto-max-bulk-len`.
    pub max_bulk_bytes: i64,
    /// `client-query-buffer-limit`.
    pub max_buffer_bytes: usize,
    /// Whether the client has authenticated. Otherwise, narrower limits apply.
    pub authenticated: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { max_bulk_bytes: 512 * 1024 * 1024, max_buffer_bytes: 1024 * 1024 * 1024, authenticated: true }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The reader is between two requests.
    Idle,
    /// The reader is in a multibulk request, with this number of arguments left.
    Arguments { remaining: usize },
    /// The reader is in an argument of this length. Its bytes are in the buffer.
    Body { remaining: usize, length: usize },
    /// The reader is in an argument of this length, which has a block of its own.
    /// `stands_at` is the position in the buffer after the length line.
    LargeBody { remaining: usize, length: usize, stands_at: usize },
    /// The bytes of a large argument are complete. Only its line end is missing.
    LargeEnd { remaining: usize },
}

/// Finds requests in the bytes of one connection.
#[derive(Debug)]
pub struct RequestReader {
    /// The input up to `filled`, and free space after it.
    buffer: Vec<u8>,
    filled: usize,
    start: usize,
    /// The position up to which the current request was read, relative to `start`.
    position: usize,
    state: State,
    words: Words,
    large: Vec<u8>,
    /// Whether the request that `next` returned last is still in the buffer.
    complete: bool,
    inline: Vec<u8>,
    /// The total length of the complete words in the current request.
    word_bytes: usize,
    /// Whether the buffer comes from [`RequestReader::lend`].
    is_lent: bool,
    /// Requests that [`RequestReader::look_ahead`] has found.
    ahead: Ahead,
}

impl Default for RequestReader {
    fn default() -> Self {
        Self::new()
    }
}

impl RequestReader {
    /// Creates a reader without a buffer. The buffer is allocated with the first bytes.
    pub const fn new() -> Self {
        Self {
            buffer: Vec::new(),
            filled: 0,
            start: 0,
            position: 0,
            state: State::Idle,
            words: Words::new(),
            large: Vec::new(),
            complete: false,
            inline: Vec::new(),
            word_bytes: 0,
            is_lent: false,
            ahead: Ahead::new(),
        }
    }

    /// The free space for the next read from the socket.
    /// Call [`RequestReader::advance`] with the number of bytes read.
    pub fn space(&mut self) -> &mut [u8] {
        self.release();
        if let State::LargeBody { length, .. } = self.state {
            let end = self.reserve_large(length);
            if self.large.len() < end {
                self.large.resize(end, 0);
            }
            return &mut self.large[self.position..];
        }
        if self.start > 0
            && (self.start == self.filled || self.buffer.len() - self.filled < READ_CHUNK_BYTES / 4)
        {
            self.buffer.copy_within(self.start..self.filled, 0);
            self.filled -= self.start;
            self.start = 0;
        }
        if self.buffer.len() - self.filled < READ_CHUNK_BYTES / 4 {
            let have = self.buffer.len();
            let step = have.min(DOUBLING_MAX_BYTES).max(have / 8);
            let wanted = (self.filled + READ_CHUNK_BYTES).max(have + step);
            self.buffer.reserve_exact(wanted - have);
            self.buffer.resize(wanted, 0);
        }
        &mut self.buffer[self.filled..]
    }

    /// Lets `read` append at most the given number of bytes to the block of a large argument. That saves
    /// filling the space with zeros first. Returns `None` unless a part of a large argument is missing.
    pub fn read_directly<R>(&mut self, read: impl FnOnce(&mut Vec<u8>, usize) -> R) -> Option<R> {
        let State::LargeBody { length, .. } = self.state else { return None };
        if self.position == length {
            return None;
        }
        self.large.truncate(self.position);
        self.reserve_large(length);
        let room = length.min(self.large.capacity()) - self.position;
        let result = read(&mut self.large, room);
        self.position = self.large.len();
        Some(result)
    }

    /// The number of bytes that have arrived of a large argument, while the reader is in one.
    pub fn large_arrived_bytes(&self) -> Option<usize> {
        matches!(self.state, State::LargeBody { .. }).then_some(self.position)
    }

    /// Takes the bytes of the current large argument from the front of `bytes`. Returns the block if it is
    /// complete then.
    pub fn feed_large(&mut self, bytes: &mut &[u8]) -> Option<&SharedBytes> {
        let State::LargeBody { length, .. } = self.state else { return None };
        while !bytes.is_empty() && self.position < length {
            self.read_directly(|block, room| {
                block.extend_from_slice(bytes.split_off(..room.min(bytes.len())).unwrap_or_default());
            });
        }
        if self.position < length {
            return None;
        }
        self.finish_large();
        self.words.blocks.last()
    }

    /// Adds the `count` bytes that the caller has written to the space.
    pub fn advance(&mut self, count: usize) {
        if matches!(self.state, State::LargeBody { .. }) {
            self.position = (self.position + count).min(self.large.len());
        } else {
            self.filled = (self.filled + count).min(self.buffer.len());
        }
    }

    /// Appends bytes that the caller already has.
    pub fn feed(&mut self, mut bytes: &[u8]) {
        self.feed_large(&mut bytes);
        while !bytes.is_empty() {
            let space = self.space();
            let count = space.len().min(bytes.len());
            space[..count].copy_from_slice(&bytes[..count]);
            self.advance(count);
            bytes = &bytes[count..];
        }
    }

    /// Puts the last request back. [`RequestReader::next`] returns it again.
    pub fn put_back(&mut self) {
        if !self.complete {
            return;
        }
        self.complete = false;
        if self.buffer.get(self.start) == Some(&b'*') {
            self.state = State::Arguments { remaining: 0 };
        } else {
            self.words.clear();
            self.position = 0;
        }
    }

    /// Calls `visit` with the first words after the name, for each of up to `limit` pending requests. These
    /// words are probably a key and a field, so the caller can prefetch their memory. Requests without
    /// arguments are skipped, and missing words are empty. The function stops at the first request that is
    /// unusual or incomplete.
    pub fn upcoming<'a>(&'a self, limit: usize, mut visit: impl FnMut(UpcomingWords<'a>)) {
        let skip = if self.complete { self.position } else { 0 };
        if self.state != State::Idle {
            return;
        }
        let mut rest = &self.buffer[self.start + skip..self.filled];
        if !self.ahead.is_empty() {
            self.ahead.upcoming(rest, limit, visit);
            return;
        }
        for _ in 0..limit {
            let Some((count, mut at)) = short_line(rest, b'*') else { return };
            let mut words: UpcomingWords<'a> = [&[]; UPCOMING_WORDS];
            for index in 0..count {
                let Some((length, line)) = rest.get(at..).and_then(|line| short_line(line, b'$')) else {
                    return;
                };
                let Some(word) = rest.get(at + line..at + line + length) else { return };
                if let Some(place) = index.checked_sub(1).and_then(|index: usize| words.get_mut(index)) {
                    *place = word;
                }
                at += line + length + 2;
                if at > rest.len() {
                    return;
                }
            }
            if count > 1 {
                visit(words);
            }
            rest = &rest[at..];
        }
    }

    /// Calls `visit` with up to `limit` requests behind the one that [`RequestReader::next`] has just
    /// returned. It stops at the first one that is unusual or incomplete.
    pub fn following(&self, limit: usize, mut visit: impl FnMut(Request<'_>)) {
        let mut rest =
            if self.complete { &self.buffer[self.start + self.position..self.filled] } else { &[] };
        let mut words = Words::new();
        for _ in 0..limit {
            words.clear();
            let Some(found) = ahead::whole_request(rest, &mut words.places, rest.len()) else { return };
            let (own, others) = rest.split_at(found.length as usize);
            visit(words.request(own));
            rest = others;
        }
    }

    /// The number of received bytes that are still in the buffer or in a large argument.
    pub fn buffered_bytes(&self) -> usize {
        let large = if matches!(self.state, State::LargeBody { .. }) { self.position } else { 0 };
        self.filled - self.start + large
    }

    /// The bytes of all words that have arrived, and the bytes not read yet.
    /// The length lines of complete words do not count.
    pub fn waiting_bytes(&self) -> usize {
        let unread = match self.state {
            // The buffer holds only the bytes before the word.
            State::LargeBody { .. } => self.position,
            _ => self.filled - self.start - self.position,
        };
        self.word_bytes + unread
    }

    /// The memory held beside the waiting bytes: free space, without that of a lent buffer, and what an
    /// incomplete request needs to find its words.
    pub fn free_bytes(&self) -> usize {
        let buffer = if self.is_lent { 0 } else { self.buffer.len() - self.filled };
        let words = match self.state {
            State::Idle => 0,
            State::LargeBody { .. } => self.words.extra_bytes(),
            _ => self.words.extra_bytes() + self.position.saturating_sub(self.word_bytes),
        };
        buffer + block_bytes(self.large.capacity()).saturating_sub(self.position) + words
    }

    /// The size of the allocated memory.
    pub fn capacity_bytes(&self) -> usize {
        self.buffer.capacity()
            + self.large.capacity()
            + self.inline.capacity()
            + self.words.capacity_bytes()
            + self.ahead.capacity_bytes()
    }

    /// Whether no part of a further request has arrived.
    pub fn is_idle(&self) -> bool {
        self.state == State::Idle
            && (self.filled == self.start || self.complete && self.start + self.position == self.filled)
    }

    /// Lends a buffer to a reader that holds few bytes. Idle connections then need no buffer of their own.
    /// The last returned request is discarded.
    pub fn lend(&mut self, buffer: &mut Vec<u8>) {
        self.release();
        let rest = self.start..self.filled;
        if buffer.is_empty() || rest.len() > buffer.len() / 4 {
            return;
        }
        buffer[..rest.len()].copy_from_slice(&self.buffer[rest.clone()]);
        self.buffer = std::mem::take(buffer);
        self.filled = rest.len();
        self.start = 0;
        self.is_lent = true;
    }

    /// Whether a part of a large argument is missing. The next reads then go directly into its block.
    pub fn is_in_large_argument(&self) -> bool {
        matches!(self.state, State::LargeBody { length, .. } if self.position_in_large() < length)
    }

    /// Returns the lent buffer. The bytes of an unfinished request move to a buffer of their exact size.
    /// A buffer of the reader itself is freed if it is empty.
    pub fn give_back(&mut self, buffer: &mut Vec<u8>) {
        self.release();
        if self.is_lent && buffer.is_empty() {
            self.is_lent = false;
            let rest = self.buffer[self.start..self.filled].to_vec();
            std::mem::swap(&mut self.buffer, buffer);
            self.filled = rest.len();
            self.start = 0;
            self.buffer = rest;
        } else if self.start == self.filled && self.state == State::Idle {
            self.filled = 0;
            self.start = 0;
            self.buffer = Vec::new();
        }
        if self.state == State::Idle && self.words.places.capacity() > RESERVED_ARGUMENTS {
            self.words = Words::new();
        }
        self.inline = Vec::new();
        if self.ahead.is_empty() && self.ahead.capacity_bytes() > AHEAD_KEPT_BYTES {
            self.ahead = Ahead::new();
        }
    }

    /// Returns the next request if it is complete, and discards the previous one.
    ///
    /// # Errors
    /// The input violates the protocol or a limit. The connection cannot be read any further.
    #[inline]
    pub fn next(&mut self, limits: &Limits) -> Result<Option<Request<'_>>, ProtocolError> {
        if !self.take_whole(limits) {
            return self.next_in_steps(limits);
        }
        Ok(Some(self.words.request(&self.buffer[self.start..][..self.position])))
    }

    fn next_in_steps(&mut self, limits: &Limits) -> Result<Option<Request<'_>>, ProtocolError> {
        loop {
            match self.state {
                State::Idle => {
                    if self.start == self.filled {
                        return Ok(None);
                    }
                    if self.buffer[self.start] == b'*' {
                        if !self.read_count(limits)? {
                            return self.check_buffered(limits);
                        }
                        continue;
                    }
                    return match self.read_inline(limits)? {
                        Inline::Incomplete => self.check_buffered(limits),
                        Inline::Empty => continue,
                        Inline::Request => Ok(Some(self.words.request(&self.inline))),
                    };
                }
                State::Arguments { remaining: 0 } => {
                    self.state = State::Idle;
                    self.complete = true;
                    let end = self.start + self.position;
                    return Ok(Some(self.words.request(&self.buffer[self.start..end])));
                }
                State::Arguments { remaining } => {
                    if !self.read_length(remaining, limits)? {
                        return self.check_buffered(limits);
                    }
                }
                State::Body { remaining, length } => {
                    let end = self.position + length;
                    if self.start + end + 2 > self.filled {
                        return self.check_buffered(limits);
                    }
                    self.words.push_range(&self.buffer[self.start..], self.position, end);
                    self.word_bytes += length;
                    self.position = end + 2;
                    self.state = State::Arguments { remaining: remaining - 1 };
                }
                State::LargeBody { length, .. } => {
                    if self.position_in_large() < length {
                        return self.check_buffered(limits);
                    }
                    self.finish_large();
                }
                State::LargeEnd { remaining } => {
                    if self.start + self.position + 2 > self.filled {
                        return Ok(None);
                    }
                    self.position += 2;
                    self.state = State::Arguments { remaining: remaining - 1 };
                }
            }
        }
    }

    /// The fast path for complete, usual requests. It discards the last request.
    /// If the result is false, the slow path takes over.
    fn take_whole(&mut self, limits: &Limits) -> bool {
        self.release();
        let is_at_begin = self.state == State::Idle && self.position == 0;
        if !is_at_begin || !limits.authenticated || !self.words.places.is_empty() {
            self.ahead.clear();
            return false;
        }
        let max_bytes = limits.max_bulk_bytes.clamp(0, USUAL_WORD_MAX_BYTES as i64) as usize;
        if max_bytes < USUAL_WORD_MAX_BYTES {
            self.ahead.clear();
        }
        let found = match self.ahead.take(&mut self.words.places) {
            Some(found) => found,
            None => {
                let rest = &self.buffer[self.start..self.filled];
                let Some(found) = whole_request(rest, &mut self.words.places, max_bytes) else {
                    return false;
                };
                found
            }
        };
        self.position = found.length as usize;
        self.word_bytes = found.word_bytes as usize;
        self.complete = true;
        true
    }

    /// Finds up to `limit` complete requests of usual form in the buffer, so that [`RequestReader::next`]
    /// only has to take them. The last request is discarded.
    pub fn look_ahead(&mut self, limit: usize) {
        self.release();
        if self.state == State::Idle && self.position == 0 {
            self.ahead.find(&self.buffer[self.start..self.filled], limit, USUAL_WORD_MAX_BYTES);
        }
    }

    fn check_buffered(&self, limits: &Limits) -> Result<Option<Request<'_>>, ProtocolError> {
        if !limits.authenticated && self.buffered_bytes() > UNAUTHENTICATED_MAX_BUFFER_BYTES {
            Err(ProtocolError::UnauthenticatedLength)
        } else if self.buffered_bytes() > limits.max_buffer_bytes {
            Err(ProtocolError::BufferLimit)
        } else {
            Ok(None)
        }
    }

    /// Discards the last returned request. The buffer then holds only bytes of later requests.
    pub fn release(&mut self) {
        if self.complete {
            self.complete = false;
            self.start += self.position;
            self.position = 0;
            self.word_bytes = 0;
            self.words.clear();
            if self.start == self.filled {
                self.start = 0;
                self.filled = 0;
            }
        }
    }

    /// Makes room in the block of a large argument, and returns the end of that room. The block grows in
    /// steps, so a client must send bytes before it can use much memory.
    fn reserve_large(&mut self, length: usize) -> usize {
        let arrived = self.position_in_large();
        let step = arrived.clamp(LARGE_ARGUMENT_FIRST_BYTES, LARGE_ARGUMENT_STEP_BYTES);
        let end = length.min(arrived + step);
        if self.large.capacity() < end {
            self.large.reserve_exact(size_class(end).min(length) - self.large.len());
        }
        end
    }

    /// In the state `LargeBody`, the position counts the bytes of the block.
    fn position_in_large(&self) -> usize {
        self.position
    }

    /// The range of the line at `position`, without its line end. `None` if the line is incomplete.
    fn line(&self, too_long: ProtocolError) -> Result<Option<(usize, usize)>, ProtocolError> {
        let from = self.start + self.position;
        match memchr(b'\r', &self.buffer[from..self.filled]) {
            Some(length) if from + length + 1 < self.filled => Ok(Some((from, from + length))),
            None if self.filled - from > INLINE_MAX_BYTES => Err(too_long),
            _ => Ok(None),
        }
    }

    /// Reads a line at `position` that has a number after `kind`. Returns the number and the position of the
    /// next line, or `None` if the line is incomplete. The number is `None` if it is invalid.
    #[inline]
    fn number_line(
        &self,
        kind: u8,
        too_long: ProtocolError,
    ) -> Result<Option<(Option<i64>, usize)>, ProtocolError> {
        let from = self.start + self.position;
        if let Some((number, length)) = short_line(&self.buffer[from..self.filled], kind)
            && from + length <= self.filled
        {
            return Ok(Some((Some(number as i64), self.position + length)));
        }
        let Some((from, to)) = self.line(too_long)? else { return Ok(None) };
        // An empty line does not even have a kind.
        let digits = self.buffer.get(from + 1..to);
        Ok(Some((digits.and_then(crate::number::parse_i64), to + 2 - self.start)))
    }

    fn read_count(&mut self, limits: &Limits) -> Result<bool, ProtocolError> {
        let Some((count, next)) = self.number_line(b'*', ProtocolError::CountLineTooLong)? else {
            return Ok(false);
        };
        let count = count.filter(|&count| count <= i64::from(i32::MAX)).ok_or(ProtocolError::InvalidCount)?;
        if !limits.authenticated && count > UNAUTHENTICATED_MAX_ARGUMENTS {
            return Err(ProtocolError::UnauthenticatedCount);
        }
        self.position = next;
        if count <= 0 {
            self.start += self.position;
            self.position = 0;
            return Ok(true);
        }
        let count = count as usize;
        self.words.places.reserve(count.min(RESERVED_ARGUMENTS));
        self.state = State::Arguments { remaining: count };
        Ok(true)
    }

    fn read_length(&mut self, remaining: usize, limits: &Limits) -> Result<bool, ProtocolError> {
        let Some((length, next)) = self.number_line(b'$', ProtocolError::LengthLineTooLong)? else {
            return Ok(false);
        };
        let kind = self.buffer[self.start + self.position];
        if kind != b'$' {
            return Err(ProtocolError::ExpectedDollar(kind));
        }
        let length = length
            .filter(|&length| length >= 0 && length <= limits.max_bulk_bytes)
            .ok_or(ProtocolError::InvalidLength)?;
        if !limits.authenticated && length > UNAUTHENTICATED_MAX_BULK_BYTES {
            return Err(ProtocolError::UnauthenticatedLength);
        }
        self.position = next;
        let length = length as usize;
        self.state = State::Body { remaining, length };
        if length >= LARGE_ARGUMENT_BYTES {
            self.begin_large(remaining, length);
        }
        Ok(true)
    }

    /// Moves the bytes of a large argument from the buffer into a block of its own.
    /// If the argument is incomplete, later reads go directly into the block.
    fn begin_large(&mut self, remaining: usize, length: usize) {
        let from = self.start + self.position;
        let arrived = (self.filled - from).min(length);
        let mut block = Vec::with_capacity(length.min(arrived + LARGE_ARGUMENT_STEP_BYTES));
        block.extend_from_slice(&self.buffer[from..from + arrived]);
        // The words before the argument stay in place. The bytes after it move up.
        self.buffer.copy_within(from + arrived..self.filled, from);
        self.filled -= arrived;
        // Otherwise the argument would take its memory twice.
        if arrived > DOUBLING_MAX_BYTES && !self.is_lent {
            self.buffer.truncate(self.buffer.len() - arrived);
            self.buffer.shrink_to_fit();
        }
        self.large = block;
        if arrived == length {
            self.word_bytes += length;
            self.words.push_block(Arc::new(std::mem::take(&mut self.large)));
            self.state = State::LargeEnd { remaining };
        } else {
            self.state = State::LargeBody { remaining, length, stands_at: self.position };
            self.position = arrived;
        }
    }

    fn finish_large(&mut self) {
        let State::LargeBody { remaining, length, stands_at } = self.state else { return };
        self.large.truncate(length);
        self.word_bytes += length;
        let mut block = std::mem::take(&mut self.large);
        block.shrink_to_fit();
        self.words.push_block(Arc::new(block));
        self.position = stands_at;
        self.state = State::LargeEnd { remaining };
    }

    fn read_inline(&mut self, limits: &Limits) -> Result<Inline, ProtocolError> {
        let waiting = &self.buffer[self.start..self.filled];
        let Some(length) = memchr(b'\n', waiting) else {
            return if waiting.len() > INLINE_MAX_BYTES {
                Err(ProtocolError::InlineTooLong)
            } else {
                Ok(Inline::Incomplete)
            };
        };
        if !limits.authenticated && length > UNAUTHENTICATED_MAX_INLINE_BYTES {
            return Err(ProtocolError::InlineTooLong);
        }
        let line = waiting[..length].strip_suffix(b"\r").unwrap_or(&waiting[..length]);
        let words = quoting::split_arguments(line).map_err(|_| ProtocolError::UnbalancedQuotes)?;
        if !limits.authenticated && words.len() as i64 > UNAUTHENTICATED_MAX_ARGUMENTS {
            return Err(ProtocolError::UnauthenticatedCount);
        }
        self.position = length + 1;
        self.complete = true;
        if words.is_empty() {
            self.release();
            return Ok(Inline::Empty);
        }
        self.inline.clear();
        for word in words {
            let start = self.inline.len();
            self.inline.extend_from_slice(&word);
            self.words.push_range(&self.inline, start, self.inline.len());
        }
        Ok(Inline::Request)
    }
}

enum Inline {
    Incomplete,
    Empty,
    Request,
}

#[cfg(test)]
mod tests;
