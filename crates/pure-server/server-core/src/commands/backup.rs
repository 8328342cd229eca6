//! BACKUP of Redis 8.10. A server of Shoal makes no backups itself, so it answers as one that is idle.

use crate::context::ConnectionContext;
use shoal_protocol::{Arguments, ErrorReply, Outcome};

const NOT_SUPPORTED: ErrorReply = ErrorReply::new(
    "ERR Shoal does not support BACKUP START. Run `shoal backup`, which saves a server or a whole cluster",
);

pub(super) fn start(_: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    Err(NOT_SUPPORTED)
}

pub(super) fn seal(_: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    Err(ErrorReply::new("ERR No backup ready to seal. Use `shoal backup` instead of BACKUP"))
}

pub(super) fn abort(_: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    Err(ErrorReply::new("ERR No backup in progress. Use `shoal backup` instead of BACKUP"))
}

pub(super) fn cleanup(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply().ok();
    Ok(())
}

pub(super) fn list(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply().array(0);
    Ok(())
}

pub(super) fn status(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let mut reply = context.reply();
    reply.map(4);
    reply.field("state").bulk(b"idle");
    reply.field("error").bulk(b"");
    reply.field("start_time").integer(0);
    reply.field("end_time").integer(0);
    Ok(())
}

pub(super) fn help(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "START | SEAL | ABORT",
        "    These subcommands fail. Run `shoal backup` instead.",
        "STATUS | LIST | CLEANUP",
        "    These subcommands answer that the server has no backup.",
    ]);
    Ok(())
}
