//! DEBUG: commands for tests and for developers.

use super::debug_layout::{listpack, quicklist, quicklist_remarks};
use super::debug_tables;
use super::replay::replay_all;
use crate::base::Event;
use crate::context::{NodeContext, NodeHandler};
use crate::host::Crash;
use crate::key_observers::Watchers;
use crate::node::Parts;
use crate::persistence::load_again;
use shoal_change_log::StreamLog;
use shoal_cluster::ClusterCommand;
use shoal_protocol::number::parse_f64;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};
use shoal_replication::{Lineage, Permit, ReplicationId};
use shoal_store::data_digest::{keyspace_digest, value_digest};
use shoal_store::populate::Populate;
use shoal_store::table::Item;
use shoal_store::{Entry, StoreOptions, Text, access, snapshot};
use std::fmt::Write as _;

const ANY: i8 = i8::MIN;

/// A subcommand: its name, its number of arguments, and its handler. A negative number is a minimum.
type Row = (&'static str, i8, NodeHandler);

const SUBCOMMANDS: &[Row] = &[
    ("AOF-FLUSH-SLEEP", 1, accept),
    ("ASSERT", 0, |context, _| crash(context, Crash::Assertion)),
    ("CHANGE-REPL-ID", 0, change_replication_id),
    ("CLIENT-ENFORCE-REPLY-LIST", 1, accept),
    ("CLIENT-EVICTION", 0, client_eviction),
    ("CLUSTERLINK", 3, close_cluster_links),
    ("CONFIG-REWRITE-FORCE-ALL", 0, rewrite_all),
    ("DELAY-RDB-CLIENT-FREE-SECONDS", 1, accept),
    ("DICT-RESIZING", 1, resize_tables),
    ("DIGEST", 0, digest),
    ("DIGEST-VALUE", -1, digest_value),
    ("DROP-CLUSTER-PACKET-FILTER", 1, drop_cluster_packet_filter),
    ("ERROR", 1, error),
    ("HELP", 0, help),
    ("HTSTATS", 1, debug_tables::of_database),
    ("HTSTATS-KEY", 1, debug_tables::of_key),
    ("LEAK", 1, leak),
    ("LISTPACK", 1, listpack),
    ("LOADAOF", 0, load_aof),
    ("LOG", 1, log),
    ("OBJECT", -1, object),
    ("OOM", 0, |context, _| crash(context, Crash::OutOfMemory)),
    ("PANIC", 0, |context, _| crash(context, Crash::Panic)),
    ("PAUSE-CRON", 1, pause_cron),
    ("POPULATE", -1, populate_database),
    ("PROTOCOL", 1, protocol),
    ("QUICKLIST", -1, quicklist),
    ("QUICKLIST-PACKED-THRESHOLD", 1, quicklist_packed_threshold),
    ("RELOAD", ANY, reload),
    ("REPLICATE", -1, replicate),
    ("REPLYBUFFER", 2, reply_buffer),
    ("SEGFAULT", 0, |context, _| crash(context, Crash::SegmentationFault)),
    ("SET-ACTIVE-EXPIRE", 1, set_active_expire),
    ("SET-DISABLE-DENY-SCRIPTS", 1, set_disable_deny_scripts),
    ("SET-SKIP-CHECKSUM-VALIDATION", 1, set_skip_checksum_validation),
    ("SLEEP", 1, sleep),
    ("STRINGMATCH-LEN", 2, string_match),
];

pub(super) fn debug(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = arguments.take()?;
    let count = arguments.remaining();
    let fits = |words: i8| {
        let wanted = usize::from(words.unsigned_abs());
        if words == ANY {
            true
        } else if words < 0 {
            count >= wanted
        } else {
            count == wanted
        }
    };
    let row =
        SUBCOMMANDS.iter().find(|(own, words, _)| own.as_bytes().eq_ignore_ascii_case(name) && fits(*words));
    match row {
        Some((_, _, body)) => body(context, arguments),
        None => Err(context.subcommand_syntax(name)),
    }
}

/// Accepts a switch for a feature that this server does not have. The switch has no effect.
fn accept(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_ok()
}

fn crash(context: &mut NodeContext<'_>, crash: Crash) -> Outcome {
    context.host.process().crash(crash);
    // Only the test host returns from `crash`.
    context.reply_ok()
}

/// Parses a switch. Every number except zero means on, because Redis parses it with the rules of C.
fn take_switch(arguments: &mut Arguments<'_>) -> Result<bool, ErrorReply> {
    let word = arguments.take()?;
    let digits = word.strip_prefix(b"-").unwrap_or(word);
    let number: Vec<u8> = digits.iter().copied().take_while(u8::is_ascii_digit).collect();
    Ok(number.iter().any(|&digit| digit != b'0'))
}

/// Allows or forbids scripts to call every command.
fn set_disable_deny_scripts(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.node.scripts.allow_all_commands(arguments.take_i64()? != 0);
    context.reply_ok()
}

fn set_active_expire(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.node.expiry.set_enabled(take_switch(&mut arguments)?);
    context.reply_ok()
}

fn set_skip_checksum_validation(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.node.base.dataset_mut().options_mut().skip_checksum = take_switch(&mut arguments)?;
    context.reply_ok()
}

fn resize_tables(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.node.base.dataset_mut().allow_shrinking(take_switch(&mut arguments)?);
    context.reply_ok()
}

/// Checks the arguments only. Reply buffers always have the size that they need, so there is nothing to
/// configure.
fn reply_buffer(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = arguments.take()?;
    if name.eq_ignore_ascii_case(b"PEAK-RESET-TIME") {
        if !arguments.take_keyword("NEVER") && !arguments.take_keyword("RESET") {
            arguments.take_i64()?;
        }
    } else if name.eq_ignore_ascii_case(b"RESIZING") {
        take_switch(&mut arguments)?;
    } else {
        return Err(context.subcommand_syntax(b"REPLYBUFFER"));
    }
    context.reply_ok()
}

/// Sends the arguments as a command to replicas and to the append-only file, without running it.
/// Both always receive the same bytes. So `ALL` before the command has no effect.
fn replicate(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    if arguments.remaining() > 1 {
        arguments.take_keyword("ALL");
    }
    let words: Vec<&[u8]> = arguments.rest().collect();
    context.node.base.changes_mut().add_own(context.session.database, words);
    context.reply_ok()
}

/// The number of clients and their memory, grouped by powers of two.
/// Redis keeps these groups for `maxmemory-clients`.
fn client_eviction(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    /// The first group contains clients below 32 KiB. The last group begins at 4 GiB.
    const FIRST_BITS: u32 = 15;
    const GROUPS: usize = 19;
    let config = context.node.base.config();
    if config.maxmemory_clients.bytes(config.maxmemory_bytes) == 0 {
        return Err(ErrorReply::new("ERR maxmemory-clients is disabled."));
    }
    let mut groups = [(0u64, 0u32); GROUPS];
    for (_, session) in
        shoal_server_core::all_clients(context.node.base.core(), context.handle, context.session)
    {
        let bytes = shoal_server_core::memory_bytes(session) as u64;
        let bits = (u64::BITS - bytes.leading_zeros()).saturating_sub(FIRST_BITS) as usize;
        let group = &mut groups[bits.min(GROUPS - 1)];
        *group = (group.0 + bytes, group.1 + 1);
    }
    let mut text = "Bucket         Tot Mem       Clients\n".to_owned();
    for (index, (bytes, clients)) in groups.iter().enumerate() {
        let bound = shoal_server_core::info::human(1 << (FIRST_BITS + index as u32));
        let _ = match index + 1 == GROUPS {
            false => writeln!(text, "Below {bound:>8} {bytes:>10} {clients:>10}"),
            true => writeln!(text, "Above        {bytes:>10} {clients:>10}"),
        };
    }
    context.reply_text(&text)
}

fn pause_cron(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.node.cron.set_paused(take_switch(&mut arguments)?);
    context.reply_ok()
}

fn sleep(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let seconds = parse_f64(arguments.take()?).unwrap_or(0.0);
    context.host.process().sleep_us((seconds * 1_000_000.0) as u64, false);
    context.reply_ok()
}

fn digest(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let digest = keyspace_digest(context.keys());
    context.reply().simple(&digest.to_string());
    Ok(())
}

fn digest_value(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let database = context.node.keyspace().database(context.session.database);
    let mut reply = context.session.reply();
    reply.array(arguments.remaining());
    for key in arguments.rest() {
        reply.simple(&value_digest(database, database.find(key)).to_string());
    }
    Ok(())
}

fn object(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let database = context.keys().database(context.session.database);
    let found = database.find(key).ok_or(errors::NO_SUCH_KEY)?;
    let entry = database.entry(found);
    let text = format!(
        "Value at:{:p} refcount:1 encoding:{} serializedlength:{} lru:{} lru_seconds_idle:{}{}",
        entry.key().as_ptr(),
        entry.encoding(),
        serialized_bytes(&entry, context.node.base.dataset().options()),
        entry.access(),
        access::lru_idle_s(entry.access(), context.now),
        quicklist_remarks(entry.value())
    );
    context.session.reply().simple(&text);
    Ok(())
}

/// The serialized length of a value. Strings count without compression.
/// Collections use the compression of the configuration.
fn serialized_bytes(entry: &Entry, options: &StoreOptions) -> usize {
    /// The bytes of a payload in addition to the value: the type, the version and the checksum.
    const AROUND_BYTES: usize = 1 + 2 + 8;
    let of_bytes = |length: usize| match length {
        0..=63 => length + 1,
        64..=16_383 => length + 2,
        _ => length + 5,
    };
    match entry.text() {
        Some(Text::Integer(integer)) => match integer {
            -0x80..=0x7f => 2,
            -0x8000..=0x7fff => 3,
            -0x8000_0000..=0x7fff_ffff => 5,
            _ => of_bytes(integer.to_string().len()),
        },
        Some(Text::Bytes(bytes)) => of_bytes(bytes.len()),
        Some(Text::Shared(bytes)) => of_bytes(bytes.len()),
        None => snapshot::dump(entry.key(), entry.value(), options).len() - AROUND_BYTES,
    }
}

fn populate_database(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let take_size = |arguments: &mut Arguments<'_>| {
        let size = arguments.take_i64().ok().and_then(|size| usize::try_from(size).ok());
        size.ok_or(errors::MUST_BE_POSITIVE)
    };
    let count = take_size(&mut arguments)? as u64;
    let prefix = arguments.take_optional().unwrap_or(b"key");
    let size = if arguments.is_empty() { None } else { Some(take_size(&mut arguments)?) };
    if !arguments.is_empty() {
        return Err(context.subcommand_syntax(arguments.request().argument(1)));
    }
    if size.is_some_and(|size| size > context.node.base.dataset().options().max_string_bytes) {
        return Err(errors::OUT_OF_RANGE);
    }
    let keys = Populate { count, prefix, value_bytes: size.unwrap_or(0) };
    context.node.base.dataset_mut().populate(context.now, context.session.database, keys);
    context.reply_ok()
}

