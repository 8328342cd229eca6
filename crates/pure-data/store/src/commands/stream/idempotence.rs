//! The options IDMP and IDMPAUTO of XADD, and the commands XCFGSET and XIDMPRECORD.
//! Source of the rules: Redis 8.8.

use super::ids;
use crate::context::{Change, Editor, KeyContext};
use crate::database::Found;
use crate::types::stream::{Idempotence, ROUND_INTERVAL_MS, Stream, StreamId, Window};
use crate::types::{Settings, Type};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_128;

const NO_SETTING: ErrorReply = ErrorReply::new("ERR At least one parameter must be specified");
const EMPTY_PRODUCER: ErrorReply = ErrorReply::new("ERR producer ID must be non-empty");
const EMPTY_MESSAGE: ErrorReply = ErrorReply::new("ERR idempotent ID must be non-empty");
const NO_ENTRY: ErrorReply = ErrorReply::new("ERR No such message in stream");
const OTHER_ENTRY: ErrorReply =
    ErrorReply::new("ERR IID already exists for this producer with a different stream ID");

/// A primary keeps its records this much longer. A replica of Redis removes its own once per second, and
/// until then it would drop an entry that the primary has added again.
const GRACE_MS: u64 = 2000;

/// The option IDMP or IDMPAUTO.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender<'q> {
    pub producer: &'q [u8],
    /// The name of the message. `None` means the digest of its content.
    pub message: Option<&'q [u8]>,
}

impl<'q> Sender<'q> {
    pub fn new(producer: &'q [u8], message: Option<&'q [u8]>) -> Result<Self, ErrorReply> {
        let option = if message.is_some() { "IDMP" } else { "IDMPAUTO" };
        let missing = match message {
            _ if producer.is_empty() => "producer",
            Some([]) => "idempotent",
            _ => return Ok(Self { producer, message }),
        };
        Err(format!("ERR syntax error, {option} requires a non-empty {missing} ID").into())
    }
}

