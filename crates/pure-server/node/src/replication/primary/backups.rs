//! Serves the marks that a backup needs. A backup reads the stream like a replica, but never counts as one.

use super::replicas::ReplicaTable;
use crate::base::Below;
use shoal_state_machine::record_situation;

/// The time between two marks of a stream without changes.
const IDLE_MS: u64 = 500;
/// The same during CLIENT PAUSE. Its client may wait for equal offsets, which replicas confirm once a second.
const PAUSED_IDLE_MS: u64 = 3000;

/// Runs at each tick. `confirmed` is the offset that a majority has, with `durability`.
pub(in crate::replication) fn mark_stream(
    below: &mut Below<'_>,
    replicas: &ReplicaTable,
    confirmed: Option<u64>,
) {
    let now = below.now;
    // The stream must not grow while a failover or a shutdown waits for a replica to reach its end.
    let is_held = below.pauses().awaits_replica();
    let is_comparing = below.compares_with_replicas();
    let idle_ms = if below.pauses().kind().is_some() { PAUSED_IDLE_MS } else { IDLE_MS };
    let changes = below.base.changes_mut();
    for lease_s in replicas.readers().filter_map(|(_, reader)| reader.backup_lease_s) {
        changes.stream.marks.extend(now.monotonic, lease_s);
    }
    let is_due = changes.stream.marks.tick(now, confirmed, idle_ms) && changes.stream.takes_effects();
    record_situation("a mark is due at a restarted primary that may have old files", || {
        is_due && is_comparing
    });
    if is_due && !is_held && !is_comparing {
        changes.stream.append_mark();
        changes.note_place();
    }
}
