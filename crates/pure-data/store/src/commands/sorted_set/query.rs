//! Commands that ask for counts, scores and ranks.

use super::{lex_interval, score_interval};
use crate::context::KeyContext;
use crate::types::sorted_set::Interval;
use crate::types::{Collection, SortedSet};
use shoal_protocol::{Arguments, Outcome, Reply, errors};

pub(crate) fn zcard(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |set, reply| reply.integer(set.map_or(0, SortedSet::len) as i64))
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
    context.read(key, |set: Option<&SortedSet>, reply| {
        reply.integer(set.map_or(0, |set| set.interval(interval, false, 0).len()) as i64);
    })
}

pub(crate) fn zscore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let member = arguments.take()?;
    context.read(key, |set: Option<&SortedSet>, reply| {
        reply.or_null(set.and_then(|set| set.score(member)), Reply::double);
    })
}

pub(crate) fn zmscore(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    context.read(arguments.take()?, |set: Option<&SortedSet>, reply| {
        reply.array(arguments.remaining());
        for member in arguments.rest() {
            reply.or_null(set.and_then(|set| set.score(member)), Reply::double);
        }
    })
}

pub(crate) fn zrank(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    rank(context, arguments, false)
}

pub(crate) fn zrevrank(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    rank(context, arguments, true)
}

fn rank(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, from_end: bool) -> Outcome {
    let key = arguments.take()?;
    let member = arguments.take()?;
    if arguments.remaining() > 1 {
        return Err(errors::wrong_arity(if from_end { "zrevrank" } else { "zrank" }));
    }
    let with_score = arguments.take_keyword("WITHSCORE");
    arguments.finish()?;
    context.read(key, |set: Option<&SortedSet>, reply| {
        let Some((set, (rank, score))) = set.and_then(|set| Some((set, set.rank(member)?))) else {
            return if with_score { reply.null_array() } else { reply.null() };
        };
        let rank = if from_end { set.len() - 1 - rank } else { rank };
        if with_score {
            reply.array(2);
            reply.integer(rank as i64);
            reply.double(score);
        } else {
            reply.integer(rank as i64);
        }
    })
}
