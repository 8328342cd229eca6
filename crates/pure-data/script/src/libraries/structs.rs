//! The library `struct`, which reads and writes numbers and strings in binary layouts.
//!
//! | option | value | bytes |
//! |---|---|---|
//! | `b` `h` `i` `l` | signed integer | 1, 2, 4 (or the number after `i`, at most 32), 8 |
//! | `B` `H` `I` `L` `T` | unsigned integer | 1, 2, 4 (or the number after `I`, at most 32), 8, 8 |
//! | `f` `d` | float | 4, 8 |
//! | `s` | string with a zero byte at the end | |
//! | `cN` | string of N bytes; `c0`: the whole string, or as many bytes as the number before says | N |
//! | `x` | none | 1 |
//! | `<` `>` `!N` | none: little endian, big endian, align numbers to their size but at most to N | 0 |

use super::{Functions, add, before_zero};
use crate::lua::{Arguments, Fault, Kind, Stack};
use crate::reply::integer;

/// The largest size of an integer.
const INTEGER_MAX_BYTES: usize = 32;
const ALIGNMENT: i32 = 8;

const FUNCTIONS: Functions = &[(b"pack", pack), (b"unpack", unpack), (b"size", size)];

pub(super) fn register(stack: &mut Stack, globals: i32) {
    stack.push_table(0, FUNCTIONS.len());
    add(stack, FUNCTIONS);
    stack.raw_set_field(globals, b"struct");
}

/// The remaining options of a format.
struct Format<'a> {
    rest: &'a [u8],
    is_little_endian: bool,
    alignment: usize,
}

struct Item {
    option: u8,
    /// The size of the value in bytes, or 0 if the option does not determine it.
    size: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Self {
        Self { rest: before_zero(text), is_little_endian: true, alignment: 1 }
    }

    fn next(&mut self) -> Result<Option<Item>, Fault> {
        let Some((&option, rest)) = self.rest.split_first() else { return Ok(None) };
        self.rest = rest;
        let size = match option {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'c' => self.number(1)? as usize,
            b'i' | b'I' => {
                let size = self.number(4)?;
                if size as usize > INTEGER_MAX_BYTES {
                    let text = format!("integral size {size} is larger than limit of {INTEGER_MAX_BYTES}");
                    return Err(Fault::message(text));
                }
                size as usize
            }
            _ => 0,
        };
        Ok(Some(Item { option, size }))
    }

    /// Reads the number at this position. It is never negative.
    fn number(&mut self, default: i32) -> Result<i32, Fault> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.rest.split_at(count);
        if digits.is_empty() {
            return Ok(default);
        }
        self.rest = rest;
        digits
            .iter()
            .try_fold(0i32, |value, digit| value.checked_mul(10)?.checked_add(i32::from(digit - b'0')))
            .ok_or_else(|| Fault::message("integral size overflow"))
    }

    /// Returns the number of bytes to skip at `position`, so that the item is aligned.
    fn padding(&self, position: usize, item: &Item) -> usize {
        if item.size == 0 || item.option == b'c' {
            return 0;
        }
        let size = item.size.min(self.alignment);
        (size - (position & (size - 1))) & (size - 1)
    }

    /// Handles an option without a value. Other options are an error.
    fn control(&mut self, option: u8) -> Result<(), Fault> {
        match option {
            b' ' => {}
            b'<' => self.is_little_endian = true,
            b'>' => self.is_little_endian = false,
            b'!' => {
                let alignment = self.number(ALIGNMENT)?;
                if alignment.count_ones() != 1 {
                    return Err(Fault::message(format!("alignment {alignment} is not a power of 2")));
                }
                self.alignment = alignment as usize;
            }
            _ => return Err(Fault::argument(1, [&b"invalid format option '"[..], &[option], b"'"].concat())),
        }
        Ok(())
    }

    /// Writes a number. Its first byte is the lowest one.
    fn put(&self, output: &mut Vec<u8>, bytes: &[u8]) {
        output.extend_from_slice(bytes);
        if !self.is_little_endian {
            let start = output.len() - bytes.len();
            output[start..].reverse();
        }
    }

    /// Returns the bytes of a number, beginning with the lowest one.
    fn take<const SIZE: usize>(&self, bytes: &[u8]) -> [u8; SIZE] {
        let mut taken = [0; SIZE];
        let count = bytes.len().min(SIZE);
        if self.is_little_endian {
            taken[..count].copy_from_slice(&bytes[..count]);
        } else {
            taken[..count].copy_from_slice(&bytes[bytes.len() - count..]);
            taken[..count].reverse();
        }
        taken
    }
}

