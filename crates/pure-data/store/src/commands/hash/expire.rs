//! Commands for expiring fields: HEXPIRE, HTTL, similar commands, and HPERSIST.
//! Source of the rules: Redis 8.8.
//!
//! ```text
//! HEXPIRE key seconds [NX | XX | GT | LT] FIELDS number field …     an answer per field: -2 0 1 2
//! HTTL    key                             FIELDS number field …                         -2 -1 or the time
//! ```

use super::fields::{Fields, Syntax};
use crate::commands::expiry::{Conditions, ExpiryUnit, is_already_past};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::types::Hash;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};

/// The latest expiry that commands accept. Files have 48 bits for an expiry, and two of them are reserved.
const COMMAND_EXPIRY_MAX_MS: i64 = (1 << 46) - 1;

const NEGATIVE_EXPIRY: ErrorReply = ErrorReply::new("ERR invalid expire time, must be >= 0");
const FIELDS_MISSING: ErrorReply =
    ErrorReply::new("ERR Mandatory argument FIELDS is missing or not at the right position");
const TWO_CONDITIONS: ErrorReply = ErrorReply::new("ERR Multiple condition flags specified");
const COUNT: ErrorReply = ErrorReply::new("ERR Number of fields must be a positive integer");
const OTHER_COUNT: ErrorReply =
    ErrorReply::new("ERR The `numfields` parameter must match the number of arguments");

/// The field does not exist.
const NO_FIELD: i64 = -2;
/// The field does not expire.
const NO_EXPIRY: i64 = -1;
/// The condition does not hold.
const NOT_DONE: i64 = 0;
/// The change was made.
const DONE: i64 = 1;
/// The expiry is in the past, so the field was deleted.
const DELETED: i64 = 2;

pub(crate) fn hexpire(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiries(context, arguments, ExpiryUnit::Seconds, "hexpire")
}

pub(crate) fn hpexpire(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiries(context, arguments, ExpiryUnit::Milliseconds, "hpexpire")
}

pub(crate) fn hexpireat(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiries(context, arguments, ExpiryUnit::UnixSeconds, "hexpireat")
}

pub(crate) fn hpexpireat(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiries(context, arguments, ExpiryUnit::UnixMilliseconds, "hpexpireat")
}

/// Reads an expiry and converts it to milliseconds since 1970. Valkey has no limit, so a later expiry from a
/// primary is accepted. The hash then stores the latest possible one.
pub(super) fn take_expiry(
    context: &KeyContext<'_, '_>,
    arguments: &mut Arguments<'_>,
    unit: ExpiryUnit,
    command: &str,
) -> Result<i64, ErrorReply> {
    let number = arguments.take_i64()?;
    if number < 0 {
        return Err(NEGATIVE_EXPIRY);
    }
    let latest_ms = if context.access.from_primary { i64::MAX } else { COMMAND_EXPIRY_MAX_MS };
    let at = unit.to_unix_ms(number, context.now).filter(|at| *at <= latest_ms);
    at.ok_or_else(|| errors::invalid_expire(command))
}

/// Reads `FIELDS number`. Exactly this number of fields must follow.
pub(super) fn take_fields(arguments: &mut Arguments<'_>) -> Result<(), ErrorReply> {
    if !arguments.take_keyword("FIELDS") {
        return Err(FIELDS_MISSING);
    }
    let count = arguments.take_optional().and_then(number::parse_i64).filter(|count| *count > 0);
    if count.ok_or(COUNT)? == arguments.remaining() as i64 { Ok(()) } else { Err(OTHER_COUNT) }
}

fn reply_without_hash(context: &mut KeyContext<'_, '_>, fields: usize) -> Outcome {
    context.reply.array(fields);
    (0..fields).for_each(|_| context.reply.integer(NO_FIELD));
    Ok(())
}

fn set_expiries(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    unit: ExpiryUnit,
    command: &'static str,
) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_hash_for_write(key, std::iter::empty())?;
    let wanted = take_expiry(context, &mut arguments, unit, command)?;
    let mut condition = Conditions::default();
    let fields = Fields::parse(arguments, Syntax::Expire, |arguments| {
        if condition.take_one(arguments) { Ok(()) } else { Err(errors::unknown_argument(arguments.take()?)) }
    })?;
    if [condition.none, condition.some, condition.later, condition.earlier]
        .iter()
        .filter(|is_set| **is_set)
        .count()
        > 1
    {
        return Err(TWO_CONDITIONS);
    }
    let has_condition = condition != Conditions::default();
    let Some(found) = found else { return reply_without_hash(context, fields.word_count) };
    let is_past = is_already_past(context, wanted);
    let wanted_ms = u64::try_from(wanted).unwrap_or(0);
    let now_ms = context.fields_now_ms();
    context.reply.array(fields.word_count);
    edit_expiries(context, found, key, wanted_ms, |hash, Editor { reply, settings, .. }, touched| {
        for field in fields.words() {
            reply.integer(if !hash.live(now_ms).contains(field) {
                NO_FIELD
            } else if has_condition && !condition.allow(hash.expiry_ms(field), wanted) {
                NOT_DONE
            } else if is_past {
                hash.remove(field, settings);
                touched.deleted.push(field);
                DELETED
            } else {
                hash.set_expiry(field, Some(wanted_ms), settings);
                touched.updated.push(field);
                DONE
            });
        }
    })
}

