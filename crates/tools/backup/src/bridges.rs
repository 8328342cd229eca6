//! Replaces a lost snapshot by the earlier timeline of its shard.
//! That timeline has all changes up to a renewed snapshot.
//!
//! Only readers do this. A writer takes a new snapshot instead, so `--keep` may then remove the earlier
//! timeline.

use crate::Storage;
use crate::audit::Audit;
use crate::catalog::{Catalog, Timeline, TimelineId};
use shoal_source::{Error, Outcome};

/// The timeline whose stream reaches the snapshot of this one.
pub(crate) fn predecessor<'a>(
    catalog: &'a Catalog,
    id: TimelineId,
    timeline: &Timeline,
) -> Option<(TimelineId, &'a Timeline)> {
    let earlier_id = timeline.replaces.filter(|earlier_id| timeline.is_renewal && *earlier_id < id)?;
    let earlier = catalog.timelines.get(&earlier_id)?;
    (earlier.snapshot.is_some() && (earlier.origin..=earlier.end).contains(&timeline.origin))
        .then_some((earlier_id, earlier))
}

/// Puts the timelines back into use that lack only their snapshot, and have a predecessor. Returns whether
/// there was one.
pub(crate) fn build(catalog: &mut Catalog) -> bool {
    let mut lost = catalog.harmed.clone();
    lost.retain(|harmed| harmed.batch.is_none());
    lost.sort_by_key(|harmed| harmed.id);
    let mut has_built = false;
    for mut harmed in lost {
        let earlier = predecessor(catalog, harmed.id, &harmed.timeline);
        if earlier.is_some_and(|(_, earlier)| earlier.end < harmed.timeline.end)
            && !catalog.timelines.contains_key(&harmed.id)
        {
            harmed.timeline.is_bridged = true;
            has_built |= catalog.revive(&harmed, None);
        }
    }
    has_built
}

/// Takes from the catalog what neither its objects nor a bridge can restore. Returns the faults.
pub(crate) fn audit(storage: &Storage, catalog: &mut Catalog) -> Outcome<Vec<Error>> {
    let mut faults = Audit::of(catalog).run(storage)?.apply(catalog, 0);
    // The first audit has not looked for the batches of such timelines.
    if build(catalog) {
        faults.extend(Audit::of(catalog).run(storage)?.apply(catalog, 0));
    }
    for id in Vec::from_iter(catalog.timelines.keys().copied()) {
        let timeline = &catalog.timelines[&id];
        if timeline.is_bridged && predecessor(catalog, id, timeline).is_none() {
            catalog.timelines.remove(&id);
        }
    }
    Ok(faults)
}
