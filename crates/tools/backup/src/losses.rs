//! Finds the losses that `list` shows, and about which a restore warns.
//!
//! A lineage shows lost writes. It cannot show a flush between two backups, or much about Redis.
//! So a sudden fall of the number of keys counts too. Such a number never permits a removal.

use crate::catalog::{Catalog, Fall, Flush, HANDOVER_MS, Timeline, TimelineId};
use crate::periods::{self, Period};
use crate::source;
use crate::succession::{Break, Succession};
use shoal_formats::mark::STEP_MS;
use std::collections::BTreeSet;

/// With fewer keys than this, only the disappearance of all keys counts as a loss.
const KEYS_MIN: u64 = 10;
/// A timeline has counted its keys at least once within this time.
const COUNT_INTERVAL_MS: u64 = 1000;
/// A FLUSHDB that repeats within this time explains no loss. It probably empties another, small database.
const ROUTINE_MS: u64 = 600_000;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Loss<'a> {
    /// The last time that has the keys, and the first one without them.
    pub times_ms: (u64, u64),
    /// The numbers of keys before and after. `None` if most keys are still there, but with older values.
    pub keys: Option<(u64, u64)>,
    pub address: &'a str,
    /// The timeline with the keys, and the one that follows it. Without such a timeline, both are the first.
    /// `None` if commands have removed the keys.
    pub timelines: Option<[TimelineId; 2]>,
    /// The shard has not had half of these keys since then.
    pub is_open: bool,
}

/// Returns the losses, the oldest first. `periods` are those of the catalog.
pub(crate) fn of<'a>(catalog: &'a Catalog, periods: &[Period]) -> Vec<Loss<'a>> {
    let mut losses: Vec<Loss<'a>> = catalog
        .timelines
        .iter()
        .filter_map(|(id, timeline)| before_timeline(catalog, *id, timeline))
        .collect();
    let counted: BTreeSet<TimelineId> = losses.iter().filter_map(|loss| Some(loss.timelines?[0])).collect();
    for source in BTreeSet::from_iter(catalog.timelines.values().map(|timeline| timeline.source)) {
        let own = source::only(catalog, |id| id == source);
        let breaks = Succession::new(&own, &periods::of(&own)).breaks();
        let others = breaks.iter().filter(|found| !counted.contains(&found.timeline));
        losses.extend(others.filter_map(|found| of_break(catalog, periods, found)));
    }
    for timeline in catalog.timelines.values() {
        losses.extend(timeline.falls.iter().filter_map(|fall| of_fall(timeline, fall)));
    }
    let restorable = |loss: Loss<'a>| {
        let time_ms = periods::last_up_to(periods, loss.times_ms.0)?;
        Some(Loss { times_ms: (time_ms, loss.times_ms.1), ..loss })
    };
    let mut losses = Vec::from_iter(losses.into_iter().filter_map(restorable));
    losses.sort_by_key(|loss| loss.times_ms);
    losses
}

impl Loss<'_> {
    /// Such as `127.0.0.1:6379 went from 1000 to 0 keys`.
    pub fn text(&self) -> String {
        format!("{} went {}", self.address, keys_text(self.keys))
    }
}

pub(crate) fn keys_text(keys: Option<(u64, u64)>) -> String {
    match keys {
        Some((before, after)) => format!("from {before} to {}", shoal_source::count_text(after, "key")),
        None => "back to older data".to_owned(),
    }
}

