//! Keeps large files out of the page cache while a server has more data than memory.
//!
//! The page cache counts for the memory of a container. A snapshot that is larger than the memory would fill
//! it for nothing, because its pages are gone before anyone reads them again.

use crate::own;
use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A file gives its pages back after this many bytes. So small files and frequent syncs cost no further call.
const RELEASE_BYTES: u64 = 1 << 20;

/// It holds for the whole process, and a forked child inherits it.
static IS_SCARCE: AtomicBool = AtomicBool::new(false);

/// The bytes that one file has added to the page cache since it has last given pages back.
#[derive(Debug, Default)]
pub(crate) struct CachedBytes(AtomicU64);

/// Decides whether the files of [`crate::disk::SystemDisk`] and spool files leave the page cache after their
/// use.
pub fn set_scarce(is_scarce: bool) {
    IS_SCARCE.store(is_scarce, Ordering::Relaxed);
}

/// The bytes after which the writer of a large file passes them to the disk, because only then can they leave
/// the cache.
pub fn dirty_max_bytes(usual_bytes: usize) -> usize {
    if IS_SCARCE.load(Ordering::Relaxed) { RELEASE_BYTES as usize } else { usual_bytes }
}

impl CachedBytes {
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Drops the pages before `end` if that is due. Pages that are not on the disk yet stay.
    pub fn release(&self, file: &File, end: u64) {
        if IS_SCARCE.load(Ordering::Relaxed) && self.0.load(Ordering::Relaxed) >= RELEASE_BYTES {
            self.0.store(0, Ordering::Relaxed);
            own::drop_cached_pages(file, end);
        }
    }
}
