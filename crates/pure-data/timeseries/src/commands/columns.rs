//! TS.NRANGE and TS.NREVRANGE, which show several series as the columns of one table.
//! Source of the rules: the documentation of Redis 8.10.

use super::read::{check_filled, is_set_aside, prepare_latest, view};
use super::{Lookup, require};
use crate::buckets::Buckets;
use crate::view::View;
use shoal_protocol::errors::wrong_arity;
use shoal_protocol::join::series::{Range, write_value};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use shoal_store::KeyContext;
use std::iter::Peekable;

/// The highest product of the numbers of keys and of other words. Each key has a copy of the options.
const PARSED_WORDS_MAX: usize = 10_000_000;

const BAD_KEY_COUNT: ErrorReply = ErrorReply::new("ERR TSDB: numkeys must be a positive integer");
const BAD_AGGREGATOR_COUNT: ErrorReply =
    ErrorReply::new("ERR TSDB: AGGREGATION needs one list of aggregators for each key, and then a duration");
const TOO_MANY_WORDS: ErrorReply = ErrorReply::new(
    "ERR TSDB: too many keys with this FILTER_BY_TS. The number of keys times that of the other arguments must not exceed 10000000. Split the request",
);

/// The rows of one series. Each has `width` values.
struct Column<'a> {
    rows: Peekable<Box<dyn Iterator<Item = (i64, Vec<f64>)> + 'a>>,
    width: usize,
}

pub(crate) fn nrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    read_table(context, arguments, false)
}

pub(crate) fn nrevrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    read_table(context, arguments, true)
}

fn read_table(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, is_reverse: bool) -> Outcome {
    let key_count = arguments.take_count(1, BAD_KEY_COUNT)?;
    if arguments.remaining().saturating_sub(2) < key_count {
        return Err(wrong_arity(if is_reverse { "ts.nrevrange" } else { "ts.nrange" }));
    }
    let keys = arguments.take_many(key_count)?;
    let mut ranges = parse_ranges(&Vec::from_iter(arguments.rest()), key_count, is_reverse)?;
    // An expired key ends the command, so no deletion moves a key that was found before.
    let places = keys.iter().map(|key| Ok((*key, require(context, key)?)));
    let places = places.collect::<Result<Vec<_>, ErrorReply>>()?;
    prepare_latest(context, &places, &mut ranges[0])?;
    let is_latest = ranges[0].is_latest;
    ranges.iter_mut().for_each(|range| range.is_latest = is_latest);
    // Another thread knows only database 0, where it would not ignore LATEST.
    let ignores_latest = !is_latest && arguments.rest().any(|word| word.eq_ignore_ascii_case(b"LATEST"));
    if !ignores_latest && is_set_aside(context, &places, &ranges[0]) {
        return Ok(());
    }
    let max_bytes = context.access.reply_max_bytes;
    let (lookup, reply) = Lookup::with_reply(context);
    let held = Vec::from_iter(places.iter().map(|(key, found)| (*key, lookup.at(*found))));
    let views = held.iter().zip(&ranges).map(|((key, series), range)| view(lookup, key, series, range));
    let views = Vec::from_iter(views);
    check_filled(&views)?;
    write_table(reply, Vec::from_iter(views.into_iter().map(Column::new)), &ranges[0], max_bytes);
    Ok(())
}

/// The options of each series. They differ only in the aggregators.
fn parse_ranges(words: &[&[u8]], key_count: usize, is_reverse: bool) -> Result<Vec<Range>, ErrorReply> {
    let (before, lists, after) = match words.iter().position(|word| word.eq_ignore_ascii_case(b"AGGREGATION"))
    {
        None => (words, &[][..], &[][..]),
        Some(index) => {
            let (before, rest) = words.split_at(index + 1);
            // No aggregator has a digit, so the first number is the duration.
            let count = rest.iter().position(|word| word.iter().any(u8::is_ascii_digit));
            if count != Some(key_count) {
                return Err(BAD_AGGREGATOR_COUNT);
            }
            (before, &rest[..key_count], &rest[key_count..])
        }
    };
    if key_count.saturating_mul(before.len() + after.len()) > PARSED_WORDS_MAX {
        return Err(TOO_MANY_WORDS);
    }
    let parse = |index: usize| {
        Range::parse(&[before, lists.get(index..=index).unwrap_or_default(), after].concat(), is_reverse)
    };
    (0..key_count).map(parse).collect()
}

/// See [`shoal_protocol::join::series::write_rows`] for `max_bytes`.
fn write_table(reply: &mut Reply<'_>, mut columns: Vec<Column<'_>>, range: &Range, max_bytes: usize) {
    let width = columns.iter().map(|column| column.width).sum();
    let array = reply.deferred();
    let mut count = 0;
    while count < range.count && !reply.is_cut() && (max_bytes == 0 || reply.waiting_bytes() <= max_bytes) {
        let times_ms = columns.iter_mut().filter_map(|column| Some(column.rows.peek()?.0));
        let Some(time_ms) = (if range.is_reverse { times_ms.max() } else { times_ms.min() }) else { break };
        reply.array(2);
        reply.integer(time_ms);
        reply.array(width);
        for column in &mut columns {
            match column.rows.next_if(|(own_ms, _)| *own_ms == time_ms) {
                Some((_, values)) => values.into_iter().for_each(|value| write_value(reply, value)),
                None => (0..column.width).for_each(|_| write_value(reply, f64::NAN)),
            }
        }
        count += 1;
    }
    reply.finish_array(array, count);
}

impl<'a> Column<'a> {
    fn new(view: View<'a>) -> Self {
        let aggregation = view.range.aggregation.as_ref();
        let rows: Box<dyn Iterator<Item = (i64, Vec<f64>)>> = match aggregation {
            Some(own) => Box::new(Buckets::new(view, own).map(|(time_ms, row)| (time_ms, row.to_vec()))),
            None => Box::new(view.pairs().map(|(time_ms, value)| (time_ms, vec![value]))),
        };
        Self { rows: rows.peekable(), width: aggregation.map_or(1, |own| own.aggregators.len()) }
    }
}
