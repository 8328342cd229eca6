//! Replaces a lost snapshot by the earlier line of its shard. That line has all changes up to a renewed snapshot.
//!
//! Only readers do this. A writer takes a new snapshot instead, so `--keep` may then remove the earlier line.

use crate::audit::Audit;
use crate::catalog::{Catalog, Line, LineId};
use crate::{Error, Outcome, Target};

/// The line whose stream reaches the snapshot of this one.
pub(crate) fn predecessor<'a>(catalog: &'a Catalog, id: LineId, line: &Line) -> Option<(LineId, &'a Line)> {
    let earlier_id = line.replaces.filter(|earlier_id| line.is_renewal && *earlier_id < id)?;
    let earlier = catalog.lines.get(&earlier_id)?;
    (earlier.snapshot.is_some() && (earlier.origin..=earlier.end).contains(&line.origin))
        .then_some((earlier_id, earlier))
}

/// Uses the lines again that lack only their snapshot, and have a predecessor. Returns whether there was one.
pub(crate) fn build(catalog: &mut Catalog) -> bool {
    let mut lost = catalog.harmed.clone();
    lost.retain(|harmed| harmed.batch.is_none());
    lost.sort_by_key(|harmed| harmed.id);
    let mut has_built = false;
    for mut harmed in lost {
        let earlier = predecessor(catalog, harmed.id, &harmed.line);
        if earlier.is_some_and(|(_, earlier)| earlier.end < harmed.line.end)
            && !catalog.lines.contains_key(&harmed.id)
        {
            harmed.line.is_bridged = true;
            has_built |= catalog.revive(&harmed, None);
        }
    }
    has_built
}

/// Takes from the catalog what neither its objects nor a bridge can restore. Returns the faults.
pub(crate) fn audit(target: &Target, catalog: &mut Catalog) -> Outcome<Vec<Error>> {
    let mut faults = Audit::of(catalog).run(target)?.apply(catalog, 0);
    // The first audit has not looked for the batches of such lines.
    if build(catalog) {
        faults.extend(Audit::of(catalog).run(target)?.apply(catalog, 0));
    }
    for id in Vec::from_iter(catalog.lines.keys().copied()) {
        let line = &catalog.lines[&id];
        if line.is_bridged && predecessor(catalog, id, line).is_none() {
            catalog.lines.remove(&id);
        }
    }
    Ok(faults)
}
