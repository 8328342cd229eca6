//! Compares a catalog with the objects of its storage.
//! A person, or a lifecycle rule of a bucket, may have deleted some.
//!
//! An audit lists the objects. Reading them is expensive, so it reads only those of chosen timelines.
//! The listings of some stores lag, so an object is missing only if it cannot be read either.

use crate::archive::{self, BATCHES, CATALOGS, SNAPSHOTS};
use crate::catalog::{Catalog, Chunk, Harmed, Timeline, TimelineId, union};
use crate::{Storage, batches};
use shoal_source::{Error, ErrorKind, Outcome};
use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

/// The number of batches that the search for the last whole point of a timeline reads at a time.
const SEARCH_BATCHES: u64 = 64;

/// The objects that an audit checks.
pub(crate) struct Audit {
    pub timelines: Vec<(TimelineId, Timeline)>,
    /// The batches to look for. All must have been stored.
    pub batches: Range<u64>,
    /// A batch that is known to be damaged.
    pub damaged: Option<u64>,
    pub harmed: Vec<Harmed>,
    /// The timelines whose objects are also read.
    pub timelines_to_read: BTreeSet<TimelineId>,
}

#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub harms: Vec<Harm>,
    /// The number after that of the last catalog.
    pub next_catalog: u64,
    /// The number after the last merged batch.
    pub next_unmerged: u64,
    pub returned: Vec<Returned>,
}

/// A harmed timeline whose first missing part is back.
#[derive(Debug)]
pub(crate) struct Returned {
    /// Its timeline ends before the batch that is still lost.
    pub harmed: Harmed,
    pub lost_batch: Option<u64>,
}

/// A timeline that lacks a part.
#[derive(Debug)]
pub(crate) struct Harm {
    pub timeline: TimelineId,
    pub fault: Error,
    /// The missing or damaged batch.
    pub batch: Option<u64>,
    /// The last chunk with a point before the missing part, and its batch.
    /// Without it, nothing of the timeline can be restored.
    pub last_whole: Option<(u64, Chunk)>,
}

impl Audit {
    /// Looks for all parts.
    pub fn of(catalog: &Catalog) -> Self {
        let timelines = catalog.timelines.iter().filter(|(_, timeline)| timeline.snapshot.is_some());
        Self {
            timelines: timelines.map(|(id, timeline)| (*id, timeline.clone())).collect(),
            batches: 0..catalog.next_batch,
            ..Self::of_harmed(catalog)
        }
    }

    /// Looks only for the parts of the harmed timelines.
    pub fn of_harmed(catalog: &Catalog) -> Self {
        Self {
            timelines: Vec::new(),
            batches: 0..0,
            damaged: None,
            harmed: catalog.harmed.clone(),
            timelines_to_read: BTreeSet::new(),
        }
    }

    /// Puts the harmed timelines back into use if all their parts exist again.
    pub fn revive(self, storage: &Storage, catalog: &mut Catalog) -> Outcome {
        if !self.harmed.is_empty() {
            self.run(storage)?
                .returned
                .iter()
                .for_each(|returned| _ = catalog.revive(&returned.harmed, returned.lost_batch));
        }
        Ok(())
    }

