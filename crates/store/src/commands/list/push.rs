//! Commands that add elements.

use super::take_element;
use crate::context::{EventClass, KeyContext};
use crate::types::list::{End, Needle};
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, Outcome, errors};
use std::ops::ControlFlow;

pub(crate) fn lpush(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    push(context, arguments, End::Head, false)
}

pub(crate) fn rpush(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    push(context, arguments, End::Tail, false)
}

pub(crate) fn lpushx(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    push(context, arguments, End::Head, true)
}

pub(crate) fn rpushx(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    push(context, arguments, End::Tail, true)
}

fn push(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    end: End,
    only_if_there: bool,
) -> Outcome {
    let key = arguments.take()?;
    let found = if only_if_there {
        let Some(found) = context.find_collection_for_write::<List>(key)? else {
            context.reply.integer(0);
            return Ok(());
        };
        found
    } else {
        context.find_or_insert::<List>(key)?
    };
    let count = arguments.remaining();
    let bytes = arguments.rest().map(<[u8]>::len).sum();
    let limits = &context.options.limits;
    let mut entry = context.keyspace.collection_mut::<List>(context.database_index, found);
    let list: &mut List = &mut entry;
    list.make_room(count, bytes, limits);
    while !arguments.is_empty() {
        list.push(end, take_element(&mut arguments)?, limits);
    }
    context.reply.integer(list.len() as i64);
    drop(entry);
    context.effects.dirty += count.saturating_sub(1) as u64;
    context.changed(key);
    context.event(EventClass::List, end.push_event(), key);
    Ok(())
}

pub(crate) fn linsert(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let behind = if arguments.take_keyword("AFTER") {
        true
    } else if arguments.take_keyword("BEFORE") {
        false
    } else {
        return Err(errors::SYNTAX);
    };
    let pivot = arguments.take()?;
    let element = take_element(&mut arguments)?;
    let Some(found) = context.find_collection_for_write::<List>(key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let limits = &context.options.limits;
    let mut list = context.keyspace.collection_mut::<List>(context.database_index, found);
    // Redis converts the encoding before it searches for the pivot. So the encoding can change even if nothing is inserted.
    list.make_room(1, element.bytes.len(), limits);
    let needle = Needle::new(pivot);
    let mut index = 0;
    let search = list.walk(0, End::Tail, |text| {
        if needle.is(text) {
            return ControlFlow::Break(());
        }
        index += 1;
        ControlFlow::Continue(())
    });
    if search.is_continue() {
        context.reply.integer(-1);
        return Ok(());
    }
    list.insert(index + usize::from(behind), element, limits);
    context.reply.integer(list.len() as i64);
    drop(list);
    context.changed(key);
    context.event(EventClass::List, "linsert", key);
    Ok(())
}
