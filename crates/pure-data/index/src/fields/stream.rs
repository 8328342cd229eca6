//! The *stream* of a document has the ids of its words in the order of the text.
//! Streams exist only in memory.
//!
//! A word is its id plus 1. The number 0 and the number of a TEXT field begin a value.
//! A first value of field 0 has no such header.
//!
//! A short stream is [`packed`]. A long stream has [`LONG_MARK`] and then varints. These take a little more
//! memory, but a search for their bytes is much faster than decoding. The number of a field takes one byte,
//! and no word has the byte 0.

use crate::storage::{FieldMask, packed, varint};
use memchr::memmem::Finder;

/// The distance between two values of a JSON array, as in Redis.
const VALUE_GAP: u32 = 100;
const LONG_MIN_NUMBERS: usize = 64;
const HEADER_BYTES: usize = 2;
/// In a packed stream, these bytes would be the header that no first value has.
const LONG_MARK: &[u8] = &[0; 3];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    pub word: u32,
    pub position: u32,
    /// The position of the field among the TEXT fields.
    pub field: u8,
}

/// The varints of a long stream.
#[derive(Clone, Copy)]
pub struct Long<'a>(&'a [u8]);

/// Words in a row, in the form that they have in a long stream.
pub struct Needle(Finder<'static>);

pub fn encode(numbers: &[u32]) -> Vec<u8> {
    if numbers.len() < LONG_MIN_NUMBERS {
        return packed::encode(numbers);
    }
    let mut bytes = LONG_MARK.to_vec();
    numbers.iter().for_each(|number| varint::push(&mut bytes, *number));
    bytes
}

#[inline]
pub fn decode(stream: &[u8]) -> impl Iterator<Item = u32> {
    let mut long = Long::of(stream);
    let mut short = packed::decode(stream);
    std::iter::from_fn(move || match &mut long {
        Some(Long(rest)) => varint::take(rest).map(|number| number as u32),
        None => short.next(),
    })
}

#[inline]
pub fn tokens(stream: &[u8]) -> impl Iterator<Item = Token> {
    let mut numbers = decode(stream);
    let mut position = 0_u32;
    let mut field = 0;
    std::iter::from_fn(move || {
        loop {
            if let Some(word) = numbers.next()?.checked_sub(1) {
                position = position.saturating_add(1);
                return Some(Token { word, position, field });
            }
            let next = numbers.next()? as u8;
            position = position.saturating_add(gap(field, next));
            field = next;
        }
    })
}

impl<'a> Long<'a> {
    #[inline]
    pub fn of(stream: &'a [u8]) -> Option<Self> {
        stream.strip_prefix(LONG_MARK).map(Self)
    }

    /// The field and the words of each value. A stream that begins with a header has an empty value first.
    pub fn values(self) -> impl Iterator<Item = (u8, &'a [u8])> {
        let mut next = Some((0, self.0));
        std::iter::from_fn(move || {
            let (field, rest) = next?;
            let (words, later) = rest.split_at(memchr::memchr(0, rest).unwrap_or(rest.len()));
            next = if let [_, field, rest @ ..] = later { Some((*field, rest)) } else { None };
            Some((field, words))
        })
    }

    /// The fields whose words differ.
    pub fn changed_fields(self, other: Self) -> FieldMask {
        let [mut own, mut others] = [self, other].map(|stream| stream.values().peekable());
        let mut changed = 0;
        while let Some(field) = [own.peek(), others.peek()].into_iter().flatten().map(|value| value.0).min() {
            let [left, right] =
                [&mut own, &mut others].map(|values| values.next_if(|value| value.0 == field));
            changed |= FieldMask::from(left != right) << field;
        }
        changed
    }

    /// A stream with the values of these fields.
    pub fn select(self, fields: FieldMask) -> Vec<u8> {
        let mut bytes = LONG_MARK.to_vec();
        for (field, words) in self.values().filter(|value| fields >> value.0 & 1 == 1) {
            bytes.extend([0, field]);
            bytes.extend_from_slice(words);
        }
        bytes
    }

    /// The ordered [`tokens`] of some different words.
    pub fn tokens_of(self, words: &[u32]) -> Vec<Token> {
        let mut starts = Vec::new();
        for &word in words {
            let needle = Needle::new([word]);
            let own = needle.candidates(self.0).filter(|start| is_start(self.0, *start));
            starts.extend(own.map(|start| (start, word)));
        }
        starts.sort_unstable();
        let mut found = Vec::with_capacity(starts.len());
        let mut starts = starts.into_iter().peekable();
        let mut position = 0_u32;
        let mut counted = 0;
        let mut previous = None;
        for (field, value) in self.values() {
            position = position.saturating_add(previous.replace(field).map_or(0, |other| gap(other, field)));
            let end = counted + value.len();
            while let Some((start, word)) = starts.next_if(|next| next.0 < end) {
                // The number of a field can look like a word.
                let Some(before) = self.0.get(counted..start) else { continue };
                position = position.saturating_add(varint::count(before));
                found.push(Token { word, position: position.saturating_add(1), field });
                counted = start;
            }
            if starts.peek().is_none() {
                break;
            }
            position = position.saturating_add(varint::count(&self.0[counted..end]));
            counted = end + HEADER_BYTES;
        }
        found
    }
}

impl Needle {
    pub fn new(words: impl IntoIterator<Item = u32>) -> Self {
        let mut bytes = Vec::new();
        words.into_iter().for_each(|word| varint::push(&mut bytes, word + 1));
        Self(Finder::new(&bytes).into_owned())
    }

    /// The offsets at which a value has these bytes. They can overlap.
    /// Each one is a match if it passes [`is_start`].
    pub fn candidates(&self, value: &[u8]) -> impl Iterator<Item = usize> {
        let mut from = 0;
        std::iter::from_fn(move || {
            let start = from + self.0.find(value.get(from..)?)?;
            from = start + 1;
            Some(start)
        })
    }
}

/// Whether a word begins at this offset of a value.
pub fn is_start(value: &[u8], offset: usize) -> bool {
    value[..offset].last().is_none_or(|byte| *byte < varint::MORE)
}

fn gap(field: u8, next_field: u8) -> u32 {
    if field == next_field { VALUE_GAP } else { 0 }
}
