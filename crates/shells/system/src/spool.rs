//! Temporary files for data that would otherwise wait in memory.
//!
//! Such a file has no name, so the system frees it when it is closed, even after a crash.

use crate::page_cache::CachedBytes;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// After this many bytes, the file is synced and the free space is checked.
/// Unsynced pages count for the memory of a container.
const CHECK_EVERY_BYTES: u64 = 4 << 20;
/// The file leaves this part of the disk free (1/10), but at most [`FREE_MAX_BYTES`].
/// The data files need that room.
const FREE_SHARE: u64 = 10;
const FREE_MAX_BYTES: u64 = 8 << 30;

#[derive(Debug)]
pub struct SpoolFile {
    file: File,
    unsynced_bytes: u64,
    spares_disk: bool,
    cached: CachedBytes,
}

impl SpoolFile {
    /// Creates a file in the working directory.
    ///
    /// # Errors
    /// The system's error. A directory in memory and a nearly full disk are errors too.
    pub fn create() -> io::Result<Self> {
        let spool = Self { spares_disk: true, ..Self::create_in(Path::new("."))? };
        if is_in_memory(&spool.file)? {
            return Err(io::Error::other("the directory is in memory"));
        }
        spool.check_room()?;
        Ok(spool)
    }

    /// Creates a file on any kind of disk, which it may fill.
    ///
    /// # Errors
    /// The system's error.
    pub fn create_in(directory: &Path) -> io::Result<Self> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = directory.join(format!("temp-{}-spool-{number}", std::process::id()));
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        fs::remove_file(&path)?;
        Ok(Self { file, unsynced_bytes: 0, spares_disk: false, cached: CachedBytes::default() })
    }

    /// # Errors
    /// The system's error, or the disk is nearly full. A part of the bytes may be written.
    pub fn write_at(&mut self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, position)?;
        self.cached.add(bytes.len());
        self.unsynced_bytes += bytes.len() as u64;
        if self.unsynced_bytes >= CHECK_EVERY_BYTES {
            self.unsynced_bytes = 0;
            // After a failed sync, the system may discard pages, and reads would return other bytes.
            self.file.sync_data().inspect_err(|_| drop(self.file.set_len(0)))?;
            self.cached.release(&self.file, u64::MAX);
            self.check_room()?;
        }
        Ok(())
    }

    /// # Errors
    /// The system's error, or the file ends too early.
    pub fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.cached.add(buffer.len());
        self.cached.release(&self.file, position);
        self.file.read_exact_at(buffer, position)
    }

    fn check_room(&self) -> io::Result<()> {
        if self.spares_disk && usable_bytes(&rustix::fs::fstatvfs(&self.file)?) == 0 {
            return Err(io::Error::other("the disk is nearly full"));
        }
        Ok(())
    }
}

/// The bytes that temporary files may take in a directory, if that is known.
pub fn room_bytes(directory: &Path) -> Option<u64> {
    Some(usable_bytes(&rustix::fs::statvfs(directory).ok()?))
}

fn usable_bytes(disk: &rustix::fs::StatVfs) -> u64 {
    let [free_bytes, all_bytes] =
        [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    free_bytes.saturating_sub((all_bytes / FREE_SHARE).min(FREE_MAX_BYTES))
}

#[cfg(target_os = "linux")]
pub(crate) fn is_in_memory(file: &File) -> io::Result<bool> {
    /// The types of tmpfs and ramfs, from statfs(2).
    const TYPES: [u32; 2] = [0x0102_1994, 0x8584_58f6];
    Ok(TYPES.contains(&(rustix::fs::fstatfs(file)?.f_type as u32)))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_in_memory(_: &File) -> io::Result<bool> {
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_no_name_and_returns_its_bytes() {
        let directory = tempfile::tempdir().unwrap();
        let mut file = SpoolFile::create_in(directory.path()).unwrap();
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
        file.write_at(0, b"abcdef").unwrap();
        file.write_at(1, b"XY").unwrap();
        let mut buffer = [0; 4];
        file.read_at(0, &mut buffer).unwrap();
        assert_eq!(&buffer, b"aXYd");
        assert!(file.read_at(3, &mut buffer).is_err());
    }
}
