//! Commands that use strings as numbers.

use crate::context::{Change, EventClass, KeyContext};
use crate::database::Found;
use crate::entry::{NewValue, Text};
use crate::long_double::LongDouble;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};

const DECREMENT_OVERFLOW: ErrorReply = ErrorReply::new("ERR decrement would overflow");
const NOT_FINITE: ErrorReply = ErrorReply::new("ERR increment would produce NaN or Infinity");

pub(crate) fn incr(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    add(context, arguments.take()?, 1)
}

pub(crate) fn decr(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    add(context, arguments.take()?, -1)
}

pub(crate) fn incrby(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let increment = arguments.take_i64()?;
    add(context, key, increment)
}

pub(crate) fn decrby(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let increment = arguments.take_i64()?.checked_neg().ok_or(DECREMENT_OVERFLOW)?;
    add(context, key, increment)
}

fn add(context: &mut KeyContext<'_, '_>, key: &[u8], increment: i64) -> Outcome {
    let found = context.find_for_write(key);
    let before = stored_integer(context, found)?;
    let sum = before.checked_add(increment).ok_or(errors::OVERFLOW)?;
    context.store(found, key, NewValue::Integer(sum), None, Change::new(EventClass::String, "incrby"));
    context.reply.integer(sum);
    Ok(())
}

pub(crate) fn incrbyfloat(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_for_write(key);
    let before = stored_float(context, found)?;
    let increment = LongDouble::parse(arguments.take()?).ok_or(errors::NOT_A_FLOAT)?;
    let sum = before.plus(&increment).and_then(|sum| sum.to_decimal()).ok_or(NOT_FINITE)?;
    let change = Change::new(EventClass::String, "incrbyfloat");
    context.store(found, key, NewValue::Bytes(sum.as_bytes()), None, change);
    context.reply.bulk(sum.as_bytes());
    // The result is propagated, because other machines may round differently.
    context.propagate_instead([b"SET".as_slice(), key, sum.as_bytes(), b"KEEPTTL"]);
    Ok(())
}

/// The string of a key as an integer. A missing key is 0.
#[inline]
pub(super) fn stored_integer(context: &KeyContext<'_, '_>, found: Option<Found>) -> Result<i64, ErrorReply> {
    let Some(found) = found else { return Ok(0) };
    match context.string(found)?.text() {
        Text::Integer(integer) => Ok(integer),
        text => text.with_bytes(number::parse_i64).ok_or(errors::NOT_AN_INTEGER),
    }
}

/// The string of a key as a floating point number. A missing key is 0.
pub(super) fn stored_float(
    context: &KeyContext<'_, '_>,
    found: Option<Found>,
) -> Result<LongDouble, ErrorReply> {
    let Some(found) = found else { return Ok(LongDouble::from_i64(0)) };
    match context.string(found)?.text() {
        Text::Integer(integer) => Ok(LongDouble::from_i64(integer)),
        text => text.with_bytes(LongDouble::parse).ok_or(errors::NOT_A_FLOAT),
    }
}