fn error(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let text = arguments.take()?;
    // Nothing has failed. So the error goes directly to the reply, and the error statistics do not count it.
    context.reply().error(&ErrorReply::from(text.to_vec()));
    Ok(())
}

fn change_replication_id(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.notice("Changing replication IDs after receiving DEBUG change-repl-id");
    let base = &mut context.node.base;
    base.change_history(|stream, rng| stream.change_id(ReplicationId::random(rng)));
    context.reply_ok()
}

/// Returns an error while the dataset is being loaded.
/// An incomplete dataset cannot be saved, and two loads cannot run at the same time.
fn refuse_while_loading(context: &NodeContext<'_>) -> Outcome {
    if context.node.base.is_loading() || context.session.is_internal { Err(errors::LOADING) } else { Ok(()) }
}

const RELOAD_FAILED: ErrorReply =
    ErrorReply::new("ERR Error trying to load the RDB dump, check server logs.");

/// Saves the dataset to the snapshot file, deletes it from memory, and loads it again.
/// NOSAVE and NOFLUSH skip the first two steps. With MERGE, loaded keys replace existing keys.
fn reload(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    refuse_while_loading(context)?;
    let mut save = true;
    let mut flush = true;
    let mut merge = false;
    while let Some(option) = arguments.take_optional() {
        match option.to_ascii_lowercase().as_slice() {
            b"nosave" => save = false,
            b"noflush" => flush = false,
            b"merge" => merge = true,
            _ => {
                return Err(ErrorReply::new(
                    "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.",
                ));
            }
        }
    }
    let Parts { below, persistence, cluster, .. } = &mut context.node.parts(context.now, context.host);
    if save {
        // The older snapshot would replace the file when it ends.
        if below.snapshots().is_saving() {
            below.cancel_snapshot();
        }
        persistence.save_now(below).map_err(|_| ErrorReply::new("ERR"))?;
    }
    if flush {
        let emptied: Vec<_> = (0..below.keys().database_count()).map(|index| (index, None)).collect();
        below.record_all_keys(Some((context.handle, context.session)));
        let (observers, mut audience) = below.observers_with(Some((context.handle, context.session)));
        let changes = observers.watchers.foresee(&mut audience, context.now, &emptied);
        Watchers::apply(&mut audience, changes);
        below.dataset_mut().clear_keys(Permit::given_up("DEBUG RELOAD"));
        below.dataset_mut().libraries.flush();
    }
    if let Err(reason) = load_again(below, merge) {
        below.warn(&format!("Cannot load the snapshot: {reason}"));
        return Err(RELOAD_FAILED);
    }
    cluster.migrations.read_changes(below);
    // The file can be older than the stream, which then no longer describes the data.
    if !save && !below.is_replica() {
        if below.stream().has_backlog() {
            below.change_history(StreamLog::begin_history);
            below.raise(Event::HistoryChanged);
        }
        below.stream_mut().lineage = Lineage::default();
        below.begin_changed_keys(None);
    }
    below.dataset_mut().count_saved(u64::MAX);
    below.warn("DB reloaded by DEBUG RELOAD");
    context.reply_ok()
}

