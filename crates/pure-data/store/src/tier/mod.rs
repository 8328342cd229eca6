//! The disk tier: moves the values that are not in use into files, and reads them back.
//! `docs/development/disk-tier.md` has the design.
//!
//! ```text
//!  plain or compressed ── the hand ──▶ cold and closed ── a read ──▶ cold and open
//!          ▲                                  ▲                           │
//!          │                                  └──────── the hand ─────────┤
//!          └─────────────────────────── a change ─────────────────────────┘
//! ```

mod compaction;
mod disk;
mod files;
mod hand;
mod reads;
mod record;
mod rule;
mod scan;
mod segment;
mod writer;

pub use disk::{Disk, Operation, PAGE_BYTES, SegmentFile, Transfer, TransferResult};
pub use reads::Demand;
pub(crate) use reads::ParallelReads;
pub(crate) use record::Extent;
pub use rule::Rule;
pub(crate) use segment::Segment;

use crate::database::{Database, Found, Handle, Sums};
use crate::entry::{Entry, FLAT_MAX_BYTES, Flat};
use crate::relief::{Awaited, BATCH_BYTES, Need, Relief};
use files::Files;
use reads::Reads;
use scan::{Scan, Step};
use segment::Books;
use shoal_compression::Codec;
use std::ops::Range;
use std::sync::Arc;
use writer::Writer;

/// The smallest `disk-tier-size`.
pub const SIZE_MIN_BYTES: u64 = 1 << 20;
/// A smaller value would free too little for the cost of a read.
const MOVABLE_MIN_BYTES: usize = 64;
/// A value may have this part of `disk-tier-size`.
const MOVABLE_MAX_SHARE: u64 = 64;
/// One request can read this part of the memory limit in the background.
const DEMAND_SHARE: u64 = 16;
/// Beside a disk with room, compression leaves this part of the memory limit to the values in use.
const SPARED_SHARE: u64 = 64;
/// A command that has read this much itself closes these values again.
const UNANNOUNCED_MAX_BYTES: usize = 2 << 20;
/// A snapshot reads whole segments if it needs at least this part of the keys.
const SCANNED_SHARE: u64 = 8;
/// The time between two reviews of the files.
const REVIEW_US: u64 = 1_000_000;
/// A disk is stalled if a transfer has not ended after this time.
const STALL_US: u64 = 5_000_000;

#[derive(Clone, Debug)]
pub struct Settings {
    pub disk: Arc<dyn Disk>,
    pub directory: String,
    /// The most bytes for all files. With 0, the cold values return to the memory.
    pub size_bytes: u64,
    /// The memory limit, and the memory of the process.
    pub limit_bytes: u64,
    pub used_bytes: fn() -> u64,
    /// Each value becomes cold soon after its use, even with free memory. This is for tests.
    pub is_eager: bool,
}

/// The parts of a keyspace on which the tier works.
#[derive(Debug)]
pub struct Data<'a> {
    pub(crate) databases: &'a mut [Database],
    /// `None` without `value-compression`.
    pub(crate) codec: Option<&'a mut Codec>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    Ready,
    /// The records fill the capacity.
    Full,
    /// Old values that a snapshot still needs fill the files, so writers wait for its end.
    Held,
    /// A transfer has not ended for several seconds.
    Stalled,
    /// A file cannot be created or written.
    Failing,
    /// The tier is turned off, and some values are still cold.
    Draining,
    #[default]
    Off,
}

/// The account of the disk tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Balance {
    pub state: State,
    pub values: u64,
    /// The size of the cold values in their plain form, that of their records, and that of the files.
    pub plain_bytes: u64,
    pub record_bytes: u64,
    pub file_bytes: u64,
    /// The most bytes that the records may have.
    pub capacity_bytes: u64,
    /// The memory of the values that could become cold, and that of the cold values that are open.
    pub movable_bytes: u64,
    pub open_bytes: u64,
    /// The part of these that the server would free before it evicts a key or refuses a write.
    pub freeable_bytes: u64,
}

/// The work of the disk since the start, or since CONFIG RESETSTAT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The reads of single values: in the background, and while the whole server has waited.
    pub reads: u64,
    pub blocking_reads: u64,
    pub written_bytes: u64,
    /// The part of the written bytes that compaction has copied.
    pub copied_bytes: u64,
}

/// The size of an entry while its value is cold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColdSize {
    pub memory_bytes: u64,
    pub record_bytes: u64,
}

#[derive(Debug)]
pub struct Tier {
    settings: Settings,
    writer: Writer,
    reads: Reads,
    has_queued_reads: bool,
    /// The closed values that the running command has looked up, and their size.
    unannounced: Vec<(usize, Handle)>,
    unannounced_bytes: usize,
    /// It gives the running snapshot the cold values before its walk begins.
    snapshot_scan: Option<Scan>,
    /// The time since the last review of the files.
    reviewed_us: u64,
    /// A transfer that was running at an earlier period, and the time since then.
    watched: Option<(Arc<Transfer>, u64)>,
}

