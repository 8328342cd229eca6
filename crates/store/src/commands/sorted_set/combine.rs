//! Unions, intersections and differences of sorted sets and sets.

use super::{store, write_scored};
use crate::commands::begin_members;
use crate::context::{Change, EventClass, KeyContext};
use crate::keyspace::CollectionRef;
use crate::types::{Collection, Set, SortedSet, Type};
use shoal_formats::listpack::Element;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};

const NEGATIVE_LIMIT: ErrorReply = ErrorReply::new("ERR LIMIT can't be negative");
const WEIGHT_NOT_A_FLOAT: ErrorReply = ErrorReply::new("ERR weight value is not a float");

#[derive(Clone, Copy, PartialEq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// The function that combines the scores of a member from several inputs.
#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
}

const AGGREGATES: [(&str, Aggregate); 3] =
    [("SUM", Aggregate::Sum), ("MIN", Aggregate::Min), ("MAX", Aggregate::Max)];

impl Aggregate {
    fn apply(self, score: f64, other: f64) -> f64 {
        match self {
            // As in Redis, the sum of two infinities with different signs is zero.
            Self::Sum => or_zero(score + other),
            Self::Min if other < score => other,
            Self::Max if other > score => other,
            Self::Min | Self::Max => score,
        }
    }
}

fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// The options of the command.
struct Query<'q> {
    keys: Vec<&'q [u8]>,
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    /// The maximum number of members to count, or 0 for all.
    limit: usize,
}

/// The result of a command.
#[derive(Clone, Copy, PartialEq)]
enum Outlet {
    Members,
    Count,
    Store,
}

impl<'q> Query<'q> {
    /// Reads the keys and the options. The types of the keys are checked before the options.
    fn take(
        context: &mut KeyContext<'_, '_>,
        arguments: &mut Arguments<'q>,
        operation: Operation,
        outlet: Outlet,
        name: &str,
    ) -> Result<Self, ErrorReply> {
        let count = arguments.take_i64()?;
        let Some(count) = usize::try_from(count).ok().filter(|count| *count > 0) else {
            return Err(ErrorReply::from(format!("ERR at least 1 input key is needed for '{name}' command")));
        };
        let keys = arguments.take_many(count)?;
        for key in &keys {
            if let Some(found) = context.find_for_read(key)
                && !matches!(context.database().entry(found).kind(), Type::SortedSet | Type::Set)
            {
                return Err(errors::WRONG_TYPE);
            }
        }
        let weights = vec![1.0; count];
        let mut query = Self { keys, weights, aggregate: Aggregate::Sum, with_scores: false, limit: 0 };
        let weighs = operation != Operation::Difference && outlet != Outlet::Count;
        while !arguments.is_empty() {
            if weighs && arguments.remaining() > count && arguments.take_keyword("WEIGHTS") {
                for weight in &mut query.weights {
                    *weight = number::parse_f64(arguments.take()?).ok_or(WEIGHT_NOT_A_FLOAT)?;
                }
            } else if weighs && arguments.take_option("AGGREGATE") {
                query.aggregate = arguments.take_choice(AGGREGATES).ok_or(errors::SYNTAX)?;
            } else if outlet == Outlet::Members && arguments.take_keyword("WITHSCORES") {
                query.with_scores = true;
            } else if outlet == Outlet::Count && arguments.take_option("LIMIT") {
                query.limit = arguments.take_count(0, NEGATIVE_LIMIT)?;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(query)
    }

    fn inputs<'a>(&self, context: &'a KeyContext<'_, '_>) -> Vec<Input<'a>> {
        let source = |key: &[u8]| {
            // All keys were looked up before. So expired keys have been deleted, or are hidden on a replica.
            let Some(found) = context.database().find(key) else { return Source::Missing };
            let (entry, index) = (context.database().entry(found), context.database_index);
            match entry.kind() {
                _ if context.is_expired(entry.expiry_ms()) => Source::Missing,
                Type::SortedSet => Source::SortedSet(context.keyspace.collection(index, found)),
                _ => Source::Set(context.keyspace.collection(index, found)),
            }
        };
        self.keys
            .iter()
            .zip(&self.weights)
            .map(|(key, &weight)| Input { source: source(key), weight })
            .collect()
    }
}

/// The value of an input key, with its weight.
struct Input<'a> {
    source: Source<'a>,
    weight: f64,
}

