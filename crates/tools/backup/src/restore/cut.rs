//! Chooses the offset at which each timeline ends, and the timeline from which each slot is restored.
//!
//! The timelines first end at the wanted time. Their clocks can differ, so a timeline then advances until it
//! has the causes of all that the others have.

use crate::catalog::Point;
use shoal_protocol::SlotRanges;
use shoal_source::slots::Holding;
use shoal_source::{Outcome, fail};
use shoal_spanning::SpanId;
use shoal_stream::CutEvent;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum time between the arrival of a key and its deletion at the source.
const MOVE_MS: u64 = 2000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    /// The offset after its transaction.
    pub offset: u64,
    pub time_ms: u64,
    pub event: CutEvent,
}

/// The facts of one timeline.
pub(super) struct History<'a> {
    pub points: &'a [Point],
    pub events: Vec<Event>,
    /// The slots that it claims against another timeline, without keys and without a handover.
    pub hollow: SlotRanges,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cut {
    /// The end of each timeline.
    pub offsets: Vec<u64>,
    /// The slots that each timeline gives. No other timeline has its own ones.
    pub holdings: Vec<Holding>,
    /// The spans whose prepared parts must be applied.
    pub committed: BTreeSet<SpanId>,
}

/// The index of a timeline, and an offset in it.
type TimelineOffset = (usize, u64);

/// The part of a timeline that a cut includes.
#[derive(Clone, Copy, Debug)]
struct End {
    offset: u64,
    /// The number of points whose slots count. The offset does not tell it, because an idle stream can
    /// reach a point without any change, long after the wanted time.
    points: usize,
}

/// The claim of a timeline to a slot. The greatest one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    /// The slot is not among the timeline's [`History::hollow`] ones.
    is_founded: bool,
    since_ms: Option<u64>,
    /// The timeline is not moving the slot's keys to another one.
    keeps_slot: bool,
}

