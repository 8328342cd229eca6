//! The handlers that the rows in `protocol/families/sketches.json` name.

mod bloom;
mod count_min;
mod cuckoo;
mod filter;
mod t_digest;
mod top_k;

use shoal_protocol::number::{parse_f64, parse_i64};
use shoal_protocol::{Arguments, CommandId, ErrorReply, Outcome, Reply};
use shoal_store::commands::Handler;
use shoal_store::module::{Module, ModuleValue};
use shoal_store::{Change, Found, KeyContext};
use std::ops::RangeInclusive;

pub(crate) const HANDLERS: [Option<Handler>; CommandId::COUNT] = shoal_protocol::handlers!(sketches);

/// Stores a value. An existing key keeps its expiry.
fn store(
    context: &mut KeyContext<'_, '_>,
    found: Option<Found>,
    key: &[u8],
    value: impl ModuleValue,
) -> Found {
    context.store(found, key, Module::new(value).into(), None, Change::QUIET)
}

/// Lets `write` reply with the value of a key. A key that does not exist gives the error `missing`.
#[inline]
fn read<T: ModuleValue>(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    missing: ErrorReply,
    write: impl FnOnce(&T, &mut Reply<'_>) -> Outcome,
) -> Outcome {
    let found = context.find_module::<T>(key)?.ok_or(missing)?;
    context.read_module(found, write)
}

/// Stores the value that `merge` makes of the sources, and replies. The caller has checked the destination.
fn store_merged<T: ModuleValue>(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    names: &[&[u8]],
    missing: ErrorReply,
    merge: impl FnOnce(&KeyContext<'_, '_>, &[&T]) -> Result<T, ErrorReply>,
) -> Outcome {
    for name in names {
        context.find_module::<T>(name)?.ok_or_else(|| missing.clone())?;
    }
    // Each search above can invalidate the results of the earlier ones.
    let database = context.database();
    let entries: Vec<_> =
        names.iter().filter_map(|name| Some(database.entry(database.find(name)?))).collect();
    let sources: Vec<&T> = entries.iter().filter_map(|entry| entry.value().module()).collect();
    let merged = merge(context, &sources)?;
    let found = database.find(key);
    store(context, found, key, merged);
    context.reply.ok();
    Ok(())
}

/// The most rows of a new sketch. A replica obeys its primary, which can be Redis.
fn depth_max(context: &KeyContext<'_, '_>) -> u64 {
    if context.access.from_primary { u32::MAX.into() } else { crate::DEPTH_MAX }
}

fn integer_in(word: &[u8], range: RangeInclusive<u64>) -> Option<u64> {
    parse_i64(word)?.try_into().ok().filter(|number| range.contains(number))
}

/// Parses an integer, with one error for other words and one for integers out of the range.
fn bounded(
    word: &[u8],
    range: RangeInclusive<u64>,
    [bad, outside]: [&'static str; 2],
) -> Result<u64, ErrorReply> {
    integer_in(word, range).ok_or_else(|| if parse_i64(word).is_some() { outside } else { bad }.into())
}

/// A number above 0 and below 1.
fn fraction(word: &[u8]) -> Option<f64> {
    parse_f64(word).filter(|number| *number > 0.0 && *number < 1.0)
}

/// The remaining arguments as pairs. Their number must be even.
fn pairs<'a>(arguments: &Arguments<'a>) -> impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
    let request = arguments.request();
    let starts = (request.len() - arguments.remaining()..request.len()).step_by(2);
    starts.map(move |index| (request.argument(index), request.argument(index + 1)))
}

/// Writes a count. Only a damaged value has one above the range of replies.
fn write_count(reply: &mut Reply<'_>, count: u64) {
    reply.integer(count.try_into().unwrap_or(i64::MAX));
}

/// Writes fields of a map. As in Redis, the names are simple strings.
fn write_fields(reply: &mut Reply<'_>, fields: &[(&str, u64)]) {
    for (name, count) in fields {
        reply.simple(name);
        write_count(reply, *count);
    }
}

fn write_map(reply: &mut Reply<'_>, fields: &[(&str, u64)]) {
    reply.map(fields.len());
    write_fields(reply, fields);
}
