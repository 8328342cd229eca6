//! Intersections, unions and differences of several sets.

use crate::commands::operand::{self, Finder, Operand, SET_SCORE};
use crate::commands::pop::NO_KEYS;
use crate::commands::{find_all, reply_with_element, store_result};
use crate::context::{Change, EventClass, KeyContext};
use crate::hasher::Hasher;
use crate::types::draft::Drafted;
use crate::types::{Collection, Set, Settings, Type};
use shoal_formats::intset::Intset;
use shoal_formats::listpack::Element;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};

const TOO_MANY_KEYS: ErrorReply = ErrorReply::new("ERR Number of keys can't be greater than number of args");
const NEGATIVE_LIMIT: ErrorReply = ErrorReply::new("ERR LIMIT can't be negative");

pub(crate) fn sinter(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let hasher = context.settings().hasher;
    with_sets(context, arguments.rest(), |sets, reply| {
        let (length, mut count) = (reply.deferred(), 0);
        intersect(&ascending(sets), hasher, |member| {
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
    let hasher = context.settings().hasher;
    with_sets(context, keys.into_iter(), |sets, reply| {
        let mut count = 0;
        intersect(&ascending(sets), hasher, |_| {
            count += 1;
            count != limit
        });
        reply.integer(count as i64);
    })
}

pub(crate) fn sinterstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store(context, arguments, "sinterstore", |sets, settings| {
        let sets = ascending(sets);
        if let [Set::Integers(first), Set::Integers(second)] = sets[..]
            && first.len() <= settings.limits.set_max_intset_entries
        {
            return Set::from_intset(first.intersection(second), settings);
        }
        let mut members = Vec::new();
        intersect(&sets, settings.hasher, |member| {
            members.push(Drafted::new(member, SET_SCORE));
            true
        });
        Set::from_distinct(&members, !matches!(sets.first(), Some(Set::Integers(_))), settings)
    })
}

pub(crate) fn sunion(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let settings = context.settings();
    with_sets(context, arguments.rest(), |sets, reply| {
        let sets: Vec<_> = sets.into_iter().flatten().collect();
        let total: usize = sets.iter().map(|set| set.len()).sum();
        match sets[..] {
            [only] => reply_with_set(reply, only),
            // A small result has the order of its encoding, as in Redis.
            _ if total <= settings.limits.set_max_listpack_entries => {
                reply_with_set(reply, &united_set(&sets, settings));
            }
            _ => reply_with_members(reply, &unite(&sets, settings.hasher)),
        }
    })
}

pub(crate) fn sunionstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store(context, arguments, "sunionstore", |sets, settings| {
        united_set(&sets.into_iter().flatten().collect::<Vec<_>>(), settings)
    })
}

pub(crate) fn sdiff(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let settings = context.settings();
    with_sets(context, arguments.rest(), |sets, reply| match Subtraction::of(arguments.rest(), sets) {
        Subtraction::Empty => reply.set(0),
        Subtraction::Each(first, others) => {
            reply_with_members(reply, &subtract_each(first, &others, settings));
        }
        Subtraction::Whole(first, others) => reply_with_set(reply, &subtract_whole(first, &others, settings)),
    })
}

pub(crate) fn sdiffstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    store(context, arguments, "sdiffstore", |sets, settings| {
        match Subtraction::of(arguments.rest().skip(1), sets) {
            Subtraction::Empty => Set::default(),
            Subtraction::Each(first, others) => {
                Set::from_distinct(&subtract_each(first, &others, settings), false, settings)
            }
            Subtraction::Whole(first, others) => subtract_whole(first, &others, settings),
        }
    })
}

fn reply_with_set(reply: &mut Reply<'_>, set: &Set) {
    reply.set(set.len());
    set.iter().for_each(|member| reply_with_element(reply, member));
}

fn reply_with_members(reply: &mut Reply<'_>, members: &[Drafted<'_>]) {
    reply.set(members.len());
    members.iter().for_each(|drafted| reply_with_element(reply, drafted.member));
}

/// Finds all keys in order, and passes their sets to `use_sets`. A missing key is an empty set.
fn with_sets<'q, R>(
    context: &mut KeyContext<'_, '_>,
    keys: impl Iterator<Item = &'q [u8]> + Clone,
    use_sets: impl FnOnce(Vec<Option<&Set>>, &mut Reply<'_>) -> R,
) -> Result<R, ErrorReply> {
    let found = find_all(context, keys, Type::Set)?;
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
fn intersect<'a>(sets: &[&'a Set], hasher: Hasher, mut visit: impl FnMut(Element<'a>) -> bool) {
    let Some((smallest, others)) = sets.split_first() else { return };
    let mut others: Vec<_> = others.iter().map(|set| Finder::new(Operand::Set(set), hasher)).collect();
    for member in smallest.iter() {
        if others.iter_mut().all(|set| set.score(member).is_some()) && !visit(member) {
            return;
        }
    }
}

/// The members of all sets, in the order in which they first occur.
fn unite<'a>(sets: &[&'a Set], hasher: Hasher) -> Vec<Drafted<'a>> {
    let mut draft = operand::draft_for_union(sets.iter().map(|set| set.len()), hasher);
    for set in sets {
        set.iter().for_each(|member| draft.insert(member, SET_SCORE, |score, _| score));
    }
    draft.into_members()
}

fn united_set(sets: &[&Set], settings: Settings<'_>) -> Set {
    /// Intsets with up to this many integers in total are united by sorting, which needs no hashes.
    const SORTED_MAX: usize = 4096;
    let mut integers = Vec::new();
    for set in sets {
        match set {
            Set::Integers(intset) if integers.len() + intset.len() <= SORTED_MAX => {
                integers.extend(intset.iter());
            }
            _ => return Set::from_distinct(&unite(sets, settings.hasher), false, settings),
        }
    }
    Set::from_intset(Intset::from_integers(integers), settings)
}

/// The method for computing a difference.
enum Subtraction<'k> {
    Empty,
    /// Each member of the first set is searched in the others.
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
        let others: Vec<_> = sets.flatten().collect();
        let each = first.len() * (others.len() + 1);
        let whole = first.len() + others.iter().map(|set| set.len()).sum::<usize>();
        // A search ends early if one of the first sets has the member. So its estimated cost is halved.
        if each / 2 <= whole { Self::Each(first, others) } else { Self::Whole(first, others) }
    }
}

fn subtract_each<'a>(first: &'a Set, others: &[&'a Set], settings: Settings<'_>) -> Vec<Drafted<'a>> {
    operand::difference(Operand::Set(first), others.iter().map(|set| Operand::Set(set)), settings.hasher)
}

fn subtract_whole(first: &Set, others: &[&Set], settings: Settings<'_>) -> Set {
    let mut result = Set::from_distinct(&subtract_each(first, &[], settings), false, settings);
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
