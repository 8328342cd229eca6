//! TS.CREATE and TS.ALTER, and the creation of a series by its first sample.

use super::options::Spelling;
use super::{Lookup, change, edit, options, require_for_write};
use crate::curve::Grid;
use crate::errors;
use crate::labels::Labels;
use crate::rule::Rule;
use crate::series::Series;
use crate::settings::{Policy, Settings};
use shoal_protocol::join::series::Aggregator;
use shoal_protocol::module_defaults::PolicyRule;
use shoal_protocol::{Arguments, ErrorReply, Outcome};
use shoal_store::module::Module;
use shoal_store::{Change, Found, KeyContext};

pub(crate) fn create(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let series = parse_series(context, arguments)?;
    if context.find_for_write(key).is_some() {
        return Err(errors::KEY_EXISTS);
    }
    insert(context, key, series, change("ts.create"));
    context.reply.ok();
    Ok(())
}

pub(crate) fn alter(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = require_for_write(context, key)?;
    let old = *Lookup::new(context).at(found).samples.settings();
    let mut settings = Spelling::read(context, |spelling| options::settings(arguments, old, spelling))?;
    if let Some(labels) = options::labels(arguments)? {
        if options::has_ambiguous_label(arguments) {
            // Files of Shoal 0.3.0 have such commands too. Their label `retention` must delete no samples.
            settings.retention_ms = options::settings(arguments, old, Spelling::UpperCase)?.retention_ms;
            settings.policy.get_or_insert_with(|| Policy::of_directive(&context.options.series));
            propagate(context, b"TS.ALTER", key, &settings, &labels);
        }
        let mut series = Series { labels, ..Series::clone(&Lookup::new(context).at(found)) };
        series.samples.configure(settings);
        context.store(Some(found), key, Module::new(series).into(), None, change("ts.alter"));
    } else {
        edit(context, found, key, |series| {
            series.samples.configure(settings);
            change("ts.alter")
        });
    }
    context.reply.ok();
    Ok(())
}

/// Creates the series of a missing key, and the destinations of `ts-compaction-policy`. A rule is left out if
/// its key exists, unless an earlier series of this name has filled that key.
#[inline(never)]
pub(super) fn create_for_sample(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    arguments: Arguments<'_>,
) -> Result<Found, ErrorReply> {
    let mut series = parse_series(context, arguments)?;
    let mut destinations = Vec::new();
    let defaults = &context.options.series;
    for planned in defaults.compaction.rules() {
        let name = destination_name(key, planned);
        context.require_beside(key, &name)?;
        if !Lookup::new(context).share_slot(key, &name) {
            continue;
        }
        let exists = context.find_for_write(&name).is_some();
        let lookup = Lookup::new(context);
        if exists && !lookup.feeds(key, &name) || series.rule_for(&name).is_some() {
            continue;
        }
        let time_ms = |time_ms: u64| time_ms.try_into().unwrap_or(i64::MAX);
        let aggregator =
            Aggregator::named(planned.aggregator.as_bytes()).ok_or(errors::UNKNOWN_AGGREGATOR)?;
        let grid =
            Grid { bucket_ms: time_ms(planned.bucket_ms), alignment_ms: time_ms(planned.alignment_ms) };
        let last_aggregate = lookup.series(&name).and_then(|existing| existing.samples.last());
        series.add_rule(Rule::new(&name, aggregator, grid), last_aggregate);
        if exists {
            continue;
        }
        let settings = Settings { retention_ms: time_ms(planned.retention_ms), ..Settings::new(defaults) };
        let texts = [planned.aggregator.to_uppercase(), planned.bucket_ms.to_string()];
        let further =
            [b"aggregation".as_slice(), b"time_bucket"].into_iter().zip(texts.iter().map(String::as_bytes));
        let labels = Labels::new(series.labels.iter().chain(further)).ok_or(errors::BAD_LABELS)?;
        destinations.push((name, Series { source: Some(key.into()), ..Series::new(settings, labels) }));
    }
    let rules = series.rules.clone();
    for (name, destination) in destinations {
        insert(context, &name, destination, Change::QUIET);
    }
    let found = insert(context, key, series, Change::QUIET);
    for Rule { destination, aggregator, grid, .. } in &rules {
        let numbers = [grid.bucket_ms, grid.alignment_ms].map(|number| number.to_string());
        let words = [b"TS.CREATERULE", key, destination, b"AGGREGATION", aggregator.name().as_bytes()];
        context.propagate_instead(words.into_iter().chain(numbers.iter().map(String::as_bytes)));
    }
    Ok(found)
}

/// The key that a rule of the policy fills, such as `key_AVG_60000`.
pub(super) fn destination_name(key: &[u8], rule: &PolicyRule) -> Vec<u8> {
    let alignment = if rule.alignment_ms == 0 { String::new() } else { format!("_{}", rule.alignment_ms) };
    [key, format!("_{}_{}{alignment}", rule.aggregator.to_uppercase(), rule.bucket_ms).as_bytes()].concat()
}

fn parse_series(context: &KeyContext<'_, '_>, arguments: Arguments<'_>) -> Result<Series, ErrorReply> {
    let defaults = Settings::new(&context.options.series);
    let settings = Spelling::read(context, |spelling| options::settings(arguments, defaults, spelling))?;
    Ok(Series::new(settings, options::labels(arguments)?.unwrap_or_default()))
}

/// Stores a new series, and propagates TS.CREATE with all its settings.
fn insert(context: &mut KeyContext<'_, '_>, key: &[u8], series: Series, change: Change) -> Found {
    propagate(context, b"TS.CREATE", key, series.samples.settings(), &series.labels);
    context.store(None, key, Module::new(series).into(), None, change)
}

fn propagate(
    context: &mut KeyContext<'_, '_>,
    name: &[u8],
    key: &[u8],
    settings: &Settings,
    labels: &Labels,
) {
    if !context.effects.skip_propagation {
        let options = options::text_of(settings);
        let mut words = vec![name, key];
        words.extend(options.split(' ').map(str::as_bytes));
        // TS.ALTER needs the keyword to delete all labels.
        if labels.iter().next().is_some() || name == b"TS.ALTER" {
            words.push(b"LABELS");
        }
        words.extend(labels.iter().flat_map(<[_; 2]>::from));
        context.propagate_instead(words);
    }
}
