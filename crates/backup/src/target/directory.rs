//! A target in the file system. Only its owner can read it, because a backup has all data and the settings.

use super::{Failure, Sink, Store, Stored};
use rustix::fs::{AtFlags, CWD, linkat};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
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
    fn publish(&self, name: &str, create: impl FnOnce(&Path) -> io::Result<()>) -> Stored {
        let path = self.root.join(name);
        let folder = path.parent().unwrap_or(&self.root);
        match DirBuilder::new().mode(0o700).create(folder) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => created.and_then(|()| File::open(&self.root)?.sync_all())?,
        }
        let partial = folder.join(PARTIAL_FILE);
        // A writer that was killed may have left it.
        _ = fs::remove_file(&partial);
        create(&partial)?;
        fs::rename(&partial, &path)?;
        Ok(File::open(folder)?.sync_all()?)
    }
}

impl Store for Directory {
    fn path(&self) -> Option<&Path> {
        Some(&self.root)
    }

    fn begin_writing(&self) -> Stored {
        fs::create_dir_all(&self.root)?;
        let file = File::create(self.root.join(LOCK_FILE))?;
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            return Err(Failure::Taken);
        }
        self.lock.get_or_init(|| file);
        Ok(())
    }

    fn list(&self, folder: &str, _: Option<&str>) -> Stored<Vec<String>> {
        let entries = match fs::read_dir(self.root.join(folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.root.exists() => {
                return Ok(Vec::new());
            }
            entries => entries?,
        };
        entries.map(|entry| Ok(format!("{folder}/{}", entry?.file_name().display()))).collect()
    }

    fn read(&self, name: &str, sink: Sink<'_>) -> Stored {
        let mut file = File::open(self.root.join(name))?;
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match file.read(&mut piece)? {
                0 => return Ok(()),
                count => sink(&piece[..count]).map_err(Failure::Other)?,
            }
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Stored {
        self.publish(name, |path| {
            let mut file = create_private(path)?;
            file.write_all(bytes)?;
            file.sync_all()
        })
    }

    fn write_file(&self, name: &str, mut file: &File) -> Stored {
        self.publish(name, |path| {
            // On the same file system, the file only needs a name.
            file.set_permissions(fs::Permissions::from_mode(PRIVATE))?;
            let own = format!("/proc/self/fd/{}", file.as_raw_fd());
            if linkat(CWD, own, CWD, path, AtFlags::SYMLINK_FOLLOW).is_ok() {
                return file.sync_all();
            }
            let mut copy = create_private(path)?;
            file.rewind()?;
            io::copy(&mut file, &mut copy)?;
            copy.sync_all()
        })
    }

    fn delete(&self, names: &[String]) -> Stored {
        Ok(names.iter().try_for_each(|name| fs::remove_file(self.root.join(name)))?)
    }
}

fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(PRIVATE).open(path)
}
