//! COMMAND: describes commands. It shows only commands that a client can call.

use crate::Names;
use crate::access::keys_of;
use crate::context::ConnectionContext;
use shoal_protocol::command::{Argument, ArgumentKind, BeginSearch, FindKeys, Flags, KeyFlags, KeySpec};
use shoal_protocol::glob::{self, Case};
use shoal_protocol::keys::KeyPosition;
use shoal_protocol::{Arguments, Command, ErrorReply, Outcome, OwnedRequest, Reply, errors};
use std::collections::BTreeMap;

pub(super) fn all(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let names = &context.core.names;
    let commands = known_commands(names);
    let mut reply = context.session.reply();
    reply.array(commands.len());
    commands.iter().for_each(|command| write_info(&mut reply, names, command));
    Ok(())
}

pub(super) fn count(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let count = known_commands(&context.core.names).len();
    context.reply().integer(count as i64);
    Ok(())
}

/// The commands that a client can call, without subcommands.
fn known_commands(names: &Names) -> Vec<&'static Command> {
    Command::top_level().filter(|command| is_known(names, command) && names.has_name(command.id)).collect()
}

/// The subcommands that a client can call.
fn known_subcommands(names: &Names, command: &Command) -> Vec<&'static Command> {
    command.subcommands().iter().filter(|subcommand| names.has_handler(subcommand.id)).collect()
}

/// Whether the command or one of its subcommands has a handler.
fn is_known(names: &Names, command: &Command) -> bool {
    names.has_handler(command.id) || names.is_known_container(command.id)
}

/// Finds a command by its full name, such as `get` or `config|get`.
fn by_full_name(names: &Names, name: &[u8]) -> Option<&'static Command> {
    match name.iter().position(|&byte| byte == b'|') {
        Some(at) => {
            by_words(names, &name[..at], Some(&name[at + 1..])).filter(|found| found.parent.is_some())
        }
        None => by_words(names, name, None),
    }
}

/// The command that a request with these first words calls.
fn by_words(names: &Names, name: &[u8], second: Option<&[u8]>) -> Option<&'static Command> {
    let command = names.lookup(name).filter(|command| is_known(names, command))?;
    match second {
        Some(word) if command.subcommand_count > 0 => {
            command.subcommand(word).filter(|subcommand| names.has_handler(subcommand.id))
        }
        _ => Some(command),
    }
}

pub(super) fn info(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    if arguments.is_empty() {
        return all(context, arguments);
    }
    let names = &context.core.names;
    let commands: Vec<_> = arguments.rest().map(|name| by_full_name(names, name)).collect();
    let mut reply = context.session.reply();
    reply.array(commands.len());
    for command in commands {
        if reply.is_cut() {
            break;
        }
        reply.or_null(command, |reply, command| write_info(reply, names, command));
    }
    Ok(())
}

fn write_names(reply: &mut Reply<'_>, names: impl Iterator<Item = &'static str>) {
    let names: Vec<&str> = names.collect();
    reply.set(names.len());
    names.iter().for_each(|name| reply.simple(name));
}

fn write_info(reply: &mut Reply<'_>, names: &Names, command: &Command) {
    reply.array(10);
    reply.bulk(command.name.as_bytes());
    reply.integer(i64::from(command.arity));
    write_names(reply, command.flags.names());
    reply.integer(i64::from(command.first_key));
    reply.integer(i64::from(command.last_key));
    reply.integer(i64::from(command.key_step));
    write_names(reply, command.categories.names());
    reply.set(command.tips.len());
    command.tips.iter().for_each(|tip| reply.bulk(tip.as_bytes()));
    reply.set(command.key_specs.len());
    command.key_specs.iter().for_each(|spec| write_key_spec(reply, spec));
    let subcommands = known_subcommands(names, command);
    if subcommands.is_empty() {
        reply.set(0);
    } else {
        reply.array(subcommands.len());
        subcommands.iter().for_each(|subcommand| write_info(reply, names, subcommand));
    }
}

fn write_key_spec(reply: &mut Reply<'_>, spec: &KeySpec) {
    let numbers = |reply: &mut Reply<'_>, kind: &str, pairs: &[(&str, i32)]| {
        reply.map(2);
        reply.field("type").bulk(kind.as_bytes());
        reply.field("spec").map(pairs.len());
        for (name, value) in pairs {
            reply.field(name).integer(i64::from(*value));
        }
    };
    reply.map(if spec.notes.is_empty() { 3 } else { 4 });
    if !spec.notes.is_empty() {
        reply.field("notes").bulk(spec.notes.as_bytes());
    }
    write_names(reply.field("flags"), spec.flags.names());
    reply.bulk(b"begin_search");
    match spec.begin {
        BeginSearch::Index(index) => numbers(reply, "index", &[("index", index)]),
        BeginSearch::Unknown => numbers(reply, "unknown", &[]),
        BeginSearch::Keyword { keyword, start_from } => {
            reply.map(2);
            reply.field("type").bulk(b"keyword");
            reply.field("spec").map(2);
            reply.field("keyword").bulk(keyword.as_bytes());
            reply.field("startfrom").integer(i64::from(start_from));
        }
    }
    reply.bulk(b"find_keys");
    match spec.find {
        FindKeys::Range { last_key, key_step, limit } => {
            numbers(reply, "range", &[("lastkey", last_key), ("keystep", key_step), ("limit", limit)]);
        }
        FindKeys::Count { count_index, first_key, key_step } => {
            let pairs = [("keynumidx", count_index), ("firstkey", first_key), ("keystep", key_step)];
            numbers(reply, "keynum", &pairs);
        }
        FindKeys::Unknown => numbers(reply, "unknown", &[]),
    }
}

