//! The known differences of time series.

use super::case::Case;
use super::rules::{Likeness, Rule, is_close, is_older, is_rounding, same_but_fields, same_but_rounding};
use super::values::{Words, ask_all, children, leaves, number, number_field, same_but};
use crate::compare::is_named;
use crate::pair::members;
use crate::peer::{CONTROL, Peer, words};
use shoal_protocol::number::parse_i64;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;

pub const IGNORED: &str = "ignored-sample";
const BY_LABEL: &[&str] = &["ts.mget", "ts.mrange", "ts.mrevrange", "ts.queryindex"];
const RANGES: &[&str] = &["ts.range", "ts.revrange", "ts.mrange", "ts.mrevrange"];
const REVERSE_RANGES: &[&str] = &["ts.revrange", "ts.mrevrange"];
const INCREMENTS: &[&str] = &["ts.incrby", "ts.decrby"];
const FIGURES: &[&str] = &["memoryUsage", "chunkCount", "totalSamples", "firstTimestamp"];
/// From this value on, the order of additions can change the first digits of a result.
const CANCELLING_VALUE: f64 = 1e8;
const WRITES: &[&str] = &["ts.add", "ts.madd", "ts.incrby", "ts.decrby", "ts.del"];

pub const LIKENESSES: &[Likeness] = &[
    Likeness { name: "module-figures", commands: &["ts.info"], accepts: same_but_figures },
    Likeness {
        name: "module-order",
        commands: BY_LABEL,
        accepts: |_, ours, theirs| same_but(&sorted(ours), &sorted(theirs), &is_rounding),
    },
    Likeness {
        name: "module-rounding",
        commands: &["ts.range", "ts.revrange", "ts.get"],
        accepts: same_but_rounding,
    },
];

pub const RULES: &[Rule] = &[
    Rule {
        name: "module-input",
        accepts: |case, _| {
            let errors = [
                "TSDB: invalid value",
                "flag after AGGREGATION flag",
                "failed parsing labels",
                "should have at least 1 parameter",
            ];
            let has_late_word =
                case.has(&["GROUPBY"]) && case.theirs.fails_with(&["wrong number of arguments"]);
            !case.ours.fails_with(&errors) && case.theirs.fails_with(&errors) && case.ours.error().is_none()
                || has_late_word && case.ours.error().is_none()
        },
    },
    Rule { name: "label-filter", accepts: |case, _| case.is(BY_LABEL) && case.has(&["=a=b", "==a", " =a"]) },
    Rule {
        name: "early-check",
        accepts: |case, _| case.is(INCREMENTS) && case.ours.fails_with(&["must be a nonnegative integer"]),
    },
    Rule {
        name: "label-filter",
        accepts: |case, _| {
            let is_selected = |(_, rest): (&str, &str)| {
                rest.split(" FILTER ").next().is_some_and(|names| names.contains("LATEST"))
            };
            case.is(BY_LABEL) && case.line.split_once("SELECTED_LABELS").is_some_and(is_selected)
        },
    },
    Rule { name: IGNORED, accepts: |case, _| is_ignored_only_by_redis(case) },
    Rule {
        name: "incomplete-bucket",
        accepts: |case, _| {
            let errors = ["cannot correct the bucket", "beyond the series retention period"];
            case.ours.fails_with(&errors) != case.theirs.fails_with(&errors)
        },
    },
    Rule {
        name: "expired-samples",
        accepts: |case, _| case.is(&["ts.alter", "ts.del"]) && has_retention(case, &case.words[1]),
    },
    Rule {
        name: "series-events",
        accepts: |case, _| {
            let has_rules = case.requests.iter().any(|request| source_of(case, &request[1]).is_some());
            let is_refused = [&case.ours, &case.theirs].iter().all(|effect| effect.fails_with(&[""]));
            case.is(WRITES)
                && case.has_same_values()
                && case.ours.events != case.theirs.events
                && (is_refused && case.ours.reply.is_error()
                    || case.has_same_reply() && (case.is(&["ts.madd"]) || keeps_samples(case) || has_rules))
        },
    },
    Rule { name: "rule-aggregate", accepts: follows_query_of_source },
    Rule {
        name: "lost-sample",
        accepts: |case, _| case.is(WRITES) && case.has_same_reply() && lacks_last_sample(case),
    },
    Rule {
        name: "module-figures",
        accepts: |case, _| case.is(WRITES) && case.has_same_reply() && miscounts_samples(case),
    },
    Rule { name: "extreme-aggregate", accepts: |case, _| case.is(RANGES) && overflows(case) },
    Rule { name: "nan-neighbour", accepts: |case, redis| case.is(RANGES) && has_nan_neighbour(case, redis) },
    Rule {
        name: "latest-bucket",
        accepts: |case, _| {
            let is_linked = case.is(BY_LABEL) || source_of(case, &case.words[1]).is_some();
            let is_reverse = case.is(REVERSE_RANGES);
            let has_aggregation = (is_reverse || case.has(&["twa", "EMPTY"])) && case.has(&["AGGREGATION"]);
            let omits_all =
                is_reverse && case.has(&["FILTER_BY_TS"]) && leaves(&case.theirs.reply).is_empty();
            is_linked && case.has(&["LATEST"]) && (has_aggregation || omits_all)
        },
    },
    Rule {
        name: "empty-buckets",
        accepts: |case, _| {
            let mut bounds =
                case.words.iter().skip(if case.is(BY_LABEL) { 1 } else { 2 }).map(|word| parse_i64(word));
            let is_inverted =
                bounds.next().flatten().zip(bounds.next().flatten()).is_some_and(|(from, to)| from > to);
            let is_cut = case.has(&["ALIGN"]) && leaves(&case.ours.reply).contains(&&Value::Integer(0));
            let lacks_last = case.has(&["last"]) && (case.is(REVERSE_RANGES) || begins_within_bucket(case));
            case.is(RANGES) && case.has(&["EMPTY"]) && (is_inverted || is_cut || lacks_last)
        },
    },
    Rule {
        name: "older-ranges",
        accepts: |case, redis| has_changed_in_8_10(case) && is_older(redis, "timeseries"),
    },
];

