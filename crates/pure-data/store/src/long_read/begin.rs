//! The functions with which handlers begin long reads.

use super::aside::{Aside, Moment};
use super::{LongRead, Slice, Task, Work};
use crate::context::KeyContext;
use crate::database::Found;
use crate::entry::Value;
use crate::types::Collection;

/// The work of computing with one element or listing one key, as a number of written bytes.
const ELEMENT_BYTES: usize = 16;
/// A client with this many unfinished replies begins no further listing, because each one slows down writes
/// and flushes.
const LISTINGS_MAX: usize = 8;
/// Behind an unfinished reply, the first slice is only this fraction (1/32).
/// So a client that does not read holds little.
const BEHIND_SHARE: usize = 32;
/// The first change behind a view clones the list of parts. A first slice of this many allocations per byte
/// takes longer, so reads of a small share of a huge value cost no such clone.
const ALLOCATIONS_PER_BYTE: usize = 16;

/// A reply that is written at once checks its limits after this many bytes.
const UNSLICED_STEP_BYTES: usize = 1024 * 1024;

/// Writes the rest of a reply in slices. `step` writes at least one element, and returns true at the end.
#[inline]
pub fn read_value_in_steps(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    mut step: impl FnMut(Value<'_>, &mut Slice<'_, '_>) -> bool + Send + 'static,
) {
    let entry = context.keyspace.database(context.database_index).entry(found);
    let access = context.access;
    let reply = &mut *context.reply;
    let first_bytes = match (access.slice_bytes, access.reply_max_bytes) {
        (0, 0) => UNSLICED_STEP_BYTES,
        (0, max_bytes) => max_bytes.min(UNSLICED_STEP_BYTES),
        (slice_bytes, _) if reply.output().has_gap() => slice_bytes.div_ceil(BEHIND_SHARE),
        (slice_bytes, _) => slice_bytes,
    };
    let mut steps_left = None;
    while !step(entry.value(), &mut Slice::new(reply, first_bytes)) && !access.gives_up(reply) {
        let further_steps = || entry.free_effort() / ALLOCATIONS_PER_BYTE / access.slice_bytes;
        if access.slice_bytes > 0 {
            steps_left = steps_left.unwrap_or_else(further_steps).checked_sub(1);
            if steps_left.is_none() {
                let view = context.keyspace.freeze(context.database_index, found);
                return context
                    .effects
                    .leave(LongRead { views: vec![view], work: Work::Steps(Box::new(step)) });
            }
        }
    }
}

/// Like [`read_value_in_steps`], for a collection. The caller has checked the type.
#[inline]
pub(crate) fn read_in_steps<T: Collection>(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    mut step: impl FnMut(&T, &mut Slice<'_, '_>) -> bool + Send + 'static,
) {
    read_value_in_steps(context, found, move |value, slice| {
        step(T::of(value).expect("callers have looked at the type"), slice)
    });
}

/// Leaves the rest of the reply to a task. [`crate::Access::slice_bytes`] must be above 0.
pub fn leave_to(context: &mut KeyContext<'_, '_>, task: Box<dyn Task>) {
    context.effects.leave(LongRead { views: Vec::new(), work: Work::Task(task) });
}

/// The number of elements from which a command takes longer than a slice.
#[inline]
pub fn many_elements(context: &KeyContext<'_, '_>) -> usize {
    match context.access.slice_bytes {
        0 => usize::MAX,
        slice_bytes => slice_bytes.div_ceil(ELEMENT_BYTES),
    }
}

/// Leaves the reply of KEYS to a listing, if it must visit many `keys`. Returns whether it does.
pub(crate) fn lists_in_steps(
    context: &mut KeyContext<'_, '_>,
    keys: usize,
    pattern: &[u8],
    only_slot: Option<u16>,
) -> bool {
    if keys < many_elements(context) || context.reply.output().gap_count() >= LISTINGS_MAX {
        return false;
    }
    let expired_at_ms = (!context.access.sees_expired()).then(|| context.now.unix_ms());
    let listing = context.keyspace.begin_listing(context.database_index, pattern, only_slot, expired_at_ms);
    context.effects.leave(LongRead { views: Vec::new(), work: Work::Listing(listing) });
    true
}

/// Leaves the whole command to another thread, if it must visit many elements. Returns whether it does.
/// The command has looked up all its `keys`, and has written no reply.
///
/// The thread works on copies. So a command that changes its keys also continues here, and leaves only its
/// reply to the thread. Both runs must have the same result.
#[inline]
pub fn sets_aside<'q>(
    context: &mut KeyContext<'_, '_>,
    elements: usize,
    keys: impl IntoIterator<Item = &'q [u8]>,
) -> bool {
    let is_long = context.access.slice_bytes > 0 && elements >= many_elements(context);
    if is_long {
        set_aside(context, &mut keys.into_iter());
    }
    is_long
}

#[inline(never)]
fn set_aside(context: &mut KeyContext<'_, '_>, keys: &mut dyn Iterator<Item = &[u8]>) {
    let mut views = Vec::new();
    let mut entries = Vec::new();
    for key in keys {
        let is_live = |found: &Found| !context.is_expired(context.database().entry(*found).expiry_ms());
        let Some(found) = context.database().find(key).filter(is_live) else { continue };
        views.push(context.keyspace.freeze(context.database_index, found));
        entries.push(context.keyspace.frozen_twin(context.database_index, found));
    }
    let moment = Moment {
        entries,
        now: context.now,
        hasher: context.keyspace.hasher(),
        access: context.access,
        options: *context.options,
        seed: context.rng.next_u64(),
    };
    context.effects.leave(LongRead { views, work: Work::Aside(Box::new(Aside::new(moment))) });
}
