//! Decides which timelines `--keep` removes.
//!
//! A *timeline* is one snapshot of a shard, and the changes that follow it. A *state* is the data of all
//! shards at one time, so it needs one timeline of each. The *kept time* is the duration of `--keep` before
//! the newest time that can be restored. No clock is read, so nothing ages while the backup does not run.
//!
//! ```text
//!  timelines of   ├── A ──┤├── B ──┤   ├── C ──┤├────── D ──────┤
//!  one shard                        ▲                 ├─ kept ──┤
//!                                   the shard restarts without its keys
//! ```
//!
//! Age alone never permits a deletion. A is removed, because the lineage of B proves that B contains it. At
//! the end of B is a *break*: no later timeline provably contains its data. So the last state before the
//! break is *set aside*, and B stays beyond the kept time. C stays with it, because a recovery needs the
//! first state after a loss too.
//!
//! `--set-aside` bounds the number of such states, and the smallest losses are *given up* first. Certain
//! losses and possible ones have a bound each, so that they do not displace each other.
//!
//! [`plan`] collects the [`Facts`], and [`decide`] gives each timeline one [`Decision`]. The caller then
//! checks that the [`vital`] timelines are readable, and only then calls [`remove`].

use crate::catalog::{Catalog, SetAside, Timeline, TimelineId};
use crate::periods::{self, Period};
use crate::shortfalls::{self, Finding};
use crate::succession::{Fate, Succession};
use crate::{losses, source};
use shoal_protocol::SlotRanges;
use shoal_replication::{Basis, Permit, Stake, surplus};
use std::collections::{BTreeMap, BTreeSet};

/// A gap between the times that can be restored counts for at most a quarter of the kept time. So neither an
/// outage nor a wrong clock at a start causes all older timelines to be removed.
const GAP_DIVISOR: u64 = 4;

/// The options `--keep` and `--set-aside`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keep {
    pub time_ms: u64,
    /// The number of states that stay after a certain loss, and the number of those whose successor is
    /// unknown.
    pub states_max: usize,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Keep(KeepReason),
    Delete(Permit),
}

#[derive(Debug, PartialEq, Eq)]
enum KeepReason {
    /// It reaches into the kept time.
    Recent,
    /// It has a reader, or its snapshot is on its way.
    InUse,
    /// A state that is set aside needs it.
    SetAside,
    /// The proof for it, or for another shard of its last time, can still arrive.
    AwaitsProof,
}

#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub obsolete: BTreeMap<TimelineId, Permit>,
    /// The states that stay although they are older than the kept time, the oldest first.
    pub set_aside: Vec<SetAside>,
    /// The older states that exceed the bound, each with its [`LastState::holder`].
    pub given_up: Vec<(TimelineId, SetAside)>,
}

/// All that [`decide`] knows besides the timeline itself.
struct Facts<'a> {
    /// The beginning of the kept time.
    oldest_ms: u64,
    succession: Succession<'a>,
    /// The timelines of all last states that are not given up, even of those within the kept time.
    set_aside: BTreeSet<TimelineId>,
    /// The old timelines that await their proof, and the other shards of their last times.
    awaiting: BTreeSet<TimelineId>,
}

/// The last state before a break, or before an *open* fall in the number of keys. A fall is open until its
/// shard has regained half of its former keys. It counts as a certain loss even if a lineage proves that a
/// later timeline contains the state, as after an accidental FLUSHALL.
struct LastState {
    record: SetAside,
    /// The first timeline with data that the later ones may lack.
    holder: TimelineId,
    /// It has a break that the user has not resolved.
    is_last_copy: bool,
    /// The number of keys that the loss affects is known for all its shards. `lost_keys` counts them later.
    is_counted: bool,
    /// All timelines that it needs.
    timelines: BTreeSet<TimelineId>,
}

