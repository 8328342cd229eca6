//! The subcommands of CLIENT that only a node has: PAUSE, UNPAUSE, UNBLOCK and IMPORT-SOURCE.

use crate::base::{PauseKind, PauseReason, UNBLOCKED_BY_CLIENT, end_blocking};
use crate::context::NodeContext;
use crate::node::Parts;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_store::commands::timeout::timeout_given_in_ms;

pub(super) fn pause(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let timeout_ms = timeout_given_in_ms(context.now, arguments.take()?);
    let kind = match arguments.take_optional().map(<[u8]>::to_ascii_lowercase).as_deref() {
        None | Some(b"all") => PauseKind::All,
        Some(b"write") => PauseKind::Writes,
        Some(_) => return Err(ErrorReply::new("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    arguments.finish()?;
    let timeout_ms = timeout_ms?;
    context.node.base.begin_pause(PauseReason::ByClient, kind, context.now.monotonic.plus_ms(timeout_ms));
    context.reply_ok()
}

pub(super) fn unblock(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let id = arguments.take_i64()?;
    let with_error = match arguments.take_optional().map(<[u8]>::to_ascii_lowercase).as_deref() {
        None | Some(b"timeout") => false,
        Some(b"error") => true,
        Some(_) => {
            return Err(ErrorReply::new("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
    };
    let found = context.node.base.core().clients.iter().find(|(_, session)| session.id.cast_signed() == id);
    let handle = found.map(|(handle, _)| handle);
    let error = with_error.then_some(UNBLOCKED_BY_CLIENT);
    let Parts { below, persistence, replication, .. } = &mut context.parts();
    let was_blocked = handle.is_some_and(|handle| {
        replication.waits.end(below, &replication.primary, &persistence.aof, handle, error.as_ref())
            || end_blocking(below, handle, error)
    });
    context.reply().integer(i64::from(was_blocked));
    Ok(())
}

pub(super) fn unpause(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.node.base.end_pause(PauseReason::ByClient);
    context.reply_ok()
}

pub(super) fn import_source(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let is_source = arguments.take_choice([("ON", true), ("OFF", false)]);
    if !context.node.config().import_mode && is_source != Some(false) {
        return Err(ErrorReply::new("ERR Server is not in import mode"));
    }
    context.session.choices.is_import_source = is_source.ok_or(errors::SYNTAX)?;
    context.reply_ok()
}
