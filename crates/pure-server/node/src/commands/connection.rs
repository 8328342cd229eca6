//! SELECT, ASKING and other commands about the connection that concern keys or the cluster.

use crate::context::NodeContext;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_server_core::commands as connection;

pub(super) fn select(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let word = arguments.take()?;
    let index = parse_i64(word).ok_or(errors::NOT_AN_INTEGER)?;
    if i32::try_from(index).is_err() {
        return Err(errors::NOT_AN_INT32);
    }
    let count = context.keys().database_count();
    if context.node.base.is_cluster() && count == 1 && index != 0 {
        return Err(ErrorReply::new("ERR SELECT is not allowed in cluster mode"));
    }
    context.session.database =
        usize::try_from(index).ok().filter(|&index| index < count).ok_or(errors::DB_OUT_OF_RANGE)?;
    context.session.choices.knows_databases = true;
    context.reply_ok()
}

pub(super) fn asking(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.require_cluster()?;
    context.session.is_asking = true;
    context.reply_ok()
}

pub(super) fn readonly(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    set_readonly(context, true)
}

pub(super) fn readwrite(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.session.is_stopped = false;
    set_readonly(context, false)
}

fn set_readonly(context: &mut NodeContext<'_>, is_readonly: bool) -> Outcome {
    if !context.session.choices.follows_redirects {
        context.require_cluster()?;
    }
    context.session.choices.is_readonly = is_readonly;
    context.reply_ok()
}

pub(super) fn hello(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let is_replica = context.node.is_replica() && !context.session.identity.is_forwarding;
    context.node.base.core_mut().role = Some(if is_replica { "replica" } else { "master" });
    connection::hello(&mut context.connection(), arguments)
}

pub(super) fn reset(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    context.node.base.observers_mut().watchers.forget(context.handle, context.session);
    context.node.base.observers_mut().tracking.end(context.handle, context.session);
    connection::reset(&mut context.connection(), arguments)
}
