//! One append-only file of records. Each cold entry owns a count of its segment, so it stays readable
//! wherever it goes.
//!
//! ```text
//!  written blocks ┃ blocks that are being written ┃ the tail, which grows
//!  on the disk    ┃ still in memory, where reads find them
//! ```

use super::Rule;
use super::disk::{Operation, PAGE_BYTES, SegmentFile, Transfer, TransferResult};
use super::record::{Extent, Owner, Record};
use crate::entry::{Entry, Flat};
use shoal_compression::Dictionary;
use std::borrow::Cow;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// A read that has failed, or has given damaged bytes, is repeated once.
const READ_ATTEMPTS: usize = 2;
/// A record has one byte for the number of its dictionary.
const DICTIONARIES_MAX: usize = u8::MAX as usize;

/// The counters of a server. A keyspace that is being loaded shares them with the one that it will replace.
#[derive(Debug, Default)]
pub(super) struct Books {
    /// The size of all segments that still exist.
    pub file_bytes: Counter,
    pub segments: Counter,
    /// The reads of single values: in the background, and while the server has waited.
    pub reads: Counter,
    pub blocking_reads: Counter,
    pub written_bytes: Counter,
    /// The part of the written bytes that compaction has copied.
    pub copied_bytes: Counter,
}

#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

pub(crate) struct Segment {
    pub(super) number: u64,
    pub(super) file: Arc<dyn SegmentFile>,
    /// The size of the records that have an entry, or a copy of one.
    live_bytes: Counter,
    /// Only the executor changes it, so a forked process can always read it.
    contents: RwLock<Contents>,
    books: Arc<Books>,
    /// The size of the open values of the keyspace.
    open_bytes: Arc<Counter>,
}

#[derive(Default)]
struct Contents {
    /// The blocks before the tail, without their padding.
    blocks: Vec<Extent>,
    unwritten: Vec<(u32, Arc<Vec<u8>>)>,
    tail_offset: u32,
    tail: Vec<u8>,
    dictionaries: Vec<Arc<Dictionary>>,
}

impl Counter {
    pub fn add(&self, count: u64) -> u64 {
        self.0.fetch_add(count, Ordering::Relaxed)
    }

    pub fn subtract(&self, count: u64) {
        self.0.fetch_sub(count, Ordering::Relaxed);
    }

