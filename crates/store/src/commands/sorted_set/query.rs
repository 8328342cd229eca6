//! Commands that ask for counts, scores and ranks.

use super::{lex_interval, score_interval};
use crate::context::KeyContext;
use crate::types::sorted_set::Interval;
use crate::types::{Collection, SortedSet};
use shoal_protocol::{Arguments, Outcome, errors};

pub(crate) fn zcard(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let found = context.find_collection::<SortedSet>(arguments.take()?)?;
    let length = found
        .map_or(0, |found| context.keyspace.collection::<SortedSet>(context.database_index, found).len());
    context.reply.integer(length as i64);
    Ok(())
}

pub(crate) fn zcount(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let interval = score_interval(arguments.take()?, arguments.take()?)?;
    count(context, key, &interval)
}

pub(crate) fn zlexcount(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let interval = lex_interval(arguments.take()?, arguments.take()?)?;
    count(context, key, &interval)
}

fn count(context: &mut KeyContext<'_, '_>, key: &[u8], interval: &Interval<'_>) -> Outcome {
    let found = context.find_collection::<SortedSet>(key)?;
    let count = found.map_or(0, |found| {
        context
            .keyspace
            .collection::<SortedSet>(context.database_index, found)
            .interval(interval, false, 0)
            .len()
    });
    context.reply.integer(count as i64);
    Ok(())
}

pub(crate) fn zscore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let found = context.find_collection::<SortedSet>(arguments.take()?)?;
    let member = arguments.take()?;
    let score = found.and_then(|found| {
        context.keyspace.collection::<SortedSet>(context.database_index, found).score(member)
    });
    match score {
        Some(score) => context.reply.double(score),
        None => context.reply.null(),
    }
    Ok(())
}

pub(crate) fn zmscore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let found = context.find_collection::<SortedSet>(arguments.take()?)?;
    let set = found.map(|found| context.keyspace.collection::<SortedSet>(context.database_index, found));
    context.reply.array(arguments.remaining());
    for member in arguments.rest() {
        match set.as_ref().and_then(|set| set.score(member)) {
            Some(score) => context.reply.double(score),
            None => context.reply.null(),
        }
    }
    Ok(())
}

pub(crate) fn zrank(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    rank(context, arguments, false)
}

pub(crate) fn zrevrank(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    rank(context, arguments, true)
}

fn rank(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, from_end: bool) -> Outcome {
    let (key, member) = (arguments.take()?, arguments.take()?);
    if arguments.remaining() > 1 {
        return Err(errors::wrong_arity(if from_end { "zrevrank" } else { "zrank" }));
    }
    let with_score = arguments.take_keyword("WITHSCORE");
    arguments.finish()?;
    let found = context.find_collection::<SortedSet>(key)?;
    let rank = found.and_then(|found| {
        let set = context.keyspace.collection::<SortedSet>(context.database_index, found);
        let (rank, score) = set.rank(member)?;
        Some((if from_end { set.len() - 1 - rank } else { rank }, score))
    });
    match rank {
        Some((rank, score)) if with_score => {
            context.reply.array(2);
            context.reply.integer(rank as i64);
            context.reply.double(score);
        }
        Some((rank, _)) => context.reply.integer(rank as i64),
        None if with_score => context.reply.null_array(),
        None => context.reply.null(),
    }
    Ok(())
}
