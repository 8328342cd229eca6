//! A private directory for large temporary files. It is removed at its end, also if a signal ends the process.

use crate::Outcome;
use crate::target::spool_error;
use signal_hook::consts::{SIGINT, SIGTERM};
use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;

const LOOK_TIME: Duration = Duration::from_millis(50);

pub(crate) struct Scratch(TempDir);

impl Scratch {
    /// `last_words` are printed after a signal.
    pub fn create(parent: &Path, last_words: &'static str) -> Outcome<Self> {
        let create = || -> io::Result<Self> {
            let mut builder = tempfile::Builder::new();
            let directory =
                builder.prefix(".shoal-").permissions(Permissions::from_mode(0o700)).tempdir_in(parent)?;
            let (path, signal) = (directory.path().to_owned(), Arc::new(AtomicUsize::new(0)));
            for number in [SIGINT, SIGTERM] {
                signal_hook::flag::register_usize(number, Arc::clone(&signal), number as usize)?;
            }
            // A handler cannot be taken back, so the thread stays until the process ends.
            std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
                while signal.load(Ordering::Relaxed) == 0 {
                    std::thread::sleep(LOOK_TIME);
                }
                // The process ends in any case.
                _ = std::fs::remove_dir_all(path);
                _ = writeln!(io::stderr(), "{last_words}");
                _ = signal_hook::low_level::emulate_default_handler(signal.load(Ordering::Relaxed) as i32);
            })?;
            Ok(Self(directory))
        };
        create().map_err(|error| spool_error(&error))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}