enum Source<'a> {
    Missing,
    SortedSet(CollectionRef<'a, SortedSet>),
    Set(CollectionRef<'a, Set>),
}

const SET_SCORE: f64 = 1.0;

impl Input<'_> {
    fn len(&self) -> usize {
        match &self.source {
            Source::Missing => 0,
            Source::SortedSet(set) => set.len(),
            Source::Set(set) => set.len(),
        }
    }

    /// Calls `visit` with each member and its score, until `visit` returns false.
    fn visit(&self, mut visit: impl FnMut(Element<'_>, f64) -> bool) {
        let _ = match &self.source {
            Source::Missing => true,
            Source::SortedSet(set) => set.iter().all(|(member, score)| visit(member, score)),
            Source::Set(set) => set.iter().all(|member| visit(member, SET_SCORE)),
        };
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.source {
            Source::Missing => None,
            Source::SortedSet(set) => set.score(member),
            Source::Set(set) => set.contains(member).then_some(SET_SCORE),
        }
    }
}

pub(crate) fn zunion(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_with_members(context, arguments, Operation::Union, "zunion")
}

pub(crate) fn zinter(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_with_members(context, arguments, Operation::Intersection, "zinter")
}

pub(crate) fn zdiff(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    reply_with_members(context, arguments, Operation::Difference, "zdiff")
}

fn reply_with_members(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    operation: Operation,
    name: &str,
) -> Outcome {
    let query = Query::take(context, &mut arguments, operation, Outlet::Members, name)?;
    let result = combine(context, &query, operation);
    let reply = &mut *context.reply;
    begin_members(reply, result.len(), query.with_scores);
    result.iter().for_each(|(member, score)| write_scored(reply, member, score, query.with_scores));
    Ok(())
}

pub(crate) fn zunionstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store_members(context, arguments, Operation::Union, "zunionstore")
}

pub(crate) fn zinterstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store_members(context, arguments, Operation::Intersection, "zinterstore")
}

pub(crate) fn zdiffstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store_members(context, arguments, Operation::Difference, "zdiffstore")
}

fn store_members(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    operation: Operation,
    name: &'static str,
) -> Outcome {
    let destination = arguments.take()?;
    let query = Query::take(context, &mut arguments, operation, Outlet::Store, name)?;
    let mut result = combine(context, &query, operation);
    result.shrink(context.settings());
    store(context, destination, result, Change::new(EventClass::SortedSet, name));
    Ok(())
}

pub(crate) fn zintercard(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let query = Query::take(context, &mut arguments, Operation::Intersection, Outlet::Count, "zintercard")?;
    let mut count = 0;
    intersect(&mut query.inputs(context), query.aggregate, |_, _| {
        count += 1;
        query.limit == 0 || count < query.limit
    });
    context.reply.integer(count as i64);
    Ok(())
}

/// Returns the result in the encoding of large sets, independent of its size.
fn combine(context: &KeyContext<'_, '_>, query: &Query<'_>, operation: Operation) -> SortedSet {
    let settings = context.settings();
    let mut result = SortedSet::with_expected(usize::MAX, 0, settings);
    let mut inputs = query.inputs(context);
    match operation {
        Operation::Union => {
            inputs.sort_by_key(Input::len);
            for input in &inputs {
                input.visit(|member, score| {
                    let score = or_zero(input.weight * score);
                    let aggregate = |before: Option<f64>| {
                        Some(before.map_or(score, |before| query.aggregate.apply(before, score)))
                    };
                    member.with_text(|member| result.update(member, settings, aggregate));
                    true
                });
            }
        }
        Operation::Intersection => intersect(&mut inputs, query.aggregate, |member, score| {
            result.insert(member, score, settings);
            true
        }),
        Operation::Difference => {
            if let Some((first, others)) = inputs.split_first_mut() {
                // The largest set comes first, because it is the most likely to have the member.
                others.sort_by_key(|input| std::cmp::Reverse(input.len()));
                first.visit(|member, score| {
                    member.with_text(|member| {
                        if others.iter().all(|other| other.score(member).is_none()) {
                            result.insert(member, score, settings);
                        }
                    });
                    true
                });
            }
        }
    }
    result
}

/// Calls `visit` with each member that all inputs have, and with its aggregated score, until `visit` returns false.
fn intersect(inputs: &mut [Input<'_>], aggregate: Aggregate, mut visit: impl FnMut(&[u8], f64) -> bool) {
    inputs.sort_by_key(Input::len);
    let Some((first, others)) = inputs.split_first() else { return };
    first.visit(|member, score| {
        let mut total = Some(or_zero(first.weight * score));
        member.with_text(|member| {
            for other in others {
                total = total.and_then(|total| {
                    other.score(member).map(|score| aggregate.apply(total, score * other.weight))
                });
            }
            total.is_none_or(|total| visit(member, total))
        })
    });
}
