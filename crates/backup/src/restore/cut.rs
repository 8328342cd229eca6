//! Chooses the offset at which each line ends, and the line that gives each slot.
//!
//! The lines first end at the wanted time. Their clocks can differ, so a line then advances until it has the causes of all that
//! the others have.

use crate::Outcome;
use crate::catalog::Point;
use crate::error::fail;
use crate::slots::{Holding, minus};
use shoal_spanning::{Record, Slots, SpanId};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum time between the arrival of a key and its deletion at the source.
const MOVE_MS: u64 = 2000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    /// The offset after its transaction.
    pub offset: u64,
    pub time_ms: u64,
    pub happening: Happening,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Happening {
    Prepared(SpanId),
    Decided(SpanId),
    Ended(SpanId),
    /// The key with this hash has arrived in an importing slot.
    Arrived(u64),
    /// It was deleted in a migrating slot.
    Left(u64),
}

/// The facts of one line.
pub(super) struct History<'a> {
    pub points: &'a [Point],
    pub events: Vec<Event>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cut {
    /// The end of each line.
    pub offsets: Vec<u64>,
    /// The slots that each line gives. No other line has its own ones.
    pub holdings: Vec<Holding>,
    /// The spans whose prepared branches must be applied.
    pub committed: BTreeSet<SpanId>,
}

/// The index of a line, and an offset in it.
type Place = (usize, u64);

impl Happening {
    pub fn of(record: &Record) -> Self {
        match record {
            Record::Prepared { id, .. } => Self::Prepared(*id),
            Record::Decided { id, .. } => Self::Decided(*id),
            Record::Ended(id) => Self::Ended(*id),
        }
    }
}

/// # Errors
/// No line has one of the slots, other than those that are `unserved`.
pub(super) fn choose(lines: &[History<'_>], time_ms: u64, unserved: &Slots) -> Outcome<Cut> {
    let end_of = |line: &History<'_>| {
        line.points
            .iter()
            .find(|point| point.time_ms >= time_ms)
            .or(line.points.last())
            .map_or(0, |point| point.offset)
    };
    let mut offsets: Vec<u64> = lines.iter().map(end_of).collect();
    let needs = needs(lines);
    // Each round advances a line, so the loop ends.
    loop {
        let mut has_advanced = false;
        for &((line, offset), (other, needed)) in &needs {
            if offsets[line] >= offset && offsets[other] < needed {
                (offsets[other], has_advanced) = (needed, true);
            }
        }
        if !has_advanced {
            let Some((line, offset)) = next_handover(lines, &offsets) else { break };
            offsets[line] = offset;
        }
    }
    let own = owners(lines, &offsets);
    let missing = minus(&minus(&Slots::all(), &union(&own)), unserved);
    if !missing.is_empty() {
        fail!(Refused: "The backup lacks the slots {missing} at this time. Choose another time.");
    }
    let holding = |(index, own): (usize, Slots)| Holding { own, ..lines[index].holding_at(offsets[index]) };
    let included = lines
        .iter()
        .zip(&offsets)
        .flat_map(|(line, end)| line.events.iter().filter(|event| event.offset <= *end));
    let committed = included
        .filter_map(|event| if let Happening::Decided(id) = event.happening { Some(id) } else { None });
    Ok(Cut {
        holdings: own.into_iter().enumerate().map(holding).collect(),
        committed: committed.collect(),
        offsets,
    })
}

