//! Frees memory: writes the values that the hand has chosen, and closes those that have a record already.

use super::compaction::{Compaction, Target};
use super::files::Files;
use super::hand::{Cursor, Hand, Motion};
use super::record::Owner;
use super::scan::{Scan, Step};
use super::{Data, Rule, Settings};
use crate::database::{Database, Found, Sums};
use crate::entry::{COMPRESSED_MAX_BYTES, Entry, FLAT_MAX_BYTES, Flat};
use crate::relief::{Need, Relief};
use shoal_compression::{Codec, Dictionary, Frame, looks_random};
use std::ops::Range;
use std::sync::Arc;

/// This part of the memory limit stays for the values in use. If the keys leave less, the policy of eviction
/// applies. It also bounds the keys that the hand passes for each freed byte.
pub(super) const RESERVED_SHARE: u64 = 32;
/// The work between two turns of the clients, as a number of copied bytes. It takes about half a millisecond.
const SLICE_WORK: u64 = 512 << 10;
/// The work of passing a key, of giving one another form, and of compressing a byte.
const VISIT_WORK: u64 = 16;
const REFORM_WORK: u64 = 400;
const COMPRESSION_WORK: u64 = 6;
/// A hand that has freed nothing in this many rounds will find nothing. The last of them also takes the
/// values that are in use.
const FUTILE_ROUNDS_MAX: u32 = 3;
/// A frame on the disk must be smaller than its value by this part.
const GAIN_SHARE: usize = 8;
/// Records keep their dictionaries in memory. While there are more than these, new records stay plain.
const DICTIONARIES_MAX: u64 = 32;

#[derive(Debug)]
pub(super) struct Writer {
    pub files: Files,
    compaction: Compaction,
    hand: Hand,
    /// The rounds of the hand since it has freed memory.
    futile_rounds: u32,
    /// The open values that it has not found, because they are outside of the databases. A flush leaves such
    /// values until they are freed.
    stray_bytes: u64,
    /// The next keys that were counted by an older rule for movable values.
    recount: Option<Cursor>,
    movable_sizes: Range<usize>,
    reserved_bytes: u64,
}

/// The thing for which a new record must wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    Writes,
    Compaction,
}

impl Writer {
    pub fn new(files: Files) -> Self {
        Self {
            files,
            compaction: Compaction::default(),
            hand: Hand::default(),
            futile_rounds: 0,
            stray_bytes: 0,
            recount: None,
            movable_sizes: 0..0,
            reserved_bytes: 0,
        }
    }

    pub fn configure(&mut self, databases: &mut [Database], settings: &Settings) {
        self.files.configure(settings);
        self.reserved_bytes = if settings.is_eager { 0 } else { settings.limit_bytes / RESERVED_SHARE };
        let sizes = settings.movable_sizes();
        if sizes != self.movable_sizes {
            for (number, database) in (0..).zip(databases.iter_mut()) {
                database.count_residents(number, sizes.clone());
            }
            self.recount = databases.iter().any(|database| !database.is_empty()).then(Cursor::default);
            self.movable_sizes = sizes;
        }
    }

    pub fn scan(&self) -> Option<&Scan> {
        self.compaction.scan()
    }

    pub fn review(&mut self) {
        self.files.review();
        self.stray_bytes = 0;
    }

    pub fn freeable_bytes(&self, sums: Sums) -> u64 {
        let movable_bytes = sums.movable_bytes.min(self.room_bytes(sums));
        let unreserved_bytes = (sums.movable_bytes + self.open_bytes()).saturating_sub(self.reserved_bytes);
        unreserved_bytes.min(movable_bytes + self.closable_bytes())
    }

    /// The part of the running reads and of the reserved open values for which the disk lacks the room to
    /// take other values.
    pub fn lacking_bytes(&self, databases: &[Database], read_bytes: u64) -> u64 {
        let wanted_bytes = read_bytes + self.open_bytes().min(self.reserved_bytes);
        // The size of the files spares the sums, which take longer.
        let upper_sums =
            Sums { record_bytes: self.files.listed_bytes() + self.files.memory_bytes(), ..Sums::default() };
        if self.room_bytes(upper_sums) >= wanted_bytes {
            return 0;
        }
        wanted_bytes.saturating_sub(self.room_bytes(Sums::of_all(databases)))
    }

    /// Whether the disk has room, and enough memory holds values for the hand to find them quickly.
    pub fn can_move(&self, sums: Sums) -> bool {
        self.room_bytes(sums) > 0 && sums.movable_bytes + self.open_bytes() > self.reserved_bytes
    }

