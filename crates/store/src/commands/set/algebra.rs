//! Intersections, unions and differences of several sets.

use crate::commands::reply_with_element;
use crate::context::{Change, EventClass, KeyContext};
use crate::database::Found;
use crate::entry::NewValue;
use crate::keyspace::{CollectionRef, Keyspace};
use crate::types::{Collection, Set, Settings};
use shoal_formats::listpack::{Element, Listpack};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};
use std::cmp::Reverse;

const NO_KEYS: ErrorReply = ErrorReply::new("ERR numkeys should be greater than 0");
const TOO_MANY_KEYS: ErrorReply = ErrorReply::new("ERR Number of keys can't be greater than number of args");
const NEGATIVE_LIMIT: ErrorReply = ErrorReply::new("ERR LIMIT can't be negative");

pub(crate) fn sinter(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let keys: Vec<&[u8]> = arguments.rest().collect();
    let found = find_sets(context, &keys)?;
    let sets = ascending(sets_of(&context.keyspace, context.database_index, &found));
    let length = context.reply.deferred();
    let mut count = 0;
    intersect(&sets, |member| {
        reply_with_element(context.reply, member);
        count += 1;
        true
    });
    context.reply.finish_set(length, count);
    Ok(())
}

pub(crate) fn sintercard(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key_count = number::parse_i64(arguments.take()?).filter(|count| *count > 0).ok_or(NO_KEYS)?;
    let key_count = usize::try_from(key_count).unwrap_or(usize::MAX);
    if key_count > arguments.remaining() {
        return Err(TOO_MANY_KEYS);
    }
    let mut keys = Vec::with_capacity(key_count);
    for _ in 0..key_count {
        keys.push(arguments.take()?);
    }
    let mut limit = 0;
    while !arguments.is_empty() {
        if !arguments.take_keyword("LIMIT") || arguments.is_empty() {
            return Err(errors::SYNTAX);
        }
        limit = number::parse_i64(arguments.take()?).filter(|limit| *limit >= 0).ok_or(NEGATIVE_LIMIT)?;
    }
    let found = find_sets(context, &keys)?;
    let sets = ascending(sets_of(&context.keyspace, context.database_index, &found));
    let mut count = 0;
    intersect(&sets, |_| {
        count += 1;
        count != limit
    });
    context.reply.integer(count);
    Ok(())
}

pub(crate) fn sinterstore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let destination = arguments.take()?;
    let keys: Vec<&[u8]> = arguments.rest().collect();
    let found = find_sets(context, &keys)?;
    let settings = context.settings();
    let sets = ascending(sets_of(&context.keyspace, context.database_index, &found));
    let mut result = match sets.first().map(|set| &**set) {
        Some(Set::Integers(_)) => Set::default(),
        _ => Set::Packed(Listpack::new()),
    };
    intersect(&sets, |member| {
        insert_compact(&mut result, member, settings);
        true
    });
    result.become_integers_if_possible(settings);
    drop(sets);
    store(context, destination, result, "sinterstore")
}

pub(crate) fn sunion(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let keys: Vec<&[u8]> = arguments.rest().collect();
    let found = find_sets(context, &keys)?;
    let settings = context.settings();
    let sets = sets_of(&context.keyspace, context.database_index, &found);
    let mut present = sets.iter().flatten();
    match (present.next(), present.next()) {
        (None, _) => context.reply.set(0),
        (Some(only), None) => {
            context.reply.set(only.len());
            only.iter().for_each(|member| reply_with_element(context.reply, member));
        }
        _ => {
            let all = unite(&sets, Some(context.options.limits.set_max_listpack_entries), settings);
            context.reply.set(all.len());
            all.iter().for_each(|member| reply_with_element(context.reply, member));
        }
    }
    Ok(())
}

pub(crate) fn sunionstore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let destination = arguments.take()?;
    let keys: Vec<&[u8]> = arguments.rest().collect();
    let found = find_sets(context, &keys)?;
    let settings = context.settings();
    let sets = sets_of(&context.keyspace, context.database_index, &found);
    let result = unite(&sets, None, settings);
    drop(sets);
    store(context, destination, result, "sunionstore")
}

pub(crate) fn sdiff(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let keys: Vec<&[u8]> = arguments.rest().collect();
    let found = find_sets(context, &keys)?;
    let settings = context.settings();
    let sets = sets_of(&context.keyspace, context.database_index, &found);
    let length = context.reply.deferred();
    let mut count = 0;
    subtract(Subtraction::of(&keys, sets), settings, |member| {
        reply_with_element(context.reply, member);
        count += 1;
    });
    context.reply.finish_set(length, count);
    Ok(())
}

