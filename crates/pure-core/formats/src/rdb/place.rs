//! Positions of the strings in a record that was not returned yet.

use super::cursor::{Cursor, Stop};
use super::string::{RawString, read_string};

/// The location of a string: a range of the buffer, or the scratch buffer with this number.
/// A string that is stored as an integer has its value here.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StringLocation {
    Buffer { start: usize, end: usize },
    Scratch(usize),
    Integer(i64),
}

impl StringLocation {
    /// Reads a string that may be a number.
    pub(crate) fn of_string(
        cursor: &mut Cursor<'_>,
        scratch: &mut [Vec<u8>; 2],
        part: usize,
    ) -> Result<Self, Stop> {
        Ok(match read_string(cursor)? {
            RawString::Integer(integer) => Self::Integer(integer),
            RawString::Plain(bytes) => {
                let end = cursor.position();
                Self::Buffer { start: end - bytes.len(), end }
            }
            compressed @ RawString::Compressed { .. } => {
                compressed.text(&mut scratch[part])?;
                Self::Scratch(part)
            }
        })
    }

    /// Reads a string and converts an integer to text.
    pub(crate) fn of_text(
        cursor: &mut Cursor<'_>,
        scratch: &mut [Vec<u8>; 2],
        part: usize,
    ) -> Result<Self, Stop> {
        let place = Self::of_string(cursor, scratch, part)?;
        if let Self::Integer(integer) = place {
            RawString::Integer(integer).text(&mut scratch[part])?;
            return Ok(Self::Scratch(part));
        }
        Ok(place)
    }

    /// The bytes of the string. They are empty for an integer.
    #[inline]
    pub(crate) fn bytes<'a>(self, buffer: &'a [u8], scratch: &'a [Vec<u8>; 2]) -> &'a [u8] {
        match self {
            Self::Buffer { start, end } => &buffer[start..end],
            Self::Scratch(part) => &scratch[part],
            Self::Integer(_) => &[],
        }
    }
}
