//! The objects of a target, by their numbers.

use crate::catalog::{Batch, Catalog, LineId, Snapshot};
use crate::target::Unread;
use crate::{Outcome, Target, object, time};
use std::ops::Range;
use xxhash_rust::xxh3::Xxh3;

/// The number of batches that are read at a time. Most are small, so a request to S3 mostly waits.
const READERS: u64 = 8;

/// A folder of objects with numbers.
#[derive(Clone, Copy)]
pub(crate) struct Folder(pub &'static str);

pub(crate) const CATALOGS: Folder = Folder("catalogs");
pub(crate) const BATCHES: Folder = Folder("changes");
pub(crate) const SNAPSHOTS: Folder = Folder("snapshots");

/// The present state of a target.
#[derive(Default)]
pub(crate) struct Archive {
    /// The newest readable catalog, with the batches that follow it.
    pub catalog: Catalog,
    /// The numbers after those of all objects.
    pub next_catalog: u64,
    pub next_batch: u64,
    /// The parts that are missing or damaged. The catalog may lack the newest times then.
    pub faults: Vec<String>,
}

impl Folder {
    pub fn name(self, number: u64) -> String {
        format!("{}/{number:012}", self.0)
    }

    /// The numbers and names of the objects from this number on, in their order. Other files are left out.
    pub fn list(self, target: &Target, first: u64) -> Outcome<Vec<(u64, String)>> {
        let after = first.checked_sub(1).map(|number| self.name(number));
        let number = |name: &str| {
            let (digits, rest) = name.strip_prefix(self.0)?.strip_prefix('/')?.split_at_checked(12)?;
            let is_own = if self.0 == SNAPSHOTS.0 {
                rest.starts_with('-') && rest.ends_with("Z.rdb")
            } else {
                rest.is_empty()
            };
            digits.parse::<u64>().ok().filter(|number| is_own && *number >= first)
        };
        let names = target.list(self.0, after.as_deref())?;
        let mut found: Vec<_> = names.into_iter().filter_map(|name| Some((number(&name)?, name))).collect();
        found.sort_unstable();
        Ok(found)
    }
}

impl Archive {
    /// # Errors
    /// The target does not answer. That says nothing about its parts.
    pub fn open(target: &Target) -> Outcome<Self> {
        let catalogs = CATALOGS.list(target, 0)?;
        let mut archive =
            Self { next_catalog: catalogs.last().map_or(0, |last| last.0 + 1), ..Self::default() };
        for (number, name) in catalogs.iter().rev() {
            match read_catalog(target, *number, name) {
                Ok(catalog) => {
                    archive.catalog = catalog;
                    break;
                }
                Err(Unread::Damaged(fault)) => archive.faults.push(fault),
                Err(Unread::Failed(text)) => return Err(text),
            }
        }
        let catalog = &mut archive.catalog;
        if !archive.faults.is_empty() && catalog.next_line > 0 {
            // The damaged catalog may have named further lines.
            let last = SNAPSHOTS.list(target, catalog.next_line)?.pop();
            catalog.next_line = last.map_or(catalog.next_line, |last| last.0 + 1);
        }
        archive.next_batch =
            BATCHES.list(target, catalog.next_batch)?.last().map_or(catalog.next_batch, |last| last.0 + 1);
        for (number, read) in batches(target, catalog.next_batch..archive.next_batch) {
            match read {
                Ok((batch, _)) => batch.chunks.iter().for_each(|chunk| catalog.apply(number, chunk)),
                Err(Unread::Damaged(fault)) => {
                    archive.faults.push(fault);
                    break;
                }
                Err(Unread::Failed(text)) => return Err(text),
            }
            catalog.next_batch = number + 1;
        }
        Ok(archive)
    }

    /// As [`Archive::open`], for a target that must have a backup.
    pub fn open_existing(target: &Target) -> Outcome<Self> {
        let archive = Self::open(target)?;
        if archive.next_catalog == 0 {
            let what =
                if archive.next_batch == 0 { "has no backup" } else { "has lost its folder `catalogs`" };
            return Err(format!("{target} {what}."));
        }
        Ok(archive)
    }
}

/// The time in the name helps a person who looks for a file.
pub(crate) fn snapshot_name(line: LineId, time_ms: u64) -> String {
    let time = time::show(time_ms).replace(['-', ':'], "");
    format!("{}-{}Z.rdb", SNAPSHOTS.name(line), time.split('.').next().unwrap_or_default())
}

fn read_catalog(target: &Target, number: u64, name: &str) -> Result<Catalog, Unread> {
    let (catalog, _) = object::decode(number, &target.read(name)?)
        .map_err(|fault| Unread::Damaged(target.fault(name, &fault)))?;
    Ok(catalog)
}

/// Reads batches in their order. Each has its number, and its head and data.
pub(crate) fn batches(
    target: &Target,
    numbers: Range<u64>,
) -> impl Iterator<Item = (u64, Result<(Batch, Vec<u8>), Unread>)> {
    let end = numbers.end;
    let fetch = move |first: u64| {
        std::thread::scope(|scope| {
            let numbers = first..end.min(first.saturating_add(READERS));
            let threads =
                numbers.map(|number| (number, scope.spawn(move || target.read(&BATCHES.name(number)))));
            let join = |(number, thread): (u64, std::thread::ScopedJoinHandle<'_, _>)| {
                (number, thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            };
            threads.collect::<Vec<_>>().into_iter().map(join).collect::<Vec<(u64, Result<Vec<u8>, Unread>)>>()
        })
    };
    numbers.step_by(READERS as usize).flat_map(fetch).map(|(number, bytes)| {
        let decode = |bytes: Vec<u8>| {
            object::decode(number, &bytes)
                .map_err(|fault| Unread::Damaged(target.fault(&BATCHES.name(number), &fault)))
        };
        (number, bytes.and_then(decode))
    })
}

/// Reads a snapshot in pieces, and checks its size and its checksum at the end.
pub(crate) fn read_snapshot(
    target: &Target,
    snapshot: &Snapshot,
    mut take: impl FnMut(&[u8]) -> Outcome,
) -> Outcome {
    let (mut bytes, mut checksum) = (0, Xxh3::new());
    target.read_pieces(&snapshot.name, &mut |piece| {
        bytes += piece.len() as u64;
        checksum.update(piece);
        take(piece)
    })?;
    if bytes != snapshot.bytes {
        Err(target.fault(
            &snapshot.name,
            &format!("is damaged: it has {bytes} bytes instead of {}", snapshot.bytes),
        ))
    } else if checksum.digest() != snapshot.checksum {
        Err(target.fault(&snapshot.name, "is damaged: its checksum is wrong"))
    } else {
        Ok(())
    }
}
