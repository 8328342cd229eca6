//! XREAD and XREADGROUP.

use super::caps::{Caps, deleted_bytes, entry_bytes};
use super::group_change::without_reply_if_long;
use super::{GroupTarget, Parts, at_most, ids, now_ms, reply_entries, reply_entry, reply_id_and_fields};
use crate::Found;
use crate::commands::timeout::timeout_given_in_ms;
use crate::context::{Block, KeyContext, TimeoutReply};
use crate::long_read::{many_elements, sets_aside};
use crate::types::Type;
use crate::types::stream::{ConsumerId, Group, Pending, Seeker, Stream, StreamEntry, StreamId};
use shoal_protocol::reply::Deferred;
use shoal_protocol::request::Request;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, Reply, errors, number};

const GROUP_OF_XREAD: ErrorReply =
    ErrorReply::new("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.");
const NOACK_OF_XREAD: ErrorReply =
    ErrorReply::new("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.");
const CLAIM_OF_XREAD: ErrorReply =
    ErrorReply::new("ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.");
const INVALID_IDLE: ErrorReply = ErrorReply::new("ERR min-idle-time is not an integer or out of range");
const NEGATIVE_IDLE: ErrorReply = ErrorReply::new("ERR min-idle-time must be a positive integer");
const NO_GROUP_OPTION: ErrorReply = ErrorReply::new("ERR Missing GROUP option for XREADGROUP");
const LAST_ID_OF_XREADGROUP: &str = "ERR The {} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer \
     by specifying a proper ID, or use the > ID to get new messages. The {} ID would just return an empty \
     result set.";
const NEW_ID_OF_XREAD: ErrorReply = ErrorReply::new(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
);

/// The longest time between the retries of a client that waits with CLAIM.
/// XCLAIM can make entries idle without waking it.
const CLAIM_RETRY_MAX_MS: u64 = 1000;

/// The group and the consumer of an XREADGROUP command.
#[derive(Clone, Copy)]
struct Reader<'q> {
    group: &'q [u8],
    consumer: &'q [u8],
}

/// The options before the keys.
#[derive(Default)]
struct Options<'q> {
    timeout_ms: Option<u64>,
    /// The maximum number of entries per stream, or 0 for all.
    count: u64,
    caps: Caps,
    no_ack: bool,
    /// `CLAIM`: pending entries that are idle for this time come before the new ones.
    min_idle_ms: Option<i64>,
    reader: Option<Reader<'q>>,
    first_key: usize,
    stream_count: usize,
}

impl<'q> Options<'q> {
    fn parse(context: &KeyContext<'_, '_>, request: Request<'q>, in_group: bool) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        let mut position = 1;
        while position < request.len() && options.first_key == 0 {
            let word = request.argument(position);
            let more = request.len() - position - 1;
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            if is("BLOCK") && more > 0 {
                position += 1;
                options.timeout_ms = Some(timeout_given_in_ms(context.now, request.argument(position))?);
            } else if is("COUNT") && more > 0 {
                position += 1;
                let count = number::parse_i64(request.argument(position)).ok_or(errors::NOT_AN_INTEGER)?;
                options.count = count.max(0) as u64;
            } else if is("MAXCOUNT") && more > 0 {
                position += 1;
                options.caps.set_count(request.argument(position))?;
            } else if is("MAXSIZE") && more > 0 {
                position += 1;
                options.caps.set_size(request.argument(position))?;
            } else if is("CLAIM") && more > 0 {
                if !in_group {
                    return Err(CLAIM_OF_XREAD);
                }
                position += 1;
                let idle_ms = number::parse_i64(request.argument(position)).ok_or(INVALID_IDLE)?;
                options.min_idle_ms =
                    Some(Some(idle_ms).filter(|idle_ms| *idle_ms >= 0).ok_or(NEGATIVE_IDLE)?);
            } else if is("STREAMS") && more > 0 {
                if !more.is_multiple_of(2) {
                    return Err(unbalanced(in_group));
                }
                options.first_key = position + 1;
                options.stream_count = more / 2;
            } else if is("GROUP") && more >= 2 {
                if !in_group {
                    return Err(GROUP_OF_XREAD);
                }
                let group = request.argument(position + 1);
                let consumer = request.argument(position + 2);
                options.reader = Some(Reader { group, consumer });
                position += 2;
            } else if is("NOACK") {
                if !in_group {
                    return Err(NOACK_OF_XREAD);
                }
                options.no_ack = true;
            } else {
                return Err(errors::SYNTAX);
            }
            position += 1;
        }
        options.count = options.caps.bound(options.count)?;
        match options.reader {
            _ if options.first_key == 0 => Err(errors::SYNTAX),
            None if in_group => Err(NO_GROUP_OPTION),
            _ => Ok(options),
        }
    }

