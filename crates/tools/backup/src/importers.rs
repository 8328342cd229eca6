//! Finds out whether a backup has the receiving node of each migration key by key.
//!
//! The owner of such a slot has deleted the keys that have moved. Their receiving node may have no slots yet,
//! so a time can have all slots and still lack these keys.

use crate::catalog::{Catalog, Timeline};
use crate::periods;
use shoal_formats::mark::STEP_MS;
use shoal_protocol::SlotRanges;

/// The time by which the stream of a healthy receiving node can end before the others.
const LAG_MS: u64 = 1000;

/// The slots that are migrating at this time to a node that it lacks.
pub(crate) fn missing_at(catalog: &Catalog, time_ms: u64) -> SlotRanges {
    let timelines = periods::timelines_at(catalog, time_ms);
    let mut missing = SlotRanges::default();
    for (id, owner) in &timelines {
        let others = timelines.iter().filter(|(other, _)| other != id);
        missing.add(&without_receiver(owner, others.map(|(_, other)| *other)));
    }
    missing
}

/// The newest time that has all slots. It is a little earlier if only that time has all receiving nodes.
pub(crate) fn newest_ms(catalog: &Catalog) -> Option<u64> {
    let newest_ms = periods::newest_ms(catalog)?;
    if missing_at(catalog, newest_ms).is_empty() {
        return Some(newest_ms);
    }
    let (first_ms, _) = periods::of(catalog).pop()?;
    let earliest_ms = first_ms.max(newest_ms.saturating_sub(LAG_MS));
    let times_ms = (earliest_ms..=newest_ms).step_by(STEP_MS as usize);
    let whole_ms = times_ms.filter(|time_ms| missing_at(catalog, *time_ms).is_empty()).last();
    Some(whole_ms.unwrap_or(newest_ms))
}

/// The text for a result of [`missing_at`].
pub(crate) fn warning(slots: &SlotRanges) -> String {
    format!(
        "The slots {} are migrating to a node that the backup lacks. Keys that have moved there are missing. \
         Take a new backup when that node answers, or when the migration has ended.",
        slots.with_commas()
    )
}

fn without_receiver<'a>(owner: &Timeline, others: impl Iterator<Item = &'a Timeline>) -> SlotRanges {
    let mut open = owner.known_holding().migrating.clone();
    if open.is_empty() {
        return open;
    }
    for Timeline { holding, .. } in others {
        // A receiving node that has claimed the slot no longer imports it.
        let claimed = holding.own.minus(&holding.migrating);
        open = open.minus(&holding.importing).minus(&claimed);
    }
    open
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::periods::tests::{catalog, timeline};
    use shoal_source::slots::Holding;

    /// The owner of all slots, which migrates the slot 5.
    pub fn migrating(owner: Timeline) -> Timeline {
        Timeline { holding: Holding::parse(["0-16383", "", "5"]).unwrap(), ..owner }
    }

    /// A node without slots, which imports the slot 5.
    pub fn importer(first_ms: u64, last_ms: u64) -> Timeline {
        Timeline { holding: Holding::parse(["", "5", ""]).unwrap(), ..timeline(&[(first_ms, "")], last_ms) }
    }

    #[test]
    fn the_newest_time_waits_a_moment_for_the_receiving_node() {
        for (receiver_ms, newest, is_whole) in [(9000, 8900, true), (8700, 8600, true), (3000, 8900, false)] {
            let owner = migrating(timeline(&[(1000, "0-16383")], 9000));
            let catalog = catalog([owner, importer(1000, receiver_ms)]);
            assert_eq!(newest_ms(&catalog), Some(newest));
            assert_eq!(missing_at(&catalog, newest).is_empty(), is_whole);
        }
    }
}
