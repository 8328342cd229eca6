//! Finds the losses that `list` shows, about which a restore warns, and that `shoal recover` undoes.
//!
//! A lineage shows lost writes. It cannot show a flush between two backups, or much about Redis.
//! So a sudden fall of the number of keys counts too. Such a number never permits a removal.

use crate::catalog::{Catalog, Fall, Flush, HANDOVER_MS, Timeline, TimelineId};
use crate::labels;
use crate::periods::{self, Period};
use crate::shortfalls::{self, Finding, Shortfall};
use shoal_formats::mark::STEP_MS;
use shoal_protocol::SlotRanges;
use shoal_protocol::loss::{LastCopy, Loss as LossRecord, LossId};
use shoal_replication::has_lost_most_keys;
use shoal_source::{count_text, time};
use xxhash_rust::xxh3::xxh3_64;

/// A FLUSHDB that repeats within this time explains no loss. It probably empties another, small database.
const ROUTINE_MS: u64 = 600_000;

/// A line of the list that says `LOSS`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Loss<'a> {
    /// The last time that has the keys, and the first one without them.
    pub times_ms: (u64, u64),
    /// The numbers of keys before and after. `None` if most keys are still there, but with older values.
    pub keys: Option<(u64, u64)>,
    pub address: &'a str,
    /// `None` if the commands of a stored stream have removed the keys.
    pub shortfall: Option<Shortfall>,
    /// The shard has not had half of these keys since then.
    pub is_open: bool,
}

/// Writes that the backup has, and that no later data provably contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PresentLoss {
    /// The entry for the list of a server. Its slots are exact, but its text can cover more.
    /// Its ID stays the same as long as the loss is present.
    pub record: LossRecord,
    /// The timeline that has the lost writes.
    pub timeline: TimelineId,
    /// The steady time to restore.
    pub time_ms: u64,
    /// Some other shards cannot be restored at that time, so the restore must be partial.
    pub is_partial: bool,
    /// See [`Shortfall::later`]. These snapshots include the writes of clients up to their own time.
    pub later: Option<Vec<TimelineId>>,
}

/// Returns the losses, the oldest first. `periods` are those of the catalog.
pub(crate) fn of<'a>(catalog: &'a Catalog, periods: &[Period]) -> Vec<Loss<'a>> {
    let shortfalls = shortfalls::of(catalog);
    let mut losses = Vec::from_iter(shortfalls.iter().filter_map(|one| of_shortfall(catalog, periods, one)));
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

/// Returns the losses that a recovery can undo, the oldest first. `location` names the storage.
///
/// Keys that clients have deleted are not among them, and neither are the writes of a discarded branch.
/// Bringing those back would undo confirmed writes.
pub(crate) fn present(catalog: &Catalog, location: &str) -> Vec<PresentLoss> {
    present_among(catalog, &shortfalls::of(catalog), location)
}

/// As [`present`], with the shortfalls of the catalog.
pub(crate) fn present_among(catalog: &Catalog, shortfalls: &[Shortfall], location: &str) -> Vec<PresentLoss> {
    let periods = periods::of(catalog);
    let present = |shortfall: &Shortfall| {
        let timeline = catalog.timelines.get(&shortfall.timeline)?;
        let keys = shortfall.lost_keys(catalog);
        if shortfall.finding == Finding::NoBreak || shortfall.is_discarded_branch || keys == 0 {
            return None;
        }
        let time_ms = shortfall.restorable_ms(catalog, &periods);
        let clock_ms = labels::clock_ms(catalog, time_ms);
        let shown = time::show(clock_ms);
        let (is_certain, reason) = match of_shortfall(catalog, &periods, shortfall) {
            Some(loss) => (true, format!("{} after {shown}.", loss.text())),
            None => {
                (false, format!("Nothing shows that {} has all its writes of {shown}.", timeline.address))
            }
        };
        let record = LossRecord {
            id: id_of(catalog, shortfall)?,
            since_unix_s: clock_ms / 1000,
            is_certain,
            keys,
            slots: shortfall.slots.clone(),
            last_copy: LastCopy::Backup(location.to_owned()),
            reason,
        };
        let is_partial = shortfall.whole_ms(catalog, &periods).is_none();
        Some(PresentLoss {
            record,
            timeline: shortfall.timeline,
            time_ms,
            is_partial,
            later: shortfall.later.clone(),
        })
    };
    let mut losses = Vec::from_iter(shortfalls.iter().filter_map(present));
    losses.sort_by_key(|loss| loss.time_ms);
    losses
}

