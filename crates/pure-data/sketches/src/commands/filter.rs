//! The commands that Bloom and cuckoo filters have in common.

use super::{store, write_count};
use crate::filter::Filter;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use shoal_store::context::Editor;
use shoal_store::module::Module;
use shoal_store::{Change, KeyContext};

pub(super) const NOT_FOUND: ErrorReply = ErrorReply::new("ERR not found");
pub(super) const UNKNOWN_OPTION: ErrorReply = ErrorReply::new("Unknown argument received");
const EXISTS: ErrorReply = ErrorReply::new("ERR item exists");

/// The first letters of a word in lower case, filled with zeros. Redis knows the options of INSERT by them,
/// so its clients and its replication stream can have a word such as `ITEM`.
pub(super) fn initials(word: &[u8]) -> [u8; 3] {
    std::array::from_fn(|at| word.get(at).map_or(0, u8::to_ascii_lowercase))
}

/// Stores a new filter, unless the key exists.
pub(super) fn reserve<T: Filter>(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    create: impl FnOnce(&KeyContext<'_, '_>) -> Result<T, ErrorReply>,
) -> Outcome {
    if context.find_module_for_write::<T>(key)?.is_some() {
        return Err(EXISTS);
    }
    let filter = create(context)?;
    store(context, None, key, filter);
    context.reply.ok();
    Ok(())
}

/// Writes a boolean for each item. As in Redis, a key of another type has no items.
#[inline]
pub(super) fn exists<T: Filter>(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    is_array: bool,
) -> Outcome {
    let found = context.find_module::<T>(arguments.take()?);
    let items = arguments.rest();
    if is_array {
        context.reply.array(items.len());
    }
    match found {
        Ok(Some(found)) => context.read_module(found, |filter: &T, reply| {
            items.for_each(|item| reply.boolean(filter.contains(item)));
        }),
        _ => items.for_each(|_| context.reply.boolean(false)),
    }
    Ok(())
}

/// Writes the reply of SCANDUMP. Returns false, and writes nothing, if no chunk is left.
pub(super) fn write_chunk(filter: &impl Filter, iterator: u64, reply: &mut Reply<'_>) -> bool {
    let (next, chunk) = match filter.chunk_after(iterator) {
        Some((array, range)) => {
            (iterator + range.len() as u64, array.runs(range).collect::<Vec<_>>().concat())
        }
        None if iterator == 0 => (1, filter.header()),
        None => return false,
    };
    reply.array(2);
    write_count(reply, next);
    reply.bulk_owned(chunk);
    true
}

pub(super) fn load_chunk<T: Filter>(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    iterator_of: fn(&[u8]) -> Result<u64, ErrorReply>,
) -> Outcome {
    let key = arguments.take()?;
    let iterator = iterator_of(arguments.take()?)?;
    let chunk = arguments.take()?;
    let found = context.find_module_for_write::<T>(key)?;
    if iterator != 1 {
        return context.edit_module(found.ok_or(NOT_FOUND)?, key, |filter: &mut T, Editor { reply, .. }| {
            filter.load_chunk(iterator, chunk)?;
            reply.ok();
            Ok(Change::QUIET)
        });
    }
    let old_bytes = found.map_or(0, |found| context.read_module(found, |old: &T, _| old.array_bytes()));
    let room = context.room();
    let filter = T::from_header(chunk, &|bytes, added| room(bytes, added.saturating_sub(old_bytes)))?;
    context.store(found, key, Module::new(filter).into(), Some(None), Change::QUIET);
    if found.is_some() {
        // Not every server accepts a header for an existing key.
        context.propagate_instead([b"DEL", key]);
        context.propagate_instead(arguments.request().iter());
    }
    context.reply.ok();
    Ok(())
}
