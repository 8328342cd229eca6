//! Commands that only read a list.

use super::{index_of, range_of, take_count};
use crate::context::KeyContext;
use crate::types::list::{End, Needle};
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use std::ops::ControlFlow;

pub(crate) fn llen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let length = match context.find_collection::<List>(arguments.take()?)? {
        Some(found) => context.keyspace.collection::<List>(context.database_index, found).len(),
        None => 0,
    };
    context.reply.integer(length as i64);
    Ok(())
}

pub(crate) fn lindex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let Some(found) = context.find_collection::<List>(key)? else {
        context.reply.null();
        return Ok(());
    };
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
    let Some(found) = context.find_collection::<List>(key)? else {
        context.reply.array(0);
        return Ok(());
    };
    let list = context.keyspace.collection::<List>(context.database_index, found);
    let (first, count) = range_of(start, stop, list.len()).unwrap_or((0, 0));
    context.reply.array(count);
    list.visit_range(first, count, End::Tail, |text| text.write_to(context.reply));
    Ok(())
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
        const RANK_OUT_OF_RANGE: ErrorReply = ErrorReply::new(
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        );
        let mut search = Self { rank: 1, from: End::Head, count: None, max_length: 0 };
        while !arguments.is_empty() {
            if arguments.remaining() < 2 {
                return Err(errors::SYNTAX);
            }
            if arguments.take_keyword("RANK") {
                let rank = arguments.take_i64()?;
                search.from = if rank < 0 { End::Tail } else { End::Head };
                search.rank = match rank {
                    0 => return Err(RANK_IS_ZERO),
                    i64::MIN => return Err(RANK_OUT_OF_RANGE),
                    rank => rank.unsigned_abs() as usize,
                };
            } else if arguments.take_keyword("COUNT") {
                search.count = Some(take_count(arguments, 0, "ERR COUNT can't be negative")?);
            } else if arguments.take_keyword("MAXLEN") {
                search.max_length = take_count(arguments, 0, "ERR MAXLEN can't be negative")?;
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
            if used == wanted || compared == self.max_length {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
    }
}

pub(crate) fn lpos(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, element) = (arguments.take()?, arguments.take()?);
    let search = Search::take(&mut arguments)?;
    let Some(found) = context.find_collection::<List>(key)? else {
        match search.count {
            Some(_) => context.reply.array(0),
            None => context.reply.null(),
        }
        return Ok(());
    };
    let list = context.keyspace.collection::<List>(context.database_index, found);
    let needle = Needle::new(element);
    if search.count.is_some() {
        let length = context.reply.deferred();
        let mut count = 0;
        search.run(&list, needle, |index| {
            context.reply.integer(index);
            count += 1;
        });
        context.reply.finish_array(length, count);
    } else {
        let mut position = None;
        search.run(&list, needle, |index| position = Some(index));
        match position {
            Some(index) => context.reply.integer(index),
            None => context.reply.null(),
        }
    }
    Ok(())
}
