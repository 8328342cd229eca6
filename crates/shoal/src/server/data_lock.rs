//! Locks on the data files, so that two servers do not overwrite each other's data.
//!
//! Each data file has a lock file, such as `.dump.rdb.lock`. A server without an append-only file needs the
//! snapshot file for itself. Servers with append-only files can share a directory, as in Redis, if these
//! files have different names.
//!
//! The system releases a lock when the process ends, and a forked child does not inherit it.

use rustix::fs::{FlockOperation, fcntl_lock};
use shoal_config::Config;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The number of attempts to lock a file that other servers delete at the same time.
const ATTEMPTS_MAX: u32 = 100;

/// The locks of this process. Dropping them releases them.
#[derive(Debug, Default)]
pub struct DataLocks {
    snapshot: Option<Lock>,
    append_only: Option<Lock>,
}

/// A locked file. It is deleted with the lock, unless another server shares it.
#[derive(Debug)]
struct Lock {
    path: PathBuf,
    file: File,
}

impl Drop for Lock {
    fn drop(&mut self) {
        if fcntl_lock(&self.file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

impl DataLocks {
    /// Locks the data files that the configuration names.
    /// Must be called again after each change of these names.
    ///
    /// # Errors
    /// Another server uses one of them. The text is for the user.
    pub fn update(&mut self, config: &Config) -> Result<(), String> {
        let directory = Path::new(&config.dir.0);
        if config.appendonly {
            let lock = FlockOperation::NonBlockingLockExclusive;
            update(&mut self.append_only, directory, &config.appendfilename, lock)?;
        }
        let lock = match config.appendonly {
            true => FlockOperation::NonBlockingLockShared,
            false => FlockOperation::NonBlockingLockExclusive,
        };
        update(&mut self.snapshot, directory, &config.dbfilename, lock)
    }

    /// Whether another server has locked data files in this directory.
    /// Each server has at least one lock for itself alone.
    pub fn has_neighbour(&self, directory: &Path) -> bool {
        let own: Vec<&Path> =
            self.snapshot.iter().chain(&self.append_only).map(|lock| lock.path.as_path()).collect();
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let names = entries.filter(|entry| {
            let name = entry.file_name();
            let name = name.as_encoded_bytes();
            name.starts_with(b".") && name.ends_with(b".lock")
        });
        // To open an own lock file and to close it would release the lock.
        names
            .map(|entry| entry.path())
            .filter(|path| !own.contains(&path.as_path()))
            .any(|path| File::open(path).is_ok_and(|file| shoal_system::is_locked(&file)))
    }
}

/// Locks a file, unless `held` is a lock on it. To open a locked file again and to close it would release the
/// lock.
fn update(held: &mut Option<Lock>, directory: &Path, name: &str, kind: FlockOperation) -> Result<(), String> {
    let path = directory.join(format!(".{name}.lock"));
    if held.as_ref().is_some_and(|lock| lock.path == path) {
        return Ok(());
    }
    for _ in 0..ATTEMPTS_MAX {
        let opened = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
        // In a directory without write permission, no server can overwrite the data.
        let Ok(file) = opened else { return Ok(()) };
        if is_refused(&file, kind) {
            let data = directory.join(name);
            let data = data.display();
            return Err(format!(
                "Another server uses the data in {data}. Stop it, or give this server another --dir or file name. \
                 A server without save points reads and writes its snapshot too."
            ));
        }
        // A server that has just ended may have deleted the file before it was locked here.
        let inode = |metadata: std::fs::Metadata| metadata.ino();
        if file.metadata().map(inode).ok() == std::fs::metadata(&path).map(inode).ok() {
            *held = Some(Lock { path, file });
            return Ok(());
        }
    }
    Err(format!("Servers start and end all the time in {}.", directory.display()))
}

/// Locks a file. Returns true if another process has the lock. A file system without locks is not an error.
fn is_refused(file: &File, kind: FlockOperation) -> bool {
    let locked = fcntl_lock(file, kind).map_err(io::Error::from);
    locked.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::PermissionDenied))
}