/// Whether a Shoal replica of Redis has an acceptable value, after a command that gives a client of Shoal
/// another one. A bucket that a deletion opens again must have the aggregate of Redis, or its earlier one.
pub fn replica_follows(case: &Case<'_>, request: &Words, theirs: &Value, replica: &Value) -> bool {
    let Some(link) = Link::to(case, &request[1]) else { return true };
    if !case.is(&["ts.del"]) || !is_named(request, "ts.get") || link.aggregator == "TWA" {
        return true;
    }
    let from_ms = parse_i64(&case.words[2]).unwrap_or(0);
    let earlier = case.earlier("ts.range", link.destination).map(rows).unwrap_or_default();
    rows(replica).iter().all(|(time_ms, own)| {
        from_ms < time_ms + link.bucket_ms
            || earlier.get(time_ms).is_none_or(|earlier| is_close(*earlier, *own))
            || is_same(Some(own), rows(theirs).get(time_ms))
    })
}

fn ask(redis: &mut Peer, name: &str, key: &[u8], rest: &str) -> Value {
    let request = [words(name), vec![key.to_vec()], words(rest)].concat();
    ask_all(redis, &[request]).unwrap_or_default().pop().unwrap_or(Value::Array(Vec::new()))
}

/// The source of a series before the command.
fn source_of<'a>(case: &'a Case<'_>, key: &[u8]) -> Option<&'a [u8]> {
    case.earlier("ts.info", key)?.field("sourceKey")?.as_bytes()
}

fn has_retention(case: &Case<'_>, key: &[u8]) -> bool {
    case.earlier("ts.info", key)
        .and_then(|info| number_field(info, "retentionTime"))
        .is_some_and(|own| own > 0.0)
}

