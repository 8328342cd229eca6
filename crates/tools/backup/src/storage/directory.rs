//! A storage location in the file system. Only its owner can read it, because a backup has all data and the
//! settings.

use super::{Backend, Sink};
use crate::archive::CATALOGS;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat};
use rustix::process::geteuid;
use shoal_client::io_error_text;
use shoal_source::{Error, ErrorKind, Outcome};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown,
};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

const LOCK_FILE: &str = "lock";
/// The name of the file that is being written. Each folder has one writer.
const PARTIAL_FILE: &str = ".partial";
const PIECE_BYTES: usize = 256 * 1024;
const PRIVATE: u32 = 0o600;

pub(super) struct Directory {
    root: PathBuf,
    lock: OnceLock<File>,
}

impl Directory {
    pub fn new(root: PathBuf) -> Self {
        Self { root, lock: OnceLock::new() }
    }

    /// Lets `create` make a file, and then gives it its name.
    fn publish(&self, name: &str, create: impl FnOnce(&Path) -> io::Result<File>) -> io::Result<()> {
        let path = self.root.join(name);
        let folder = path.parent().unwrap_or(&self.root);
        match DirBuilder::new().mode(0o700).create(folder) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => {
                created?;
                let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                self.give_to_owner(&rustix::fs::open(folder, flags, Mode::empty())?.into());
                sync_folder(&self.root)?;
            }
        }
        let partial = folder.join(PARTIAL_FILE);
        // A writer that was killed may have left it.
        _ = fs::remove_file(&partial);
        let stored =
            create(&partial).inspect(|file| self.give_to_owner(file)).and_then(|file| file.sync_all());
        // A part of a file must not keep the last room of the disk.
        stored.inspect_err(|_| _ = fs::remove_file(&partial))?;
        fs::rename(&partial, &path)?;
        sync_folder(folder)
    }

    /// Gives a file of root to the user who has the earlier backups.
    /// Otherwise that user could not continue them.
    fn give_to_owner(&self, file: &File) {
        if geteuid().is_root()
            && let Ok(catalogs) = fs::metadata(self.root.join(CATALOGS.0))
        {
            // Some network file systems have no owners.
            _ = fchown(file, Some(catalogs.uid()), Some(catalogs.gid()));
        }
    }
}

impl Backend for Directory {
    fn path(&self) -> Option<&Path> {
        Some(&self.root)
    }

    fn lock(&self) -> Outcome<bool> {
        fs::create_dir_all(&self.root).map_err(failure)?;
        let file = File::create(self.root.join(LOCK_FILE)).map_err(failure)?;
        match file.try_lock() {
            Ok(()) => _ = self.lock.set(file),
            Err(TryLockError::WouldBlock) => return Err(ErrorKind::Taken.error("")),
            // Some network file systems have no locks.
            Err(TryLockError::Error(_)) => {}
        }
        Ok(self.lock.get().is_some())
    }

    fn list(&self, folder: &str, _: Option<&str>) -> Outcome<Vec<String>> {
        let entries = match fs::read_dir(self.root.join(folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.root.exists() => {
                return Ok(Vec::new());
            }
            entries => entries.map_err(failure)?,
        };
        entries
            .map(|entry| Ok(format!("{folder}/{}", entry.map_err(failure)?.file_name().display())))
            .collect()
    }

    fn read(&self, name: &str, sink: Sink<'_>) -> Outcome {
        let mut file = File::open(self.root.join(name)).map_err(failure)?;
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let count = file.read(&mut piece).map_err(failure)?;
            if count == 0 || sink(&piece[..count]).is_break() {
                return Ok(());
            }
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Outcome {
        // An earlier attempt may have failed after it has stored the same bytes.
        match fs::read(self.root.join(name)) {
            Ok(stored) if stored != bytes => Err(ErrorKind::Taken.error("")),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failure(error)),
            _ => self.replace(name, bytes),
        }
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Outcome {
        let create = |path: &Path| {
            let mut file = create_private(path)?;
            file.write_all(bytes)?;
            Ok(file)
        };
        self.publish(name, create).map_err(failure)
    }

    fn write_file(&self, name: &str, mut file: &File) -> Outcome {
        self.publish(name, |path| {
            // On the same file system, the file only needs a name.
            let is_private = file.set_permissions(fs::Permissions::from_mode(PRIVATE)).is_ok();
            let own = format!("/proc/self/fd/{}", file.as_raw_fd());
            if is_private && linkat(CWD, own, CWD, path, AtFlags::SYMLINK_FOLLOW).is_ok() {
                return file.try_clone();
            }
            let mut copy = create_private(path)?;
            file.rewind()?;
            io::copy(&mut file, &mut copy)?;
            Ok(copy)
        })
        .map_err(failure)
    }

    fn delete(&self, names: &[String]) -> Outcome {
        let removed = names.iter().map(|name| fs::remove_file(self.root.join(name)).map_err(failure));
        removed.filter_map(Result::err).find(|error| error.kind != ErrorKind::Missing).map_or(Ok(()), Err)
    }
}

fn failure(error: io::Error) -> Error {
    let kind = match error.kind() {
        io::ErrorKind::NotFound => ErrorKind::Missing,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorKind::Full,
        _ => ErrorKind::Storage,
    };
    let advice = match error.kind() {
        io::ErrorKind::PermissionDenied => {
            ". Run the command as the owner of the backup, or change the owner with chown -R"
        }
        _ => "",
    };
    kind.error(io_error_text(&error) + advice)
}

/// Some network file systems cannot sync a directory.
fn sync_folder(path: &Path) -> io::Result<()> {
    match File::open(path)?.sync_all() {
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => {
            Ok(())
        }
        synced => synced,
    }
}

fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(PRIVATE).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_can_be_repeated_but_replaces_no_other_bytes() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path().into());
        let write = |bytes| directory.write("changes/1", bytes).map_err(|error| error.kind);
        assert_eq!([b"a", b"a", b"b"].map(|bytes| write(bytes)), [Ok(()), Ok(()), Err(ErrorKind::Taken)]);
        assert_eq!(fs::read(root.path().join("changes/1")).unwrap(), b"a");
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn a_file_system_can_lack_modes_and_the_sync_of_folders() {
        let root = tempfile::tempdir().unwrap();
        Directory::new(root.path().into())
            .write_file("a/1", &File::open("/proc/self/cmdline").unwrap())
            .unwrap();
        assert_eq!(fs::read(root.path().join("a/1")).unwrap(), fs::read("/proc/self/cmdline").unwrap());
        sync_folder(Path::new("/proc")).unwrap();
    }
}