fn pack(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    let mut format = Format::new(arguments.string(1)?);
    // Redis calls a missing argument `nil` in its error messages.
    stack.push_nil();
    let mut output = Vec::new();
    let mut index = 1;
    while let Some(item) = format.next()? {
        let padding = format.padding(output.len(), &item);
        output.resize(output.len() + padding, 0);
        match item.option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                index += 1;
                let mut bytes = [0; INTEGER_MAX_BYTES];
                bytes[..8].copy_from_slice(&unsigned(arguments.number(index)?).to_le_bytes());
                format.put(&mut output, &bytes[..item.size]);
            }
            b'f' => {
                index += 1;
                format.put(&mut output, &(arguments.number(index)? as f32).to_le_bytes());
            }
            b'd' => {
                index += 1;
                format.put(&mut output, &arguments.number(index)?.to_le_bytes());
            }
            b'x' => output.push(0),
            b'c' | b's' => {
                index += 1;
                let text = arguments.string(index)?;
                let size = if item.size == 0 { text.len() } else { item.size };
                // The error of Redis names the argument after the string.
                let part = text.get(..size).ok_or_else(|| Fault::argument(index + 1, "string too short"))?;
                output.extend_from_slice(part);
                output.extend((item.option == b's').then_some(0));
            }
            option => format.control(option)?,
        }
        stack.check_memory(output.len())?;
    }
    stack.push_bytes(&output);
    Ok(1)
}

/// `struct.unpack(format, data, position)` returns the values and the position after them.
fn unpack(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    let mut format = Format::new(arguments.string(1)?);
    let data = arguments.string(2)?;
    let start = match arguments.len() {
        0..=2 => 1,
        _ if arguments.kind(3) == Kind::Nil => 1,
        _ => integer(arguments.number(3)?),
    };
    if start == 0 {
        return Err(Fault::argument(3, "offset must be 1 or greater"));
    }
    // A negative position is beyond the end of every string.
    let mut position = (start as usize).wrapping_sub(1);
    let first = stack.top();
    while let Some(item) = format.next()? {
        position = position.wrapping_add(format.padding(position, &item));
        let mut bytes = part(data, position, item.size)?;
        stack.reserve(2).map_err(|_| Fault::message("stack overflow (too many results)"))?;
        match item.option {
            b'b' | b'h' | b'l' | b'i' => stack.push_number(signed(format.take(bytes), item.size)),
            b'B' | b'H' | b'L' | b'T' | b'I' => {
                stack.push_number(u64::from_le_bytes(format.take(bytes)) as f64);
            }
            b'f' => stack.push_number(f64::from(f32::from_le_bytes(format.take(bytes)))),
            b'd' => stack.push_number(f64::from_le_bytes(format.take(bytes))),
            b'c' => {
                if item.size == 0 {
                    let size = if stack.top() == first { None } else { stack.converted_number(-1) };
                    let size = size.ok_or_else(|| Fault::message("format 'c0' needs a previous size"))?;
                    stack.pop(1);
                    bytes = part(data, position, unsigned(size) as usize)?;
                }
                stack.push_bytes(bytes);
            }
            b's' => {
                let rest = &data[position..];
                let text = before_zero(rest);
                if text.len() == rest.len() {
                    return Err(Fault::message("unfinished string in data"));
                }
                stack.push_bytes(text);
                bytes = &rest[..=text.len()];
            }
            b'x' => {}
            option => format.control(option)?,
        }
        position += bytes.len();
    }
    stack.push_number(position.wrapping_add(1) as i64 as f64);
    Ok((stack.top() - first) as usize)
}

fn part(data: &[u8], position: usize, size: usize) -> Result<&[u8], Fault> {
    let end = position.checked_add(size);
    end.and_then(|end| data.get(position..end)).ok_or_else(|| Fault::argument(2, "data string too short"))
}

/// `struct.size(format)`
fn size(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    let mut format = Format::new(arguments.string(1)?);
    let mut position = 0usize;
    while let Some(item) = format.next()? {
        position = position.wrapping_add(format.padding(position, &item));
        match item.option {
            b's' => return Err(Fault::argument(1, "option 's' has no fixed size")),
            b'c' if item.size == 0 => return Err(Fault::argument(1, "option 'c0' has no fixed size")),
            // Unknown letters are ignored here.
            option if option.is_ascii_alphanumeric() => {}
            option => format.control(option)?,
        }
        position = position.wrapping_add(item.size);
    }
    stack.push_number(position as f64);
    Ok(1)
}

/// Returns a signed integer of `size` bytes. If `size` is above 8, only the low 8 bytes count. Redis then
/// extends the sign from the wrong bit, so some values change. For example, 1000 in 9 bytes reads as -24.
fn signed(bytes: [u8; 8], size: usize) -> f64 {
    let value = u64::from_le_bytes(bytes);
    let sign = u64::MAX.wrapping_shl((size as u32 * 8).wrapping_sub(1));
    (if value & sign == 0 { value } else { value | sign }) as i64 as f64
}

/// Converts a number to the bits of an 8-byte integer.
/// A number out of range gives the result of common processors.
fn unsigned(value: f64) -> u64 {
    /// 2^63
    const HALF: f64 = 9_223_372_036_854_775_808.0;
    if value >= 2.0 * HALF {
        0
    } else if value >= HALF {
        value as u64
    } else {
        integer(value) as u64
    }
}