    /// Whether the files leave no room for a record, and no compaction is making some.
    pub fn lacks_files(&self) -> bool {
        self.scan().is_none() && !self.compaction.leaves_room(&self.files)
    }

    /// Takes one step of the background work. Returns whether more is ready.
    pub fn work(&mut self, data: &mut Data<'_>) -> bool {
        self.files.end_writes();
        self.stray_bytes = self.stray_bytes.min(self.files.open_bytes.read());
        let mut work = 0;
        while self.recount.is_some() && work < SLICE_WORK {
            work += self.recount(data.databases);
        }
        let has_compacted = !self.files.is_empty()
            && matches!(self.compaction.step(data.databases, &mut self.files, Target::Disk), Step::Block(_));
        has_compacted || self.recount.is_some()
    }

    /// Brings the values of one block back, if the memory has room. Returns whether more is ready.
    pub fn drain(&mut self, data: &mut Data<'_>, free_bytes: u64) -> bool {
        self.files.end_writes();
        let wanted_bytes = Sums::of_all(data.databases).cold_plain_bytes.min(FLAT_MAX_BYTES as u64);
        free_bytes + self.files.open_bytes.read() >= wanted_bytes
            && matches!(self.compaction.step(data.databases, &mut self.files, Target::Memory), Step::Block(_))
    }

    /// Frees memory for at most one slice.
    pub fn relieve(&mut self, data: &mut Data<'_>, need: Need) -> Relief {
        self.files.end_writes();
        let mut sums = Sums::of_all(data.databases);
        let mut freed_bytes = 0;
        let mut work = 0;
        while freed_bytes < need.bytes && work < SLICE_WORK {
            let can_move = self.can_move(sums);
            let can_close = self.closable_bytes() > 0;
            if !can_move && !can_close {
                if self.recount.is_none() {
                    return Relief::Exhausted;
                }
                work += self.recount(data.databases);
                sums = Sums::of_all(data.databases);
                continue;
            }
            let obstacle = if can_move { self.obstacle() } else { None };
            if let Some(obstacle) = obstacle {
                let relief = self.remove(obstacle, data.databases, need.blocks);
                // Readers do not wait for writes, so their values must be closed meanwhile.
                let closes = relief == Relief::Exhausted || need.bytes > self.reserved_bytes / 2;
                if relief == Relief::Continues || !(can_close && closes) {
                    return relief;
                }
            }
            let (own_work, bytes) = self.turn_hand(data, &mut sums, can_move && obstacle.is_none());
            work += own_work;
            freed_bytes += bytes;
        }
        if work < SLICE_WORK { Relief::Enough } else { Relief::Continues }
    }

    /// The bytes that further records may have.
    fn room_bytes(&self, sums: Sums) -> u64 {
        let capacity_bytes = Files::capacity_of(self.files.room_bytes());
        if self.files.error().is_some() { 0 } else { capacity_bytes.saturating_sub(sums.record_bytes) }
    }

    fn closable_bytes(&self) -> u64 {
        self.open_bytes().saturating_sub(self.reserved_bytes)
    }

    fn open_bytes(&self) -> u64 {
        self.files.open_bytes.read().saturating_sub(self.stray_bytes)
    }

    fn obstacle(&self) -> Option<Obstacle> {
        if !self.files.takes_records() {
            Some(Obstacle::Writes)
        } else {
            (!self.compaction.leaves_room(&self.files)).then_some(Obstacle::Compaction)
        }
    }

    /// Returns [`Relief::Continues`] after a step towards the removal of an obstacle.
    fn remove(&mut self, obstacle: Obstacle, databases: &mut [Database], blocks: bool) -> Relief {
        let step = match obstacle {
            Obstacle::Writes => Step::AwaitsDisk,
            Obstacle::Compaction => self.compaction.step(databases, &mut self.files, Target::Disk),
        };
        match step {
            Step::Block(_) => Relief::Continues,
            Step::AwaitsDisk if !Rule::WritersWait.applies() => Relief::Exhausted,
            Step::AwaitsDisk if blocks => {
                self.wait();
                Relief::Continues
            }
            Step::AwaitsDisk => Relief::AwaitsDisk,
            Step::End if !blocks && self.files.will_shrink(Sums::of_all(databases).record_bytes) => {
                Relief::AwaitsDisk
            }
            Step::End => Relief::Exhausted,
        }
    }

    fn wait(&self) {
        if let Some((segment, write)) = self.files.running_write() {
            segment.file.wait(write);
        } else if let Some((segment, read)) = self.scan().and_then(Scan::running_read) {
            segment.file.wait(read);
        }
    }

