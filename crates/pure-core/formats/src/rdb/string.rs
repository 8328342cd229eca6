//! Strings in RDB files. A string is plain, compressed, or an integer of one, two or four bytes.

use super::cursor::{Cursor, Stop};
use super::length::{Length, read_length, read_length_or_encoding, write_length};
use super::{RdbProblem, STRING_MAX_BYTES};
use crate::lzf::{self, Compressor};
use shoal_protocol::number::parse_i64;

const ENCODING_INT8: u8 = 0;
const ENCODING_INT16: u8 = 1;
const ENCODING_INT32: u8 = 2;
const ENCODING_LZF: u8 = 3;
/// The bits that mark an encoding in the place of a length.
const IS_ENCODING: u8 = 0xc0;

/// The longest text of a 32-bit integer.
const INTEGER_TEXT_MAX: usize = 11;
/// Shorter strings are not compressed.
const COMPRESS_FROM_BYTES: usize = 21;
/// The minimum number of bytes that compression must save.
const SAVED_BYTES_MIN: usize = 4;
/// Longer strings are written in pieces of this size.
const PIECE_BYTES: usize = 64 * 1024;

/// A string as files keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RdbString<'a> {
    /// The decimal form of an integer.
    Integer(i64),
    Bytes(&'a [u8]),
}

/// Appends a string in its shortest form. Without a `compressor`, the string is not compressed.
pub fn write_string(text: RdbString<'_>, compressor: Option<&mut Compressor>, output: &mut Vec<u8>) {
    match text {
        RdbString::Integer(integer) => {
            if !write_integer(integer, output) {
                write_plain(integer.to_string().as_bytes(), output);
            }
        }
        RdbString::Bytes(bytes) => {
            let integer = if bytes.len() <= INTEGER_TEXT_MAX { parse_i64(bytes) } else { None };
            if integer.is_some_and(|integer| write_integer(integer, output)) {
                return;
            }
            if !compressor.is_some_and(|compressor| write_compressed(bytes, compressor, output)) {
                write_plain(bytes, output);
            }
        }
    }
}

/// Like [`write_string`], but needs little memory for a long string. `drain` empties the output between
/// its pieces, and returns false to stop.
#[inline]
pub(super) fn write_in_pieces(
    text: RdbString<'_>,
    compressor: Option<&mut Compressor>,
    output: &mut Vec<u8>,
    mut drain: impl FnMut(&mut Vec<u8>) -> bool,
) {
    match text {
        RdbString::Bytes(bytes) if bytes.len() > PIECE_BYTES => {
            let prospects = compressor.map(|compressor| &mut compressor.prospects);
            let mut prospects = prospects.and_then(|all| all.is_worth_a_try(bytes.len()).then_some(all));
            let is_compressed = write_long(bytes, prospects.is_some(), output, &mut drain);
            prospects.iter_mut().for_each(|all| all.record(bytes.len(), is_compressed));
        }
        _ => write_string(text, compressor, output),
    }
}

/// Compressed pieces in a row are one compressed text. Its length comes first, so a long text is compressed
/// twice. Two new compressors give the same bytes. Returns whether the text is compressed.
fn write_long(
    bytes: &[u8],
    compresses: bool,
    output: &mut Vec<u8>,
    drain: &mut dyn FnMut(&mut Vec<u8>) -> bool,
) -> bool {
    // LZF adds at most one byte to 32.
    const ROOM_BYTES: usize = PIECE_BYTES + PIECE_BYTES / 16;
    let mut compressor = Compressor::new();
    let mut dropped_bytes = 0;
    let mut compressed = Vec::new();
    if compresses {
        for piece in bytes.chunks(PIECE_BYTES) {
            if compressed.len() > PIECE_BYTES {
                dropped_bytes += compressed.len();
                compressed.clear();
            }
            assert!(compressor.compress(piece, ROOM_BYTES, &mut compressed));
        }
    }
    let compressed_bytes = dropped_bytes + compressed.len();
    let is_compressed = compresses && compressed_bytes + SAVED_BYTES_MIN <= bytes.len();
    if is_compressed {
        output.push(IS_ENCODING | ENCODING_LZF);
        write_length(compressed_bytes as u64, output);
    }
    write_length(bytes.len() as u64, output);
    if is_compressed && dropped_bytes == 0 {
        output.extend_from_slice(&compressed);
        return true;
    }
    compressor = Compressor::new();
    for piece in bytes.chunks(PIECE_BYTES) {
        if output.len() >= PIECE_BYTES && !drain(output) {
            break;
        }
        if is_compressed {
            assert!(compressor.compress(piece, ROOM_BYTES, output));
        } else {
            output.extend_from_slice(piece);
        }
    }
    is_compressed
}

fn write_plain(bytes: &[u8], output: &mut Vec<u8>) {
    write_length(bytes.len() as u64, output);
    output.extend_from_slice(bytes);
}

/// Appends an integer if it fits 32 bits.
fn write_integer(integer: i64, output: &mut Vec<u8>) -> bool {
    if let Ok(integer) = i8::try_from(integer) {
        output.push(IS_ENCODING | ENCODING_INT8);
        output.extend_from_slice(&integer.to_le_bytes());
    } else if let Ok(integer) = i16::try_from(integer) {
        output.push(IS_ENCODING | ENCODING_INT16);
        output.extend_from_slice(&integer.to_le_bytes());
    } else if let Ok(integer) = i32::try_from(integer) {
        output.push(IS_ENCODING | ENCODING_INT32);
        output.extend_from_slice(&integer.to_le_bytes());
    } else {
        return false;
    }
    true
}

