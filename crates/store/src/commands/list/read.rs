//! Commands that only read a list.

use super::index_of;
use crate::commands::random::OUT_OF_RANGE;
use crate::commands::{index_range, reply_null};
use crate::context::KeyContext;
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
    let (start, stop) = (arguments.take_i64()?, arguments.take_i64()?);
    context.read(key, |list: Option<&List>, reply| {
        let Some(list) = list else { return reply.array(0) };
        let range = index_range(start, stop, list.len());
        reply.array(range.len());
        list.visit_range(range.start, range.len(), End::Tail, |text| text.write_to(reply));
    })
}

/// The options of LPOS.
struct Search {
    /// The number of the first match in the reply, starting at 1.
    rank: usize,
    /// The end at which counting begins, for matches and for elements.
    from: End,
    /// The maximum number of matches, or 0 for all. With `None`, the reply is a single match and not an array.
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
    fn run(&self, list: &List, needle: Needle<'_>, mut use_index: impl FnMut(i64)) {
        let length = list.len();
        let first = if self.from == End::Head { 0 } else { length.saturating_sub(1) };
        let wanted = match self.count {
            None => 1,
            Some(0) => usize::MAX,
            Some(count) => count,
        };
        let (mut compared, mut matches, mut used) = (0, 0, 0);
        let _ = list.walk(first, self.from.other(), |text| {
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
    }
}

pub(crate) fn lpos(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, element) = (arguments.take()?, arguments.take()?);
    let search = Search::take(&mut arguments)?;
    context.read(key, |list: Option<&List>, reply| {
        let mut indexes = Vec::new();
        if let Some(list) = list {
            search.run(list, Needle::new(element), |index| indexes.push(index));
        }
        if search.count.is_none() {
            return reply.or_null(indexes.pop(), Reply::integer);
        }
        reply.array(indexes.len());
        indexes.into_iter().for_each(|index| reply.integer(index));
    })
}