pub(super) fn docs(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let names = &context.core.names;
    let wanted: Vec<&'static Command> = if arguments.is_empty() {
        known_commands(names)
    } else {
        arguments.rest().filter_map(|name| by_full_name(names, name)).collect()
    };
    let mut reply = context.session.reply();
    reply.map(wanted.len());
    for command in wanted {
        if reply.is_cut() {
            break;
        }
        write_docs(reply.field(command.name), names, command);
    }
    Ok(())
}

fn write_docs(reply: &mut Reply<'_>, names: &Names, command: &Command) {
    let texts = [
        ("summary", command.summary),
        ("since", command.since),
        ("group", command.group),
        ("complexity", command.complexity),
        ("module", command.family.map_or("", |family| family.module)),
    ];
    let later = [("deprecated_since", command.deprecated_since), ("replaced_by", command.replaced_by)];
    let given = |texts: &[(&str, &str)]| texts.iter().filter(|(_, text)| !text.is_empty()).count();
    let subcommands = known_subcommands(names, command);
    let mut history = BTreeMap::new();
    collect_history(command.arguments, command.since, &mut history);
    let count = given(&texts)
        + usize::from(!history.is_empty())
        + given(&later)
        + usize::from(!command.doc_flags.is_empty())
        + usize::from(!command.arguments.is_empty())
        + usize::from(!subcommands.is_empty());
    let write_texts = |reply: &mut Reply<'_>, texts: &[(&str, &str)]| {
        for (name, text) in texts.iter().filter(|(_, text)| !text.is_empty()) {
            reply.field(name).bulk(text.as_bytes());
        }
    };
    reply.map(count);
    write_texts(reply, &texts);
    if !command.doc_flags.is_empty() {
        write_names(reply.field("doc_flags"), command.doc_flags.iter().copied());
    }
    write_texts(reply, &later);
    if !history.is_empty() {
        reply.field("history").set(history.len());
        let mut history = Vec::from_iter(history);
        history.sort_by_key(|(version, _)| shoal_config::parse_version(version.as_bytes()));
        for (version, names) in history {
            reply.bulks([version.to_owned(), format!("Added {}.", names.join(", "))]);
        }
    }
    if !command.arguments.is_empty() {
        write_arguments(reply.field("arguments"), command.arguments);
    }
    if !subcommands.is_empty() {
        reply.field("subcommands").map(subcommands.len());
        for subcommand in subcommands {
            write_docs(reply.field(subcommand.name), names, subcommand);
        }
    }
}

/// Finds the arguments that are younger than their command, by the version that has added them.
fn collect_history(arguments: &[Argument], since: &str, history: &mut BTreeMap<&str, Vec<String>>) {
    for argument in arguments {
        if argument.since.is_empty() || argument.since == since {
            collect_history(argument.arguments, since, history);
        } else {
            collect_names(argument, argument.since, history.entry(argument.since).or_default());
            collect_history(argument.arguments, argument.since, history);
        }
    }
}

/// A group without a keyword of its own is named by its members of that version.
fn collect_names(argument: &Argument, since: &str, names: &mut Vec<String>) {
    if argument.token.is_some() || argument.arguments.is_empty() {
        return names.push(format!("`{}`", argument.token.unwrap_or(argument.name)));
    }
    let members = argument.arguments.iter().filter(|member| member.since.is_empty() || member.since == since);
    members.for_each(|member| collect_names(member, since, names));
}

fn write_arguments(reply: &mut Reply<'_>, arguments: &[Argument]) {
    reply.array(arguments.len());
    for argument in arguments {
        write_argument(reply, argument);
    }
}

