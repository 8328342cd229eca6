//! Reads batches, and merges them into packs.
//!
//! A *pack* has consecutive batches, each unchanged behind its length in four bytes, little endian. Its name
//! has the numbers of the last and the first one. So no catalog names a pack, and a crash at any step of a
//! merge loses nothing.

use crate::archive::{BATCHES, PACKS};
use crate::catalog::Batch;
use crate::{Storage, object};
use shoal_source::{Error, ErrorKind, Outcome};
use std::fmt::Display;
use std::io::Write as _;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

/// The number of single batches that are read at a time. Most are small, so a request to S3 mostly waits.
const READERS: u64 = 8;
/// The size at which a pack is complete.
const PACK_BYTES: usize = 256 * 1024 * 1024;
/// The number of listings in which a merge looks for its pack, and the time between two.
const LISTINGS_MAX: usize = 15;
const LISTING_PAUSE: Duration = Duration::from_secs(1);

/// The bytes of a batch.
pub(crate) struct Found<'a> {
    storage: &'a Storage,
    /// The name of the batch, or of its pack.
    name: &'a str,
    number: u64,
    bytes: &'a [u8],
}

/// The result of a merge.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Merged {
    /// The first batch that the pack lacks.
    pub end: u64,
    /// That batch is missing or damaged.
    pub is_lost: bool,
}

type Flow = Outcome<ControlFlow<()>>;

impl Found<'_> {
    /// Returns the head and the data.
    pub fn decode(&self) -> Outcome<(Batch, Vec<u8>)> {
        object::decode(self.number, self.bytes).map_err(|fault| self.damage(fault))
    }

    /// An error whose text is a sentence about the object with this batch.
    pub fn damage(&self, predicate: impl Display) -> Error {
        self.storage.damage(self.name, predicate)
    }
}

/// The batches of each pack that has one from this number on, in their order.
pub(crate) fn packs(storage: &Storage, first: u64) -> Outcome<Vec<Range<u64>>> {
    let range = |(last, name): (u64, String)| {
        let range = name.rsplit('-').next()?.parse().ok()?..last + 1;
        (pack_name(&range) == name && !range.is_empty()).then_some(range)
    };
    Ok(PACKS.list(storage, first)?.into_iter().filter_map(range).collect())
}

pub(crate) fn pack_name(numbers: &Range<u64>) -> String {
    format!("{}-{:012}", PACKS.name(numbers.end.saturating_sub(1)), numbers.start)
}

