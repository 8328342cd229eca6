//! The EXPIRE and TTL families.

use crate::commands::expiry::{Conditions, ExpiryUnit, is_already_past};
use crate::commands::{delete_key, reply_zero};
use crate::context::KeyContext;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

const NX_WITH_OTHERS: ErrorReply =
    ErrorReply::new("ERR NX and XX, GT or LT options at the same time are not compatible");
const GT_WITH_LT: ErrorReply = ErrorReply::new("ERR GT and LT options at the same time are not compatible");

pub(crate) fn expire(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiry(context, arguments, ExpiryUnit::Seconds, "expire")
}

pub(crate) fn pexpire(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiry(context, arguments, ExpiryUnit::Milliseconds, "pexpire")
}

pub(crate) fn expireat(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiry(context, arguments, ExpiryUnit::UnixSeconds, "expireat")
}

pub(crate) fn pexpireat(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiry(context, arguments, ExpiryUnit::UnixMilliseconds, "pexpireat")
}

fn take_conditions(mut arguments: Arguments<'_>) -> Result<Conditions, ErrorReply> {
    let mut conditions = Conditions::default();
    while conditions.take_one(&mut arguments) {}
    if let Some(word) = arguments.peek() {
        return Err(ErrorReply::with_words("ERR Unsupported option {}", &[word]));
    }
    if conditions.none && (conditions.some || conditions.later || conditions.earlier) {
        return Err(NX_WITH_OTHERS);
    }
    if conditions.later && conditions.earlier { Err(GT_WITH_LT) } else { Ok(conditions) }
}

fn set_expiry(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    unit: ExpiryUnit,
    name: &'static str,
) -> Outcome {
    let key = arguments.take()?;
    let number = arguments.take();
    let conditions = take_conditions(arguments)?;
    let number = shoal_protocol::number::parse_i64(number?).ok_or(errors::NOT_AN_INTEGER)?;
    let wanted = unit.to_unix_ms(number, context.now).ok_or_else(|| errors::invalid_expire(name))?;
    let Some(found) = context.find_for_write(key) else { return reply_zero(context) };
    if !conditions.allow(context.database().entry(found).expiry_ms(), wanted) {
        return reply_zero(context);
    }
    if is_already_past(context, wanted) {
        delete_key(context, found, key, context.options.lazy_expire);
    } else {
        // A time before 1970 can only come from a primary or a file. It has the same effect as 1970.
        let expiry_ms = u64::try_from(wanted).unwrap_or(0);
        context.set_expiry(found, key, Some(expiry_ms));
        context.propagate_instead([b"PEXPIREAT", key, itoa::Buffer::new().format(wanted).as_bytes()]);
    }
    context.reply.integer(1);
    Ok(())
}

pub(crate) fn persist(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_for_write(key);
    let expiring = found.filter(|found| context.database().entry(*found).expiry_ms().is_some());
    if let Some(found) = expiring {
        context.set_expiry(found, key, None);
    }
    context.reply.integer(i64::from(expiring.is_some()));
    Ok(())
}

pub(crate) fn ttl(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiry(context, arguments, |at, now| to_seconds(at.saturating_sub(now)))
}

pub(crate) fn pttl(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiry(context, arguments, |at, now| at.saturating_sub(now))
}

pub(crate) fn expiretime(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiry(context, arguments, |at, _| to_seconds(at))
}

pub(crate) fn pexpiretime(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiry(context, arguments, |at, _| at)
}

fn to_seconds(milliseconds: u64) -> u64 {
    milliseconds.saturating_add(500) / 1000
}

/// Replies with the result of `measure` for the expiry and the current time.
/// The reply is -1 for a key without an expiry, and -2 for a missing key.
fn reply_expiry(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    measure: impl FnOnce(u64, u64) -> u64,
) -> Outcome {
    let value = match context.peek(arguments.take()?) {
        None => -2,
        Some(found) => match context.database().entry(found).expiry_ms() {
            None => -1,
            Some(at) => measure(at, context.now.unix_ms()) as i64,
        },
    };
    context.reply.integer(value);
    Ok(())
}