/// Deletes the dataset from memory, and loads the append-only file.
fn load_aof(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    refuse_while_loading(context)?;
    let Parts { below, persistence, .. } = &mut context.node.parts(context.now, context.host);
    persistence.aof.flush(below);
    below.record_all_keys(Some((context.handle, context.session)));
    below.dataset_mut().clear_keys(Permit::given_up("DEBUG LOADAOF"));
    if let Err(reason) = replay_all(context) {
        // The dataset in memory is incomplete. It must not replace the files.
        context.warn(&reason);
        context.host.process().crash(Crash::Abort);
        return Err(ErrorReply::new("ERR Error trying to load the AOF files, check server logs."));
    }
    context.warn("Append Only File loaded by DEBUG LOADAOF");
    // The append-only file already contains these effects.
    context.node.base.effects_mut().reset();
    context.reply_ok()
}

fn log(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let text = format!("DEBUG LOG: {}", String::from_utf8_lossy(arguments.take()?));
    context.warn(&text);
    context.reply_ok()
}

fn leak(_: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    Err(ErrorReply::new("ERR DEBUG LEAK is not available: this server does not leak memory on purpose"))
}

fn quicklist_packed_threshold(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    /// The largest node that Redis could lay out.
    const THRESHOLD_MAX_BYTES: u64 = (1 << 32) - (1 << 20);
    let size = shoal_config::parse_memory(arguments.take()?).filter(|size| *size <= THRESHOLD_MAX_BYTES);
    let size = size
        .ok_or(ErrorReply::new("ERR argument must be a memory value bigger than 1 and smaller than 4gb"))?;
    context.node.base.dataset_mut().options_mut().limits.quicklist_packed_threshold_bytes = size as usize;
    context.reply_ok()
}

