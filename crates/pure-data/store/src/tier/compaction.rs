//! Frees the disk: copies the live records of the emptiest segment, and drops that segment. It also empties
//! the segments in an earlier `disk-tier-dir`.
//!
//! A segment stays until its last entry has left it. So a fault here could waste room, but not lose a value.

use super::files::Files;
use super::scan::{Live, Scan, Step};
use super::segment::Segment;
use crate::database::{Database, Sums};
use std::sync::Arc;

/// Compaction begins when the files have this many percent of the size of their records. Random overwrites
/// then write each byte less than twice.
const FILES_MAX_PERCENT: u64 = 145;
/// It also begins when less than this part of the room is free.
const FREE_SHARE: u64 = 8;
/// This part of the room is reserved for its copies.
const RESERVED_SHARE: u64 = 16;
/// It takes a segment only if this part of it is garbage. The padding of blocks is less, so it always gains.
const GARBAGE_SHARE: u64 = 8;

#[derive(Debug, Default)]
pub(super) struct Compaction {
    /// The number of the segment that is being emptied, and its scan.
    running: Option<(u64, Scan)>,
    /// The garbage that it has passed, less the bytes of new records since. New records wait while this is
    /// not positive. So they cannot outrun it, and never wait for a whole segment.
    credit_bytes: i64,
}

/// The place to which live records go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Disk,
    /// The tier has been turned off.
    Memory,
}

impl Compaction {
    pub fn scan(&self) -> Option<&Scan> {
        self.running.as_ref().map(|(_, scan)| scan)
    }

    /// Whether the files leave room for a new record.
    pub fn leaves_room(&self, files: &Files) -> bool {
        let max_bytes = files.room_bytes() - files.room_bytes() / RESERVED_SHARE;
        files.books.file_bytes.read() < max_bytes && (self.running.is_none() || self.credit_bytes > 0)
    }

    pub fn note_new_record(&mut self, bytes: u32) {
        self.credit_bytes = if self.running.is_some() { self.credit_bytes - i64::from(bytes) } else { 0 };
    }

    /// Empties one block, if a compaction is due.
    pub fn step(&mut self, databases: &mut [Database], files: &mut Files, target: Target) -> Step {
        let record_bytes = Sums::of_all(databases).record_bytes;
        if self.running.is_none() {
            self.running = choose(files, record_bytes, target).map(|own| (own.number, Scan::new([own])));
        }
        let Some((number, scan)) = &mut self.running else { return Step::End };
        if target == Target::Disk && !files.takes_records() {
            return if files.error().is_some() { Step::End } else { Step::AwaitsDisk };
        }
        let mut live_bytes = 0;
        let mut has_failed = false;
        let step = scan.step(databases, |databases, live| {
            live_bytes += live.record.length() as i64;
            match target {
                Target::Disk => has_failed |= copy(databases, files, &live, record_bytes).is_none(),
                Target::Memory => bring_back(databases, &live),
            }
        });
        files.submit();
        match step {
            // The segment keeps the records that could not be copied.
            Step::Block(_) if has_failed => self.running = None,
            Step::Block(bytes) => {
                let max_bytes = files.segment_bytes(record_bytes).cast_signed();
                // A change of the directory has no garbage to gain, and must not stop the writers.
                let kept_bytes = if files.is_left_behind(*number) { 0 } else { live_bytes };
                self.credit_bytes = (self.credit_bytes + bytes.cast_signed() - kept_bytes).min(max_bytes);
            }
            Step::AwaitsDisk => {}
            Step::End => {
                files.remove(*number);
                self.running = None;
                return Step::Block(0);
            }
        }
        step
    }
}

fn choose(files: &Files, record_bytes: u64, target: Target) -> Option<&Arc<Segment>> {
    let oldest = files.segments().next()?;
    if target == Target::Memory || files.is_left_behind(oldest.number) {
        return Some(oldest);
    }
    let wanted_bytes = record_bytes / 100 * FILES_MAX_PERCENT + files.segment_bytes(0);
    if files.listed_bytes() <= wanted_bytes.min(files.room_bytes() - files.room_bytes() / FREE_SHARE) {
        return None;
    }
    let live_permille = |segment: &Segment| segment.live_bytes() * 1000 / segment.file_bytes().max(1);
    let emptiest = files.complete_segments().min_by_key(|segment| live_permille(segment));
    emptiest.filter(|segment| live_permille(segment) < 1000 - 1000 / GARBAGE_SHARE)
}

/// Returns `None` if no file can be created.
fn copy(databases: &mut [Database], files: &mut Files, live: &Live<'_>, record_bytes: u64) -> Option<()> {
    let dictionary = live.segment.dictionary(live.record);
    let (segment, extent) =
        files.append(live.record.owner, dictionary.as_ref(), live.record.body, record_bytes)?;
    files.books.copied_bytes.add(extent.length.into());
    let database = &mut databases[live.database];
    let moved = database.entry(live.found).shrunk().map(|shrunk| shrunk.to_cold(&segment, extent));
    database.reform(live.found, moved);
    Some(())
}

fn bring_back(databases: &mut [Database], live: &Live<'_>) {
    let plain = live.to_plain(databases);
    databases[live.database].reform(live.found, Some(plain));
    databases[live.database].enlist(live.found);
}
