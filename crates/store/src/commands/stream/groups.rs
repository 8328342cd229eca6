//! XGROUP.

use super::{ids, no_group, now_ms, reply_lines, subcommand_syntax};
use crate::Found;
use crate::context::{EventClass, KeyContext};
use crate::types::stream::{Group, Stream, StreamId};
use shoal_protocol::{Arguments, ErrorReply, Outcome};

const NO_KEY: ErrorReply = ErrorReply::new(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the \
     MKSTREAM option to create an empty stream automatically.",
);
const GROUP_EXISTS: ErrorReply = ErrorReply::new("BUSYGROUP Consumer Group name already exists");
const NEGATIVE_ENTRIES_READ: ErrorReply = ErrorReply::new("ERR value for ENTRIESREAD must be positive or -1");
/// Words of XGROUP CREATE with all options.
const CREATE_MAX_WORDS: usize = 8;
/// Words of XGROUP SETID without and with its option.
const SET_ID_WORDS: [usize; 2] = [5, 7];

/// The options after the id in CREATE and SETID.
#[derive(Default)]
struct Options {
    make_stream: bool,
    entries_read: Option<i64>,
}

impl Options {
    fn parse(mut arguments: Arguments<'_>, creates: bool) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        while !arguments.is_empty() {
            if creates && arguments.take_keyword("MKSTREAM") {
                options.make_stream = true;
            } else if arguments.remaining() >= 2 && arguments.take_keyword("ENTRIESREAD") {
                options.entries_read = match arguments.take_i64()? {
                    -1 => None,
                    negative if negative < 0 => return Err(NEGATIVE_ENTRIES_READ),
                    read => Some(read),
                };
            } else {
                return Err(subcommand_syntax(&arguments));
            }
        }
        Ok(options)
    }
}

pub(crate) fn create(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, name, id) = (arguments.take()?, arguments.take()?, arguments.take()?);
    let options = Options::parse(arguments, true)?;
    let found = context.find_collection_for_write::<Stream>(key)?;
    if found.is_none() && !options.make_stream {
        return Err(NO_KEY);
    }
    if arguments.request().len() > CREATE_MAX_WORDS {
        return Err(subcommand_syntax(&arguments));
    }
    let id = group_id(context, found, id, ids::strict)?;
    let found = match found {
        Some(found) => found,
        None => {
            context.touched_in(context.database_index, key);
            context.insert(key, Stream::default().into(), None)
        }
    };
    let mut stream = context.keyspace.collection_mut::<Stream>(context.database_index, found);
    if !stream.add_group(name, Group::new(id, options.entries_read)) {
        return Err(GROUP_EXISTS);
    }
    drop(stream);
    context.reply.ok();
    context.effects.dirty += 1;
    context.event(EventClass::Stream, "xgroup-create", key);
    Ok(())
}

/// Reads the id of a group. `$` is the last id of the stream.
fn group_id(
    context: &KeyContext<'_, '_>,
    found: Option<Found>,
    word: &[u8],
    parse: impl FnOnce(&[u8]) -> Result<StreamId, ErrorReply>,
) -> Result<StreamId, ErrorReply> {
    if word != b"$" {
        return parse(word);
    }
    let last_id =
        |found| context.keyspace.collection::<Stream>(context.database_index, found).log().last_id();
    Ok(found.map_or(StreamId::MIN, last_id))
}

/// Finds the stream, which must exist.
fn find_stream(context: &mut KeyContext<'_, '_>, key: &[u8]) -> Result<Found, ErrorReply> {
    context.find_collection_for_write::<Stream>(key)?.ok_or(NO_KEY)
}

/// Calls `change` with a group, which must exist.
fn with_group<R>(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    name: &[u8],
    change: impl FnOnce(&mut Group) -> R,
) -> Result<R, ErrorReply> {
    let mut stream = context.keyspace.collection_mut::<Stream>(context.database_index, found);
    stream.group_mut(name).map(change).ok_or_else(|| no_group(name, key))
}

pub(crate) fn set_id(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, name, id) = (arguments.take()?, arguments.take()?, arguments.take()?);
    let options = Options::parse(arguments, false)?;
    let found = find_stream(context, key)?;
    with_group(context, found, key, name, |_| ())?;
    if !SET_ID_WORDS.contains(&arguments.request().len()) {
        return Err(subcommand_syntax(&arguments));
    }
    let id = group_id(context, Some(found), id, |word| ids::with_extremes(word, 0))?;
    let mut stream = context.keyspace.collection_mut::<Stream>(context.database_index, found);
    if let Some((log, group)) = stream.log_and_group_mut(name) {
        (group.last_id, group.entries_read) = (id, options.entries_read);
        group.limit_entries_read(log);
    }
    drop(stream);
    context.reply.ok();
    context.effects.dirty += 1;
    context.event(EventClass::Stream, "xgroup-setid", key);
    Ok(())
}

pub(crate) fn destroy(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, name) = (arguments.take()?, arguments.take()?);
    let found = find_stream(context, key)?;
    let mut stream = context.keyspace.collection_mut::<Stream>(context.database_index, found);
    let is_removed = stream.remove_group(name);
    drop(stream);
    if is_removed {
        // Clients that wait for the group are notified of its deletion.
        context.changed(key);
        context.event(EventClass::Stream, "xgroup-destroy", key);
    }
    context.reply.integer(i64::from(is_removed));
    Ok(())
}

pub(crate) fn create_consumer(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, name, consumer) = (arguments.take()?, arguments.take()?, arguments.take()?);
    let found = find_stream(context, key)?;
    let now_ms = now_ms(context);
    let added = with_group(context, found, key, name, |group| group.add_consumer(consumer, now_ms))?;
    if added.is_some() {
        context.effects.dirty += 1;
        context.event(EventClass::Stream, "xgroup-createconsumer", key);
    }
    context.reply.integer(i64::from(added.is_some()));
    Ok(())
}

pub(crate) fn delete_consumer(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, name, consumer) = (arguments.take()?, arguments.take()?, arguments.take()?);
    let found = find_stream(context, key)?;
    let pending = with_group(context, found, key, name, |group| group.remove_consumer(consumer))?;
    if pending.is_some() {
        context.effects.dirty += 1;
        context.event(EventClass::Stream, "xgroup-delconsumer", key);
    }
    context.reply.integer(pending.unwrap_or(0) as i64);
    Ok(())
}

pub(crate) fn help(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    const LINES: [&str; 17] = [
        "XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "CREATE <key> <groupname> <id|$> [option]",
        "    Add a consumer group. The options:",
        "    * MKSTREAM",
        "      Make an empty stream if there is none.",
        "    * ENTRIESREAD entries_read",
        "      How many entries the group has read (internal use).",
        "CREATECONSUMER <key> <groupname> <consumer>",
        "    Add a consumer to a group.",
        "DELCONSUMER <key> <groupname> <consumer>",
        "    Take a consumer out of a group.",
        "DESTROY <key> <groupname>",
        "    Take a group out of a stream.",
        "SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
        "    Set up to where a group has read.",
        "HELP",
        "    Print this help.",
    ];
    reply_lines(context, &LINES)
}