/// Whether the backup has learnt that the user has recovered or dismissed this loss.
pub(crate) fn is_resolved(catalog: &Catalog, shortfall: &Shortfall) -> bool {
    id_of(catalog, shortfall).is_some_and(|id| catalog.resolved.contains(&id.to_string()))
}

fn id_of(catalog: &Catalog, shortfall: &Shortfall) -> Option<LossId> {
    let snapshot = catalog.timelines.get(&shortfall.timeline)?.snapshot.as_ref()?;
    let numbers = [shortfall.timeline, snapshot.checksum, shortfall.time_ms];
    Some(LossId::new(xxh3_64(numbers.map(u64::to_le_bytes).as_flattened())))
}

/// Such as `3 keys in the slots 0-99`. All slots need no mention.
pub(crate) fn extent_text(keys: u64, slots: &SlotRanges) -> String {
    let keys = count_text(keys, "key");
    if *slots == SlotRanges::all() { keys } else { format!("{keys} in the slots {}", slots.with_commas()) }
}

/// The advice for a loss that a recovery can undo.
pub(crate) fn recovery_advice(address: &str, location: &str) -> String {
    format!(
        "`shoal recover {address} --backup {location} --dry-run` shows what can be brought back without undoing newer writes."
    )
}

impl Loss<'_> {
    /// Such as `127.0.0.1:6379 went from 1000 to 0 keys`.
    pub fn text(&self) -> String {
        format!("{} went {}", self.address, keys_text(self.keys))
    }

    /// Whether it is among the [`present`] losses. Otherwise clients have probably deleted the keys.
    pub fn is_recoverable(&self) -> bool {
        self.shortfall.as_ref().is_some_and(|shortfall| shortfall.finding != Finding::NoBreak)
    }
}

pub(crate) fn keys_text(keys: Option<(u64, u64)>) -> String {
    match keys {
        Some((before, after)) => format!("from {before} to {}", count_text(after, "key")),
        None => "back to older data".to_owned(),
    }
}

