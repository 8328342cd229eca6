//! Commands that put members in and take them out.

use crate::commands::reply_zero;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::types::{Expiring, Set, Type};
use shoal_protocol::{Arguments, Outcome};

pub(crate) fn sadd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_timed_for_write::<Set>(key, arguments.rest())?.unwrap_or_else(|| {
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
    let Some(found) = context.find_timed_for_write::<Set>(key, arguments.rest())? else {
        return reply_zero(context);
    };
    context.edit(found, key, |set: &mut Set, Editor { reply, settings, .. }| {
        let removed = arguments.rest().filter(|member| set.remove(member, settings)).count();
        reply.integer(removed as i64);
        Ok(Change::new(EventClass::Set, "srem").times(removed))
    })
}

/// The member takes its expiry with it, even if the target has it already.
pub(crate) fn smove(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let source_key = arguments.take()?;
    let target_key = arguments.take()?;
    let member = arguments.take()?;
    if context.database().timed_collections_len() > 0 {
        for key in [source_key, target_key] {
            // Another type is an error only if the source exists.
            drop(context.find_timed_for_write::<Set>(key, [member].into_iter()));
        }
    }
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
    let mut expiry_ms = None;
    context.edit(source, source_key, |set: &mut Set, Editor { reply, settings, .. }| {
        expiry_ms = set.expiry_ms(member);
        moves = source_key != target_key && set.remove(member, settings);
        reply.integer(i64::from(moves || set.contains(member)));
        Ok(Change::new(EventClass::Set, "srem").times(usize::from(moves)))
    })?;
    if moves { add_moved(context, target_key, member, expiry_ms) } else { Ok(()) }
}

fn add_moved(context: &mut KeyContext<'_, '_>, key: &[u8], member: &[u8], expiry_ms: Option<u64>) -> Outcome {
    let found = context
        .find(key)
        .unwrap_or_else(|| context.create(key, Set::for_members(member, 1, context.settings())));
    let mut had_expiry = false;
    context.edit(found, key, |set: &mut Set, Editor { settings, .. }| {
        had_expiry = set.expiry_ms(member).is_some();
        Ok(Change::new(EventClass::Set, "sadd").times(usize::from(set.insert(member, settings))))
    })?;
    if had_expiry || expiry_ms.is_some() {
        context.edit(found, key, |set: &mut Set, Editor { settings, .. }| {
            set.set_expiry(member, expiry_ms, settings);
            Ok(Change::new(EventClass::Set, if expiry_ms.is_some() { "sexpire" } else { "spersist" }))
        })?;
        context.reschedule_fields(key);
    }
    Ok(())
}
