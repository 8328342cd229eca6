//! Replays the changes between two snapshots of a shard, and compares the result with the later snapshot.
//!
//! Checksums show that the parts are unchanged. Only this comparison shows that a restore between the
//! snapshots is right.

use super::census::Census;
use super::replay::Replay;
use super::{download, first_pass};
use crate::catalog::{Catalog, Timeline, TimelineId};
use crate::{Storage, bridges, labels};
use shoal_manager::Operator;
use shoal_source::scratch::Scratch;
use shoal_source::{Outcome, count_text, fail, head, time};
use std::collections::BTreeSet;
use std::path::Path;

/// Returns the number of snapshots that were compared.
///
/// # Errors
/// A slot differs, or a part cannot be read.
pub(crate) fn run(operator: &Operator, storage: &Storage, catalog: &Catalog) -> Outcome<u64> {
    let pairs = catalog.timelines.iter().filter_map(|(id, later)| {
        let earlier = bridges::predecessor(catalog, *id, later)?;
        // After a failover, the streams can have other bytes at the same offsets.
        let is_same_stream = earlier.1.replication_id == later.replication_id;
        (later.usable_ms().is_some() && is_same_stream).then_some((earlier, later))
    });
    let pairs = Vec::from_iter(pairs);
    if pairs.is_empty() {
        return Ok(0);
    }
    let scratch = Scratch::create(&storage.scratch(), "The check was interrupted.")?;
    for &((earlier_id, earlier), later) in &pairs {
        let time_ms = labels::clock_ms(catalog, later.times_ms.map_or(0, |(first_ms, _)| first_ms));
        compare(operator, storage, earlier_id, earlier, later, time_ms, scratch.path())?;
    }
    Ok(pairs.len() as u64)
}

fn compare(
    operator: &Operator,
    storage: &Storage,
    earlier_id: TimelineId,
    earlier: &Timeline,
    later: &Timeline,
    time_ms: u64,
    scratch: &Path,
) -> Outcome {
    let (local, snapshot) = download::up_to_next(storage, earlier_id, earlier, later, scratch)?;
    let (_, used) = first_pass::run(&local, u64::MAX)?;
    let mut replay = Replay::new(operator, &local, head::read(&local.snapshot)?, &used, time_ms)?;
    replay.run(&local, later.origin, &BTreeSet::new())?;
    let changed = scratch.join("changed");
    replay.save(&changed)?;

    let now_ms = time::now_ms().max(time_ms);
    let mut replayed = Census::new(now_ms);
    replayed.add(operator, &changed, |database, _| Some(database))?;
    replayed.add(operator, &local.snapshot, |database, key| {
        let is_replayed = database < used.databases as u64 && used.contains(key);
        if is_replayed { None } else { replay.rest.database_of(database, key) }
    })?;
    let mut stored = Census::new(now_ms);
    stored.add(operator, &snapshot, |database, _| Some(database))?;

    // A snapshot can have hidden keys of other slots.
    let slots = later.owned.first().map(|first| first.slots.clone()).unwrap_or_default();
    let different = replayed.differences(&stored, &slots);
    let Some(first) = different.first() else { return Ok(()) };
    let name = later.snapshot.as_ref().map_or("", |snapshot| &snapshot.name);
    fail!(
        Damaged: "The changes before {storage}/{name} lead to other data than that snapshot has, in {}, such as slot {first}. \
         These have {} after the replay, and {} in the snapshot. A restore of a time shortly before the snapshot gives wrong keys.",
        count_text(different.len() as u64, "slot"),
        count_text(replayed.keys_in(&different), "key"),
        stored.keys_in(&different)
    )
}
