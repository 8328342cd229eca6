//! Stream commands. `commands.json` lists them in the group `stream`.

pub(super) mod append;
pub(super) mod claim;
pub(super) mod delete;
pub(super) mod give_back;
pub(super) mod groups;
pub(super) mod idempotence;
mod ids;
pub(super) mod info;
pub(super) mod pending;
pub(super) mod range;
pub(super) mod read;

use super::reply_with_element;
use crate::Found;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::types::stream::{ConsumerId, Group, Pending, Stream, StreamEntry, StreamId};
use shoal_protocol::{Arguments, ErrorReply, OwnedRequest, Reply};

/// The error for a missing group or a missing key.
fn no_key_or_group(key: &[u8], group: &[u8]) -> ErrorReply {
    ErrorReply::with_words("NOGROUP No such key '{}' or consumer group '{}'", &[key, group])
}

fn no_group(group: &[u8], key: &[u8]) -> ErrorReply {
    ErrorReply::with_words("NOGROUP No such consumer group '{}' for key name '{}'", &[group, key])
}

/// The error for an unknown subcommand or wrong arguments.
fn subcommand_syntax(arguments: &Arguments<'_>) -> ErrorReply {
    /// The maximum length of the name in the error.
    const NAME_MAX_BYTES: usize = 128;
    let request = arguments.request();
    let name = request.argument(1);
    ErrorReply::with_words(
        "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
        &[&name[..name.len().min(NAME_MAX_BYTES)], &request.argument(0).to_ascii_uppercase()],
    )
}

/// The current time in the form that streams store.
fn now_ms(context: &KeyContext<'_, '_>) -> i64 {
    context.now.unix_ms() as i64
}

/// Replies with the id, the fields and the values of an entry.
fn reply_entry(reply: &mut Reply<'_>, entry: &StreamEntry<'_>) {
    reply.array(2);
    reply_id_and_fields(reply, entry);
}

fn reply_id_and_fields(reply: &mut Reply<'_>, entry: &StreamEntry<'_>) {
    reply.bulk(&entry.id.text());
    reply.array(2 * entry.field_count());
    for word in entry.words() {
        reply_with_element(reply, word);
    }
}

/// Replies with at most `count` entries, or with all if `count` is 0.
fn reply_entries<'a>(reply: &mut Reply<'_>, entries: impl Iterator<Item = StreamEntry<'a>>, count: u64) {
    reply_each(reply, entries.take(at_most(count)), |reply, entry| reply_entry(reply, &entry));
}

/// Replies with an array whose length is not known before. `write` writes each element.
fn reply_each<T>(
    reply: &mut Reply<'_>,
    items: impl Iterator<Item = T>,
    mut write: impl FnMut(&mut Reply<'_>, T),
) {
    let (length, mut count) = (reply.deferred(), 0);
    for item in items {
        write(reply, item);
        count += 1;
    }
    reply.finish_array(length, count);
}

/// Converts a maximum number in which 0 means no limit.
fn at_most(count: u64) -> usize {
    if count == 0 { usize::MAX } else { usize::try_from(count).unwrap_or(usize::MAX) }
}

/// A group of a stream, with the code that propagates its changes.
struct GroupTarget<'q> {
    key: &'q [u8],
    name: &'q [u8],
    found: Found,
}

impl<'q> GroupTarget<'q> {
    /// Calls `change` with the group, which must exist. Then propagates the requests that `change` has added.
    fn with<R>(
        &self,
        context: &mut KeyContext<'_, '_>,
        change: impl FnOnce(&mut Parts<'_, '_, 'q>) -> R,
    ) -> Option<R> {
        let (skip_propagation, mut done) = (context.effects.skip_propagation, None);
        let edited = context.edit(self.found, self.key, |stream: &mut Stream, Editor { reply, .. }| {
            let Some((log, group)) = stream.log_and_group_mut(self.name) else { return Ok(Change::NONE) };
            let (key, name) = (self.key, self.name);
            let mut parts =
                Parts { log, group, reply, key, name, requests: Vec::new(), skip_propagation, dirty: 0 };
            done = Some((change(&mut parts), parts.requests));
            Ok(Change::QUIET.times(parts.dirty as usize).unobserved())
        });
        let (outcome, requests) = edited.ok().and(done)?;
        requests.into_iter().for_each(|request| context.propagate_request_instead(request));
        Some(outcome)
    }

    /// Returns the consumer with this name, and creates it if necessary.
    fn consumer(&self, context: &mut KeyContext<'_, '_>, name: &[u8]) -> Option<ConsumerId> {
        let now_ms = now_ms(context);
        let (id, is_new) = self.with(context, |parts| {
            if let Some(id) = parts.group.find_consumer(name) {
                parts.group.consumer_mut(id).seen_ms = now_ms;
                return Some((id, false));
            }
            parts.dirty += 1;
            parts.propagate(&[b"XGROUP", b"CREATECONSUMER", parts.key, parts.name, name]);
            Some((parts.group.add_consumer(name, now_ms)?, true))
        })??;
        if is_new {
            context.event(EventClass::Stream, "xgroup-createconsumer", self.key);
        }
        Some(id)
    }
}

/// The data that a command can use while it changes a group.
struct Parts<'a, 'r, 'q> {
    log: &'a crate::types::stream::Log,
    group: &'a mut Group,
    reply: &'a mut Reply<'r>,
    key: &'q [u8],
    name: &'q [u8],
    requests: Vec<OwnedRequest>,
    skip_propagation: bool,
    dirty: u64,
}

impl Parts<'_, '_, '_> {
    fn propagate(&mut self, words: &[&[u8]]) {
        if !self.skip_propagation {
            self.requests.push(OwnedRequest::new(words));
        }
    }

    /// Propagates a pending entry as a claim. The claim has the same effect on all nodes, even if it runs more than once.
    fn propagate_claim(&mut self, id: &[u8], pending: Pending) {
        if self.skip_propagation {
            return;
        }
        let (mut delivered, mut deliveries) = (itoa::Buffer::new(), itoa::Buffer::new());
        let request = OwnedRequest::new([
            b"XCLAIM".as_slice(),
            self.key,
            self.name,
            self.group.owner_name(pending),
            b"0",
            id,
            b"TIME",
            delivered.format(pending.delivered_ms).as_bytes(),
            b"RETRYCOUNT",
            deliveries.format(pending.deliveries).as_bytes(),
            b"FORCE",
            b"JUSTID",
            b"LASTID",
            &self.group.last_id.text(),
        ]);
        self.requests.push(request);
    }

    fn propagate_last_id(&mut self) {
        let mut entries_read = itoa::Buffer::new();
        let entries_read = entries_read.format(self.group.entries_read.unwrap_or(-1));
        let last_id = self.group.last_id.text();
        let (key, name) = (self.key, self.name);
        let words: [&[u8]; 7] =
            [b"XGROUP", b"SETID", key, name, &last_id, b"ENTRIESREAD", entries_read.as_bytes()];
        self.propagate(&words);
    }

    fn reply_claimed(&mut self, id: StreamId, just_id: bool) {
        match self.log.entries(id, id).next().filter(|_| !just_id) {
            Some(entry) => reply_entry(self.reply, &entry),
            None => self.reply.bulk(&id.text()),
        }
    }
}

#[cfg(test)]
mod delete_tests;
#[cfg(test)]
mod give_back_tests;
#[cfg(test)]
mod idempotence_tests;
#[cfg(test)]
mod tests;