fn drop_cluster_packet_filter(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let message_type = arguments.take_i64()?;
    context.require_cluster()?;
    let Parts { below, cluster, .. } = &mut context.parts();
    cluster.drop_packets(below, i32::try_from(message_type).map_err(|_| errors::OUT_OF_RANGE)?);
    context.reply_ok()
}

fn close_cluster_links(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let kill = arguments.take()?;
    let direction = arguments.take()?;
    let name = arguments.take()?;
    if !kill.eq_ignore_ascii_case(b"kill") {
        let text = "ERR unknown subcommand or wrong number of arguments for 'CLUSTERLINK'. Try DEBUG HELP.";
        return Err(ErrorReply::new(text));
    }
    if !context.node.base.is_cluster() {
        let text = "ERR Debug option only available for cluster mode enabled setup!";
        return Err(ErrorReply::new(text));
    }
    let (to, from) = match direction.to_ascii_lowercase().as_slice() {
        b"to" => (true, false),
        b"from" => (false, true),
        b"all" => (true, true),
        _ => return Err(ErrorReply::with_words("ERR Unknown direction {}", &[direction])),
    };
    let command = ClusterCommand::CloseLinks { node: name.into(), to, from };
    context.run_cluster_command(command).map_err(ErrorReply::from)?;
    context.reply_ok()
}

