//! TS.CREATERULE and TS.DELETERULE.

use super::{Lookup, change, edit, require_for_write};
use crate::curve::Grid;
use crate::errors;
use crate::rule::Rule;
use shoal_protocol::errors::wrong_arity;
use shoal_protocol::join::series::{BAD_AGGREGATION, parse_bucket};
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, ErrorReply, Outcome};
use shoal_store::KeyContext;
use shoal_store::module::ModuleValue;

pub(crate) fn createrule(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let destination_key = arguments.take()?;
    let rule = parse_rule(destination_key, arguments)?;
    if key == destination_key {
        return Err(errors::SAME_KEY);
    }
    context.require_beside(key, destination_key)?;
    context.require_links_beside(key)?;
    context.require_links_beside(destination_key)?;
    delete_expired_links(context, key)?;
    delete_expired_links(context, destination_key)?;
    let source_found = require_for_write(context, key)?;
    let destination_found = require_for_write(context, destination_key)?;
    let lookup = Lookup::new(context);
    let source = lookup.at(source_found);
    let destination = lookup.at(destination_found);
    if lookup.source(key, &source).is_some() {
        return Err(errors::SOURCE_HAS_SOURCE);
    }
    if lookup.rules(destination_key, &destination).next().is_some() {
        return Err(errors::DESTINATION_HAS_RULE);
    }
    if lookup.source(destination_key, &destination).is_some() {
        return Err(errors::DESTINATION_HAS_SOURCE);
    }
    let last_aggregate = destination.samples.last();
    let valid_rules = lookup.rules(key, &source).cloned().collect();
    edit(context, source_found, key, |source| {
        source.source = None;
        source.rules = valid_rules;
        source.add_rule(rule, last_aggregate);
        change("ts.createrule:src")
    });
    edit(context, destination_found, destination_key, |destination| {
        destination.source = Some(key.into());
        destination.rules = Vec::new();
        change("ts.createrule:dest")
    });
    context.reply.ok();
    Ok(())
}

pub(crate) fn deleterule(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let destination_key = arguments.take()?;
    // This search can delete an expired key, so it comes before any place is kept.
    context.find_for_write(destination_key);
    let source_found = require_for_write(context, key)?;
    let lookup = Lookup::new(context);
    if lookup.at(source_found).rule_for(destination_key).is_none() || !lookup.feeds(key, destination_key) {
        return Err(errors::NO_RULE);
    }
    let destination_found = require_for_write(context, destination_key)?;
    edit(context, source_found, key, |source| {
        source.rules.retain(|rule| *rule.destination != *destination_key);
        change("ts.deleterule:src")
    });
    edit(context, destination_found, destination_key, |destination| {
        destination.source = None;
        change("ts.deleterule:dest")
    });
    context.reply.ok();
    Ok(())
}

fn parse_rule(destination: &[u8], mut arguments: Arguments<'_>) -> Result<Rule, ErrorReply> {
    if arguments.remaining() > 4 {
        return Err(wrong_arity("ts.createrule"));
    }
    if !arguments.take_keyword("AGGREGATION") {
        return Err(BAD_AGGREGATION);
    }
    let (aggregators, bucket_ms) = parse_bucket(arguments.take()?, arguments.take()?)?;
    let [aggregator] = aggregators[..] else { return Err(errors::UNKNOWN_AGGREGATOR) };
    let alignment_ms = arguments.peek().map_or(Some(0), parse_i64).filter(|time_ms| *time_ms >= 0);
    let grid = Grid { bucket_ms, alignment_ms: alignment_ms.ok_or(errors::BAD_ALIGNMENT)? };
    Ok(Rule::new(destination, aggregator, grid))
}

/// Deletes the expired keys that a series names. Otherwise their links would still count on a replica.
fn delete_expired_links(context: &mut KeyContext<'_, '_>, key: &[u8]) -> Outcome {
    let found = require_for_write(context, key)?;
    let names: Vec<_> = Lookup::new(context).at(found).linked_keys().into_iter().map(Vec::from).collect();
    for name in names {
        context.find_for_write_in(context.database_index, &name);
    }
    Ok(())
}
