//! Compares a catalog with the objects of its target. A person, or a lifecycle rule of a bucket, may have deleted some.

use crate::archive::{BATCHES, CATALOGS, SNAPSHOTS};
use crate::catalog::{Catalog, Chunk, Line, LineId, union};
use crate::{Error, Outcome, Target, batches};
use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

/// The number of batches that the search for the last whole point of a line reads at a time.
const SEARCH_BATCHES: u64 = 64;

/// The question of an audit.
pub(crate) struct Audit {
    pub lines: Vec<(LineId, Line)>,
    /// The batches to look for. All must have been stored.
    pub batches: Range<u64>,
    /// A batch that is known to be damaged.
    pub damaged: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub harms: Vec<Harm>,
    /// The number after that of the last catalog.
    pub next_catalog: u64,
}

/// A line that lacks a part.
#[derive(Debug)]
pub(crate) struct Harm {
    pub line: LineId,
    pub fault: Error,
    /// The last chunk with a point before the missing part, and its batch. Without it, nothing of the line can be restored.
    pub last_whole: Option<(u64, Chunk)>,
}

impl Audit {
    /// Looks for all parts.
    pub fn of(catalog: &Catalog) -> Self {
        let lines = catalog.lines.iter().filter(|(_, line)| line.snapshot.is_some());
        Self {
            lines: lines.map(|(id, line)| (*id, line.clone())).collect(),
            batches: 0..catalog.next_batch,
            damaged: None,
        }
    }

    /// # Errors
    /// The target does not answer.
    pub fn run(&self, target: &Target) -> Outcome<Findings> {
        let first_line = self.lines.first().map_or(0, |(id, _)| *id);
        let snapshots: BTreeSet<String> =
            SNAPSHOTS.list(target, first_line)?.into_iter().map(|(_, name)| name).collect();
        // A pack is written before its batches are deleted, so this order of the listings misses none.
        let singles =
            BATCHES.list(target, self.batches.start)?.into_iter().map(|(number, _)| number..number + 1);
        let present = union(singles.chain(batches::packs(target, self.batches.start)?));
        let mut harms = Vec::new();
        for (id, line) in &self.lines {
            if let Some(snapshot) =
                line.snapshot.as_ref().filter(|snapshot| !snapshots.contains(&snapshot.name))
            {
                harms.push(Harm { line: *id, fault: target.missing(&snapshot.name), last_whole: None });
            } else if let Some(number) = self.first_lost(line, &present) {
                let name = BATCHES.name(number);
                let is_present = present.iter().any(|range| range.contains(&number));
                let fault =
                    if is_present { target.damage(&name, "is damaged") } else { target.missing(&name) };
                harms.push(Harm { line: *id, fault, last_whole: last_whole(target, *id, line, number)? });
            }
        }
        Ok(Findings { harms, next_catalog: CATALOGS.list(target, 0)?.last().map_or(0, |last| last.0 + 1) })
    }

    fn first_lost(&self, line: &Line, present: &[Range<u64>]) -> Option<u64> {
        let missing = line.batches().find_map(|needed| {
            let first = needed.start.max(self.batches.start);
            let lacking =
                present.iter().find(|range| range.contains(&first)).map_or(first, |range| range.end);
            (lacking < needed.end.min(self.batches.end)).then_some(lacking)
        });
        missing.into_iter().chain(self.damaged.filter(|number| line.needs(*number))).min()
    }
}

impl Findings {
    /// Takes from the catalog what cannot be restored. Returns the faults, each once.
    pub fn apply(&self, catalog: &mut Catalog) -> Vec<Error> {
        let mut faults = Vec::new();
        for Harm { line: id, fault, last_whole } in &self.harms {
            match (catalog.lines.get_mut(id), last_whole) {
                (None, _) => continue,
                (Some(line), Some((batch, chunk))) => line.cut(*batch, chunk),
                (Some(_), None) => _ = catalog.lines.remove(id),
            }
            if !faults.contains(fault) {
                faults.push(fault.clone());
            }
        }
        faults
    }
}

/// Searches backwards from the batch `lost`.
fn last_whole(target: &Target, id: LineId, line: &Line, lost: u64) -> Outcome<Option<(u64, Chunk)>> {
    let ranges: Vec<Range<u64>> = line.batches().map(|range| range.start..range.end.min(lost)).collect();
    for mut range in ranges.into_iter().rev() {
        while !range.is_empty() {
            let (first, mut last) = (range.start.max(range.end.saturating_sub(SEARCH_BATCHES)), None);
            batches::for_each(target, first..range.end, |number, found| {
                let Ok((batch, _)) = found.and_then(|found| found.decode()) else {
                    return Ok(ControlFlow::Break(()));
                };
                let chunk =
                    batch.chunks.into_iter().find(|chunk| chunk.line == id && !chunk.points.is_empty());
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
