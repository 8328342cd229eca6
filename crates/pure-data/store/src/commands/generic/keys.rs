//! DEL, EXISTS and other commands for whole keys or databases.

use super::{check_database, is_clustered};
use crate::context::{Change, KeyContext};
use crate::prefetch::KeysAhead;
use shoal_protocol::{Arguments, ErrorReply, Outcome, number};
use std::ops::Range;

const SWAPDB_IN_CLUSTER: ErrorReply = ErrorReply::new("ERR SWAPDB is not allowed in cluster mode");
const INVALID_FIRST: ErrorReply = ErrorReply::new("ERR invalid first DB index");
const INVALID_SECOND: ErrorReply = ErrorReply::new("ERR invalid second DB index");

/// DEL and UNLINK. They do the same here, because large values are always freed later.
pub(crate) fn del(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    count_keys(context, arguments, |context, key| {
        context.find(key).map(|found| context.remove(found, key, Change::DELETION)).is_some()
    })
}

pub(crate) fn exists(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    count_keys(context, arguments, |context, key| context.peek(key).is_some())
}

pub(crate) fn touch(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    count_keys(context, arguments, |context, key| context.find_for_read(key).is_some())
}

/// Replies with the number of keys for which `visit` returns true.
fn count_keys(
    context: &mut KeyContext<'_, '_>,
    arguments: Arguments<'_>,
    visit: impl Fn(&mut KeyContext<'_, '_>, &[u8]) -> bool,
) -> Outcome {
    let mut count = 0;
    let mut keys = KeysAhead::new(arguments.rest());
    while let Some(key) = keys.next(context) {
        count += i64::from(visit(context, key));
    }
    context.reply.integer(count);
    Ok(())
}

pub(crate) fn type_name(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = match context.peek(arguments.take()?) {
        Some(found) => context.database().entry(found).type_name(),
        None => "none",
    };
    context.reply.simple(name);
    Ok(())
}

pub(crate) fn dbsize(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    let (length, _) = context.database().visible_len();
    context.reply.integer(length as i64);
    Ok(())
}

pub(crate) fn flushdb(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    flush(context, arguments, context.database_index..context.database_index + 1)
}

pub(crate) fn flushall(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    flush(context, arguments, 0..context.keyspace.database_count())
}

/// Empties databases. With SYNC, the client wants the memory to be freed before the reply.
fn flush(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, indexes: Range<usize>) -> Outcome {
    let at_once = arguments.take_choice([("SYNC", true), ("ASYNC", false)]).unwrap_or(false);
    arguments.finish()?;
    indexes.for_each(|index| context.flush(index, at_once));
    // The command is propagated even if the database was empty.
    // Replicas may still have keys that have expired here.
    context.effects.propagate_always();
    context.reply.ok();
    Ok(())
}

pub(crate) fn swapdb(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    if is_clustered(context) {
        return Err(SWAPDB_IN_CLUSTER);
    }
    let number = |word, error: ErrorReply| {
        number::parse_i64(word).and_then(|number| i32::try_from(number).ok()).ok_or(error)
    };
    let first = number(arguments.take()?, INVALID_FIRST)?;
    let second = number(arguments.take()?, INVALID_SECOND)?;
    let first = check_database(context, first)?;
    let second = check_database(context, second)?;
    context.swap(first, second);
    context.reply.ok();
    Ok(())
}
