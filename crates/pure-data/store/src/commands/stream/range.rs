//! Commands for the entries of a stream: XRANGE, XREVRANGE, XLEN and XSETID.

use super::{at_most, ids, reply_entry};
use crate::commands::reply_empty;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::long_read::{Slice, read_in_steps};
use crate::types::stream::{Stream, StreamEntry, StreamId};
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
    let first = arguments.take()?;
    let second = arguments.take()?;
    let (start, end) = if backwards { (second, first) } else { (first, second) };
    let start = ids::interval_start(start)?;
    let end = ids::interval_end(end)?;
    let mut count = None;
    while arguments.take_option("COUNT") {
        count = Some(arguments.take_i64()?.max(0) as u64);
    }
    arguments.finish()?;
    let Some(found) = context.find_collection::<Stream>(key)? else { return reply_empty(context) };
    if count == Some(0) {
        context.reply.null_array();
        return Ok(());
    }
    let whole = Cursor { start, end, left: at_most(count.unwrap_or(0)), backwards };
    let mut phase = Phase::Trying;
    read_in_steps(context, found, move |stream: &Stream, slice| phase.step(whole, stream, slice));
    Ok(())
}

/// The entries that are left of a range.
#[derive(Clone, Copy)]
struct Cursor {
    start: StreamId,
    end: StreamId,
    left: usize,
    backwards: bool,
}

impl Cursor {
    /// Visits entries until `visit` returns false. Returns true at the end.
    #[inline]
    fn visit(&mut self, stream: &Stream, mut visit: impl FnMut(&StreamEntry<'_>) -> bool) -> bool {
        let entries = stream.log().entries(self.start, self.end);
        let backwards = self.backwards;
        let stops = |entry: StreamEntry<'_>| {
            self.left -= 1;
            (!visit(&entry) || self.left == 0).then_some(entry.id)
        };
        let last = if backwards { entries.backwards().find_map(stops) } else { { entries }.find_map(stops) };
        let Some(next) = last.and_then(if backwards { StreamId::previous } else { StreamId::next }) else {
            return true;
        };
        *(if backwards { &mut self.end } else { &mut self.start }) = next;
        self.left == 0 || self.start > self.end
    }
}

/// A reply begins with its number of entries. So a range that does not fit into the first slice is counted
/// first.
enum Phase {
    Trying,
    Counting(Cursor),
    Writing(Cursor),
}

impl Phase {
    #[inline]
    fn step(&mut self, whole: Cursor, stream: &Stream, slice: &mut Slice<'_, '_>) -> bool {
        /// The work of counting an entry, as a number of written bytes.
        const COUNTED_BYTES: usize = 16;
        let write = |slice: &mut Slice<'_, '_>, entry: &StreamEntry<'_>| {
            reply_entry(slice.reply, entry);
            slice.has_room()
        };
        match self {
            Self::Trying => {
                let mark = slice.reply.output().mark();
                let length = slice.reply.deferred();
                let mut cursor = whole;
                if cursor.visit(stream, |entry| write(slice, entry)) {
                    slice.reply.finish_array(length, whole.left - cursor.left);
                    return true;
                }
                slice.reply.output().truncate(mark);
                *self = Self::Counting(cursor);
            }
            Self::Counting(cursor) => {
                let has_ended = cursor.visit(stream, |_| {
                    slice.spend(COUNTED_BYTES);
                    slice.has_room()
                });
                if has_ended {
                    slice.reply.array(whole.left - cursor.left);
                    *self = Self::Writing(whole);
                }
            }
            Self::Writing(cursor) => return cursor.visit(stream, |entry| write(slice, entry)),
        }
        false
    }
}

pub(crate) fn xlen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |stream: Option<&Stream>, reply| {
        reply.integer(stream.map_or(0, |stream| stream.log().len()) as i64);
    })
}

pub(crate) fn xsetid(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let id = ids::strict(arguments.take()?)?;
    let mut entries_added = None;
    let mut max_deleted_id = None;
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
