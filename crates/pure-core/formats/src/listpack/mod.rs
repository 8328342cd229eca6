//! Listpacks. A listpack keeps a sequence of integers and strings in one block.
//! Memory, files and DUMP payloads use the same bytes for small collections.
//!
//! ```text
//! ┌ total bytes 32 ┬ elements 16 ┬ element … ┬ FF ┐      little endian; 65535 elements: not counted
//! element:  encoding and content │ backward length (the size of both), 1 to 5 bytes
//! ```
//!
//! Sources of the format: the listpack specification by Salvatore Sanfilippo, and files written by Redis 7.0.

mod checking;
mod encoding;
mod fuzz;

pub use checking::CheckingIter;
pub use fuzz::fuzz_listpack;

pub use crate::Malformed;
use crate::thin_bytes::{Pack, ThinBytes};
use encoding::{BACK_LENGTH_MAX, Encoded, read_back_length, size_of_entry, write_back_length};
use std::fmt;

/// Bytes before the first element.
pub const HEADER_BYTES: usize = 6;
/// A listpack without elements.
const EMPTY: [u8; HEADER_BYTES + 1] = [7, 0, 0, 0, 0, 0, END];
/// The end mark after the last element.
const END: u8 = 0xff;
/// The stored count of listpacks with 65535 or more elements. Readers must count the elements.
const UNCOUNTED: u16 = u16::MAX;
/// The maximum size of a listpack.
pub const MAX_BYTES: usize = 1 << 30;
/// The maximum overhead of an element besides its own bytes.
pub const ELEMENT_OVERHEAD_MAX_BYTES: usize = 5 + BACK_LENGTH_MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element<'a> {
    /// A string that is the canonical form of an integer.
    Integer(i64),
    /// Any other string.
    Bytes(&'a [u8]),
}

impl<'a> Element<'a> {
    /// Converts a string to an element. A string in the canonical form of an integer becomes an integer.
    #[inline]
    pub fn of(text: &'a [u8]) -> Self {
        const INTEGER_TEXT_MAX: usize = 20;
        if text.len() <= INTEGER_TEXT_MAX
            && let Some(integer) = shoal_protocol::number::parse_i64(text)
        {
            return Self::Integer(integer);
        }
        Self::Bytes(text)
    }

    /// The element in the form that listpacks store.
    /// Bytes in the canonical form of an integer become an integer.
    #[inline]
    pub fn canonical(self) -> Self {
        match self {
            Self::Integer(_) => self,
            Self::Bytes(text) => Self::of(text),
        }
    }

    /// Calls `use_text` with the element as a string.
    #[inline]
    pub fn with_text<R>(self, use_text: impl FnOnce(&[u8]) -> R) -> R {
        match self {
            Self::Integer(integer) => use_text(itoa::Buffer::new().format(integer).as_bytes()),
            Self::Bytes(bytes) => use_text(bytes),
        }
    }

    pub fn to_vec(self) -> Vec<u8> {
        self.with_text(<[u8]>::to_vec)
    }

    #[inline]
    pub fn text_length(self) -> usize {
        self.with_text(<[u8]>::len)
    }
}

/// The position of an element, in bytes from the start of the listpack.
/// It is valid until the listpack changes before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct At(u32);

/// A listpack that owns its bytes, which are always well-formed.
#[derive(Clone)]
pub struct Listpack {
    bytes: ThinBytes,
}

impl Default for Listpack {
    fn default() -> Self {
        Self::new()
    }
}

impl Listpack {
    pub fn new() -> Self {
        Self { bytes: ThinBytes::new(&EMPTY) }
    }