/// Finds the timelines that only serve times before the kept ones.
/// The timelines of other sources always stay.
pub(crate) fn plan(catalog: &Catalog, keep: Keep, is_in_use: impl Fn(TimelineId) -> bool) -> Plan {
    let own = of_present_source(catalog);
    let periods = periods::of(&own);
    let Some(oldest_ms) = oldest_ms(&periods, keep.time_ms) else { return Plan::default() };
    let (kept, given_up) = choose_states(&own, oldest_ms, keep.states_max);
    let succession = Succession::new(&own, &periods);
    let mut set_aside = timelines_if_harmed_ones_return(&own, oldest_ms, keep.states_max);
    set_aside.extend(kept.iter().flat_map(|state| &state.timelines));
    let awaiting = awaiting(&own, &periods, &succession, oldest_ms);
    let facts = Facts { oldest_ms, succession, set_aside, awaiting };
    let obsolete = own.timelines.iter().filter_map(|(&id, timeline)| {
        match decide(id, timeline, is_in_use(id), &facts) {
            Decision::Delete(permit) => Some((id, permit)),
            Decision::Keep(_) => None,
        }
    });
    Plan {
        obsolete: obsolete.collect(),
        set_aside: kept.into_iter().map(|state| state.record).filter(|one| one.time_ms < oldest_ms).collect(),
        given_up: given_up.into_iter().map(|state| (state.holder, state.record)).collect(),
    }
}

/// The timelines that an audit must have read before others are deleted: those of the newest state, and of
/// the states that are set aside for certain losses.
pub(crate) fn vital(catalog: &Catalog) -> BTreeSet<TimelineId> {
    let catalog = &of_present_source(catalog);
    let before_losses = catalog.set_aside.iter().filter(|state| state.is_certain).map(|state| state.time_ms);
    let times = periods::newest_ms(catalog).into_iter().chain(before_losses);
    times.flat_map(|time_ms| periods::timelines_at(catalog, time_ms)).map(|(id, _)| id).collect()
}

/// Removes the obsolete timelines of a [`plan`] from the catalog.
pub(crate) fn remove(catalog: &mut Catalog, obsolete: BTreeMap<TimelineId, Permit>) {
    let ids: BTreeSet<TimelineId> = obsolete.keys().copied().collect();
    assert!(
        ids.is_disjoint(&vital(catalog)),
        "the newest state stays, and so does the last one before a loss"
    );
    let is_own = |id| catalog.timelines.get(id).is_some_and(|timeline| timeline.source == catalog.source);
    assert!(ids.iter().all(is_own), "the timelines of other sources stay");
    let proven = obsolete.iter().filter(|(_, permit)| permit.basis() != Basis::GivenUp);
    let contained = proven.map(|(id, _)| *id).collect();
    store_verdicts(catalog, &ids, &contained);
    // The backup withdraws each reported loss that it no longer finds. The loss of a state that is given up
    // is still true, so the catalog forgets the report, and the source keeps listing it.
    catalog.reported.retain(|loss| !ids.contains(&loss.timeline) || contained.contains(&loss.timeline));
    catalog.drop_timelines(obsolete);
}

/// Gives up the timelines that have been harmed for `keep_ms`. Returns whether there was one.
/// A timeline is *harmed* while the storage lacks one of its objects, which can still return.
pub(crate) fn forget_old_harms(catalog: &mut Catalog, keep_ms: u64) -> bool {
    let count = catalog.harmed.len();
    if count > 0
        && let Some(oldest_ms) = oldest_ms(&periods::of(catalog), keep_ms)
    {
        catalog.drop_harmed(oldest_ms, Permit::given_up("--keep"));
    }
    catalog.harmed.len() < count
}

pub(crate) fn of_present_source(catalog: &Catalog) -> Catalog {
    source::only(catalog, |id| id == catalog.source)
}

