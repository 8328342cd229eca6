//! Finds the sudden losses of keys that no FLUSHALL or FLUSHDB explains.

use crate::catalog::{Catalog, Fall, Flush, Timeline, TimelineId, slots_at};
use crate::periods::{self, HANDOVER_MS, Period};
use crate::slots::minus;
use shoal_formats::mark::STEP_MS;
use shoal_protocol::SlotRanges;
use std::collections::BTreeSet;

/// Fewer keys must vanish completely to count as a loss.
const KEYS_MIN: u64 = 10;
/// A FLUSHDB that repeats within this time explains no loss. It probably empties another, small database.
const ROUTINE_MS: u64 = 600_000;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Loss<'a> {
    /// The last time that has the keys, and the first one without them.
    pub times_ms: (u64, u64),
    /// The numbers of keys before and after. Version 1 has no number for before.
    pub keys: (Option<u64>, u64),
    pub address: &'a str,
    /// The timeline with the keys, and the one that gets their slots without them. Without such a timeline, both are the first. `None` if
    /// commands have removed the keys.
    pub timelines: Option<[TimelineId; 2]>,
    /// The shard has not had half of these keys since then.
    pub is_open: bool,
}

/// Returns the losses, the oldest first. `periods` are those of the catalog.
pub(crate) fn of<'a>(catalog: &'a Catalog, periods: &[Period]) -> Vec<Loss<'a>> {
    let restarts: Vec<Loss<'a>> = catalog
        .timelines
        .iter()
        .filter_map(|(id, timeline)| before_timeline(catalog, periods, *id, timeline))
        .collect();
    let renewals =
        catalog.timelines.values().filter(|timeline| timeline.is_renewal && timeline.usable_ms().is_some());
    let restarted = restarts.iter().filter_map(|loss| Some(loss.timelines?[0]));
    let replaced: BTreeSet<TimelineId> =
        renewals.filter_map(|timeline| timeline.replaces).chain(restarted).collect();
    let others = catalog.timelines.iter().filter(|(id, _)| !replaced.contains(id));
    let shards =
        others.filter_map(|(id, timeline)| after_timeline(catalog, *id, timeline, periods.last()?.1));
    let falls = catalog
        .timelines
        .values()
        .flat_map(|timeline| timeline.falls.iter().filter_map(|fall| of_fall(timeline, fall)));
    let restorable = |loss: Loss<'a>| {
        let period = periods.iter().rfind(|period| period.0 <= loss.times_ms.0)?;
        Some(Loss { times_ms: (period.1.min(loss.times_ms.0), loss.times_ms.1), ..loss })
    };
    let mut losses: Vec<Loss<'a>> =
        restarts.into_iter().chain(shards).chain(falls).filter_map(restorable).collect();
    losses.sort_by_key(|loss| loss.times_ms);
    losses
}

impl Loss<'_> {
    /// Such as `127.0.0.1:6379 went from 1000 to 0 keys`.
    pub fn text(&self) -> String {
        format!("{} went {}", self.address, keys_text(self.keys))
    }
}

pub(crate) fn keys_text((before, after): (Option<u64>, u64)) -> String {
    let before = before.map_or_else(String::new, |keys| format!("from {keys} "));
    format!("{before}to {}", crate::count_text(after, "key"))
}

