//! Commands that read one set.

use crate::commands::generic::scan::{ScanOptions, Scanned, Texts, reply_with_page, take_cursor};
use crate::commands::random::RandomCount;
use crate::commands::{reply_empty, reply_null, reply_with_element};
use crate::context::KeyContext;
use crate::long_read::{read_in_steps, sets_aside};
use crate::types::{Collection, Set};
use shoal_protocol::{Arguments, Outcome, errors};

pub(crate) fn scard(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |set, reply| reply.integer(set.map_or(0, Set::len) as i64))
}

pub(crate) fn sismember(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let member = arguments.take()?;
    context.read(key, |set: Option<&Set>, reply| {
        reply.integer(set.is_some_and(|set| set.contains(member)).into());
    })
}

pub(crate) fn smismember(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |set: Option<&Set>, reply| {
        reply.array(arguments.remaining());
        for member in arguments.rest() {
            reply.integer(set.is_some_and(|set| set.contains(member)).into());
        }
    })
}

pub(crate) fn smembers(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let Some(found) = context.find_collection::<Set>(arguments.take()?)? else {
        context.reply.set(0);
        return Ok(());
    };
    context.reply.set(context.keyspace.collection::<Set>(context.database_index, found).len());
    let mut at = 0;
    read_in_steps(context, found, move |set: &Set, slice| {
        set.visit_from(&mut at, |member| {
            reply_with_element(slice.reply, member);
            slice.has_room()
        })
    });
    Ok(())
}

pub(crate) fn srandmember(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let count = match arguments.remaining() {
        0 => None,
        1 => Some(RandomCount::take(&mut arguments)?),
        _ => return Err(errors::SYNTAX),
    };
    let Some(found) = context.find_collection::<Set>(key)? else {
        return if count.is_some() { reply_empty(context) } else { reply_null(context) };
    };
    if let Some(count) = count
        && let available = context.keyspace.collection::<Set>(context.database_index, found).len()
        && sets_aside(context, count.length(available), [key])
    {
        return Ok(());
    }
    let set = context.keyspace.collection::<Set>(context.database_index, found);
    let reply = &mut *context.reply;
    let Some(count) = count else {
        reply.or_null(set.random(context.rng), reply_with_element);
        return Ok(());
    };
    let length = count.length(set.len());
    reply.array(length);
    match count {
        RandomCount::Repeated(count) => set.draw(count, context.rng, |member| {
            reply_with_element(reply, member);
            !context.access.gives_up(reply)
        }),
        RandomCount::Distinct(_) => {
            set.sample(length, context.rng, |member| reply_with_element(reply, member));
        }
    }
    Ok(())
}

pub(crate) fn sscan(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let cursor = take_cursor(&mut arguments)?;
    let mut page = Texts::default();
    let mut next = 0;
    if let Some(found) = context.find_collection::<Set>(key)? {
        let options = ScanOptions::parse(&mut arguments, Scanned::Members)?;
        let length = context.keyspace.collection::<Set>(context.database_index, found).len();
        if sets_aside(context, options.count.min(length), [key]) {
            return Ok(());
        }
        let set = context.keyspace.collection::<Set>(context.database_index, found);
        next = set.scan(cursor, options.count, |member| page.push_match(&options, member, |_| ()));
    }
    reply_with_page(context, next, &page);
    Ok(())
}