    pub fn read(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

impl Segment {
    pub(super) fn new(file: Arc<dyn SegmentFile>, books: &Arc<Books>, open_bytes: &Arc<Counter>) -> Self {
        Self {
            number: books.segments.add(1),
            file,
            live_bytes: Counter::default(),
            contents: RwLock::default(),
            books: Arc::clone(books),
            open_bytes: Arc::clone(open_bytes),
        }
    }

    pub fn add_record(&self, extent: Extent) {
        self.live_bytes.add(extent.length.into());
    }

    pub fn remove_record(&self, extent: Extent) {
        self.live_bytes.subtract(extent.length.into());
    }

    pub fn add_open(&self, plain_bytes: usize) {
        self.open_bytes.add(plain_bytes as u64);
    }

    pub fn remove_open(&self, plain_bytes: usize) {
        self.open_bytes.subtract(plain_bytes as u64);
    }

    /// Returns the flat bytes of a value, and waits for the disk if necessary.
    pub fn read_value(&self, extent: Extent, plain_bytes: usize) -> Vec<u8> {
        self.books.blocking_reads.add(self.contents().find(extent).is_none().into());
        self.with_record(extent, None, |record| self.decode(record, plain_bytes).into_owned())
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes.read()
    }

    /// The size without the tail.
    pub(super) fn file_bytes(&self) -> u64 {
        self.contents().tail_offset.into()
    }

    pub(super) fn tail_bytes(&self) -> usize {
        self.contents().tail.len()
    }

    /// The memory of the tail.
    pub(super) fn tail_capacity(&self) -> usize {
        self.contents().tail.capacity()
    }

    /// The block with this number, or the tail behind the last block.
    pub(super) fn block(&self, number: usize) -> Option<Extent> {
        let contents = self.contents();
        let tail = Extent { offset: contents.tail_offset, length: contents.tail.len() as u32 };
        let has_tail = number == contents.blocks.len() && tail.length > 0;
        contents.blocks.get(number).copied().or(has_tail.then_some(tail))
    }

    /// Whether a record with any dictionary can follow.
    pub(super) fn takes_dictionaries(&self) -> bool {
        self.contents().dictionaries.len() < DICTIONARIES_MAX
    }

    pub(super) fn dictionary(&self, record: Record<'_>) -> Option<Arc<Dictionary>> {
        let index = record.dictionary.checked_sub(1)?;
        Some(Arc::clone(&self.contents().dictionaries[usize::from(index)]))
    }

    /// Adds a record to the tail. `block_bytes` is the usual size of a block.
    pub(super) fn append(
        &self,
        owner: Owner,
        dictionary: Option<&Arc<Dictionary>>,
        body: &[u8],
        block_bytes: usize,
    ) -> Extent {
        let mut contents = self.contents_mut();
        let record = Record { owner, dictionary: dictionary.map_or(0, |own| contents.number_of(own)), body };
        let length = contents.tail.len();
        let wanted_bytes =
            (length + record.length()).max(block_bytes + PAGE_BYTES).next_multiple_of(PAGE_BYTES);
        contents.tail.reserve_exact(wanted_bytes - length);
        let offset = contents.tail_offset + length as u32;
        record.write(self.number, offset, &mut contents.tail);
        Extent { offset, length: record.length() as u32 }
    }

    /// Makes the tail a block, and queues its write. Returns `None` without a tail.
    pub(super) fn write_tail(&self) -> Option<Arc<Transfer>> {
        let mut contents = self.contents_mut();
        let mut bytes = Some(std::mem::take(&mut contents.tail)).filter(|bytes| !bytes.is_empty())?;
        let offset = contents.tail_offset;
        contents.blocks.push(Extent { offset, length: bytes.len() as u32 });
        bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
        bytes.shrink_to_fit();
        contents.tail_offset += bytes.len() as u32;
        self.books.file_bytes.add(bytes.len() as u64);
        let bytes = Arc::new(bytes);
        if Rule::WriteFirst.applies() {
            contents.unwritten.push((offset, Arc::clone(&bytes)));
        }
        Some(self.queue(offset.into(), Operation::Write(bytes)))
    }

    /// Frees a block whose write has succeeded.
    pub(super) fn note_written(&self, write: &Transfer) {
        self.books.written_bytes.add(write.length() as u64);
        self.contents_mut().unwritten.retain(|(offset, _)| u64::from(*offset) != write.offset);
    }

    pub(super) fn queue(&self, offset: u64, operation: Operation) -> Arc<Transfer> {
        let transfer = Transfer::new(offset, operation);
        Arc::clone(&self.file).queue(Arc::clone(&transfer));
        transfer
    }

    /// Queues a read. It has ended at once if the bytes are still in memory.
    pub(super) fn begin_read(&self, extent: Extent) -> Arc<Transfer> {
        let operation = Operation::Read { length: extent.length as usize };
        match self.read_unwritten(extent) {
            Some(bytes) => {
                Arc::new(Transfer { offset: extent.offset.into(), operation, result: Ok(bytes).into() })
            }
            None => self.queue(extent.offset.into(), operation),
        }
    }

    /// Passes a checked record to `visit`. `read` is a read of its extent, if there is one. Without its
    /// bytes, this waits for the disk. Ends the process if the record cannot be read.
    pub(super) fn with_record<R>(
        &self,
        extent: Extent,
        read: Option<&Transfer>,
        visit: impl FnOnce(Record<'_>) -> R,
    ) -> R {
        self.with_records(extent, read, |records| visit(records[0].1))
            .unwrap_or_else(|reason| self.file.give_up(&reason))
    }

    /// Like [`Segment::with_record`], for a block.
    ///
    /// # Errors
    /// The reason why one of the records cannot be read.
    pub(super) fn with_records<R>(
        &self,
        extent: Extent,
        read: Option<&Transfer>,
        visit: impl FnOnce(&[(Extent, Record<'_>)]) -> R,
    ) -> Result<R, String> {
        let check = |bytes| Record::read_all(self.number, extent, bytes);
        if let Some(records) = read.and_then(Transfer::bytes).and_then(check) {
            return Ok(visit(&records));
        }
        let mut reason = String::new();
        for _ in 0..READ_ATTEMPTS {
            match self.read(extent) {
                Ok(bytes) => match Record::read_all(self.number, extent, &bytes) {
                    Some(records) => return Ok(visit(&records)),
                    None => "its checksum is wrong".clone_into(&mut reason),
                },
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    /// The plain form of a cold entry with this record.
    pub(super) fn to_plain(&self, entry: &Entry, record: Record<'_>) -> Entry {
        self.flat_of(entry, record).to_plain()
    }

    /// Opens a cold entry with this record.
    pub(super) fn open(&self, entry: &Entry, record: Record<'_>) {
        if let Some(shrunk) = entry.shrunk() {
            shrunk.open_with(&self.flat_of(entry, record));
        }
    }

    fn flat_of<'a>(&self, entry: &'a Entry, record: Record<'a>) -> Flat<'a> {
        let shrunk = entry.shrunk().expect("only a cold entry has a record");
        shrunk.flat_of(self.decode(record, shrunk.image.shape.plain_bytes))
    }

    /// The flat bytes of a record's value.
    fn decode<'a>(&self, record: Record<'a>, plain_bytes: usize) -> Cow<'a, [u8]> {
        self.dictionary(record)
            .map_or(record.body.into(), |own| own.decompress(record.body, plain_bytes).into())
    }

    pub(super) fn read(&self, extent: Extent) -> TransferResult {
        self.read_unwritten(extent)
            .map_or_else(|| self.file.read(extent.offset.into(), extent.length as usize), Ok)
    }

    fn read_unwritten(&self, extent: Extent) -> Option<Vec<u8>> {
        self.contents().find(extent).map(<[u8]>::to_vec)
    }

    fn contents(&self) -> RwLockReadGuard<'_, Contents> {
        self.contents.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn contents_mut(&self) -> RwLockWriteGuard<'_, Contents> {
        self.contents.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Contents {
    /// The bytes of an extent that is still in memory.
    fn find(&self, extent: Extent) -> Option<&[u8]> {
        let blocks = self.unwritten.iter().map(|(offset, bytes)| (*offset, bytes.as_slice()));
        blocks.chain([(self.tail_offset, self.tail.as_slice())]).find_map(|(offset, bytes)| {
            bytes.get(extent.offset.checked_sub(offset)? as usize..)?.get(..extent.length as usize)
        })
    }

    fn number_of(&mut self, dictionary: &Arc<Dictionary>) -> u8 {
        let known = self.dictionaries.iter().rposition(|own| Arc::ptr_eq(own, dictionary));
        if known.is_none() {
            self.dictionaries.push(Arc::clone(dictionary));
        }
        known.map_or(self.dictionaries.len(), |index| index + 1) as u8
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        self.books.file_bytes.subtract(self.file_bytes());
    }
}

/// The contents are values of users, so they are never shown.
impl fmt::Debug for Segment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Segment({})", self.number)
    }
}
