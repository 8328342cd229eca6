//! Finds out whether later timelines contain the data of an earlier one.
//! `--keep` removes a timeline only with such a proof.
//!
//! A timeline leaves data behind at its end, when slots leave it, and when it abandons an import.
//! Each of these positions is a [`DataPoint`], and only a timeline that has its slots at a later time can
//! contain it. So two timelines never justify each other's removal.

use crate::catalog::{AbandonedImport, Catalog, Dated, Departure, HANDOVER_MS, Timeline, TimelineId};
use crate::periods::{self, Period};
use shoal_protocol::SlotRanges;
use shoal_replication::{DataPoint, Lineage, Proof, ReplicationId, Successor, Verdict, compare};
use shoal_source::tap::Contents;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Contained(Proof),
    /// A timeline that is removed by now has contained it.
    Settled,
    /// The proof can still arrive, because a later state is not stored yet, or a slot is on its way.
    AwaitsProof,
    Broken(Break),
}

/// The data of a timeline that no later one provably contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Break {
    pub timeline: TimelineId,
    /// The last time at which the timeline has these data.
    pub time_ms: u64,
    pub slots: SlotRanges,
    /// The later data certainly lack writes. Otherwise that is unknown.
    pub is_certain: bool,
}

/// Judges the timelines of one source.
pub(crate) struct Succession<'a> {
    catalog: &'a Catalog,
    periods: &'a [Period],
    heirs: BTreeMap<TimelineId, Heir<'a>>,
    /// The heirs whose lineages name each stream.
    heirs_by_stream: BTreeMap<ReplicationId, BTreeSet<TimelineId>>,
    /// The slots whose proof can still arrive, in the stream of their next owner.
    on_their_way: SlotRanges,
}

/// Data that a timeline leaves behind, and that need a successor.
struct Legacy<'a> {
    points: Vec<DataPoint>,
    /// Another position of the same data. A primary that is replaced while it restarts begins a stream that
    /// no successor knows.
    alternative: Option<DataPoint>,
    left: Left<'a>,
    /// No later time of the timeline has these data.
    last_ms: u64,
}

/// The time from which a timeline no longer has the data of a legacy. Their successor must reach beyond it.
#[derive(Clone, Copy)]
enum Left<'a> {
    After {
        time_ms: u64,
    },
    /// Each slot has its own time: that of its last departure from these holdings.
    BySlot(&'a [Dated]),
}

/// A timeline as the successor of others.
struct Heir<'a> {
    /// All slots that it has had, and those that it is importing.
    slots: SlotRanges,
    owned: &'a [Dated],
    lineage: Lineage,
    last_ms: u64,
}

/// Stores the facts about the snapshot of a timeline. `contents` is `None` if it cannot be parsed.
pub(crate) fn record_contents(catalog: &mut Catalog, id: TimelineId, contents: Option<Contents>) {
    let open_streams = Succession::new(catalog, &periods::of(catalog)).open_streams();
    let Some(timeline) = catalog.timelines.get_mut(&id) else { return };
    timeline.changed = Some(timeline.origin);
    timeline.last_gain = Some((timeline.replication_id.clone(), timeline.origin));
    timeline.has_unread_snapshot = contents.as_ref().is_none_or(|contents| contents.is_partial);
    if let Some(Contents { keys, mut lineage, .. }) = contents {
        lineage.retain_streams(|stream| open_streams.contains(&stream));
        timeline.keys = Some((keys, keys));
        timeline.lineage = Some(lineage);
    }
}

/// The slots that have left a timeline a moment before the newest time, or that are migrating then. A
/// migration does not count if it was already open at the end of an older timeline.
fn slots_on_their_way(catalog: &Catalog, newest_ms: u64) -> SlotRanges {
    let since_ms = newest_ms.saturating_sub(HANDOVER_MS);
    let mut moving = SlotRanges::default();
    let mut stuck = SlotRanges::default();
    let mut left = SlotRanges::default();
    for timeline in catalog.timelines.values() {
        if timeline.last_ms() < since_ms {
            stuck.add(&timeline.known_holding().migrating);
            continue;
        }
        moving.add(&timeline.known_holding().migrating);
        let changes = timeline.owned.windows(2).rev();
        for pair in changes.take_while(|pair| pair[1].time_ms >= since_ms) {
            left.add(&pair[0].slots.minus(&pair[1].slots));
        }
    }
    left.add(&moving.minus(&stuck));
    left
}

