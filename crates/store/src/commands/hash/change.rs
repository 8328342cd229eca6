//! Commands that set and delete fields.

use crate::context::{EventClass, KeyContext};
use crate::types::{Collection, Hash};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

pub(crate) fn hset(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let created = set_all(context, arguments, "hset")?;
    context.reply.integer(created);
    Ok(())
}

pub(crate) fn hmset(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_all(context, arguments, "hmset")?;
    context.reply.ok();
    Ok(())
}

/// Sets fields to values, given in turn. Returns how many fields are new.
fn set_all(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    name: &'static str,
) -> Result<i64, ErrorReply> {
    let key = arguments.take()?;
    let words = arguments.remaining();
    if !words.is_multiple_of(2) {
        return Err(errors::wrong_arity(name));
    }
    let found = context.find_or_insert_hash(key, arguments.rest().step_by(2))?;
    let settings = context.settings();
    let mut hash = context.keyspace.collection_mut::<Hash>(context.database_index, found);
    hash.expect(arguments.rest(), settings);
    let mut created = 0;
    while let (Some(field), Some(value)) = (arguments.take_optional(), arguments.take_optional()) {
        created += i64::from(hash.set(field, value, settings));
    }
    drop(hash);
    context.changed(key);
    context.effects.dirty += (words / 2) as u64 - 1;
    context.event(EventClass::Hash, "hset", key);
    Ok(created)
}

pub(crate) fn hsetnx(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let words = arguments.rest();
    let (field, value) = (arguments.take()?, arguments.take()?);
    let found = context.find_or_insert_hash(key, std::iter::once(field))?;
    let settings = context.settings();
    let mut hash = context.keyspace.collection_mut::<Hash>(context.database_index, found);
    let is_new = !hash.contains(field);
    if is_new {
        hash.expect(words, settings);
        hash.set(field, value, settings);
    }
    drop(hash);
    if is_new {
        context.changed(key);
        context.event(EventClass::Hash, "hset", key);
    }
    context.reply.integer(i64::from(is_new));
    Ok(())
}

pub(crate) fn hdel(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let Some(found) = context.find_hash_for_write(key, arguments.rest())? else {
        context.reply.integer(0);
        return Ok(());
    };
    let settings = context.settings();
    let mut hash = context.keyspace.collection_mut::<Hash>(context.database_index, found);
    let mut removed = 0;
    for field in arguments.rest() {
        removed += u64::from(hash.remove(field, settings));
        if hash.is_empty() {
            break;
        }
    }
    drop(hash);
    if removed > 0 {
        context.changed(key);
        context.effects.dirty += removed - 1;
        context.event(EventClass::Hash, "hdel", key);
        context.remove_if_empty::<Hash>(found, key);
    }
    context.reply.integer(removed as i64);
    Ok(())
}
