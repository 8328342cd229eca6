//! Commands that remove elements from an end.

use super::{ENDS, shrink};
use crate::commands::pop::{ManyPop, first_found};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::types::list::End;
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

pub(crate) fn lpop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    pop(context, arguments, End::Head, "lpop")
}

pub(crate) fn rpop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    pop(context, arguments, End::Tail, "rpop")
}

fn pop(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, end: End, name: &str) -> Outcome {
    let key = arguments.take()?;
    let count = match arguments.remaining() {
        0 => None,
        1 => Some(arguments.take_count(0, errors::MUST_BE_POSITIVE)?),
        _ => return Err(errors::wrong_arity(name)),
    };
    match (context.find_collection_for_write::<List>(key)?, count) {
        (None, None) => context.reply.null(),
        (None, Some(_)) => context.reply.null_array(),
        (Some(found), None) => pop_one(context, found, key, end)?,
        (Some(_), Some(0)) => context.reply.array(0),
        (Some(found), Some(count)) => _ = pop_array(context, found, key, end, count)?,
    }
    Ok(())
}

/// Removes one element and replies with it.
pub(super) fn pop_one(context: &mut KeyContext<'_, '_>, found: Found, key: &[u8], end: End) -> Outcome {
    context.edit(found, key, |list: &mut List, Editor { reply, settings, .. }| {
        if list.pop(end, |text| text.write_to(reply)).is_none() {
            reply.null();
        }
        shrink(list, settings.limits);
        Ok(Change::new(EventClass::List, end.pop_event()))
    })
}

/// Removes up to `count` elements and replies with an array of them. Returns their number.
pub(super) fn pop_array(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    end: End,
    count: usize,
) -> Result<usize, ErrorReply> {
    let length = context.keyspace.collection::<List>(context.database_index, found).len();
    let count = count.min(length);
    let mut removed = None;
    context.reply.output().lift_guard();
    context.edit(found, key, |list: &mut List, Editor { reply, settings, .. }| {
        reply.array(count);
        let outermost = if end == End::Head { 0 } else { length.saturating_sub(1) };
        list.visit_range(outermost, count, end.other(), |text| text.write_to(reply));
        removed = list.remove_range(if end == End::Head { 0 } else { length - count }, count);
        shrink(list, settings.limits);
        Ok(Change::new(EventClass::List, end.pop_event()).times(count))
    })?;
    context.discard_removed(removed);
    Ok(count)
}

/// Pops from the first key that holds a list, and replies with key and elements. False if no such key exists.
pub(super) fn pop_from_first(
    context: &mut KeyContext<'_, '_>,
    pop: &ManyPop<'_, End>,
) -> Result<bool, ErrorReply> {
    let Some((found, key)) = first_found::<List>(context, &pop.keys)? else { return Ok(false) };
    context.reply.array(2);
    context.reply.bulk(key);
    let count = pop_array(context, found, key, pop.end, pop.count)?;
    context.propagate_instead([pop.end.pop_command(), key, itoa::Buffer::new().format(count).as_bytes()]);
    Ok(true)
}

pub(crate) fn lmpop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    if !pop_from_first(context, &ManyPop::take(arguments, ENDS)?)? {
        context.reply.null_array();
    }
    Ok(())
}