/// The fields whose expiry a command has changed.
#[derive(Default)]
pub(super) struct Touched<'q> {
    pub updated: Vec<&'q [u8]>,
    /// Their new expiry has passed.
    pub deleted: Vec<&'q [u8]>,
    pub persisted: Vec<&'q [u8]>,
}

/// Changes the expiries of fields; `at_ms` is the new one.
/// Propagates absolute times and deletions, which have the same effect on all nodes.
pub(super) fn edit_expiries<'q, 'r>(
    context: &mut KeyContext<'_, 'r>,
    found: Found,
    key: &[u8],
    at_ms: u64,
    edit: impl FnOnce(&mut Hash, Editor<'_, 'r>, &mut Touched<'q>),
) -> Outcome {
    let mut touched = Touched::default();
    let mut has_new_first = false;
    context.edit(found, key, |hash: &mut Hash, editor| {
        let first_ms = hash.first_expiry_ms();
        edit(hash, editor, &mut touched);
        has_new_first = hash.first_expiry_ms() != first_ms;
        if !touched.persisted.is_empty() {
            return Ok(Change::new(EventClass::Hash, "hpersist"));
        }
        let event = if touched.deleted.is_empty() { "hexpire" } else { "hdel" };
        Ok(Change::new(EventClass::Hash, event).times(touched.updated.len() + touched.deleted.len()))
    })?;
    let Touched { updated, deleted, persisted } = touched;
    context.effects.name_fields(context.options, updated.iter().chain(&deleted).chain(&persisted));
    context.effects.count_expired_fields(deleted.len());
    if has_new_first {
        context.reschedule_fields(key);
    }
    if context.effects.skip_propagation {
        return Ok(());
    }
    for field in &deleted {
        context.propagate_instead([b"HDEL".as_slice(), key, field]);
    }
    let count = (updated.len() + persisted.len()).to_string();
    if !updated.is_empty() {
        let digits = at_ms.to_string();
        context.propagate_instead(
            [b"HPEXPIREAT", key, digits.as_bytes(), b"FIELDS", count.as_bytes()].iter().chain(&updated),
        );
    } else if !persisted.is_empty() {
        context.propagate_instead([b"HPERSIST", key, b"FIELDS", count.as_bytes()].iter().chain(&persisted));
    }
    Ok(())
}

pub(crate) fn hpersist(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_hash_for_write(key, std::iter::empty())?;
    take_fields(&mut arguments)?;
    let Some(found) = found else { return reply_without_hash(context, arguments.remaining()) };
    let now_ms = context.fields_now_ms();
    let mut has_new_first = false;
    let names_fields = context.options.field_events;
    let mut persisted = Vec::new();
    context.reply.array(arguments.remaining());
    context.edit(found, key, |hash: &mut Hash, Editor { reply, settings, .. }| {
        let first_ms = hash.first_expiry_ms();
        let mut is_changed = false;
        for field in arguments.rest() {
            reply.integer(if !hash.live(now_ms).contains(field) {
                NO_FIELD
            } else if hash.expiry_ms(field).is_none() {
                NO_EXPIRY
            } else {
                hash.set_expiry(field, None, settings);
                is_changed = true;
                persisted.extend(names_fields.then_some(field));
                DONE
            });
        }
        has_new_first = hash.first_expiry_ms() != first_ms;
        Ok(Change::new(EventClass::Hash, "hpersist").times(usize::from(is_changed)))
    })?;
    context.effects.name_fields(context.options, persisted);
    if has_new_first {
        context.reschedule_fields(key);
    }
    Ok(())
}

pub(crate) fn httl(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiries(context, arguments, |at, now| at.saturating_sub(now).div_ceil(1000))
}

pub(crate) fn hpttl(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiries(context, arguments, u64::saturating_sub)
}

pub(crate) fn hexpiretime(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiries(context, arguments, |at, _| at.div_ceil(1000))
}

pub(crate) fn hpexpiretime(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_expiries(context, arguments, |at, _| at)
}

/// Replies with the result of `measure` for the expiry of each field and the current time.
fn reply_expiries(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    measure: impl Fn(u64, u64) -> u64,
) -> Outcome {
    let found = context.find_hash(arguments.take()?)?;
    take_fields(&mut arguments)?;
    let Some(found) = found else { return reply_without_hash(context, arguments.remaining()) };
    let now_ms = context.now.unix_ms();
    let fields_now_ms = context.fields_now_ms();
    context.reply.array(arguments.remaining());
    let hash = context.keyspace.collection::<Hash>(context.database_index, found);
    let hash = hash.live(fields_now_ms);
    for field in arguments.rest() {
        context.reply.integer(match hash.expiry_ms(field) {
            None if hash.contains(field) => NO_EXPIRY,
            None => NO_FIELD,
            Some(at) if at <= fields_now_ms => NO_FIELD,
            Some(at) => measure(at, now_ms) as i64,
        });
    }
    Ok(())
}
