//! Commands that change or remove elements anywhere in a list.

use super::{index_of, shrink, take_element};
use crate::commands::{edit_existing, index_range};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::types::list::End;
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

pub(crate) fn lset(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    const INDEX_OUT_OF_RANGE: ErrorReply = ErrorReply::new("ERR index out of range");
    let key = arguments.take()?;
    let found = context.find_collection_for_write::<List>(key)?.ok_or(errors::NO_SUCH_KEY)?;
    let index = arguments.take_i64()?;
    let element = take_element(&mut arguments)?;
    // Redis and Valkey use the lower 32 bits of the index, and pass the command on unchanged.
    let cut = context.access.from_primary.then_some(i64::from(index as i32));
    context.edit(found, key, |list: &mut List, Editor { reply, settings, .. }| {
        let limits = settings.limits;
        let index =
            index_of(index, list.len()).or_else(|| index_of(cut?, list.len())).ok_or(INDEX_OUT_OF_RANGE)?;
        // Redis converts the list as if the element were added to it.
        // So even a shorter element makes a full list large.
        let old_length = list.get(index, |old| old.len()).unwrap_or(0);
        list.make_room(0, element.bytes.len().saturating_sub(old_length), limits);
        list.replace(index, element, limits);
        list.shrink(limits);
        reply.ok();
        Ok(Change::new(EventClass::List, "lset"))
    })
}

pub(crate) fn ltrim(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let start = arguments.take_i64()?;
    let stop = arguments.take_i64()?;
    let Some(found) = context.find_collection_for_write::<List>(key)? else {
        context.reply.ok();
        return Ok(());
    };
    let mut removed = [None, None];
    context.edit(found, key, |list: &mut List, Editor { reply, settings, .. }| {
        let length = list.len();
        let kept = index_range(start, stop, length);
        removed = [list.remove_range(kept.end, length), list.remove_range(0, kept.start)];
        shrink(list, settings.limits);
        reply.ok();
        Ok(Change::new(EventClass::List, "ltrim").counted_as(length - kept.len()))
    })?;
    removed.into_iter().for_each(|removed| context.discard_removed(removed));
    Ok(())
}

pub(crate) fn lrem(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let count = arguments.take_i64()?;
    let element = arguments.take()?;
    let from = if count < 0 { End::Tail } else { End::Head };
    let limit = if count == 0 { usize::MAX } else { count.unsigned_abs() as usize };
    edit_existing(context, key, |list: &mut List, Editor { reply, settings, .. }| {
        let removed = list.remove_equal(element, limit, from);
        if removed > 0 {
            shrink(list, settings.limits);
        }
        reply.integer(removed as i64);
        Ok(Change::new(EventClass::List, "lrem").times(removed))
    })
}
