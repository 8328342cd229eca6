//! The parts of an array, as Redis 8.8 writes them. Numbers are lengths, unless they have eight bytes.
//!
//! ```text
//! count
//! 0, or 1 and the index of the last insertion
//! for each element: index, then one of
//!     0 string    1 integer in eight bytes    2 double in eight bytes    3 string of at most seven bytes
//! ```

use super::RdbProblem;
use super::cursor::{Cursor, Stop};
use super::length::{read_length, write_length};

const STRING: u64 = 0;
const INTEGER: u64 = 1;
const DOUBLE: u64 = 2;
const SHORT_STRING: u64 = 3;
const SHORT_MAX_BYTES: usize = 7;

/// An element of an array. `T` is the type of strings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ArrayValue<T> {
    Integer(i64),
    /// Files may hold any eight bytes here.
    Double(f64),
    Text(T),
}

impl<T> ArrayValue<T> {
    pub(super) fn map<U>(self, map: impl FnOnce(T) -> U) -> ArrayValue<U> {
        match self {
            Self::Integer(integer) => ArrayValue::Integer(integer),
            Self::Double(double) => ArrayValue::Double(double),
            Self::Text(text) => ArrayValue::Text(map(text)),
        }
    }
}

/// Returns the index for the next insertion.
pub(super) fn read_cursor(cursor: &mut Cursor<'_>) -> Result<u64, Stop> {
    let next = match read_length(cursor)? {
        0 => Some(0),
        1 => read_length(cursor)?.checked_add(1),
        _ => None,
    };
    Ok(next.ok_or(RdbProblem::MalformedArray)?)
}

pub(super) fn write_cursor(next: u64, output: &mut Vec<u8>) {
    write_length(u64::from(next > 0), output);
    next.checked_sub(1).into_iter().for_each(|last| write_length(last, output));
}

pub(super) fn read_value<T>(
    cursor: &mut Cursor<'_>,
    read_text: impl FnOnce(&mut Cursor<'_>) -> Result<T, Stop>,
) -> Result<ArrayValue<T>, Stop> {
    Ok(match read_length(cursor)? {
        STRING | SHORT_STRING => ArrayValue::Text(read_text(cursor)?),
        INTEGER => ArrayValue::Integer(i64::from_le_bytes(cursor.array()?)),
        DOUBLE => ArrayValue::Double(f64::from_le_bytes(cursor.array()?)),
        _ => return Err(RdbProblem::MalformedArray.into()),
    })
}

pub(super) fn write_value(
    value: ArrayValue<&[u8]>,
    write_text: impl FnOnce(&[u8], &mut Vec<u8>),
    output: &mut Vec<u8>,
) {
    let (kind, bytes) = match value {
        ArrayValue::Integer(integer) => (INTEGER, integer.to_le_bytes()),
        ArrayValue::Double(double) => (DOUBLE, double.to_le_bytes()),
        ArrayValue::Text(text) => {
            write_length(if text.len() <= SHORT_MAX_BYTES { SHORT_STRING } else { STRING }, output);
            return write_text(text, output);
        }
    };
    write_length(kind, output);
    output.extend_from_slice(&bytes);
}