    /// Copies a listpack from a file or a payload.
    /// All elements are checked, so the other functions need no checks.
    ///
    /// # Errors
    /// The bytes are not a valid listpack.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::read_from_bytes(bytes, |_| Some(())).map(|(listpack, ())| listpack)
    }

    /// Like [`Listpack::from_bytes`], for a caller with rules of its own. `read` checks those, so that one
    /// pass over the elements is enough. It may be called twice.
    ///
    /// # Errors
    /// The bytes are not a valid listpack, or `read` returns `None`.
    pub fn read_from_bytes<T>(
        bytes: &[u8],
        read: impl Fn(&mut CheckingIter<'_>) -> Option<T>,
    ) -> Result<(Self, T), Malformed> {
        let attempt = |bytes: &[u8]| {
            let mut elements = CheckingIter::new(bytes)?;
            let result = read(&mut elements)?;
            elements.finish()?;
            Some((Self { bytes: ThinBytes::new(bytes) }, result))
        };
        attempt(bytes).or_else(|| attempt(&with_usual_back_lengths(bytes)?)).ok_or(Malformed)
    }

    /// Like [`Listpack::from_bytes`], but stores strings in the canonical form of an integer as integers.
    /// Searches expect this. Files of other programs may have such strings.
    ///
    /// # Errors
    /// The bytes are not a valid listpack.
    pub fn canonical_from_bytes(bytes: &[u8]) -> Result<Self, Malformed> {
        let (listpack, is_canonical) = Self::read_from_bytes(bytes, |elements| {
            Some(elements.all(|element| match element {
                // Most strings do not even begin like a number.
                Element::Bytes([b'-' | b'0'..=b'9', ..]) => matches!(element.canonical(), Element::Bytes(_)),
                _ => true,
            }))
        })?;
        if is_canonical {
            return Ok(listpack);
        }
        let mut canonical = Self::new();
        canonical.extend(listpack.iter().map(Element::canonical));
        Ok(canonical)
    }

    /// The bytes, as files keep them.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    /// Bytes taken from the allocator.
    pub fn size_bytes(&self) -> usize {
        self.bytes.size_bytes()
    }

    /// Reserves space at both ends. Changes there then move fewer bytes and allocate less often.
    /// Up to a quarter of the memory may be unused until [`Listpack::compact`].
    #[inline]
    pub fn make_roomy(&mut self) {
        self.bytes.make_roomy();
    }

    /// Gives up the space that [`Listpack::make_roomy`] made.
    pub fn compact(&mut self) {
        self.bytes.compact();
    }

    /// Moves the bytes to a block that several listpacks share.
    /// They get their own block again with the first change of their length.
    pub fn pack(&mut self, pack: &mut Pack) {
        self.bytes.pack(pack);
    }

    pub fn is_packed(&self) -> bool {
        self.bytes.is_packed()
    }

    /// See [`ThinBytes::address`].
    #[inline]
    pub fn address(&self) -> *const u8 {
        self.bytes.address()
    }

    /// The space that the listpack needs in a pack.
    pub fn packed_bytes(&self) -> usize {
        self.bytes.packed_bytes()
    }

    /// Whether `count` more elements with `bytes` bytes in total fit in any case.
    pub fn fits(&self, count: usize, bytes: usize) -> bool {
        bytes <= MAX_BYTES && self.byte_len() + bytes + count * ELEMENT_OVERHEAD_MAX_BYTES <= MAX_BYTES
    }

    /// The number of elements. Beyond 65534 they are counted each time.
    #[inline]
    pub fn len(&self) -> usize {
        match self.stored_count() {
            UNCOUNTED => self.iter().count(),
            count => usize::from(count),
        }
    }

    /// Whether the listpack has no elements.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.byte_len() == EMPTY.len()
    }

    #[inline]
    fn stored_count(&self) -> u16 {
        u16::from_le_bytes([self.bytes[4], self.bytes[5]])
    }

    #[inline]
    fn end(&self) -> usize {
        self.bytes.len() - 1
    }

    /// The first element's place.
    #[inline]
    pub fn first(&self) -> Option<At> {
        (!self.is_empty()).then_some(At(HEADER_BYTES as u32))
    }

    /// The last element's place.
    #[inline]
    pub fn last(&self) -> Option<At> {
        self.before(self.end())
    }

    /// The place after this one.
    #[inline]
    pub fn next(&self, at: At) -> Option<At> {
        let next = self.after(at);
        (next < self.end()).then_some(At(next as u32))
    }

    /// The place before this one.
    #[inline]
    pub fn previous(&self, at: At) -> Option<At> {
        self.before(at.0 as usize)
    }

    #[inline]
    fn after(&self, at: At) -> usize {
        let at = at.0 as usize;
        at + size_of_entry(&self.bytes[at..])
    }

    #[inline]
    fn before(&self, at: usize) -> Option<At> {
        if at <= HEADER_BYTES {
            return None;
        }
        let (length, own) = read_back_length(&self.bytes[..at]);
        Some(At((at - own - length) as u32))
    }

    /// The position of the element with this index.
    /// Negative indexes count from the end, -1 is the last element.
    pub fn seek(&self, index: i64) -> Option<At> {
        let from_end = match self.stored_count() {
            _ if index < 0 => true,
            UNCOUNTED => false,
            count if index >= i64::from(count) => return None,
            count => index > i64::from(count / 2),
        };
        if !from_end {
            let mut at = self.first()?;
            for _ in 0..index {
                at = self.next(at)?;
            }
            return Some(at);
        }
        let back = if index < 0 { -(index + 1) } else { i64::from(self.stored_count()) - 1 - index };
        let mut at = self.last()?;
        for _ in 0..back {
            at = self.previous(at)?;
        }
        Some(at)
    }

    #[inline]
    pub fn get(&self, at: At) -> Element<'_> {
        encoding::read(&self.bytes[at.0 as usize..])
    }

    /// The element at a place, and the place after it.
    #[inline(always)]
    pub fn read(&self, at: At) -> (Element<'_>, Option<At>) {
        let bytes = &self.bytes[at.0 as usize..];
        let (element, size) = encoding::read_entry(bytes);
        (element, (size + 1 < bytes.len()).then_some(At(at.0 + size as u32)))
    }

    /// All elements in order.
    #[inline]
    pub fn iter(&self) -> Iter<'_> {
        self.iter_from(At(HEADER_BYTES as u32))
    }

    /// The places of all elements in order.
    pub fn places(&self) -> impl Iterator<Item = At> + '_ {
        std::iter::successors(self.first(), |at| self.next(*at))
    }

    /// The elements from a place on, in order.
    #[inline]
    pub fn iter_from(&self, at: At) -> Iter<'_> {
        Iter { rest: &self.bytes[at.0 as usize..self.end()] }
    }

    /// The position of the first element from `at` on that equals `text`.
    /// The search skips `skip` elements after each comparison.
    pub fn find(&self, at: Option<At>, text: &[u8], skip: usize) -> Option<At> {
        self.find_element(at, Element::of(text), skip)
    }

    pub fn find_element(&self, at: Option<At>, wanted: Element<'_>, skip: usize) -> Option<At> {
        let bytes = &self.bytes[..self.end()];
        let mut at = at?.0 as usize;
        let mut passes = 0;
        while at < bytes.len() {
            let here = &bytes[at..];
            let (found, size) = match encoding::short_string(here) {
                // Most elements are short strings that do not match.
                Some((text, size)) => (passes == 0 && is_text(wanted, text), size),
                None => (passes == 0 && encoding::read(here) == wanted, size_of_entry(here)),
            };
            if found {
                return Some(At(at as u32));
            }
            at += size;
            passes = if passes == 0 { skip } else { passes - 1 };
        }
        None
    }

    /// Appends a string.
    pub fn push(&mut self, text: &[u8]) {
        self.push_element(Element::of(text));
    }

    pub fn push_element(&mut self, element: Element<'_>) {
        self.put(self.end(), 0, element, 1);
    }

    /// Appends elements in one go.
    pub fn extend<'a>(&mut self, elements: impl IntoIterator<Item = Element<'a>>) {
        let mut bytes = Scratch::new();
        let mut added = 0usize;
        for element in elements {
            let head = Encoded::of(element);
            let content = content_of(element);
            bytes.push(head.as_slice());
            if content.len() < LONG_CONTENT_BYTES {
                bytes.push(content);
            } else {
                self.append_encoded(&[std::mem::replace(&mut bytes, Scratch::new()).as_slice(), content]);
            }
            let length = head.as_slice().len() + content.len();
            bytes.push(write_back_length(length, &mut [0; BACK_LENGTH_MAX]));
            added += 1;
        }
        self.append_encoded(&[bytes.as_slice()]);
        let count = match self.stored_count() {
            UNCOUNTED => UNCOUNTED,
            count => (usize::from(count) + added).min(usize::from(UNCOUNTED)) as u16,
        };
        self.write_header(count);
    }

    /// Puts bytes before the end mark. The caller must update the header.
    #[inline]
    fn append_encoded<const COUNT: usize>(&mut self, pieces: &[&[u8]; COUNT]) {
        let grows_to = self.byte_len() + pieces.iter().map(|piece| piece.len()).sum::<usize>();
        assert!(grows_to <= MAX_BYTES, "a listpack of {grows_to} bytes");
        self.bytes.splice(self.end(), 0, pieces);
    }

    /// Inserts a string at the front.
    pub fn push_front(&mut self, text: &[u8]) {
        self.put(HEADER_BYTES, 0, Element::of(text), 1);
    }

    /// Inserts a string before the element at `at`. The new element is at `at` afterwards.
    pub fn insert_before(&mut self, at: At, text: &[u8]) {
        self.put(at.0 as usize, 0, Element::of(text), 1);
    }

    /// Inserts a string after the element at `at`. Returns the position of the new element.
    pub fn insert_after(&mut self, at: At, text: &[u8]) -> At {
        let place = self.after(at);
        self.put(place, 0, Element::of(text), 1);
        At(place as u32)
    }

    /// Replaces the element at `at` with a string. The new element is at `at` afterwards.
    pub fn replace(&mut self, at: At, text: &[u8]) {
        self.replace_element(at, Element::of(text));
    }

    pub fn replace_element(&mut self, at: At, element: Element<'_>) {
        /// Integers up to this one are encoded as a single byte with the same value.
        const ONE_BYTE_MAX: u8 = 127;
        if let Element::Integer(integer) = element
            && let Ok(byte @ 0..=ONE_BYTE_MAX) = u8::try_from(integer)
            && self.bytes[at.0 as usize] <= ONE_BYTE_MAX
        {
            self.bytes[at.0 as usize] = byte;
            return;
        }
        let before = size_of_entry(&self.bytes[at.0 as usize..]);
        self.put(at.0 as usize, before, element, 0);
    }

    fn put(&mut self, at: usize, removed: usize, element: Element<'_>, added_count: u16) {
        let head = Encoded::of(element);
        let content = content_of(element);
        let length = head.as_slice().len() + content.len();
        let mut back = [0; BACK_LENGTH_MAX];
        let back = write_back_length(length, &mut back);
        let grows_to = self.byte_len() - removed + length + back.len();
        assert!(grows_to <= MAX_BYTES, "a listpack of {grows_to} bytes");
        self.bytes.splice(at, removed, &[head.as_slice(), content, back]);
        let count = match self.stored_count() {
            UNCOUNTED => UNCOUNTED,
            // The count can grow to 65535, which means "not counted".
            count => count + added_count,
        };
        self.write_header(count);
    }

    /// Removes up to `count` elements from `at` on and returns how many were removed.
    /// The next element, if any, is at `at` afterwards.
    pub fn remove(&mut self, at: At, count: usize) -> usize {
        let mut removed = 0;
        let mut end = at.0 as usize;
        while removed < count && end < self.end() {
            end += size_of_entry(&self.bytes[end..]);
            removed += 1;
        }
        self.bytes.splice(at.0 as usize, end - at.0 as usize, &[]);
        let count = match self.stored_count() {
            // The remaining elements may be few enough for a stored count.
            UNCOUNTED => self.iter().count().min(usize::from(UNCOUNTED)) as u16,
            count => count - removed as u16,
        };
        self.write_header(count);
        removed
    }

    /// Whether an element is at this position. After [`Listpack::remove`] there may be none.
    pub fn is_element(&self, at: At) -> bool {
        (at.0 as usize) < self.end()
    }

    /// Appends all elements of another listpack.
    pub fn append(&mut self, other: &Self) {
        let grows_to = self.byte_len() + other.byte_len();
        assert!(grows_to <= MAX_BYTES, "a listpack of {grows_to} bytes");
        let count = self.len() + other.len();
        self.bytes.splice(self.end(), 0, &[&other.bytes[HEADER_BYTES..other.end()]]);
        self.write_header(count.min(usize::from(UNCOUNTED)) as u16);
    }

    /// Removes the elements from `at` on and returns them as a new listpack.
    pub fn split_off(&mut self, at: At) -> Self {
        let mut rest = Self::new();
        let place = at.0 as usize;
        let moved = self.iter_from(at).count();
        let kept = self.len() - moved;
        rest.bytes.splice(HEADER_BYTES, 0, &[&self.bytes[place..self.end()]]);
        rest.write_header(moved.min(usize::from(UNCOUNTED)) as u16);
        self.bytes.splice(place, self.end() - place, &[]);
        self.write_header(kept.min(usize::from(UNCOUNTED)) as u16);
        rest
    }

    fn write_header(&mut self, count: u16) {
        let total = self.bytes.len() as u32;
        self.bytes[..4].copy_from_slice(&total.to_le_bytes());
        self.bytes[4..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
    }
}

