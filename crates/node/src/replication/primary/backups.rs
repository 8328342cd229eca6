//! Serves the marks that a backup needs. A backup reads the stream like a replica, but never counts as one.

use super::replicas::ReplicaTable;
use crate::base::Below;

/// Runs at each tick. `confirmed` is the offset that a majority has, with `durability`.
pub(in crate::replication) fn mark_stream(
    below: &mut Below<'_>,
    replicas: &ReplicaTable,
    confirmed: Option<u64>,
) {
    let (now, is_paused) = (below.now, below.pauses.reason().is_some());
    let changes = &mut below.base.changes;
    for lease_s in replicas.readers().filter_map(|(_, reader)| reader.backup_lease_s) {
        changes.stream.marks.extend(now.monotonic, lease_s);
    }
    // The stream must not grow while a failover or a shutdown waits for a replica to reach its end.
    if changes.stream.marks.tick(now, confirmed) && !is_paused && changes.stream.takes_effects() {
        changes.stream.append_mark();
        changes.note_place();
    }
}
