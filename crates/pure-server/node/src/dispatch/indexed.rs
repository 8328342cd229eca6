//! The commands that use search indexes. In a cluster, they concern all shards.

use super::labelled::Scope;
use crate::base::{Needs, Runs};
use crate::clients::is_obeyed;
use crate::cluster::RequestKeys;
use crate::context::{Caller, Source};
use crate::node::Node;
use shoal_coordinator::OperationKind;
use shoal_coordinator::search::{check_reach, needs_all_shards, read_question};
use shoal_protocol::{Arguments, Command, CommandId, ErrorReply, Request, errors};
use shoal_query::Settings;
use shoal_search::upkeep::Upcoming;
use shoal_search::{Catalogue, DatabaseIndexes, Role};
use shoal_server_core::{ClientKind, Handle, Session};
use shoal_spanning::plans::uses_indexes;
use shoal_state_machine::Now;

const NESTED: ErrorReply = ErrorReply::new(
    "ERR On this port, search across shards cannot be a part of this transaction or script. The forwarding port allows it",
);

/// # Errors
/// The client lacks permissions on the keys of the index, or would get only a part of the answer.
pub(super) fn prepare(
    node: &mut Node,
    caller: &mut Caller<'_>,
    keys: &RequestKeys<'_>,
) -> Result<Scope, ErrorReply> {
    let base = &node.base;
    let session = &mut *caller.session;
    let role = Role::of(keys.command);
    if is_obeyed(session) || matches!(caller.source, Source::File) {
        return Ok(Scope::Here);
    }
    if role.is_none() {
        return check_reach(base, session, &Catalogue::default(), keys.command, keys.request)
            .map(|()| Scope::Here);
    }
    if base.is_cluster() && uses_indexes(keys.command) {
        base.view()
            .filter(|view| view.is_ok || base.config().cluster_allow_reads_when_down)
            .ok_or(errors::CLUSTER_DOWN)?;
    }
    let is_direct = matches!(caller.source, Source::Connection);
    if needs_all_shards(base, keys.command)
        || is_direct && base.is_cluster() && keys.command.id == CommandId::FtCursorRead
    {
        if !is_direct {
            return Err(NESTED);
        }
        let spanning = node.spanning.as_mut().ok_or(NESTED)?;
        spanning.submit_for(
            caller.handle,
            session,
            OperationKind::Search,
            vec![(keys.command, keys.request.into())],
        );
        return Ok(Scope::AllShards);
    }
    let catalogue = DatabaseIndexes::catalogue_of(base.keys().database(session.database));
    check_reach(base, session, &catalogue, keys.command, keys.request).map(|()| Scope::Here)
}

/// Returns whether a request must wait for long work on an index. Each call does a slice of that work.
///
/// # Errors
/// The documents of an index may not be deleted.
#[inline]
pub(super) fn must_wait(
    node: &mut Node,
    now: Now,
    handle: Handle,
    session: &mut Session,
    needs: &Needs<'_>,
) -> Result<bool, ErrorReply> {
    let may_search = session.kind == ClientKind::Normal
        && !node.keyspace().indexed().is_empty()
        && needs.commands_now(session).any(|(command, _)| command.family.is_some());
    Ok(may_search && work_for(node, now, handle, session, needs)?)
}

fn work_for(
    node: &mut Node,
    now: Now,
    handle: Handle,
    session: &mut Session,
    needs: &Needs<'_>,
) -> Result<bool, ErrorReply> {
    let Node { base, indexer, .. } = node;
    let Needs { command, request, runs, .. } = *needs;
    if runs == Runs::Itself && matches!(Role::of(command), Some(Role::Change)) && !base.is_cluster() {
        let catalogue = DatabaseIndexes::catalogue_of(base.keys().database(session.database));
        return Ok(catalogue.purges(command.id, Arguments::of(command, request))
            && check_reach(base, session, &catalogue, command, request).is_ok()
            && indexer.purge(base, now, handle, session, request.argument(1))?);
    }
    let settings = base.dataset().options().search;
    let commands = needs.commands_now(session);
    let awaited =
        Vec::from_iter(commands.filter_map(|(command, request)| upcoming(command, request, &settings)));
    Ok(!awaited.is_empty() && indexer.must_wait(base, now, session, &awaited))
}

/// Returns `None` unless the request needs all documents of its index.
fn upcoming<'r>(command: &Command, request: Request<'r>, settings: &'r Settings) -> Option<Upcoming<'r>> {
    let arguments = Arguments::of(command, request);
    if command.id == CommandId::FtShardAsk {
        return read_question(arguments).ok()?.0.upcoming();
    }
    match Role::of(command)? {
        role @ Role::Query(kind) if role.needs_all_documents() => {
            Some(Upcoming::Command(kind, arguments, settings))
        }
        _ => None,
    }
}
