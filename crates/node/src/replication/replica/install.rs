//! Replaces the dataset with the one received from the primary.

use super::guard::Guard;
use super::snapshot_receive::Loaded;
use crate::base::{Below, Event};
use crate::persistence::Persistence;
use crate::replication::waits::NEVER_CONFIRMED;
use shoal_replication::ReplicationId;
use shoal_store::Keyspace;

/// A dataset is kept if it has more than this many times the keys of the new one.
const LOSS_FACTOR: u64 = 10;

/// Cancels a running snapshot. Its child would keep the memory of the old dataset.
pub(super) fn cancel_snapshot_for_load(below: &mut Below<'_>) {
    if below.snapshots.running().is_some() {
        below.notice(
                "Replica is about to load the RDB file received from the master, but there is a pending RDB child \
                 running. Killing the child process and removing its temp file to avoid any race",
            );
        below.cancel_snapshot();
    }
}

/// Keeps the dataset in a file if the new one has almost no keys, or another history. A primary that has lost its data, for
/// example after a start without its files, would otherwise delete the last copy.
pub(super) fn keep_larger_dataset(
    below: &mut Below<'_>,
    persistence: &mut Persistence,
    guard: &Guard,
    new_keys: u64,
) {
    let keys = below.dataset.keys().len() as u64;
    if keys == 0 || keys <= new_keys.saturating_mul(LOSS_FACTOR) && !guard.is_unrelated() {
        return;
    }
    let kept = persistence.save_now(below).and_then(|()| below.host.received_snapshot().keep_old());
    let text = match kept {
        Ok(name) => format!(
            "The primary has {new_keys} keys, and this replica had {keys}. They are kept in the file {name}. To use them, \
                 start a server with --dbfilename {name}."
        ),
        Err(reason) => {
            format!("The primary has {new_keys} keys, and this replica had {keys}. They are lost: {reason}")
        }
    };
    below.warn(&text);
}

/// Installs a loaded dataset. The stream continues after the offset in `origin`.
pub(super) fn install_dataset(
    below: &mut Below<'_>,
    persistence: &mut Persistence,
    guard: &Guard,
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
    keep_larger_dataset(below, persistence, guard, loaded.keyspace.len() as u64);
    replace_keyspace(below, loaded.keyspace);
    below.keep_beside_keys(&loaded.file, false);
    let (id, offset) = origin.unwrap_or_else(|| (ReplicationId::random(&mut below.rng), 0));
    below.changes.stream.adopt(id, offset, loaded.stream_database);
    below.changes.stream.set_resumable(origin.is_some());
}

/// Replaces the keyspace. The host frees the old one.
pub(super) fn replace_keyspace(below: &mut Below<'_>, keyspace: Keyspace) {
    // The earlier writes of the clients may be lost, and their offsets belong to another stream.
    below.core.clients.for_each_mut(|session| {
        if session.last_write_offset > 0 || session.last_aof_position > 0 {
            session.last_write_offset = NEVER_CONFIRMED;
        }
    });
    below.record_all_keys(None);
    let mut old = below.dataset.replace_keys(keyspace);
    let (observers, mut audience) = below.observers(None);
    observers.watchers.touch_replaced(&mut audience, &old);
    old.clear_all();
    below.host.process().free(old.take_garbage());
}
