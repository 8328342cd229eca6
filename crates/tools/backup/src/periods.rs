//! The times that a catalog can restore.

use crate::catalog::{Catalog, HANDOVER_MS, Timeline, TimelineId, slots_at};
use shoal_formats::mark::STEP_MS;
use shoal_protocol::SlotRanges;
use std::collections::BTreeSet;

/// The first and the last time, both steps of the marks.
pub(crate) type Period = (u64, u64);

/// The oldest comes first.
pub(crate) fn of(catalog: &Catalog) -> Vec<Period> {
    join(pieces(catalog).filter(|(first, _)| is_complete(catalog, *first)))
}

/// As [`of`], for the times at which at least one shard can be restored.
pub(crate) fn of_any_shard(catalog: &Catalog) -> Vec<Period> {
    join(pieces(catalog).filter(|(first, _)| !slots_at_time(catalog, *first).is_empty()))
}

/// The last time in these periods that is not later than `time_ms`.
pub(crate) fn last_up_to(periods: &[Period], time_ms: u64) -> Option<u64> {
    let period = periods.iter().rfind(|period| period.0 <= time_ms)?;
    Some(period.1.min(time_ms / STEP_MS * STEP_MS))
}

/// The slots that the timelines of this time have.
pub(crate) fn slots_at_time(catalog: &Catalog, time_ms: u64) -> SlotRanges {
    let mut all = SlotRanges::default();
    let timelines = timelines_at(catalog, time_ms);
    timelines
        .iter()
        .filter_map(|(_, timeline)| slots_at(&timeline.owned, time_ms))
        .for_each(|slots| all.add(slots));
    all
}

/// The last known number of keys of the timelines that restore this time.
pub(crate) fn keys_at(catalog: &Catalog, time_ms: u64) -> u64 {
    let timelines = timelines_at(catalog, time_ms).into_iter();
    timelines.filter_map(|(_, timeline)| timeline.keys_at(time_ms)).fold(0, u64::saturating_add)
}

fn join(pieces: impl Iterator<Item = Period>) -> Vec<Period> {
    let mut periods: Vec<Period> = Vec::new();
    for (first, last) in pieces {
        match periods.last_mut().filter(|period| period.1 + STEP_MS == first) {
            Some(period) => period.1 = last,
            None => periods.push((first, last)),
        }
    }
    periods
}

/// The end of the last period. It looks only at the newest times.
pub(crate) fn newest_ms(catalog: &Catalog) -> Option<u64> {
    pieces(catalog).rfind(|(first, _)| is_complete(catalog, *first)).map(|(_, last)| last)
}

/// The times in which no timeline begins, ends or changes its slots.
fn pieces(catalog: &Catalog) -> impl DoubleEndedIterator<Item = Period> {
    let mut times: BTreeSet<u64> = catalog.unserved.iter().map(|dated| dated.time_ms).collect();
    for timeline in catalog.timelines.values() {
        let Some((first, last)) = timeline.usable_ms() else { continue };
        times.extend([first, last.saturating_add(1)]);
        times.extend(timeline.owned.iter().map(|dated| dated.time_ms));
        times.extend(
            timeline.undated_ms.iter().flat_map(|&(after, before)| [after.saturating_add(1), before]),
        );
    }
    let times: BTreeSet<u64> =
        times.into_iter().filter_map(|time| time.checked_next_multiple_of(STEP_MS)).collect();
    let pairs: Vec<Period> =
        times.iter().zip(times.iter().skip(1)).map(|(first, next)| (*first, next - STEP_MS)).collect();
    pairs.into_iter()
}

/// The timelines that a restore of this time uses.
pub(crate) fn timelines_at(catalog: &Catalog, time_ms: u64) -> Vec<(TimelineId, &Timeline)> {
    let usable = || catalog.timelines.iter().filter(|(_, timeline)| timeline.is_usable_at(time_ms));
    let replaced: BTreeSet<TimelineId> = usable().filter_map(|(_, timeline)| timeline.replaces).collect();
    usable().filter(|(id, _)| !replaced.contains(id)).map(|(&id, timeline)| (id, timeline)).collect()
}

