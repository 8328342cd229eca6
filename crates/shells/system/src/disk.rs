//! The interface to the disk. All access to files that must survive a crash uses it.
//!
//! ```text
//!  append-only file, its manifest, snapshots (also those of a child), nodes.conf, configuration
//!        │
//!      Disk ──▶ SystemDisk, the real disk
//!           └─▶ disks for tests; one fails on demand, one records which data would survive a power cut
//! ```
//!
//! [`DiskFile::sync`] makes written bytes safe against a crash, and [`Disk::sync_directory`] makes file names
//! safe. A forked child uses the disk too. So the functions here must not take a lock that another thread can
//! hold.

use crate::page_cache::CachedBytes;
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, IoSlice, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The disk of a server. Threads and child processes share it.
pub type SharedDisk = Arc<dyn Disk>;

/// Files that must survive a crash. Relative paths begin at the working directory.
pub trait Disk: Debug + Send + Sync {
    /// Opens a file for writing. Creates the file if it does not exist, and empties it otherwise.
    ///
    /// # Errors
    /// Returns the system's error, as all functions below do.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Like [`Disk::create`], for a file that only its owner can open, from its first moment on.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn create_private(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        SystemDisk.create_private(path)?;
        self.create(path)
    }

    /// Opens a file for appending. Creates the file if it does not exist.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn append(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a file for reading.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn open(&self, path: &Path) -> io::Result<Box<dyn ReadFile>>;

    /// Truncates a file. The new size has reached the disk when this function returns.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn truncate(&self, path: &Path, size_bytes: u64) -> io::Result<()>;

    /// Renames a file. Replaces an existing file of the new name.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Deletes a file.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory. An existing directory is not an error.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn make_directory(&self, path: &Path) -> io::Result<()>;

    /// Syncs a directory, so that created, renamed and removed files survive a crash.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn sync_directory(&self, path: &Path) -> io::Result<()>;

    /// The size of a file in bytes.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn size(&self, path: &Path) -> io::Result<u64> {
        fs::metadata(path).map(|metadata| metadata.len())
    }

    /// Reads a whole file. Intended for small files.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.open(path)?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// The names of the files in a directory, in any order.
    ///
    /// # Errors
    /// See [`Disk::create`].
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
        Ok(entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
    }
}

/// A file that is open for writing. Each write continues after the previous one.
pub trait DiskFile: Debug + Send + Sync {
    /// Writes as many bytes as the system accepts. Returns their number.
    ///
    /// # Errors
    /// Returns the system's error. No bytes were written.
    fn write(&self, bytes: &[u8]) -> io::Result<usize>;

    /// Like [`DiskFile::write`], for bytes in several slices.
    ///
    /// # Errors
    /// See [`DiskFile::write`].
    fn write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.write(slices.iter().find(|slice| !slice.is_empty()).map_or(&[], |slice| slice))
    }

    /// Returns when all written bytes have reached the disk.
    ///
    /// # Errors
    /// Returns the system's error. It is then unknown whether the bytes since the last successful sync are on
    /// disk. A later successful sync does not change this, because the system has discarded the pages.
    fn sync(&self) -> io::Result<()>;

    /// Waits for the bytes of the last call, and lets the disk begin with the newer ones. So a large file has
    /// few dirty pages, and its writer works while the disk does. It also leaves little in the system's
    /// cache. Only [`DiskFile::sync`] makes bytes safe.
    ///
    /// # Errors
    /// Returns the system's error, with the meaning that it has for a sync.
    fn write_back(&self) -> io::Result<()> {
        self.sync()
    }

    /// The size of the file in bytes.
    ///
    /// # Errors
    /// Returns the system's error.
    fn size(&self) -> io::Result<u64>;

    /// Truncates the file. The next write continues at the new end.
    ///
    /// # Errors
    /// Returns the system's error.
    fn truncate(&self, size_bytes: u64) -> io::Result<()>;

    /// Sets the permissions of the file.
    ///
    /// # Errors
    /// Returns the system's error.
    fn set_permissions(&self, permissions: Permissions) -> io::Result<()>;
}

pub trait ReadFile: Read + Seek + Send {}

impl<R: Read + Seek + Send> ReadFile for R {}

/// An adapter that implements [`Write`] for a file.
#[derive(Debug)]
pub struct DiskWriter<'a>(pub &'a dyn DiskFile);

impl Write for DiskWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A temporary name in the directory of `path`. No other process uses it.
pub fn temporary_beside(path: &Path) -> PathBuf {
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    path.with_file_name(format!("temp-{}-{name}", std::process::id()))
}

/// Replaces the file at `path` through a temporary file in the same directory.
/// A crash leaves the old or the new file, but never a torn one. The file and the directory are synced.
///
/// # Errors
/// Returns the system's error. The old file still exists, unless only the sync of the directory has failed.
pub fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    // A configuration file with a password must keep its permissions.
    replace_with(disk, path, bytes, fs::metadata(path).ok().map(|metadata| metadata.permissions()))
}

