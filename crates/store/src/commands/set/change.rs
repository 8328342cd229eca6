//! Commands that put members in and take them out.

use crate::context::{EventClass, KeyContext};
use crate::entry::NewValue;
use crate::types::{Collection, Set, Type};
use shoal_protocol::{Arguments, Outcome};

pub(crate) fn sadd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let settings = context.settings();
    let found = match context.find_collection_for_write::<Set>(key)? {
        Some(found) => found,
        None => {
            let first = arguments.peek().unwrap_or_default();
            let set = Set::for_members(first, arguments.remaining(), settings);
            context.insert(key, NewValue::from(set), None)
        }
    };
    let mut set = context.keyspace.collection_mut::<Set>(context.database_index, found);
    set.expect(arguments.remaining(), settings);
    let mut added = 0;
    for member in arguments.rest() {
        added += u64::from(set.insert(member, settings));
    }
    drop(set);
    if added > 0 {
        context.changed(key);
        context.effects.dirty += added - 1;
        context.event(EventClass::Set, "sadd", key);
    }
    context.reply.integer(added as i64);
    Ok(())
}

pub(crate) fn srem(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let Some(found) = context.find_collection_for_write::<Set>(key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let settings = context.settings();
    let mut set = context.keyspace.collection_mut::<Set>(context.database_index, found);
    let mut removed = 0;
    for member in arguments.rest() {
        removed += u64::from(set.remove(member, settings));
        if set.is_empty() {
            break;
        }
    }
    drop(set);
    if removed > 0 {
        context.changed(key);
        context.effects.dirty += removed - 1;
        context.event(EventClass::Set, "srem", key);
        context.remove_if_empty::<Set>(found, key);
    }
    context.reply.integer(removed as i64);
    Ok(())
}

pub(crate) fn smove(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (source_key, target_key, member) = (arguments.take()?, arguments.take()?, arguments.take()?);
    let is_there = context.find_for_write(source_key).is_some();
    let target = context.find_for_write(target_key);
    if !is_there {
        context.reply.integer(0);
        return Ok(());
    }
    // The look-up of the second key may have moved the first one.
    let source = context.find(source_key);
    context.check_type(source, Type::Set)?;
    context.check_type(target, Type::Set)?;
    let Some(source) = source else { return Ok(()) };
    let settings = context.settings();
    let mut set = context.keyspace.collection_mut::<Set>(context.database_index, source);
    let moves = if source_key == target_key { false } else { set.remove(member, settings) };
    let is_member = moves || set.contains(member);
    drop(set);
    if moves {
        context.event(EventClass::Set, "srem", source_key);
        context.remove_if_empty::<Set>(source, source_key);
        let target = match context.find(target_key) {
            Some(target) => target,
            None => context.insert(target_key, NewValue::from(Set::for_members(member, 1, settings)), None),
        };
        context.changed(source_key);
        let mut set = context.keyspace.collection_mut::<Set>(context.database_index, target);
        let added = set.insert(member, settings);
        drop(set);
        if added {
            context.changed(target_key);
            context.event(EventClass::Set, "sadd", target_key);
        }
    }
    context.reply.integer(i64::from(is_member));
    Ok(())
}
