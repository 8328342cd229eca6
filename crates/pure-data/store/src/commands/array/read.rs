//! Commands that return elements, or facts about an array.

use super::{
    parse_index, parse_indexes, read_range, reply_cell, reply_index, reply_pair, take_limit, take_range,
};
use crate::commands::reply_empty;
use crate::context::KeyContext;
use crate::types::array::{INDEX_END, SLICE_LEN};
use crate::types::{Array, Collection};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};
use std::ops::{ControlFlow, Range};

/// The most indexes of ARGETRANGE. Its reply has an item for each gap too.
const RANGE_MAX: u64 = 1_000_000;

/// Like [`KeyContext::read`], for commands whose errors rank behind a wrong type.
#[inline]
fn try_read(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    read: impl FnOnce(Option<&Array>, &mut Reply<'_>) -> Outcome,
) -> Outcome {
    let mut outcome = Ok(());
    context.read(key, |array, reply| outcome = read(array, reply))?;
    outcome
}

pub(crate) fn arget(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    try_read(context, arguments.take()?, |array, reply| {
        let index = parse_index(arguments.take()?)?;
        reply.or_null(array.and_then(|array| array.get(index)), reply_cell);
        Ok(())
    })
}

pub(crate) fn armget(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let access = context.access;
    try_read(context, arguments.take()?, |array, reply| {
        let indexes = parse_indexes(arguments.rest())?;
        reply.array(arguments.remaining());
        for index in indexes {
            reply.or_null(array.and_then(|array| array.get(index)), reply_cell);
            if access.gives_up(reply) {
                break;
            }
        }
        Ok(())
    })
}

pub(crate) fn argetrange(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let (range, is_reversed) = take_range(&mut arguments)?;
    let count = range.end - range.start;
    if count > RANGE_MAX {
        context.find_collection::<Array>(key)?;
        return Err(format!("ERR range exceeds maximum of {RANGE_MAX} items").into());
    }
    read_range(
        context,
        key,
        |_| count,
        |array, reply| {
            reply.array(count as usize);
            reply_with_gaps(reply, array, range, is_reversed);
        },
    )
}

/// Writes an element or a null for each index.
fn reply_with_gaps(reply: &mut Reply<'_>, array: Option<&Array>, range: Range<u64>, is_reversed: bool) {
    let mut written = 0;
    if let Some(array) = array {
        array.walk(range.clone(), is_reversed, |index, cell| {
            let place = if is_reversed { range.end - 1 - index } else { index - range.start };
            (written..place).for_each(|_| reply.null());
            reply_cell(reply, cell);
            written = place + 1;
            ControlFlow::Continue(())
        });
    }
    (written..range.end - range.start).for_each(|_| reply.null());
}

pub(crate) fn arlastitems(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let count = arguments.take_i64().map_err(|_| "ERR invalid COUNT")?;
    if count <= 0 {
        return reply_empty(context);
    }
    if arguments.remaining() > 1 {
        return Err(errors::wrong_arity("arlastitems"));
    }
    let is_reversed = arguments.take_keyword("REV");
    arguments.finish()?;
    read_range(
        context,
        key,
        |_| count.unsigned_abs(),
        |array, reply| {
            let Some(array) = array else { return reply.array(0) };
            // The items end at the cursor. Those that do not fit before it are the last ones of the array, as
            // in a ring.
            let count = count.unsigned_abs().min(array.len() as u64);
            let cursor = array.cursor();
            let end = array.end();
            let newer = cursor.saturating_sub(count)..cursor;
            let older = end - count.saturating_sub(cursor)..end;
            reply.array(count as usize);
            for range in if is_reversed { [newer, older] } else { [older, newer] } {
                reply_with_gaps(reply, Some(array), range, is_reversed);
            }
        },
    )
}

pub(crate) fn arscan(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let (range, is_reversed) = take_range(&mut arguments)?;
    let limit = match arguments.remaining() {
        0 => usize::MAX,
        2 if arguments.take_keyword("LIMIT") => take_limit(&mut arguments)?,
        2 => return Err(errors::SYNTAX),
        _ => return Err(errors::wrong_arity("arscan")),
    };
    let indexes = (range.end - range.start).min(limit as u64);
    read_range(
        context,
        key,
        |_| indexes,
        |array, reply| {
            let Some(array) = array else { return reply.array(0) };
            let length = reply.deferred();
            let mut count = 0;
            array.walk(range, is_reversed, |index, cell| {
                reply_pair(reply, index, cell);
                count += 1;
                if count < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            reply.finish_array(length, count);
        },
    )
}

pub(crate) fn arlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |array, reply| reply_index(reply, array.map_or(0, Array::end)))
}

pub(crate) fn arcount(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |array, reply| reply.integer(array.map_or(0, Array::len) as i64))
}

pub(crate) fn arnext(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context
        .read(arguments.take()?, |array, reply| reply.or_null(array.map_or(Some(0), next_index), reply_index))
}

fn next_index(array: &Array) -> Option<u64> {
    Some(array.cursor()).filter(|cursor| *cursor < INDEX_END)
}

pub(crate) fn arinfo(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let is_full = arguments.take_keyword("FULL");
    arguments.finish()?;
    try_read(context, key, |array, reply| {
        let array = array.ok_or::<ErrorReply>(errors::NO_SUCH_KEY)?;
        reply.map(if is_full { 12 } else { 7 });
        reply.field("count").integer(array.len() as i64);
        reply_index(reply.field("len"), array.end());
        reply_index(reply.field("next-insert-index"), next_index(array).unwrap_or(0));
        reply.field("slices").integer(array.slice_count() as i64);
        reply.field("directory-size").integer(1 + array.tree_len() as i64);
        reply.field("super-dir-entries").integer(0);
        reply.field("slice-size").integer(SLICE_LEN as i64);
        if is_full {
            let shape = array.shape();
            let sparse_slices = array.slice_count() - shape.dense_slices;
            let ratio = |part: usize, whole: usize| part as f64 / whole.max(1) as f64;
            reply.field("dense-slices").integer(shape.dense_slices as i64);
            reply.field("sparse-slices").integer(sparse_slices as i64);
            reply.field("avg-dense-size").double(ratio(shape.dense_cells, shape.dense_slices));
            reply.field("avg-dense-fill").double(ratio(shape.dense_elements, shape.dense_cells));
            reply.field("avg-sparse-size").double(ratio(array.len() - shape.dense_elements, sparse_slices));
        }
        Ok(())
    })
}