/// The name that IDMPAUTO gives to a message. The order of the pairs does not matter.
/// Redis computes the same bytes.
pub(super) fn content_digest(words: &[&[u8]]) -> [u8; 16] {
    let mut sums = [0_u64; 2];
    let mut parities = [0_u64; 2];
    let mut pair = Vec::with_capacity(256);
    for [field, value] in words.as_chunks().0 {
        pair.clear();
        [field, &(field.len() as u64).to_le_bytes()[..], value]
            .iter()
            .for_each(|part| pair.extend_from_slice(part));
        let hash = xxh3_128(&pair);
        for (index, half) in [hash as u64, (hash >> 64) as u64].into_iter().enumerate() {
            sums[index] = sums[index].wrapping_add(half);
            parities[index] ^= half;
        }
    }
    let low = sums[0] ^ parities[1].rotate_left(1);
    let high = sums[1] ^ parities[0].rotate_left(1);
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

/// Counts a repeated message. Returns the id of its entry, or `None` for a new message.
pub(super) fn recognise(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    producer: &[u8],
    message: &[u8],
) -> Result<Option<StreamId>, ErrorReply> {
    let mut id = None;
    context.edit(found, key, |stream: &mut Stream, _| {
        if let Some(records) = stream.idempotence_mut() {
            id = records.find(producer, message);
            records.duplicates = records.duplicates.wrapping_add(u64::from(id.is_some()));
        }
        // Replicas do not learn of the message. One without the record would add an entry.
        Ok(Change::NONE)
    })?;
    Ok(id)
}

/// Records the entry of a message. Returns true for the first use of idempotence in this stream.
pub(super) fn remember(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    producer: &[u8],
    message: &[u8],
    id: StreamId,
) -> Result<bool, ErrorReply> {
    let mut is_first_use = false;
    let mut was_empty = false;
    context.edit(found, key, |stream: &mut Stream, Editor { settings, .. }| {
        is_first_use = stream.idempotence().is_none();
        let records = records_of(stream, settings);
        was_empty = records.record_count() == 0;
        records.add(producer, message, id);
        Ok(Change::QUIET.unobserved())
    })?;
    if was_empty {
        context.schedule_stream(key, Some(context.now.unix_ms() + ROUND_INTERVAL_MS));
    }
    Ok(is_first_use)
}

/// Propagates the window that a stream takes from the directives. Replicas and the next start may have other
/// directives. Call it before the first message is propagated, because a new window removes the records.
pub(super) fn propagate_window(context: &mut KeyContext<'_, '_>, key: &[u8], is_new_key: bool) {
    let window = context.options.limits.stream_idmp;
    if is_new_key {
        // These commands create a stream that has never had an entry.
        context.propagate_instead([b"XGROUP".as_slice(), b"CREATE", key, b"x", b"0", b"MKSTREAM"]);
        context.propagate_instead([b"XGROUP".as_slice(), b"DESTROY", key, b"x"]);
    }
    propagate_setting(context, key, window);
}

fn propagate_setting(context: &mut KeyContext<'_, '_>, key: &[u8], window: Window) {
    let duration = window.duration_s.to_string();
    let size = window.records_max.to_string();
    context.propagate_instead([
        b"XCFGSET",
        key,
        b"IDMP-DURATION",
        duration.as_bytes(),
        b"IDMP-MAXSIZE",
        size.as_bytes(),
    ]);
}

fn records_of<'s>(stream: &'s mut Stream, settings: Settings<'_>) -> &'s mut Idempotence {
    stream
        .idempotence_mut()
        .get_or_insert_with(|| Box::new(Idempotence::new(settings.limits.stream_idmp, settings.hasher)))
}

pub(crate) fn xcfgset(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_collection_for_write::<Stream>(key)?.ok_or(errors::NO_SUCH_KEY)?;
    if arguments.is_empty() {
        return Err(NO_SETTING);
    }
    let mut duration_s = None;
    let mut records_max = None;
    while !arguments.is_empty() {
        let is_known =
            take_setting(&mut arguments, "IDMP-DURATION", "seconds", Window::DURATIONS_S, &mut duration_s)?
                || take_setting(&mut arguments, "IDMP-MAXSIZE", "entries", Window::SIZES, &mut records_max)?;
        if !is_known {
            return Err(errors::SYNTAX);
        }
    }
    let mut changed = None;
    context.edit(found, key, |stream: &mut Stream, Editor { settings, .. }| {
        let is_first_use = stream.idempotence().is_none();
        let records = records_of(stream, settings);
        let before = records.window();
        let window = Window {
            duration_s: duration_s.unwrap_or(before.duration_s),
            records_max: records_max.unwrap_or(before.records_max),
        };
        if window == before && !is_first_use {
            return Ok(Change::NONE);
        }
        records.restart(window);
        changed = Some(window);
        Ok(Change::QUIET.unobserved())
    })?;
    changed.into_iter().for_each(|window| propagate_setting(context, key, window));
    context.reply.ok();
    Ok(())
}

/// Reads a setting if it is the next word. Returns false otherwise.
fn take_setting(
    arguments: &mut Arguments<'_>,
    name: &str,
    unit: &str,
    range: RangeInclusive<u64>,
    setting: &mut Option<u64>,
) -> Result<bool, ErrorReply> {
    if !arguments.take_option(name) {
        return Ok(false);
    }
    if setting.is_some() {
        return Err(format!("ERR {name} specified multiple times").into());
    }
    *setting = u64::try_from(arguments.take_i64()?).ok().filter(|value| range.contains(value));
    let outside =
        || format!("ERR {name} must be between {} and {} {unit}", range.start(), range.end()).into();
    setting.map(|_| true).ok_or_else(outside)
}

pub(crate) fn xidmprecord(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let producer = arguments.take()?;
    let message = arguments.take()?;
    let id = ids::strict(arguments.take()?)?;
    if producer.is_empty() || message.is_empty() {
        return Err(if producer.is_empty() { EMPTY_PRODUCER } else { EMPTY_MESSAGE });
    }
    let found = context.find_collection_for_write::<Stream>(key)?.ok_or(errors::NO_SUCH_KEY)?;
    let stream = context.keyspace.collection::<Stream>(context.database_index, found);
    let has_entry = stream.log().contains(id);
    let known = stream.idempotence().and_then(|records| records.find(producer, message));
    // Files and moving slots also have the records of entries that were trimmed.
    let is_checked = !context.access.from_primary;
    match known {
        _ if is_checked && !has_entry => return Err(NO_ENTRY),
        Some(known) if known == id => {}
        Some(_) if is_checked => return Err(OTHER_ENTRY),
        _ => {
            if remember(context, found, key, producer, message, id)? {
                propagate_window(context, key, false);
            }
            context.propagate_instead(arguments.request().iter());
        }
    }
    context.reply.ok();
    Ok(())
}

/// Removes some expired records of a stream that the database has listed as due.
/// Each node does this by itself. Returns true if the stream has no more work now.
pub fn expire_records(context: &mut KeyContext<'_, '_>, key: &[u8]) -> bool {
    let now_ms = context.now.unix_ms();
    let mut next_ms = None;
    let grace_ms = if context.effects.skip_propagation { 0 } else { GRACE_MS };
    if let Ok(Some(found)) = context.check_type(context.database().find(key), Type::Stream) {
        _ = context.edit(found, key, |stream: &mut Stream, _| {
            next_ms = stream.idempotence_mut().as_mut().and_then(|records| records.expire(now_ms, grace_ms));
            Ok(Change::NONE)
        });
    }
    context.schedule_stream(key, next_ms);
    next_ms != Some(now_ms)
}