fn decide(id: TimelineId, timeline: &Timeline, is_in_use: bool, facts: &Facts<'_>) -> Decision {
    if timeline.last_ms() >= facts.oldest_ms {
        return Decision::Keep(KeepReason::Recent);
    }
    if is_in_use || timeline.snapshot.is_none() {
        return Decision::Keep(KeepReason::InUse);
    }
    if facts.set_aside.contains(&id) {
        return Decision::Keep(KeepReason::SetAside);
    }
    match facts.succession.fate(id, timeline) {
        Fate::AwaitsProof => Decision::Keep(KeepReason::AwaitsProof),
        _ if facts.awaiting.contains(&id) => Decision::Keep(KeepReason::AwaitsProof),
        Fate::Contained(proof) => Decision::Delete(Permit::contained(proof)),
        // `store_verdicts` has stored the proof. The timeline that gave it was removed only with a permit.
        Fate::Settled => Decision::Delete(Permit::saved()),
        // Each break has a last state. That is not among those that stay, so it was given up.
        Fate::Broken(_) => Decision::Delete(Permit::given_up("--set-aside")),
    }
}

/// See [`Facts::awaiting`]. Such a timeline may be set aside later, and then needs the other shards.
fn awaiting(
    catalog: &Catalog,
    periods: &[Period],
    succession: &Succession<'_>,
    oldest_ms: u64,
) -> BTreeSet<TimelineId> {
    let old = catalog.timelines.iter().filter(|(_, timeline)| timeline.last_ms() < oldest_ms);
    let waiting = old.filter(|(id, timeline)| succession.fate(**id, timeline) == Fate::AwaitsProof);
    let times_ms = waiting.filter_map(|(_, timeline)| periods::last_up_to(periods, timeline.last_ms()));
    times_ms.flat_map(|time_ms| periods::timelines_at(catalog, time_ms)).map(|(id, _)| id).collect()
}

/// The timelines that would be set aside if the missing objects of all harmed timelines returned. They stay
/// too, because that state could not be restored without the other shards.
fn timelines_if_harmed_ones_return(
    catalog: &Catalog,
    oldest_ms: u64,
    states_max: usize,
) -> BTreeSet<TimelineId> {
    if catalog.harmed.is_empty() {
        return BTreeSet::new();
    }
    let mut whole = catalog.clone();
    catalog.harmed.iter().for_each(|harmed| _ = whole.revive(harmed, None));
    let (kept, _) = choose_states(&whole, oldest_ms, states_max);
    kept.into_iter().flat_map(|state| state.timelines).collect()
}

/// Stores in the catalog what the timelines in `removed` prove about the others, before they are removed.
///
/// A verdict is usually computed again each time, from the lineages of later timelines. The remaining
/// lineages may no longer name the streams that it needs, so a proven timeline would look like a break.
/// `contained` are those removed timelines that have a proof themselves.
fn store_verdicts(catalog: &mut Catalog, removed: &BTreeSet<TimelineId>, contained: &BTreeSet<TimelineId>) {
    // All verdicts come from this unchanged copy, so none depends on another one that was just stored.
    let own = of_present_source(catalog);
    let periods = periods::of(&own);
    let succession = Succession::new(&own, &periods);
    let removed_ms = removed.iter().filter_map(|id| own.timelines.get(id)).map(Timeline::last_ms).max();
    for (id, unchanged) in &own.timelines {
        let Some(timeline) = catalog.timelines.get_mut(id) else { continue };
        // The proof for a timeline comes from one that has begun later, and ends later.
        let may_lose_proof = removed.last().is_some_and(|removed_id| id < removed_id)
            && removed_ms.is_some_and(|removed_ms| unchanged.last_ms() < removed_ms);
        if may_lose_proof && matches!(succession.fate(*id, unchanged), Fate::Contained(_)) {
            timeline.is_settled = true;
        }
        if let Some(fork) = &mut timeline.fork {
            fork.is_superseded = succession.is_superseded(*id, unchanged);
        }
        // A timeline that is given up takes its data with it, so it settles no slot that has moved to it.
        succession.settle_departures(timeline, contained);
    }
}

