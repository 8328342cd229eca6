//! The bytes of a small value. The first byte is a tag, and gives the size of the value. So a search skips
//! values quickly.
//!
//! | tag | value | bytes after the tag |
//! |---|---|---|
//! | `00`–`7f` | a string without escapes | the string; the tag is its length |
//! | `80`, `a0`, `b0` | null, false, true | none |
//! | `8n` | a float | `n` bytes of its shortest text, with two characters in each |
//! | `9n` | an integer | `n` bytes, little-endian |
//! | `cn`, `dn` | another string; a big integer | the length; the text |
//! | `en`, `fn` | an array; an object | the length; the number of entries; the entries |
//! | `a1` | a link, only in a block | the number of the link |
//! | `a4` | a very long name, only in a block | a length of 32 bits; the name |
//!
//! After `cn` to `fn`, one byte holds the low bits of the length, and `n` holds its high bits.
//!
//! An entry of an object is a string and a value. Each scalar has only one encoding. Only this crate writes
//! these bytes, so the functions trust them.

use super::Key;
use arrayvec::ArrayVec;
use std::ops::Range;

pub const NULL: u8 = 0x80;
pub const FLOAT: u8 = 0x80;
pub const INTEGER: u8 = 0x90;
pub const FALSE: u8 = 0xa0;
pub const LINK: u8 = 0xa1;
const LONG_NAME: u8 = 0xa4;
pub const TRUE: u8 = 0xb0;
pub const STRING: u8 = 0xc0;
pub const BIG: u8 = 0xd0;
pub const ARRAY: u8 = 0xe0;
pub const OBJECT: u8 = 0xf0;

/// The highest length that a tag and its next byte can hold.
pub const LENGTH_MAX: usize = 0xfff;
/// The tag, the length and the number of entries.
pub const HEADER_BYTES: usize = 3;
/// These limits keep the search in a packed container short.
const ELEMENTS_MAX: usize = 255;
const FIELDS_MAX: usize = 64;

/// The characters of a float. The last one fills half a byte.
const FLOAT_CHARACTERS: &[u8; 16] = b"0123456789.-e   ";
const FILLER: u8 = 15;

/// The bytes of a float, or of an integer of 64 bits.
pub type Scalar = ArrayVec<u8, 16>;

/// The size of a value with each tag, without the low byte of a length.
static SIZES: [u16; 256] = {
    let mut sizes = [0; 256];
    let mut tag = 0;
    while tag < 256 {
        sizes[tag as usize] = match tag as u8 {
            ..NULL => 1 + tag,
            NULL..STRING => 1 + (tag & 15),
            STRING.. => 2 + ((tag & 15) << 8),
        };
        tag += 1;
    }
    sizes
};

/// The size of the first value.
#[inline(always)]
pub fn size(bytes: &[u8]) -> usize {
    end_of(bytes, 0)
}

/// The offset after the value at `start`.
#[inline(always)]
fn end_of(bytes: &[u8], start: usize) -> usize {
    let tag = bytes[start];
    let end = start + usize::from(SIZES[usize::from(tag)]);
    if tag < STRING { end } else { end + usize::from(bytes[start + 1]) }
}

/// The name at the start of an entry, and the size of its encoding.
#[inline(always)]
pub fn name(entry: &[u8]) -> (&[u8], usize) {
    let (start, end) = match *entry {
        [length @ ..NULL, ..] => (1, 1 + usize::from(length)),
        [LONG_NAME, a, b, c, d, ..] => (5, 5 + u32::from_le_bytes([a, b, c, d]) as usize),
        _ => (2, size(entry)),
    };
    (&entry[start..end], end)
}

/// Finds a child. Returns its position and the place of its value.
#[inline(always)]
pub fn find(value: &[u8], key: Key<'_>) -> Option<(usize, Range<usize>)> {
    match (key, value[0]) {
        (Key::Name(name), OBJECT..) => find_field(value, name),
        (Key::Index(index), ARRAY..OBJECT) => {
            let position = super::resolve(index, count(value))?;
            Some((position, entry(value, position).1))
        }
        _ => None,
    }
}

#[inline(always)]
fn find_field(object: &[u8], wanted: &[u8]) -> Option<(usize, Range<usize>)> {
    let mut position = 0;
    let mut start = HEADER_BYTES;
    loop {
        let tag = *object.get(start)?;
        let value;
        let is_wanted = if tag < NULL {
            value = start + 1 + usize::from(tag);
            usize::from(tag) == wanted.len() && is_same(&object[start + 1..value], wanted)
        } else {
            value = end_of(object, start);
            object[start + 2..value] == *wanted
        };
        start = end_of(object, value);
        if is_wanted {
            return Some((position, value..start));
        }
        position += 1;
    }
}

/// Compares two names. Most are short, and need no call.
#[inline(always)]
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    fn ends_are_same<const N: usize>(one: &[u8], other: &[u8]) -> bool {
        one.last_chunk::<N>() == other.last_chunk() && one.first_chunk::<N>() == other.first_chunk()
    }
    match one.len() {
        length if length != other.len() => false,
        4..8 => ends_are_same::<4>(one, other),
        8..=16 => ends_are_same::<8>(one, other),
        _ => one.last() == other.last() && one == other,
    }
}