/// Compares a timeline with the last one that had its slots. Shards can differ in size, so their keys count per slot.
fn before_timeline<'a>(
    catalog: &'a Catalog,
    periods: &[Period],
    id: TimelineId,
    timeline: &'a Timeline,
) -> Option<Loss<'a>> {
    let (first_ms, slots, keys) = (timeline.usable_ms()?.0, &timeline.owned.first()?.slots, timeline.keys?.0);
    if timeline.is_renewal {
        return None;
    }
    let shares_slots = |other: &&Timeline| {
        other.usable_ms().is_some() && last_slots(other).is_some_and(|own| own.intersects(slots))
    };
    let (&earlier_id, earlier) = catalog.timelines.range(..id).rfind(|(_, other)| shares_slots(other))?;
    let last_ms = earlier.usable_ms()?.1;
    let scaled = |other: &Timeline| {
        Some(other.keys?.1.saturating_mul(slots.len() as u64) / (last_slots(other)?.len() as u64).max(1))
    };
    let before = scaled(earlier);
    let is_loss = match before {
        Some(before) => keys < before.div_ceil(2) && (keys == 0 || before >= KEYS_MIN),
        None => keys == 0 && timeline.snapshot.as_ref()?.bytes < earlier.snapshot.as_ref()?.bytes / 2,
    };
    let has_recovered =
        |later: &Timeline| scaled(later).is_some_and(|keys| keys >= before.unwrap_or(KEYS_MIN).div_ceil(2));
    // One slot can have most keys of a shard. If slots have moved, the other shards may have these keys now.
    let have_moved = || {
        let complete_ms = periods.iter().find(|period| period.1 >= first_ms)?.0.max(first_ms);
        // A timeline that serves both times does not say how its keys have changed between them.
        let total = |(time_ms, other_ms), keys_of: fn((u64, u64)) -> u64| {
            let mut timelines = periods::timelines_at(catalog, time_ms);
            timelines.retain(|(_, timeline)| !timeline.is_usable_at(other_ms));
            timelines
                .iter()
                .try_fold(0, |sum, (_, timeline)| Some(keys_of(timeline.keys?).saturating_add(sum)))
        };
        let old = total((last_ms, complete_ms), |keys| keys.1)?;
        let new = total((complete_ms, last_ms), |keys| keys.0)?;
        Some(last_slots(earlier)? != slots && new.saturating_add((before? - keys) / 2) > old)
    };
    (is_loss && have_moved() != Some(true)).then(|| Loss {
        times_ms: (last_ms.min(first_ms.saturating_sub(STEP_MS)), first_ms),
        keys: (before, keys),
        address: &timeline.address,
        timelines: Some([earlier_id, id]),
        is_open: !catalog
            .timelines
            .range(id..)
            .map(|(_, timeline)| timeline)
            .filter(shares_slots)
            .any(has_recovered),
    })
}

/// Finds the loss of a whole shard. Its timeline ends with keys, and its slots later have no owner, or join another timeline.
fn after_timeline<'a>(
    catalog: &'a Catalog,
    id: TimelineId,
    timeline: &'a Timeline,
    newest_ms: u64,
) -> Option<Loss<'a>> {
    let (last_ms, own) = (timeline.usable_ms()?.1, last_slots(timeline)?);
    // The stream of a primary can end before the mark in which it gives up its last slots.
    let handover_ms = Some(last_ms.saturating_add(HANDOVER_MS)).filter(|time_ms| *time_ms <= newest_ms)?;
    let later = || {
        catalog.timelines.iter().filter(|(_, other)| other.usable_ms().is_some_and(|times| times.1 > last_ms))
    };
    let slots = later()
        .filter_map(|(_, other)| slots_at(&other.owned, handover_ms))
        .fold(own.clone(), |slots, taken| minus(&slots, taken));
    let keys = timeline
        .keys?
        .1
        .saturating_mul(slots.len() as u64)
        .checked_div(own.len() as u64)
        .filter(|keys| *keys > 0)?;
    let gains =
        later().flat_map(|(heir, other)| other.gains.iter().map(|gain| (gain.time_ms, *heir, &gain.slots)));
    let gains = gains.filter(|(time_ms, ..)| *time_ms > handover_ms);
    let first_unserved =
        catalog.unserved.partition_point(|dated| dated.time_ms <= handover_ms).saturating_sub(1);
    let unserved = catalog
        .unserved
        .iter()
        .skip(first_unserved)
        .map(|dated| (dated.time_ms.max(last_ms), id, &dated.slots));
    let (lost_ms, heir, _) = gains
        .chain(unserved)
        .filter(|(.., other)| other.intersects(&slots))
        .min_by_key(|(time_ms, ..)| *time_ms)?;
    let is_owned_before = |other: &Timeline| {
        other
            .owned
            .iter()
            .any(|dated| (handover_ms..lost_ms).contains(&dated.time_ms) && dated.slots.intersects(&slots))
    };
    if later().any(|(_, other)| is_owned_before(other)) {
        return None;
    }
    // The keys can return to any shard, so those of all shards count.
    let total = |time_ms| {
        let keys_of = |(_, timeline): (TimelineId, &Timeline)| {
            let gain = timeline.gains.iter().find(|gain| gain.time_ms > time_ms);
            gain.map(|gain| gain.keys).or(timeline.keys.map(|keys| keys.1))
        };
        periods::timelines_at(catalog, time_ms).into_iter().filter_map(keys_of).fold(0, u64::saturating_add)
    };
    Some(Loss {
        times_ms: (last_ms, lost_ms),
        keys: (Some(keys), 0),
        address: &timeline.address,
        timelines: Some([id, heir]),
        is_open: total(newest_ms).saturating_add(keys / 2) < total(last_ms),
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
        keys: (Some(fall.keys.0), fall.keys.1),
        address: &timeline.address,
        timelines: None,
        is_open: false,
    })
}