/// Whether the command has changed no sample in Redis.
fn keeps_samples(case: &Case<'_>) -> bool {
    let mut all = case.requests.iter().zip(case.before.iter().zip(&case.theirs.values));
    all.all(|(request, (before, after))| is_named(request, "ts.info") || before == after)
}

/// Redis also applies IGNORE to the destination of a rule.
fn is_ignored_only_by_redis(case: &Case<'_>) -> bool {
    (case.is(INCREMENTS) || case.line.to_ascii_uppercase().contains("ON_DUPLICATE LAST"))
        && source_of(case, &case.words[1]).is_some()
        && case.theirs.error().is_none()
        && keeps_samples(case)
}

/// Whether only destinations differ, and Shoal has what a query of their source gives in Redis.
fn follows_query_of_source(case: &Case<'_>, redis: &mut Peer) -> bool {
    let mut is_right = |(request, ours, theirs): (&Words, &Value, &Value)| {
        let Some(link) = Link::to(case, &request[1]) else { return false };
        if is_named(request, "ts.info") {
            let names = [FIGURES, &["lastTimestamp"]].concat();
            return same_but_fields(&with_sorted_rules(ours), &with_sorted_rules(theirs), &names);
        }
        let [ours, theirs] = [ours, theirs].map(rows);
        if is_named(request, "ts.get") && link.lacks_zero(case, &ours, &theirs) {
            return false;
        }
        ours.keys().chain(theirs.keys()).all(|time_ms| {
            let own = ours.get(time_ms);
            // TS.GET shows only one row, which can also be a stored one.
            let is_stored = || own.is_none() || is_same(own, rows_now(case, link.destination).get(time_ms));
            is_same(own, theirs.get(time_ms))
                || is_named(request, "ts.get") && is_stored()
                || link.explains(case, redis, *time_ms, own)
        })
    };
    case.is(WRITES)
        && case.has_same_reply()
        && !case.has_same_values()
        && case.different_values().all(&mut is_right)
}

/// A compaction rule.
struct Link<'a> {
    source: &'a [u8],
    destination: &'a [u8],
    aggregator: String,
    bucket_ms: i64,
    alignment_ms: i64,
}

impl<'a> Link<'a> {
    fn to(case: &'a Case<'_>, destination: &'a [u8]) -> Option<Self> {
        let source = source_of(case, destination)?;
        let rules = case.earlier("ts.info", source)?.field("rules")?.as_elements()?;
        let mut all = rules.iter().filter_map(Value::as_elements);
        let [_, bucket, aggregator, alignment] = all.find(|rule| rule[0].as_bytes() == Some(destination))?
        else {
            return None;
        };
        Some(Self {
            source,
            destination,
            aggregator: aggregator.as_text()?.into_owned(),
            bucket_ms: bucket.as_integer()?,
            alignment_ms: alignment.as_integer()?,
        })
    }

    /// Whether only Redis shows 0 for the open bucket of a count or a sum.
    fn lacks_zero(&self, case: &Case<'_>, ours: &BTreeMap<i64, f64>, theirs: &BTreeMap<i64, f64>) -> bool {
        let last_ms = rows_now(case, self.source).pop_last().map_or(-1, |(time_ms, _)| time_ms);
        let is_open = |time_ms: i64| (time_ms..time_ms + self.bucket_ms).contains(&last_ms);
        ["COUNT", "COUNTNAN", "SUM"].contains(&&*self.aggregator)
            && theirs.iter().any(|(time_ms, value)| {
                *value == 0.0 && is_open(*time_ms) && ours.range(time_ms..).next().is_none()
            })
    }