/// Whether the timelines of this time have all served slots. The check only subtracts slots, because a union
/// of the many ranges of a reshard costs far more.
fn is_complete(catalog: &Catalog, time_ms: u64) -> bool {
    let timelines = timelines_at(catalog, time_ms);
    let mut missing = SlotRanges::all().minus(&catalog.unserved_at(time_ms));
    for slots in timelines.iter().filter_map(|(_, timeline)| slots_at(&timeline.owned, time_ms)) {
        missing = missing.minus(slots);
    }
    if missing.is_empty() {
        return !timelines.is_empty();
    }
    // A slot that one timeline has given up, and another one gets soon, is on its way.
    let mut not_left = missing.clone();
    let mut not_coming = missing;
    for (_, timeline) in &timelines {
        let index_at = |time_ms| timeline.owned.partition_point(|dated| dated.time_ms <= time_ms);
        let first = index_at(time_ms.saturating_sub(HANDOVER_MS)).saturating_sub(1);
        let now = index_at(time_ms);
        let end = index_at(time_ms.saturating_add(HANDOVER_MS));
        for dated in timeline.owned.get(first..now).unwrap_or_default() {
            not_left = not_left.minus(&dated.slots);
        }
        for dated in timeline.owned.get(now..end).unwrap_or_default() {
            not_coming = not_coming.minus(&dated.slots);
        }
    }
    not_left.is_empty() && not_coming.is_empty()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::catalog::{Dated, Snapshot};

    /// The first of `owned` begins the timeline.
    pub fn timeline(owned: &[(u64, &str)], last_ms: u64) -> Timeline {
        let dated = |&(time_ms, text): &(u64, &str)| Dated {
            time_ms,
            slots: SlotRanges::parse(text.as_bytes()).unwrap(),
        };
        Timeline {
            snapshot: Some(Snapshot { name: String::new(), bytes: 0, checksum: 0 }),
            margin_ms: 100,
            times_ms: Some((owned[0].0, last_ms)),
            owned: owned.iter().map(dated).collect(),
            ..Timeline::default()
        }
    }

    pub fn catalog(timelines: impl IntoIterator<Item = Timeline>) -> Catalog {
        Catalog { timelines: (0..).zip(timelines).collect(), ..Catalog::default() }
    }

    #[test]
    fn a_time_needs_all_slots() {
        let mut catalog = catalog([
            timeline(&[(1000, "0-99")], 9000),
            timeline(&[(1500, "100-16383")], 4000),
            timeline(&[(6000, "100-16383")], 9500),
            timeline(&[(3000, "")], 3500),
        ]);
        assert_eq!(of(&catalog), [(1600, 3900), (6100, 8900)]);
        assert_eq!(of_any_shard(&catalog), [(1100, 9400)]);
        catalog.timelines.get_mut(&0).unwrap().undated_ms = vec![(2000, 3000)];
        catalog.timelines.get_mut(&2).unwrap().snapshot = None;
        assert_eq!(of(&catalog), [(1600, 2000), (3000, 3900)]);
    }

    #[test]
    fn a_slot_on_its_way_makes_no_gap() {
        let source = || timeline(&[(1000, "0-16383"), (2000, "1-16383")], 20_000);
        assert_eq!(of(&catalog([source(), timeline(&[(1000, ""), (2400, "0")], 20_000)])), [(1100, 19_900)]);
        assert_eq!(
            of(&catalog([source(), timeline(&[(2400, "0")], 20_000)])),
            [(1100, 1900), (2500, 19_900)]
        );
        let late = timeline(&[(1000, ""), (15_000, "0")], 20_000);
        assert_eq!(of(&catalog([source(), late])), [(1100, 1900), (15_000, 19_900)]);
    }

    #[test]
    fn the_timeline_continues_that_leaves_no_gap() {
        for (old_ms, new_ms, wanted) in [(5000, 5400, 0), (5200, 5400, 1), (5000, 60_000, 1)] {
            let new = Timeline { replaces: Some(0), ..timeline(&[(5000, "0-16383")], new_ms) };
            let catalog = catalog([timeline(&[(1000, "0-16383")], old_ms), new]);
            assert_eq!(catalog.timeline_to_continue(&[String::new()]).map(|(id, _)| id), Some(wanted));
        }
    }

    #[test]
    fn a_new_snapshot_replaces_the_old_one_as_soon_as_it_is_usable() {
        let new = Timeline { replaces: Some(0), ..timeline(&[(5000, "0-16383")], 9000) };
        let mut catalog = catalog([timeline(&[(1000, "0-16383")], 6000), new]);
        let used = |catalog: &Catalog, time_ms| {
            Vec::from_iter(timelines_at(catalog, time_ms).iter().map(|timeline| timeline.0))
        };
        assert_eq!(
            (of(&catalog), used(&catalog, 5000), used(&catalog, 5100)),
            (vec![(1100, 8900)], vec![0], vec![1])
        );
        catalog.drop_timeline(0, shoal_replication::Permit::given_up("a test"));
        assert_eq!(of(&catalog), [(5100, 8900)]);
    }
}
