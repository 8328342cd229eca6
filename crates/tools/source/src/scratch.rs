//! A private directory for large temporary files. It is removed at its end, also if a signal ends the
//! process. After a crash, the next one in the same place removes it.

use crate::{Error, Outcome};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;

const POLL_TIME: Duration = Duration::from_millis(50);

const PREFIX: &str = ".shoal-";
/// The file that is locked while the process runs.
const OWNER_FILE: &str = "owner";

pub struct Scratch {
    directory: TempDir,
    _owner: File,
}

impl Scratch {
    /// `last_words` are printed after a signal.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn create(parent: &Path, last_words: &'static str) -> Outcome<Self> {
        remove_abandoned(parent);
        let create = || -> io::Result<Self> {
            let mut builder = tempfile::Builder::new();
            let directory =
                builder.prefix(PREFIX).permissions(Permissions::from_mode(0o700)).tempdir_in(parent)?;
            let path = directory.path().to_owned();
            let signal = Arc::new(AtomicUsize::new(0));
            // The file gets its name after its lock, so no other process takes a new directory for an
            // abandoned one.
            let owner = File::create(path.join("new"))?;
            if owner.try_lock().is_ok() {
                fs::rename(path.join("new"), path.join(OWNER_FILE))?;
            }
            for number in [SIGINT, SIGTERM].into_iter().chain(ends_at_hangup().then_some(SIGHUP)) {
                signal_hook::flag::register_usize(number, Arc::clone(&signal), number as usize)?;
            }
            // A handler cannot be taken back, so the thread stays until the process ends.
            std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
                while signal.load(Ordering::Relaxed) == 0 {
                    std::thread::sleep(POLL_TIME);
                }
                // The process ends in any case.
                _ = fs::remove_dir_all(path);
                _ = writeln!(io::stderr(), "{last_words}");
                _ = signal_hook::low_level::emulate_default_handler(signal.load(Ordering::Relaxed) as i32);
            })?;
            Ok(Self { directory, _owner: owner })
        };
        create().map_err(Error::of_spool)
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }
}

/// The directory for temporary files. In a container, the usual one can be missing or read-only, and then the
/// working directory is used.
pub fn temporary_directory() -> PathBuf {
    temporary_directory_or(None)
}

/// As [`temporary_directory`], with a last choice.
pub fn temporary_directory_or(last: Option<&Path>) -> PathBuf {
    let usual = std::env::temp_dir();
    if std::env::var_os("TMPDIR").is_some() {
        return usual;
    }
    first_writable([&usual, Path::new(".")].into_iter().chain(last)).unwrap_or(usual)
}

fn first_writable<'a>(mut directories: impl Iterator<Item = &'a Path>) -> Option<PathBuf> {
    directories.find(|directory| tempfile::tempfile_in(directory).is_ok()).map(Path::to_owned)
}

fn remove_abandoned(parent: &Path) {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        let owner = entry.path().join(OWNER_FILE);
        if owner.is_file()
            && File::options().write(true).open(owner).is_ok_and(|file| file.try_lock().is_ok())
        {
            // The next process tries again.
            _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// Whether SIGHUP ends this process. If `nohup` has started it, the signal is ignored, and must get no
/// handler. Only Linux shows the ignored signals in a file.
fn ends_at_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_takes_no_file_is_passed_over() {
        let writable = tempfile::tempdir().unwrap();
        let directories = [Path::new("/proc"), &writable.path().join("missing"), writable.path()];
        assert_eq!(first_writable(directories.into_iter()).as_deref(), Some(writable.path()));
    }

    #[test]
    fn only_the_directory_of_an_ended_process_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let [ended, running, foreign] =
            [".shoal-a", ".shoal-b", ".shoal-c"].map(|name| parent.path().join(name));
        [&ended, &running, &foreign].into_iter().for_each(|path| fs::create_dir(path).unwrap());
        let owners = [&ended, &running].map(|path| File::create(path.join(OWNER_FILE)).unwrap());
        owners[1].lock().unwrap();
        remove_abandoned(parent.path());
        assert_eq!([ended, running, foreign].map(|path| path.exists()), [false, true, true]);
    }
}