fn write_argument(reply: &mut Reply<'_>, argument: &Argument) {
    let flags = [
        (argument.optional, "optional"),
        (argument.multiple, "multiple"),
        (argument.multiple_token, "multiple_token"),
    ];
    let flags: Vec<&'static str> =
        flags.iter().filter(|(is_set, _)| *is_set).map(|(_, name)| *name).collect();
    let has_display_text = !argument.display_text.is_empty()
        && !matches!(argument.kind, ArgumentKind::Oneof | ArgumentKind::Block);
    let versions = [("since", argument.since), ("deprecated_since", argument.deprecated_since)];
    let count = 2
        + usize::from(has_display_text)
        + usize::from(argument.key_spec_index.is_some())
        + usize::from(argument.token.is_some())
        + versions.iter().filter(|(_, version)| !version.is_empty()).count()
        + usize::from(!flags.is_empty())
        + usize::from(!argument.arguments.is_empty());
    reply.map(count);
    reply.field("name").bulk(argument.name.as_bytes());
    reply.field("type").bulk(argument.kind.name().as_bytes());
    if has_display_text {
        reply.field("display_text").bulk(argument.display_text.as_bytes());
    }
    if let Some(index) = argument.key_spec_index {
        reply.field("key_spec_index").integer(i64::from(index));
    }
    if let Some(token) = argument.token {
        reply.field("token").bulk(token.as_bytes());
    }
    for (name, version) in versions.iter().filter(|(_, version)| !version.is_empty()) {
        reply.field(name).bulk(version.as_bytes());
    }
    if !flags.is_empty() {
        write_names(reply.field("flags"), flags.into_iter());
    }
    if !argument.arguments.is_empty() {
        write_arguments(reply.field("arguments"), argument.arguments);
    }
}

/// The filter of COMMAND LIST.
enum Filter<'a> {
    All,
    Module(&'a [u8]),
    Category(&'a [u8]),
    Pattern(&'a [u8]),
}

pub(super) fn list(context: &mut ConnectionContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let mut filter = Filter::All;
    if !arguments.is_empty() {
        if arguments.remaining() != 3 || !arguments.take_keyword("filterby") {
            return Err(errors::SYNTAX);
        }
        let kind = arguments.take()?;
        let word = arguments.take()?;
        filter = match kind.to_ascii_lowercase().as_slice() {
            b"module" => Filter::Module(word),
            b"aclcat" => Filter::Category(word),
            b"pattern" => Filter::Pattern(word),
            _ => return Err(errors::SYNTAX),
        };
    }
    let is_wanted = |command: &&Command| match filter {
        Filter::All => true,
        Filter::Module(word) => {
            command.family.is_some_and(|family| family.module.as_bytes().eq_ignore_ascii_case(word))
        }
        Filter::Category(word) => {
            command.categories.names().any(|name| name.as_bytes()[1..].eq_ignore_ascii_case(word))
        }
        Filter::Pattern(pattern) => glob::matches(pattern, command.name.as_bytes(), Case::Insensitive),
    };
    let names = &context.core.names;
    let commands = known_commands(names).into_iter();
    let commands =
        commands.flat_map(|command| std::iter::once(command).chain(known_subcommands(names, command)));
    let commands: Vec<&Command> = commands.filter(is_wanted).collect();
    context.reply().bulks(commands.iter().map(|command| command.name));
    Ok(())
}

/// The keys of the command in the arguments.
fn find_keys(
    names: &Names,
    arguments: &Arguments<'_>,
) -> Result<(OwnedRequest, Vec<KeyPosition>), ErrorReply> {
    let owned = OwnedRequest::new(arguments.rest());
    let request = owned.as_request();
    let second = (request.len() > 1).then(|| request.argument(1));
    let command = by_words(names, request.argument(0), second)
        .ok_or(ErrorReply::new("ERR Invalid command specified"))?;
    if command.key_specs.iter().all(|spec| spec.flags.contains(KeyFlags::NOT_KEY)) {
        return Err(ErrorReply::new("ERR The command has no key arguments"));
    }
    if !command.arity_fits(request.len()) {
        return Err(ErrorReply::new("ERR Invalid number of arguments specified for command"));
    }
    let positions = keys_of(command, &request);
    if positions.is_empty() && !command.flags.contains(Flags::NO_MANDATORY_KEYS) {
        return Err(ErrorReply::new("ERR Invalid arguments specified for command"));
    }
    Ok((owned, positions))
}

pub(super) fn getkeys(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let (owned, positions) = find_keys(&context.core.names, &arguments)?;
    context.reply().bulks(positions.iter().map(|position| owned.as_request().argument(position.index)));
    Ok(())
}

pub(super) fn getkeysandflags(context: &mut ConnectionContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let (owned, positions) = find_keys(&context.core.names, &arguments)?;
    let mut reply = context.reply();
    reply.array(positions.len());
    for position in positions {
        reply.array(2);
        reply.bulk(owned.as_request().argument(position.index));
        write_names(&mut reply, position.flags.names());
    }
    Ok(())
}

pub(super) fn help(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "(no subcommand)",
        "    The facts of all commands.",
        "COUNT",
        "    How many commands there are.",
        "DOCS [<command-name> ...]",
        "    The documentation of these commands, or of all.",
        "GETKEYS <full-command>",
        "    The keys in a command.",
        "GETKEYSANDFLAGS <full-command>",
        "    The keys in a command, and what it does with them.",
        "INFO [<command-name> ...]",
        "    The facts of these commands, or of all.",
        "LIST [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]",
        "    The names of all commands, or of those that fit.",
    ]);
    Ok(())
}
