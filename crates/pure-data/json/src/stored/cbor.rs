//! Reads CBOR (RFC 8949) with typed arrays (RFC 8746), as Redis 8.8 stores a document.

use super::{INVALID, finite};
use crate::number::Number;
use crate::precision::Precision;
use crate::value::{Builder, Limits, Value, packed};
use num_bigint::{BigInt, Sign};
use shoal_store::snapshot::BadValue;
use std::borrow::Cow;

/// The major types.
const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// The end of an item without a length.
const BREAK: u8 = 0xff;
/// Redis's own tag for an array of little-endian bfloat16.
const BRAIN_FLOATS: u64 = 65536;
/// A longer integer is beyond the range of a double.
const INTEGER_MAX_BYTES: usize = 128;

struct Reader<'a> {
    rest: &'a [u8],
    builder: Builder,
}

/// The start of an item.
struct Head {
    major: u8,
    /// The low five bits of the first byte.
    detail: u8,
    /// `None` for an item without a length.
    argument: Option<u64>,
}

pub fn read(bytes: &[u8]) -> Result<Value, BadValue> {
    let mut reader = Reader { rest: bytes, builder: Builder::new(Limits::STORED, bytes.len()) };
    reader.value()?;
    if reader.rest.is_empty() { Ok(reader.builder.finish().0) } else { Err(INVALID) }
}

impl<'a> Reader<'a> {
    fn value(&mut self) -> Result<(), BadValue> {
        let head = self.head()?;
        match head.major {
            ARRAY => self.container(packed::ARRAY, head.argument),
            MAP => self.container(packed::OBJECT, head.argument),
            _ => self.flat_value(&head),
        }
    }

    fn container(&mut self, tag: u8, mut count: Option<u64>) -> Result<(), BadValue> {
        let mut open = self.builder.open(tag)?;
        while count.map_or_else(|| !self.take_break(), |count| count > 0) {
            count = count.map(|count| count - 1);
            if tag == packed::OBJECT {
                let name = self.next_string(TEXT)?;
                self.builder.name(&name, false)?;
            }
            self.value()?;
            self.builder.end_entry(&mut open)?;
        }
        self.builder.close(open);
        Ok(())
    }

    fn flat_value(&mut self, head: &Head) -> Result<(), BadValue> {
        match (head.major, head.detail, head.argument) {
            (UNSIGNED, _, Some(number)) => self.integer(number.into())?,
            (NEGATIVE, _, Some(number)) => self.integer(-1 - i128::from(number))?,
            (TEXT, ..) => self.string(head).map(|text| self.builder.string(&text, false))?,
            (SIMPLE, 20 | 21, _) => self.builder.boolean(head.detail == 21),
            (SIMPLE, 22, _) => self.builder.scalar(&[packed::NULL]),
            // A single float is a double in its shortest exact encoding.
            (SIMPLE, 25..=27, Some(bits)) => {
                let precision =
                    [Precision::Half, Precision::Single, Precision::Double][usize::from(head.detail - 25)];
                self.builder.number(&finite(precision.decode(bits))?);
            }
            (TAG, _, Some(tag @ (2 | 3))) => {
                let bytes = Some(self.next_string(BYTES)?).filter(|bytes| bytes.len() <= INTEGER_MAX_BYTES);
                let number = BigInt::from_bytes_be(Sign::Plus, &bytes.ok_or(INVALID)?);
                self.builder
                    .number(&Number::of_big(&if tag == 2 { number } else { -1 - number }).ok_or(INVALID)?);
            }
            (TAG, _, Some(tag)) => self.typed_array(tag)?,
            _ => return Err(INVALID),
        }
        Ok(())
    }

    /// The low bits of a standard tag mean: float, signed, little-endian, and two bits for the size.
    fn typed_array(&mut self, tag: u64) -> Result<(), BadValue> {
        let (width, precision) = match tag {
            64..=75 | 77..=79 => (1 << (tag & 3), None),
            80 | 84 => (2, Some(Precision::Half)),
            81 | 85 => (4, Some(Precision::Single)),
            82 | 86 => (8, Some(Precision::Double)),
            BRAIN_FLOATS => (2, Some(Precision::Brain)),
            _ => return Err(INVALID),
        };
        let bytes = Some(self.next_string(BYTES)?).filter(|bytes| bytes.len() % width == 0).ok_or(INVALID)?;
        let unused_bits = 64 - 8 * width as u32;
        let mut open = self.builder.open(packed::ARRAY)?;
        for element in bytes.chunks(width) {
            let mut bits = big_endian(element);
            if tag & 4 != 0 || tag == BRAIN_FLOATS {
                bits = bits.swap_bytes() >> unused_bits;
            }
            match precision {
                Some(precision) => self.builder.number(&finite(precision.decode(bits))?),
                None if tag & 8 != 0 => {
                    self.integer(((bits << unused_bits).cast_signed() >> unused_bits).into())?;
                }
                None => self.integer(bits.into())?,
            }
            self.builder.end_entry(&mut open)?;
        }
        self.builder.close(open);
        Ok(())
    }

    fn integer(&mut self, integer: i128) -> Result<(), BadValue> {
        let number =
            i64::try_from(integer).ok().map(Number::Integer).or_else(|| Number::of_big(&integer.into()));
        self.builder.number(&number.ok_or(INVALID)?);
        Ok(())
    }

    fn head(&mut self) -> Result<Head, BadValue> {
        let first = self.take(1)?[0];
        let detail = first & 31;
        let argument = match detail {
            ..24 => Some(detail.into()),
            24..28 => Some(big_endian(self.take(1 << (detail - 24))?)),
            31 => None,
            _ => return Err(INVALID),
        };
        Ok(Head { major: first >> 5, detail, argument })
    }

    fn next_string(&mut self, major: u8) -> Result<Cow<'a, [u8]>, BadValue> {
        let head = self.head()?;
        if head.major == major { self.string(&head) } else { Err(INVALID) }
    }

    fn string(&mut self, head: &Head) -> Result<Cow<'a, [u8]>, BadValue> {
        if let Some(length) = head.argument {
            return self.take(length).map(Cow::Borrowed);
        }
        let mut joined = Vec::new();
        while !self.take_break() {
            let piece = self.head()?;
            if piece.major != head.major {
                return Err(INVALID);
            }
            joined.extend_from_slice(self.take(piece.argument.ok_or(INVALID)?)?);
        }
        Ok(joined.into())
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8], BadValue> {
        usize::try_from(length).ok().and_then(|length| self.rest.split_off(..length)).ok_or(INVALID)
    }

    fn take_break(&mut self) -> bool {
        self.rest.first() == Some(&BREAK) && self.take(1).is_ok()
    }
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
