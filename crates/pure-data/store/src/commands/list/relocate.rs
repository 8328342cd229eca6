//! Commands that move an element from one list to another.

use super::{shrink, take_end};
use crate::commands::reply_null;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::entry::Text;
use crate::types::list::{End, NewElement};
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, Outcome, SharedBytes};

pub(crate) fn lmove(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let source = arguments.take()?;
    let destination = arguments.take()?;
    let from = take_end(&mut arguments)?;
    let to = take_end(&mut arguments)?;
    move_or_null(context, source, destination, from, to)
}

pub(crate) fn rpoplpush(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let source = arguments.take()?;
    let destination = arguments.take()?;
    move_or_null(context, source, destination, End::Tail, End::Head)
}

fn move_or_null(
    context: &mut KeyContext<'_, '_>,
    source: &[u8],
    destination: &[u8],
    from: End,
    to: End,
) -> Outcome {
    let Some(found) = context.find_collection_for_write::<List>(source)? else { return reply_null(context) };
    move_element(context, found, source, destination, from, to)
}

/// Moves an element and replies with it. Source and destination may be the same list.
pub(super) fn move_element(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    source: &[u8],
    destination: &[u8],
    from: End,
    to: End,
) -> Outcome {
    // The destination is checked before anything changes, because it may have another type.
    let target = context.find_collection_for_write::<List>(destination)?;
    // If the destination has expired, its deletion may have moved the source.
    let found = context.find(source).unwrap_or(found);
    let (bytes, shared) = copy_end(&context.keyspace.collection::<List>(context.database_index, found), from);
    let element = match &shared {
        Some(shared) => NewElement { bytes: shared, shared: Some(shared) },
        None => NewElement::new(&bytes),
    };
    let is_rotation = source == destination;
    let target = target.unwrap_or_else(|| context.create(destination, List::default()));
    context.edit(target, destination, |list: &mut List, Editor { reply, settings, .. }| {
        if is_rotation {
            list.pop(from, |_| ());
        }
        list.make_room(1, element.bytes.len(), settings.limits);
        list.push(to, element, settings.limits);
        match &shared {
            Some(shared) => reply.bulk_shared(shared),
            None => reply.bulk(&bytes),
        }
        Ok(Change::new(EventClass::List, to.push_event()).counted_as(0))
    })?;
    // If the destination is new, its insertion may have moved the source.
    let found = context.find(source).unwrap_or(found);
    context.edit(found, source, |list: &mut List, Editor { settings, .. }| {
        if !is_rotation {
            list.pop(from, |_| ());
        }
        shrink(list, settings.limits);
        Ok(Change::new(EventClass::List, from.pop_event()))
    })
}

/// The bytes of the element at an end, or the shared block of a long element.
fn copy_end(list: &List, end: End) -> (Vec<u8>, Option<SharedBytes>) {
    let taken = list.get(if end == End::Head { 0 } else { list.len() - 1 }, |text| match text {
        Text::Shared(bytes) => (Vec::new(), Some(bytes.clone())),
        text => (text.to_vec(), None),
    });
    taken.unwrap_or_default()
}