/// Like [`replace`], for a file that only its owner may read.
///
/// # Errors
/// Returns the system's error. The old file stays.
pub fn replace_private(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_with(disk, path, bytes, Some(std::os::unix::fs::PermissionsExt::from_mode(0o600)))
}

fn replace_with(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
    permissions: Option<Permissions>,
) -> io::Result<()> {
    let temporary = temporary_beside(path);
    let attempt = || -> io::Result<()> {
        let file =
            if permissions.is_some() { disk.create_private(&temporary) } else { disk.create(&temporary) }?;
        if let Some(permissions) = permissions {
            file.set_permissions(permissions)?;
        }
        DiskWriter(&*file).write_all(bytes)?;
        file.sync()?;
        disk.rename(&temporary, path)?;
        disk.sync_directory(directory_of(path))
    };
    attempt().inspect_err(|_| {
        let _ = disk.remove(&temporary);
    })
}

#[derive(Clone, Copy, Debug, Default)]
pub struct SystemDisk;

#[derive(Debug)]
struct SystemFile {
    file: File,
    /// The position of the next read.
    position: u64,
    cached: CachedBytes,
}

impl Disk for SystemDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(SystemFile::new(File::create(path)?))
    }

    fn create_private(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        // Others may have opened an existing file already.
        let _ = fs::remove_file(path);
        Ok(SystemFile::new(OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?))
    }

    fn append(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(SystemFile::new(OpenOptions::new().append(true).create(true).open(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn ReadFile>> {
        Ok(SystemFile::new(File::open(path)?))
    }

    fn truncate(&self, path: &Path, size_bytes: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(path)?;
        file.set_len(size_bytes)?;
        file.sync_all()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn make_directory(&self, path: &Path) -> io::Result<()> {
        match fs::create_dir(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }
}

impl SystemFile {
    fn new(file: File) -> Box<Self> {
        Box::new(Self { file, position: 0, cached: CachedBytes::default() })
    }
}

impl DiskFile for SystemFile {
    fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        (&self.file).write(bytes).inspect(|count| self.cached.add(*count))
    }

    fn write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        (&self.file).write_vectored(slices).inspect(|count| self.cached.add(*count))
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data().inspect(|()| self.cached.release(&self.file, u64::MAX))
    }

    fn write_back(&self) -> io::Result<()> {
        crate::own::write_back(&self.file).inspect(|()| self.cached.release(&self.file, u64::MAX))
    }

    fn size(&self) -> io::Result<u64> {
        self.file.metadata().map(|metadata| metadata.len())
    }

    fn truncate(&self, size_bytes: u64) -> io::Result<()> {
        self.file.set_len(size_bytes)?;
        (&self.file).seek(SeekFrom::Start(size_bytes)).map(drop)
    }

    fn set_permissions(&self, permissions: Permissions) -> io::Result<()> {
        self.file.set_permissions(permissions)
    }
}

impl Read for SystemFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.position += count as u64;
        self.cached.add(count);
        self.cached.release(&self.file, self.position);
        Ok(count)
    }
}

impl Seek for SystemFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to).inspect(|position| self.position = *position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_file_is_never_one_that_others_have_opened() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        fs::write(temporary_beside(&path), "").unwrap();
        let reader = File::open(temporary_beside(&path)).unwrap();
        replace_private(&SystemDisk, &path, b"word").unwrap();
        assert_eq!(io::read_to_string(reader).unwrap(), "");
        SystemDisk.create_private(&path).unwrap();
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&fs::metadata(path).unwrap()) & 0o077, 0);
    }

    #[test]
    fn a_file_is_replaced_as_a_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        for text in ["first", "second and longer", ""] {
            replace(&SystemDisk, &path, text.as_bytes()).unwrap();
            assert_eq!(SystemDisk.read(&path).unwrap(), text.as_bytes());
            assert_eq!(SystemDisk.list(directory.path()).unwrap(), ["file"]);
        }
        assert!(replace(&SystemDisk, &directory.path().join("none").join("file"), b"x").is_err());
    }

    #[test]
    fn files_are_appended_to_and_cut() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = SystemDisk.append(&path).unwrap();
        file.write(b"one two").unwrap();
        file.truncate(3).unwrap();
        file.write(b" three").unwrap();
        file.sync().unwrap();
        assert_eq!((file.size().unwrap(), SystemDisk.size(&path).unwrap()), (9, 9));
        assert_eq!(SystemDisk.read(&path).unwrap(), b"one three");
        assert_eq!(SystemDisk.append(&path).unwrap().size().unwrap(), 9);
        SystemDisk.make_directory(&directory.path().join("sub")).unwrap();
        SystemDisk.make_directory(&directory.path().join("sub")).unwrap();
        SystemDisk.sync_directory(directory.path()).unwrap();
        SystemDisk.truncate(&path, 1).unwrap();
        SystemDisk.rename(&path, &directory.path().join("sub/file")).unwrap();
        assert_eq!(SystemDisk.read(&directory.path().join("sub/file")).unwrap(), b"o");
        SystemDisk.remove(&directory.path().join("sub/file")).unwrap();
        assert!(SystemDisk.create(&path).unwrap().size().unwrap() == 0);
    }
}
