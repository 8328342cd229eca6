//! XDEL, and XDELEX and XACKDEL of Redis 8.2, which also deal with the references of consumer groups.

use super::ids;
use crate::commands::edit_existing;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::types::stream::{Deletion, References, Stream};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};

const COUNT: ErrorReply = ErrorReply::new("ERR Number of IDs must be a positive integer");
const OTHER_COUNT: ErrorReply =
    ErrorReply::new("ERR The `numids` parameter must match the number of arguments");

/// The entry does not exist, or is not pending in the group of XACKDEL.
const NO_ENTRY: i64 = -1;
const DELETED: i64 = 1;
/// The entry stays, because a group refers to it.
const REFERENCED: i64 = 2;

pub(crate) fn xdel(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    edit_existing(context, arguments.take()?, |stream: &mut Stream, Editor { reply, .. }| {
        let ids = arguments.rest().map(ids::strict).collect::<Result<Vec<_>, _>>()?;
        let deleted = stream.log_mut().delete(&ids);
        reply.integer(deleted as i64);
        Ok(Change::new(EventClass::Stream, "xdel").times(deleted as usize))
    })
}

/// Reads an option about references.
pub(super) fn references(word: &[u8]) -> Option<References> {
    const OPTIONS: [(&str, References); 3] =
        [("KEEPREF", References::Keep), ("DELREF", References::Delete), ("ACKED", References::Respect)];
    let found = OPTIONS.iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
    found.map(|(_, references)| *references)
}

/// Reads `[KEEPREF | DELREF | ACKED] IDS number id …`.
/// The ids are not parsed yet, because Redis parses them only if the stream exists.
fn take_selection<'q>(mut arguments: Arguments<'q>) -> Result<(References, Vec<&'q [u8]>), ErrorReply> {
    let mut wanted = None;
    let mut ids = None;
    while let Some(word) = arguments.take_optional() {
        if word.eq_ignore_ascii_case(b"IDS") && !arguments.is_empty() {
            let count = arguments.take_optional().and_then(number::parse_i64).filter(|count| *count > 0);
            let count = usize::try_from(count.ok_or(COUNT)?).unwrap_or(usize::MAX);
            ids = Some(arguments.take_many(count).map_err(|_| OTHER_COUNT)?);
        } else {
            if wanted.is_some() {
                return Err(errors::SYNTAX);
            }
            wanted = Some(references(word).ok_or(errors::SYNTAX)?);
        }
    }
    Ok((wanted.unwrap_or_default(), ids.ok_or(errors::SYNTAX)?))
}

pub(crate) fn xdelex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    delete_each(context, key, None, arguments)
}

pub(crate) fn xackdel(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let group = arguments.take()?;
    delete_each(context, key, Some(group), arguments)
}

/// Deletes entries and replies with an outcome for each.
/// With a group, only its pending entries are deleted, and they are acknowledged first.
fn delete_each(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    group: Option<&[u8]>,
    arguments: Arguments<'_>,
) -> Outcome {
    let found = context.find_collection_for_write::<Stream>(key)?;
    let (references, ids) = take_selection(arguments)?;
    let has_group = |found: &Found| {
        let stream = context.keyspace.collection::<Stream>(context.database_index, *found);
        group.is_none_or(|name| stream.group(name).is_some())
    };
    let Some(found) = found.filter(has_group) else {
        context.reply.array(ids.len());
        ids.iter().for_each(|_| context.reply.integer(NO_ENTRY));
        return Ok(());
    };
    let ids = ids.into_iter().map(ids::strict).collect::<Result<Vec<_>, _>>()?;
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        let mut deleted = 0;
        let mut released = 0;
        reply.array(ids.len());
        for id in ids {
            if let Some(name) = group {
                if !stream.group_mut(name).is_some_and(|group| group.release(id)) {
                    reply.integer(NO_ENTRY);
                    continue;
                }
                released += 1;
            }
            let deletion = stream.delete(id, references);
            deleted += usize::from(deletion == Deletion::Deleted);
            released += usize::from(deletion == Deletion::Missing { was_pending: true });
            reply.integer(match deletion {
                Deletion::Referenced => REFERENCED,
                Deletion::Missing { .. } if group.is_none() => NO_ENTRY,
                Deletion::Missing { .. } | Deletion::Deleted => DELETED,
            });
        }
        Ok(Change::new(EventClass::Stream, "xdel").times(deleted).counted_as(deleted + released))
    })
}