/// Compares the snapshot of a timeline with the end of the last one that had the same slots.
fn before_timeline<'a>(catalog: &'a Catalog, id: TimelineId, timeline: &'a Timeline) -> Option<Loss<'a>> {
    if timeline.is_renewal {
        return None;
    }
    let (first_ms, _) = timeline.usable_ms()?;
    let slots = &timeline.owned.first()?.slots;
    let shares_slots = |other: &Timeline| {
        other.usable_ms().is_some() && other.last_slots().is_some_and(|own| own.intersects(slots))
    };
    let (&earlier_id, earlier) = catalog.timelines.range(..id).rfind(|(_, other)| shares_slots(other))?;
    // The last count can be older than a move of slots, and a migration takes keys before their slot.
    let last_move_ms = earlier.owned.iter().skip(1).map(|dated| dated.time_ms).next_back();
    let is_young = timeline.last_ms().saturating_sub(first_ms) < HANDOVER_MS;
    let has_moves = last_move_ms
        .is_some_and(|time_ms| earlier.last_ms().saturating_sub(time_ms) < COUNT_INTERVAL_MS)
        || is_young && !timeline.holding.migrating.is_empty();
    if earlier.last_slots() != Some(slots) || has_moves {
        return None;
    }
    let (_, before) = earlier.keys?;
    let (after, _) = timeline.keys?;
    let half = before.div_ceil(2);
    if after >= half || after > 0 && before < KEYS_MIN {
        return None;
    }
    let has_half = |later: &Timeline| shares_slots(later) && later.keys.is_some_and(|(_, keys)| keys >= half);
    Some(Loss {
        times_ms: (earlier.last_ms().min(first_ms.saturating_sub(STEP_MS)), first_ms),
        keys: Some((before, after)),
        address: &timeline.address,
        timelines: Some([earlier_id, id]),
        is_open: !catalog.timelines.range(id..).any(|(_, later)| has_half(later)),
    })
}

/// A certain break is a loss. So is a shard that has ended with keys, without a new snapshot of its slots.
fn of_break<'a>(catalog: &'a Catalog, periods: &[Period], found: &Break) -> Option<Loss<'a>> {
    let timeline = catalog.timelines.get(&found.timeline)?;
    let follows = |(_, later): &(&TimelineId, &Timeline)| {
        later.usable_ms().is_some() && later.owned.first().is_some_and(|first| first.slots == found.slots)
    };
    let next = catalog.timelines.range(found.timeline.saturating_add(1)..).find(follows);
    let has_new_snapshot = catalog
        .timelines
        .range(found.timeline.saturating_add(1)..)
        .any(|(_, later)| later.owned.first().is_some_and(|first| first.slots.intersects(&found.slots)));
    let keys = timeline.keys.map_or(0, |(_, keys)| keys);
    let is_whole_shard = next.is_none() && timeline.last_slots() == Some(&found.slots);
    if keys == 0 || !found.is_certain && (has_new_snapshot || !is_whole_shard) {
        return None;
    }
    // The keys can return to any shard, so those of all shards count.
    let is_open = is_whole_shard
        && periods.last().is_some_and(|newest| {
            let before = periods::last_up_to(periods, found.time_ms)
                .map_or(0, |time_ms| periods::keys_at(catalog, time_ms));
            periods::keys_at(catalog, newest.1).saturating_add(keys / 2) < before
        });
    Some(Loss {
        times_ms: (
            found.time_ms,
            next.and_then(|(_, next)| next.usable_ms()).map_or(found.time_ms, |times| times.0),
        ),
        keys: is_whole_shard.then_some((keys, 0)),
        address: &timeline.address,
        timelines: Some([found.timeline, next.map_or(found.timeline, |(id, _)| *id)]),
        is_open,
    })
}

