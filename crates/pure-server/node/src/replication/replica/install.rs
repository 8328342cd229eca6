//! Replaces the dataset with the one received from the primary.

use super::guard::{Guard, Standing};
use super::snapshot_receive::{Loaded, NewData};
use crate::base::{Below, Event};
use crate::persistence::Persistence;
use crate::replication::waits::NEVER_CONFIRMED;
use shoal_protocol::SlotRanges;
use shoal_replication::{DataPoint, ReplicationId, Successor, Verdict, compare};
use shoal_store::Keyspace;

/// A dataset with more than this many times the keys of the new one is set aside, even with a proof or the
/// user's consent. A mistaken FLUSHALL or REPLICAOF can be the cause.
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

/// Sets the dataset aside, unless the new one provably contains it, or the user has given it up. A primary
/// that has lost its data, for example after a start without its files, would otherwise delete the last copy.
///
/// Neither the user's consent nor `set-aside-files 0` gives up writes that a durable shard may have
/// confirmed. [`LOSS_FACTOR`] is another exception, but a failed save for that reason alone is only logged.
///
/// # Errors
/// The dataset cannot be saved, so it must stay.
pub(super) fn set_aside_old_dataset(
    below: &mut Below<'_>,
    keeper: &mut Keeper<'_>,
    new: &NewData,
) -> Result<(), String> {
    let Keeper { persistence, guard } = keeper;
    let keys = below.keys().len() as u64;
    // A forced promotion can have left confirmed writes only here.
    let is_vital = guard.risks_confirmed_writes() && guard.has_keys_of_shard(below, Some(Standing::Down));
    if below.dataset().is_empty() || below.config().set_aside_files_max == 0 && !is_vital {
        return Ok(());
    }
    // `common_end` is the first offset that this replica and its primary do not share. Unless `is_vital`, the
    // writes of a member from there on were never confirmed. The *saved tail* is a file with these writes.
    let is_given_up = guard.has_consent_of_user() || below.is_durable() && guard.common_end().is_some();
    // A proof that depends on no file of discarded writes covers the confirmed writes too.
    let is_whole = !guard.has_saved_tail() && !below.stream().lineage.has_own_writes();
    let doubt = match judge(below, guard, new) {
        Verdict::Contains(_) if is_whole => None,
        _ if is_vital => Some("This member has no proof that its primary has all confirmed writes."),
        _ if is_given_up => None,
        _ if below.stream().lineage.has_own_writes() => Some("Clients have written to this replica."),
        Verdict::Contains(_) => None,
        Verdict::Lacks(_) => Some("This replica had writes that its primary lacks."),
        Verdict::Unknown(_) => Some("Nothing shows that the primary has all writes of this replica."),
    };
    if doubt.is_none() && keys <= new.keys.saturating_mul(LOSS_FACTOR) {
        return Ok(());
    }
    cancel_snapshot_for_load(below);
    let sizes = format!("The primary has {} keys, and this replica had {keys}.", new.keys);
    let reason = doubt.map_or_else(|| sizes.clone(), |doubt| format!("{doubt} {sizes}"));
    match persistence.set_aside(below, None, &reason) {
        Ok(name) => below.warn(&format!(
            "{reason} They are kept in the file {name}. To use them, start a server with --dbfilename {name}."
        )),
        Err(error) if doubt.is_none() => below.warn(&format!("{reason} They cannot be saved: {error}")),
        Err(error) => {
            let remedy = if is_vital { "" } else { ". 'set-aside-files 0' gives them up" };
            return Err(format!("{reason} They stay until they can be saved: {error}{remedy}"));
        }
    }
    Ok(())
}

/// The slots with keys that the new dataset must contain. A primary that continues this stream protects the
/// keys of foreign slots itself. So these count only if no other slot can show that it continues the stream.
fn compared_slots(below: &Below<'_>) -> SlotRanges {
    let Some(view) = below.view() else { return SlotRanges::all() };
    let unreleased = SlotRanges::all().minus(below.stream().lineage.released());
    let own = view.shard_slots();
    let has_keys = |slot: &u16| below.keys().slot_len(*slot) > 0;
    let is_own = |slot: &u16| own.contains(*slot) || view.owners.get(*slot).is_none();
    let slots: SlotRanges = SlotRanges::all().iter().filter(is_own).filter(has_keys).collect();
    if !slots.is_empty() {
        return slots;
    }
    // The source of an atomic migration still has all keys.
    let is_copy = |slot: u16| {
        let mut ranges = below.dataset().imports().iter().flat_map(|(_, ranges)| ranges);
        ranges.any(|&(first, last)| (first..=last).contains(&slot))
    };
    unreleased.iter().filter(has_keys).filter(|slot| !is_copy(*slot)).collect()
}

/// Compares the dataset with the new one.
fn judge(below: &Below<'_>, guard: &Guard, new: &NewData) -> Verdict {
    let stream = below.stream();
    let slots = compared_slots(below);
    let mut point = DataPoint::at(stream.has_backlog().then(|| stream.id()), stream.offset(), slots.clone());
    point.changed = stream.last_change();
    if let Some(from) = guard.common_end()
        && guard.has_saved_tail()
    {
        // The saved writes can have begun under the previous ID.
        let earlier = stream.second_id().filter(|(_, end)| from <= *end);
        point.id = earlier.map(|(id, _)| id).or(point.id);
        point.changed = point.changed.min(from.saturating_sub(1));
    } else if let Some((id, end)) = stream.second_id().filter(|(_, end)| point.changed < *end) {
        // Nothing has changed since the last promotion or restart, and more servers know the previous ID.
        let earlier = DataPoint { id: Some(id), offset: end - 1, ..point.clone() };
        let verdict = compare(&[earlier], &[Successor { slots: &slots, lineage: &new.lineage }]);
        if verdict.is_proof() {
            return verdict;
        }
    }
    compare(&[point], &[Successor { slots: &slots, lineage: &new.lineage }])
}

/// Installs a loaded dataset. The stream continues after the offset in `origin`.
/// `is_hidden` tells that the load was `LoadKind::Hidden`. It only chooses the lines in the log.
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
    below.stream_mut().take_lineage(&loaded.file);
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
