//! RENAME, COPY and MOVE, which put values under other names or into other databases.

use super::{database_number, is_clustered};
use crate::context::{EventClass, KeyContext};
use crate::entry::Entry;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

const COPY_IN_CLUSTER: ErrorReply =
    ErrorReply::new("ERR Copying to another database is not allowed in cluster mode");
const MOVE_IN_CLUSTER: ErrorReply = ErrorReply::new("ERR MOVE is not allowed in cluster mode");

pub(crate) fn rename(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    if rename_key(context, arguments, false)? {
        context.reply.ok();
    }
    Ok(())
}

pub(crate) fn renamenx(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let is_renamed = rename_key(context, arguments, true)?;
    context.reply.integer(i64::from(is_renamed));
    Ok(())
}

/// Renames a key. With `only_if_free`, the result is false if the new name exists, even if it is the key itself. Otherwise
/// the result is always true.
fn rename_key(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    only_if_free: bool,
) -> Result<bool, ErrorReply> {
    let (from, to) = (arguments.take()?, arguments.take()?);
    context.find_for_write(from).ok_or(errors::NO_SUCH_KEY)?;
    if from == to {
        return Ok(!only_if_free);
    }
    if let Some(taken) = context.find_for_write(to) {
        if only_if_free {
            return Ok(false);
        }
        context.remove(taken);
    }
    if let Some(entry) = take(context, from) {
        context.put(context.database_index, entry.renamed(to));
    }
    context.changed(from);
    context.touched_in(context.database_index, to);
    context.event(EventClass::Generic, "rename_from", from);
    context.event(EventClass::Generic, "rename_to", to);
    Ok(true)
}

/// Removes an entry from the selected database and returns it.
fn take(context: &mut KeyContext<'_, '_>, key: &[u8]) -> Option<Entry> {
    let keep_size = context.keyspace.keeps_size();
    let database = context.database_mut();
    let found = database.find(key)?;
    Some(database.remove(found, keep_size))
}

pub(crate) fn copy(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (from, to) = (arguments.take()?, arguments.take()?);
    let mut replace = false;
    let mut target = context.database_index;
    while !arguments.is_empty() {
        if arguments.take_keyword("REPLACE") {
            replace = true;
        } else if arguments.remaining() >= 2 && arguments.take_keyword("DB") {
            target = database_number(context, arguments.take()?)?;
        } else {
            return Err(errors::SYNTAX);
        }
    }
    if is_clustered(context) && target != 0 {
        return Err(COPY_IN_CLUSTER);
    }
    if target == context.database_index && from == to {
        return Err(errors::SAME_OBJECT);
    }
    if context.find_for_read(from).is_none() {
        context.reply.integer(0);
        return Ok(());
    }
    if let Some(taken) = context.find_for_write_in(target, to) {
        if !replace {
            context.reply.integer(0);
            return Ok(());
        }
        context.remove_from(target, taken);
    }
    let clock = context.initial_access();
    if let Some(found) = context.find(from) {
        let mut entry = context.database().entry(found).copied(to);
        entry.set_access(clock);
        context.put(target, entry);
    }
    context.touched_in(target, to);
    context.event_in(target, EventClass::Generic, "copy_to", to);
    context.effects.dirty += 1;
    context.reply.integer(1);
    Ok(())
}

pub(crate) fn move_key(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    if is_clustered(context) {
        return Err(MOVE_IN_CLUSTER);
    }
    let key = arguments.take()?;
    let target = database_number(context, arguments.take()?)?;
    if target == context.database_index {
        return Err(errors::SAME_OBJECT);
    }
    let is_free = context.find_for_write(key).is_some() && context.find_for_write_in(target, key).is_none();
    let entry = if is_free { take(context, key) } else { None };
    let Some(entry) = entry else {
        context.reply.integer(0);
        return Ok(());
    };
    context.put(target, entry);
    context.changed(key);
    context.touched_in(target, key);
    context.event(EventClass::Generic, "move_from", key);
    context.event_in(target, EventClass::Generic, "move_to", key);
    context.reply.integer(1);
    Ok(())
}
