//! The questions and changes for the other ends of rules between two slots. A handler asks before it changes
//! anything, because it runs again with the answers.

use super::Lookup;
use crate::Sample;
use crate::question::{Answer, Topic};
use crate::rule::Update;
use crate::series::Series;
use shoal_protocol::number::DoubleText;
use shoal_protocol::partners::Question;
use shoal_protocol::{Outcome, OwnedRequest};
use shoal_store::{Found, KeyContext};

/// Fetches the open buckets that fill these series.
pub(super) fn ask_sources(context: &mut KeyContext<'_, '_>, places: &[(&[u8], Found)]) -> Outcome {
    let lookup = Lookup::new(context);
    let question = |&(key, found): &(&[u8], Found)| {
        let series = lookup.at(found);
        let source = series.source.as_deref().filter(|source| !lookup.share_slot(key, source))?;
        Some(Topic::OpenBucket.question(key, source))
    };
    context.ask_partners(places.iter().filter_map(question).collect())
}

/// Fetches whether the rules of a series count, and the aggregates of these times.
pub(super) fn ask_destinations(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    times_ms: &[i64],
) -> Outcome {
    let lookup = Lookup::new(context);
    context.ask_partners(questions(lookup, key, &lookup.at(found), times_ms))
}

/// Fetches what the rules need for new samples, each given by its key and time.
/// Most samples stay in their open buckets, and need nothing.
#[inline(never)]
pub(super) fn ask_for_samples(context: &mut KeyContext<'_, '_>, samples: &[(&[u8], i64)]) -> Outcome {
    let lookup = Lookup::new(context);
    let is_absorbed = |&(key, time_ms): &(&[u8], i64)| {
        lookup.series(key).is_none_or(|series| {
            let is_newest =
                samples.len() == 1 && series.samples.last().is_some_and(|last| last.time_ms < time_ms);
            let mut others = series.rules.iter().filter(|rule| !lookup.share_slot(key, &rule.destination));
            others.all(|rule| rule.absorbs(&series.samples, time_ms, is_newest))
        })
    };
    if samples.iter().all(is_absorbed) {
        return Ok(());
    }
    let own =
        |&(key, time_ms): &(&[u8], i64)| Some(questions(lookup, key, &*lookup.series(key)?, &[time_ms]));
    context.ask_partners(samples.iter().filter_map(own).flatten().collect())
}

/// Changes a destination. Later samples of the same command meet its new aggregate.
pub(super) fn send(context: &mut KeyContext<'_, '_>, key: &[u8], destination: &[u8], mut update: Update) {
    // TS.ADD prefers a number to `nan` with each policy, but an update must not.
    match &mut update {
        Update::Closed(Sample { time_ms, value }) => {
            *value = Lookup::new(context).aggregate(key, destination, *time_ms).unwrap_or(*value);
        }
        Update::Corrected(Sample { time_ms, value }) if !value.is_finite() => {
            send(context, key, destination, Update::Removed(*time_ms, *time_ms));
        }
        _ => {}
    }
    let (time_ms, value) = match update {
        Update::Closed(Sample { time_ms, value }) | Update::Corrected(Sample { time_ms, value }) => {
            (time_ms, Some(value))
        }
        Update::Removed(from_ms, _) => (from_ms.max(0), None),
    };
    let question = Topic::Aggregate(time_ms).question(key, destination);
    let answer = Answer(value.map(|value| Sample { time_ms, value }));
    context.change_partner(command(destination, update), question, answer.encode());
}

/// The command that has the effect of [`Series::apply`].
fn command(destination: &[u8], update: Update) -> OwnedRequest {
    let add = |Sample { time_ms, value }, policy: &[u8]| {
        let time = time_ms.to_string();
        // TS.ADD refuses infinite values.
        let value = DoubleText::shortest(if value.is_finite() { value } else { f64::NAN });
        OwnedRequest::new([
            b"TS.ADD",
            destination,
            time.as_bytes(),
            value.as_bytes(),
            b"ON_DUPLICATE",
            policy,
        ])
    };
    match update {
        Update::Closed(sample) => add(sample, b"FIRST"),
        Update::Corrected(sample) => add(sample, b"LAST"),
        Update::Removed(from_ms, to_ms) => {
            let [from, to] = [from_ms.max(0), to_ms].map(|time_ms| time_ms.to_string());
            OwnedRequest::new([b"TS.DEL", destination, from.as_bytes(), to.as_bytes()])
        }
    }
}

fn questions(lookup: Lookup<'_>, key: &[u8], series: &Series, times_ms: &[i64]) -> Vec<Question> {
    let mut questions = Vec::new();
    for rule in series.rules.iter().filter(|rule| !lookup.share_slot(key, &rule.destination)) {
        let around = |&time_ms: &i64| rule.neighbours(&series.samples, time_ms, time_ms).chain([time_ms]);
        let spans = times_ms.iter().flat_map(around).map(|time_ms| rule.grid.span(time_ms));
        let spans = spans.chain(rule.passed_bucket(&series.samples, 0));
        let aggregates =
            spans.chain(rule.open.map(|open| open.span)).map(|span| Topic::Aggregate(span.time_ms()));
        questions.extend(aggregates.chain([Topic::Link]).map(|topic| topic.question(key, &rule.destination)));
    }
    questions
}