/// Builds a listpack from many elements, with one final copy.
#[derive(Debug)]
pub struct Builder {
    /// The header, which is written last, and the elements.
    bytes: Vec<u8>,
    count: usize,
}

impl Builder {
    /// Creates a builder for at most `count` elements with `bytes` bytes in total.
    /// `None` if they may not fit into a listpack.
    pub fn with_room(count: usize, bytes: usize) -> Option<Self> {
        let room = EMPTY.len() + bytes + count * ELEMENT_OVERHEAD_MAX_BYTES;
        (room <= MAX_BYTES).then(|| {
            let mut bytes = Vec::with_capacity(room);
            bytes.extend_from_slice(&[0; HEADER_BYTES]);
            Self { bytes, count: 0 }
        })
    }

    pub fn push(&mut self, element: Element<'_>) {
        let head = Encoded::of(element);
        let content = content_of(element);
        let length = head.as_slice().len() + content.len();
        // Single bytes are pushed, because a call to copy them takes longer.
        head.as_slice().iter().for_each(|byte| self.bytes.push(*byte));
        self.bytes.extend_from_slice(content);
        write_back_length(length, &mut [0; BACK_LENGTH_MAX]).iter().for_each(|byte| self.bytes.push(*byte));
        self.count += 1;
    }

    /// # Panics
    /// The elements are longer than [`MAX_BYTES`].
    pub fn finish(mut self) -> Listpack {
        self.bytes.push(END);
        assert!(self.bytes.len() <= MAX_BYTES, "a listpack of {} bytes", self.bytes.len());
        let mut listpack = Listpack { bytes: ThinBytes::new(&self.bytes) };
        listpack.write_header(self.count.min(usize::from(UNCOUNTED)) as u16);
        listpack
    }
}

