//! ZREM and the ZREMRANGE commands.

use super::{changed_times, index_range, lex_interval, remove_indexes, score_interval};
use crate::context::{EventClass, KeyContext};
use crate::types::{Collection, SortedSet};
use shoal_protocol::{Arguments, Outcome};
use std::ops::Range;

pub(crate) fn zrem(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let Some(found) = context.find_collection_for_write::<SortedSet>(key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let settings = context.settings();
    let mut set = context.keyspace.collection_mut::<SortedSet>(context.database_index, found);
    let mut removed = 0;
    for member in arguments.rest() {
        removed += u64::from(set.remove(member, settings).is_some());
        if set.is_empty() {
            break;
        }
    }
    drop(set);
    if removed > 0 {
        context.event(EventClass::SortedSet, "zrem", key);
        context.remove_if_empty::<SortedSet>(found, key);
        changed_times(context, key, removed);
    }
    context.reply.integer(removed as i64);
    Ok(())
}

pub(crate) fn zremrangebyrank(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let (first, last) = (arguments.take_i64()?, arguments.take_i64()?);
    remove_range(context, key, "zremrangebyrank", |set| index_range(first, last, set.len()))
}

pub(crate) fn zremrangebyscore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let interval = score_interval(arguments.take()?, arguments.take()?)?;
    remove_range(context, key, "zremrangebyscore", |set| set.interval(&interval, false, 0))
}

pub(crate) fn zremrangebylex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let interval = lex_interval(arguments.take()?, arguments.take()?)?;
    remove_range(context, key, "zremrangebylex", |set| set.interval(&interval, false, 0))
}

fn remove_range(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    event: &'static str,
    choose: impl FnOnce(&SortedSet) -> Range<usize>,
) -> Outcome {
    let Some(found) = context.find_collection_for_write::<SortedSet>(key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let range = choose(&context.keyspace.collection::<SortedSet>(context.database_index, found));
    let removed = range.len();
    if removed > 0 {
        context.event(EventClass::SortedSet, event, key);
        remove_indexes(context, found, key, range);
        changed_times(context, key, removed as u64);
    }
    context.reply.integer(removed as i64);
    Ok(())
}
