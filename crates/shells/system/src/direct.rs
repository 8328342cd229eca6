//! Files without a name whose bytes pass the page cache by, so that they take no memory of the container.

use crate::own;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// Direct transfers need offsets, lengths and addresses that are multiples of the disk's sector. No usual
/// disk has a larger one.
pub const SECTOR_BYTES: usize = 4096;

#[derive(Debug)]
pub struct DirectFile {
    file: File,
    is_direct: bool,
}

/// A range of a file.
#[derive(Clone, Copy, Debug)]
pub struct Read<'a> {
    pub file: &'a DirectFile,
    pub offset: u64,
    pub length: usize,
}

/// Reads several ranges at a time, where the system can do that.
#[derive(Debug)]
pub struct Reader(Option<own::ReadQueue>);

/// The whole sectors of a [`Read`].
pub(crate) struct SectorRead<'a> {
    pub file: &'a File,
    pub offset: u64,
    pub buffer: &'a mut [u8],
    pub is_complete: bool,
}

impl DirectFile {
    /// Creates an empty file. The system frees it when it is closed, even after a crash.
    ///
    /// # Errors
    /// The system's error.
    pub fn create_in(directory: &Path) -> io::Result<Self> {
        let file = own::create_nameless(directory).or_else(|_| create_and_remove(directory))?;
        Ok(Self { is_direct: own::avoid_page_cache(&file), file })
    }

    /// Whether the file system leaves the page cache out.
    pub fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// Whether the file system keeps its files in memory.
    pub fn is_in_memory(&self) -> bool {
        crate::spool::is_in_memory(&self.file).unwrap_or(false)
    }

    /// `offset` and the length are multiples of [`SECTOR_BYTES`].
    ///
    /// # Errors
    /// The system's error. A part of the bytes may be written.
    pub fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut memory = vec![0; bytes.len() + SECTOR_BYTES];
        let buffer = &mut aligned(&mut memory)[..bytes.len()];
        buffer.copy_from_slice(bytes);
        self.file.write_all_at(buffer, offset)?;
        // The caller frees its copy, so a write that fails only later must not count as done.
        if self.is_direct { Ok(()) } else { self.file.sync_data() }
    }

    /// # Errors
    /// The system's error, or the file ends too early.
    pub fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        Reader(None).read_all(&[Read { file: self, offset, length }]).remove(0)
    }
}

impl Read<'_> {
    /// The bytes of the first sector before the range.
    fn skipped_bytes(&self) -> usize {
        (self.offset % SECTOR_BYTES as u64) as usize
    }

    /// The size of the sectors with the range.
    pub fn sector_bytes(&self) -> usize {
        (self.skipped_bytes() + self.length).next_multiple_of(SECTOR_BYTES)
    }
}

impl Reader {
    /// A reader for up to `depth` ranges at a time.
    pub fn new(depth: usize) -> Self {
        Self(own::ReadQueue::new(depth))
    }

    /// Whether its reads run at the same time. Otherwise they follow each other.
    pub fn is_parallel(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the bytes or the system's error for each range.
    pub fn read_all(&mut self, reads: &[Read<'_>]) -> Vec<io::Result<Vec<u8>>> {
        let mut memory = vec![0; reads.iter().map(Read::sector_bytes).sum::<usize>() + SECTOR_BYTES];
        let mut rest = aligned(&mut memory);
        let mut sectors = Vec::from_iter(reads.iter().map(|read| SectorRead {
            file: &read.file.file,
            offset: read.offset - read.skipped_bytes() as u64,
            buffer: rest.split_off_mut(..read.sector_bytes()).unwrap_or_default(),
            is_complete: false,
        }));
        if reads.len() > 1
            && let Some(queue) = &mut self.0
        {
            queue.read_all(&mut sectors);
        }
        let finish = |(read, own): (&Read<'_>, SectorRead<'_>)| {
            if !own.is_complete {
                own.file.read_exact_at(own.buffer, own.offset)?;
            }
            Ok(own.buffer[read.skipped_bytes()..][..read.length].to_vec())
        };
        reads.iter().zip(sectors).map(finish).collect()
    }
}

/// The part of a buffer from its first address that a direct transfer can use.
fn aligned(memory: &mut [u8]) -> &mut [u8] {
    let address = memory.as_ptr().addr();
    &mut memory[address.next_multiple_of(SECTOR_BYTES) - address..]
}

fn create_and_remove(directory: &Path) -> io::Result<File> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let path = directory.join(format!("temp-{}-tier-{number}", std::process::id()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_no_name_and_returns_any_range() {
        let directory = tempfile::tempdir().unwrap();
        let file = DirectFile::create_in(directory.path()).unwrap();
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
        let bytes = Vec::from_iter((0..3 * SECTOR_BYTES).map(|index| (index % 251) as u8));
        file.write(0, &bytes).unwrap();
        assert_eq!(file.read(4090, 10).unwrap(), bytes[4090..4100]);
        let ranges = [(0, 1), (12_000, 300), (100, 9000), (4096, 4096), (12_287, 1)];
        let reads = ranges.map(|(offset, length)| Read { file: &file, offset, length });
        for depth in [2, 8] {
            let results = Vec::from_iter(Reader::new(depth).read_all(&reads).into_iter().map(Result::ok));
            let expected =
                ranges.map(|(offset, length)| bytes.get(offset as usize..offset as usize + length));
            assert_eq!(Vec::from_iter(results.iter().map(Option::as_deref)), expected);
        }
    }
}
