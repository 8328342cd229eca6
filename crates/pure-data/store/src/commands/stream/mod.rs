//! Stream commands. `commands.json` lists them in the group `stream`.

pub(super) mod append;
mod caps;
pub(super) mod claim;
pub(super) mod delete;
pub(super) mod give_back;
mod group_change;
pub(super) mod groups;
pub(super) mod idempotence;
mod ids;
pub(super) mod info;
pub(super) mod pending;
pub(super) mod range;
pub(super) mod read;

use super::reply_with_element;
use crate::context::KeyContext;
use crate::types::stream::StreamEntry;
use group_change::{GroupTarget, Parts};
use shoal_protocol::{Arguments, ErrorReply, Reply};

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
    let length = reply.deferred();
    let mut count = 0;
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

#[cfg(test)]
mod caps_tests;
#[cfg(test)]
mod delete_tests;
#[cfg(test)]
mod give_back_tests;
#[cfg(test)]
mod idempotence_tests;
#[cfg(test)]
mod tests;