impl<'a> Succession<'a> {
    /// `periods` are those of the catalog.
    pub fn new(catalog: &'a Catalog, periods: &'a [Period]) -> Self {
        let heirs: BTreeMap<TimelineId, Heir<'a>> = catalog
            .timelines
            .iter()
            .filter_map(|(id, timeline)| Some((*id, Heir::of(catalog, timeline)?)))
            .collect();
        let mut heirs_by_stream = BTreeMap::<_, BTreeSet<_>>::new();
        for (id, heir) in &heirs {
            for stream in heir.lineage.streams() {
                heirs_by_stream.entry(stream).or_default().insert(*id);
            }
        }
        let newest_ms = periods.last().map_or(0, |(_, last_ms)| *last_ms);
        Self {
            catalog,
            periods,
            heirs,
            heirs_by_stream,
            on_their_way: slots_on_their_way(catalog, newest_ms),
        }
    }

    pub fn fate(&self, id: TimelineId, timeline: &Timeline) -> Fate {
        if timeline.is_settled {
            return Fate::Settled;
        }
        for legacy in Legacy::before_end(timeline) {
            match self.judge(id, timeline, &legacy) {
                Fate::Contained(_) => {}
                fate => return fate,
            }
        }
        self.judge(id, timeline, &Legacy::at_end(timeline))
    }

    /// The breaks of all timelines. A timeline can have one for each of its legacies.
    pub fn breaks(&self) -> Vec<Break> {
        let mut breaks = Vec::new();
        for (&id, timeline) in self.catalog.timelines.iter().filter(|(_, timeline)| !timeline.is_settled) {
            for legacy in Legacy::all(timeline) {
                if let Fate::Broken(found) = self.judge(id, timeline, &legacy) {
                    breaks.push(found);
                }
            }
        }
        breaks
    }

    /// Whether a later timeline has writes that this one has missed at its [`Timeline::fork`].
    pub fn is_superseded(&self, id: TimelineId, timeline: &Timeline) -> bool {
        let Some(fork) = &timeline.fork else { return false };
        let Some(slots) = timeline.last_slots().filter(|slots| !slots.is_empty()) else { return false };
        let left = Left::After { time_ms: timeline.last_ms() };
        let is_contained = |point: DataPoint| {
            let heirs = point.id.and_then(|stream| self.heirs_by_stream.get(&stream));
            self.compare(&[point], left, heirs.into_iter().flatten().filter(|other| **other != id)).is_proof()
        };
        fork.is_superseded || fork.points(slots).any(is_contained)
    }

    /// Removes the slots that one of `heirs` provably contains from the departures and the abandoned imports.
    pub fn settle_departures(&self, timeline: &mut Timeline, heirs: &BTreeSet<TimelineId>) {
        let stays_open = |departure: &mut Departure, left| {
            let mut open = SlotRanges::default();
            let mut points = [departure.point()];
            // The first verdict names the slots that the heirs lack, and the second one the unknown slots.
            while let Verdict::Lacks(slots) | Verdict::Unknown(slots) =
                self.compare(&points, left, heirs.iter())
            {
                points[0].slots = points[0].slots.minus(&slots);
                open.add(&slots);
            }
            departure.slots = open;
            !departure.slots.is_empty()
        };
        timeline.departures.retain_mut(|departure| stays_open(departure, Left::BySlot(&timeline.owned)));
        timeline.abandoned_imports.retain_mut(|AbandonedImport { time_ms, departure }| {
            stays_open(departure, Left::After { time_ms: *time_ms })
        });
    }

