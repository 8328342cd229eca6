//! Intersections, unions and differences of several sets.

use crate::commands::pop::NO_KEYS;
use crate::commands::{reply_with_element, store_result};
use crate::context::{Change, EventClass, KeyContext};
use crate::types::{Collection, Set, Settings};
use shoal_formats::listpack::{Element, Listpack};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use std::cmp::Reverse;

const TOO_MANY_KEYS: ErrorReply = ErrorReply::new("ERR Number of keys can't be greater than number of args");
const NEGATIVE_LIMIT: ErrorReply = ErrorReply::new("ERR LIMIT can't be negative");

pub(crate) fn sinter(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    with_sets(context, arguments.rest(), |sets, reply| {
        let (length, mut count) = (reply.deferred(), 0);
        intersect(&ascending(sets), |member| {
            reply_with_element(reply, member);
            count += 1;
            true
        });
        reply.finish_set(length, count);
    })
}

pub(crate) fn sintercard(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key_count = arguments.take_count(1, NO_KEYS)?;
    let keys = arguments.take_many(key_count).map_err(|_| TOO_MANY_KEYS)?;
    let mut limit = 0;
    while arguments.take_option("LIMIT") {
        limit = arguments.take_count(0, NEGATIVE_LIMIT)?;
    }
    arguments.finish()?;
    with_sets(context, keys.into_iter(), |sets, reply| {
        let mut count = 0;
        intersect(&ascending(sets), |_| {
            count += 1;
            count != limit
        });
        reply.integer(count as i64);
    })
}

pub(crate) fn sinterstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store(context, arguments, "sinterstore", |sets, settings| {
        let sets = ascending(sets);
        let mut result = match sets.first() {
            Some(Set::Integers(_)) => Set::default(),
            _ => Set::Packed(Listpack::new()),
        };
        intersect(&sets, |member| {
            insert_compact(&mut result, member, settings);
            true
        });
        result.become_integers_if_possible(settings);
        result
    })
}

pub(crate) fn sunion(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let settings = context.settings();
    with_sets(context, arguments.rest(), |sets, reply| {
        let mut present = sets.iter().flatten();
        let all = match (present.next(), present.next()) {
            (Some(only), None) => *only,
            _ => &unite(&sets, Some(settings.limits.set_max_listpack_entries), settings),
        };
        reply.set(all.len());
        all.iter().for_each(|member| reply_with_element(reply, member));
    })
}

pub(crate) fn sunionstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store(context, arguments, "sunionstore", |sets, settings| unite(&sets, None, settings))
}

pub(crate) fn sdiff(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let settings = context.settings();
    with_sets(context, arguments.rest(), |sets, reply| {
        let (length, mut count) = (reply.deferred(), 0);
        subtract(Subtraction::of(arguments.rest(), sets), settings, |member| {
            reply_with_element(reply, member);
            count += 1;
        });
        reply.finish_set(length, count);
    })
}

pub(crate) fn sdiffstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store(context, arguments, "sdiffstore", |sets, settings| {
        match Subtraction::of(arguments.rest().skip(1), sets) {
            Subtraction::Whole(first, others) => subtract_whole(first, &others, settings),
            subtraction => {
                let mut result = Set::default();
                subtract(subtraction, settings, |member| insert_compact(&mut result, member, settings));
                result
            }
        }
    })
}

/// Finds all keys in order, and passes their sets to `use_sets`. A missing key is an empty set.
fn with_sets<'q, R>(
    context: &mut KeyContext<'_, '_>,
    keys: impl Iterator<Item = &'q [u8]> + Clone,
    use_sets: impl FnOnce(Vec<Option<&Set>>, &mut Reply<'_>) -> R,
) -> Result<R, ErrorReply> {
    let expired_before = context.effects.expired;
    let mut found: Vec<_> =
        keys.clone().map(|key| context.find_collection::<Set>(key)).collect::<Result<_, _>>()?;
    if context.effects.expired != expired_before {
        // The deletion of expired keys may have moved the keys found before.
        for (found, key) in found.iter_mut().zip(keys).filter(|(found, _)| found.is_some()) {
            *found = context.database().find(key);
        }
    }
    let set = |found| context.keyspace.collection::<Set>(context.database_index, found);
    let sets: Vec<_> = found.into_iter().map(|found| found.map(set)).collect();
    Ok(use_sets(sets.iter().map(Option::as_deref).collect(), context.reply))
}