/// A certain break is a loss, and so is a snapshot that lacks most keys. So is a shard that has ended with
/// keys, without a new snapshot of its slots.
pub(crate) fn of_shortfall<'a>(
    catalog: &'a Catalog,
    periods: &[Period],
    found: &Shortfall,
) -> Option<Loss<'a>> {
    if found.is_discarded_branch || found.counted_keys == Some(0) {
        return None;
    }
    let shortfall = Some(found.clone());
    if let Some(shrinkage) = found.shrinkage {
        let next = catalog.timelines.get(&shrinkage.next)?;
        let (first_ms, _) = next.usable_ms()?;
        let times_ms = (found.time_ms.min(first_ms.saturating_sub(STEP_MS)), first_ms);
        let keys = Some(shrinkage.keys);
        return Some(Loss { times_ms, keys, address: &next.address, shortfall, is_open: shrinkage.is_open });
    }
    let timeline = catalog.timelines.get(&found.timeline)?;
    let later = || catalog.timelines.range(found.timeline.saturating_add(1)..).map(|(_, later)| later);
    let follows = |later: &&Timeline| {
        later.usable_ms().is_some() && later.owned.first().is_some_and(|first| first.slots == found.slots)
    };
    let next = later().find(follows);
    let has_new_snapshot =
        later().any(|later| later.owned.first().is_some_and(|first| first.slots.intersects(&found.slots)));
    let keys = timeline.keys.map_or(0, |(_, keys)| keys);
    let is_whole_shard = next.is_none() && timeline.last_slots() == Some(&found.slots);
    if keys == 0 || found.finding != Finding::Lacks && (has_new_snapshot || !is_whole_shard) {
        return None;
    }
    // The keys can return to any shard, so those of all shards count.
    let is_open = is_whole_shard
        && periods.last().is_some_and(|newest| {
            let before = periods::last_up_to(periods, found.time_ms)
                .map_or(0, |time_ms| periods::keys_at(catalog, time_ms));
            let missing = before.saturating_sub(periods::keys_at(catalog, newest.1));
            has_lost_most_keys(keys, keys.saturating_sub(missing))
        });
    let after_ms = next.and_then(Timeline::usable_ms).map_or(found.time_ms, |times| times.0);
    let keys = is_whole_shard.then_some((keys, 0));
    Some(Loss { times_ms: (found.time_ms, after_ms), keys, address: &timeline.address, shortfall, is_open })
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
        shortfall: None,
        is_open: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::CountedLoss;
    use crate::catalog::{Chunk, Dated, Point};
    use crate::forks::{Ancestry, Fork};
    use crate::periods::tests::{catalog, timeline};
    use crate::succession::tests::{descendant, stream_id};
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

    /// The primary of the stream 1, and the same server after a restart with these keys and ancestors.
    fn restart(keys: u64, ancestors: &[(u64, u64)], last_ms: u64) -> [Timeline; 2] {
        let first = Timeline { keys: Some((50, 50)), origin: 10, ..descendant(1000, 1, &[]) };
        let restarted = descendant(3000, 2, ancestors);
        let lineage = restarted.lineage.as_ref().unwrap();
        let ancestry = Ancestry { replication_id: &restarted.replication_id, parent: None, lineage };
        let fork = Fork::of(&ancestry, Some(&first), 3000);
        let times_ms = Some((3000, last_ms));
        [first, Timeline { keys: Some((keys, keys)), replaces: Some(0), times_ms, fork, ..restarted }]
    }

    fn promoted(first_ms: u64, last_offset: u64) -> Timeline {
        Timeline { keys: Some((50, 50)), ..descendant(first_ms, 3, &[(1, last_offset)]) }
    }

    #[test]
    fn a_loss_disappears_when_a_replica_replaces_the_restarted_primary() {
        for (keys, ancestors) in [(50, &[(1, 40)][..]), (50, &[(1, 5)]), (1, &[])] {
            let both = restart(keys, ancestors, 4000);
            assert_eq!(found(both.clone()), [(1900, keys == 1)]);
            assert_eq!(found(both.clone().into_iter().chain([promoted(5000, 100)])), []);
            let mut continued = catalog(both);
            let points = vec![Point { time_ms: 60_000, offset: 200, ..Point::default() }];
            let replication_id = stream_id(3).to_string();
            continued.apply(0, &Chunk { replication_id, start: 100, points, ..Chunk::default() });
            assert_eq!((found_in(&continued), present(&continued, "")), (vec![], vec![]));
        }
    }

    #[test]
    fn the_writes_that_the_replica_lacks_are_compared_with_its_snapshot() {
        let catalog = catalog(restart(1, &[], 4000).into_iter().chain([promoted(5000, 99)]));
        assert_eq!(found_in(&catalog), [(1900, false)]);
        let losses = present(&catalog, "");
        assert_eq!(Vec::from_iter(losses.into_iter().map(|loss| loss.later)), [Some(vec![2])]);
    }

    #[test]
    fn the_end_of_a_branch_is_a_loss_if_it_has_lasted_or_nothing_newer_follows() {
        let after = |last_ms, last_offset| {
            found(restart(50, &[(1, 40)], last_ms).into_iter().chain([promoted(last_ms + 1000, last_offset)]))
        };
        assert_eq!([after(303_100, 100), after(303_200, 100)], [vec![], vec![(303_100, false)]]);
        assert_eq!(after(4000, 40), [(1900, false), (3900, false)]);
    }

    #[test]
    fn a_later_snapshot_does_not_stand_in_for_the_first_one_after_a_loss() {
        let third = Timeline { replaces: Some(1), ..descendant(5000, 2, &[(1, 40)]) };
        let mut catalog = catalog(restart(50, &[(1, 40)], 4000).into_iter().chain([third]));
        let before = present(&catalog, "").remove(0);
        catalog.timelines.remove(&1);
        let after = present(&catalog, "").remove(0);
        assert_eq!((before.record, before.later, after.later), (after.record, Some(vec![1]), None));
    }

    #[test]
    fn keys_that_have_expired_between_two_backups_are_no_loss() {
        let after = |keys| {
            let counted = CountedLoss { time_ms: 1900, slots: SlotRanges::all(), later: vec![1], keys };
            let full =
                Timeline { keys: Some((50, 50)), counted_losses: vec![counted], ..descendant(1000, 1, &[]) };
            found([full, Timeline { keys: Some((0, 0)), ..descendant(3000, 1, &[]) }]).len()
        };
        assert_eq!([0, 25, 26].map(after), [0, 0, 1]);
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
