//! The reasons why a request that is not refused must wait. It is checked again from the start afterwards.

use super::{indexed, locks};
use crate::base::{Base, Hold, Needs, PauseKind, Runs};
use crate::cluster::RequestKeys;
use crate::commands::{waits_for_file, waits_for_name};
use crate::host::Host;
use crate::node::Node;
use shoal_protocol::command::Properties;
use shoal_protocol::{CommandId, ErrorReply};
use shoal_server_core::{ClientKind, Handle, Session};
use shoal_state_machine::Now;

/// The event for which a request waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The node gets the current users, libraries and directives.
    SharedSettings,
    /// A majority of the shard's members can confirm the reply.
    Majority,
    /// This replica becomes the primary. Until then, it would redirect the client to the old primary.
    Promotion,
    /// A pause ends, for example that of CLIENT PAUSE.
    Pause,
    /// A suspended script ends.
    Script,
    /// The address of the target of MIGRATE is known.
    HostName,
    /// The data that a copy replaces are saved.
    SetAside,
    /// The slot of the keys has moved to another node.
    MovingSlot,
    /// A search index has all its documents, or has deleted them.
    Indexing,
    /// The budget beside `maxmemory` allows the client's next write, and compression has made room for it.
    Budget,
    /// The disk tier has read the cold values of the keys.
    Values,
    /// A transaction across shards releases its locks.
    Locks,
}

/// Returns the first reason to wait. The checks that do work or join a queue come last.
///
/// # Errors
/// The documents of an index may not be deleted.
pub(super) fn find(
    node: &mut Node,
    now: Now,
    host: &mut dyn Host,
    handle: Handle,
    session: &mut Session,
    keys: &RequestKeys<'_>,
    needs: &Needs<'_>,
) -> Result<Option<Wait>, ErrorReply> {
    let base = &node.base;
    let mut wait = for_pause(base, session, needs)
        .or_else(|| for_script(base, session))
        .or_else(|| for_host_name(host, session, needs))
        .or_else(|| for_moving_slot(base, session, keys, needs));
    if wait.is_none() && needs.command.id == CommandId::Destination && needs.runs != Runs::Nothing {
        let below = &mut node.base.below(now, host);
        wait = waits_for_file(below, &mut node.persistence, session, needs.request).then_some(Wait::SetAside);
    }
    if wait.is_none() {
        wait = indexed::must_wait(node, now, handle, session, needs)?.then_some(Wait::Indexing);
    }
    Ok(wait
        .or_else(|| for_budget(&node.base, now, session, needs))
        .or_else(|| for_values(&mut node.base, now, handle, session, needs))
        .or_else(|| locks::must_wait(&mut node.base, now, handle, session, needs).then_some(Wait::Locks)))
}

fn for_pause(base: &Base, session: &Session, needs: &Needs<'_>) -> Option<Wait> {
    let pauses = base.pauses();
    let kind = pauses.kind()?;
    if matches!(session.kind, ClientKind::Replica | ClientKind::Member) {
        return None;
    }
    // No client may get an old value after the new primary has confirmed a write.
    let could_be_stale = pauses.may_be_replaced() && base.is_cluster() && needs.access(session).is_some();
    if !needs.is_paused_by(kind) && !could_be_stale {
        return None;
    }
    let passes = kind == PauseKind::Writes && !pauses.awaits_replica() && locks::passes_pause(base, needs);
    (!passes).then_some(Wait::Pause)
}

/// Other clients get BUSY, but the source of an import could not repeat its commands.
fn for_script(base: &Base, session: &Session) -> Option<Wait> {
    (base.is_script_running() && session.kind == ClientKind::Import).then_some(Wait::Script)
}

fn for_host_name(host: &mut dyn Host, session: &Session, needs: &Needs<'_>) -> Option<Wait> {
    let is_migrate = needs.command.id == CommandId::Migrate;
    (is_migrate && waits_for_name(host, session, needs.request)).then_some(Wait::HostName)
}

fn for_moving_slot(
    base: &Base,
    session: &Session,
    keys: &RequestKeys<'_>,
    needs: &Needs<'_>,
) -> Option<Wait> {
    if !base.pauses().holds_slots() || session.kind != ClientKind::Normal {
        return None;
    }
    // FLUSHALL and FLUSHDB would also delete keys in slots whose last changes were already sent to the
    // target.
    if needs.command.has(Properties::FLUSH) {
        return Some(Wait::MovingSlot);
    }
    if needs.runs == Runs::Nothing {
        return None;
    }
    let hold = base.pauses().hold_of(keys.slot(base, session)?)?;
    (hold == Hold::All || needs.may_write).then_some(Wait::MovingSlot)
}

fn for_budget(base: &Base, now: Now, session: &Session, needs: &Needs<'_>) -> Option<Wait> {
    let writes_now = needs.may_write && needs.runs != Runs::Nothing;
    let can_be_slowed = matches!(session.kind, ClientKind::Normal | ClientKind::Primary);
    let pace = &base.budget().pace;
    let is_ahead = can_be_slowed && pace.is_ahead(now.monotonic, session);
    let needs_room = pace.awaits_compression() && (can_be_slowed || session.kind == ClientKind::Import);
    (writes_now && (is_ahead || needs_room)).then_some(Wait::Budget)
}

/// A client in the queue of the locks must take its turn there.
fn for_values(
    base: &mut Base,
    now: Now,
    handle: Handle,
    session: &mut Session,
    needs: &Needs<'_>,
) -> Option<Wait> {
    let can_wait = base.keys().tier().is_some()
        && matches!(session.kind, ClientKind::Normal | ClientKind::Primary | ClientKind::Import)
        && !base.dataset().spans.is_waiting(handle.0);
    (can_wait && base.waits_for_values(now, handle, session, needs)).then_some(Wait::Values)
}