    /// Whether Shoal has a reason for its aggregate at a time, or for the lack of one.
    fn explains(&self, case: &Case<'_>, redis: &mut Peer, time_ms: i64, own: Option<&f64>) -> bool {
        let Self { source, aggregator, bucket_ms, alignment_ms, .. } = self;
        let mut query = |from_ms: i64| {
            let options = format!("{from_ms} + ALIGN {alignment_ms} AGGREGATION {aggregator} {bucket_ms}");
            rows(&ask(redis, "TS.RANGE", source, &options))
        };
        let bucket = time_ms..time_ms + bucket_ms;
        let samples = rows_now(case, source);
        // The first aggregate of a rule lacks the samples that are older than the rule.
        let mut starts_ms = samples.range(bucket.clone()).map(|(time_ms, _)| *time_ms).chain([0]);
        if starts_ms.any(|from_ms| is_same(own, query(from_ms).get(&time_ms))) {
            return true;
        }
        let earlier = |key| case.earlier("ts.range", key).map(rows).unwrap_or_default();
        let is_open = samples.last_key_value().is_some_and(|(last_ms, _)| bucket.contains(last_ms));
        let was_open = earlier(source).last_key_value().is_some_and(|(last_ms, _)| bucket.contains(last_ms));
        let counts_nan = aggregator == "COUNTNAN";
        let has_skipped_sample = samples.range(bucket.clone()).any(|(_, value)| value.is_nan() != counts_nan);
        let is_untouched = earlier(source).range(bucket.clone()).count() == samples.range(bucket).count()
            || time_ms > 0 && (time_ms - alignment_ms) % bucket_ms != 0;
        let may_stay =
            case.position("ts.range", source).is_some_and(|at| case.before[at] == case.ours.values[at])
                || case.is(&["ts.del"]) && (own.is_none() || is_untouched || was_open);
        // An open bucket keeps its expired samples, which no query shows.
        let retention_ms =
            case.earlier("ts.info", source).and_then(|info| info.field("retentionTime")?.as_integer());
        let has_expired = (retention_ms.zip(samples.last_key_value()))
            .is_some_and(|(retention_ms, (last_ms, _))| retention_ms > 0 && time_ms < last_ms - retention_ms);
        own.is_none() && (is_open || has_retention(case, self.destination))
            || is_open && was_open && has_expired
            || is_open && own == Some(&0.0) && has_skipped_sample
            || may_stay && is_same(own, earlier(self.destination).get(&time_ms))
            || aggregator == "TWA"
                && samples.values().chain(earlier(source).values()).any(|value| value.is_nan())
    }
}

fn is_same(one: Option<&f64>, other: Option<&f64>) -> bool {
    one.zip(other).map_or(one.is_none() && other.is_none(), |(one, other)| is_close(*one, *other))
}

/// The samples that Shoal has after the command.
fn rows_now(case: &Case<'_>, key: &[u8]) -> BTreeMap<i64, f64> {
    case.position("ts.range", key).map(|at| rows(&case.ours.values[at])).unwrap_or_default()
}

/// Whether the range of Redis does not end with the sample that Redis itself shows as the last one.
fn lacks_last_sample(case: &Case<'_>) -> bool {
    case.different_values().any(|(request, ours, theirs)| {
        let info = case.position("ts.info", &request[1]).map(|at| &case.theirs.values[at]);
        let last_ms = info.and_then(|info| info.field("lastTimestamp")?.as_integer()).unwrap_or_default();
        let end_ms = |reply: &Value| reply.as_elements()?.last()?.as_elements()?.first()?.as_integer();
        is_named(request, "ts.range") && end_ms(ours) == Some(last_ms) && end_ms(theirs) != Some(last_ms)
    })
}

/// Whether only the total of samples differs, and Shoal's is that of the range in Redis.
fn miscounts_samples(case: &Case<'_>) -> bool {
    let is_miscounted = |(request, ours, theirs): (&Words, &Value, &Value)| {
        let range = case.position("ts.range", &request[1]).map(|at| rows(&case.theirs.values[at]));
        is_named(request, "ts.info")
            && range.is_some_and(|range| number_field(ours, "totalSamples") == Some(range.len() as f64))
            && same_but_fields(&with_sorted_rules(ours), &with_sorted_rules(theirs), &FIGURES[..3])
    };
    case.ours.events == case.theirs.events && case.different_values().all(is_miscounted)
}

