//! XACK and XPENDING.

use super::{ids, no_key_or_group, now_ms, reply_each};
use crate::context::{Change, KeyContext};
use crate::long_read::sets_aside;
use crate::types::stream::{Group, Pending, Stream, StreamId};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};

pub(crate) fn xack(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let mut released = 0;
    if let Some(found) = context.find_collection::<Stream>(key)? {
        context.edit(found, key, |stream: &mut Stream, _| {
            if let Some(group) = stream.group_mut(name) {
                let ids = arguments.rest().map(ids::strict).collect::<Result<Vec<_>, _>>()?;
                released = ids.into_iter().filter(|id| group.release(*id)).count();
            }
            Ok(Change::QUIET.times(released).unobserved())
        })?;
    }
    context.reply.integer(released as i64);
    Ok(())
}

/// The selection of pending entries.
struct Selection<'q> {
    min_idle_ms: i64,
    start: StreamId,
    end: StreamId,
    count: u64,
    consumer: Option<&'q [u8]>,
}

impl<'q> Selection<'q> {
    /// The maximum number of words after the name of the group.
    const MAX_WORDS: usize = 6;

    /// Reads the selection. Returns `None` if the client wants a summary.
    fn parse(mut arguments: Arguments<'q>) -> Result<Option<Self>, ErrorReply> {
        if arguments.is_empty() {
            return Ok(None);
        }
        if !(3..=Self::MAX_WORDS).contains(&arguments.remaining()) {
            return Err(errors::SYNTAX);
        }
        let mut min_idle_ms = 0;
        if arguments.take_keyword("IDLE") {
            min_idle_ms = arguments.take_i64()?;
            if arguments.remaining() < 3 {
                return Err(errors::SYNTAX);
            }
        }
        let start = arguments.take()?;
        let end = arguments.take()?;
        let count = arguments.take_i64()?.max(0) as u64;
        let start = ids::interval_start(start)?;
        let end = ids::interval_end(end)?;
        Ok(Some(Self { min_idle_ms, start, end, count, consumer: arguments.take_optional() }))
    }
}

pub(crate) fn xpending(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let selection = Selection::parse(arguments)?;
    let found = context.find_collection::<Stream>(key)?.ok_or_else(|| no_key_or_group(key, name))?;
    let now_ms = now_ms(context);
    let stream = context.keyspace.collection::<Stream>(context.database_index, found);
    let group = stream.group(name).ok_or_else(|| no_key_or_group(key, name))?;
    let elements = selection.as_ref().map_or(0, |selection| selection.count.min(group.pending_len() as u64));
    if sets_aside(context, elements as usize, [key]) {
        return Ok(());
    }
    let stream = context.keyspace.collection::<Stream>(context.database_index, found);
    let group = stream.group(name).ok_or_else(|| no_key_or_group(key, name))?;
    match selection {
        None => reply_summary(context.reply, group),
        Some(selection) => reply_selected(context.reply, group, &selection, now_ms),
    }
    Ok(())
}

fn reply_summary(reply: &mut Reply<'_>, group: &Group) {
    reply.array(4);
    reply.integer(group.pending_len() as i64);
    let Some((first, last)) = group.pending_ends() else {
        reply.null();
        reply.null();
        reply.null_array();
        return;
    };
    reply.bulk(&first.text());
    reply.bulk(&last.text());
    reply_each(reply, group.consumers().filter(|consumer| consumer.pending_len() > 0), |reply, consumer| {
        reply.array(2);
        reply.bulk(consumer.name());
        reply.bulk_integer(consumer.pending_len() as i64);
    });
}

fn reply_selected(reply: &mut Reply<'_>, group: &Group, selection: &Selection<'_>, now_ms: i64) {
    let start = selection.start;
    let pending: Box<dyn Iterator<Item = (StreamId, Pending)>> = match selection.consumer {
        None => Box::new(group.pending_from(start)),
        Some(name) => match group.find_consumer(name) {
            Some(id) => {
                let ids = group.consumer(id).pending_from(start);
                Box::new(ids.filter_map(|id| Some((id, group.pending(id)?))))
            }
            None => Box::new(std::iter::empty()),
        },
    };
    let idle_ms =
        |pending: Pending| pending.consumer.map_or(-1, |_| now_ms.wrapping_sub(pending.delivered_ms).max(0));
    let selected = pending
        .take_while(|(id, _)| *id <= selection.end)
        .filter(|(_, pending)| pending.is_idle_for(selection.min_idle_ms, now_ms))
        .take(usize::try_from(selection.count).unwrap_or(usize::MAX));
    reply_each(reply, selected, |reply, (id, pending)| {
        reply.array(4);
        reply.bulk(&id.text());
        reply.bulk(group.owner_name(pending));
        reply.integer(idle_ms(pending));
        reply.integer(pending.deliveries as i64);
    });
}