/// Returns the states that stay, and those that are given up, each with the oldest first.
/// Of the states before `oldest_ms`, the largest losses of each kind stay.
fn choose_states(catalog: &Catalog, oldest_ms: u64, states_max: usize) -> (Vec<LastState>, Vec<LastState>) {
    let states = last_states(catalog);
    let mut given_up_ms = BTreeSet::new();
    for is_certain in [true, false] {
        let is_rival =
            |state: &&LastState| state.record.is_certain == is_certain && state.record.time_ms < oldest_ms;
        let rivals = Vec::from_iter(states.iter().filter(is_rival));
        // A small loss that is not counted yet would displace a large one that is.
        if states_max > 0 && rivals.iter().any(|state| !state.is_counted) {
            continue;
        }
        let stake = |state: &&LastState| Stake {
            is_last_copy: state.is_last_copy,
            lost_keys: state.record.affected_keys(),
        };
        let indexes = surplus(&Vec::from_iter(rivals.iter().map(stake)), states_max);
        given_up_ms.extend(indexes.into_iter().map(|index| rivals[index].record.time_ms));
    }
    states.into_iter().partition(|state| !given_up_ms.contains(&state.record.time_ms))
}

/// Returns the last state before each loss, the oldest first. Shards that break at the same time share one.
fn last_states(catalog: &Catalog) -> Vec<LastState> {
    let periods = periods::of(catalog);
    let mut states = BTreeMap::<u64, LastState>::new();
    for shortfall in shortfalls::of(catalog) {
        let Some(timeline) = catalog.timelines.get(&shortfall.timeline) else { continue };
        let is_open = losses::of_shortfall(catalog, &periods, &shortfall).is_some_and(|loss| loss.is_open);
        if shortfall.finding == Finding::NoBreak && !is_open {
            continue;
        }
        // Without the other shards, `--partial` restores the timeline.
        let time_ms = shortfall.whole_ms(catalog, &periods).unwrap_or(shortfall.time_ms);
        let state = states.entry(time_ms).or_insert_with(|| LastState {
            record: SetAside {
                time_ms,
                address: timeline.address.clone(),
                keys: periods::keys_at(catalog, time_ms),
                is_certain: false,
                slots: SlotRanges::default(),
                lost_keys: Some(0),
                is_discarded_branch: true,
            },
            holder: shortfall.timeline,
            is_last_copy: false,
            is_counted: true,
            timelines: periods::timelines_at(catalog, time_ms).into_iter().map(|(id, _)| id).collect(),
        });
        let record = &mut state.record;
        record.is_certain |= is_open || shortfall.finding == Finding::Lacks;
        record.slots.add(&shortfall.slots);
        record.lost_keys = Some(record.affected_keys().saturating_add(shortfall.lost_keys(catalog)));
        record.is_discarded_branch &= shortfall.is_discarded_branch;
        state.is_last_copy |=
            shortfall.finding != Finding::NoBreak && !losses::is_resolved(catalog, &shortfall);
        state.is_counted &= shortfall.counted_keys.is_some();
        state.timelines.insert(shortfall.timeline);
        // Only the first state after a loss tells a recovery which keys have changed since then.
        if !shortfall.is_discarded_branch && shortfall.counted_keys != Some(0) {
            state.timelines.extend(shortfall.later.iter().flatten());
            state.timelines.extend(shortfall.shrinkage.map(|shrinkage| shrinkage.next));
        }
    }
    states.into_values().collect()
}

