//! Replaces the dataset with the one received from the primary.

use super::gate::Keeper;
use super::snapshot_receive::Loaded;
use crate::base::{Below, Event};
use crate::replication::waits::NEVER_CONFIRMED;
use shoal_replication::{Permit, ReplicationId};
use shoal_store::Keyspace;

/// Cancels a running snapshot. Its child would keep the memory of the old dataset.
pub(super) fn cancel_snapshot_for_load(below: &mut Below<'_>) {
    if below.snapshots().running().is_some() {
        below.notice(
                "Replica is about to load the RDB file received from the master, but there is a pending RDB child \
                 running. Killing the child process and removing its temp file to avoid any race",
            );
        below.cancel_snapshot();
    }
}

/// Installs a loaded dataset. The stream continues after the offset in `origin`.
/// `is_hidden` tells that the load was `LoadKind::Hidden`. It only chooses the lines in the log.
pub(super) fn install_dataset(
    below: &mut Below<'_>,
    keeper: &mut Keeper<'_>,
    loaded: Loaded,
    origin: Option<(ReplicationId, u64)>,
    is_hidden: bool,
) {
    cancel_snapshot_for_load(below);
    below.raise(Event::HistoryChanged);
    if is_hidden {
        below.notice("MASTER <-> REPLICA sync: Flushing old data");
        below.notice("MASTER <-> REPLICA sync: Loading DB in memory");
    } else {
        below.notice("MASTER <-> REPLICA sync: Swapping active DB with loaded DB");
    }
    replace_keyspace(below, loaded.keyspace, &loaded.clearance.permit);
    below.keep_beside_keys(&loaded.file, false);
    below.stream_mut().take_lineage(&loaded.file);
    let (id, offset) = origin.unwrap_or_else(|| (ReplicationId::random(below.rng()), 0));
    below.stream_mut().adopt(id, offset, loaded.stream_database);
    below.stream_mut().set_resumable(origin.is_some());
    if let Some((id, plan)) = loaded.clearance.comparison.map(|comparison| *comparison) {
        keeper.persistence.set_aside.compare(below, id, plan);
    }
}

/// Replaces the keyspace. The host frees the old one.
pub(super) fn replace_keyspace(below: &mut Below<'_>, keyspace: Keyspace, permit: &Permit) {
    // The earlier writes of the clients may be lost, and their offsets belong to another stream.
    below.core_mut().clients.for_each_mut(|session| {
        if session.last_write.offset > 0 || session.last_write.aof_position > 0 {
            session.last_write.offset = NEVER_CONFIRMED;
        }
    });
    below.record_all_keys(None);
    below.changes_mut().set_changed_keys(None);
    let mut old = below.dataset_mut().replace_keys(keyspace, permit);
    let (observers, mut audience) = below.observers_with(None);
    observers.watchers.touch_replaced(&mut audience, &old);
    old.clear_all();
    below.host.process().free(old.take_garbage());
}
