//! Commands that move an element from one list to another.

use super::{popped, shrink, take_end};
use crate::context::{EventClass, KeyContext};
use crate::database::Found;
use crate::entry::{NewValue, Text};
use crate::types::List;
use crate::types::list::{End, NewElement};
use shoal_protocol::{Arguments, Outcome, SharedBytes};

pub(crate) fn lmove(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (source, destination) = (arguments.take()?, arguments.take()?);
    let (from, to) = (take_end(&mut arguments)?, take_end(&mut arguments)?);
    move_or_null(context, source, destination, from, to)
}

pub(crate) fn rpoplpush(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (source, destination) = (arguments.take()?, arguments.take()?);
    move_or_null(context, source, destination, End::Tail, End::Head)
}

fn move_or_null(
    context: &mut KeyContext<'_, '_>,
    source: &[u8],
    destination: &[u8],
    from: End,
    to: End,
) -> Outcome {
    match context.find_collection_for_write::<List>(source)? {
        Some(found) => move_element(context, found, source, destination, from, to),
        None => {
            context.reply.null();
            Ok(())
        }
    }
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
    let index = context.database_index;
    // If the destination has expired, its deletion may have moved the source.
    let found = context.find(source).unwrap_or(found);
    let (bytes, shared) = take_out(&mut context.keyspace.collection_mut::<List>(index, found), from);
    let element = match &shared {
        Some(shared) => NewElement { bytes: shared, shared: Some(shared) },
        None => NewElement::new(&bytes),
    };
    let target = target.unwrap_or_else(|| context.insert(destination, NewValue::from(List::default()), None));
    let limits = &context.options.limits;
    let mut list = context.keyspace.collection_mut::<List>(index, target);
    list.make_room(1, element.bytes.len(), limits);
    list.push(to, element, limits);
    drop(list);
    context.touched_in(index, destination);
    context.event(EventClass::List, to.push_event(), destination);
    match &shared {
        Some(shared) => context.reply.bulk_shared(shared),
        None => context.reply.bulk(&bytes),
    }
    // If the destination is new, its insertion may have moved the source.
    if let Some(found) = context.find(source) {
        let mut list = context.keyspace.collection_mut::<List>(index, found);
        let is_empty = shrink(&mut list, &context.options.limits);
        drop(list);
        popped(context, (found, is_empty), source, from, 1);
    }
    Ok(())
}

/// Removes the element at an end and returns its bytes, or the shared block of a long element.
fn take_out(list: &mut List, end: End) -> (Vec<u8>, Option<SharedBytes>) {
    let taken = list.pop(end, |text| match text {
        Text::Shared(bytes) => (Vec::new(), Some(bytes.clone())),
        text => (text.to_vec(), None),
    });
    taken.unwrap_or_default()
}
