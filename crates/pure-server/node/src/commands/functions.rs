//! FCALL and FUNCTION.

use super::running::run_script;
use super::scripting::show_to_monitors;
use crate::clients::is_obeyed;
use crate::context::NodeContext;
use shoal_formats::function_payload;
use shoal_protocol::glob::Case;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, glob};
use shoal_script::MemoryLimit;
use shoal_script_store::{Function, Joining, Libraries, Library, ScriptName, configured_limit};

pub(super) fn fcall(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    show_to_monitors(context, &arguments);
    let function = context.node.base.dataset().libraries.function(arguments.take()?);
    let name = function.ok_or(ErrorReply::new("ERR Function not found"))?.name.clone();

    run_script(context, ScriptName::Function(name), arguments)
}

pub(super) fn load(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let mut joining = Joining::Append;
    while arguments.remaining() > 1 {
        let option = arguments.take()?;
        if !option.eq_ignore_ascii_case(b"replace") {
            return Err(ErrorReply::with_words("ERR Unknown option given: {}", &[option]));
        }
        joining = Joining::Replace;
    }
    let code = arguments.take()?;
    let limit = memory_limit(context);
    let libraries = &mut context.node.base.dataset_mut().libraries;
    if joining == Joining::Append {
        libraries.check_is_new(code)?;
    }
    let library = libraries.load(context.host, code, limit)?;
    let name = library.name.clone();
    libraries.join(vec![library], joining)?;
    context.node.base.effects_mut().dirty += 1;
    context.reply().bulk(&name);
    Ok(())
}

/// The memory for a library that this client loads. Then its time is limited too.
/// What a primary or a file has accepted is accepted here.
fn memory_limit(context: &NodeContext<'_>) -> Option<MemoryLimit> {
    (!is_obeyed(context.session)).then(|| configured_limit(context.node.base.config()))
}

pub(super) fn delete(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    if !context.node.base.dataset_mut().libraries.delete(arguments.take()?) {
        return Err(ErrorReply::new("ERR Library not found"));
    }
    context.node.base.effects_mut().dirty += 1;
    context.reply_ok()
}

pub(super) fn flush(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    if arguments.remaining() > 1 {
        return Err(context.subcommand_syntax(b"flush"));
    }
    let is_known = arguments.is_empty() || arguments.take_keyword("sync") || arguments.take_keyword("async");
    if !is_known {
        return Err(ErrorReply::new("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
    }
    context.node.base.dataset_mut().libraries.flush();
    context.node.base.effects_mut().dirty += 1;
    context.reply_ok()
}

pub(super) fn dump(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let codes = context.node.base.dataset().libraries.codes();
    let payload = function_payload::write(&codes);
    context.reply().bulk(&payload);
    Ok(())
}

pub(super) fn restore(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let payload = arguments.take()?;
    if arguments.remaining() > 1 {
        return Err(context.subcommand_syntax(b"restore"));
    }
    let joining = match arguments.take_optional().map(<[u8]>::to_ascii_lowercase).as_deref() {
        None | Some(b"append") => Joining::Append,
        Some(b"replace") => Joining::Replace,
        Some(b"flush") => Joining::Flush,
        Some(_) => {
            return Err(ErrorReply::new(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
    };
    let codes = function_payload::read(payload).map_err(|error| ErrorReply::from(format!("ERR {error}")))?;
    let limit = memory_limit(context);
    context.node.base.dataset_mut().libraries.restore(context.host, &codes, joining, limit)?;
    context.node.base.effects_mut().dirty += 1;
    context.reply_ok()
}

pub(super) fn kill(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    super::scripting::kill_running(context, true)
}

pub(super) fn stats(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let now_us = context.host.stopwatch_us();
    let NodeContext { node, session, .. } = context;
    let running = node.scripts.running(now_us);
    if let Some(running) = &running
        && matches!(running.name, ScriptName::Script(_))
    {
        return Err(running.name.busy_error());
    }
    let mut reply = session.reply();
    reply.map(2);
    reply.bulk(b"running_script");
    match running {
        None => reply.null(),
        Some(running) => {
            reply.map(3);
            reply.field("name").bulk(running.name.text().as_bytes());
            reply.field("command").bulks(running.request.as_request().iter());
            reply.field("duration_ms").integer(running.duration_ms as i64);
        }
    }
    let libraries = &node.base.dataset().libraries;
    reply.field("engines").map(1);
    reply.field("LUA").map(2);
    reply.field("libraries_count").integer(libraries.iter().len() as i64);
    reply.field("functions_count").integer(libraries.function_count() as i64);
    Ok(())
}

pub(super) fn list(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let mut with_code = false;
    let mut pattern = None;
    while let Some(option) = arguments.take_optional() {
        if !with_code && option.eq_ignore_ascii_case(b"withcode") {
            with_code = true;
        } else if pattern.is_none() && option.eq_ignore_ascii_case(b"libraryname") {
            let name = arguments.take_optional();
            pattern = Some(name.ok_or(ErrorReply::new("ERR library name argument was not given"))?);
        } else {
            return Err(ErrorReply::with_words("ERR Unknown argument {}", &[option]));
        }
    }
    let NodeContext { node, session, .. } = context;
    let libraries = &node.base.dataset().libraries;
    let is_wanted =
        |name: &[u8]| pattern.is_none_or(|pattern| glob::matches(pattern, name, Case::Insensitive));
    let found: Vec<_> = libraries.iter().filter(|(name, _)| is_wanted(name)).collect();
    let mut reply = session.reply();
    reply.array(found.len());
    for (name, library) in found {
        reply.map(if with_code { 4 } else { 3 });
        reply.field("library_name").bulk(name);
        reply.field("engine").bulk(b"LUA");
        show_functions(reply.field("functions"), functions_of(libraries, library));
        if with_code {
            reply.field("library_code").bulk(&library.code);
        }
    }
    Ok(())
}

fn functions_of<'a>(libraries: &'a Libraries, library: &'a Library) -> Vec<&'a Function> {
    library.functions.iter().filter_map(|name| libraries.function(name)).collect()
}

fn show_functions(reply: &mut Reply<'_>, functions: Vec<&Function>) {
    reply.array(functions.len());
    for function in functions {
        reply.map(3);
        reply.field("name").bulk(&function.name);
        reply.field("description").or_null(function.description.as_deref(), Reply::bulk);
        reply.bulk(b"flags");
        let flags = function.flags.names();
        reply.set(flags.clone().count());
        flags.for_each(|flag| reply.simple(flag));
    }
}

pub(super) fn help(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "LOAD [REPLACE] <FUNCTION CODE>",
        "    Create a library. Its first line says its name: #!lua name=<NAME>",
        "DELETE <LIBRARY NAME>",
        "    Delete a library with its functions.",
        "LIST [LIBRARYNAME PATTERN] [WITHCODE]",
        "    Show the libraries, or those whose names match, with their functions.",
        "STATS",
        "    Show the running function, and how many libraries and functions there are.",
        "KILL",
        "    End the running function, if it has not written anything.",
        "FLUSH [ASYNC|SYNC]",
        "    Delete all libraries.",
        "DUMP",
        "    Return all libraries as a payload for FUNCTION RESTORE.",
        "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
        "    Create the libraries of a payload. If a library is there already:",
        "    * APPEND (default): nothing is changed.",
        "    * REPLACE: the new one takes its place.",
        "    * FLUSH: all libraries are deleted first.",
    ]);
    Ok(())
}
