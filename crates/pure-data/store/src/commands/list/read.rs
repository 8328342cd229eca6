//! Commands that only read a list.

use super::index_of;
use crate::commands::random::OUT_OF_RANGE;
use crate::commands::{index_range, reply_empty, reply_null};
use crate::context::KeyContext;
use crate::long_read::{many_elements, read_in_steps, sets_aside};
use crate::types::list::{End, Needle};
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};
use std::ops::ControlFlow;

pub(crate) fn llen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |list, reply| reply.integer(list.map_or(0, List::len) as i64))
}

pub(crate) fn lindex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let Some(found) = context.find_collection::<List>(key)? else { return reply_null(context) };
    let index = arguments.take_i64()?;
    let list = context.keyspace.collection::<List>(context.database_index, found);
    let index = index_of(index, list.len());
    if index.and_then(|index| list.get(index, |text| text.write_to(context.reply))).is_none() {
        context.reply.null();
    }
    Ok(())
}

pub(crate) fn lrange(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let start = arguments.take_i64()?;
    let stop = arguments.take_i64()?;
    let Some(found) = context.find_collection::<List>(key)? else { return reply_empty(context) };
    let length = context.keyspace.collection::<List>(context.database_index, found).len();
    let mut range = index_range(start, stop, length);
    context.reply.array(range.len());
    if !range.is_empty() {
        read_in_steps(context, found, move |list: &List, slice| {
            let _ = list.walk(range.start, End::Tail, |text| {
                text.write_to(slice.reply);
                range.start += 1;
                if !range.is_empty() && slice.has_room() {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            });
            range.is_empty()
        });
    }
    Ok(())
}

/// This many comparisons take as long as the computation with one element.
const COMPARISONS_PER_ELEMENT: usize = 8;

/// The options of LPOS.
struct Search {
    /// The number of the first match in the reply, starting at 1.
    rank: usize,
    /// The end at which counting begins, for matches and for elements.
    from: End,
    /// The maximum number of matches, or 0 for all.
    /// With `None`, the reply is a single match and not an array.
    count: Option<usize>,
    /// The maximum number of compared elements, or 0 for all.
    max_length: usize,
}

impl Search {
    fn take(arguments: &mut Arguments<'_>) -> Result<Self, ErrorReply> {
        const RANK_IS_ZERO: ErrorReply = ErrorReply::new(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
             or use negative to start from the end of the list",
        );
        let mut search = Self { rank: 1, from: End::Head, count: None, max_length: 0 };
        while !arguments.is_empty() {
            if arguments.take_option("RANK") {
                let rank = arguments.take_i64()?;
                search.from = if rank < 0 { End::Tail } else { End::Head };
                search.rank = match rank {
                    0 => return Err(RANK_IS_ZERO),
                    i64::MIN => return Err(OUT_OF_RANGE),
                    rank => rank.unsigned_abs() as usize,
                };
            } else if arguments.take_option("COUNT") {
                search.count = Some(arguments.take_count(0, "ERR COUNT can't be negative".into())?);
            } else if arguments.take_option("MAXLEN") {
                search.max_length = arguments.take_count(0, "ERR MAXLEN can't be negative".into())?;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(search)
    }

    /// Calls `use_index` with the index of each requested match.
    /// Returns false if that needs more than `compared_max` comparisons.
    fn run(
        &self,
        list: &List,
        needle: Needle<'_>,
        compared_max: usize,
        mut use_index: impl FnMut(i64),
    ) -> bool {
        let length = list.len();
        let first = if self.from == End::Head { 0 } else { length.saturating_sub(1) };
        let wanted = match self.count {
            None => 1,
            Some(0) => usize::MAX,
            Some(count) => count,
        };
        let mut compared = 0;
        let mut matches = 0;
        let mut used = 0;
        let mut is_complete = true;
        let _ = list.walk(first, self.from.other(), |text| {
            if compared == compared_max {
                is_complete = false;
                return ControlFlow::Break(());
            }
            if needle.is(text) {
                matches += 1;
                if matches >= self.rank {
                    used += 1;
                    let index = if self.from == End::Head { compared } else { length - compared - 1 };
                    use_index(index as i64);
                }
            }
            compared += 1;
            let is_done = used == wanted || compared == self.max_length;
            if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        is_complete
    }
}

pub(crate) fn lpos(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let element = arguments.take()?;
    let search = Search::take(&mut arguments)?;
    let mut indexes = Vec::new();
    if let Some(found) = context.find_collection::<List>(key)? {
        // Most searches end early, and need no other thread.
        let near = many_elements(context).saturating_mul(COMPARISONS_PER_ELEMENT);
        let list = context.keyspace.collection::<List>(context.database_index, found);
        let is_complete = search.run(&list, Needle::new(element), near, |index| indexes.push(index));
        if !is_complete && sets_aside(context, near, [key]) {
            return Ok(());
        }
    }
    if search.count.is_none() {
        context.reply.or_null(indexes.pop(), Reply::integer);
    } else {
        context.reply.array(indexes.len());
        indexes.into_iter().for_each(|index| context.reply.integer(index));
    }
    Ok(())
}