pub(crate) fn sdiffstore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let destination = arguments.take()?;
    let keys: Vec<&[u8]> = arguments.rest().collect();
    let found = find_sets(context, &keys)?;
    let settings = context.settings();
    let sets = sets_of(&context.keyspace, context.database_index, &found);
    let result = match Subtraction::of(&keys, sets) {
        Subtraction::Each { first, others } => {
            let mut result = Set::default();
            subtract(Subtraction::Each { first, others }, settings, |member| {
                insert_compact(&mut result, member, settings);
            });
            result
        }
        Subtraction::Whole { first, others } => subtract_whole(&first, &others, settings),
        Subtraction::Empty => Set::default(),
    };
    store(context, destination, result, "sdiffstore")
}

/// Finds all keys in order. A missing key is an empty set.
fn find_sets(context: &mut KeyContext<'_, '_>, keys: &[&[u8]]) -> Result<Vec<Option<Found>>, ErrorReply> {
    let expired_before = context.effects.expired;
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        found.push(context.find_collection::<Set>(key)?);
    }
    if context.effects.expired != expired_before {
        // The deletion of expired keys may have moved the keys found before.
        for (found, key) in found.iter_mut().zip(keys).filter(|(found, _)| found.is_some()) {
            *found = context.database().find(key);
        }
    }
    Ok(found)
}

type SetRef<'k> = CollectionRef<'k, Set>;

fn sets_of<'k>(
    keyspace: &'k Keyspace,
    database_index: usize,
    found: &[Option<Found>],
) -> Vec<Option<SetRef<'k>>> {
    let set = |found: &Option<Found>| found.map(|found| keyspace.collection::<Set>(database_index, found));
    found.iter().map(set).collect()
}

/// The sets in ascending order of size. The result is empty if one of the sets is empty.
fn ascending(sets: Vec<Option<SetRef<'_>>>) -> Vec<SetRef<'_>> {
    let mut sets = sets.into_iter().collect::<Option<Vec<_>>>().unwrap_or_default();
    sets.sort_by_key(|set| set.len());
    sets
}

/// Visits the members that are in all sets, until `visit` returns false. The first set must be the smallest.
fn intersect(sets: &[SetRef<'_>], mut visit: impl FnMut(Element<'_>) -> bool) {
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
fn unite(sets: &[Option<SetRef<'_>>], table_from: Option<usize>, settings: Settings<'_>) -> Set {
    let mut result = Set::default();
    let most: usize = sets.iter().flatten().map(|set| set.len()).sum();
    if let Some(limit) = table_from
        && most > limit
    {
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
    Each {
        first: SetRef<'k>,
        others: Vec<SetRef<'k>>,
    },
    /// The members of the other sets are removed from a copy of the first.
    Whole {
        first: SetRef<'k>,
        others: Vec<SetRef<'k>>,
    },
}

impl<'k> Subtraction<'k> {
    fn of(keys: &[&[u8]], sets: Vec<Option<SetRef<'k>>>) -> Self {
        let mut sets = sets.into_iter();
        let Some(first) = sets.next().flatten() else { return Self::Empty };
        if keys[1..].contains(&keys[0]) {
            return Self::Empty;
        }
        let mut others: Vec<_> = sets.flatten().collect();
        let each = first.len() * (others.len() + 1);
        let whole = first.len() + others.iter().map(|set| set.len()).sum::<usize>();
        // A search ends early if one of the first sets has the member. So its estimated cost is halved.
        if each / 2 <= whole {
            others.sort_by_key(|set| Reverse(set.len()));
            Self::Each { first, others }
        } else {
            Self::Whole { first, others }
        }
    }
}

/// Calls `visit` with each member of the difference.
fn subtract(subtraction: Subtraction<'_>, settings: Settings<'_>, mut visit: impl FnMut(Element<'_>)) {
    match subtraction {
        Subtraction::Empty => {}
        Subtraction::Each { first, others } => {
            for member in first.iter() {
                if !others.iter().any(|set| set.contains_element(member)) {
                    visit(member);
                }
            }
        }
        Subtraction::Whole { first, others } => {
            subtract_whole(&first, &others, settings).iter().for_each(visit);
        }
    }
}

fn subtract_whole(first: &SetRef<'_>, others: &[SetRef<'_>], settings: Settings<'_>) -> Set {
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

/// Stores a result under a key, replacing any value. An empty result deletes the key.
fn store(context: &mut KeyContext<'_, '_>, destination: &[u8], result: Set, event: &'static str) -> Outcome {
    let found = context.find_for_write(destination);
    let length = result.len();
    if length > 0 {
        context.store(
            found,
            destination,
            NewValue::from(result),
            Some(None),
            Change::new(EventClass::Set, event),
        );
    } else if let Some(found) = found {
        context.remove(found, destination, Change::DELETION);
    }
    context.reply.integer(length as i64);
    Ok(())
}
