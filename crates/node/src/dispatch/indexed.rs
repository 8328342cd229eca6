//! The commands that use search indexes. In a cluster, they concern all shards.

use super::labelled::Scope;
use crate::clients::is_obeyed;
use crate::cluster::{OrderKind, RequestKeys};
use crate::context::{Caller, Source};
use crate::node::Node;
use crate::spanning::search::{Ask, check_reach};
use shoal_protocol::slot::SLOT_COUNT;
use shoal_protocol::{CommandId, ErrorReply, errors};
use shoal_search::{Catalogue, DatabaseIndexes, Role};
use shoal_server_core::{ClientKind, Session};

const NESTED: ErrorReply = ErrorReply::new(
    "ERR In a cluster, this search command cannot be a part of a transaction or script. Send it alone",
);

/// # Errors
/// The client lacks rights on the keys of the index, or would get only a part of the answer.
pub(super) fn prepare(
    node: &mut Node,
    caller: &mut Caller<'_>,
    keys: &RequestKeys<'_>,
) -> Result<Scope, ErrorReply> {
    let (base, session, role) = (&node.base, &mut *caller.session, Role::of(keys.command));
    if is_obeyed(session) || matches!(caller.source, Source::File) {
        return Ok(Scope::Here);
    }
    if role.is_none() {
        return check_reach(base, session, &Catalogue::default(), keys.command, keys.request)
            .map(|()| Scope::Here);
    }
    if base.is_cluster() && !matches!(role, Some(Role::Cursor)) {
        let view = base.view().filter(|view| view.is_ok || base.config().cluster_allow_reads_when_down);
        let view = view.ok_or(errors::CLUSTER_DOWN)?;
        // The coordinator is missing while it runs a span, whose writes the index has not seen.
        let has_all = node.spanning.is_some()
            && view.migrating.is_empty()
            && !base.pauses().holds_slots()
            && view.my_facts().is_some_and(|own| own.slots.len() == SLOT_COUNT);
        let is_direct = matches!(caller.source, Source::Connection);
        // New primaries must get a change too, and the undo of a trial would miss it.
        if !has_all || matches!(role, Some(Role::Change)) {
            let spanning = node.spanning.as_mut().filter(|_| is_direct).ok_or(NESTED)?;
            spanning.order_for(
                caller.handle,
                session,
                OrderKind::Search,
                vec![(keys.command, keys.request.into())],
            );
            return Ok(Scope::AllShards);
        }
    }
    let catalogue = DatabaseIndexes::catalogue_of(base.keys().database(session.database));
    check_reach(base, session, &catalogue, keys.command, keys.request).map(|()| Scope::Here)
}

/// The index whose first scan a request should await.
#[inline]
pub(super) fn awaited_index<'r>(session: &Session, keys: &RequestKeys<'r>) -> Option<&'r [u8]> {
    keys.command.family.filter(|_| session.transaction.is_none() && session.kind == ClientKind::Normal)?;
    if keys.command.id == CommandId::FtShardAsk {
        return Ask::awaited_index(keys.request);
    }
    Role::of(keys.command)?.needs_all_documents().then(|| keys.request.argument(1))
}