    fn compare<'b>(
        &self,
        points: &[DataPoint],
        left: Left<'_>,
        ids: impl Iterator<Item = &'b TimelineId>,
    ) -> Verdict {
        let heirs = ids.filter_map(|id| self.heirs.get(id));
        let later = Vec::from_iter(heirs.filter_map(|heir| Some((heir.slots_after(left)?, &heir.lineage))));
        compare(points, &Vec::from_iter(later.iter().map(|(slots, lineage)| Successor { slots, lineage })))
    }

    /// The streams of the timelines that still need a successor, and those that they have left.
    /// A new timeline keeps only these of its lineage.
    fn open_streams(&self) -> BTreeSet<ReplicationId> {
        let mut streams = BTreeSet::new();
        for (&id, timeline) in &self.catalog.timelines {
            if matches!(self.fate(id, timeline), Fate::AwaitsProof | Fate::Broken(_)) {
                let points = Legacy::all(timeline)
                    .flat_map(|legacy| legacy.points.into_iter().chain(legacy.alternative));
                streams.extend(points.filter_map(|point| point.id));
                let missed = timeline.fork.iter().flat_map(|fork| &fork.missed);
                streams.extend(missed.filter_map(|(id, _)| ReplicationId::parse(id.as_bytes())));
            }
        }
        streams
    }

    /// Compares a legacy of a timeline with the other timelines.
    fn judge(&self, id: TimelineId, timeline: &Timeline, legacy: &Legacy<'_>) -> Fate {
        if let Some(point) = &legacy.alternative {
            let same = Legacy { points: vec![point.clone()], alternative: None, ..*legacy };
            if let fate @ Fate::Contained(_) = self.judge(id, timeline, &same) {
                return fate;
            }
        }
        let points = &legacy.points;
        let last_ms_with = |slots: &SlotRanges| legacy.last_ms.min(timeline.last_ms_with(slots));
        let verdict = |heirs: &BTreeSet<TimelineId>| {
            let others = heirs.iter().filter(|other| **other != id);
            self.compare(points, legacy.left, others)
        };
        let related = points.iter().filter_map(|point| self.heirs_by_stream.get(&point.id?));
        let mut heirs: BTreeSet<TimelineId> = related.flatten().copied().collect();
        let open = match verdict(&heirs) {
            Verdict::Contains(proof) => return Fate::Contained(proof),
            Verdict::Lacks(slots) | Verdict::Unknown(slots) => slots,
        };
        if open.minus(&self.on_their_way).is_empty() {
            return Fate::AwaitsProof;
        }
        // The state that follows tells "lacks" from "unknown".
        let Some(next_ms) = self.next_state_ms(id, last_ms_with(&open), &open) else {
            return Fate::AwaitsProof;
        };
        let next = periods::timelines_at(self.catalog, next_ms);
        let is_unread = next.iter().any(|(other, _)| !self.heirs.contains_key(other));
        heirs.extend(next.into_iter().map(|(other, _)| other));
        let (slots, is_certain) = match verdict(&heirs) {
            Verdict::Contains(proof) => return Fate::Contained(proof),
            Verdict::Lacks(slots) => {
                let later = heirs.iter().filter_map(|other| self.catalog.timelines.get(other));
                let lost =
                    later.fold(slots.clone(), |lost, later| lost.minus(&later.known_holding().migrating));
                // The verdict names only the slots that lack writes, but others can be unproven too.
                let rest =
                    |point: &DataPoint| DataPoint { slots: point.slots.minus(&slots), ..point.clone() };
                let rest = Vec::from_iter(points.iter().map(rest));
                let mut affected = slots;
                if let Verdict::Unknown(unknown) =
                    self.compare(&rest, legacy.left, heirs.iter().filter(|other| **other != id))
                {
                    affected.add(&unknown.minus(&self.on_their_way));
                }
                (affected, !is_unread && !lost.is_empty())
            }
            Verdict::Unknown(slots) => (slots, false),
        };
        Fate::Broken(Break { timeline: id, time_ms: last_ms_with(&slots), slots, is_certain })
    }

    /// A later time that can be restored, and that shows what has become of these slots.
    /// A handover needs a moment for that.
    fn next_state_ms(&self, id: TimelineId, time_ms: u64, slots: &SlotRanges) -> Option<u64> {
        let first_after = |time_ms: u64| {
            self.periods.iter().find(|period| period.1 > time_ms).map(|period| period.0.max(time_ms + 1))
        };
        let has_new_snapshot = |next_ms: &u64| {
            periods::timelines_at(self.catalog, *next_ms).iter().any(|(other, timeline)| {
                *other > id && timeline.owned.first().is_some_and(|first| first.slots.intersects(slots))
            })
        };
        first_after(time_ms)
            .filter(has_new_snapshot)
            .or_else(|| first_after(time_ms.saturating_add(HANDOVER_MS)))
    }
}