/// A buffer for encoded elements before they are inserted. A few short elements need no allocation.
struct Scratch {
    small: [u8; SCRATCH_BYTES],
    small_used: usize,
    /// All bytes, once they do not fit into the array.
    large: Vec<u8>,
}

/// A longer string goes directly into the listpack, so that it is copied only once.
const LONG_CONTENT_BYTES: usize = 512;
/// Elements of up to this many bytes in total need no allocation.
const SCRATCH_BYTES: usize = 256;

impl Scratch {
    #[inline]
    fn new() -> Self {
        Self { small: [0; SCRATCH_BYTES], small_used: 0, large: Vec::new() }
    }

    #[inline]
    fn push(&mut self, bytes: &[u8]) {
        let end = self.small_used + bytes.len();
        if end <= SCRATCH_BYTES && self.large.is_empty() {
            self.small[self.small_used..end].copy_from_slice(bytes);
            self.small_used = end;
            return;
        }
        if self.large.is_empty() {
            self.large.extend_from_slice(&self.small[..self.small_used]);
        }
        self.large.extend_from_slice(bytes);
    }

    fn as_slice(&self) -> &[u8] {
        if self.large.is_empty() { &self.small[..self.small_used] } else { &self.large }
    }
}

/// The bytes behind an element's encoding.
fn content_of(element: Element<'_>) -> &[u8] {
    match element {
        Element::Integer(_) => &[],
        Element::Bytes(bytes) => bytes,
    }
}

