//! The commands that find their keys by labels. In a cluster, they answer for all shards, even on the
//! ordinary port.

use crate::cluster::RequestKeys;
use crate::context::{Caller, Source};
use crate::node::Node;
use shoal_coordinator::{FORBIDDEN_SERIES, OperationKind, begin_shard_reply};
use shoal_protocol::command::Properties;
use shoal_protocol::{CommandId, ErrorReply, errors};

const NESTED: ErrorReply = ErrorReply::new(
    "ERR A query across shards cannot be a part of a transaction or script on this port. The forwarding port allows it",
);

/// Whether such a command runs on this node alone.
pub(super) enum Scope {
    Here,
    /// The client waits for the coordinator.
    AllShards,
}

/// # Errors
/// The client may not read a key, or would get only a part of the answer.
#[inline]
pub(super) fn scope(
    node: &mut Node,
    caller: &mut Caller<'_>,
    keys: &RequestKeys<'_>,
) -> Result<Scope, ErrorReply> {
    if keys.command.has(Properties::LABELLED) {
        prepare(node, caller, keys)
    } else if keys.command.has(Properties::INDEXED) || keys.command.parent == Some(CommandId::FtShard) {
        super::indexed::prepare(node, caller, keys)
    } else {
        Ok(Scope::Here)
    }
}

fn prepare(node: &mut Node, caller: &mut Caller<'_>, keys: &RequestKeys<'_>) -> Result<Scope, ErrorReply> {
    let base = &node.base;
    let session = &mut *caller.session;
    let is_direct = matches!(caller.source, Source::Connection);
    let is_part = if is_direct {
        session.choices.answers_for_shard
    } else {
        session.last_command.is_some_and(|command| command.id == CommandId::Span)
    };
    if let Some(view) = base.view() {
        if !view.is_ok && !base.config().cluster_allow_reads_when_down {
            return Err(errors::CLUSTER_DOWN);
        }
        if !is_part && !base.has_all_keys() {
            if !is_direct {
                return Err(NESTED);
            }
            let spanning = node.spanning.as_mut().ok_or(NESTED)?;
            let requests = vec![(keys.command, keys.request.into())];
            spanning.submit_for(caller.handle, session, OperationKind::Query, requests);
            return Ok(Scope::AllShards);
        }
    }
    if !base.core().is_unrestricted(session) {
        let database = base.keys().database(session.database);
        let found =
            shoal_commands::found_keys(keys.command, &keys.request, database, base.dataset().options());
        found.iter().all(|key| base.core().may_read(session, key)).then_some(()).ok_or(FORBIDDEN_SERIES)?;
    }
    if is_part && is_direct {
        begin_shard_reply(base, &mut session.reply());
    }
    Ok(Scope::Here)
}
