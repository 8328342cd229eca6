//! Commands for the entries of a stream: XRANGE, XREVRANGE, XLEN and XSETID.

use super::{ids, reply_entries};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::types::stream::{Stream, StreamId};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

const NEGATIVE_ENTRIES_ADDED: ErrorReply = ErrorReply::new("ERR entries_added must be positive");
const BELOW_GIVEN_DELETED: ErrorReply =
    ErrorReply::new("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
const BELOW_DELETED: ErrorReply =
    ErrorReply::new("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id");
const BELOW_LAST: ErrorReply =
    ErrorReply::new("ERR The ID specified in XSETID is smaller than the target stream top item");
const FEWER_THAN_LENGTH: ErrorReply =
    ErrorReply::new("ERR The entries_added specified in XSETID is smaller than the target stream length");

pub(crate) fn xrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    range(context, arguments, false)
}

pub(crate) fn xrevrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    range(context, arguments, true)
}

fn range(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, backwards: bool) -> Outcome {
    let key = arguments.take()?;
    let (first, second) = (arguments.take()?, arguments.take()?);
    let (start, end) = if backwards { (second, first) } else { (first, second) };
    let (start, end) = (ids::interval_start(start)?, ids::interval_end(end)?);
    let mut count = None;
    while arguments.take_option("COUNT") {
        count = Some(arguments.take_i64()?.max(0) as u64);
    }
    arguments.finish()?;
    context.read(key, |stream: Option<&Stream>, reply| {
        let Some(stream) = stream else { return reply.array(0) };
        let entries = stream.log().entries(start, end);
        match count {
            Some(0) => reply.null_array(),
            _ if backwards => reply_entries(reply, entries.backwards(), count.unwrap_or(0)),
            _ => reply_entries(reply, entries, count.unwrap_or(0)),
        }
    })
}

pub(crate) fn xlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |stream: Option<&Stream>, reply| {
        reply.integer(stream.map_or(0, |stream| stream.log().len()) as i64);
    })
}

pub(crate) fn xsetid(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let id = ids::strict(arguments.take()?)?;
    let (mut entries_added, mut max_deleted_id) = (None, None);
    while !arguments.is_empty() {
        if arguments.take_option("ENTRIESADDED") {
            let added = u64::try_from(arguments.take_i64()?).map_err(|_| NEGATIVE_ENTRIES_ADDED)?;
            entries_added = Some(added);
        } else if arguments.take_option("MAXDELETEDID") {
            let deleted = ids::strict(arguments.take()?)?;
            if id < deleted {
                return Err(BELOW_GIVEN_DELETED);
            }
            max_deleted_id = Some(deleted);
        } else {
            return Err(errors::SYNTAX);
        }
    }
    let found = context.find_collection_for_write::<Stream>(key)?.ok_or(errors::NO_SUCH_KEY)?;
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        let log = stream.log_mut();
        if id < log.history().max_deleted_id {
            return Err(BELOW_DELETED);
        }
        if log.last_entry_id().is_some_and(|last| id < last) {
            return Err(BELOW_LAST);
        }
        if entries_added.is_some_and(|added| log.len() > added) {
            return Err(FEWER_THAN_LENGTH);
        }
        // A maximum deleted id of 0-0 keeps the current value.
        log.set_ids(id, entries_added, max_deleted_id.filter(|id| *id != StreamId::MIN));
        stream.limit_entries_read();
        reply.ok();
        Ok(Change::new(EventClass::Stream, "xsetid").unobserved())
    })
}
