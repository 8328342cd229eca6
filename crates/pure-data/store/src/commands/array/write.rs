//! Commands that change elements or the cursor.

use super::{between, parse_cursor, parse_index, parse_indexes, reply_index};
use crate::commands::edit_existing;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::removal::Removal;
use crate::types::array::Cell;
use crate::types::{Array, Collection};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use std::ops::Range;

const fn change(event: &'static str, count: usize) -> Change {
    Change::new(EventClass::Array, event).times(count)
}

pub(crate) fn arset(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let first = parse_index(arguments.take()?)?;
    let end =
        first.checked_add(arguments.remaining() as u64).ok_or(ErrorReply::new("ERR array index overflow"))?;
    set(context, key, (first..end).zip(arguments.rest()), change("arset", arguments.remaining()))
}

pub(crate) fn armset(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if !arguments.remaining().is_multiple_of(2) {
        return Err(errors::wrong_arity("armset"));
    }
    let elements = parse_indexes(arguments.rest().step_by(2))?.zip(arguments.rest().skip(1).step_by(2));
    set(context, key, elements, change("armset", arguments.remaining() / 2))
}

fn set<'q>(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    elements: impl Iterator<Item = (u64, &'q [u8])>,
    change: Change,
) -> Outcome {
    let found = context.find_or_insert::<Array>(key)?;
    context.edit(found, key, |array: &mut Array, Editor { reply, .. }| {
        reply.integer(elements.map(|(index, text)| i64::from(array.set(index, Cell::new(text)))).sum());
        Ok(change)
    })
}

pub(crate) fn ardel(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    remove(context, key, parse_indexes(arguments.rest())?.map(|index| index..index + 1), "ardel")
}

pub(crate) fn ardelrange(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if !arguments.remaining().is_multiple_of(2) {
        return Err(errors::wrong_arity("ardelrange"));
    }
    let mut ends = parse_indexes(arguments.rest())?;
    remove(context, key, std::iter::from_fn(|| Some(between(ends.next()?, ends.next()?).0)), "ardelrange")
}

fn remove(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    ranges: impl Iterator<Item = Range<u64>>,
    event: &'static str,
) -> Outcome {
    let mut removal = Removal::default();
    edit_existing(context, key, |array: &mut Array, Editor { reply, .. }| {
        let removed = ranges.map(|range| array.remove(range, &mut removal)).sum();
        reply.integer(removed as i64);
        Ok(change(event, removed))
    })?;
    context.discard_removed(removal.finish());
    Ok(())
}

pub(crate) fn arseek(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let cursor = parse_cursor(arguments.take()?)?;
    edit_existing(context, key, |array: &mut Array, Editor { reply, .. }| {
        array.set_cursor(cursor);
        reply.integer(1);
        Ok(change("arseek", 1))
    })
}

pub(crate) fn arinsert(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let count = arguments.remaining();
    let found = context.find_or_insert::<Array>(key)?;
    context.edit(found, key, |array: &mut Array, Editor { reply, .. }| {
        let end =
            array.cursor().checked_add(count as u64).ok_or(ErrorReply::new("ERR insert index overflow"))?;
        for (index, text) in (array.cursor()..end).zip(arguments.rest()) {
            array.set(index, Cell::new(text));
        }
        array.set_cursor(end);
        reply_index(reply, end - 1);
        Ok(change("arinsert", count))
    })
}

pub(crate) fn arring(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let size = arguments.take_i64().map_err(|_| "ERR invalid size")?;
    let size = u64::try_from(size).ok().filter(|size| *size > 0).ok_or("ERR size must be positive")?;
    let found = context.find_or_insert::<Array>(key)?;
    let mut removal = Removal::default();
    context.edit(found, key, |array: &mut Array, Editor { reply, .. }| {
        // An array does not store the size of its ring.
        // Its end and its cursor show that the size has changed.
        let end = array.end();
        if size < end || size > end && (1..end).contains(&array.cursor()) {
            const SAMPLES: usize = 8;
            let old = std::mem::replace(array, unwound(array, size));
            removal.add(old, |old| (old.free_effort(), old.size_bytes(SAMPLES)));
        }
        for text in arguments.rest() {
            let index = array.cursor() % size;
            array.set(index, Cell::new(text));
            array.set_cursor(index + 1);
        }
        reply_index(reply, array.cursor() - 1);
        Ok(change("arring", arguments.remaining()))
    })?;
    context.discard_removed(removal.finish());
    Ok(())
}

/// The newest elements of a ring, from index 0 on. They are at most `size`, and they end at the first gap.
#[cold]
fn unwound(ring: &Array, size: u64) -> Array {
    let end = ring.end();
    let newest = ring.cursor().checked_sub(1).map_or(end - 1, |last| last % end);
    let indexes = (0..=newest).rev().chain((newest + 1..end).rev());
    let kept: Vec<&Cell> = indexes.take(size as usize).map_while(|index| ring.get(index)).collect();
    let mut array = Array::default();
    array.set_cursor(kept.len() as u64);
    for (index, cell) in (0..).zip(kept.into_iter().rev()) {
        array.set(index, cell.clone());
    }
    array
}
