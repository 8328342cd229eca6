//! The gate for a replica that leaves its shard, and so deletes all its keys.
//!
//! Healing makes a spare of each replica whose primary is forgotten. If the whole shard was down, such a
//! replica has the last copy of its keys.

use crate::base::{Base, Below};
use crate::persistence::{Class, Endangered, Persistence, Risk, Saving, Selection, dataset_fingerprint};
use crate::replication::{PrimaryConnection, Replication};
use shoal_change_log::StreamLog;
use shoal_cluster::SlotRanges;
use shoal_loss::KeyListHead;
use shoal_replication::{Lineage, Permit, Start};
use shoal_state_machine::record_situation;

/// Returns the permit for a step of healing, or `None` while the keys are being saved.
///
/// # Errors
/// The keys cannot be saved, so the replica must keep them.
pub(super) fn permit_for_healing(
    below: &mut Below<'_>,
    persistence: &mut Persistence,
    replication: &Replication,
) -> Result<Option<Permit>, String> {
    let slots = unreleased_slots(below);
    if let Some(permit) = Permit::if_empty(slots.len()) {
        return Ok(Some(permit));
    }
    if has_original(below, replication, &slots) {
        return Ok(Some(Permit::duplicate()));
    }
    if below.config().set_aside_files_max == 0 {
        return Ok(Some(Permit::given_up("set-aside-files 0")));
    }
    let fingerprint = dataset_fingerprint(below);
    let reason = format!(
        "This replica leaves its shard, and nothing shows that another node has its {} keys.",
        below.keys().len()
    );
    match persistence.set_aside.poll(below, fingerprint) {
        Saving::Running => Ok(None),
        Saving::Unrequested => {
            record_situation("healing releases a replica that may have the last copy", || true);
            let data = endangered(below, fingerprint, slots, reason);
            persistence.set_aside.request(below, data);
            Ok(None)
        }
        Saving::Saved(saved) => {
            below.warn(&format!(
                "{reason} They are kept in the file {}. 'shoal recover' brings back what is lost.",
                saved.name
            ));
            Ok(Some(saved.permit))
        }
        Saving::Failed(_) if !below.config().has_persistence() => {
            Ok(Some(Permit::given_up("save '' and appendonly no")))
        }
        Saving::Failed(error) => Err(format!(
            "{reason} They stay until they can be saved: {error}. 'set-aside-files 0' gives them up."
        )),
    }
}

pub(super) fn drop_all_keys(below: &mut Below<'_>, persistence: &mut Persistence, permit: Permit) {
    below.record_all_keys(None);
    below.dataset_mut().clear_keys(permit);
    // A durable candidate has no stream of its own yet, so no stream records this change.
    if below.is_replica() {
        below.change_history(StreamLog::begin_history);
        below.stream_mut().lose_offset();
    }
    below.stream_mut().lineage = Lineage::of_empty_server();
    // The files must not bring the keys back at the next start.
    below.changes_mut().add_own(0, ["FLUSHALL"]);
    below.begin_changed_keys(Some(Start::Empty));
    persistence.save_emptiness(below);
}

/// The slots that have keys, unless a confirmed export or a file has these.
fn unreleased_slots(base: &Base) -> SlotRanges {
    let slots = SlotRanges::all().minus(base.stream().lineage.released());
    slots.iter().filter(|slot| base.keys().slot_len(*slot) > 0).collect()
}

/// Whether the primary has all writes that count. The leader of a durable shard has each confirmed one.
fn has_original(base: &Base, replication: &Replication, slots: &SlotRanges) -> bool {
    let is_of_shard = |slot| base.view().is_some_and(|view| view.route(slot).is_my_primarys);
    replication.connection().is_some_and(PrimaryConnection::is_up)
        || base.is_durable() && slots.iter().all(is_of_shard)
}

fn endangered(below: &Below<'_>, fingerprint: u64, slots: SlotRanges, reason: String) -> Endangered {
    let stream = below.stream();
    let last_change = stream.has_backlog().then(|| (stream.id(), stream.last_change()));
    let head =
        KeyListHead { is_compared: false, slots, lineage: Some(stream.recorded_lineage()), last_change };
    let risk = Risk::Unknown.unless_cache(below.config());
    let since_unix_s = below.now.unix_s();
    Endangered {
        fingerprint,
        selection: Selection::All,
        class: Class::Counted,
        risk,
        since_unix_s,
        head,
        reason,
    }
}