impl<'a> Legacy<'a> {
    fn all(timeline: &'a Timeline) -> impl Iterator<Item = Self> {
        Self::before_end(timeline).chain([Self::at_end(timeline)])
    }

    /// The slots that have left, and each abandoned import.
    fn before_end(timeline: &'a Timeline) -> impl Iterator<Item = Self> {
        let points = timeline.departures.iter().map(Departure::point).collect();
        let imports = timeline.abandoned_imports.iter().map(|import| Self {
            points: vec![import.departure.point()],
            alternative: None,
            left: Left::After { time_ms: import.time_ms },
            last_ms: import.time_ms,
        });
        let left = Left::BySlot(&timeline.owned);
        [Self { points, alternative: None, left, last_ms: u64::MAX }].into_iter().chain(imports)
    }

    fn at_end(timeline: &Timeline) -> Self {
        Self {
            points: Vec::from_iter(timeline.end_point()),
            alternative: timeline.unchanged_point(),
            left: Left::After { time_ms: timeline.last_ms() },
            last_ms: u64::MAX,
        }
    }
}

impl<'a> Heir<'a> {
    /// `None` if the timeline can justify no removal.
    fn of(catalog: &Catalog, timeline: &'a Timeline) -> Option<Self> {
        if timeline.has_unread_snapshot {
            return None;
        }
        let (_, last_ms) = timeline.usable_ms()?;
        let mut lineage = timeline.lineage.clone().unwrap_or_default();
        // Earlier releases have stored no lineage, but they have marked a snapshot that repeats the timeline
        // before it.
        if timeline.lineage.is_none()
            && timeline.is_renewal
            && let Some(earlier) = timeline.replaces.and_then(|id| catalog.timelines.get(&id))
            && let Some(id) = earlier.stream_id()
        {
            lineage.end_stream(id, earlier.end);
        }
        if let Some(id) = timeline.stream_id() {
            lineage.end_stream(id, timeline.end);
        }
        // After a reshard, a subtraction costs far less than a union.
        let holding = timeline.known_holding();
        let mut others = SlotRanges::all().minus(&holding.importing);
        for dated in &timeline.owned {
            others = others.minus(&dated.slots);
        }
        // Nothing shows that the receiving node of an open migration still has the keys that have moved.
        let slots = SlotRanges::all().minus(&others).minus(&holding.migrating);
        Some(Self { slots, owned: &timeline.owned, lineage, last_ms })
    }