    /// # Errors
    /// The storage does not answer.
    pub fn run(&self, storage: &Storage) -> Outcome<Findings> {
        let ids = self.timelines.iter().map(|(id, _)| *id).chain(self.harmed.iter().map(|harmed| harmed.id));
        let first_timeline = ids.min().unwrap_or(0);
        let first_batch =
            self.harmed.iter().map(|harmed| harmed.timeline.first_batch).fold(self.batches.start, u64::min);
        let snapshots: BTreeSet<String> =
            SNAPSHOTS.list(storage, first_timeline)?.into_iter().map(|(_, name)| name).collect();
        // A pack is written before its batches are deleted, so this order of the listings misses none.
        let singles = BATCHES.list(storage, first_batch)?.into_iter().map(|(number, _)| number..number + 1);
        let packs = batches::packs(storage, first_batch)?;
        let next_unmerged = packs.last().map_or(0, |pack| pack.end);
        let mut present = union(singles.chain(packs));
        let damaged = self.damaged_batches(storage)?;
        let mut harms = Vec::new();
        for (id, timeline) in &self.timelines {
            if let Some(fault) = self.snapshot_fault(storage, *id, timeline, &snapshots)? {
                harms.push(Harm { timeline: *id, fault, batch: None, last_whole: None });
            } else if let Some(number) = self.first_lost(storage, timeline, &mut present, &damaged)? {
                let name = BATCHES.name(number);
                let is_present = present.iter().any(|range| range.contains(&number));
                let fault =
                    if is_present { storage.damage(&name, "is damaged") } else { storage.missing(&name) };
                harms.push(Harm {
                    timeline: *id,
                    fault,
                    batch: Some(number),
                    last_whole: last_whole(storage, *id, timeline, number)?,
                });
            }
        }
        let mut returned = Vec::new();
        for harmed in &self.harmed {
            returned.extend(self.look_for_return(storage, harmed, &snapshots, &present)?);
        }
        let next_catalog = CATALOGS.list(storage, 0)?.last().map_or(0, |last| last.0 + 1);
        Ok(Findings { harms, next_catalog, next_unmerged, returned })
    }

    fn look_for_return(
        &self,
        storage: &Storage,
        harmed: &Harmed,
        snapshots: &BTreeSet<String>,
        present: &[Range<u64>],
    ) -> Outcome<Option<Returned>> {
        let lost_batch = harmed.timeline.batches().find_map(|needed| first_absent(needed, present));
        let is_back = (!harmed.has_damaged_snapshot || self.timelines_to_read.contains(&harmed.id))
            && (lost_batch.is_none() || lost_batch > harmed.batch)
            && first_absent(harmed.unread.clone(), present).is_none()
            && harmed.batch.map_or(Ok(true), |number| is_readable(storage, number))?
            && self.snapshot_fault(storage, harmed.id, &harmed.timeline, snapshots)?.is_none();
        let harmed = match lost_batch {
            _ if !is_back => None,
            None => Some(with_unread(storage, harmed.clone())?),
            Some(lost) => last_whole(storage, harmed.id, &harmed.timeline, lost)?.map(|(batch, chunk)| {
                let mut part = harmed.clone();
                part.timeline.cut(batch, &chunk);
                part
            }),
        };
        Ok(harmed.map(|harmed| Returned { harmed, lost_batch }))
    }

    fn snapshot_fault(
        &self,
        storage: &Storage,
        id: TimelineId,
        timeline: &Timeline,
        present: &BTreeSet<String>,
    ) -> Outcome<Option<Error>> {
        let checked = match &timeline.snapshot {
            _ if timeline.is_bridged => Ok(()),
            Some(snapshot) if self.timelines_to_read.contains(&id) => {
                archive::read_snapshot(storage, snapshot, |_| Ok(()))
            }
            Some(snapshot) if !present.contains(&snapshot.name) => {
                storage.read_pieces(&snapshot.name, |_| Ok(ControlFlow::Break(())))
            }
            _ => Ok(()),
        };
        match checked {
            Err(error) if !error.is_loss() => Err(error),
            checked => Ok(checked.err()),
        }
    }