/// The sets in ascending order of size. The result is empty if one of the sets is empty.
fn ascending(sets: Vec<Option<&Set>>) -> Vec<&Set> {
    let mut sets = sets.into_iter().collect::<Option<Vec<_>>>().unwrap_or_default();
    sets.sort_by_key(|set| set.len());
    sets
}

/// Visits the members that are in all sets, until `visit` returns false. The first set must be the smallest.
fn intersect(sets: &[&Set], mut visit: impl FnMut(Element<'_>) -> bool) {
    let Some((smallest, others)) = sets.split_first() else { return };
    for member in smallest.iter() {
        if others.iter().all(|set| set.contains_element(member)) && !visit(member) {
            return;
        }
    }
}

/// Inserts a member. Tables return all members as bytes, even integers, so these are parsed again.
fn insert_compact(set: &mut Set, member: Element<'_>, settings: Settings<'_>) {
    match member {
        Element::Bytes(bytes) => set.insert(bytes, settings),
        integer => set.insert_element(integer, settings),
    };
}

/// Returns the union of all sets. `table_from` is for callers that need only the members and not the right encoding. If the
/// sets have more members than this in total, the result is a table from the start, which is faster.
fn unite(sets: &[Option<&Set>], table_from: Option<usize>, settings: Settings<'_>) -> Set {
    let mut result = Set::default();
    let most: usize = sets.iter().flatten().map(|set| set.len()).sum();
    if table_from.is_some_and(|limit| most > limit) {
        result.expect(usize::MAX, settings);
    }
    for set in sets.iter().flatten() {
        set.iter().for_each(|member| insert_compact(&mut result, member, settings));
    }
    result
}

/// The method for computing a difference.
enum Subtraction<'k> {
    Empty,
    /// Each member of the first set is searched in the others, the largest first.
    Each(&'k Set, Vec<&'k Set>),
    /// The members of the other sets are removed from a copy of the first.
    Whole(&'k Set, Vec<&'k Set>),
}

impl<'k> Subtraction<'k> {
    fn of<'q>(mut keys: impl Iterator<Item = &'q [u8]>, sets: Vec<Option<&'k Set>>) -> Self {
        let mut sets = sets.into_iter();
        let Some(first) = sets.next().flatten() else { return Self::Empty };
        if keys.next().is_some_and(|first| keys.any(|key| key == first)) {
            return Self::Empty;
        }
        let mut others: Vec<_> = sets.flatten().collect();
        let each = first.len() * (others.len() + 1);
        let whole = first.len() + others.iter().map(|set| set.len()).sum::<usize>();
        // A search ends early if one of the first sets has the member. So its estimated cost is halved.
        if each / 2 <= whole {
            others.sort_by_key(|set| Reverse(set.len()));
            Self::Each(first, others)
        } else {
            Self::Whole(first, others)
        }
    }
}

/// Calls `visit` with each member of the difference.
fn subtract(subtraction: Subtraction<'_>, settings: Settings<'_>, visit: impl FnMut(Element<'_>)) {
    match subtraction {
        Subtraction::Empty => {}
        Subtraction::Each(first, others) => {
            first
                .iter()
                .filter(|member| !others.iter().any(|set| set.contains_element(*member)))
                .for_each(visit);
        }
        Subtraction::Whole(first, others) => {
            subtract_whole(first, &others, settings).iter().for_each(visit);
        }
    }
}

fn subtract_whole(first: &Set, others: &[&Set], settings: Settings<'_>) -> Set {
    let mut result = Set::default();
    first.iter().for_each(|member| insert_compact(&mut result, member, settings));
    for set in others {
        if result.is_empty() {
            break;
        }
        set.iter().for_each(|member| {
            member.with_text(|text| result.remove(text, settings));
        });
    }
    result
}

/// Combines the sets after the first key, and stores the result under that key.
fn store(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    event: &'static str,
    combine: impl FnOnce(Vec<Option<&Set>>, Settings<'_>) -> Set,
) -> Outcome {
    let (destination, settings) = (arguments.take()?, context.settings());
    let result = with_sets(context, arguments.rest(), |sets, _| combine(sets, settings))?;
    store_result(context, destination, result, Change::new(EventClass::Set, event));
    Ok(())
}
