//! XGROUP.

use super::{ids, no_group, now_ms, subcommand_syntax};
use crate::Found;
use crate::context::{Change, Editor, EventClass, KeyContext};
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
            } else if arguments.take_option("ENTRIESREAD") {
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
    let key = arguments.take()?;
    let name = arguments.take()?;
    let id = arguments.take()?;
    let options = Options::parse(arguments, true)?;
    let found = context.find_collection_for_write::<Stream>(key)?;
    if found.is_none() && !options.make_stream {
        return Err(NO_KEY);
    }
    if arguments.request().len() > CREATE_MAX_WORDS {
        return Err(subcommand_syntax(&arguments));
    }
    let id = group_id(context, found, id, ids::strict)?;
    let group = Group::new(id, options.entries_read);
    let change = Change::new(EventClass::Stream, "xgroup-create");
    let change = if found.is_some() { change.unobserved() } else { change };
    let found = found.unwrap_or_else(|| context.create(key, Stream::default()));
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        if !stream.add_group(name, group) {
            return Err(GROUP_EXISTS);
        }
        reply.ok();
        Ok(change)
    })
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

/// Changes a group and replies with a number. `edit` returns that number, or `None` if nothing has changed.
fn edit_group(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    name: &[u8],
    event: &'static str,
    edit: impl FnOnce(&mut Group) -> Option<i64>,
) -> Outcome {
    let found = find_stream(context, key)?;
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        let number = edit(stream.group_mut(name).ok_or_else(|| no_group(name, key))?);
        reply.integer(number.unwrap_or(0));
        Ok(number.map_or(Change::NONE, |_| Change::new(EventClass::Stream, event).unobserved()))
    })
}

pub(crate) fn set_id(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let id = arguments.take()?;
    let options = Options::parse(arguments, false)?;
    let found = find_stream(context, key)?;
    if context.keyspace.collection::<Stream>(context.database_index, found).group(name).is_none() {
        return Err(no_group(name, key));
    }
    if !SET_ID_WORDS.contains(&arguments.request().len()) {
        return Err(subcommand_syntax(&arguments));
    }
    let id = group_id(context, Some(found), id, |word| ids::with_extremes(word, 0))?;
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        if let Some((log, group)) = stream.log_and_group_mut(name) {
            group.last_id = id;
            group.entries_read = options.entries_read;
            group.limit_entries_read(log);
        }
        reply.ok();
        Ok(Change::new(EventClass::Stream, "xgroup-setid").unobserved())
    })
}

pub(crate) fn destroy(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let found = find_stream(context, key)?;
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        let is_removed = stream.remove_group(name);
        reply.integer(i64::from(is_removed));
        // Clients that wait for the group are notified of its deletion.
        Ok(Change::new(EventClass::Stream, "xgroup-destroy").times(usize::from(is_removed)))
    })
}

pub(crate) fn create_consumer(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let consumer = arguments.take()?;
    let now_ms = now_ms(context);
    edit_group(context, key, name, "xgroup-createconsumer", |group| {
        group.add_consumer(consumer, now_ms).map(|_| 1)
    })
}

pub(crate) fn delete_consumer(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let consumer = arguments.take()?;
    edit_group(context, key, name, "xgroup-delconsumer", |group| {
        group.remove_consumer(consumer).map(|pending| pending as i64)
    })
}

pub(crate) fn help(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    let lines = [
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
    ];
    context.reply.help("XGROUP", &lines);
    Ok(())
}