/// Passes the batches to `take` in their order, until that breaks.
/// It gets an error for each one that is missing or damaged.
///
/// # Errors
/// The storage does not answer, or `take` has failed.
pub(crate) fn for_each(
    storage: &Storage,
    numbers: Range<u64>,
    mut take: impl FnMut(u64, Outcome<Found<'_>>) -> Flow,
) -> Outcome {
    let mut next = numbers.start;
    let end = numbers.end;
    let mut known = if numbers.is_empty() { Vec::new() } else { packs(storage, next)? };
    while next < end {
        let pack = known.iter().find(|pack| pack.end > next).cloned().unwrap_or(end..end);
        if pack.start <= next {
            if read_pack(storage, &pack, next..end.min(pack.end), &mut take)?.is_break() {
                break;
            }
            next = pack.end;
            continue;
        }
        let mut is_listed = false;
        for (name, read) in read_singles(storage, next..end.min(pack.start).min(next.saturating_add(READERS)))
        {
            // A follower may have merged the batch since the listing.
            if read.as_ref().is_err_and(|error| error.kind == ErrorKind::Missing) {
                if !std::mem::replace(&mut is_listed, true) {
                    known = packs(storage, next)?;
                }
                if known.iter().any(|pack| pack.contains(&next)) {
                    break;
                }
            }
            let found = match &read {
                Ok(bytes) => Ok(Found { storage, name: &name, number: next, bytes }),
                Err(fault) if fault.is_loss() => Err(fault.clone()),
                Err(error) => return Err(error.clone()),
            };
            if take(next, found)?.is_break() {
                return Ok(());
            }
            next += 1;
        }
    }
    Ok(())
}

/// Writes the first of these batches as a pack. The caller deletes them.
pub(crate) fn merge(storage: &Storage, numbers: Range<u64>) -> Outcome<Merged> {
    let mut file = storage.spool_file()?;
    let mut size = 0;
    let mut merged = Merged { end: numbers.start, is_lost: false };
    for_each(storage, numbers.clone(), |number, found| {
        let Ok(Found { bytes, .. }) = found.and_then(|found| found.decode().map(|_| found)) else {
            merged.is_lost = true;
            return Ok(ControlFlow::Break(()));
        };
        let length = (bytes.len() as u32).to_le_bytes();
        file.write_all(&length).and_then(|()| file.write_all(bytes)).map_err(Error::of_spool)?;
        merged.end = number + 1;
        size += bytes.len();
        Ok(if size < PACK_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    if merged.end > numbers.start {
        storage.write_file(&pack_name(&(numbers.start..merged.end)), &file)?;
        wait_for_listing(storage, &(numbers.start..merged.end))?;
    }
    Ok(merged)
}

/// Waits until a listing shows the pack. Readers find a pack only in listings, which lag at some stores. So
/// its batches must stay until then.
fn wait_for_listing(storage: &Storage, pack: &Range<u64>) -> Outcome {
    for _ in 0..LISTINGS_MAX {
        if packs(storage, pack.start)?.contains(pack) {
            return Ok(());
        }
        std::thread::sleep(LISTING_PAUSE);
    }
    Err(ErrorKind::Storage.error(format!("{storage} does not list {} yet.", pack_name(pack))))
}

fn read_singles(storage: &Storage, numbers: Range<u64>) -> Vec<(String, Outcome<Vec<u8>>)> {
    let read = |number| (BATCHES.name(number), storage.read(&BATCHES.name(number)));
    std::thread::scope(|scope| {
        let threads: Vec<_> = numbers.map(|number| scope.spawn(move || read(number))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Holds only one batch in memory.
fn read_pack(
    storage: &Storage,
    pack: &Range<u64>,
    wanted: Range<u64>,
    take: &mut impl FnMut(u64, Outcome<Found<'_>>) -> Flow,
) -> Flow {
    let name = pack_name(pack);
    let mut number = pack.start;
    let mut buffer = Vec::new();
    let mut taken = Ok(ControlFlow::Continue(()));
    let read = storage.read_pieces(&name, |piece| {
        buffer.extend_from_slice(piece);
        let mut rest = buffer.as_slice();
        while let Some((length, tail)) = rest.split_first_chunk() {
            let length = u32::from_le_bytes(*length);
            if u64::from(length) > object::MAX_BYTES {
                return Err(storage.damage(&name, "is damaged: a length in it is too large"));
            }
            let Some((bytes, tail)) = tail.split_at_checked(length as usize) else { break };
            if wanted.contains(&number) {
                taken = take(number, Ok(Found { storage, name: &name, number, bytes }));
            }
            number += 1;
            rest = tail;
            if number >= wanted.end || !matches!(taken, Ok(ControlFlow::Continue(()))) {
                return Ok(ControlFlow::Break(()));
            }
        }
        buffer.drain(..buffer.len() - rest.len());
        Ok(ControlFlow::Continue(()))
    });
    if !matches!(taken, Ok(ControlFlow::Continue(()))) {
        return taken;
    }
    let fault = match read {
        Ok(()) => storage.damage(&name, "is damaged: it ends too early"),
        Err(fault) if fault.is_loss() => fault,
        Err(error) => return Err(error),
    };
    for number in number.max(wanted.start)..wanted.end {
        if take(number, Err(fault.clone()))?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A storage location with the batches 0 to 19. The data of each is its number.
    fn storage() -> (tempfile::TempDir, Storage) {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::at(directory.path());
        for number in 0..20 {
            let bytes = object::encode(number, &Batch::default(), &[&[number as u8]]).unwrap();
            storage.write(&BATCHES.name(number), &bytes).unwrap();
        }
        (directory, storage)
    }

    fn merge_and_delete(storage: &Storage, numbers: Range<u64>) {
        assert_eq!(merge(storage, numbers.clone()), Ok(Merged { end: numbers.end, is_lost: false }));
        storage.delete(&numbers.map(|number| BATCHES.name(number)).collect::<Vec<_>>()).unwrap();
    }

    fn read(storage: &Storage, numbers: Range<u64>, mut meanwhile: impl FnMut(u64)) -> Vec<Option<u8>> {
        let mut all = Vec::new();
        let take = |number, found: Outcome<Found<'_>>| {
            meanwhile(number);
            all.push(found.and_then(|found| found.decode()).ok().map(|(_, data)| data[0]));
            Ok(ControlFlow::Continue(()))
        };
        for_each(storage, numbers, take).unwrap();
        all
    }

    #[test]
    fn a_reader_finds_batches_that_are_merged_meanwhile() {
        let (_directory, storage) = storage();
        merge_and_delete(&storage, 0..4);
        let meanwhile = |number| {
            if number == 5 {
                merge_and_delete(&storage, 4..18);
            }
        };
        assert_eq!(read(&storage, 2..20, meanwhile), Vec::from_iter((2..20).map(Some)));
    }

    #[test]
    fn damage_is_not_merged_and_is_found_in_a_pack() {
        let (directory, storage) = storage();
        storage.replace(&BATCHES.name(3), b"other").unwrap();
        assert_eq!(merge(&storage, 0..20), Ok(Merged { end: 3, is_lost: true }));
        let path = directory.path().join(pack_name(&(0..3)));
        let bytes = std::fs::read(&path).unwrap();
        for index in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[index] ^= 4;
            for damaged in [&changed, &bytes[..index]] {
                std::fs::write(&path, damaged).unwrap();
                let found = read(&storage, 0..3, |_| {});
                assert!(found.len() == 3 && found.contains(&None), "{index}");
            }
        }
    }
}