/// The beginning of the kept time, or `None` if the backup is shorter than that. It counts `keep_ms` back
/// through the periods that can be restored, and through the gaps between them. See [`GAP_DIVISOR`].
fn oldest_ms(periods: &[Period], keep_ms: u64) -> Option<u64> {
    let mut left_ms = keep_ms;
    let mut next_ms = periods.last()?.1;
    for &(first, last) in periods.iter().rev() {
        let gap_ms = (next_ms - last).min(keep_ms.div_ceil(GAP_DIVISOR));
        if last < next_ms && left_ms <= gap_ms {
            return Some(next_ms);
        }
        left_ms -= gap_ms;
        if last - first >= left_ms {
            return Some(last - left_ms);
        }
        left_ms -= last - first;
        next_ms = first;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{CountedLoss, Departure, Harmed};
    use crate::periods::tests::{catalog, timeline};
    use crate::succession::tests::{descendant, stream_id};

    const DAY: u64 = 86_400_000;

    /// Single backups on these days, with these numbers of keys.
    /// Each one contains the one before it, unless it has no keys.
    fn catalog_of(backups: &[(u64, u64)]) -> Catalog {
        let timeline = |(stream, &(day, keys)): (u64, &(u64, u64))| {
            let ancestors = Vec::from_iter((keys > 0).then_some((stream - 1, 100)));
            let times_ms = Some((day * DAY, day * DAY + 200));
            Timeline { keys: Some((keys, keys)), times_ms, ..descendant(day * DAY, stream, &ancestors) }
        };
        catalog((1..).zip(backups).map(timeline))
    }

    /// Counts the shortfalls, the oldest first, with these results.
    fn count(catalog: &mut Catalog, results: &[u64]) {
        for (shortfall, &keys) in shortfalls::of(catalog).into_iter().zip(results) {
            let counted =
                CountedLoss { time_ms: shortfall.time_ms, slots: shortfall.slots, later: vec![], keys };
            catalog.timelines.get_mut(&shortfall.timeline).unwrap().counted_losses.push(counted);
        }
    }

    fn remove_from(catalog: &mut Catalog, time_ms: u64) -> Vec<TimelineId> {
        let plan = plan(catalog, Keep { time_ms, states_max: 2 }, |_| false);
        let ids = plan.obsolete.keys().copied().collect();
        catalog.set_aside = plan.set_aside;
        remove(catalog, plan.obsolete);
        ids
    }

    fn removed(backups: &[(u64, u64)], keep_ms: u64) -> Vec<TimelineId> {
        remove_from(&mut catalog_of(backups), keep_ms)
    }

    fn give_up(catalog: &mut Catalog, id: TimelineId) {
        remove(catalog, [(id, Permit::given_up("a test"))].into());
    }

    #[test]
    #[should_panic(expected = "the newest state stays")]
    fn the_newest_state_cannot_be_removed() {
        give_up(&mut catalog_of(&[(1, 100), (2, 100)]), 1);
    }

    #[test]
    #[should_panic(expected = "the last one before a loss")]
    fn the_last_state_before_a_loss_cannot_be_removed() {
        let mut catalog = catalog_of(&[(1, 100), (2, 0), (3, 0)]);
        remove_from(&mut catalog, 0);
        give_up(&mut catalog, 0);
    }

    #[test]
    #[should_panic(expected = "the timelines of other sources stay")]
    fn the_timelines_of_another_source_cannot_be_removed() {
        give_up(&mut Catalog { source: 1, ..catalog_of(&[(1, 100), (2, 100)]) }, 0);
    }

    #[test]
    fn a_long_gap_does_not_age_what_is_before_it() {
        let daily: Vec<(u64, u64)> = (1..=10).map(|day| (day, 100)).collect();
        assert_eq!(removed(&daily, 7 * DAY), [0, 1, 2]);
        assert_eq!(removed(&[&daily[..], &[(999, 100)]].concat(), 7 * DAY), [0, 1, 2, 3]);
        assert_eq!(removed(&daily, 0), Vec::from_iter(0..9));
    }

    #[test]
    fn the_last_state_before_a_loss_stays_even_if_as_many_keys_return() {
        let backups = [(1, 100), (2, 100), (3, 0), (4, 1), (5, 2), (6, 100)];
        assert_eq!(removed(&backups[..5], 0), [0, 3]);
        assert_eq!(removed(&backups, 0), [0, 3, 4]);
    }

    #[test]
    fn only_larger_states_displace_one_that_is_set_aside() {
        let sizes = [70, 0, 90, 0, 80, 0, 60, 0, 100];
        let mut catalog = catalog_of(&Vec::from_iter((1..).zip(sizes)));
        count(&mut catalog, &[70, 90, 80, 60]);
        let given_up = plan(&catalog, Keep { time_ms: 0, states_max: 2 }, |_| false).given_up;
        assert_eq!(Vec::from_iter(given_up.iter().map(|(_, state)| state.keys)), [70, 60]);
        remove_from(&mut catalog, 0);
        assert_eq!(Vec::from_iter(catalog.timelines.keys().copied()), [2, 3, 4, 5, 8]);
        assert_eq!(Vec::from_iter(catalog.set_aside.iter().map(|state| state.keys)), [90, 80]);
    }

    #[test]
    fn the_size_of_the_loss_ranks_a_state_and_none_is_given_up_before_it_is_known() {
        let kept = |results: &[u64]| {
            let crashed =
                |day| Timeline { keys: Some((3000 + day, 3000 + day)), ..descendant(day * DAY, day, &[]) };
            let mut catalog = catalog((1..=4).map(crashed));
            count(&mut catalog, results);
            remove_from(&mut catalog, 0);
            Vec::from_iter(catalog.set_aside.iter().map(|state| (state.time_ms / DAY, state.affected_keys())))
        };
        assert_eq!(kept(&[3000, 1, 2]), [(1, 3000), (3, 2)]);
        assert_eq!(kept(&[3000]), [(1, 3000), (2, 3002), (3, 3003)]);
    }

    #[test]
    fn a_resolved_loss_displaces_no_unresolved_one() {
        let mut catalog = catalog_of(&Vec::from_iter((1..).zip([90, 0, 80, 0, 60, 0, 100])));
        count(&mut catalog, &[90, 80, 60]);
        catalog.resolved.insert(losses::present(&catalog, "")[0].record.id.to_string());
        remove_from(&mut catalog, 0);
        assert_eq!(Vec::from_iter(catalog.set_aside.iter().map(|state| state.keys)), [80, 60]);
    }

    #[test]
    fn a_state_with_a_proof_displaces_no_last_copy() {
        let sizes = [(1, 10), (2, 0), (3, 10), (4, 0), (5, 9000), (6, 1)];
        let mut catalog = catalog_of(&sizes);
        count(&mut catalog, &[10, 10, 9000]);
        remove_from(&mut catalog, 0);
        assert_eq!(Vec::from_iter(catalog.set_aside.iter().map(|state| state.keys)), [10, 10]);
    }

    #[test]
    fn a_slot_that_has_left_needs_no_new_proof_when_its_heir_is_removed() {
        let slots = |text: &str| SlotRanges::parse(text.as_bytes()).unwrap();
        let open_slots_after = |permit| {
            let replication_id = stream_id(1).to_string();
            let departure = Departure { replication_id, gained: 0, offset: 50, slots: slots("0-9") };
            let giver = Timeline { departures: vec![departure], ..descendant(1000, 1, &[]) };
            let owned = timeline(&[(1000, "0-4")], 0).owned;
            let heir = Timeline { owned, ..descendant(1000, 2, &[(1, 50)]) };
            let mut catalog = catalog([giver, heir, descendant(9000, 3, &[(2, 100)])]);
            remove(&mut catalog, [(1, permit)].into());
            catalog.timelines[&0].departures[0].slots.clone()
        };
        assert_eq!(open_slots_after(Permit::saved()), slots("5-9"));
        assert_eq!(open_slots_after(Permit::given_up("a test")), slots("0-9"));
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