/// Whether an element is this string. Strings of one collection often have the same start, so their ends are
/// compared first.
#[inline]
fn is_text(element: Element<'_>, text: &[u8]) -> bool {
    const END_BYTES: usize = 8;
    let Element::Bytes(bytes) = element else { return false };
    bytes.len() == text.len()
        && bytes.last_chunk::<END_BYTES>() == text.last_chunk::<END_BYTES>()
        && bytes == text
}

impl fmt::Debug for Listpack {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter()).finish()
    }
}

impl PartialEq for Listpack {
    fn eq(&self, other: &Self) -> bool {
        *self.bytes == *other.bytes
    }
}

impl Eq for Listpack {}

impl<'a> FromIterator<&'a [u8]> for Listpack {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(texts: I) -> Self {
        let mut listpack = Self::new();
        texts.into_iter().for_each(|text| listpack.push(text));
        listpack
    }
}

#[derive(Clone, Debug)]
pub struct Iter<'a> {
    /// The remaining elements, without the end mark.
    rest: &'a [u8],
}

impl<'a> Iterator for Iter<'a> {
    type Item = Element<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Element<'a>> {
        if self.rest.is_empty() {
            return None;
        }
        let (element, size) = encoding::read_entry(self.rest);
        self.rest = &self.rest[size..];
        Some(element)
    }
}

