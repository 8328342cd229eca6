//! RESTORE, which creates a key from the payload of DUMP.

use crate::access;
use crate::commands::delete_key;
use crate::commands::expiry::is_already_past;
use crate::context::{Change, EventClass, KeyContext};
use crate::entry::Entry;
use crate::snapshot::{self, BadValue, BuildOptions};
use shoal_formats::dump_payload;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, errors, number};

const INVALID_TTL: ErrorReply = ErrorReply::new("ERR Invalid TTL value, must be >= 0");
const INVALID_IDLE_TIME: ErrorReply = ErrorReply::new("ERR Invalid IDLETIME value, must be >= 0");
const INVALID_FREQUENCY: ErrorReply = ErrorReply::new("ERR Invalid FREQ value, must be >= 0 and <= 255");
const WRONG_PAYLOAD: ErrorReply = ErrorReply::new("ERR DUMP payload version or checksum are wrong");
const BAD_FORMAT: ErrorReply = ErrorReply::new("ERR Bad data format");
const NO_ROOM: ErrorReply =
    ErrorReply::new("OOM The moved key does not fit into 'maxmemory'. Raise it, and continue the move");

/// The memory for a key that MIGRATE sends.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub free_bytes: usize,
    /// The need of a key that did not fit.
    pub wanted_bytes: Option<usize>,
}

#[derive(Default)]
struct Options {
    replace: bool,
    absolute: bool,
    idle_s: Option<u64>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(mut arguments: Arguments<'_>) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        while !arguments.is_empty() {
            if arguments.take_keyword("REPLACE") {
                options.replace = true;
            } else if arguments.take_keyword("ABSTTL") {
                options.absolute = true;
            } else if options.frequency.is_none() && arguments.take_option("IDLETIME") {
                options.idle_s = Some(u64::try_from(arguments.take_i64()?).map_err(|_| INVALID_IDLE_TIME)?);
            } else if options.idle_s.is_none() && arguments.take_option("FREQ") {
                options.frequency = Some(u8::try_from(arguments.take_i64()?).map_err(|_| INVALID_FREQUENCY)?);
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }
}

pub(crate) fn restore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    restore_within(context, arguments, None)
}

/// Runs RESTORE, unless the keys would grow by more than the free bytes of `room`.
///
/// # Errors
/// Those of RESTORE, or the key does not fit.
pub fn restore_within(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    room: Option<&mut Room>,
) -> Outcome {
    let key = arguments.take()?;
    let ttl = arguments.take()?;
    let payload = arguments.take()?;
    let options = Options::parse(arguments)?;
    if !options.replace && context.find_for_write(key).is_some() {
        return Err(errors::BUSY_KEY);
    }
    let ttl = number::parse_i64(ttl).ok_or(errors::NOT_AN_INTEGER)?;
    if ttl < 0 {
        return Err(INVALID_TTL);
    }
    // A primary of Redis 8 sends the keys of migrating slots with a checksum of zero.
    let is_unsummed =
        context.options.skip_checksum || context.access.from_primary && payload.ends_with(&[0; 8]);
    let reader = dump_payload::read(payload, !is_unsummed).map_err(|_| WRONG_PAYLOAD)?;
    // Clients can send any bytes, so RESTORE always makes all checks.
    let hasher = context.keyspace.hasher();
    let build = BuildOptions { check_duplicates: true, ..BuildOptions::new(context.options, hasher) };
    let expiry_ms = match ttl {
        0 => None,
        ttl if options.absolute => Some(ttl),
        ttl => Some(ttl.saturating_add(context.now.unix_ms() as i64)),
    };
    let made =
        snapshot::read_value(reader, &build, |value| Entry::new(key, value, expiry_ms.map(|at| at as u64)));
    let mut entry = made.map_err(|problem| {
        let error = match &problem {
            BadValue::Format(problem) if problem.is_unsupported() => {
                format!("{BAD_FORMAT}: {problem}").into()
            }
            _ => BAD_FORMAT,
        };
        context.effects.refuse_payload(problem);
        error
    })?;
    // As in Redis 7.2, REPLACE overwrites an expired key without expiring it first.
    let before = context.keyspace.database(context.database_index).find(key);
    if expiry_ms.is_some_and(|at| is_already_past(context, at)) {
        if let Some(found) = before {
            delete_key(context, found, key, false);
        }
        context.reply.ok();
        return Ok(());
    }
    if let Some(room) = room {
        let freed_bytes = before.map_or(0, |found| context.database().entry(found).size_bytes(0));
        let factor = context.database().indexing().map_or(1, |indexing| indexing.memory_factor(&entry));
        let wanted_bytes = entry.size_bytes(0).saturating_sub(freed_bytes) * factor;
        if wanted_bytes > room.free_bytes {
            room.wanted_bytes = Some(wanted_bytes);
            return Err(NO_ROOM);
        }
    }
    entry.set_blessed(dump_payload::is_blessed(payload));
    entry.set_access(access::restored(
        &context.keyspace,
        context.now,
        context.options.lfu,
        options.idle_s,
        options.frequency,
    ));
    context.put(context.database_index, key, before, entry, Change::new(EventClass::Generic, "restore"));
    if !options.absolute
        && let Some(at) = expiry_ms
    {
        propagate_absolute(context, arguments, at);
    }
    context.reply.ok();
    Ok(())
}

/// Propagates the request with an absolute expiry time.
fn propagate_absolute(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>, expiry_ms: i64) {
    /// The index of the time to live.
    const TTL_INDEX: usize = 2;
    if context.effects.skip_propagation {
        return;
    }
    let request = arguments.request();
    let mut absolute = OwnedRequest::new([b"RESTORE"]);
    for index in 1..request.len() {
        match index {
            TTL_INDEX => absolute.push(itoa::Buffer::new().format(expiry_ms).as_bytes()),
            _ => absolute.push_from(request, index),
        }
    }
    absolute.push(b"ABSTTL");
    context.propagate_request_instead(absolute);
}
