//! OBJECT and MEMORY USAGE, which describe the storage of a value.

use crate::access;
use crate::context::KeyContext;
use crate::database::Found;
use crate::entry::Text;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};

const IDLE_TIME_UNDER_LFU: ErrorReply = ErrorReply::new(
    "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between \
     policies at runtime LRU and LFU data will take some time to adjust.",
);
const FREQUENCY_UNDER_LRU: ErrorReply = ErrorReply::new(
    "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching \
     between policies at runtime LRU and LFU data will take some time to adjust.",
);

/// Redis shares the integers in this range between all keys. It reports the maximum reference count for them.
const SHARED_INTEGERS: std::ops::Range<i64> = 0..10_000;
const SHARED_REFERENCES: i64 = i32::MAX as i64;

/// Finds a key for inspection and replies null if it does not exist.
/// The lookup counts as a hit or miss, but does not update the access data of the key.
fn inspect(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
) -> Result<Option<Found>, ErrorReply> {
    let found = context.find(arguments.take()?);
    context.effects.count_lookup(found.is_some());
    if found.is_none() {
        context.reply.null();
    }
    Ok(found)
}

pub(crate) fn encoding(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    if let Some(found) = inspect(context, arguments)? {
        let encoding = context.database().entry(found).encoding();
        context.reply.bulk(encoding.as_bytes());
    }
    Ok(())
}

pub(crate) fn refcount(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    if let Some(found) = inspect(context, arguments)? {
        let entry = context.database().entry(found);
        let is_shared =
            matches!(entry.text(), Some(Text::Integer(value)) if SHARED_INTEGERS.contains(&value));
        context.reply.integer(if is_shared && !context.options.own_integers { SHARED_REFERENCES } else { 1 });
    }
    Ok(())
}

pub(crate) fn idletime(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    if let Some(found) = inspect(context, arguments)? {
        if context.options.lfu {
            return Err(IDLE_TIME_UNDER_LFU);
        }
        let idle_s = access::lru_idle_s(context.database().entry(found).access(), context.now);
        context.reply.integer(idle_s as i64);
    }
    Ok(())
}

pub(crate) fn freq(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    if let Some(found) = inspect(context, arguments)? {
        if !context.options.lfu {
            return Err(FREQUENCY_UNDER_LRU);
        }
        let counter =
            access::lfu_counter(context.database().entry(found).access(), context.now, context.options);
        context.reply.integer(i64::from(counter));
    }
    Ok(())
}

pub(crate) fn help(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    let lines = [
        "ENCODING <key>",
        "    How the value of <key> is kept in memory.",
        "FREQ <key>",
        "    How often <key> was accessed of late, on a logarithmic scale (LFU policies only).",
        "IDLETIME <key>",
        "    Seconds since <key> was accessed (not with LFU policies).",
        "REFCOUNT <key>",
        "    How many places refer to the value of <key>.",
    ];
    context.reply.help("OBJECT", &lines);
    Ok(())
}

pub(crate) fn memory_usage(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    /// The default number of elements that are sampled in a collection.
    const SAMPLES: usize = 5;
    let key = arguments.take()?;
    let mut samples = SAMPLES;
    while arguments.take_option("SAMPLES") {
        samples = usize::try_from(arguments.take_i64()?).map_err(|_| errors::SYNTAX)?;
    }
    arguments.finish()?;
    let database = context.keyspace.database(context.database_index);
    let bytes = database.find(key).map(|found| database.memory_usage(found, samples) as i64);
    context.reply.or_null(bytes, Reply::integer);
    Ok(())
}
