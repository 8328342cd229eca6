//! The segments of a keyspace, the writes to them, and the room that they may take.

use super::disk::{Disk, Operation, Transfer};
use super::record::{Extent, Owner};
use super::segment::{Books, Counter, Segment};
use super::{SIZE_MIN_BYTES, Settings};
use shoal_compression::Dictionary;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Records may fill this many fifths of the room. The rest is for garbage, so that compaction stays cheap.
pub(super) const CAPACITY_FIFTHS: u64 = 4;
/// A segment has this part of the records, and at most this part of the room.
const SEGMENT_SHARE: u64 = 32;
const SEGMENT_MIN_BYTES: u64 = 4 << 20;
/// An offset has 32 bits, and a segment can exceed its size by a block.
const SEGMENT_MAX_BYTES: u64 = 2 << 30;
/// The size of one write, unless a record is longer.
const BLOCK_BYTES: u64 = 256 << 10;
/// Further values wait while this many blocks are not written yet.
const WRITES_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Files {
    disk: Arc<dyn Disk>,
    directory: String,
    /// The number of the first segment in that directory.
    first_number: u64,
    /// `disk-tier-size`, and the part of it for which the disk has room.
    size_bytes: u64,
    room_bytes: u64,
    /// The segments that can have a record of a key, by their numbers.
    segments: BTreeMap<u64, Arc<Segment>>,
    /// The size of these segments.
    listed_bytes: u64,
    /// The one of them that takes new records, and the size at which it is complete.
    active: Option<(Arc<Segment>, u64)>,
    writes: VecDeque<(Arc<Segment>, Arc<Transfer>)>,
    /// The reason why a file cannot be created or written.
    error: Option<String>,
    pub books: Arc<Books>,
    pub open_bytes: Arc<Counter>,
}

impl Files {
    pub fn new(settings: &Settings, books: Arc<Books>) -> Self {
        Self {
            disk: Arc::clone(&settings.disk),
            directory: String::new(),
            first_number: 0,
            size_bytes: 0,
            room_bytes: 0,
            segments: BTreeMap::new(),
            listed_bytes: 0,
            active: None,
            writes: VecDeque::new(),
            error: None,
            books,
            open_bytes: Arc::default(),
        }
    }

    pub fn configure(&mut self, settings: &Settings) {
        if self.directory != settings.directory {
            self.first_number = self.books.segments.read();
            self.error = None;
        }
        if (&self.directory, self.size_bytes) != (&settings.directory, settings.size_bytes) {
            self.complete_active();
            self.directory.clone_from(&settings.directory);
            self.size_bytes = settings.size_bytes;
            self.review();
        }
    }

    /// The most bytes that records may have within this room.
    pub fn capacity_of(room_bytes: u64) -> u64 {
        room_bytes / 5 * CAPACITY_FIFTHS
    }

    pub fn room_bytes(&self) -> u64 {
        self.room_bytes
    }

    pub fn listed_bytes(&self) -> u64 {
        self.listed_bytes
    }

    /// The size of a new segment beside these records.
    pub fn segment_bytes(&self, record_bytes: u64) -> u64 {
        // The padding of a smaller segment would look like garbage, so compaction would never end.
        let max_bytes = (self.room_bytes.max(SIZE_MIN_BYTES) / SEGMENT_SHARE).min(SEGMENT_MAX_BYTES);
        (record_bytes / SEGMENT_SHARE).max(SEGMENT_MIN_BYTES).min(max_bytes)
    }