    /// The slots for which it can be the successor. `None` if it ends too early for all.
    fn slots_after(&self, left: Left<'_>) -> Option<Cow<'_, SlotRanges>> {
        match left {
            Left::After { time_ms } => (self.last_ms > time_ms).then_some(Cow::Borrowed(&self.slots)),
            Left::BySlot(giver) => Some(Cow::Owned(self.slots_taken_over(giver))),
        }
    }

    /// Leaves out the slots that it does not have after their departure from `giver`. Another timeline of the
    /// giver's shard has the same stream, but it can lack the last writes, and it loses the slots too.
    fn slots_taken_over(&self, giver: &[Dated]) -> SlotRanges {
        let mut slots = self.slots.clone();
        // Both lists are read backwards in time.
        let mut holdings = self.owned.iter().rev();
        let mut until_ms = self.last_ms;
        let mut not_held_later = SlotRanges::all();
        for pair in giver.windows(2).rev() {
            while until_ms > pair[1].time_ms
                && let Some(dated) = holdings.next()
            {
                not_held_later = not_held_later.minus(&dated.slots);
                until_ms = until_ms.min(dated.time_ms);
            }
            let departed = pair[0].slots.minus(&pair[1].slots);
            slots = slots.minus(&departed.intersection(&not_held_later));
        }
        slots
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::catalog::{Chunk, Point};
    use crate::importers::tests::{importer, migrating};
    use crate::periods::tests::{catalog, timeline};
    use shoal_replication::LineageRecord;
    use shoal_source::slots::Holding;

    pub fn stream_id(number: u64) -> ReplicationId {
        ReplicationId::parse(format!("{number:a>40}").as_bytes()).unwrap()
    }

    /// A timeline of all slots for one second, whose stream ends at the offset 100.
    /// It has these streams up to these offsets.
    pub fn descendant(first_ms: u64, stream: u64, ancestors: &[(u64, u64)]) -> Timeline {
        let mut lineage = Lineage::of_empty_server();
        ancestors.iter().for_each(|&(stream, last)| lineage.end_stream(stream_id(stream), last));
        Timeline {
            replication_id: stream_id(stream).to_string(),
            end: 100,
            lineage: Some(lineage),
            ..timeline(&[(first_ms, "0-16383")], first_ms + 1000)
        }
    }

    fn breaks(catalog: &Catalog) -> Vec<(TimelineId, u64, bool)> {
        let breaks = Succession::new(catalog, &periods::of(catalog)).breaks();
        breaks.iter().map(|found| (found.timeline, found.time_ms, found.is_certain)).collect()
    }

    #[test]
    fn a_later_snapshot_contains_a_timeline_or_breaks_with_it() {
        let after = |later| breaks(&catalog([descendant(1000, 1, &[]), later]));
        assert_eq!(after(descendant(3000, 2, &[(1, 100)])), []);
        assert_eq!(after(descendant(3000, 2, &[(1, 99)])), [(0, 1900, true)]);
        assert_eq!(after(descendant(3000, 2, &[])), [(0, 1900, true)]);
        assert_eq!(after(Timeline { lineage: None, ..descendant(3000, 2, &[]) }), [(0, 1900, false)]);
        let unread = Timeline { has_unread_snapshot: true, ..descendant(3000, 1, &[]) };
        assert_eq!(after(unread), [(0, 1900, false)]);
    }

    #[test]
    fn a_stream_without_changes_needs_only_a_successor_of_its_parent() {
        let after = |changed, parent_last| {
            let last_gain = Some((stream_id(1).to_string(), 50));
            let branch = Timeline { last_gain, changed: Some(changed), ..descendant(1000, 2, &[(1, 50)]) };
            breaks(&catalog([branch, descendant(3000, 3, &[(1, parent_last)])])).len()
        };
        assert_eq!([after(50, 50), after(51, 60), after(50, 49)], [0, 1, 1]);
    }

    #[test]
    fn a_continued_timeline_has_the_old_stream_up_to_the_failover() {
        let fate = |offset| {
            let restarted = Timeline { end: 137, ..descendant(1000, 1, &[]) };
            let mut catalog = catalog([restarted, descendant(1000, 1, &[])]);
            let points = vec![Point { time_ms: 60_000, offset, ..Point::default() }];
            let replication_id = stream_id(2).to_string();
            catalog.apply(0, &Chunk { timeline: 1, replication_id, start: 137, points, ..Chunk::default() });
            Succession::new(&catalog, &periods::of(&catalog)).fate(0, &catalog.timelines[&0])
        };
        assert!(matches!(fate(200), Fate::Contained(_)));
        assert!(matches!(fate(136), Fate::Broken(_)));
    }

    #[test]
    fn a_migrating_slot_has_no_successor_yet() {
        let fate = |later: &[Timeline]| {
            let catalog = catalog([descendant(1000, 1, &[])].into_iter().chain(later.to_vec()));
            Succession::new(&catalog, &periods::of(&catalog)).fate(0, &catalog.timelines[&0])
        };
        let owner = |first_ms, stream| migrating(descendant(first_ms, stream, &[(1, 100)]));
        assert_eq!(fate(&[owner(3000, 2), importer(3000, 4000)]), Fate::AwaitsProof);
        let stuck = fate(&[owner(3000, 2), owner(60_000, 3)]);
        assert!(matches!(stuck, Fate::Broken(Break { is_certain: false, .. })), "{stuck:?}");
    }

    #[test]
    fn a_node_without_marks_proves_all_but_the_migrations_that_it_has_named() {
        let node = |first_ms, migrating: Option<&str>| Timeline {
            holding: Holding::parse(["0-16383", "", "0-16383"]).unwrap(),
            named_holding: migrating.and_then(|slots| Holding::parse(["0-16383", "", slots])),
            ..descendant(first_ms, 1, &[])
        };
        let is_contained = |migrating| {
            let catalog = catalog([node(1000, Some("")), node(3000, migrating)]);
            let periods = periods::of(&catalog);
            matches!(Succession::new(&catalog, &periods).fate(0, &catalog.timelines[&0]), Fate::Contained(_))
        };
        assert_eq!([Some(""), Some("5"), None].map(is_contained), [true, false, false]);
    }

    #[test]
    fn a_timeline_without_a_step_between_its_margins_contains_nothing() {
        let short = Timeline { margin_ms: 104, times_ms: Some((3000, 3300)), ..descendant(3000, 1, &[]) };
        let catalog = catalog([descendant(1000, 1, &[]), short, descendant(9000, 2, &[])]);
        assert!(breaks(&catalog).contains(&(0, 1900, true)));
    }

    #[test]
    fn the_last_time_of_an_abandoned_import_stays() {
        let shard = |first_ms, stream, slots| Timeline {
            owned: timeline(&[(first_ms, slots)], 0).owned,
            times_ms: Some((first_ms, first_ms)),
            ..descendant(first_ms, stream, &[])
        };
        let mut catalog = catalog([shard(1000, 1, "0-9"), shard(1000, 2, "10-16383")]);
        let point = |time_ms| Point { time_ms, offset: 200, ..Point::default() };
        let holding = |time_ms, importing| Point {
            holding: Holding::parse(["10-16383", importing, ""]),
            ..point(time_ms)
        };
        for (id, points) in
            [(0, vec![point(60_000)]), (1, vec![holding(2000, "5"), holding(3000, ""), point(60_000)])]
        {
            let replication_id = stream_id(id + 1).to_string();
            catalog.apply(0, &Chunk { timeline: id, replication_id, points, ..Chunk::default() });
        }
        assert_eq!(breaks(&catalog), [(1, 2900, true)]);
    }

    #[test]
    fn a_snapshot_of_a_partial_copy_contains_nothing() {
        let mut catalog = catalog([descendant(1000, 1, &[]), descendant(3000, 1, &[])]);
        for (is_partial, expected) in [(false, vec![]), (true, vec![(0, 1900, false)])] {
            record_contents(&mut catalog, 1, Some(Contents { keys: 9, is_partial, ..Contents::default() }));
            assert_eq!(breaks(&catalog), expected);
        }
    }

    #[test]
    fn a_timeline_of_the_same_shard_does_not_contain_a_lost_slot() {
        let shard = |holdings: &[(u64, &str)], last_ms| Timeline {
            owned: timeline(holdings, 0).owned,
            times_ms: Some((1000, last_ms)),
            ..descendant(1000, 1, &[])
        };
        let holdings = [(1000, "0-9"), (3000, "1-9")];
        let replication_id = stream_id(1).to_string();
        let departure = Departure { replication_id, gained: 0, offset: 100, slots: SlotRanges::one(0) };
        let giver = Timeline { departures: vec![departure], ..shard(&holdings, 60_000) };
        let taker = Timeline {
            replication_id: stream_id(2).to_string(),
            ..shard(&[(1000, "10-16383"), (3000, "0,10-16383")], 60_000)
        };
        // The first one ends before the loss, and the second one sees it too.
        for sibling in [shard(&holdings[..1], 2000), shard(&holdings, 4000)] {
            let catalog = catalog([giver.clone(), taker.clone(), sibling]);
            assert_eq!(breaks(&catalog), [(0, 2900, true)]);
        }
    }

    #[test]
    fn a_slot_that_leaves_needs_its_handover() {
        let moved = SlotRanges::one(0);
        let handover = Lineage::of_empty_server().with_stream(stream_id(1), 100).of_slots(&moved);
        for (record, expected) in [
            (LineageRecord::Inherited(handover), vec![]),
            (LineageRecord::Assigned { offset: 100, slots: moved }, vec![(0, 2000, true)]),
        ] {
            let shard = |stream, slots| Timeline {
                owned: timeline(&[(1000, slots)], 0).owned,
                origin: 100,
                ..descendant(1000, stream, &[])
            };
            let mut catalog = catalog([shard(1, "0-9"), shard(2, "10-16383")]);
            for (id, slots, records) in [(0, "1-9", vec![]), (1, "0,10-16383", vec![record.to_string()])] {
                let point = |time_ms| Point { time_ms, offset: 200, ..Point::default() };
                let change =
                    Point { holding: Holding::parse([slots, "", ""]), lineage: records, ..point(2100) };
                let replication_id = stream_id(id + 1).to_string();
                let points = vec![change, point(60_000)];
                catalog.apply(0, &Chunk { timeline: id, replication_id, points, ..Chunk::default() });
            }
            assert_eq!(breaks(&catalog), expected, "{record}");
        }
    }
}