    /// Reads the batches of the chosen timelines.
    fn damaged_batches(&self, storage: &Storage) -> Outcome<BTreeSet<u64>> {
        let mut damaged = BTreeSet::from_iter(self.damaged);
        let timelines = self.timelines.iter().filter(|(id, _)| self.timelines_to_read.contains(id));
        for numbers in union(timelines.flat_map(|(_, timeline)| timeline.batches())) {
            batches::for_each(storage, numbers.start..numbers.end.min(self.batches.end), |number, found| {
                damaged.extend(found.and_then(|found| found.decode()).is_err().then_some(number));
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(damaged)
    }

    /// It adds the batches to `present` that only the listing lacks.
    fn first_lost(
        &self,
        storage: &Storage,
        timeline: &Timeline,
        present: &mut Vec<Range<u64>>,
        damaged: &BTreeSet<u64>,
    ) -> Outcome<Option<u64>> {
        let first_unlisted = |present: &[Range<u64>]| {
            timeline.batches().find_map(|needed| {
                first_absent(needed.start.max(self.batches.start)..needed.end.min(self.batches.end), present)
            })
        };
        let mut missing = first_unlisted(present);
        while let Some(number) = missing
            && is_readable(storage, number)?
        {
            *present = union(present.drain(..).chain(std::iter::once(number..number + 1)));
            missing = first_unlisted(present);
        }
        Ok(missing.into_iter().chain(damaged.iter().copied().find(|number| timeline.needs(*number))).min())
    }
}

impl Findings {
    /// Cuts the parts that cannot be restored from the timelines, and keeps the earlier form of these
    /// timelines. Returns the faults, each once.
    pub fn apply(&self, catalog: &mut Catalog, now_ms: u64) -> Vec<Error> {
        let mut faults = Vec::new();
        for Harm { timeline: id, fault, batch, last_whole } in &self.harms {
            let Some(timeline) = catalog.timelines.get_mut(id) else { continue };
            if timeline.times_ms.is_some() {
                catalog.harmed.push(Harmed {
                    id: *id,
                    timeline: timeline.clone(),
                    since_ms: now_ms,
                    batch: *batch,
                    unread: 0..0,
                    has_damaged_snapshot: batch.is_none() && fault.kind == ErrorKind::Damaged,
                });
            }
            match last_whole {
                Some((batch, chunk)) => timeline.cut(*batch, chunk),
                None => _ = catalog.timelines.remove(id),
            }
            if !faults.contains(fault) {
                faults.push(fault.clone());
            }
        }
        faults
    }
}

fn first_absent(needed: Range<u64>, present: &[Range<u64>]) -> Option<u64> {
    let first =
        present.iter().find(|range| range.contains(&needed.start)).map_or(needed.start, |range| range.end);
    needed.contains(&first).then_some(first)
}

fn with_unread(storage: &Storage, mut harmed: Harmed) -> Outcome<Harmed> {
    batches::for_each(storage, harmed.unread.clone(), |number, found| {
        let Ok((batch, _)) = found.and_then(|found| found.decode()) else {
            return Ok(ControlFlow::Break(()));
        };
        match batch.chunks.iter().find(|chunk| chunk.timeline == harmed.id) {
            Some(chunk) if chunk.start < harmed.timeline.end => return Ok(ControlFlow::Break(())),
            Some(chunk) => harmed.timeline.add(number, chunk),
            None => {}
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(harmed)
}

fn is_readable(storage: &Storage, number: u64) -> Outcome<bool> {
    let mut is_readable = false;
    batches::for_each(storage, number..number.saturating_add(1), |_, found| {
        is_readable = found.and_then(|found| found.decode()).is_ok();
        Ok(ControlFlow::Break(()))
    })?;
    Ok(is_readable)
}

/// Searches backwards from the batch `lost`.
fn last_whole(
    storage: &Storage,
    id: TimelineId,
    timeline: &Timeline,
    lost: u64,
) -> Outcome<Option<(u64, Chunk)>> {
    let ranges: Vec<Range<u64>> = timeline.batches().map(|range| range.start..range.end.min(lost)).collect();
    for mut range in ranges.into_iter().rev() {
        while !range.is_empty() {
            let first = range.start.max(range.end.saturating_sub(SEARCH_BATCHES));
            let mut last = None;
            batches::for_each(storage, first..range.end, |number, found| {
                let Ok((batch, _)) = found.and_then(|found| found.decode()) else {
                    return Ok(ControlFlow::Break(()));
                };
                let chunk =
                    batch.chunks.into_iter().find(|chunk| chunk.timeline == id && !chunk.points.is_empty());
                last = chunk.map(|chunk| (number, chunk)).or(last.take());
                Ok(ControlFlow::Continue(()))
            })?;
            if last.is_some() {
                return Ok(last);
            }
            range.end = first;
        }
    }
    Ok(None)
}
