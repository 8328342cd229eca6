//! ZRANGE, the commands it replaces, and ZRANGESTORE.

use super::{lex_interval, rank_words, score_interval, store, write_scored};
use crate::commands::{begin_members, index_range, reply_empty, reply_with_element};
use crate::context::{Change, EventClass, KeyContext};
use crate::long_read::read_in_steps;
use crate::types::draft::Drafted;
use crate::types::sorted_set::Interval;
use crate::types::{Collection, SortedSet};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};
use std::ops::Range;

const LIMIT_BY_RANK: ErrorReply =
    ErrorReply::new("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
const SCORES_BY_LEX: ErrorReply =
    ErrorReply::new("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
/// The value that means no limit.
const UNLIMITED: i64 = -1;

/// The type of the two bounds.
#[derive(Clone, Copy, PartialEq)]
enum By {
    Rank,
    Score,
    Lex,
}

/// The options of the range.
struct Query<'q> {
    bounds: Bounds<'q>,
    backwards: bool,
    with_scores: bool,
    /// `XX`: a missing key gives a null reply instead of an empty one.
    needs_key: bool,
    offset: i64,
    limit: i64,
}

#[derive(Clone, Copy)]
enum Bounds<'q> {
    Ranks(i64, i64),
    Interval(Interval<'q>),
}

/// The options that the name of the command already determines.
#[derive(Clone, Copy, Default)]
struct Preset {
    by: Option<By>,
    backwards: Option<bool>,
    stores: bool,
}

impl<'q> Query<'q> {
    fn take(arguments: &mut Arguments<'q>, preset: Preset) -> Result<Self, ErrorReply> {
        let first = arguments.take()?;
        let second = arguments.take()?;
        let mut by = preset.by;
        let mut backwards = preset.backwards;
        let mut with_scores = false;
        let mut needs_key = false;
        let mut offset = 0;
        let mut limit = UNLIMITED;
        while !arguments.is_empty() {
            if !preset.stores && arguments.take_keyword("WITHSCORES") {
                with_scores = true;
            } else if !preset.stores && arguments.take_keyword("XX") {
                needs_key = true;
            } else if arguments.remaining() > 2 && arguments.take_keyword("LIMIT") {
                offset = arguments.take_i64()?;
                limit = arguments.take_i64()?;
            } else if backwards.is_none() && arguments.take_keyword("REV") {
                backwards = Some(true);
            } else if by.is_none() && arguments.take_keyword("BYLEX") {
                by = Some(By::Lex);
            } else if by.is_none() && arguments.take_keyword("BYSCORE") {
                by = Some(By::Score);
            } else {
                return Err(errors::SYNTAX);
            }
        }
        let by = by.unwrap_or(By::Rank);
        let backwards = backwards.unwrap_or(false);
        if limit != UNLIMITED && by == By::Rank {
            return Err(LIMIT_BY_RANK);
        }
        if with_scores && by == By::Lex {
            return Err(SCORES_BY_LEX);
        }
        let (min, max) = if backwards { (second, first) } else { (first, second) };
        let rank = |word| number::parse_i64(word).ok_or(errors::NOT_AN_INTEGER);
        let bounds = match by {
            By::Rank => Bounds::Ranks(rank(first)?, rank(second)?),
            By::Score => Bounds::Interval(score_interval(min, max)?),
            By::Lex => Bounds::Interval(lex_interval(min, max)?),
        };
        Ok(Self { bounds, backwards, with_scores, needs_key, offset, limit })
    }

    /// The range of indexes of the members, in ascending order.
    fn indexes(&self, set: &SortedSet) -> Range<usize> {
        let interval = match &self.bounds {
            Bounds::Ranks(first, last) => {
                let range = index_range(*first, *last, set.len());
                return match self.backwards {
                    true if !range.is_empty() => set.len() - range.end..set.len() - range.start,
                    _ => range,
                };
            }
            Bounds::Interval(interval) => interval,
        };
        let Ok(offset) = usize::try_from(self.offset) else { return 0..0 };
        let range = set.interval(interval, self.backwards, offset);
        let count = usize::try_from(self.limit).map_or(range.len(), |limit| limit.min(range.len()));
        if self.backwards { range.end - count..range.end } else { range.start..range.start + count }
    }
}

pub(crate) fn zrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_with_range(context, arguments, Preset::default())
}

pub(crate) fn zrevrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    old_range(context, arguments, By::Rank, true)
}

pub(crate) fn zrangebyscore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    old_range(context, arguments, By::Score, false)
}

pub(crate) fn zrevrangebyscore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    old_range(context, arguments, By::Score, true)
}

pub(crate) fn zrangebylex(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    old_range(context, arguments, By::Lex, false)
}

pub(crate) fn zrevrangebylex(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    old_range(context, arguments, By::Lex, true)
}

fn old_range(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>, by: By, backwards: bool) -> Outcome {
    let preset = Preset { by: Some(by), backwards: Some(backwards), stores: false };
    reply_with_range(context, arguments, preset)
}

fn reply_with_range(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    preset: Preset,
) -> Outcome {
    let key = arguments.take()?;
    let query = Query::take(&mut arguments, preset)?;
    let Some(found) = context.find_collection::<SortedSet>(key)? else {
        if query.needs_key {
            context.reply.null_array();
            return Ok(());
        }
        return reply_empty(context);
    };
    let mut range = query.indexes(&context.keyspace.collection::<SortedSet>(context.database_index, found));
    let Query { backwards, with_scores, .. } = query;
    begin_members(context.reply, range.len(), with_scores);
    read_in_steps(context, found, move |set: &SortedSet, slice| {
        let mut members = set.range(range.clone());
        if with_scores {
            while let Some((member, score)) = if backwards { members.next_back() } else { members.next() } {
                write_scored(slice.reply, member, score, true);
                if !slice.has_room() {
                    break;
                }
            }
        } else {
            while let Some(member) = members.next_member(backwards) {
                reply_with_element(slice.reply, member);
                if !slice.has_room() {
                    break;
                }
            }
        }
        let left = members.len();
        range = if backwards { range.start..range.start + left } else { range.end - left..range.end };
        left == 0
    });
    Ok(())
}

pub(crate) fn zrangestore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let destination = arguments.take()?;
    let source = arguments.take()?;
    let query = Query::take(&mut arguments, Preset { stores: true, ..Preset::default() })?;
    let settings = context.settings();
    let mut result = SortedSet::default();
    let mut ranks = None;
    if let Some(found) = context.find_collection::<SortedSet>(source)? {
        let set = context.keyspace.collection::<SortedSet>(context.database_index, found);
        let range = query.indexes(&set);
        if matches!(&query.bounds, Bounds::Interval(interval) if !set.is_ordered_for(interval)) {
            ranks = Some(rank_words(&range));
        }
        result = if range.len() == set.len() && set.must_be_tree(settings) {
            SortedSet::clone(&set)
        } else {
            let members = set.range(range).map(|(member, score)| Drafted::new(member, score));
            SortedSet::from_distinct(members.collect(), settings)
        };
    }
    store(context, destination, result, Change::new(EventClass::SortedSet, "zrangestore"));
    if let Some([first, last]) = ranks {
        context.propagate_instead([
            b"ZRANGESTORE".as_slice(),
            destination,
            source,
            first.as_bytes(),
            last.as_bytes(),
        ]);
    }
    Ok(())
}
