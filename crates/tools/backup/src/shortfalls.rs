//! Collects the positions at which later data may lack something of a timeline.
//!
//! The catalog stores only facts, and this module judges them again each time. So a verdict changes when a
//! later primary turns out to have the data. `losses` chooses the shortfalls that the user is told about, and
//! `retention` those that keep their state.

use crate::catalog::{Catalog, HANDOVER_MS, Timeline, TimelineId};
use crate::periods::{self, Period};
use crate::source;
use crate::succession::{Break, Succession};
use shoal_formats::mark::STEP_MS;
use shoal_protocol::SlotRanges;
use shoal_replication::has_lost_most_keys;
use std::collections::BTreeSet;

/// A timeline has counted its keys at least once within this time.
const COUNT_INTERVAL_MS: u64 = 1000;

/// Data of a timeline that the later data may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shortfall {
    pub timeline: TimelineId,
    /// The last time at which the timeline has these data.
    pub time_ms: u64,
    pub slots: SlotRanges,
    pub finding: Finding,
    /// The next snapshot of the same slots lacks most keys.
    pub shrinkage: Option<Shrinkage>,
    /// The timeline has outdated data, and a primary with the newer ones has soon replaced it.
    /// See [`crate::forks`].
    pub is_discarded_branch: bool,
    /// The timelines whose snapshots are the first state of these slots after `time_ms`. A slot that none of
    /// them has is unserved, or a running shard has got it. `None` if `--keep` has removed that state.
    pub later: Option<Vec<TimelineId>>,
    /// The result of [`crate::lost_keys`], once it is known.
    pub counted_keys: Option<u64>,
}

/// What the lineages say about a shortfall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The later data lack writes.
    Lacks,
    /// Nothing shows whether they have all writes.
    Unknown,
    /// Only the numbers of keys speak of a loss. Commands of clients have probably removed the keys.
    NoBreak,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shrinkage {
    /// The timeline of the smaller snapshot.
    pub next: TimelineId,
    /// The numbers of keys before and after.
    pub keys: (u64, u64),
    /// The shard has not had half of these keys since then.
    pub is_open: bool,
}

/// The timelines whose history has given way to the one that they had left.
#[derive(Default)]
struct Replaced {
    superseded: BTreeSet<TimelineId>,
    /// Those of them that have lived only briefly.
    discarded: BTreeSet<TimelineId>,
}

/// Returns the shortfalls of all sources.
pub(crate) fn of(catalog: &Catalog) -> Vec<Shortfall> {
    let mut breaks = Vec::new();
    let mut replaced = Replaced::default();
    for source in BTreeSet::from_iter(catalog.timelines.values().map(|timeline| timeline.source)) {
        let own = source::only(catalog, |id| id == source);
        let periods = periods::of(&own);
        let succession = Succession::new(&own, &periods);
        breaks.extend(succession.breaks());
        for (&id, timeline) in own.timelines.iter().filter(|(id, one)| succession.is_superseded(**id, one)) {
            replaced.superseded.insert(id);
            let is_young = timeline.fork.as_ref().is_some_and(|fork| fork.is_young_at(timeline.last_ms()));
            replaced.discarded.extend(is_young.then_some(id));
        }
    }
    let mut shortfalls = Vec::new();
    for Break { timeline, time_ms, slots, is_certain } in breaks {
        let finding = if is_certain { Finding::Lacks } else { Finding::Unknown };
        shortfalls.push(Shortfall::new(catalog, &replaced, timeline, time_ms, slots, finding));
    }
    for &id in catalog.timelines.keys().filter(|id| !replaced.superseded.contains(id)) {
        add_shrinkage(catalog, &replaced, id, &mut shortfalls);
    }
    // Unless the lineage shows a loss, the missing keys may only have expired.
    for shortfall in shortfalls.iter_mut().filter(|shortfall| shortfall.finding != Finding::Lacks) {
        if let Some(counted) = shortfall.counted_keys {
            shortfall.shrinkage.take_if(|Shrinkage { keys: (before, _), .. }| {
                !has_lost_most_keys(*before, before.saturating_sub(counted))
            });
        }
    }
    shortfalls.retain(|shortfall| shortfall.finding != Finding::NoBreak || shortfall.shrinkage.is_some());
    shortfalls
}

impl Shortfall {
    /// The number of affected keys. Until they are counted, all keys of the timeline count.
    pub fn lost_keys(&self, catalog: &Catalog) -> u64 {
        let all = || catalog.timelines.get(&self.timeline)?.keys_at(self.time_ms);
        self.counted_keys.or_else(all).unwrap_or(0)
    }

    /// The last time with these data that has all shards. Without one, a partial restore must take `time_ms`.
    pub fn whole_ms(&self, catalog: &Catalog, periods: &[Period]) -> Option<u64> {
        let timeline = catalog.timelines.get(&self.timeline)?;
        periods::last_up_to(periods, self.time_ms).filter(|time_ms| timeline.is_usable_at(*time_ms))
    }