/// Each place with a place that must be included with it.
fn needs(lines: &[History<'_>]) -> Vec<(Place, Place)> {
    let events = || {
        lines
            .iter()
            .enumerate()
            .flat_map(|(line, history)| history.events.iter().map(move |event| (line, event)))
    };
    let mut causes: BTreeMap<Happening, Vec<(usize, &Event)>> = BTreeMap::new();
    events().for_each(|(line, event)| causes.entry(event.happening).or_default().push((line, event)));
    let mut needs = Vec::new();
    for (line, event) in events() {
        let others = |cause| causes.get(&cause).into_iter().flatten().filter(|(other, _)| *other != line);
        let mut need =
            |(other, cause): &(usize, &Event)| needs.push(((line, event.offset), (*other, cause.offset)));
        match event.happening {
            Happening::Decided(id) => others(Happening::Prepared(id)).for_each(need),
            Happening::Ended(id) => others(Happening::Decided(id)).for_each(need),
            Happening::Left(key) => {
                let distance_ms = |(_, cause): &&(usize, &Event)| cause.time_ms.abs_diff(event.time_ms);
                let nearest = others(Happening::Arrived(key)).min_by_key(distance_ms);
                nearest.filter(|cause| distance_ms(cause) <= MOVE_MS).into_iter().for_each(&mut need);
            }
            Happening::Prepared(_) | Happening::Arrived(_) => {}
        }
    }
    needs
}

/// The earliest change of slots that ends a handover: a line gets a slot that none has, or gives up one that another line has
/// got. The new owner has all that the old one did, so the old one must reach that place.
fn next_handover(lines: &[History<'_>], offsets: &[u64]) -> Option<Place> {
    let own = owners(lines, offsets);
    let missing = minus(&Slots::all(), &union(&own));
    let ends = lines.iter().enumerate().filter_map(|(index, line)| {
        let given = minus(&line.holding_at(offsets[index]).own, &own[index]);
        let is_end = |holding: &Holding| {
            holding.own.intersects(&missing) || given.iter().any(|slot| !holding.own.contains(slot))
        };
        let point = line
            .points
            .iter()
            .find(|point| point.offset > offsets[index] && point.holding.as_ref().is_some_and(is_end))?;
        Some((point.time_ms, (index, point.offset)))
    });
    ends.min().map(|(_, place)| place)
}

/// The slots of each line. If several claim a slot, the one that has got it last has it.
fn owners(lines: &[History<'_>], offsets: &[u64]) -> Vec<Slots> {
    let claims: Vec<Slots> =
        lines.iter().zip(offsets).map(|(line, offset)| line.holding_at(*offset).own).collect();
    let own = |(index, claim): (usize, &Slots)| {
        let rivals: Vec<usize> =
            (0..lines.len()).filter(|&other| other != index && claims[other].intersects(claim)).collect();
        if rivals.is_empty() {
            return claim.clone();
        }
        let rank = |line: usize, slot| (lines[line].owned_since_ms(slot, offsets[line]), line);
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

fn union(sets: &[Slots]) -> Slots {
    let mut all = Slots::default();
    sets.iter().for_each(|slots| all.add(slots));
    all
}

impl History<'_> {
    /// The changes of the slots up to this offset, the last one first.
    fn holdings(&self, offset: u64) -> impl Iterator<Item = (u64, &Holding)> {
        let count = self.points.partition_point(|point| point.offset <= offset);
        self.points[..count].iter().rev().filter_map(|point| Some((point.time_ms, point.holding.as_ref()?)))
    }

    fn holding_at(&self, offset: u64) -> Holding {
        self.holdings(offset).next().map(|(_, holding)| holding.clone()).unwrap_or_default()
    }

    fn owned_since_ms(&self, slot: u16, offset: u64) -> Option<u64> {
        self.holdings(offset)
            .take_while(|(_, holding)| holding.own.contains(slot))
            .last()
            .map(|(time_ms, _)| time_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::Happening::*;
    use super::*;

    const ID: SpanId = SpanId { process: 1, number: 1 };

    /// A point for each 100 ms, whose offset is its time. The line gets the slots at their times.
    fn points(owned: &[(u64, &str)]) -> Vec<Point> {
        let holding = |time_ms| {
            owned.iter().find(|own| own.0 == time_ms).and_then(|own| Holding::parse([own.1, "", ""]))
        };
        (0..=1000)
            .step_by(100)
            .map(|time_ms| Point { offset: time_ms, time_ms, holding: holding(time_ms), ..Point::default() })
            .collect()
    }

    fn cut(owned: [&[(u64, &str)]; 2], events: [&[(u64, Happening)]; 2]) -> Outcome<Cut> {
        let points = owned.map(points);
        let event = |&(offset, happening): &(u64, Happening)| Event { offset, time_ms: offset, happening };
        let lines = [0, 1]
            .map(|line| History { points: &points[line], events: events[line].iter().map(event).collect() });
        choose(&lines, 500, &Slots::default())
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
    fn a_moving_slot_comes_from_one_line() {
        for (lost, gained, offsets, of_target) in [
            (600, 600, [500, 500], ""),
            (400, 700, [500, 700], "0"),
            (800, 300, [800, 500], "0"),
            (2000, 300, [500, 500], "0"),
        ] {
            let found =
                cut([&[(0, "0-16383"), (lost, "1-16383")], &[(0, ""), (gained, "0")]], [&[], &[]]).unwrap();
            assert_eq!(
                (found.offsets, found.holdings[1].own.to_string()),
                (offsets.to_vec(), of_target.to_owned())
            );
            assert_eq!(found.holdings[0].own.contains(0), of_target.is_empty());
        }
        assert!(
            cut([&[(0, "0-16383"), (400, "1-16383")], &[(0, "")]], [&[], &[]])
                .unwrap_err()
                .to_string()
                .contains("slots 0 ")
        );
    }
}
