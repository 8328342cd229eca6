//! The bytes of a stream that the destination does not have yet.
//! They wait in files, so a slow destination never slows the source.

use crate::live::merge::Recorded;
use shoal_source::{Error, ErrorKind, Outcome};
use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The size from which the bytes go to a new file, so that applied ones can be deleted.
const FILE_BYTES: u64 = 32 << 20;
/// The maximum number of files of a stream.
const FILES_MAX: usize = 512;
/// The room that a second file must leave on its disk. A server of the source can need that disk too.
const FREE_MIN_BYTES: u64 = 1 << 30;

pub(super) struct Spool {
    directory: PathBuf,
    state: Mutex<State>,
}

struct State {
    /// Each file, with the offset before its first byte. The files have no names.
    files: VecDeque<(u64, Arc<File>)>,
    /// The offset of the last byte.
    end: u64,
}

impl Spool {
    pub fn new(directory: &Path, origin: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            state: Mutex::new(State { files: VecDeque::new(), end: origin }),
        }
    }

    pub fn end(&self) -> u64 {
        self.state().end
    }

    /// Only one thread at a time may append or cut.
    pub fn append(&self, bytes: &[u8]) -> Outcome {
        let (file, at) = {
            let mut state = self.state();
            let end = state.end;
            if state.files.back().is_none_or(|(start, _)| end - start >= FILE_BYTES) {
                let file = self.new_file(state.files.len())?;
                state.files.push_back((end, Arc::new(file)));
            }
            let (start, file) = &state.files[state.files.len() - 1];
            (Arc::clone(file), end - start)
        };
        file.write_all_at(bytes, at).map_err(Error::of_spool)?;
        self.state().end += bytes.len() as u64;
        Ok(())
    }

    /// Drops the bytes after this offset.
    pub fn cut(&self, offset: u64) {
        let mut state = self.state();
        state.end = state.end.min(offset);
        state.files.retain(|(start, _)| *start < offset);
    }

    /// Deletes the files that end at this offset or before it.
    pub fn release(&self, offset: u64) {
        let mut state = self.state();
        while state.files.get(1).is_some_and(|(start, _)| *start <= offset) {
            state.files.pop_front();
        }
    }

    fn new_file(&self, count: usize) -> Outcome<File> {
        let free_bytes =
            rustix::fs::statvfs(&self.directory).map_or(u64::MAX, |disk| disk.f_bavail * disk.f_frsize);
        if count >= FILES_MAX || count > 1 && free_bytes < FREE_MIN_BYTES {
            let text = "the disk lacks room for the changes that wait for the destination. --spool chooses another disk";
            return Err(ErrorKind::Full.error(text));
        }
        tempfile::tempfile_in(&self.directory).map_err(Error::of_spool)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Recorded for Spool {
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Outcome<usize> {
        let state = self.state();
        let count = state.files.partition_point(|(start, _)| *start <= offset);
        let Some((start, file)) = count.checked_sub(1).map(|index| state.files[index].clone()) else {
            return Ok(0);
        };
        let end = state.files.get(count).map_or(state.end, |(next, _)| *next);
        drop(state);
        let length = end.saturating_sub(offset).min(buffer.len() as u64) as usize;
        file.read_exact_at(&mut buffer[..length], offset - start).map_err(Error::of_spool)?;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_read_across_files_and_after_a_cut() {
        let directory = tempfile::tempdir().unwrap();
        let spool = Spool::new(directory.path(), 100);
        let border = 100 + FILE_BYTES;
        let read = |offset| {
            let mut buffer = [0; 4];
            let count = spool.read(offset, &mut buffer).unwrap();
            buffer[..count].to_vec()
        };
        spool.append(&vec![b'a'; FILE_BYTES as usize]).unwrap();
        spool.append(b"bcd").unwrap();
        assert_eq!([border - 2, border, border + 3].map(read), [b"aa".to_vec(), b"bcd".to_vec(), Vec::new()]);
        spool.cut(border - 1);
        spool.append(b"ef").unwrap();
        spool.append(b"g").unwrap();
        assert_eq!([border - 2, border + 1].map(read), [b"aef".to_vec(), b"g".to_vec()]);
        spool.release(border + 1);
        assert_eq!([border - 2, border + 1].map(read), [Vec::new(), b"g".to_vec()]);
    }
}
