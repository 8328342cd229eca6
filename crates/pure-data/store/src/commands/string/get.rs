//! Commands that read strings.

use super::reply_with_string;
use crate::commands::expiry::{ExpiryArgument, ExpiryUnit, is_already_past};
use crate::commands::{delete_key, reply_null, reply_zero, string_length};
use crate::context::KeyContext;
use crate::prefetch::KeysAhead;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

pub(crate) fn get(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    reply_with_string(context, arguments.take()?).map(|_| ())
}

pub(crate) fn mget(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    context.reply.array(arguments.remaining());
    let mut keys = KeysAhead::new(arguments.rest());
    while let Some(key) = keys.next(context) {
        if context.find_for_read(key).is_none_or(|found| context.reply_value(found).is_err()) {
            context.reply.null();
        }
    }
    Ok(())
}

pub(crate) fn getdel(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if let Some(found) = reply_with_string(context, key)? {
        delete_key(context, found, key, context.options.lazy_user_del);
    }
    Ok(())
}

/// DELIFEQ of Valkey 9, which deletes a string if it has a given value.
pub(crate) fn delifeq(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let value = arguments.take()?;
    let Some(found) = context.find_for_write(key) else { return reply_zero(context) };
    let is_equal = context.string(found)?.text().with_bytes(|bytes| bytes == value);
    if is_equal {
        delete_key(context, found, key, context.options.lazy_user_del);
    }
    context.reply.integer(i64::from(is_equal));
    Ok(())
}

pub(crate) fn strlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let found = context.find_for_read(arguments.take()?);
    let bytes = string_length(context, found)?.unwrap_or(0);
    context.reply.integer(bytes as i64);
    Ok(())
}

/// GETRANGE and its old name SUBSTR.
pub(crate) fn getrange(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let start = arguments.take_i64()?;
    let end = arguments.take_i64()?;
    let Some(found) = context.find_for_read(key) else {
        context.reply.bulk(b"");
        return Ok(());
    };
    context.string(found)?;
    let string = context.keyspace.string(context.database_index, found);
    string.text().with_bytes(|bytes| context.reply.bulk(range_of(bytes, start, end)));
    Ok(())
}

/// The bytes from `start` to `end`, both inclusive. Negative indexes count from the end.
fn range_of(bytes: &[u8], start: i64, end: i64) -> &[u8] {
    if start < 0 && end < 0 && start > end {
        return b"";
    }
    let length = bytes.len() as i64;
    let from_front = |index: i64| if index < 0 { (index + length).max(0) } else { index };
    let start = from_front(start);
    let end = from_front(end).min(length - 1);
    if start > end { b"" } else { &bytes[start as usize..=end as usize] }
}

/// The change that GETEX makes to the expiry.
enum ExpiryChange<'q> {
    Nothing,
    Persist,
    Expire(ExpiryArgument<'q>),
}

fn getex_option<'q>(arguments: &mut Arguments<'q>) -> Result<ExpiryChange<'q>, ErrorReply> {
    let mut change = ExpiryChange::Nothing;
    while let Some(word) = arguments.take_optional() {
        let unit = ExpiryUnit::from_option(word);
        change = match (change, unit) {
            (ExpiryChange::Nothing | ExpiryChange::Persist, None)
                if word.eq_ignore_ascii_case(b"PERSIST") =>
            {
                ExpiryChange::Persist
            }
            (ExpiryChange::Nothing, Some(unit)) => {
                ExpiryChange::Expire(ExpiryArgument { unit, number: arguments.take()? })
            }
            (ExpiryChange::Expire(before), Some(unit)) if before.unit == unit => {
                ExpiryChange::Expire(ExpiryArgument { unit, number: arguments.take()? })
            }
            _ => return Err(errors::SYNTAX),
        };
    }
    Ok(change)
}

pub(crate) fn getex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let change = getex_option(&mut arguments)?;
    let Some(found) = context.find_for_read(key) else { return reply_null(context) };
    context.string(found)?;
    let expiry = match change {
        ExpiryChange::Expire(expiry) => Some((expiry.unit, expiry.to_unix_ms(context.now, "getex")?)),
        _ => None,
    };
    context.reply_value(found)?;
    match expiry {
        Some((unit, at)) if unit.is_absolute() && is_already_past(context, at as i64) => {
            delete_key(context, found, key, context.options.lazy_user_del);
        }
        Some((_, at)) => {
            context.set_expiry(found, key, Some(at));
            context.propagate_instead([b"PEXPIREAT", key, itoa::Buffer::new().format(at).as_bytes()]);
        }
        None if matches!(change, ExpiryChange::Persist)
            && context.database().entry(found).expiry_ms().is_some() =>
        {
            context.set_expiry(found, key, None);
            context.propagate_instead([b"PERSIST".as_slice(), key]);
        }
        None => {}
    }
    Ok(())
}