fn rows(reply: &Value) -> BTreeMap<i64, f64> {
    let leaves = leaves(reply);
    leaves
        .as_chunks()
        .0
        .iter()
        .filter_map(|[time, value]| Some((time.as_integer()?, number(value)?)))
        .collect()
}

fn has_nan(redis: &mut Peer, key: &[u8]) -> bool {
    rows(&ask(redis, "TS.RANGE", key, "- +")).values().any(|value| value.is_nan())
}

/// Whether the query needs the neighbours of a bucket, and a series has a NaN.
fn has_nan_neighbour(case: &Case<'_>, redis: &mut Peer) -> bool {
    let is_key = |name: &&[u8]| name.starts_with(b"series:") || name.starts_with(b"extreme:");
    let keys =
        if case.is(BY_LABEL) { members(&redis.run(CONTROL, "KEYS *")) } else { vec![case.words[1].clone()] };
    (case.has(&["twa"]) || case.is(REVERSE_RANGES) && case.has(&["last"]))
        && keys.iter().map(Vec::as_slice).filter(is_key).any(|key| has_nan(redis, key))
}

/// Whether an aggregate needs numbers or times near the limits of their types.
fn overflows(case: &Case<'_>) -> bool {
    let samples = case.earlier("ts.range", &case.words[1]).map(rows).unwrap_or_default();
    let has_large = |limit: f64| samples.values().any(|value| value.abs() >= limit);
    case.has(&["AGGREGATION"])
        && (samples.last_key_value().is_some_and(|(time_ms, _)| *time_ms > i64::MAX / 2)
            || case.has(&[&format!(" {}", i64::MAX)])
            || has_large(f64::MAX.sqrt())
            || case.has(&["std.", "var.", "twa", "sum", "avg", "AVG"]) && has_large(CANCELLING_VALUE))
}

/// Whether the first bucket of a query can begin before its lower bound.
fn begins_within_bucket(case: &Case<'_>) -> bool {
    let bound = case.words.get(if case.is(BY_LABEL) { 1 } else { 2 });
    let Some(from_ms) = bound.and_then(|word| parse_i64(word)) else { return false };
    let mut times_ms = leaves(&case.ours.reply).into_iter().filter_map(Value::as_integer);
    case.has(&["BUCKETTIMESTAMP"]) || times_ms.any(|time_ms| time_ms < from_ms)
}

/// Whether the query has an option whose results Redis 8.10 has corrected.
fn has_changed_in_8_10(case: &Case<'_>) -> bool {
    case.is(RANGES)
        && case.ours.error().is_none()
        && (case.has(&["EMPTY"])
            || case.has(&["twa"]) && case.has(&["FILTER_BY_"])
            || case.is(REVERSE_RANGES) && case.has(&["first", "last", "twa"]))
}

/// Redis also counts the expired samples that it still stores.
fn same_but_figures(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let has_retention = number_field(theirs, "retentionTime") != Some(0.0);
    same_but_fields(
        &with_sorted_rules(ours),
        &with_sorted_rules(theirs),
        &FIGURES[..if has_retention { 4 } else { 2 }],
    )
}

/// Redis reverses the rules of a series when it loads them.
fn with_sorted_rules(info: &Value) -> Value {
    let rules = info.field("rules");
    let sort = |part: &Value| {
        if rules.is_some_and(|rules| std::ptr::eq(rules, part)) { sorted(part) } else { part.clone() }
    };
    children(info).map_or_else(|| info.clone(), |parts| Value::Array(parts.into_iter().map(sort).collect()))
}

/// Sorts the series in a reply by their keys.
fn sorted(reply: &Value) -> Value {
    let name = |item: &Value| leaves(item).first().and_then(|name| name.as_bytes()).map(<[u8]>::to_vec);
    let mut reply = reply.clone();
    match &mut reply {
        Value::Array(items) | Value::Set(items) => items.sort_by_key(name),
        Value::Map(pairs) => pairs.sort_by_key(|(key, _)| name(key)),
        _ => {}
    }
    reply
}