    /// The memory of the blocks that are not written yet.
    pub fn memory_bytes(&self) -> u64 {
        self.unwritten_bytes() + self.active.as_ref().map_or(0, |(segment, _)| segment.tail_capacity() as u64)
    }

    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    pub fn segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.segments.values()
    }

    /// The segments that take no more records.
    pub fn complete_segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        let active = self.active.as_ref().map(|(segment, _)| segment.number);
        self.segments().filter(move |segment| Some(segment.number) != active)
    }

    /// Whether the files have records beyond those of the keys. A snapshot or a flush holds these, and will
    /// free them.
    pub fn will_shrink(&self, record_bytes: u64) -> bool {
        let live_bytes: u64 = self.segments().map(|segment| segment.live_bytes()).sum();
        live_bytes > record_bytes || self.books.file_bytes.read() > self.listed_bytes
    }

    /// Whether a segment is in an earlier `disk-tier-dir`.
    pub fn is_left_behind(&self, number: u64) -> bool {
        number < self.first_number
    }

    /// Whether the writes leave room for another record.
    pub fn takes_records(&self) -> bool {
        self.writes.len() < WRITES_MAX && self.error.is_none()
    }

    /// The oldest write that has not ended.
    pub fn running_write(&self) -> Option<(&Segment, &Arc<Transfer>)> {
        let (segment, write) = self.writes.iter().find(|(_, write)| !write.has_ended())?;
        Some((segment, write))
    }

    /// Adds a record beside those of `record_bytes`. Returns `None` if no file can be created.
    pub fn append(
        &mut self,
        owner: Owner,
        dictionary: Option<&Arc<Dictionary>>,
        body: &[u8],
        record_bytes: u64,
    ) -> Option<(Arc<Segment>, Extent)> {
        if self.active.is_none() {
            self.begin_segment(record_bytes);
        }
        let (segment, end_bytes) = self.active.clone()?;
        let block_bytes = end_bytes.min(BLOCK_BYTES) as usize;
        let extent = segment.append(owner, dictionary, body, block_bytes);
        if u64::from(extent.offset + extent.length) >= end_bytes || !segment.takes_dictionaries() {
            self.complete_active();
        } else if segment.tail_bytes() >= block_bytes {
            self.write_tail();
        }
        Some((segment, extent))
    }

    /// Writes the records of the active segment that are only in memory.
    pub fn write_tail(&mut self) {
        if let Some((segment, _)) = &self.active
            && let Some(write) = segment.write_tail()
        {
            self.listed_bytes += write.length() as u64;
            self.writes.push_back((Arc::clone(segment), write));
            self.disk.submit();
        }
    }

    /// Frees the blocks that are written. A block whose write has failed stays in memory.
    pub fn end_writes(&mut self) {
        self.writes.retain(|(segment, write)| match write.result.get() {
            Some(Ok(_)) => {
                segment.note_written(write);
                false
            }
            // Compaction copies its records from there to the new directory.
            Some(Err(_)) if segment.number < self.first_number => false,
            Some(Err(error)) => {
                self.error.get_or_insert_with(|| error.clone());
                true
            }
            None => true,
        });
    }

    /// Forgets a segment that has no record of a key. Its file stays until no snapshot needs it.
    pub fn remove(&mut self, number: u64) {
        self.active.take_if(|(segment, _)| segment.number == number);
        self.listed_bytes -= self.segments.remove(&number).map_or(0, |segment| segment.file_bytes());
    }

    /// Frees the segments without records, repeats what has failed, and asks the disk for its room.
    pub fn review(&mut self) {
        let unused =
            self.segments().filter(|segment| segment.live_bytes() == 0).map(|segment| segment.number);
        Vec::from_iter(unused).into_iter().for_each(|number| self.remove(number));
        self.end_writes();
        self.writes.retain(|(segment, write)| !write.has_ended() || segment.live_bytes() > 0);
        self.measure_room();
        if self.error.is_some() {
            self.repeat_writes();
        }
    }

    pub fn submit(&self) {
        self.disk.submit();
    }

    /// An error lasts until all blocks are written, and a file can be created.
    fn repeat_writes(&mut self) {
        for (segment, write) in self.writes.iter_mut().filter(|(_, write)| write.has_ended()) {
            if let (Operation::Write(bytes), Some(Err(_))) = (&write.operation, write.result.get()) {
                *write = segment.queue(write.offset, Operation::Write(Arc::clone(bytes)));
            }
        }
        self.disk.submit();
        if self.writes.is_empty() {
            self.error = (self.size_bytes > 0).then(|| self.disk.create(&self.directory).err()).flatten();
        }
    }

    fn measure_room(&mut self) {
        let free_bytes = (self.size_bytes > 0).then(|| self.disk.free_bytes(&self.directory)).flatten();
        let written_bytes = self.books.file_bytes.read().saturating_sub(self.unwritten_bytes());
        self.room_bytes = self.size_bytes.min(written_bytes.saturating_add(free_bytes.unwrap_or(u64::MAX)));
    }

    fn begin_segment(&mut self, record_bytes: u64) {
        self.measure_room();
        match self.disk.create(&self.directory) {
            Ok(file) => {
                let segment = Arc::new(Segment::new(file, &self.books, &self.open_bytes));
                self.segments.insert(segment.number, Arc::clone(&segment));
                self.active = Some((segment, self.segment_bytes(record_bytes)));
            }
            Err(error) => self.error = Some(error),
        }
    }

    fn complete_active(&mut self) {
        self.write_tail();
        self.active = None;
    }

    fn unwritten_bytes(&self) -> u64 {
        self.writes.iter().map(|(_, write)| write.length() as u64).sum()
    }
}
