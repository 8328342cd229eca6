//! The encoding of listpack elements.
//!
//! ```text
//! 0xxxxxxx                       7 bits, an unsigned integer
//! 10llllll …                     a string of up to 63 bytes
//! 110xxxxx xxxxxxxx              13 bits, a signed integer, the high bits first
//! 1110llll llllllll …            a string of up to 4095 bytes
//! 11110000 + 4 bytes …           a string, its length little endian
//! 11110001 + 2, 10 + 3, 11 + 4, 100 + 8 bytes    signed integers, little endian
//! ```

use super::Element;

const STRING_32: u8 = 0xf0;
const INTEGER_16: u8 = 0xf1;
const INTEGER_24: u8 = 0xf2;
const INTEGER_32: u8 = 0xf3;
const INTEGER_64: u8 = 0xf4;

/// Bytes of the longest backward length.
pub(super) const BACK_LENGTH_MAX: usize = 5;
/// The longest encoding, without the bytes of a string.
const HEAD_MAX: usize = 9;

/// The encoding of an element. It holds a whole integer, or the length of a string.
pub(super) struct Encoded {
    bytes: [u8; HEAD_MAX],
    length: u8,
}

impl Encoded {
    #[inline]
    pub(super) fn of(element: Element<'_>) -> Self {
        match element {
            Element::Integer(integer) => Self::of_integer(integer),
            Element::Bytes(bytes) => Self::of_length(bytes.len()),
        }
    }

    #[inline]
    fn new<const LENGTH: usize>(encoding: [u8; LENGTH]) -> Self {
        let mut bytes = [0; HEAD_MAX];
        bytes[..LENGTH].copy_from_slice(&encoding);
        Self { bytes, length: LENGTH as u8 }
    }

    #[inline]
    fn of_integer(integer: i64) -> Self {
        let [a, b, c, d, e, f, g, h] = integer.to_le_bytes();
        match integer {
            0..=127 => Self::new([a]),
            -4096..=4095 => Self::new([0xc0 | b & 0x1f, a]),
            -0x8000..=0x7fff => Self::new([INTEGER_16, a, b]),
            -0x80_0000..=0x7f_ffff => Self::new([INTEGER_24, a, b, c]),
            -0x8000_0000..=0x7fff_ffff => Self::new([INTEGER_32, a, b, c, d]),
            _ => Self::new([INTEGER_64, a, b, c, d, e, f, g, h]),
        }
    }

    #[inline]
    fn of_length(length: usize) -> Self {
        let [a, b, c, d] = (length as u32).to_le_bytes();
        match length {
            0..=63 => Self::new([0x80 | a]),
            64..=4095 => Self::new([0xe0 | b, a]),
            _ => Self::new([STRING_32, a, b, c, d]),
        }
    }

