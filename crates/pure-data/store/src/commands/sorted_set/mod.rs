//! Commands for sorted sets.

pub(super) mod add;
pub(super) mod combine;
pub(super) mod moves;
pub(super) mod pop;
pub(super) mod query;
pub(super) mod random;
pub(super) mod range;
pub(super) mod remove;
pub(super) mod scan;

pub(super) use add::{AddOptions, add_members};

use super::reply_with_element;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::entry::NewValue;
use crate::types::sorted_set::{Interval, LexBound, LexRange, ScoreBound, ScoreRange};
use crate::types::{Collection, SortedSet};
use shoal_formats::listpack::Element;
use shoal_protocol::{ErrorReply, Outcome, Reply, number};
use std::ops::Range;

const NOT_A_SCORE_RANGE: ErrorReply = ErrorReply::new("ERR min or max is not a float");
const NOT_A_LEX_RANGE: ErrorReply = ErrorReply::new("ERR min or max not valid string range item");

/// Reads two score bounds.
fn score_interval<'q>(min: &[u8], max: &[u8]) -> Result<Interval<'q>, ErrorReply> {
    let bound = |word: &[u8]| -> Result<ScoreBound, ErrorReply> {
        let (exclusive, number) = match word {
            [b'(', rest @ ..] => (true, rest),
            _ => (false, word),
        };
        let score = number::parse_f64_leniently(number).ok_or(NOT_A_SCORE_RANGE)?;
        Ok(ScoreBound { score, exclusive })
    };
    Ok(Interval::Score(ScoreRange { min: bound(min)?, max: bound(max)? }))
}

/// Reads two member bounds.
fn lex_interval<'q>(min: &'q [u8], max: &'q [u8]) -> Result<Interval<'q>, ErrorReply> {
    let bound = |word: &'q [u8]| match word {
        b"-" => Ok(LexBound::Lowest),
        b"+" => Ok(LexBound::Highest),
        [b'(', member @ ..] => Ok(LexBound::Exclusive(member)),
        [b'[', member @ ..] => Ok(LexBound::Inclusive(member)),
        _ => Err(NOT_A_LEX_RANGE),
    };
    Ok(Interval::Lex(LexRange { min: bound(min)?, max: bound(max)? }))
}

/// Replies with a member, and with its score if requested. In RESP3, the two are an array.
#[inline]
fn write_scored(reply: &mut Reply<'_>, member: Element<'_>, score: f64, with_score: bool) {
    if with_score && reply.is_resp3() {
        reply.array(2);
    }
    reply_with_element(reply, member);
    if with_score {
        reply.double(score);
    }
}

/// Removes the members in this range of indexes. Deletes the key if the set is empty afterwards.
fn remove_indexes(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    range: Range<usize>,
    event: &'static str,
) -> Outcome {
    let count = range.len();
    if count == context.keyspace.collection::<SortedSet>(context.database_index, found).len() {
        // The whole set is removed at once. A large set is freed in the background.
        context.event(EventClass::SortedSet, event, key);
        context.remove(found, key, Change::DELETION.times(count));
        return Ok(());
    }
    let mut removed = None;
    context.edit(found, key, |set: &mut SortedSet, Editor { settings, .. }| {
        removed = set.remove_range(range, settings);
        Ok(Change::new(EventClass::SortedSet, event).times(count))
    })?;
    context.discard_removed(removed);
    Ok(())
}

/// The first and the last rank of these indexes, as arguments of a command.
fn rank_words(range: &Range<usize>) -> [String; 2] {
    let ranks = if range.is_empty() { [1, 0] } else { [range.start, range.end - 1] };
    ranks.map(|rank| rank.to_string())
}

/// Stores a sorted set under a key, replacing any value, and replies with its length.
/// An empty set deletes the key.
pub(super) fn store(context: &mut KeyContext<'_, '_>, key: &[u8], set: SortedSet, change: Change) {
    let length = set.len();
    match context.find_for_write_in(context.database_index, key) {
        Some(found) if length == 0 => context.remove(found, key, Change::DELETION),
        None if length == 0 => {}
        Some(found) => {
            context.announce_overwrite(Some(found), key, SortedSet::TYPE);
            context.replace(found, key, NewValue::from(set), change);
        }
        None => _ = context.store(None, key, NewValue::from(set), None, change),
    }
    context.reply.integer(length as i64);
}

#[cfg(test)]
mod moves_tests;
#[cfg(test)]
mod tests;