    fn key(&self, request: Request<'q>, index: usize) -> &'q [u8] {
        request.argument(self.first_key + index)
    }

    fn id_position(&self, index: usize) -> usize {
        self.first_key + self.stream_count + index
    }
}

fn unbalanced(in_group: bool) -> ErrorReply {
    let (name, symbol) = if in_group { ("xreadgroup", '>') } else { ("xread", '$') };
    ErrorReply::from(format!(
        "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{symbol}' must be specified."
    ))
}

/// The position after which a client reads a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
enum After {
    /// Entries after this id. In a group, only those that the consumer has not acknowledged.
    Id(StreamId),
    /// Entries that no consumer of the group has read.
    New,
}

pub(crate) fn xread(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let request = arguments.request();
    let options = Options::parse(context, request, false)?;
    let mut after = Vec::new();
    let mut entries = 0;
    for index in 0..options.stream_count {
        let found = context.find_collection::<Stream>(options.key(request, index))?;
        let id = match request.argument(options.id_position(index)) {
            b"$" => found.map_or(StreamId::MIN, |found| {
                context.keyspace.collection::<Stream>(context.database_index, found).log().last_id()
            }),
            b"+" => found.map_or(StreamId::MIN, |found| {
                let stream = context.keyspace.collection::<Stream>(context.database_index, found);
                stream.log().last_entry_id().and_then(StreamId::previous).unwrap_or(StreamId::MIN)
            }),
            b">" => return Err(NEW_ID_OF_XREAD),
            word => ids::strict(word)?,
        };
        entries = entries.max(found.map_or(0, |found| count_if_many(context, found, id, options.count)));
        after.push(id);
    }
    if sets_aside(context, entries, (0..options.stream_count).map(|index| options.key(request, index))) {
        return Ok(());
    }
    let mut replies = Replies { caps: options.caps, ..Replies::default() };
    for (index, after) in after.iter().enumerate() {
        let key = options.key(request, index);
        let Some(found) = context.find_for_read(key) else { continue };
        let stream = context.keyspace.collection::<Stream>(context.database_index, found);
        let has_more = stream.log().last_entry_id().is_some_and(|last| last > *after);
        if let Some(start) = after.next()
            && has_more
            && !replies.caps.is_reached()
        {
            let entries = || stream.log().entries(start, StreamId::MAX);
            let count = replies.caps.take(options.count, || entries().map(|entry| entry_bytes(&entry)));
            replies.begin(context.reply, key);
            reply_entries(context.reply, entries(), count);
        }
    }
    if !replies.finish(context) {
        let ids = after.iter().map(|after| after.text());
        let retry = ids.enumerate().map(|(index, id)| (options.id_position(index), id));
        let retry = with_last_ids(request, retry);
        wait(context, &options, request, retry, None);
    }
    Ok(())
}

/// The number of entries after an id, up to [`many_elements`]. It is 0 at once if they cannot be that many.
fn count_if_many(context: &KeyContext<'_, '_>, found: Found, after: StreamId, count: u64) -> usize {
    let stream = context.keyspace.collection::<Stream>(context.database_index, found);
    let many = many_elements(context);
    match after.next() {
        Some(start) if at_most(count).min(stream.log().len() as usize) >= many => {
            stream.log().entries(start, StreamId::MAX).take(many).count()
        }
        _ => 0,
    }
}

/// Returns the request with ids instead of each `$`. `None` if it has no `$`.
fn with_last_ids(
    request: Request<'_>,
    ids: impl Iterator<Item = (usize, crate::types::stream::IdText)>,
) -> Option<OwnedRequest> {
    let mut ids = ids.filter(|(position, _)| request.argument(*position) == b"$").peekable();
    ids.peek()?;
    let mut retry = OwnedRequest::new::<[&[u8]; 0]>([]);
    for (position, word) in request.iter().enumerate() {
        match ids.next_if(|(wanted, _)| *wanted == position) {
            Some((_, id)) => retry.push(&id),
            None => retry.push(word),
        }
    }
    Some(retry)
}

/// Handles a read without a result. The client blocks if it has asked for that.
fn wait(
    context: &mut KeyContext<'_, '_>,
    options: &Options<'_>,
    request: Request<'_>,
    retry: Option<OwnedRequest>,
    retry_after_ms: Option<u64>,
) {
    let Some(timeout_ms) = options.timeout_ms else { return context.reply.null_array() };
    let keys = (0..options.stream_count).map(|index| options.key(request, index).to_vec()).collect();
    let on_timeout = TimeoutReply::NullArray;
    let until_key_goes = options.reader.is_some();
    context.block(Block {
        keys,
        kind: Type::Stream,
        timeout_ms,
        on_timeout,
        retry,
        last_try: None,
        until_key_goes,
        retry_after_ms,
    });
}

/// The replies of several streams, with their keys.
#[derive(Default)]
struct Replies {
    length: Option<Deferred>,
    count: usize,
    caps: Caps,
}

impl Replies {
    fn begin(&mut self, reply: &mut Reply<'_>, key: &[u8]) {
        self.length.get_or_insert_with(|| reply.deferred());
        self.count += 1;
        if !reply.is_resp3() {
            reply.array(2);
        }
        reply.bulk(key);
    }

