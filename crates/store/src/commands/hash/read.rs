//! Commands that read one hash.

use crate::commands::generic::scan::{ScanOptions, Scanned, Texts, reply_with_page, take_cursor};
use crate::commands::reply_with_element;
use crate::context::KeyContext;
use crate::types::Hash;
use shoal_formats::listpack::Element;
use shoal_protocol::{Arguments, Outcome};

pub(crate) fn hget(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, field) = (arguments.take()?, arguments.take()?);
    context.read_hash(key, |hash, reply| {
        reply.or_null(hash.and_then(|hash| hash.value(field)), reply_with_element);
    })
}

pub(crate) fn hmget(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read_hash(arguments.take()?, |hash, reply| {
        reply.array(arguments.remaining());
        for field in arguments.rest() {
            reply.or_null(hash.and_then(|hash| hash.value(field)), reply_with_element);
        }
    })
}

pub(crate) fn hexists(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, field) = (arguments.take()?, arguments.take()?);
    context.read_hash(key, |hash, reply| reply.integer(hash.is_some_and(|hash| hash.contains(field)).into()))
}

pub(crate) fn hlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    context.read_hash(key, |hash, reply| reply.integer(hash.map_or(0, |hash| hash.len()) as i64))
}

pub(crate) fn hstrlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, field) = (arguments.take()?, arguments.take()?);
    context.read_hash(key, |hash, reply| {
        reply.integer(hash.and_then(|hash| hash.value(field)).map_or(0, Element::text_length) as i64);
    })
}

pub(crate) fn hgetall(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let access = context.access;
    context.read_hash(arguments.take()?, |hash, reply| {
        let Some(hash) = hash else { return reply.map(0) };
        reply.map(hash.len());
        for (field, value) in hash.iter() {
            if access.gives_up(reply) {
                break;
            }
            reply_with_element(reply, field);
            reply_with_element(reply, value);
        }
    })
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
    let access = context.access;
    context.read_hash(arguments.take()?, |hash, reply| {
        let Some(hash) = hash else { return reply.array(0) };
        reply.array(hash.len());
        for pair in hash.iter() {
            if access.gives_up(reply) {
                break;
            }
            reply_with_element(reply, part(pair));
        }
    })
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
            page.push_match(&options, field, |page| value.with_text(|value| page.push(value)));
        });
    }
    reply_with_page(context, next, &page);
    Ok(())
}
