//! Commands that read one hash.

use crate::commands::generic::scan::{ScanOptions, Scanned, Texts, reply_with_page, take_cursor};
use crate::commands::reply_with_element;
use crate::context::KeyContext;
use crate::types::Hash;
use shoal_formats::listpack::Element;
use shoal_protocol::{Arguments, Outcome};

pub(crate) fn hget(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let now_ms = context.fields_now_ms();
    let (key, field) = (arguments.take()?, arguments.take()?);
    let Some(found) = context.find_hash(key)? else {
        context.reply.null();
        return Ok(());
    };
    match context.keyspace.collection::<Hash>(context.database_index, found).live(now_ms).value(field) {
        Some(value) => reply_with_element(context.reply, value),
        None => context.reply.null(),
    }
    Ok(())
}

pub(crate) fn hmget(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let now_ms = context.fields_now_ms();
    let found = context.find_hash(arguments.take()?)?;
    let hash = found.map(|found| context.keyspace.collection::<Hash>(context.database_index, found));
    let hash = hash.as_ref().map(|hash| hash.live(now_ms));
    context.reply.array(arguments.remaining());
    for field in arguments.rest() {
        match hash.as_ref().and_then(|hash| hash.value(field)) {
            Some(value) => reply_with_element(context.reply, value),
            None => context.reply.null(),
        }
    }
    Ok(())
}

pub(crate) fn hexists(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let now_ms = context.fields_now_ms();
    let (key, field) = (arguments.take()?, arguments.take()?);
    let is_there = match context.find_hash(key)? {
        Some(found) => {
            context.keyspace.collection::<Hash>(context.database_index, found).live(now_ms).contains(field)
        }
        None => false,
    };
    context.reply.integer(i64::from(is_there));
    Ok(())
}

pub(crate) fn hlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let now_ms = context.fields_now_ms();
    let length = match context.find_hash(arguments.take()?)? {
        Some(found) => context.keyspace.collection::<Hash>(context.database_index, found).live(now_ms).len(),
        None => 0,
    };
    context.reply.integer(length as i64);
    Ok(())
}

pub(crate) fn hstrlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let now_ms = context.fields_now_ms();
    let (key, field) = (arguments.take()?, arguments.take()?);
    let length = match context.find_hash(key)? {
        Some(found) => {
            let hash = context.keyspace.collection::<Hash>(context.database_index, found);
            let hash = hash.live(now_ms);
            hash.value(field).map_or(0, Element::text_length)
        }
        None => 0,
    };
    context.reply.integer(length as i64);
    Ok(())
}

pub(crate) fn hgetall(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let now_ms = context.fields_now_ms();
    let Some(found) = context.find_hash(arguments.take()?)? else {
        context.reply.map(0);
        return Ok(());
    };
    let hash = context.keyspace.collection::<Hash>(context.database_index, found);
    let hash = hash.live(now_ms);
    context.reply.map(hash.len());
    for (field, value) in hash.iter() {
        if context.access.gives_up(context.reply) {
            break;
        }
        reply_with_element(context.reply, field);
        reply_with_element(context.reply, value);
    }
    Ok(())
}

pub(crate) fn hkeys(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_with_each(context, arguments, |(field, _)| field)
}

pub(crate) fn hvals(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_with_each(context, arguments, |(_, value)| value)
}

fn reply_with_each(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    part: for<'e> fn((Element<'e>, Element<'e>)) -> Element<'e>,
) -> Outcome {
    let now_ms = context.fields_now_ms();
    let Some(found) = context.find_hash(arguments.take()?)? else {
        context.reply.array(0);
        return Ok(());
    };
    let hash = context.keyspace.collection::<Hash>(context.database_index, found);
    let hash = hash.live(now_ms);
    context.reply.array(hash.len());
    for pair in hash.iter() {
        if context.access.gives_up(context.reply) {
            break;
        }
        reply_with_element(context.reply, part(pair));
    }
    Ok(())
}

pub(crate) fn hscan(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let now_ms = context.fields_now_ms();
    let key = arguments.take()?;
    let cursor = take_cursor(&mut arguments)?;
    let mut page = Texts::default();
    let mut next = 0;
    if let Some(found) = context.find_hash(key)? {
        let options = ScanOptions::parse(&mut arguments, Scanned::Fields)?;
        let hash = context.keyspace.collection::<Hash>(context.database_index, found);
        let hash = hash.live(now_ms);
        next = hash.scan(cursor, options.count, |field, value| {
            field.with_text(|field| {
                if options.matches(field) {
                    page.push(field);
                    if !options.only_names {
                        value.with_text(|value| page.push(value));
                    }
                }
            });
        });
    }
    reply_with_page(context, next, &page);
    Ok(())
}
