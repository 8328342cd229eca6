//! Replaces the dataset with the one received from the primary.

use super::guard::{Guard, Standing};
use super::kept_files;
use super::snapshot_receive::Loaded;
use crate::base::{Below, Event};
use crate::persistence::Persistence;
use crate::replication::waits::NEVER_CONFIRMED;
use shoal_replication::ReplicationId;
use shoal_store::Keyspace;

/// A dataset is kept if it has more than this many times the keys of the new one.
const LOSS_FACTOR: u64 = 10;

/// The parts that protect the old dataset while a new one replaces it, and that record the change.
pub(crate) struct Keeper<'a> {
    pub persistence: &'a mut Persistence,
    pub guard: &'a mut Guard,
}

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

/// Returns the name of the file.
fn save_before_sync(below: &mut Below<'_>, persistence: &mut Persistence) -> Result<String, String> {
    persistence.save_now(below)?;
    kept_files::make_room(below)?;
    below.host.received_snapshot().keep_old().inspect(|name| persistence.record_kept_file(name))
}

/// Keeps the dataset in a file if the new one has almost no keys, another history, or older files. A primary that has lost its data,
/// for example after a start without its files, would otherwise delete the last copy. A member also keeps data with confirmed
/// writes that the primary may lack, as after a forced promotion.
///
/// # Errors
/// Confirmed writes cannot be saved, so the dataset must stay.
pub(super) fn keep_old_dataset(
    below: &mut Below<'_>,
    keeper: &mut Keeper<'_>,
    new_keys: u64,
) -> Result<(), String> {
    let Keeper { persistence, guard } = keeper;
    let keys = below.keys().len() as u64;
    let is_vital = guard.risks_confirmed_writes() && guard.has_keys_of_shard(below, Some(Standing::Down));
    // A member has loaded writes that were never confirmed.
    let is_newer = guard.has_newer_data() && !below.is_durable();
    let is_doubtful =
        is_vital || is_newer || guard.is_unrelated() || keys > new_keys.saturating_mul(LOSS_FACTOR);
    if keys == 0 || !is_doubtful {
        return Ok(());
    }
    cancel_snapshot_for_load(below);
    let doubt = if is_vital {
        "This member has no proof that its primary has all confirmed writes. "
    } else if is_newer {
        "This replica had writes that its primary lacks. "
    } else {
        ""
    };
    let sizes = format!("{doubt}The primary has {new_keys} keys, and this replica had {keys}.");
    match save_before_sync(below, persistence) {
        Ok(name) => below.warn(&format!(
            "{sizes} They are kept in the file {name}. To use them, start a server with --dbfilename {name}."
        )),
        Err(reason) if is_vital => {
            return Err(format!("{sizes} They stay until they can be saved: {reason}"));
        }
        Err(reason) => below.warn(&format!("{sizes} They are lost: {reason}")),
    }
    Ok(())
}

/// Installs a loaded dataset. The stream continues after the offset in `origin`.
pub(super) fn install_dataset(
    below: &mut Below<'_>,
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
    replace_keyspace(below, loaded.keyspace);
    below.keep_beside_keys(&loaded.file, false);
    let (id, offset) = origin.unwrap_or_else(|| (ReplicationId::random(below.rng()), 0));
    below.stream_mut().adopt(id, offset, loaded.stream_database);
    below.stream_mut().set_resumable(origin.is_some());
}

/// Replaces the keyspace. The host frees the old one.
pub(super) fn replace_keyspace(below: &mut Below<'_>, keyspace: Keyspace) {
    // The earlier writes of the clients may be lost, and their offsets belong to another stream.
    below.core_mut().clients.for_each_mut(|session| {
        if session.last_write.offset > 0 || session.last_write.aof_position > 0 {
            session.last_write.offset = NEVER_CONFIRMED;
        }
    });
    below.record_all_keys(None);
    let mut old = below.dataset_mut().replace_keys(keyspace);
    let (observers, mut audience) = below.observers_with(None);
    observers.watchers.touch_replaced(&mut audience, &old);
    old.clear_all();
    below.host.process().free(old.take_garbage());
}