/// Appends the compressed form, if it is shorter.
fn write_compressed(bytes: &[u8], compressor: &mut Compressor, output: &mut Vec<u8>) -> bool {
    if bytes.len() < COMPRESS_FROM_BYTES || !compressor.prospects.is_worth_a_try(bytes.len()) {
        return false;
    }
    let mut compressed = std::mem::take(&mut compressor.scratch);
    compressed.clear();
    let is_shorter = compressor.compress(bytes, bytes.len() - SAVED_BYTES_MIN, &mut compressed);
    if is_shorter {
        output.push(IS_ENCODING | ENCODING_LZF);
        write_length(compressed.len() as u64, output);
        write_length(bytes.len() as u64, output);
        output.extend_from_slice(&compressed);
    }
    compressor.scratch = compressed;
    compressor.prospects.record(bytes.len(), is_shorter);
    is_shorter
}

/// A string in the encoding of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RawString<'a> {
    Integer(i64),
    Plain(&'a [u8]),
    Compressed { bytes: &'a [u8], length: usize },
}

impl<'a> RawString<'a> {
    /// The bytes of the string. An encoded string replaces the content of `scratch`.
    #[inline(always)]
    pub(crate) fn text(self, scratch: &'a mut Vec<u8>) -> Result<&'a [u8], RdbProblem> {
        match self {
            Self::Plain(bytes) => return Ok(bytes),
            Self::Integer(integer) => {
                scratch.clear();
                scratch.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes());
            }
            Self::Compressed { bytes, length } => {
                scratch.clear();
                lzf::decompress(bytes, length, scratch).map_err(|_| RdbProblem::MalformedString)?;
            }
        }
        Ok(scratch)
    }
}

#[inline(always)]
pub(crate) fn read_string<'a>(cursor: &mut Cursor<'a>) -> Result<RawString<'a>, Stop> {
    match read_length_or_encoding(cursor)? {
        Length::Plain(length) => Ok(RawString::Plain(cursor.take(size(length)?)?)),
        Length::Encoding(encoding) => read_encoded(encoding, cursor),
    }
}

fn read_encoded<'a>(encoding: u8, cursor: &mut Cursor<'a>) -> Result<RawString<'a>, Stop> {
    match encoding {
        ENCODING_INT8 => Ok(RawString::Integer(i8::from_le_bytes(cursor.array()?).into())),
        ENCODING_INT16 => Ok(RawString::Integer(i16::from_le_bytes(cursor.array()?).into())),
        ENCODING_INT32 => Ok(RawString::Integer(i32::from_le_bytes(cursor.array()?).into())),
        ENCODING_LZF => {
            let compressed = size(read_length(cursor)?)?;
            let length = size(read_length(cursor)?)?;
            if !lzf::is_plausible(compressed, length) {
                return Err(RdbProblem::MalformedString.into());
            }
            Ok(RawString::Compressed { bytes: cursor.take(compressed)?, length })
        }
        _ => Err(RdbProblem::MalformedString.into()),
    }
}

fn size(length: u64) -> Result<usize, Stop> {
    if length > STRING_MAX_BYTES { Err(RdbProblem::StringTooLong.into()) } else { Ok(length as usize) }
}

#[cfg(test)]
mod tests {
    use super::super::StringLocation;
    use super::*;

    #[test]
    fn strings_come_back() {
        let long = "compress me ".repeat(10);
        for (text, bytes) in [
            ("", 1),
            ("a", 2),
            ("0", 2),
            ("-128", 2),
            ("128", 3),
            ("-32769", 5),
            ("2147483647", 5),
            ("2147483648", 11),
            ("007", 4),
            ("aaaaaaaaaaaaaaaaaaaa", 21),
            ("aaaaaaaaaaaaaaaaaaaaa", 8),
            (&long, 20),
        ] {
            let mut output = Vec::new();
            write_string(RdbString::Bytes(text.as_bytes()), Some(&mut Compressor::new()), &mut output);
            assert_eq!(output.len(), bytes, "{text}");
            let mut scratch = [Vec::new(), Vec::new()];
            let place = StringLocation::of_text(&mut Cursor::new(&output, 0), &mut scratch, 1).unwrap();
            assert_eq!(place.bytes(&output, &scratch), text.as_bytes());
            for cut in 0..output.len() {
                assert_eq!(read_string(&mut Cursor::new(&output[..cut], 0)), Err(Stop::Incomplete));
            }
        }
        let mut output = Vec::new();
        write_string(RdbString::Integer(i64::MIN), None, &mut output);
        assert_eq!(&output[1..], b"-9223372036854775808");
    }

    #[test]
    fn absurd_lengths_are_refused() {
        let too_long = [0x81, 0xff, 0, 0, 0, 0, 0, 0, 0];
        let problem = |problem| Err(Stop::Problem(problem));
        assert_eq!(read_string(&mut Cursor::new(&too_long, 0)), problem(RdbProblem::StringTooLong));
        let bomb = [0xc3, 3, 0x80, 0x40, 0, 0, 0, 0, b'a', 0];
        assert_eq!(read_string(&mut Cursor::new(&bomb, 0)), problem(RdbProblem::MalformedString));
        assert_eq!(read_string(&mut Cursor::new(&[0xc4, 0], 0)), problem(RdbProblem::MalformedString));
    }
}
