//! TS.GET, TS.RANGE and TS.REVRANGE, and the parts that they share with the queries by labels.

use super::{Lookup, partners, require};
use crate::errors;
use crate::series::Series;
use crate::view::View;
use shoal_protocol::errors::wrong_arity;
use shoal_protocol::join::series::{Range, write_row};
use shoal_protocol::{Arguments, Outcome, Reply};
use shoal_store::long_read::{many_elements, sets_aside};
use shoal_store::{Found, KeyContext};

/// The most values that one request with EMPTY returns from one server.
const FILLED_VALUES_MAX: usize = 10_000_000;

pub(crate) fn get(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if arguments.remaining() > 1 {
        return Err(wrong_arity("ts.get"));
    }
    let found = require(context, key)?;
    let mut range = Range { is_latest: arguments.take_keyword("LATEST"), ..Range::default() };
    arguments.finish().map_err(|_| errors::NOT_LATEST)?;
    prepare_latest(context, &[(key, found)], &mut range)?;
    let (lookup, reply) = Lookup::with_reply(context);
    write_last(reply, view(lookup, key, &lookup.at(found), &range));
    Ok(())
}

pub(crate) fn range(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    read_range(context, arguments, false)
}

pub(crate) fn revrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    read_range(context, arguments, true)
}

fn read_range(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, is_reverse: bool) -> Outcome {
    let key = arguments.take()?;
    let found = require(context, key)?;
    let mut range = Range::parse(&Vec::from_iter(arguments.rest()), is_reverse)?;
    prepare_latest(context, &[(key, found)], &mut range)?;
    if is_set_aside(context, &[(key, found)], &range) {
        return Ok(());
    }
    let max_bytes = context.access.reply_max_bytes;
    let (lookup, reply) = Lookup::with_reply(context);
    let series = lookup.at(found);
    let view = view(lookup, key, &series, &range);
    check_filled(&[view])?;
    view.write(reply, max_bytes);
    Ok(())
}

/// Whether LATEST has an effect. Redis 8.8 ignores it outside database 0, and tests of libraries expect that.
pub(super) fn knows_latest(context: &KeyContext<'_, '_>) -> bool {
    context.database_index == 0
}

/// Fetches the open buckets of other slots for LATEST, or drops that option if it has no effect.
pub(super) fn prepare_latest(
    context: &mut KeyContext<'_, '_>,
    places: &[(&[u8], Found)],
    range: &mut Range,
) -> Outcome {
    range.is_latest &= knows_latest(context);
    if range.is_latest { partners::ask_sources(context, places) } else { Ok(()) }
}

pub(super) fn view<'a>(lookup: Lookup<'_>, key: &[u8], series: &'a Series, range: &'a Range) -> View<'a> {
    View::new(&series.samples, range.is_latest.then(|| lookup.latest(key, series)).flatten(), range)
}

pub(super) fn write_last(reply: &mut Reply<'_>, view: View<'_>) {
    match view.last() {
        Some(sample) => write_row(reply, sample.time_ms, &[sample.value]),
        None => reply.array(0),
    }
}

/// Leaves a long query of these series to another thread. Returns whether it does.
pub(super) fn is_set_aside(
    context: &mut KeyContext<'_, '_>,
    places: &[(&[u8], Found)],
    range: &Range,
) -> bool {
    if context.access.slice_bytes == 0 {
        return false;
    }
    let enough = many_elements(context);
    let lookup = Lookup::new(context);
    let mut efforts = places.iter().scan(0_usize, |sum, (key, found)| {
        *sum = sum.saturating_add(view(lookup, key, &lookup.at(*found), range).effort(enough));
        Some(*sum)
    });
    if !efforts.any(|sum| sum >= enough) {
        return false;
    }
    let source = |(key, found): &(&[u8], Found)| lookup.source(key, &lookup.at(*found)).map(Vec::from);
    let sources = if range.is_latest { places.iter().filter_map(source).collect() } else { Vec::new() };
    sets_aside(context, enough, places.iter().map(|(key, _)| *key).chain(sources.iter().map(Vec::as_slice)))
}

/// Refuses a query with EMPTY whose reply would be too long. Two samples can enclose any number of buckets.
pub(super) fn check_filled(views: &[View<'_>]) -> Outcome {
    if views.iter().map(|view| view.filled_values()).fold(0, usize::saturating_add) <= FILLED_VALUES_MAX {
        return Ok(());
    }
    let advice = "Use a shorter range, longer buckets or COUNT";
    Err(format!("ERR TSDB: EMPTY would return more than {FILLED_VALUES_MAX} values. {advice}").into())
}
