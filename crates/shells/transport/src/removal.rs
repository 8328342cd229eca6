//! Deletes a file without a wait for the disk.

use crate::disk::Disk;
use shoal_system::processors::{Work, run_as};
use std::io;
use std::path::Path;

/// The name is removed immediately, because a new file may get it.
/// Freeing a large file takes long, so another thread does it.
pub(crate) fn remove_large_file(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let file = disk.open(path);
    disk.remove(path)?;
    let free = move || {
        run_as(Work::Background);
        drop(file);
    };
    let _ = std::thread::Builder::new().name("removing".to_owned()).spawn(free);
    Ok(())
}