    /// Returns the work.
    fn recount(&mut self, databases: &mut [Database]) -> u64 {
        let next = self.recount.as_mut().and_then(|cursor| cursor.next_segment(databases));
        if next.is_none() {
            self.recount = None;
        }
        VISIT_WORK * (1 + next.map_or(0, |(index, segment)| databases[index].recount_residents(segment)))
    }

    /// Returns the work and the freed bytes.
    fn turn_hand(&mut self, data: &mut Data<'_>, sums: &mut Sums, may_move: bool) -> (u64, u64) {
        let (index, found) = match self.hand.step(data.databases, self.futile_rounds == FUTILE_ROUNDS_MAX - 1)
        {
            Motion::Chosen(index, found) => (index, found),
            Motion::Passed(keys) => return (keys * VISIT_WORK, 0),
            Motion::RoundEnded => {
                self.futile_rounds = (self.futile_rounds + 1) % FUTILE_ROUNDS_MAX;
                if self.futile_rounds == 0 {
                    self.stray_bytes = self.files.open_bytes.read();
                }
                return (VISIT_WORK, 0);
            }
        };
        let database = &mut data.databases[index];
        let mut entry = database.entry_to_reform(found);
        if let Some(bytes) = entry.cold().filter(|cold| cold.is_open).map(|cold| cold.plain_bytes) {
            entry.close();
            self.futile_rounds = 0;
            return (REFORM_WORK, bytes as u64);
        }
        let moves = may_move && entry.is_movable();
        drop(entry);
        if !moves {
            return (VISIT_WORK, 0);
        }
        self.futile_rounds = 0;
        let before = database.resident_sums();
        self.write_out(database, found, data.codec.as_deref_mut(), sums.record_bytes);
        let after = database.resident_sums();
        let freed_bytes = before.movable_bytes - after.movable_bytes;
        sums.movable_bytes -= freed_bytes;
        sums.record_bytes += after.record_bytes - before.record_bytes;
        let byte_work = if data.codec.is_some() { COMPRESSION_WORK } else { 1 };
        (REFORM_WORK + (after.cold_plain_bytes - before.cold_plain_bytes) * byte_work, freed_bytes)
    }

    /// Makes a value cold, unless no file can be created. Its record stays in memory until it is written.
    fn write_out(
        &mut self,
        database: &mut Database,
        found: Found,
        codec: Option<&mut Codec>,
        record_bytes: u64,
    ) {
        let number = database.residents().map_or(0, |residents| residents.number);
        let owner = Owner { database: number, handle: found.handle() };
        let codec = codec.filter(|codec| codec.usage().dictionaries <= DICTIONARIES_MAX);
        let cold = self.write_record(&database.entry(found), owner, codec, record_bytes);
        match cold {
            Some(cold) => database.reform(found, Some(cold)),
            None if self.files.error().is_none() => database.keep_resident(found),
            None => {}
        }
    }

    fn write_record(
        &mut self,
        entry: &Entry,
        owner: Owner,
        codec: Option<&mut Codec>,
        record_bytes: u64,
    ) -> Option<Entry> {
        let mut append = |dictionary: Option<&Arc<Dictionary>>, body: &[u8]| {
            let (segment, extent) = self.files.append(owner, dictionary, body, record_bytes)?;
            self.compaction.note_new_record(extent.length);
            Some((segment, extent))
        };
        if let (Some(compressed), Some(codec)) = (entry.compressed(), &codec)
            && std::ptr::eq(compressed.dictionary, &**codec.common_dictionary())
        {
            let (segment, extent) = append(Some(codec.common_dictionary()), compressed.frame)?;
            return entry.shrunk().map(|shrunk| shrunk.to_cold(&segment, extent));
        }
        let flat = Flat::of(entry)?;
        let (segment, extent) = match codec.and_then(|codec| frame_of(codec, &flat.bytes)) {
            Some(frame) => append(Some(frame.dictionary), frame.bytes),
            None => append(None, &flat.bytes),
        }?;
        Some(flat.to_cold(&segment, extent))
    }
}

/// A frame for the disk has no exemplar, because that would have to stay in memory.
fn frame_of<'a>(codec: &'a mut Codec, plain: &[u8]) -> Option<Frame<'a>> {
    if plain.len() > COMPRESSED_MAX_BYTES || looks_random(plain) {
        return None;
    }
    codec
        .compress_without_exemplar(plain)
        .filter(|frame| frame.bytes.len() < plain.len() - plain.len() / GAIN_SHARE)
}