/// # Errors
/// No timeline has one of the slots, other than those that are `unserved`.
pub(super) fn choose(timelines: &[History<'_>], time_ms: u64, unserved: &SlotRanges) -> Outcome<Cut> {
    let mut ends: Vec<End> = timelines.iter().map(|timeline| timeline.end_at_time(time_ms)).collect();
    let needs = needs(timelines);
    loop {
        let mut has_advanced = false;
        for &((timeline, offset), (other, needed)) in &needs {
            if ends[timeline].offset >= offset && ends[other].offset < needed {
                ends[other] = timelines[other].end_at_offset(needed);
                has_advanced = true;
            }
        }
        if !has_advanced {
            let Some((timeline, end)) = next_handover(timelines, &ends) else { break };
            assert!(end.points > ends[timeline].points, "each round advances a timeline, so the loop ends");
            ends[timeline] = end;
        }
    }
    let own = owners(timelines, &ends);
    let owned = union(&own);
    assert_eq!(
        own.iter().map(SlotRanges::len).sum::<usize>(),
        owned.len(),
        "no slot comes from two timelines"
    );
    let missing = SlotRanges::all().minus(&owned).minus(unserved);
    if !missing.is_empty() {
        fail!(Refused: "The backup lacks the slots {} at this time. Choose another time.", missing.with_commas());
    }
    let holding =
        |(index, own): (usize, SlotRanges)| Holding { own, ..timelines[index].holding_at(ends[index]) };
    let offsets: Vec<u64> = ends.iter().map(|end| end.offset).collect();
    let included = timelines
        .iter()
        .zip(&offsets)
        .flat_map(|(timeline, end)| timeline.events.iter().filter(|event| event.offset <= *end));
    let committed =
        included.filter_map(|event| if let CutEvent::Decided(id) = event.event { Some(id) } else { None });
    Ok(Cut {
        holdings: own.into_iter().enumerate().map(holding).collect(),
        committed: committed.collect(),
        offsets,
    })
}

/// Pairs of offsets. A cut that includes the first offset of a pair must also include the second.
fn needs(timelines: &[History<'_>]) -> Vec<(TimelineOffset, TimelineOffset)> {
    let events = || {
        timelines
            .iter()
            .enumerate()
            .flat_map(|(timeline, history)| history.events.iter().map(move |event| (timeline, event)))
    };
    let mut causes: BTreeMap<CutEvent, Vec<(usize, &Event)>> = BTreeMap::new();
    events().for_each(|(timeline, event)| causes.entry(event.event).or_default().push((timeline, event)));
    let mut needs = Vec::new();
    for (timeline, event) in events() {
        let others = |cause| causes.get(&cause).into_iter().flatten().filter(|(other, _)| *other != timeline);
        let mut need =
            |(other, cause): &(usize, &Event)| needs.push(((timeline, event.offset), (*other, cause.offset)));
        match event.event {
            CutEvent::Decided(id) => others(CutEvent::Prepared(id)).for_each(need),
            CutEvent::Ended(id) => others(CutEvent::Decided(id)).for_each(need),
            CutEvent::Left(key) => {
                let distance_ms = |(_, cause): &&(usize, &Event)| cause.time_ms.abs_diff(event.time_ms);
                let nearest = others(CutEvent::Arrived(key)).min_by_key(distance_ms);
                nearest.filter(|cause| distance_ms(cause) <= MOVE_MS).into_iter().for_each(&mut need);
            }
            CutEvent::Prepared(_) | CutEvent::Arrived(_) => {}
        }
    }
    needs
}

/// The earliest change of slots that ends a handover: a timeline gets a slot that none has, or gives up one
/// that another timeline has got. The new owner has all that the old one did, so the old one must reach that
/// place.
fn next_handover(timelines: &[History<'_>], ends: &[End]) -> Option<(usize, End)> {
    let own = owners(timelines, ends);
    let missing = SlotRanges::all().minus(&union(&own));
    let handovers = timelines.iter().enumerate().filter_map(|(index, timeline)| {
        let given = timeline.holding_at(ends[index]).own.minus(&own[index]);
        let is_end = |holding: &Holding| {
            holding.own.intersects(&missing) || given.iter().any(|slot| !holding.own.contains(slot))
        };
        let mut later = timeline.points.iter().enumerate().skip(ends[index].points);
        let (number, point) = later.find(|(_, point)| point.holding.as_ref().is_some_and(is_end))?;
        Some((point.time_ms, index, End { offset: point.offset, points: number + 1 }))
    });
    handovers.min_by_key(|(time_ms, ..)| *time_ms).map(|(_, index, end)| (index, end))
}

/// The slots of each timeline. If several claim a slot, the greatest [`Claim`] has it.
fn owners(timelines: &[History<'_>], ends: &[End]) -> Vec<SlotRanges> {
    let claims: Vec<SlotRanges> =
        timelines.iter().zip(ends).map(|(timeline, end)| timeline.holding_at(*end).own).collect();
    let own = |(index, claim): (usize, &SlotRanges)| {
        let rivals: Vec<usize> =
            (0..timelines.len()).filter(|&other| other != index && claims[other].intersects(claim)).collect();
        if rivals.is_empty() {
            return claim.clone();
        }
        let rank = |timeline: usize, slot| (timelines[timeline].claim(slot, ends[timeline]), timeline);
        claim
            .iter()
            .filter(|&slot| {
                rivals
                    .iter()
                    .all(|&other| !claims[other].contains(slot) || rank(other, slot) < rank(index, slot))
            })
            .collect()
    };
    claims.iter().enumerate().map(own).collect()
}

fn union(sets: &[SlotRanges]) -> SlotRanges {
    let mut all = SlotRanges::default();
    sets.iter().for_each(|slots| all.add(slots));
    all
}

impl<'a> History<'a> {
    pub fn new(points: &'a [Point], events: Vec<Event>) -> Self {
        Self { points, events, hollow: SlotRanges::default() }
    }

    /// The own slots at this time whose keys are not leaving.
    pub fn firm_claim_at(&self, time_ms: u64) -> SlotRanges {
        let holding = self.holding_at(self.end_at_time(time_ms));
        holding.own.minus(&holding.migrating)
    }

    /// All changes before the first point from this time on are older. But if that point is later than the
    /// wanted time, so is its change of slots.
    fn end_at_time(&self, time_ms: u64) -> End {
        let earlier = self.points.partition_point(|point| point.time_ms < time_ms);
        match self.points.get(earlier) {
            Some(point) if point.time_ms > time_ms && earlier > 0 => {
                End { offset: point.offset, points: earlier }
            }
            Some(point) => End { offset: point.offset, points: earlier + 1 },
            None => End { offset: self.points.last().map_or(0, |last| last.offset), points: earlier },
        }
    }

    /// The end just after the change that has this offset.
    fn end_at_offset(&self, offset: u64) -> End {
        End { offset, points: self.points.partition_point(|point| point.offset < offset) }
    }

    /// The changes of the slots up to this end, the last one first.
    fn holdings(&self, end: End) -> impl Iterator<Item = (u64, &Holding)> {
        let points = self.points[..end.points].iter().rev();
        points.filter_map(|point| Some((point.time_ms, point.holding.as_ref()?)))
    }

    fn holding_at(&self, end: End) -> Holding {
        self.holdings(end).next().map(|(_, holding)| holding.clone()).unwrap_or_default()
    }

    fn claim(&self, slot: u16, end: End) -> Claim {
        let has_slot = |(_, holding): &(u64, &Holding)| holding.own.contains(slot);
        let since_ms = self.holdings(end).take_while(has_slot).last().map(|(time_ms, _)| time_ms);
        let is_from_snapshot = self.holdings(end).all(|dated| has_slot(&dated));
        let is_migrating = self.holdings(end).next().is_some_and(|(_, last)| last.migrating.contains(slot));
        // The source of a migration learns late that it has ended. Its snapshot can be newer than the gain of
        // the receiving node, so that time says nothing.
        let since_ms = if is_migrating && is_from_snapshot { None } else { since_ms };
        Claim { is_founded: !self.hollow.contains(slot), since_ms, keeps_slot: !is_migrating }
    }
}

#[cfg(test)]
mod tests {
    use super::CutEvent::*;
    use super::*;

    const ID: SpanId = SpanId { process: 1, number: 1 };

    /// A point for each 100 ms, whose offset is its time. The timeline gets the slots at their times.
    fn points(owned: &[(u64, &str)]) -> Vec<Point> {
        let holding = |time_ms| {
            owned.iter().find(|own| own.0 == time_ms).and_then(|own| Holding::parse([own.1, "", ""]))
        };
        (0..=1000)
            .step_by(100)
            .map(|time_ms| Point { offset: time_ms, time_ms, holding: holding(time_ms), ..Point::default() })
            .collect()
    }

    fn cut(owned: [&[(u64, &str)]; 2], events: [&[(u64, CutEvent)]; 2]) -> Outcome<Cut> {
        let points = owned.map(points);
        let event = |&(offset, event): &(u64, CutEvent)| Event { offset, time_ms: offset, event };
        let timelines = [0, 1]
            .map(|timeline| History::new(&points[timeline], events[timeline].iter().map(event).collect()));
        choose(&timelines, 500, &SlotRanges::default())
    }

    #[test]
    fn a_transaction_is_whole_or_absent_whatever_the_clocks_say() {
        let halves: [&[_]; 2] = [&[(0, "0-99")], &[(0, "100-16383")]];
        for (decided, prepared, ended, offsets, is_committed) in [
            (450, 440, 550, [500, 500], true),
            (550, 440, 560, [500, 500], false),
            (450, 710, 720, [500, 710], true),
            (810, 410, 420, [810, 500], true),
        ] {
            let found =
                cut(halves, [&[(decided, Decided(ID))], &[(prepared, Prepared(ID)), (ended, Ended(ID))]])
                    .unwrap();
            assert_eq!((found.offsets, found.committed.contains(&ID)), (offsets.to_vec(), is_committed));
        }
        assert_eq!(cut(halves, [&[(499, Left(7))], &[(501, Arrived(7))]]).unwrap().offsets, [500, 501]);
    }

    #[test]
    fn an_idle_timeline_has_a_slot_until_the_time_at_which_it_leaves() {
        let point = |offset, time_ms, own| Point {
            offset,
            time_ms,
            holding: Holding::parse([own, "", ""]),
            ..Point::default()
        };
        // The stream of Redis has no marks, so its points can share an offset.
        for offset in [20, 10] {
            let old_owner = [point(10, 0, "0-16383"), point(offset, 500, "1-16383")];
            let new_owner = [point(10, 0, ""), point(offset, 500, "0")];
            let timelines = [&old_owner, &new_owner].map(|points| History::new(points, Vec::new()));
            let has_slot = |time_ms| {
                choose(&timelines, time_ms, &SlotRanges::default()).unwrap().holdings[0].own.contains(0)
            };
            assert_eq!([0, 100, 400, 500].map(has_slot), [true, true, true, false]);
        }
    }

    #[test]
    fn any_claims_give_each_slot_at_most_once() {
        let claims = ["", "0", "0-99", "50-16383", "0-16383"];
        for (first, second) in claims.iter().flat_map(|first| claims.map(|second| (*first, second))) {
            for time_ms in [0, 500, 900] {
                let one = [(0, "0-16383"), (300, first), (700, second)];
                drop(cut([&one, &[(time_ms, second), (1000, first)]], [&[], &[]]));
            }
        }
    }

    #[test]
    fn the_receiving_node_has_the_slot_before_the_source_learns_of_the_end() {
        let point = |time_ms, own, migrating| Point {
            offset: time_ms,
            time_ms,
            holding: Holding::parse([own, "", migrating]),
            ..Point::default()
        };
        for snapshot_ms in [0, 100, 200] {
            let receiver = [point(0, "", ""), point(100, "0", ""), point(500, "0", "")];
            let source = [point(snapshot_ms, "0-16383", "0"), point(500, "1-16383", "")];
            let timelines = [&receiver[..], &source].map(|points| History::new(points, Vec::new()));
            let found = choose(&timelines, 300, &SlotRanges::default()).unwrap();
            assert!(found.holdings[0].own.contains(0), "{snapshot_ms}");
        }
    }

    #[test]
    fn a_later_claim_without_keys_does_not_take_a_slot() {
        for given_up_ms in [700, 2000] {
            let owner = points(&[(0, "0-16383"), (given_up_ms, "1-16383")]);
            let claimant = points(&[(0, ""), (300, "0")]);
            let hollow = History { hollow: SlotRanges::one(0), ..History::new(&claimant, Vec::new()) };
            let found =
                choose(&[History::new(&owner, Vec::new()), hollow], 500, &SlotRanges::default()).unwrap();
            assert!(found.holdings[0].own.contains(0), "{given_up_ms}");
        }
    }

    #[test]
    fn a_moving_slot_comes_from_one_timeline() {
        for (lost, gained, offsets, of_receiver) in [
            (600, 600, [500, 500], ""),
            (400, 700, [500, 700], "0"),
            (800, 300, [800, 500], "0"),
            (2000, 300, [500, 500], "0"),
        ] {
            let found =
                cut([&[(0, "0-16383"), (lost, "1-16383")], &[(0, ""), (gained, "0")]], [&[], &[]]).unwrap();
            assert_eq!(
                (found.offsets, found.holdings[1].own.with_commas()),
                (offsets.to_vec(), of_receiver.to_owned())
            );
            assert_eq!(found.holdings[0].own.contains(0), of_receiver.is_empty());
        }
        assert!(
            cut([&[(0, "0-16383"), (400, "1-16383")], &[(0, "")]], [&[], &[]])
                .unwrap_err()
                .to_string()
                .contains("slots 0 ")
        );
    }
}