    /// Ends the reply. False without entries.
    fn finish(self, context: &mut KeyContext<'_, '_>) -> bool {
        let Some(length) = self.length else { return false };
        if context.reply.is_resp3() {
            context.reply.finish_map(length, self.count);
        } else {
            context.reply.finish_array(length, self.count);
        }
        true
    }
}

pub(crate) fn xreadgroup(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let request = arguments.request();
    let options = Options::parse(context, request, true)?;
    let reader = options.reader.ok_or(NO_GROUP_OPTION)?;
    let mut after = Vec::new();
    let mut entries = 0;
    for index in 0..options.stream_count {
        let key = options.key(request, index);
        let found = context.find_collection::<Stream>(key)?;
        let stream = found.map(|found| context.keyspace.collection::<Stream>(context.database_index, found));
        let Some((found, group)) = found.zip(stream.as_ref().and_then(|stream| stream.group(reader.group)))
        else {
            return Err(no_group_to_read(key, reader.group));
        };
        let position = match request.argument(options.id_position(index)) {
            word @ (b"$" | b"+") => return Err(ErrorReply::with_words(LAST_ID_OF_XREADGROUP, &[word, word])),
            b">" => After::New,
            // The highest id also selects new entries, because no pending entry can follow it.
            word => Some(ids::strict(word)?).filter(|id| *id != StreamId::MAX).map_or(After::New, After::Id),
        };
        entries = entries.max(match position {
            After::New => count_if_many(context, found, group.last_id, options.count),
            After::Id(id) => count_history_if_many(context, group, reader.consumer, id, options.count),
        });
        after.push(position);
    }
    sets_aside(context, entries, (0..options.stream_count).map(|index| options.key(request, index)));
    context.effects.propagate_effects_only();
    without_reply_if_long(context, |context| {
        let mut replies = Replies { caps: options.caps, ..Replies::default() };
        let mut retry_after_ms = CLAIM_RETRY_MAX_MS;
        for (index, after) in after.into_iter().enumerate() {
            if replies.caps.is_reached() {
                break;
            }
            let key = options.key(request, index);
            let Some(found) = context.find_for_read(key) else { continue };
            let target = GroupTarget { key, name: reader.group, found };
            let idle_in_ms = read_in_group(context, &target, after, &options, reader.consumer, &mut replies);
            retry_after_ms = retry_after_ms.min(idle_in_ms.unwrap_or(u64::MAX));
        }
        if !replies.finish(context) {
            wait(context, &options, request, None, options.min_idle_ms.map(|_| retry_after_ms));
        }
    });
    Ok(())
}

/// Like [`count_if_many`], for the pending entries of a consumer.
fn count_history_if_many(
    context: &KeyContext<'_, '_>,
    group: &Group,
    consumer: &[u8],
    after: StreamId,
    count: u64,
) -> usize {
    let many = many_elements(context);
    if at_most(count).min(group.pending_len()) < many {
        return 0;
    }
    group
        .find_consumer(consumer)
        .zip(after.next())
        .map_or(0, |(id, start)| group.consumer(id).pending_from(start).take(many).count())
}

fn no_group_to_read(key: &[u8], group: &[u8]) -> ErrorReply {
    ErrorReply::with_words(
        "NOGROUP No such key '{}' or consumer group '{}' in XREADGROUP with GROUP option",
        &[key, group],
    )
}

/// Reads one stream. The consumer is created if it does not exist, even without entries for it.
/// With CLAIM, returns the time until the next pending entry is idle enough.
fn read_in_group(
    context: &mut KeyContext<'_, '_>,
    target: &GroupTarget<'_>,
    after: After,
    options: &Options<'_>,
    consumer: &[u8],
    replies: &mut Replies,
) -> Option<u64> {
    let consumer = target.consumer(context, consumer)?;
    let now_ms = now_ms(context);
    target.with(context, |parts| {
        if let After::Id(id) = after {
            let start = id.next()?;
            parts.dirty += 1;
            replies.begin(parts.reply, parts.key);
            let count = replies.caps.take(options.count, || {
                let mut seeker = Seeker::new(parts.log);
                let pending = parts.group.consumer(consumer).pending_from(start);
                pending.map(move |id| {
                    seeker.find(id).map_or_else(|| deleted_bytes(id), |entry| entry_bytes(&entry))
                })
            });
            reply_with_history(parts, start, count, consumer, now_ms);
            return None;
        }
        let (mut idle, idle_in_ms) = find_idle(parts, options, now_ms);
        let has_new =
            !parts.log.is_empty() && parts.log.last_entry_id().is_some_and(|last| last > parts.group.last_id);
        if idle.is_empty() && !has_new {
            return idle_in_ms;
        }
        parts.dirty += 1;
        replies.begin(parts.reply, parts.key);
        let count = at_most(replies.caps.take(options.count, || {
            let start = parts.group.last_id.next();
            let new = start.into_iter().flat_map(|start| parts.log.entries(start, StreamId::MAX));
            idle.iter().map(|(entry, _)| entry_bytes(entry)).chain(new.map(|entry| entry_bytes(&entry)))
        }));
        idle.truncate(count);
        let length = parts.reply.deferred();
        idle.iter().for_each(|(entry, pending)| take_over(parts, entry, *pending, consumer, now_ms));
        let room = if has_new { count - idle.len() } else { 0 };
        let new = deliver(parts, room, options, consumer, now_ms);
        parts.reply.finish_array(length, idle.len() + new);
        None
    })?
}

/// The pending entries that CLAIM takes, and the time until the next one is idle enough.
/// Deleted entries stay pending.
fn find_idle<'a>(
    parts: &mut Parts<'a, '_, '_>,
    options: &Options<'_>,
    now_ms: i64,
) -> (Vec<(StreamEntry<'a>, Pending)>, Option<u64>) {
    let mut idle = Vec::new();
    let Some(min_idle_ms) = options.min_idle_ms else { return (idle, None) };
    let mut seeker = Seeker::new(parts.log);
    for (id, pending) in parts.group.oldest_first() {
        if !pending.is_idle_for(min_idle_ms, now_ms) {
            return (idle, Some(min_idle_ms.abs_diff(now_ms.wrapping_sub(pending.delivered_ms))));
        }
        idle.extend(seeker.find(id).map(|entry| (entry, pending)));
        if idle.len() == at_most(options.count) {
            break;
        }
    }
    (idle, None)
}

/// Gives an idle entry to the consumer, and replies with it.
fn take_over(
    parts: &mut Parts<'_, '_, '_>,
    entry: &StreamEntry<'_>,
    before: Pending,
    consumer: ConsumerId,
    now_ms: i64,
) {
    let idle_ms = now_ms.wrapping_sub(before.delivered_ms).max(0);
    parts.answer(|reply| reply_with_past(reply, entry, idle_ms, before.deliveries));
    let pending =
        Pending { consumer: Some(consumer), delivered_ms: now_ms, deliveries: before.next_deliveries() };
    parts.claim(entry.id, &entry.id.text(), pending, now_ms);
}

/// Replies with an entry in the form of CLAIM, which adds the idle time and the number of earlier deliveries.
fn reply_with_past(reply: &mut Reply<'_>, entry: &StreamEntry<'_>, idle_ms: i64, deliveries: u64) {
    reply.array(4);
    reply_id_and_fields(reply, entry);
    reply.integer(idle_ms);
    reply.integer(deliveries as i64);
}

/// Replies with at most `room` new entries, which become pending. Returns their number.
fn deliver(
    parts: &mut Parts<'_, '_, '_>,
    room: usize,
    options: &Options<'_>,
    consumer: ConsumerId,
    now_ms: i64,
) -> usize {
    if room == 0 {
        return 0;
    }
    let Some(start) = parts.group.last_id.next() else { return 0 };
    let mut count = 0;
    for entry in parts.log.entries(start, StreamId::MAX).take(room) {
        parts.group.advance(entry.id, parts.log);
        parts.answer(|reply| match options.min_idle_ms {
            Some(_) => reply_with_past(reply, &entry, 0, 0),
            None => reply_entry(reply, &entry),
        });
        count += 1;
        if !options.no_ack {
            let pending = Pending { consumer: Some(consumer), delivered_ms: now_ms, deliveries: 1 };
            parts.group.deliver(entry.id, pending);
            parts.group.consumer_mut(consumer).active_ms = Some(now_ms);
            parts.propagate_claim(&entry.id.text(), pending);
        }
    }
    if count > 0 {
        parts.propagate_last_id();
    }
    count
}

/// Replies with the entries that the consumer has not acknowledged.
/// Deleted entries have null instead of their fields.
fn reply_with_history(
    parts: &mut Parts<'_, '_, '_>,
    start: StreamId,
    count: u64,
    consumer: ConsumerId,
    now_ms: i64,
) {
    let pending = parts.group.consumer(consumer).pending_from(start);
    let pending: Vec<StreamId> = pending.take(at_most(count)).collect();
    parts.reply.array(pending.len());
    let mut seeker = Seeker::new(parts.log);
    for id in pending {
        let Some(entry) = seeker.find(id) else {
            parts.reply.array(2);
            parts.reply.bulk(&id.text());
            parts.reply.null_array();
            continue;
        };
        parts.answer_with_entry(&entry, false);
        if let Some(mut pending) = parts.group.pending(id) {
            pending.delivered_ms = now_ms;
            pending.deliveries = pending.next_deliveries();
            parts.group.deliver(id, pending);
            parts.propagate_claim(&id.text(), pending);
        }
    }
}
