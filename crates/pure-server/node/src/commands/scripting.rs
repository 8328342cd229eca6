//! EVAL, EVALSHA and SCRIPT.

use super::running::run_script;
use crate::context::NodeContext;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_script_store::{Digest, ScriptName, digest_of, digest_text, parse_digest};

/// The error of SCRIPT SHOW. Unlike that of EVALSHA, it does not ask the client for the script.
const UNKNOWN_SCRIPT: ErrorReply = ErrorReply::new("NOSCRIPT No matching script.");

pub(super) fn eval(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    show_to_monitors(context, &arguments);
    let digest = add(context, arguments.take()?, false)?;

    run_script(context, ScriptName::Script(digest), arguments)
}

/// Compiles a script, unless it is known.
fn add(context: &mut NodeContext<'_>, text: &[u8], is_loaded: bool) -> Result<Digest, ErrorReply> {
    let digest = digest_of(text);
    context.node.base.dataset_mut().scripts.add(digest, text, is_loaded)?;
    Ok(digest)
}

pub(super) fn evalsha(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    show_to_monitors(context, &arguments);
    let digest = parse_digest(arguments.take()?).ok_or(errors::NO_SCRIPT)?;

    run_script(context, ScriptName::Script(digest), arguments)
}

pub(super) fn load(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let digest = add(context, arguments.take()?, true)?;
    context.reply().bulk(digest_text(&digest).as_bytes());
    Ok(())
}

pub(super) fn show(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let digest = parse_digest(arguments.take()?);
    let NodeContext { node, session, .. } = context;
    let text = digest.and_then(|digest| node.base.dataset().scripts.text(&digest));
    session.reply().bulk(text.ok_or(UNKNOWN_SCRIPT)?);
    Ok(())
}

pub(super) fn exists(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let NodeContext { node, session, .. } = context;
    let mut reply = session.reply();
    reply.array(arguments.remaining());
    for text in arguments.rest() {
        let is_known =
            parse_digest(text).is_some_and(|digest| node.base.dataset().scripts.flags(&digest).is_some());
        reply.integer(i64::from(is_known));
    }
    Ok(())
}

pub(super) fn flush(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    // SYNC and ASYNC both free the memory before the reply. The amount is too small to delay other clients.
    let is_known = arguments.is_empty() || arguments.take_keyword("sync") || arguments.take_keyword("async");
    if !is_known || !arguments.is_empty() {
        return Err(ErrorReply::new("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
    }
    context.node.base.dataset_mut().scripts.flush();
    context.reply_ok()
}

pub(super) fn kill(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    kill_running(context, false)
}

/// Ends the suspended script, or the slow scripts across shards that this node coordinates.
pub(super) fn kill_running(context: &mut NodeContext<'_>, is_function: bool) -> Outcome {
    let node = &mut *context.node;
    let threshold_ms = node.config().busy_reply_threshold_ms;
    let now = context.now.monotonic;
    // The coordinator stands still while a script is suspended, so that script must end first.
    if !node.base.is_script_running()
        && let Some(spanning) = &mut node.spanning
        && spanning.kill_scripts(now, threshold_ms, is_function) > 0
    {
        return context.reply_ok();
    }
    node.scripts.kill(is_function)?;
    context.reply_ok()
}

pub(super) fn debug(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let mode = arguments.take()?;
    if let Some(engine) = arguments.take_optional().filter(|engine| !engine.eq_ignore_ascii_case(b"lua")) {
        let engine = engine.escape_ascii();
        return Err(format!("ERR No scripting engine found with name '{engine}' to enable debug").into());
    }
    arguments.finish()?;
    if mode.eq_ignore_ascii_case(b"no") {
        return context.reply_ok();
    }
    if mode.eq_ignore_ascii_case(b"yes") || mode.eq_ignore_ascii_case(b"sync") {
        return Err(ErrorReply::new(
            "ERR The debugger for scripts is not supported. Run the script without it.",
        ));
    }
    Err(ErrorReply::new("ERR Use SCRIPT DEBUG YES/SYNC/NO"))
}

pub(super) fn help(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "DEBUG (YES|SYNC|NO) [LUA]",
        "    Debugging is not supported: only NO is accepted.",
        "EXISTS <sha1> [<sha1> ...]",
        "    Tell which of these scripts are known.",
        "FLUSH [ASYNC|SYNC]",
        "    Forget all scripts.",
        "KILL",
        "    End the running script, if it has not written anything.",
        "LOAD <script>",
        "    Keep a script without running it. The reply is its hash for EVALSHA.",
        "SHOW <sha1>",
        "    Print the text of a script.",
    ]);
    Ok(())
}

/// Shows the command to the clients in MONITOR before the commands that the script calls.
pub(super) fn show_to_monitors(context: &mut NodeContext<'_>, arguments: &Arguments<'_>) {
    let NodeContext { node, session, handle, now, command, .. } = context;
    // A script in an append-only file was shown when its client sent it.
    if !node.base.is_loading() {
        node.base.core_mut().show_to_monitors(*now, *handle, session, command, &arguments.request());
    }
}