/// Checks every byte of a listpack and returns the number of elements.
///
/// # Errors
/// The bytes are not a valid listpack.
pub fn validate(bytes: &[u8]) -> Result<usize, Malformed> {
    CheckingIter::new(bytes).and_then(CheckingIter::finish).ok_or(Malformed)
}

/// Converts a listpack of a newer Redis (redis/redis#15151). There, the backward lengths 2^14 - 1, 2^21 - 1
/// and 2^28 - 1 have no leading zero.
#[cold]
fn with_usual_back_lengths(bytes: &[u8]) -> Option<Vec<u8>> {
    let (header, mut rest) = bytes.split_at_checked(HEADER_BYTES)?;
    let mut usual = header.to_vec();
    while rest != [END] {
        let length = encoding::checked_length(rest)?;
        let own = length.checked_ilog2()? as usize / 7 + 1;
        let element =
            rest.split_off(..length + own).filter(|element| read_back_length(element) == (length, own))?;
        usual.extend_from_slice(&element[..length]);
        usual.extend_from_slice(encoding::write_back_length(length, &mut Default::default()));
    }
    usual.push(END);
    let total = u32::from_le_bytes(*header.first_chunk()?).checked_add((usual.len() - bytes.len()) as u32)?;
    *usual.first_chunk_mut()? = total.to_le_bytes();
    Some(usual)
}

#[cfg(test)]
mod tests;