/// The start of an entry of a container, and the place of its value.
pub fn entry(container: &[u8], position: usize) -> (usize, Range<usize>) {
    let is_object = container[0] >= OBJECT;
    let start = skip(container, HEADER_BYTES, position << u8::from(is_object));
    let value = skip(container, start, is_object.into());
    (start, value..skip(container, value, 1))
}

/// The offset after `count` values that begin at `start`.
#[inline]
pub fn skip(bytes: &[u8], start: usize, count: usize) -> usize {
    (0..count).fold(start, |at, _| end_of(bytes, at))
}

/// The number of entries of a container.
#[inline]
pub fn count(container: &[u8]) -> usize {
    container[2].into()
}

pub fn entries_max(tag: u8) -> usize {
    if tag >= OBJECT { FIELDS_MAX } else { ELEMENTS_MAX }
}

/// The header of a container, if it can be packed. `size_bytes` includes the header.
#[inline]
pub fn header(tag: u8, size_bytes: usize, count: usize) -> Option<[u8; HEADER_BYTES]> {
    let [first, second] = with_length(tag & 0xf0, size_bytes - 2);
    (size_bytes - 2 <= LENGTH_MAX && count <= entries_max(tag)).then_some([first, second, count as u8])
}

#[inline]
pub fn with_length(tag: u8, length: usize) -> [u8; 2] {
    [tag | (length >> 8) as u8, length as u8]
}

#[inline]
pub fn needs_escape(byte: u8) -> bool {
    byte < b' ' || byte == b'"' || byte == b'\\'
}

/// Appends a string or a name. Only a name may be longer than [`LENGTH_MAX`].
pub fn push_string(out: &mut Vec<u8>, text: &[u8]) {
    push_known_string(out, text, text.len() < NULL.into() && !text.iter().copied().any(needs_escape));
}

/// Like [`push_string`], for a caller that knows whether the text needs no escapes.
#[inline]
pub fn push_known_string(out: &mut Vec<u8>, text: &[u8], is_plain: bool) {
    if is_plain && text.len() < NULL.into() {
        out.push(text.len() as u8);
    } else if text.len() <= LENGTH_MAX {
        out.extend(with_length(STRING, text.len()));
    } else {
        out.push(LONG_NAME);
        out.extend((text.len() as u32).to_le_bytes());
    }
    out.extend_from_slice(text);
}

#[inline]
pub fn integer(number: i64) -> Scalar {
    let length = (65 - (number ^ number >> 63).leading_zeros()).div_ceil(8) as u8;
    let bytes = u128::from(number.cast_unsigned()) << 8 | u128::from(INTEGER | length);
    let mut scalar = Scalar::from(bytes.to_le_bytes());
    scalar.truncate(1 + usize::from(length));
    scalar
}

#[inline]
pub fn read_integer(value: &[u8]) -> i64 {
    let sign = i64::from(value[value.len() - 1].cast_signed() >> 7);
    value[1..].iter().rev().fold(sign, |number, byte| number << 8 | i64::from(*byte))
}

/// Encodes a finite number.
pub fn float(number: f64) -> Scalar {
    float_of_text(ryu::Buffer::new().format_finite(number).as_bytes())
}

/// Encodes the text that [`float`] would choose.
pub fn float_of_text(text: &[u8]) -> Scalar {
    let code = |character: &u8| match character {
        b'.' => 10,
        b'-' => 11,
        b'e' => 12,
        digit => digit & 15,
    };
    let mut scalar = Scalar::new();
    scalar.push(FLOAT | text.len().div_ceil(2) as u8);
    scalar.extend(text.chunks(2).map(|pair| code(&pair[0]) << 4 | pair.get(1).map_or(FILLER, code)));
    scalar
}

#[inline]
pub fn float_text(value: &[u8]) -> ArrayVec<u8, 32> {
    let mut text = [0; 32];
    for (pair, byte) in text.as_chunks_mut().0.iter_mut().zip(&value[1..]) {
        *pair = [byte >> 4, byte & 15].map(|code| FLOAT_CHARACTERS[usize::from(code)]);
    }
    let mut text = ArrayVec::from(text);
    text.truncate(2 * (value.len() - 1) - usize::from(value[value.len() - 1] & 15 == FILLER));
    text
}

/// Replaces a range by several pieces. The block never has spare room, so its length gives its memory.
pub fn splice(bytes: &mut Box<[u8]>, range: Range<usize>, pieces: &[&[u8]]) {
    let added: usize = pieces.iter().map(|piece| piece.len()).sum();
    if added != range.len() {
        let mut vector = std::mem::take(bytes).into_vec();
        let old_length = vector.len();
        let new_length = vector.len() - range.len() + added;
        vector.reserve_exact(new_length.saturating_sub(old_length));
        vector.resize(new_length.max(old_length), 0);
        vector.copy_within(range.end..old_length, range.start + added);
        vector.truncate(new_length);
        *bytes = vector.into();
    }
    let mut at = range.start;
    for piece in pieces {
        bytes[at..at + piece.len()].copy_from_slice(piece);
        at += piece.len();
    }
}
