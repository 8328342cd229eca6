//! ZREM and the ZREMRANGE commands.

use super::{lex_interval, rank_words, remove_indexes, score_interval};
use crate::commands::{edit_existing, index_range, reply_zero};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::types::{Collection, SortedSet};
use shoal_protocol::{Arguments, Outcome};
use std::ops::Range;

pub(crate) fn zrem(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    edit_existing(context, key, |set: &mut SortedSet, Editor { reply, settings, .. }| {
        let removed = arguments.rest().filter_map(|member| set.remove(member, settings)).count();
        reply.integer(removed as i64);
        Ok(Change::new(EventClass::SortedSet, "zrem").times(removed))
    })
}

pub(crate) fn zremrangebyrank(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let first = arguments.take_i64()?;
    let last = arguments.take_i64()?;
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
    let mut ranks = None;
    remove_range(context, key, "zremrangebylex", |set| {
        let range = set.interval(&interval, false, 0);
        if !range.is_empty() && !set.is_ordered_for(&interval) {
            ranks = Some(rank_words(&range));
        }
        range
    })?;
    if let Some([first, last]) = ranks {
        context.propagate_instead([b"ZREMRANGEBYRANK".as_slice(), key, first.as_bytes(), last.as_bytes()]);
    }
    Ok(())
}

fn remove_range(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    event: &'static str,
    choose: impl FnOnce(&SortedSet) -> Range<usize>,
) -> Outcome {
    let Some(found) = context.find_collection_for_write::<SortedSet>(key)? else {
        return reply_zero(context);
    };
    let range = choose(&context.keyspace.collection::<SortedSet>(context.database_index, found));
    let removed = range.len();
    if removed > 0 {
        remove_indexes(context, found, key, range, event)?;
    }
    context.reply.integer(removed as i64);
    Ok(())
}
