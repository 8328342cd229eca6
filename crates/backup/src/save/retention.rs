//! Decides which timelines `--keep` removes. It reads no clock: ages count back from the newest time that can be restored.

use crate::catalog::{Catalog, TimelineId};
use crate::periods::{self, Period};
use crate::{losses, source};
use std::collections::BTreeSet;

/// A gap counts for at most this part of the kept time. So neither an outage nor a wrong clock at a start removes all before it.
const GAP_DIVISOR: u64 = 4;

/// The timelines that only serve times before the last `keep_ms`. The last state before a loss of keys stays until the keys are back.
/// The timelines of other sources always stay.
pub(crate) fn obsolete(
    catalog: &Catalog,
    keep_ms: u64,
    is_in_use: impl Fn(TimelineId) -> bool,
) -> BTreeSet<TimelineId> {
    let own = of_present_source(catalog);
    let Some(oldest_ms) = oldest_ms(&periods::of(&own), keep_ms) else { return BTreeSet::new() };
    let mut pinned = around_open_losses(catalog, &periods::of(catalog));
    pinned.extend(around_open_losses(&own, &periods::of(&own)));
    if !catalog.harmed.is_empty() {
        // The last state before a loss needs all its timelines if a missing one returns.
        let mut whole = catalog.clone();
        catalog.harmed.iter().for_each(|harmed| _ = whole.revive(harmed, None));
        pinned.extend(around_open_losses(&whole, &periods::of(&whole)));
    }
    let old = own.timelines.iter().filter(|(_, timeline)| {
        let last_ms = timeline.usable_ms().map(|(_, last_ms)| last_ms);
        timeline.snapshot.is_some() && last_ms.is_none_or(|last_ms| last_ms < oldest_ms)
    });
    old.map(|(id, _)| *id).filter(|id| !pinned.contains(id) && !is_in_use(*id)).collect()
}

/// The timelines that must be readable before others are deleted: those of the newest state, and of the last one before a loss.
pub(crate) fn vital(catalog: &Catalog) -> BTreeSet<TimelineId> {
    let catalog = &of_present_source(catalog);
    let periods = periods::of(catalog);
    let newest = periods.last().map(|newest| periods::timelines_at(catalog, newest.1)).unwrap_or_default();
    newest.into_iter().map(|(id, _)| id).chain(around_open_losses(catalog, &periods)).collect()
}

/// Removes [`obsolete`] timelines from the catalog.
pub(crate) fn remove(catalog: &mut Catalog, ids: &BTreeSet<TimelineId>) {
    assert!(
        ids.is_disjoint(&vital(catalog)),
        "the newest state stays, and so does the last one before a loss"
    );
    let is_own = |id| catalog.timelines.get(id).is_some_and(|timeline| timeline.source == catalog.source);
    assert!(ids.iter().all(is_own), "the timelines of other sources stay");
    catalog.drop_timelines(ids);
}

/// Gives up the timelines that have lacked a part for `keep_ms`. Returns whether there was one.
pub(crate) fn forget_old_harms(catalog: &mut Catalog, keep_ms: u64) -> bool {
    let count = catalog.harmed.len();
    if count > 0
        && let Some(oldest_ms) = oldest_ms(&periods::of(catalog), keep_ms)
    {
        catalog.harmed.retain(|harmed| harmed.since_ms >= oldest_ms);
    }
    catalog.harmed.len() < count
}

fn of_present_source(catalog: &Catalog) -> Catalog {
    source::only(catalog, |id| id == catalog.source)
}

fn around_open_losses(catalog: &Catalog, periods: &[Period]) -> BTreeSet<TimelineId> {
    let mut pinned = BTreeSet::new();
    for loss in losses::of(catalog, periods).iter().filter(|loss| loss.is_open) {
        // The two timelines around the loss are its only record.
        pinned.extend(
            periods::timelines_at(catalog, loss.times_ms.0)
                .into_iter()
                .map(|(id, _)| id)
                .chain(loss.timelines.into_iter().flatten()),
        );
    }
    pinned
}

/// The oldest time that must stay, or `None` if all must.
fn oldest_ms(periods: &[Period], keep_ms: u64) -> Option<u64> {
    let (mut left_ms, mut next_ms) = (keep_ms, periods.last()?.1);
    for &(first, last) in periods.iter().rev() {
        let gap_ms = (next_ms - last).min(keep_ms.div_ceil(GAP_DIVISOR));
        if last < next_ms && left_ms <= gap_ms {
            return Some(next_ms);
        }
        left_ms -= gap_ms;
        if last - first >= left_ms {
            return Some(last - left_ms);
        }
        (left_ms, next_ms) = (left_ms - (last - first), first);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Harmed, Timeline};
    use crate::periods::tests::{catalog, timeline};

    const DAY: u64 = 86_400_000;

    /// Single backups on these days, with these numbers of keys.
    fn catalog_of(backups: &[(u64, u64)]) -> Catalog {
        let timeline = |&(day, keys): &(u64, u64)| Timeline {
            keys: Some((keys, keys)),
            ..timeline(&[(day * DAY, "0-16383")], day * DAY + 200)
        };
        catalog(backups.iter().map(timeline))
    }

    fn removed(backups: &[(u64, u64)], keep_ms: u64) -> Vec<TimelineId> {
        let mut catalog = catalog_of(backups);
        let ids = obsolete(&catalog, keep_ms, |_| false);
        remove(&mut catalog, &ids);
        Vec::from_iter(ids)
    }

    #[test]
    #[should_panic(expected = "the newest state stays")]
    fn the_newest_state_cannot_be_removed() {
        remove(&mut catalog_of(&[(1, 100), (2, 100)]), &[1].into());
    }

    #[test]
    #[should_panic(expected = "the last one before a loss")]
    fn the_last_state_before_a_loss_cannot_be_removed() {
        remove(&mut catalog_of(&[(1, 100), (2, 0), (3, 0)]), &[0].into());
    }

    #[test]
    #[should_panic(expected = "the timelines of other sources stay")]
    fn the_timelines_of_another_source_cannot_be_removed() {
        remove(&mut Catalog { source: 1, ..catalog_of(&[(1, 100), (2, 100)]) }, &[0].into());
    }

    #[test]
    fn a_long_gap_does_not_age_what_is_before_it() {
        let daily: Vec<(u64, u64)> = (1..=10).map(|day| (day, 100)).collect();
        assert_eq!(removed(&daily, 7 * DAY), [0, 1, 2]);
        assert_eq!(removed(&[&daily[..], &[(999, 100)]].concat(), 7 * DAY), [0, 1, 2, 3]);
        assert_eq!(removed(&daily, 0), Vec::from_iter(0..9));
    }

    #[test]
    fn the_last_state_before_a_loss_stays_until_the_keys_are_back() {
        let backups = [(1, 100), (2, 100), (3, 0), (4, 1), (5, 2), (6, 50)];
        assert_eq!(removed(&backups[..5], 0), [0, 3]);
        assert_eq!(removed(&backups, 0), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_harmed_timeline_stays_for_the_kept_time_after_its_harm() {
        let harmed = Harmed {
            id: 9,
            timeline: timeline(&[(1000, "0-16383")], 2000),
            since_ms: 8 * DAY,
            batch: None,
            unread: 0..0,
            has_damaged_snapshot: false,
        };
        let mut catalog =
            Catalog { harmed: vec![harmed], ..catalog([timeline(&[(DAY, "0-16383")], 10 * DAY)]) };
        assert_eq!([3 * DAY, DAY].map(|keep_ms| forget_old_harms(&mut catalog, keep_ms)), [false, true]);
    }
}
