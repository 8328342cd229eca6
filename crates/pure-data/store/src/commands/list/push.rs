//! Commands that add elements.

use super::take_element;
use crate::commands::{edit_existing, reply_zero};
use crate::context::{Change, Editor, EventClass, KeyContext};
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
        let Some(found) = context.find_collection_for_write::<List>(key)? else { return reply_zero(context) };
        found
    } else {
        context.find_or_insert::<List>(key)?
    };
    let count = arguments.remaining();
    let bytes = arguments.rest().map(<[u8]>::len).sum();
    context.edit(found, key, |list: &mut List, Editor { reply, settings, .. }| {
        list.make_room(count, bytes, settings.limits);
        while !arguments.is_empty() {
            list.push(end, take_element(&mut arguments)?, settings.limits);
        }
        reply.integer(list.len() as i64);
        Ok(Change::new(EventClass::List, end.push_event()).times(count))
    })
}

pub(crate) fn linsert(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let behind = arguments.take_choice([("AFTER", true), ("BEFORE", false)]).ok_or(errors::SYNTAX)?;
    let pivot = arguments.take()?;
    let element = take_element(&mut arguments)?;
    edit_existing(context, key, |list: &mut List, Editor { reply, settings, .. }| {
        let limits = settings.limits;
        // Redis converts the encoding before it searches for the pivot.
        // So the encoding can change even if nothing is inserted.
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
            reply.integer(-1);
            return Ok(Change::NONE);
        }
        list.insert(index + usize::from(behind), element, limits);
        reply.integer(list.len() as i64);
        Ok(Change::new(EventClass::List, "linsert"))
    })
}