impl Settings {
    pub fn is_on(&self) -> bool {
        self.size_bytes > 0
    }

    fn movable_sizes(&self) -> Range<usize> {
        let max_bytes = (self.size_bytes / MOVABLE_MAX_SHARE).min(FLAT_MAX_BYTES as u64) as usize;
        (if self.is_eager { 1 } else { MOVABLE_MIN_BYTES })..max_bytes + 1
    }
}

impl ColdSize {
    /// The size of a plain entry in a tier of at least 64 MiB. `None` if its value stays in memory.
    pub fn of(plain: &Entry) -> Option<Self> {
        let flat = Flat::of(plain).filter(|flat| flat.bytes.len() >= MOVABLE_MIN_BYTES)?;
        let record_bytes = (record::HEADER_BYTES + flat.bytes.len()) as u64;
        Some(Self { memory_bytes: flat.cold_entry_bytes() as u64, record_bytes })
    }
}

/// The `disk-tier-size` for records of this size, of which the largest has `largest_bytes`.
pub fn size_for(record_bytes: u64, largest_bytes: u64) -> u64 {
    (record_bytes.div_ceil(files::CAPACITY_FIFTHS) * 5).max(largest_bytes * MOVABLE_MAX_SHARE)
}

/// The `maxmemory` for keys and resident values of this size.
pub fn limit_for(memory_bytes: u64) -> u64 {
    memory_bytes + memory_bytes.div_ceil(writer::RESERVED_SHARE - 1)
}

/// The most bytes that the records may have with this `disk-tier-size`.
pub fn capacity_bytes(size_bytes: u64) -> u64 {
    Files::capacity_of(size_bytes)
}

impl State {
    /// The word in INFO.
    pub fn word(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Full => "full",
            Self::Held => "held",
            Self::Stalled => "stalled",
            Self::Failing => "failing",
            Self::Draining => "draining",
            Self::Off => "off",
        }
    }
}

impl Balance {
    /// The bytes that further records may have.
    pub fn free_bytes(&self) -> u64 {
        self.capacity_bytes.saturating_sub(self.record_bytes)
    }

    /// Whether the records exceed the capacity by more than the last one can, because the disk has lost room.
    pub(crate) fn is_overfull(&self) -> bool {
        self.record_bytes > self.capacity_bytes + 2 * self.capacity_bytes / MOVABLE_MAX_SHARE
    }

    /// Whether the cold values of a second dataset like this one would fit. It gets no memory for values.
    pub fn has_room_for_copy(&self) -> bool {
        self.values == 0 || self.free_bytes() >= self.record_bytes + self.movable_bytes
    }
}

impl Tier {
    pub(crate) fn new(databases: &mut [Database], settings: Settings) -> Self {
        Self::with_books(databases, settings, Arc::default())
    }

    /// The tier of an empty keyspace that can replace this one. Both share the room.
    pub(crate) fn sibling(&self, databases: &mut [Database]) -> Self {
        Self::with_books(databases, self.settings.clone(), Arc::clone(&self.writer.files.books))
    }

    fn with_books(databases: &mut [Database], settings: Settings, books: Arc<Books>) -> Self {
        let mut writer = Writer::new(Files::new(&settings, books));
        writer.configure(databases, &settings);
        Self {
            settings,
            writer,
            reads: Reads::default(),
            has_queued_reads: false,
            unannounced: Vec::new(),
            unannounced_bytes: 0,
            snapshot_scan: None,
            reviewed_us: 0,
            watched: None,
        }
    }

