//! The queries that find series by their labels.

use super::Lookup;
use super::read::{check_filled, is_set_aside, knows_latest, prepare_latest, view, write_last};
use shoal_protocol::join::series::{Kind, Member, Query, begin_item, begin_list, write_groups, write_labels};
use shoal_protocol::{Arguments, Outcome, Reply};
use shoal_store::{Found, KeyContext};

pub(crate) fn queryindex(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let words = Vec::from_iter(arguments.rest());
    let keys = Lookup::new(context).matching(&Query::parse(Kind::Index, &words)?.filters);
    context.reply.set(keys.len());
    keys.iter().for_each(|key| context.reply.bulk(key));
    Ok(())
}

/// Redis needs this command to learn the shards for these queries. Shoal always knows them.
pub(crate) fn refresh_cluster(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    context.reply.ok();
    Ok(())
}

pub(crate) fn mget(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    read_many(context, arguments, Kind::Get)
}

pub(crate) fn mrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    read_many(context, arguments, Kind::Range)
}

pub(crate) fn mrevrange(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    read_many(context, arguments, Kind::ReverseRange)
}

fn read_many(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>, kind: Kind) -> Outcome {
    let words = Vec::from_iter(arguments.rest());
    let mut query = Query::parse(kind, &words)?;
    let keys = Lookup::new(context).matching(&query.filters);
    // None of these keys has expired, so no search deletes one.
    let places: Vec<_> = keys.iter().filter_map(|key| Some((&**key, context.find_for_read(key)?))).collect();
    let may_leave = kind != Kind::Get && !(query.range.is_latest && has_ignored_link(context, &places));
    prepare_latest(context, &places, &mut query.range)?;
    if may_leave && is_set_aside(context, &places, &query.range) {
        return Ok(());
    }
    let max_bytes = context.access.reply_max_bytes;
    let (lookup, reply) = Lookup::with_reply(context);
    let held: Vec<_> = places.iter().map(|(key, found)| (*key, lookup.at(*found))).collect();
    let views: Vec<_> = held.iter().map(|(key, series)| view(lookup, key, series, &query.range)).collect();
    check_filled(&views)?;
    if let Some(grouping) = &query.grouping {
        let members = held.iter().zip(views).filter_map(|((key, series), view)| {
            let (_, group) = series.labels.iter().find(|(name, _)| *name == grouping.label)?;
            Some(Member { key, group, samples: view.pairs() })
        });
        write_groups(reply, &query, grouping, members.collect(), max_bytes);
        return Ok(());
    }
    let names_aggregators = kind != Kind::Get && reply.is_resp3();
    let mut shown = Vec::from_iter(held.iter().zip(views));
    shown.retain(|(_, view)| !query.omits_empty || view.pairs().next().is_some());
    begin_list(reply, shown.len());
    for ((key, series), view) in shown {
        begin_item(reply, key, 2 + usize::from(names_aggregators));
        write_labels(reply, query.shown, series.labels.iter());
        if names_aggregators {
            write_aggregators(reply, &query);
        }
        if kind == Kind::Get { write_last(reply, view) } else { view.write(reply, max_bytes) }
    }
    Ok(())
}

/// Whether LATEST ignores a link between two of these series. Another thread would follow it, because that
/// thread knows no other databases.
fn has_ignored_link(context: &KeyContext<'_, '_>, places: &[(&[u8], Found)]) -> bool {
    let lookup = Lookup::new(context);
    !knows_latest(context)
        && places.iter().any(|(_, found)| {
            lookup
                .at(*found)
                .source
                .as_deref()
                .is_some_and(|source| places.binary_search_by_key(&source, |(other, _)| other).is_ok())
        })
}

fn write_aggregators(reply: &mut Reply<'_>, query: &Query<'_>) {
    let aggregators = query.range.aggregation.as_ref().map_or(&[][..], |own| &own.aggregators);
    reply.map(1);
    reply.field("aggregators").bulks(aggregators.iter().map(|aggregator| aggregator.name()));
}
