//! The objects of a storage location, by their numbers.

use crate::audit::Audit;
use crate::catalog::{Batch, Catalog, Snapshot, TimelineId};
use crate::{Storage, batches, object};
use shoal_source::{Error, Outcome, fail, time};
use std::ops::ControlFlow;
use xxhash_rust::xxh3::Xxh3;

/// A folder of objects with numbers.
#[derive(Clone, Copy)]
pub(crate) struct Folder(pub &'static str);

pub(crate) const CATALOGS: Folder = Folder("catalogs");
pub(crate) const BATCHES: Folder = Folder("changes");
pub(crate) const PACKS: Folder = Folder("merged");
pub(crate) const SNAPSHOTS: Folder = Folder("snapshots");

/// The present state of a storage location.
#[derive(Default)]
pub(crate) struct Archive {
    /// The newest readable catalog, with the batches that follow it, and the harmed timelines that are whole
    /// again.
    pub catalog: Catalog,
    /// The numbers after those of all objects.
    pub next_catalog: u64,
    pub next_batch: u64,
    /// The number after the last merged batch.
    pub next_unmerged: u64,
    /// The parts that are missing or damaged. The catalog may lack the newest times then.
    pub faults: Vec<Error>,
}

impl Folder {
    pub fn name(self, number: u64) -> String {
        format!("{}/{number:012}", self.0)
    }

    /// The numbers and names of the objects from this number on, in their order. Other files are left out.
    pub fn list(self, storage: &Storage, first: u64) -> Outcome<Vec<(u64, String)>> {
        let after = first.checked_sub(1).map(|number| self.name(number));
        let number = |name: &str| {
            let (digits, rest) = name.strip_prefix(self.0)?.strip_prefix('/')?.split_at_checked(12)?;
            let is_own = match self.0 {
                "snapshots" => rest.starts_with('-') && rest.ends_with("Z.rdb"),
                "merged" => rest.starts_with('-'),
                _ => rest.is_empty(),
            };
            digits.parse::<u64>().ok().filter(|number| is_own && *number >= first)
        };
        let names = storage.list(self.0, after.as_deref())?;
        let mut found: Vec<_> = names.into_iter().filter_map(|name| Some((number(&name)?, name))).collect();
        found.sort_unstable();
        Ok(found)
    }
}

impl Archive {
    /// # Errors
    /// The storage does not answer. That says nothing about its parts.
    pub fn open(storage: &Storage) -> Outcome<Self> {
        let catalogs = CATALOGS.list(storage, 0)?;
        let mut archive =
            Self { next_catalog: catalogs.last().map_or(0, |last| last.0 + 1), ..Self::default() };
        for (number, name) in catalogs.iter().rev() {
            match read_catalog(storage, *number, name) {
                Ok(catalog) => {
                    archive.catalog = catalog;
                    break;
                }
                Err(fault) if fault.is_loss() => archive.faults.push(fault),
                Err(error) => return Err(error),
            }
        }
        let catalog = &mut archive.catalog;
        if !archive.faults.is_empty() && catalog.next_timeline > 0 {
            // The damaged catalog may have named further timelines.
            let last = SNAPSHOTS.list(storage, catalog.next_timeline)?.pop();
            catalog.next_timeline = last.map_or(catalog.next_timeline, |last| last.0 + 1);
        }
        // A pack is written before its batches are deleted, so this order of the listings misses none.
        let next_single = BATCHES.list(storage, catalog.next_batch)?.last().map_or(0, |last| last.0 + 1);
        archive.next_unmerged = batches::packs(storage, 0)?.last().map_or(0, |pack| pack.end);
        archive.next_batch = catalog.next_batch.max(next_single).max(archive.next_unmerged);
        // A writer of version 1 can store a catalog that has points of the batch that it is filling.
        let open_batch = (catalog.writer == 0).then_some(catalog.next_batch);
        let mut next_timeline = catalog.next_timeline;
        batches::for_each(storage, catalog.next_batch..archive.next_batch, |number, found| {
            match found.and_then(|found| {
                let batch = found.decode()?.0;
                next_timeline = batch
                    .chunks
                    .iter()
                    .map(|chunk| chunk.timeline.saturating_add(1))
                    .fold(next_timeline, u64::max);
                add_batch(catalog, number, batch, open_batch == Some(number))
                    .map_err(|fault| found.damage(fault))
            }) {
                Ok(()) => return Ok(ControlFlow::Continue(())),
                Err(fault) => archive.faults.push(fault),
            }
            Ok(ControlFlow::Break(()))
        })?;
        // A catalog names each timeline before a batch does.
        // A running writer may have stored it since the listing.
        if next_timeline > catalog.next_timeline && CATALOGS.list(storage, archive.next_catalog)?.is_empty() {
            archive.faults.push(storage.missing(&CATALOGS.name(archive.next_catalog)));
        }
        Audit::of_harmed(catalog).revive(storage, catalog)?;
        Ok(archive)
    }

    /// As [`Archive::open`], for a storage location that must have a backup.
    pub fn open_existing(storage: &Storage) -> Outcome<Self> {
        let archive = Self::open(storage)?;
        if archive.next_catalog == 0 {
            let what =
                if archive.next_batch == 0 { "has no backup" } else { "has lost its folder `catalogs`" };
            fail!(Missing: "{storage} {what}.");
        }
        Ok(archive)
    }
}

/// The name of a snapshot's object. It includes the time, to help a person who looks for a file.
pub(crate) fn snapshot_name(timeline: TimelineId, time_ms: u64) -> String {
    let time = time::show(time_ms).replace(['-', ':'], "");
    format!("{}-{}Z.rdb", SNAPSHOTS.name(timeline), time.split('.').next().unwrap_or_default())
}

pub(crate) fn read_catalog(storage: &Storage, number: u64, name: &str) -> Outcome<Catalog> {
    let decoded = object::decode(number, &storage.read(name)?);
    Ok(decoded.map_err(|fault| fault.reworded(|text| format!("{storage}/{name} {text}.")))?.0)
}

fn add_batch(catalog: &mut Catalog, number: u64, mut batch: Batch, may_overlap: bool) -> Outcome {
    for chunk in &mut batch.chunks {
        let Some(timeline) =
            catalog.timelines.get(&chunk.timeline).filter(|timeline| chunk.start < timeline.end)
        else {
            continue;
        };
        // A lost catalog may have cut the timeline before this chunk.
        if !may_overlap {
            fail!(Damaged: "does not continue the stream of snapshot {}", chunk.timeline);
        }
        let known = (timeline.end, timeline.times_ms.map_or(0, |(_, last_ms)| last_ms));
        chunk.points.retain(|point| (point.offset, point.time_ms) > known);
    }
    batch.chunks.iter().for_each(|chunk| catalog.apply(number, chunk));
    catalog.next_batch = number + 1;
    Ok(())
}

/// Reads a snapshot in pieces, and checks its size and its checksum at the end.
pub(crate) fn read_snapshot(
    storage: &Storage,
    snapshot: &Snapshot,
    mut take: impl FnMut(&[u8]) -> Outcome,
) -> Outcome {
    let mut bytes = 0;
    let mut checksum = Xxh3::new();
    storage.read_pieces(&snapshot.name, |piece| {
        bytes += piece.len() as u64;
        checksum.update(piece);
        take(piece).map(ControlFlow::Continue)
    })?;
    if bytes != snapshot.bytes {
        Err(storage.damage(
            &snapshot.name,
            format!("is damaged: it has {bytes} bytes instead of {}", snapshot.bytes),
        ))
    } else if checksum.digest() != snapshot.checksum {
        Err(storage.damage(&snapshot.name, "is damaged: its checksum is wrong"))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Chunk, Point};
    use crate::periods::tests::{catalog, timeline};

    #[test]
    fn only_a_catalog_of_version_1_can_have_points_of_the_next_batch() {
        let point = |offset, time_ms| Point { offset, time_ms, ..Point::default() };
        let points = vec![Point { flushes: vec!["FLUSHALL".into()], ..point(10, 3000) }, point(20, 4000)];
        let early = Chunk { points: points[..1].to_vec(), ..Chunk::default() };
        let batch = Batch { chunks: vec![Chunk { bytes: 20, points, ..Chunk::default() }] };
        let open = |writer| {
            let directory = tempfile::tempdir().unwrap();
            let storage = Storage::at(directory.path());
            let mut catalog =
                Catalog { writer, next_timeline: 1, ..catalog([timeline(&[(1000, "0-16383")], 2000)]) };
            catalog.apply(0, &early);
            storage.write(&CATALOGS.name(0), &object::encode(0, &catalog, &[]).unwrap()).unwrap();
            storage.write(&BATCHES.name(0), &object::encode(0, &batch, &[&[0; 20]]).unwrap()).unwrap();
            let Archive { catalog, faults, .. } = Archive::open(&storage).unwrap();
            (faults.len(), catalog.timelines[&0].end, catalog.timelines[&0].flushes.len())
        };
        assert_eq!([open(0), open(7)], [(0, 20, 1), (1, 10, 1)]);
    }

    #[test]
    fn a_catalog_of_a_newer_release_is_not_skipped_as_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::at(directory.path());
        let mut bytes = object::encode(0, &Catalog::default(), &[]).unwrap();
        bytes["SHOALBAK".len()] += 1;
        storage.write(&CATALOGS.name(0), &bytes).unwrap();
        assert!(
            Archive::open(&storage).is_err_and(|error| error.to_string().contains("needs a newer Shoal"))
        );
    }
}
