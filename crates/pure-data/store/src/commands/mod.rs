//! The handlers of data commands, with one file or folder per family.

mod array;
mod bitmap;
#[cfg(test)]
mod clone_tests;
#[cfg(test)]
mod cursor_tests;
mod expiry;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
#[cfg(test)]
mod later_option_tests;
mod list;
mod operand;
mod pop;
mod random;
mod set;
mod sorted_set;
mod stream;
mod string;
pub mod timeout;

pub use generic::cluster_scan::{ServedSlots, cluster_scan};
pub use generic::restore::{Room, restore_within};
pub use stream::idempotence::expire_records;

use crate::context::{Change, Edited, Editor, KeyContext};
use crate::database::Found;
use crate::entry::NewValue;
use crate::types::{Collection, Type};
use shoal_formats::listpack::Element;
use shoal_protocol::{Arguments, CommandId, ErrorReply, Outcome, Reply};
use std::ops::Range;

/// The handler of a data command. Its arguments begin after the name of the command or subcommand.
pub type Handler = for<'a, 'r, 'q> fn(&'a mut KeyContext<'_, 'r>, Arguments<'q>) -> Outcome;

/// The handlers of this crate. The crate `commands` adds those of the families.
pub static HANDLERS: [Option<Handler>; CommandId::COUNT] = shoal_protocol::handlers!(store);

fn reply_with_element(reply: &mut Reply<'_>, element: Element<'_>) {
    match element {
        Element::Integer(integer) => reply.bulk_integer(integer),
        Element::Bytes(bytes) => reply.bulk(bytes),
    }
}

fn reply_zero(context: &mut KeyContext<'_, '_>) -> Outcome {
    context.reply.integer(0);
    Ok(())
}

fn reply_null(context: &mut KeyContext<'_, '_>) -> Outcome {
    context.reply.null();
    Ok(())
}

fn reply_empty(context: &mut KeyContext<'_, '_>) -> Outcome {
    context.reply.array(0);
    Ok(())
}

/// Begins an array of members or fields, with or without their values. In RESP3, each pair is an array.
fn begin_members(reply: &mut Reply<'_>, length: usize, with_values: bool) {
    let is_flat = with_values && !reply.is_resp3();
    reply.array(if is_flat { length.saturating_mul(2) } else { length });
}

/// Finds keys for a read, in order.
///
/// # Errors
/// A key holds another type.
fn find_all<'q>(
    context: &mut KeyContext<'_, '_>,
    keys: impl Iterator<Item = &'q [u8]> + Clone,
    wanted: Type,
) -> Result<Vec<Option<Found>>, ErrorReply> {
    let expired_before = context.effects.expired;
    let mut all = Vec::with_capacity(keys.size_hint().0);
    for key in keys.clone() {
        let found = context.find_for_read(key);
        all.push(context.check_type(found, wanted)?);
    }
    if context.effects.expired != expired_before {
        // The deletion of expired keys may have moved the keys found before.
        for (found, key) in all.iter_mut().zip(keys).filter(|(found, _)| found.is_some()) {
            *found = context.database().find(key);
        }
    }
    Ok(all)
}

/// Edits a collection, or replies 0 if the key does not exist.
#[inline]
fn edit_existing<'r, T: Collection>(
    context: &mut KeyContext<'_, 'r>,
    key: &[u8],
    edit: impl FnOnce(&mut T, Editor<'_, 'r>) -> Edited,
) -> Outcome {
    let Some(found) = context.find_collection_for_write::<T>(key)? else { return reply_zero(context) };
    context.edit(found, key, edit)
}

/// Stores a result under a key, replacing any value, and replies with its length.
/// An empty result deletes the key.
fn store_result<T: Collection>(context: &mut KeyContext<'_, '_>, key: &[u8], result: T, change: Change) {
    let found = context.find_for_write(key);
    context.reply.integer(result.len() as i64);
    if !result.is_empty() {
        context.announce_overwrite(found, key, T::TYPE);
        context.store(found, key, NewValue::Object(result.into()), Some(None), change);
    } else if let Some(found) = found {
        context.remove(found, key, Change::DELETION);
    }
}

/// Deletes a key, and propagates DEL or UNLINK instead of the command.
fn delete_key(context: &mut KeyContext<'_, '_>, found: Found, key: &[u8], is_lazy: bool) {
    context.remove(found, key, Change::DELETION);
    context.propagate_instead([if is_lazy { b"UNLINK".as_slice() } else { b"DEL" }, key]);
}

/// The length of a string, or `None` for a missing key.
fn string_length(context: &KeyContext<'_, '_>, found: Option<Found>) -> Result<Option<usize>, ErrorReply> {
    found
        .map(|found| {
            context.database().entry(found).string_length().ok_or(shoal_protocol::errors::WRONG_TYPE)
        })
        .transpose()
}

/// The range of indexes from `first` to `last`, both inclusive. Negative indexes count from the end.
fn index_range(first: i64, last: i64, length: usize) -> Range<usize> {
    let length = length as i64;
    let from_start = |index: i64| if index < 0 { index.saturating_add(length) } else { index };
    let first = from_start(first).max(0);
    let last = from_start(last).min(length - 1);
    if first > last { 0..0 } else { first as usize..last as usize + 1 }
}