/// A flush and a move of slots are not losses.
fn of_fall<'a>(timeline: &'a Timeline, fall: &Fall) -> Option<Loss<'a>> {
    let near = fall.times_ms.0.saturating_sub(HANDOVER_MS)..=fall.times_ms.1.saturating_add(HANDOVER_MS);
    let moves = timeline.owned.iter().skip(1).map(|dated| dated.time_ms);
    let is_routine = |flush: &Flush| {
        let is_close = |other: &&Flush| other.time_ms.abs_diff(flush.time_ms) <= ROUTINE_MS;
        flush.command == "FLUSHDB" && timeline.flushes.iter().filter(is_close).count() > 1
    };
    let flushes = timeline.flushes.iter().filter(|flush| near.contains(&flush.time_ms) && !is_routine(flush));
    let is_explained = flushes.map(|flush| flush.time_ms).chain(moves).any(|time_ms| near.contains(&time_ms));
    // The flush may be in the next batch.
    let is_stored = timeline.times_ms.is_some_and(|(_, last_ms)| last_ms > fall.times_ms.1);
    (is_stored && !is_explained).then_some(Loss {
        times_ms: fall.times_ms,
        keys: Some(fall.keys),
        address: &timeline.address,
        timelines: None,
        is_open: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Chunk, Dated, Point};
    use crate::periods::tests::{catalog, timeline};
    use crate::succession::tests::descendant;
    use shoal_protocol::SlotRanges;
    use shoal_source::slots::Holding;

    fn found_in(catalog: &Catalog) -> Vec<(u64, bool)> {
        of(catalog, &periods::of(catalog)).iter().map(|loss| (loss.times_ms.0, loss.is_open)).collect()
    }

    fn found(timelines: impl IntoIterator<Item = Timeline>) -> Vec<(u64, bool)> {
        found_in(&catalog(timelines))
    }

    #[test]
    fn a_timeline_that_begins_without_most_keys_is_a_loss() {
        let with = |first_ms, slots, keys| Timeline {
            keys: Some(keys),
            ..timeline(&[(first_ms, slots)], first_ms + 1000)
        };
        let full = || with(1000, "0-16383", (0, 1000));
        assert_eq!(found([full(), with(9000, "0-16383", (0, 499))]), [(1900, true)]);
        assert_eq!(found([full(), with(9000, "0-16383", (0, 500))]), [(1900, false)]);
        assert_eq!(found([full(), with(9000, "0-16383", (500, 0))]), []);
        assert_eq!(
            found([full(), with(9000, "0-1637", (100, 100)), with(9000, "1638-16383", (900, 900))]),
            []
        );
    }

    #[test]
    fn a_restart_with_as_many_older_keys_is_a_loss() {
        let counted = |timeline| Timeline { keys: Some((50, 50)), ..timeline };
        let catalog = catalog([descendant(1000, 1, &[]), descendant(3000, 2, &[(1, 99)])].map(counted));
        let losses = of(&catalog, &periods::of(&catalog));
        assert_eq!(Vec::from_iter(losses.iter().map(Loss::text)), [" went back to older data"]);
    }

    #[test]
    fn a_fall_is_a_loss_unless_a_flush_explains_it() {
        let falls = vec![Fall { times_ms: (2000, 3000), keys: (1000, 0) }];
        let fallen = Timeline { falls, ..timeline(&[(1000, "0-16383")], 9000) };
        assert_eq!(found([fallen.clone()]), [(2000, false)]);
        let flushes = [2500, 5500].map(|time_ms| Flush { time_ms, command: "FLUSHDB".into() }).into();
        assert_eq!(found([Timeline { flushes, ..fallen.clone() }]), [(2000, false)]);
        assert_eq!(
            found([Timeline { flushes: vec![Flush { time_ms: 2500, command: "FLUSHDB".into() }], ..fallen }]),
            []
        );
    }

    #[test]
    fn a_shard_whose_slots_leave_without_a_handover_is_a_loss() {
        let with =
            |slots, last_ms| Timeline { keys: Some((100, 100)), ..timeline(&[(1000, slots)], last_ms) };
        let shards = |last_ms| catalog([with("0-99", 3000), with("100-16383", last_ms)]);
        let joined = |keys| {
            let point = |time_ms, holding| Point { time_ms, holding, ..Point::default() };
            let points = vec![point(20_000, Some(Holding::everything())), point(60_000, None)];
            let mut catalog = shards(2000);
            catalog.apply(0, &Chunk { timeline: 1, points, keys: Some(keys), ..Chunk::default() });
            found_in(&catalog)
        };
        assert_eq!(joined(149), [(2900, true)]);
        assert_eq!(joined(150), [(2900, false)]);
        let mut catalog = shards(60_000);
        assert_eq!(found_in(&catalog), []);
        catalog.unserved.push(Dated { time_ms: 4000, slots: SlotRanges::parse(b"0-99").unwrap() });
        assert_eq!(found_in(&catalog), [(2900, true)]);
    }
}