    #[inline]
    pub(super) fn as_slice(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

/// The number of bytes of the encoding and of the string after it.
/// `None` if the encoding is invalid or incomplete.
#[inline]
fn lengths(bytes: &[u8]) -> Option<(usize, usize)> {
    let first = *bytes.first()?;
    Some(match first {
        0..=0x7f => (1, 0),
        0x80..=0xbf => (1, usize::from(first & 0x3f)),
        0xc0..=0xdf => (2, 0),
        0xe0..=0xef => (2, usize::from(first & 0x0f) << 8 | usize::from(*bytes.get(1)?)),
        STRING_32 => {
            let length = bytes.get(1..5)?;
            (5, u32::from_le_bytes([length[0], length[1], length[2], length[3]]) as usize)
        }
        INTEGER_16 => (3, 0),
        INTEGER_24 => (4, 0),
        INTEGER_32 => (5, 0),
        INTEGER_64 => (9, 0),
        _ => return None,
    })
}

/// The size of the element at the start of `bytes`, without its backward length.
/// `None` if it is malformed or incomplete.
pub(super) fn checked_length(bytes: &[u8]) -> Option<usize> {
    let (head, content) = lengths(bytes)?;
    let length = head + content;
    (length <= bytes.len()).then_some(length)
}

/// The element at the start of `bytes`, and the bytes after its backward length.
/// `None` if it is malformed or incomplete.
#[inline(always)]
pub(super) fn split_checked(bytes: &[u8]) -> Option<(Element<'_>, &[u8])> {
    // The most frequent elements have a backward length of one byte.
    match bytes {
        [integer @ 0..=0x7f, 1, rest @ ..] => Some((Element::Integer(i64::from(*integer)), rest)),
        [first @ 0x80..=0xbf, rest @ ..] => {
            let length = first & 0x3f;
            let (text, rest) = rest.split_at_checked(length.into())?;
            let (back_length, rest) = rest.split_first()?;
            (*back_length == length + 1).then_some((Element::Bytes(text), rest))
        }
        [high @ 0xc0..=0xdf, low, 2, rest @ ..] => {
            Some((Element::Integer(integer_of_13_bits(*high, *low)), rest))
        }
        _ => checked_size(bytes).map(|size| (read(bytes), &bytes[size..])),
    }
}

/// The size of any element at the start of `bytes`, with its backward length. `None` if it is malformed.
pub(super) fn checked_size(bytes: &[u8]) -> Option<usize> {
    let length = checked_length(bytes)?;
    let own = back_length_bytes(length);
    (read_back_length(bytes.get(..length + own)?) == (length, own)).then_some(length + own)
}

/// The size of the valid element at the start of `bytes`, with its backward length.
#[inline]
pub(super) fn size_of_entry(bytes: &[u8]) -> usize {
    let (head, content) = lengths(bytes).unwrap_or((bytes.len(), 0));
    head + content + back_length_bytes(head + content)
}

/// The string at the start of `bytes`, if it has up to 63 bytes, and the size of the whole element.
#[inline]
pub(super) fn short_string(bytes: &[u8]) -> Option<(&[u8], usize)> {
    match bytes {
        [first @ 0x80..=0xbf, rest @ ..] => {
            let length = usize::from(first & 0x3f);
            // The backward length after the string takes one byte.
            rest.get(..length).map(|text| (text, length + 2))
        }
        _ => None,
    }
}

/// The valid element at the start of `bytes`, and its size with the backward length.
#[inline(always)]
pub(super) fn read_entry(bytes: &[u8]) -> (Element<'_>, usize) {
    match (short_string(bytes), bytes) {
        (Some((text, size)), _) => (Element::Bytes(text), size),
        (None, [integer @ 0..=0x7f, ..]) => (Element::Integer(i64::from(*integer)), 2),
        (None, [high @ 0xc0..=0xdf, low, ..]) => (Element::Integer(integer_of_13_bits(*high, *low)), 3),
        (None, _) => (read(bytes), size_of_entry(bytes)),
    }
}

/// The valid element at the start of `bytes`.
#[inline]
pub(super) fn read(bytes: &[u8]) -> Element<'_> {
    let first = bytes[0];
    let signed = |count: usize| {
        // The most significant byte holds the sign.
        // So the bytes move to the top, and the shift extends the sign.
        let mut wide = [0; 8];
        wide[8 - count..].copy_from_slice(&bytes[1..=count]);
        Element::Integer(i64::from_le_bytes(wide) >> (64 - 8 * count))
    };
    match first {
        0..=0x7f => Element::Integer(i64::from(first)),
        0xc0..=0xdf => Element::Integer(integer_of_13_bits(first, bytes[1])),
        INTEGER_16 => signed(2),
        INTEGER_24 => signed(3),
        INTEGER_32 => signed(4),
        INTEGER_64 => signed(8),
        _ => {
            let (head, content) = lengths(bytes).unwrap_or((0, 0));
            Element::Bytes(&bytes[head..head + content])
        }
    }
}

#[inline]
fn integer_of_13_bits(high: u8, low: u8) -> i64 {
    i64::from(i16::from_be_bytes([high, low]) << 3 >> 3)
}

/// The number of bytes of the backward length, for an element of `length` bytes.
#[inline]
pub(super) const fn back_length_bytes(length: usize) -> usize {
    match length {
        0..=127 => 1,
        128..=16382 => 2,
        16383..=2097150 => 3,
        2097151..=268435454 => 4,
        _ => 5,
    }
}

/// Writes the backward length of an element of `length` bytes. It consists of groups of seven bits, the
/// highest group first. All groups except the first have their high bit set, so a reader can start at the
/// end.
#[inline]
pub(super) fn write_back_length(length: usize, bytes: &mut [u8; BACK_LENGTH_MAX]) -> &[u8] {
    let count = back_length_bytes(length);
    for (index, byte) in bytes.iter_mut().take(count).enumerate() {
        let group = (length >> (7 * (count - 1 - index))) as u8 & 0x7f;
        *byte = if index == 0 { group } else { group | 0x80 };
    }
    &bytes[..count]
}

/// Reads the backward length at the end of `bytes`. Returns the length and its own size in bytes.
#[inline]
pub(super) fn read_back_length(bytes: &[u8]) -> (usize, usize) {
    let mut length = 0;
    for (index, &byte) in bytes.iter().rev().take(BACK_LENGTH_MAX).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return (length, index + 1);
        }
    }
    (0, BACK_LENGTH_MAX)
}