    /// The time at which a restore gets these data.
    pub fn restorable_ms(&self, catalog: &Catalog, periods: &[Period]) -> u64 {
        self.whole_ms(catalog, periods).unwrap_or(self.time_ms / STEP_MS * STEP_MS)
    }

    fn new(
        catalog: &Catalog,
        replaced: &Replaced,
        timeline: TimelineId,
        time_ms: u64,
        slots: SlotRanges,
        finding: Finding,
    ) -> Self {
        let counts = catalog.timelines.get(&timeline).into_iter().flat_map(|found| &found.counted_losses);
        let mut valid = counts.filter(|count| !count.later.iter().any(|id| replaced.discarded.contains(id)));
        Self {
            counted_keys: valid.find(|count| count.is_for(time_ms, &slots)).map(|count| count.keys),
            later: first_state_after(catalog, replaced, timeline, time_ms, &slots),
            is_discarded_branch: replaced.discarded.contains(&timeline),
            shrinkage: None,
            timeline,
            time_ms,
            slots,
            finding,
        }
    }
}

/// See [`Shortfall::later`].
fn first_state_after(
    catalog: &Catalog,
    replaced: &Replaced,
    id: TimelineId,
    time_ms: u64,
    slots: &SlotRanges,
) -> Option<Vec<TimelineId>> {
    let source = catalog.timelines.get(&id)?.source;
    let mut open = slots.clone();
    let mut later = Vec::new();
    for (&other_id, other) in catalog.timelines.range(id.saturating_add(1)..) {
        let is_later = other.usable_ms().is_some_and(|(first_ms, _)| first_ms > time_ms);
        let Some(first) = other.owned.first().filter(|first| first.slots.intersects(&open)) else { continue };
        if !is_later || other.source != source || replaced.discarded.contains(&other_id) {
            continue;
        }
        if other.replaces.is_some_and(|earlier| earlier > id && !catalog.timelines.contains_key(&earlier)) {
            return None;
        }
        // The timeline before a renewed snapshot has had the slots already.
        later.extend((!other.is_renewal).then_some(other_id));
        open = open.minus(&first.slots);
    }
    Some(later)
}

/// Compares the snapshot of the timeline `id` with the end of the last one that had the same slots.
fn add_shrinkage(catalog: &Catalog, replaced: &Replaced, id: TimelineId, shortfalls: &mut Vec<Shortfall>) {
    let Some(timeline) = catalog.timelines.get(&id).filter(|timeline| !timeline.is_renewal) else { return };
    let Some(slots) = timeline.owned.first().map(|first| &first.slots) else { return };
    let shares_slots = |(other_id, other): &(&TimelineId, &Timeline)| {
        other.usable_ms().is_some()
            && other.last_slots().is_some_and(|own| own.intersects(slots))
            && !replaced.discarded.contains(other_id)
    };
    let Some((&earlier_id, earlier)) = catalog.timelines.range(..id).rfind(shares_slots) else { return };
    let Some(keys) = comparable_keys(earlier, timeline) else { return };
    if !has_lost_most_keys(keys.0, keys.1) {
        return;
    }
    let mut counts = catalog.timelines.range(id..).filter(shares_slots).filter_map(|(_, later)| later.keys);
    let is_open = counts.all(|(_, after)| has_lost_most_keys(keys.0, after));
    let shrinkage = Some(Shrinkage { next: id, keys, is_open });
    let time_ms = earlier.last_ms();
    match shortfalls.iter_mut().rfind(|found| (found.timeline, found.time_ms) == (earlier_id, time_ms)) {
        Some(found) => found.shrinkage = shrinkage,
        None => {
            let found =
                Shortfall::new(catalog, replaced, earlier_id, time_ms, slots.clone(), Finding::NoBreak);
            shortfalls.push(Shortfall { shrinkage, ..found });
        }
    }
}

/// The numbers of keys at the end of `earlier` and at the snapshot of `later`, if they are of the same slots.
fn comparable_keys(earlier: &Timeline, later: &Timeline) -> Option<(u64, u64)> {
    let (first_ms, _) = later.usable_ms()?;
    // The last count can be older than a move of slots, and a migration takes keys before their slot.
    let last_move_ms = earlier.owned.iter().skip(1).map(|dated| dated.time_ms).next_back();
    let is_young = later.last_ms().saturating_sub(first_ms) < HANDOVER_MS;
    let has_moves = last_move_ms
        .is_some_and(|time_ms| earlier.last_ms().saturating_sub(time_ms) < COUNT_INTERVAL_MS)
        || is_young && !later.known_holding().migrating.is_empty();
    if earlier.last_slots() != Some(&later.owned.first()?.slots) || has_moves {
        return None;
    }
    Some((earlier.keys?.1, later.keys?.0))
}