fn last_slots(timeline: &Timeline) -> Option<&SlotRanges> {
    timeline.owned.last().map(|dated| &dated.slots)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Chunk, Dated, Point};
    use crate::periods::tests::{catalog, timeline};
    use crate::save::retention;
    use crate::slots::Holding;

    fn found(timelines: impl IntoIterator<Item = Timeline>) -> Vec<(u64, bool)> {
        let catalog = catalog(timelines);
        of(&catalog, &periods::of(&catalog)).iter().map(|loss| (loss.times_ms.0, loss.is_open)).collect()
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
    fn keys_that_have_moved_with_their_slot_are_no_loss() {
        let with = |first_ms, slots, keys| Timeline {
            keys: Some((keys, keys)),
            ..timeline(&[(first_ms, slots)], first_ms + 1000)
        };
        let after =
            |first, second| found([with(1000, "0-8191", 1300), with(1000, "8192-16383", 300), first, second]);
        assert_eq!(after(with(9000, "0-8190", 300), with(9000, "8191-16383", 1300)), []);
        assert_eq!(after(with(9000, "0-8190", 300), with(9000, "8191-16383", 300)), [(1900, true)]);
        assert_eq!(after(with(9000, "0-8191", 300), with(9000, "8192-16383", 1300)), [(1900, true)]);
        let shrunk = Timeline { keys: Some((5000, 300)), ..timeline(&[(1000, "8191-16383")], 10_000) };
        assert_eq!(found([with(1000, "0-8191", 1300), shrunk, with(9000, "0-8190", 300)]), [(1900, true)]);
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
        let found = |catalog: &Catalog| {
            let losses = of(catalog, &periods::of(catalog));
            let is_kept = retention::obsolete(catalog, 0, |_| false).is_empty();
            (Vec::from_iter(losses.iter().map(|loss| (loss.times_ms.0, loss.is_open))), is_kept)
        };
        let joined = |importing, gain_ms, keys| {
            let point = |time_ms, holding| Point { time_ms, holding, ..Point::default() };
            let points = vec![
                point(2000, Holding::parse(["100-16383", importing, ""])),
                point(gain_ms, Some(Holding::everything())),
                point(60_000, None),
            ];
            let mut catalog = shards(2000);
            catalog.apply(0, &Chunk { timeline: 1, points, keys: Some(keys), ..Chunk::default() });
            found(&catalog)
        };
        assert_eq!(joined("", 20_000, 149), (vec![(2900, true)], true));
        assert_eq!(joined("", 20_000, 150), (vec![(2900, false)], false));
        assert_eq!([joined("", 3500, 100).0, joined("0-99", 20_000, 100).0], [[], []]);
        let mut catalog = shards(60_000);
        assert_eq!(found(&catalog).0, []);
        catalog.unserved.push(Dated { time_ms: 4000, slots: SlotRanges::parse(b"0-99").unwrap() });
        assert_eq!(found(&catalog), (vec![(2900, true)], true));
    }
}
