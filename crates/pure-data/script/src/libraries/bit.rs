//! The library `bit` with operations on 32-bit integers. It works like Lua BitOp 1.0.2.

use super::{Functions, add};
use crate::lua::{Arguments, Fault, Stack};

const FUNCTIONS: Functions = &[
    (b"tobit", |arguments, stack| give(stack, bits(arguments, 1)?)),
    (b"bnot", |arguments, stack| give(stack, !bits(arguments, 1)?)),
    (b"band", |arguments, stack| fold(arguments, stack, |one, other| one & other)),
    (b"bor", |arguments, stack| fold(arguments, stack, |one, other| one | other)),
    (b"bxor", |arguments, stack| fold(arguments, stack, |one, other| one ^ other)),
    (b"lshift", |arguments, stack| shift(arguments, stack, |value, count| value << count)),
    (b"rshift", |arguments, stack| shift(arguments, stack, |value, count| value >> count)),
    (b"arshift", |arguments, stack| shift(arguments, stack, |value, count| (value as i32 >> count) as u32)),
    (b"rol", |arguments, stack| shift(arguments, stack, u32::rotate_left)),
    (b"ror", |arguments, stack| shift(arguments, stack, u32::rotate_right)),
    (b"bswap", |arguments, stack| give(stack, bits(arguments, 1)?.swap_bytes())),
    (b"tohex", to_hexadecimal),
];

pub(super) fn register(stack: &mut Stack, globals: i32) {
    stack.push_table(0, FUNCTIONS.len());
    add(stack, FUNCTIONS);
    stack.raw_set_field(globals, b"bit");
}

/// Returns the low 32 bits of an argument, after rounding it to an integer.
/// Beyond 2^51 the result has no meaning, but it is the same as in Redis.
fn bits(arguments: Arguments<'_>, index: usize) -> Result<u32, Fault> {
    /// 2^52 + 2^51. In a sum with this number, the last bit of the mantissa has the value 1.
    const ALIGNS_INTEGERS: f64 = 6_755_399_441_055_744.0;
    Ok((arguments.number(index)? + ALIGNS_INTEGERS).to_bits() as u32)
}

fn give(stack: &mut Stack, value: u32) -> Result<usize, Fault> {
    stack.push_number(f64::from(value as i32));
    Ok(1)
}

/// Redis reads the first argument, and then the others in reverse order.
/// An error names the first invalid argument in this order.
fn fold(arguments: Arguments<'_>, stack: &mut Stack, join: fn(u32, u32) -> u32) -> Result<usize, Fault> {
    let first = bits(arguments, 1)?;
    let value = (2..=arguments.len())
        .rev()
        .try_fold(first, |value, index| Ok(join(value, bits(arguments, index)?)))?;
    give(stack, value)
}

/// `operation` receives a count from 0 to 31.
fn shift(
    arguments: Arguments<'_>,
    stack: &mut Stack,
    operation: fn(u32, u32) -> u32,
) -> Result<usize, Fault> {
    let value = bits(arguments, 1)?;
    give(stack, operation(value, bits(arguments, 2)? & 31))
}

/// `bit.tohex(value, digits)`. A negative number of digits gives upper-case letters.
fn to_hexadecimal(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    const DIGITS: usize = 8;
    let value = bits(arguments, 1)?;
    let count = if arguments.len() < 2 { DIGITS as i32 } else { bits(arguments, 2)? as i32 };
    let text = if count < 0 { format!("{value:08X}") } else { format!("{value:08x}") };
    let shown = (count.unsigned_abs() as usize).min(DIGITS);
    stack.push_bytes(&text.as_bytes()[DIGITS - shown..]);
    Ok(1)
}
