//! Commands that read one set.

use crate::commands::generic::scan::{ScanOptions, Scanned, Texts, reply_with_page, take_cursor};
use crate::commands::random::RandomCount;
use crate::commands::reply_with_element;
use crate::context::KeyContext;
use crate::types::{Collection, Set};
use shoal_protocol::{Arguments, Outcome, errors};

pub(crate) fn scard(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let length = match context.find_collection::<Set>(arguments.take()?)? {
        Some(found) => context.keyspace.collection::<Set>(context.database_index, found).len(),
        None => 0,
    };
    context.reply.integer(length as i64);
    Ok(())
}

pub(crate) fn sismember(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, member) = (arguments.take()?, arguments.take()?);
    let is_member = match context.find_collection::<Set>(key)? {
        Some(found) => context.keyspace.collection::<Set>(context.database_index, found).contains(member),
        None => false,
    };
    context.reply.integer(i64::from(is_member));
    Ok(())
}

pub(crate) fn smismember(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let found = context.find_collection::<Set>(arguments.take()?)?;
    let set = found.map(|found| context.keyspace.collection::<Set>(context.database_index, found));
    context.reply.array(arguments.remaining());
    for member in arguments.rest() {
        let is_member = set.as_ref().is_some_and(|set| set.contains(member));
        context.reply.integer(i64::from(is_member));
    }
    Ok(())
}

pub(crate) fn smembers(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let Some(found) = context.find_collection::<Set>(arguments.take()?)? else {
        context.reply.set(0);
        return Ok(());
    };
    let set = context.keyspace.collection::<Set>(context.database_index, found);
    context.reply.set(set.len());
    for member in set.iter() {
        if context.access.gives_up(context.reply) {
            break;
        }
        reply_with_element(context.reply, member);
    }
    Ok(())
}

pub(crate) fn srandmember(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if arguments.is_empty() {
        match context.find_collection::<Set>(key)? {
            Some(found) => {
                let set = context.keyspace.collection::<Set>(context.database_index, found);
                match set.random(context.rng) {
                    Some(member) => reply_with_element(context.reply, member),
                    None => context.reply.null(),
                }
            }
            None => context.reply.null(),
        }
        return Ok(());
    }
    if arguments.remaining() > 1 {
        return Err(errors::SYNTAX);
    }
    let count = RandomCount::take(&mut arguments)?;
    let Some(found) = context.find_collection::<Set>(key)? else {
        context.reply.array(0);
        return Ok(());
    };
    let set = context.keyspace.collection::<Set>(context.database_index, found);
    match count {
        RandomCount::Repeated(count) => {
            context.reply.array(usize::try_from(count).unwrap_or(usize::MAX));
            set.draw(count, context.rng, |member| {
                reply_with_element(context.reply, member);
                !context.access.gives_up(context.reply)
            });
        }
        RandomCount::Distinct(count) => {
            let count = usize::try_from(count).map_or(set.len(), |count| count.min(set.len()));
            context.reply.array(count);
            set.sample(count, context.rng, |member| reply_with_element(context.reply, member));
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
        let set = context.keyspace.collection::<Set>(context.database_index, found);
        next = set.scan(cursor, options.count, |member| {
            member.with_text(|text| {
                if options.matches(text) {
                    page.push(text);
                }
            });
        });
    }
    reply_with_page(context, next, &page);
    Ok(())
}