fn rewrite_all(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    if context.node.base.config().file.path.is_none() {
        return Err(ErrorReply::new("ERR The server is running without a config file"));
    }
    let Parts { below, persistence, .. } = &mut context.parts();
    let result = persistence.config_file.rewrite(below, true, &[]);
    result.map_err(|reason| ErrorReply::from(format!("ERR CONFIG-REWRITE-FORCE-ALL failed: {reason}")))?;
    context.reply_ok()
}

fn string_match(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    use shoal_protocol::glob::{Case, matches};
    let pattern = arguments.take()?;
    let text = arguments.take()?;
    context.reply().integer(i64::from(matches(pattern, text, Case::Sensitive)));
    Ok(())
}

/// Replies with a fixed example of the requested type, for tests of clients.
fn protocol(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let NodeContext { node, session, .. } = context;
    let is_resp3 = session.is_resp3;
    let mut reply = session.reply();
    let numbers = |reply: &mut Reply<'_>| (0..3).for_each(|number| reply.integer(number));
    match arguments.take()?.to_ascii_lowercase().as_slice() {
        b"string" => reply.bulk(b"Hello World"),
        b"integer" => reply.integer(12345),
        b"double" if is_resp3 => reply.output().extend(b",3.141\r\n"),
        b"double" => reply.bulk(b"3.141"),
        b"bignum" if is_resp3 => reply.output().extend(b"(1234567999999999999999999999999999999\r\n"),
        b"bignum" => reply.bulk(b"1234567999999999999999999999999999999"),
        b"null" => reply.null(),
        b"array" => {
            reply.array(3);
            numbers(&mut reply);
        }
        b"set" => {
            reply.set(3);
            numbers(&mut reply);
        }
        b"map" => {
            reply.map(3);
            for number in 0..3 {
                reply.integer(number);
                reply.boolean(number == 1);
            }
        }
        b"attrib" => {
            if is_resp3 {
                reply.output().extend(b"|1\r\n");
                reply.bulk(b"key-popularity");
                reply.array(2);
                reply.bulk(b"key:123");
                reply.integer(90);
            }
            reply.bulk(b"Some real reply following the attribute");
        }
        b"push" => {
            if !is_resp3 {
                return Err(ErrorReply::new("ERR RESP2 is not supported by this command"));
            }
            reply.bulk(b"Some real reply following the push reply");
            let mut push = Reply::new(&mut node.base.core_mut().pushes_after_reply, true);
            push.push(2);
            push.bulk(b"server-cpu-usage");
            push.integer(42);
        }
        b"verbatim" => reply.verbatim("txt", b"This is a verbatim\nstring"),
        b"true" => reply.boolean(true),
        b"false" => reply.boolean(false),
        _ => {
            return Err(ErrorReply::new(
                "ERR Wrong protocol type name. Please use one of the following: \
                 string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
            ));
        }
    }
    Ok(())
}

fn help(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(HELP);
    Ok(())
}

