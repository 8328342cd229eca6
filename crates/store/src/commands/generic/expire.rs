//! The EXPIRE and TTL families.

use crate::commands::expiry::{ExpiryUnit, is_already_past};
use crate::context::{Change, KeyContext};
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

/// The conditions for setting an expiry.
#[derive(Clone, Copy, Default)]
struct Conditions {
    /// `NX`, only if the key has no expiry.
    none: bool,
    /// `XX`, only if the key has an expiry.
    some: bool,
    /// `GT`, only if the new expiry is later.
    later: bool,
    /// `LT`, only if the new expiry is earlier.
    earlier: bool,
}

impl Conditions {
    fn parse(mut arguments: Arguments<'_>) -> Result<Self, ErrorReply> {
        let mut conditions = Self::default();
        while let Some(word) = arguments.take_optional() {
            let condition = match word.to_ascii_uppercase().as_slice() {
                b"NX" => &mut conditions.none,
                b"XX" => &mut conditions.some,
                b"GT" => &mut conditions.later,
                b"LT" => &mut conditions.earlier,
                _ => return Err(ErrorReply::with_words("ERR Unsupported option {}", &[word])),
            };
            *condition = true;
        }
        if conditions.none && (conditions.some || conditions.later || conditions.earlier) {
            return Err(NX_WITH_OTHERS);
        }
        if conditions.later && conditions.earlier { Err(GT_WITH_LT) } else { Ok(conditions) }
    }

    /// Whether the conditions allow the new expiry. A key without an expiry counts as having the latest one.
    fn allow(self, present: Option<u64>, wanted: i64) -> bool {
        let present_ms = present.map_or(i64::MAX, |at| at as i64);
        !(self.none && present.is_some()
            || self.some && present.is_none()
            || self.later && (present.is_none() || wanted <= present_ms)
            || self.earlier && present.is_some() && wanted >= present_ms)
    }
}

fn set_expiry(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    unit: ExpiryUnit,
    name: &'static str,
) -> Outcome {
    let key = arguments.take()?;
    let number = arguments.take();
    let conditions = Conditions::parse(arguments)?;
    let number = shoal_protocol::number::parse_i64(number?).ok_or(errors::NOT_AN_INTEGER)?;
    let wanted = unit.to_unix_ms(number, context.now).ok_or_else(|| errors::invalid_expire(name))?;
    let Some(found) = context.find_for_write(key) else {
        context.reply.integer(0);
        return Ok(());
    };
    if !conditions.allow(context.database().entry(found).expiry_ms(), wanted) {
        context.reply.integer(0);
        return Ok(());
    }
    if is_already_past(context, wanted) {
        context.remove(found, key, Change::DELETION);
        let name = if context.options.lazy_expire { b"UNLINK".as_slice() } else { b"DEL" };
        context.propagate_instead([name, key]);
    } else {
        // A time before 1970 can only come from a primary or a file. It has the same effect as 1970.
        let expiry_ms = u64::try_from(wanted).unwrap_or(0);
        context.set_expiry(found, key, Some(expiry_ms));
        let digits = itoa::Buffer::new().format(wanted).to_owned();
        context.propagate_instead([b"PEXPIREAT".as_slice(), key, digits.as_bytes()]);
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

/// Replies with the result of `measure` for the expiry and the current time. The reply is -1 for a key without an expiry,
/// and -2 for a missing key.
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