    pub(crate) fn configure(&mut self, databases: &mut [Database], settings: Settings) {
        self.writer.configure(databases, &settings);
        self.settings = settings;
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether a key can have a cold value.
    #[inline]
    pub fn has_files(&self) -> bool {
        !self.writer.files.is_empty()
    }

    /// Whether the tier is turned off, and may still have cold values.
    pub fn is_draining(&self) -> bool {
        !self.settings.is_on() && self.has_files()
    }

    /// The reason of [`State::Failing`].
    pub fn error(&self) -> Option<&str> {
        self.writer.files.error()
    }

    pub(crate) fn balance(&self, databases: &[Database]) -> Balance {
        let sums = Sums::of_all(databases);
        let files = &self.writer.files;
        let capacity_bytes = capacity_bytes(files.room_bytes());
        let state = match self.settings.is_on() {
            _ if self.watched.as_ref().is_some_and(|(_, age_us)| *age_us >= STALL_US) => State::Stalled,
            false if sums.cold_values == 0 => State::Off,
            false => State::Draining,
            true if files.error().is_some() => State::Failing,
            true if sums.record_bytes >= capacity_bytes => State::Full,
            true if !self.writer.lacks_files() => State::Ready,
            true if files.will_shrink(sums.record_bytes) => State::Held,
            true => State::Full,
        };
        Balance {
            state,
            values: sums.cold_values,
            plain_bytes: sums.cold_plain_bytes,
            record_bytes: sums.record_bytes,
            file_bytes: files.books.file_bytes.read(),
            capacity_bytes,
            movable_bytes: sums.movable_bytes,
            open_bytes: files.open_bytes.read(),
            freeable_bytes: self.writer.freeable_bytes(sums),
        }
    }

    pub fn traffic(&self) -> Traffic {
        let books = &self.writer.files.books;
        Traffic {
            reads: books.reads.read(),
            blocking_reads: books.blocking_reads.read(),
            written_bytes: books.written_bytes.read(),
            copied_bytes: books.copied_bytes.read(),
        }
    }

    pub fn reset_traffic(&self) {
        let books = &self.writer.files.books;
        for counter in [&books.reads, &books.blocking_reads, &books.written_bytes, &books.copied_bytes] {
            counter.reset();
        }
    }

    /// The memory that is not data: the blocks on their way to the disk and back. It includes the memory of
    /// reads as far as no value can make room for them, because a read must not cost a key.
    pub(crate) fn memory_bytes(&self, databases: &[Database]) -> u64 {
        let scans = self.snapshot_scan.iter().chain(self.writer.scan());
        let block_bytes = self.writer.files.memory_bytes() + scans.map(Scan::memory_bytes).sum::<u64>();
        block_bytes + self.writer.lacking_bytes(databases, self.reads.memory_max_bytes())
    }

    /// Queues the read of a key's value if it is cold, and adds it to the demand of a request.
    pub fn fetch(&mut self, data: &mut Data<'_>, index: usize, key: &[u8], now_ms: u64, demand: &mut Demand) {
        let database = &mut data.databases[index];
        let Some(found) = database.find(key) else { return };
        let mut entry = database.entry_to_reform(found);
        if entry.expiry_ms().is_some_and(|at_ms| at_ms <= now_ms) {
            return;
        }
        // The values that are in memory must stay there while the request waits for the others.
        entry.set_recent(true);
        drop(entry);
        let max_bytes = (self.settings.limit_bytes / DEMAND_SHARE).max(BATCH_BYTES);
        self.reads.begin(database, found, demand, max_bytes, &self.writer.files.books);
        self.has_queued_reads |= !demand.is_empty();
    }

    /// Begins the queued reads, and opens the values that have arrived. Call it in each turn.
    pub fn exchange(&mut self, data: &mut Data<'_>) {
        self.unannounced.clear();
        self.unannounced_bytes = 0;
        self.has_queued_reads = false;
        self.writer.files.submit();
        self.reads.end(data.databases);
    }

    /// Whether reads may wait for the next [`Tier::exchange`].
    #[inline]
    pub fn has_queued_reads(&self) -> bool {
        self.has_queued_reads
    }

    /// Works in the background for one slice. `free_bytes` is the memory that cold values may take when
    /// the tier is off. Returns whether more work is ready.
    pub fn work(&mut self, data: &mut Data<'_>, has_readers: bool, free_bytes: u64) -> bool {
        if !self.settings.is_on() {
            return self.has_files() && self.writer.drain(data, free_bytes);
        }
        let has_more = self.writer.work(data);
        // The values that were read for a request must stay open until it has run.
        if self.settings.is_eager && !has_readers && self.reads.is_empty() {
            let relief = self.writer.relieve(data, Need { blocks: false, ..Need::ALL });
            self.writer.files.write_tail();
            return has_more || relief == Relief::Continues;
        }
        has_more
    }

    /// Call it regularly, with the time since the last call.
    pub fn pass_time(&mut self, period_us: u64) {
        self.watched.take_if(|(transfer, _)| transfer.has_ended());
        match &mut self.watched {
            Some((_, age_us)) => *age_us += period_us,
            None => self.watched = self.running_transfer().map(|transfer| (transfer, 0)),
        }
        self.reviewed_us += period_us;
        if self.reviewed_us >= REVIEW_US {
            self.reviewed_us = 0;
            self.writer.review();
        }
    }

    /// A command has looked a key up, and may open its value.
    #[inline(never)]
    pub(crate) fn note_use(&mut self, databases: &mut [Database], index: usize, found: Found) {
        let mut entry = databases[index].entry_to_reform(found);
        let Some((is_open, plain_bytes)) = entry.cold().map(|cold| (cold.is_open, cold.plain_bytes)) else {
            if !entry.is_recent() {
                entry.set_recent(true);
            }
            return;
        };
        // A value that is read only once leaves first. So a scan displaces few popular values.
        let is_repeated = entry.replace_use(true) == Some(true);
        entry.set_recent(is_repeated);
        drop(entry);
        if !is_open {
            self.add_unannounced(databases, index, found.handle(), plain_bytes);
        }
    }

    /// The need for compression while the tier can free memory too. Nothing is lost then without a cycle.
    pub(crate) fn need_of_compression(&self, databases: &[Database], need: Need) -> Option<Need> {
        let spared_bytes = need.spared_bytes.max(self.settings.limit_bytes / SPARED_SHARE);
        self.writer.can_move(Sums::of_all(databases)).then_some(Need {
            awaited: Awaited::None,
            spared_bytes,
            ..need
        })
    }

    /// Moves and closes values for at most one slice.
    pub(crate) fn relieve(&mut self, data: &mut Data<'_>, need: Need) -> Relief {
        let could_move = self.writer.can_move(Sums::of_all(data.databases));
        let batch_bytes = BATCH_BYTES.min(self.settings.limit_bytes / 1024);
        match self.writer.relieve(data, Need { bytes: need.bytes.max(batch_bytes), ..need }) {
            // Compression has held back so far.
            Relief::Exhausted if could_move && !self.writer.can_move(Sums::of_all(data.databases)) => {
                Relief::Continues
            }
            relief => relief,
        }
    }

    /// Keeps the memory within its limit while a file is loaded.
    pub(crate) fn load(&mut self, data: &mut Data<'_>) {
        let Settings { used_bytes, limit_bytes, .. } = self.settings;
        while let bytes @ 1.. = used_bytes().saturating_sub(limit_bytes + self.memory_bytes(data.databases)) {
            if self.relieve(data, Need { bytes, ..Need::ALL }) == Relief::Exhausted {
                return;
            }
        }
    }

    /// A snapshot of this many of all keys begins.
    pub(crate) fn begin_snapshot(&mut self, wanted_keys: u64, keys: u64) {
        let scans = self.has_files() && wanted_keys >= keys / SCANNED_SHARE;
        self.snapshot_scan = scans.then(|| Scan::new(self.writer.files.segments()));
    }

    /// Gives the snapshot the values of one block. Returns false if it is the turn of its walk. That walk
    /// takes each value that the scan has missed, so a caller that cannot wait leaves all to it.
    pub(crate) fn continue_snapshot(&mut self, data: &mut Data<'_>, budget_bytes: u64) -> bool {
        if budget_bytes == u64::MAX {
            self.end_snapshot();
        }
        let Some(scan) = &mut self.snapshot_scan else { return false };
        if budget_bytes > 0 {
            let step = scan.step(data.databases, |databases, live| {
                if databases[live.database].is_unsaved(live.found) {
                    let plain = live.to_plain(databases);
                    databases[live.database].save_early(live.found, plain);
                }
            });
            self.writer.files.submit();
            if step == Step::End {
                self.end_snapshot();
            }
        }
        self.snapshot_scan.is_some()
    }

    /// Whether the running snapshot cannot continue before a read has ended.
    pub fn delays_snapshot(&self) -> bool {
        self.snapshot_scan.as_ref().is_some_and(|scan| scan.running_read().is_some())
    }

    pub(crate) fn end_snapshot(&mut self) {
        self.snapshot_scan = None;
    }

    /// See [`crate::Keyspace::for_each_cold`].
    pub(crate) fn for_each_cold(&self, databases: &[Database], mut visit: impl FnMut(usize, &Entry)) {
        let mut values = 0;
        for segment in self.writer.files.segments().filter(|segment| segment.live_bytes() > 0) {
            scan::visit_all(databases, segment, |live| {
                values += 1;
                visit(live.database, &live.to_plain(databases));
            });
        }
        assert_eq!(values, Sums::of_all(databases).cold_values, "a snapshot must not lack a cold value");
    }

    /// Bounds the memory of a command that reads many values itself, such as SORT with BY.
    fn add_unannounced(&mut self, databases: &mut [Database], index: usize, handle: Handle, bytes: usize) {
        if self.unannounced_bytes > UNANNOUNCED_MAX_BYTES {
            self.unannounced_bytes = 0;
            for (index, handle) in self.unannounced.drain(..) {
                if let Some(found) = databases[index].find_handle(handle) {
                    databases[index].entry_to_reform(found).close();
                }
            }
        }
        self.unannounced.push((index, handle));
        self.unannounced_bytes += bytes + size_of::<(usize, Handle)>();
    }

    fn running_transfer(&self) -> Option<Arc<Transfer>> {
        let write = self.writer.files.running_write().map(|(_, write)| write);
        let scans = self.snapshot_scan.iter().chain(self.writer.scan());
        let block = scans.filter_map(Scan::running_read).map(|(_, read)| read).next();
        write.or(block).or(self.reads.oldest()).cloned()
    }
}

#[cfg(test)]
mod tests;