const HELP: &[&str] = &[
    "AOF-FLUSH-SLEEP <microsec>",
    "    Accepted without effect.",
    "ASSERT",
    "    Die of a failed assertion.",
    "CHANGE-REPL-ID",
    "    Go on with another name of the replication stream.",
    "CLIENT-ENFORCE-REPLY-LIST <0|1>",
    "    Accepted without effect.",
    "CLIENT-EVICTION",
    "    How many clients hold how much memory.",
    "CLUSTERLINK KILL <to|from|all> <node-id>",
    "    Close links of the cluster bus: the one to this node, the one from it, or both.",
    "CONFIG-REWRITE-FORCE-ALL",
    "    Write the configuration in force into its file, defaults included.",
    "DELAY-RDB-CLIENT-FREE-SECONDS <seconds>",
    "    Accepted without effect.",
    "DICT-RESIZING <0|1>",
    "    Whether tables shrink when items go.",
    "DIGEST",
    "    The fingerprint of all data; the same data gives the same fingerprint.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    The fingerprint of each key's value.",
    "DROP-CLUSTER-PACKET-FILTER <packet-type>",
    "    Drop messages of this type from the cluster bus; -1 for none.",
    "ERROR <string>",
    "    Reply with this error.",
    "HTSTATS <db>",
    "    How well a database's tables are filled.",
    "HTSTATS-KEY <key>",
    "    How well the table of a key's value is filled.",
    "LISTPACK <key>",
    "    Write the elements of a value that is a listpack to the log.",
    "LOG <message>",
    "    Write a line to the log.",
    "OBJECT <key>",
    "    What there is to know about a key's value.",
    "OOM",
    "    Die for want of memory.",
    "PANIC",
    "    Die of a panic.",
    "PAUSE-CRON <0|1>",
    "    Stop or resume the regular background work.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Make string keys named key:<number>, which are not replicated.",
    "PROTOCOL <type>",
    "    A reply of this type: string, integer, double, bignum, null, array, set, map,",
    "    attrib, push, verbatim, true, false.",
    "QUICKLIST <key> [<0|1>]",
    "    Write the nodes of a list to the log; with 1 their elements, too.",
    "QUICKLIST-PACKED-THRESHOLD <size>",
    "    Elements of lists from this size on have a node of their own; 0 leaves it to",
    "    list-max-listpack-size.",
    "RELOAD [NOSAVE] [NOFLUSH] [MERGE]",
    "    Save the data, drop it, and load it again.",
    "REPLICATE <string>",
    "    Send a command to replicas and into the append-only file.",
    "REPLYBUFFER PEAK-RESET-TIME|RESIZING <value>",
    "    Accepted without effect.",
    "SEGFAULT",
    "    Die of an invalid memory access.",
    "SET-ACTIVE-EXPIRE <0|1>",
    "    Delete expired keys in the background, or only on access.",
    "SET-DISABLE-DENY-SCRIPTS <0|1>",
    "    With 1, scripts can call every command.",
    "SET-SKIP-CHECKSUM-VALIDATION <0|1>",
    "    Whether RESTORE leaves checksums unchecked.",
    "SLEEP <seconds>",
    "    Hang for so long. Decimals are allowed.",
    "STRINGMATCH-LEN <pattern> <string>",
    "    Whether a string matches a pattern.",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Fixture;

    /// The digests were computed by a redis-server 7.0.15.
    #[test]
    fn digests_are_those_of_redis() {
        let mut fixture = Fixture::new();
        fixture.check("DEBUG DIGEST", "+0000000000000000000000000000000000000000");
        fixture.run("SET a 1");
        fixture.check_all(&[
            ("DEBUG DIGEST", "+943d800368fb9c0e951138f1bc0e313ac769d91f"),
            (
                "DEBUG DIGEST-VALUE a b",
                "[+b4fc66738120fba0b5aa500ab5c2bf89cea1c5da, +0000000000000000000000000000000000000000]",
            ),
        ]);
        fixture.run("EXPIRE a 1000");
        fixture.run("MSET b hello s 12345678");
        fixture.check("DEBUG DIGEST", "+4c84d53d0788c462e03f0e89305831ef4f8ef752");
    }

    #[test]
    fn keys_are_made_and_shown() {
        let mut fixture = Fixture::new();
        fixture.check_all(&[
            ("DEBUG POPULATE 3", "+OK"),
            ("GET key:2", "\"value:2\""),
            ("DEBUG POPULATE 1 other 10", "+OK"),
            ("GET other:0", "\"value:0\\x00\\x00\\x00\""),
            ("DEBUG POPULATE x", "-ERR value is out of range, must be positive"),
            ("DEBUG POPULATE 1 p -1", "-ERR value is out of range, must be positive"),
            (
                "DEBUG POPULATE 1 p 1 1",
                "-ERR unknown subcommand or wrong number of arguments for 'POPULATE'. Try DEBUG HELP.",
            ),
            ("DEBUG OBJECT nosuch", "-ERR no such key"),
        ]);
        let shown = fixture.run("DEBUG OBJECT key:2");
        assert!(shown.starts_with("+Value at:0x"), "{shown}");
        assert!(shown.contains(" refcount:1 encoding:embstr serializedlength:8 lru:"), "{shown}");
        assert!(shown.ends_with(" lru_seconds_idle:0"), "{shown}");
    }

    #[test]
    fn data_is_loaded_again() {
        let mut fixture = Fixture::new();
        let watcher = fixture.connect();
        fixture.run("SET a 1");
        fixture.run("SET b hello EX 100");
        fixture.run("SET gone x PX 10");
        let digest = fixture.run("DEBUG DIGEST-VALUE a b");
        fixture.run_as(watcher, "WATCH a");
        fixture.advance_ms(20);
        fixture.check("DEBUG RELOAD", "+OK");
        assert_eq!(fixture.run("DEBUG DIGEST-VALUE a b"), digest);
        fixture.run_as(watcher, "MULTI");
        fixture.check_as(watcher, "EXEC", "nil");
        assert!(fixture.host.has_logged("DB reloaded by DEBUG RELOAD"));
        fixture.run("SET a changed");
        fixture.check_all(&[
            ("DEBUG RELOAD what", "-ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options."),
            ("DEBUG RELOAD NOSAVE NOFLUSH", "-ERR Error trying to load the RDB dump, check server logs."),
            ("DEBUG RELOAD NOSAVE NOFLUSH MERGE", "+OK"),
            ("GET a", "\"1\""),
            ("DBSIZE", ":2"),
        ]);
        fixture.host.snapshot_file.truncate(20);
        fixture.check("DEBUG RELOAD NOSAVE", "-ERR Error trying to load the RDB dump, check server logs.");
    }

    #[test]
    fn the_replication_id_can_be_changed() {
        let mut fixture = Fixture::new();
        let before = fixture.node.base.stream().id();
        fixture.check("DEBUG CHANGE-REPL-ID", "+OK");
        assert_ne!(fixture.node.base.stream().id().to_string(), before.to_string());
    }

    #[test]
    fn switches_and_small_things() {
        let mut fixture = Fixture::new();
        fixture.check_all(&[
            ("DEBUG SLEEP 0.5", "+OK"),
            ("DEBUG SET-ACTIVE-EXPIRE 0", "+OK"),
            ("DEBUG PAUSE-CRON 1", "+OK"),
            ("DEBUG PAUSE-CRON 0", "+OK"),
            ("DEBUG ERROR \"MINE is broken\"", "-MINE is broken"),
            ("DEBUG LOG hello", "+OK"),
            ("DEBUG LEAK x", "-ERR DEBUG LEAK is not available: this server does not leak memory on purpose"),
            ("DEBUG QUICKLIST-PACKED-THRESHOLD 100b", "+OK"),
            (
                "DEBUG QUICKLIST-PACKED-THRESHOLD abc",
                "-ERR argument must be a memory value bigger than 1 and smaller than 4gb",
            ),
            ("DEBUG REPLYBUFFER RESIZING 0", "+OK"),
            ("DEBUG REPLYBUFFER PEAK-RESET-TIME never", "+OK"),
            ("DEBUG REPLYBUFFER PEAK-RESET-TIME 100", "+OK"),
            ("DEBUG REPLYBUFFER PEAK-RESET-TIME x", "-ERR value is not an integer or out of range"),
            (
                "DEBUG REPLYBUFFER x 1",
                "-ERR unknown subcommand or wrong number of arguments for 'REPLYBUFFER'. Try DEBUG HELP.",
            ),
            ("DEBUG CLIENT-EVICTION", "-ERR maxmemory-clients is disabled."),
            ("DEBUG CLIENT-ENFORCE-REPLY-LIST 1", "+OK"),
            ("DEBUG DICT-RESIZING 0", "+OK"),
            ("DEBUG REPLICATE ALL PING", "+OK"),
            ("DEBUG REPLICATE fake", "+OK"),
            ("DEBUG STRINGMATCH-LEN a*c abc", ":1"),
            (
                "DEBUG CLUSTERLINK KILL to abc",
                "-ERR Debug option only available for cluster mode enabled setup!",
            ),
            (
                "DEBUG CLUSTERLINK to abc x",
                "-ERR unknown subcommand or wrong number of arguments for 'CLUSTERLINK'. Try DEBUG HELP.",
            ),
            ("DEBUG DROP-CLUSTER-PACKET-FILTER 1", "-ERR This instance has cluster support disabled"),
            (
                "DEBUG NOSUCH",
                "-ERR unknown subcommand or wrong number of arguments for 'NOSUCH'. Try DEBUG HELP.",
            ),
            (
                "DEBUG SLEEP",
                "-ERR unknown subcommand or wrong number of arguments for 'SLEEP'. Try DEBUG HELP.",
            ),
        ]);
        assert_eq!(fixture.host.sleeps, [(500_000, false)]);
        assert!(fixture.host.has_logged("DEBUG LOG: hello"));
        fixture.check("SET k v PX 1", "+OK");
        fixture.advance_ms(10);
        assert_eq!(fixture.node.keyspace().len(), 1, "the key stays without active expiry");
        assert!(fixture.node.keyspace().keeps_size());
        fixture.check("DEBUG DICT-RESIZING 1", "+OK");
        assert!(!fixture.node.keyspace().keeps_size());
        fixture.run("CONFIG SET maxmemory-clients 10mb");
        let shown = fixture.text("DEBUG CLIENT-EVICTION");
        assert!(
            shown.lines().any(|line| line.starts_with("Below   32.00K") && line.ends_with(" 1")),
            "{shown}"
        );
        for (line, crash) in [
            ("DEBUG SEGFAULT", Crash::SegmentationFault),
            ("DEBUG PANIC", Crash::Panic),
            ("DEBUG ASSERT", Crash::Assertion),
            ("DEBUG OOM", Crash::OutOfMemory),
        ] {
            fixture.run(line);
            assert_eq!(fixture.host.crashes.pop(), Some(crash));
        }
    }

    #[test]
    fn every_type_of_reply() {
        let cases = [
            ("string", "\"Hello World\"", "\"Hello World\""),
            ("integer", ":12345", ":12345"),
            ("double", "\"3.141\"", ",3.141"),
            ("bignum", "\"1234567999999999999999999999999999999\"", "(1234567999999999999999999999999999999"),
            ("null", "nil", "nil"),
            ("array", "[:0, :1, :2]", "[:0, :1, :2]"),
            ("set", "[:0, :1, :2]", "~[:0, :1, :2]"),
            ("map", "[:0, :0, :1, :1, :2, :0]", "{:0: #f, :1: #t, :2: #f}"),
            (
                "attrib",
                "\"Some real reply following the attribute\"",
                "\"Some real reply following the attribute\"",
            ),
            (
                "push",
                "-ERR RESP2 is not supported by this command",
                "\"Some real reply following the push reply\" ; >[\"server-cpu-usage\", :42]",
            ),
            ("verbatim", "\"This is a verbatim\\nstring\"", "=txt:\"This is a verbatim\\nstring\""),
            ("true", ":1", "#t"),
            ("false", ":0", "#f"),
        ];
        let mut fixture = Fixture::new();
        let modern = fixture.connect();
        fixture.run_as(modern, "HELLO 3");
        for (name, resp2, resp3) in cases {
            fixture.check(&format!("DEBUG PROTOCOL {name}"), resp2);
            fixture.check_as(modern, &format!("DEBUG PROTOCOL {name}"), resp3);
        }
    }

    #[test]
    fn debug_must_be_enabled() {
        let mut fixture = Fixture::with_configuration(&[("enable-debug-command", "local")]);
        fixture.check("DEBUG SLEEP 0", "+OK");
        fixture.configure(&["protected-mode", "no"]);
        let remote = fixture.connect_from("192.0.2.1:1", false).unwrap();
        let refused = fixture.run_as(remote, "DEBUG SLEEP 0");
        assert!(refused.starts_with("-ERR DEBUG command not allowed."), "{refused}");
    }
}
