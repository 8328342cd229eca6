//! Commands that put members in and take them out.

use crate::commands::{edit_existing, reply_zero};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::types::{Set, Type};
use shoal_protocol::{Arguments, Outcome};

pub(crate) fn sadd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_collection_for_write::<Set>(key)?.unwrap_or_else(|| {
        let first = arguments.peek().unwrap_or_default();
        context.create(key, Set::for_members(first, arguments.remaining(), context.settings()))
    });
    context.edit(found, key, |set: &mut Set, Editor { reply, settings, .. }| {
        set.expect(arguments.remaining(), settings);
        let added = arguments.rest().filter(|member| set.insert(member, settings)).count();
        reply.integer(added as i64);
        Ok(Change::new(EventClass::Set, "sadd").times(added))
    })
}

pub(crate) fn srem(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    edit_existing(context, key, |set: &mut Set, Editor { reply, settings, .. }| {
        let removed = arguments.rest().filter(|member| set.remove(member, settings)).count();
        reply.integer(removed as i64);
        Ok(Change::new(EventClass::Set, "srem").times(removed))
    })
}

pub(crate) fn smove(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let source_key = arguments.take()?;
    let target_key = arguments.take()?;
    let member = arguments.take()?;
    let is_there = context.find_for_write(source_key).is_some();
    let target = context.find_for_write(target_key);
    if !is_there {
        return reply_zero(context);
    }
    // The look-up of the second key may have moved the first one.
    let source = context.find(source_key);
    context.check_type(source, Type::Set)?;
    context.check_type(target, Type::Set)?;
    let Some(source) = source else { return Ok(()) };
    let mut moves = false;
    context.edit(source, source_key, |set: &mut Set, Editor { reply, settings, .. }| {
        moves = source_key != target_key && set.remove(member, settings);
        reply.integer(i64::from(moves || set.contains(member)));
        Ok(Change::new(EventClass::Set, "srem").times(usize::from(moves)))
    })?;
    if !moves {
        return Ok(());
    }
    let target = context
        .find(target_key)
        .unwrap_or_else(|| context.create(target_key, Set::for_members(member, 1, context.settings())));
    context.edit(target, target_key, |set: &mut Set, Editor { settings, .. }| {
        Ok(Change::new(EventClass::Set, "sadd").times(usize::from(set.insert(member, settings))))
    })
}
