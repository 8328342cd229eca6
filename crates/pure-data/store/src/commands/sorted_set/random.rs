//! ZRANDMEMBER.

use super::write_scored;
use crate::commands::random::RandomCount;
use crate::commands::{begin_members, reply_empty, reply_with_element};
use crate::context::KeyContext;
use crate::long_read::sets_aside;
use crate::types::{Collection, SortedSet};
use shoal_protocol::{Arguments, Outcome};
use shoal_state_machine::Rng;
use std::collections::BTreeSet;

pub(crate) fn zrandmember(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if arguments.is_empty() {
        return one(context, key);
    }
    let (count, with_scores) = RandomCount::take_with(arguments, "WITHSCORES")?;
    let Some(found) = context.find_collection::<SortedSet>(key)? else { return reply_empty(context) };
    let available = context.keyspace.collection::<SortedSet>(context.database_index, found).len();
    if sets_aside(context, count.length(available), [key]) {
        return Ok(());
    }
    let set = context.keyspace.collection::<SortedSet>(context.database_index, found);
    let reply = &mut *context.reply;
    let rng = &mut *context.rng;
    let length = count.length(set.len());
    begin_members(reply, length, with_scores);
    match count {
        RandomCount::Repeated(count) => {
            for _ in 0..count {
                if context.access.gives_up(reply) {
                    break;
                }
                if let Some((member, score)) = set.random(|| rng.next_u64()) {
                    write_scored(reply, member, score, with_scores);
                }
            }
        }
        RandomCount::Distinct(_) if length == set.len() => {
            set.iter().for_each(|(member, score)| write_scored(reply, member, score, with_scores));
        }
        RandomCount::Distinct(_) => {
            let indexes = distinct_indexes(set.len(), length, rng).into_iter();
            set.visit_indexes(indexes, |member, score| write_scored(reply, member, score, with_scores));
        }
    }
    Ok(())
}

fn one(context: &mut KeyContext<'_, '_>, key: &[u8]) -> Outcome {
    let found = context.find_collection::<SortedSet>(key)?;
    let set = found.map(|found| context.keyspace.collection::<SortedSet>(context.database_index, found));
    let drawn = set.as_ref().and_then(|set| set.random(|| context.rng.next_u64()));
    context.reply.or_null(drawn.map(|(member, _)| member), reply_with_element);
    Ok(())
}

/// Selects `count` different numbers below `length`. All combinations have the same probability, and the
/// number of steps is `count`. The method is Floyd's algorithm (Bentley, Communications of the ACM, September
/// 1987).
fn distinct_indexes(length: usize, count: usize, rng: &mut Rng) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    for last in length - count..length {
        let index = rng.index(last + 1);
        if !chosen.insert(index) {
            chosen.insert(last);
        }
    }
    chosen
}
