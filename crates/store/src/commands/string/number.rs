//! Commands that use strings as numbers.

use crate::context::{Change, EventClass, KeyContext};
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
    let before = match found {
        Some(found) => match context.string(found)?.text() {
            Text::Integer(integer) => integer,
            Text::Bytes(bytes) => number::parse_i64(bytes).ok_or(errors::NOT_AN_INTEGER)?,
            Text::Shared(bytes) => number::parse_i64(bytes).ok_or(errors::NOT_AN_INTEGER)?,
        },
        None => 0,
    };
    let sum = before.checked_add(increment).ok_or(errors::OVERFLOW)?;
    context.store(found, key, NewValue::Integer(sum), None, Change::new(EventClass::String, "incrby"));
    context.reply.integer(sum);
    Ok(())
}

pub(crate) fn incrbyfloat(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_for_write(key);
    let before = match found {
        Some(found) => match context.string(found)?.text() {
            Text::Integer(integer) => Some(LongDouble::from_i64(integer)),
            Text::Bytes(bytes) => LongDouble::parse(bytes),
            Text::Shared(bytes) => LongDouble::parse(bytes),
        },
        None => Some(LongDouble::from_i64(0)),
    }
    .ok_or(errors::NOT_A_FLOAT)?;
    let increment = LongDouble::parse(arguments.take()?).ok_or(errors::NOT_A_FLOAT)?;
    let sum = before.plus(&increment).and_then(|sum| sum.to_decimal()).ok_or(NOT_FINITE)?;
    let change = Change::new(EventClass::String, "incrbyfloat");
    context.store(found, key, NewValue::Bytes(sum.as_bytes()), None, change);
    context.reply.bulk(sum.as_bytes());
    // The result is propagated, because other machines may round differently.
    context.propagate_instead([b"SET".as_slice(), key, sum.as_bytes(), b"KEEPTTL"]);
    Ok(())
}
