//! The memory of a server including the page cache of its files, and the bytes that it has written.

use crate::server::{self, Server};
use shoal_harness::Outcome;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// The time between two looks at the page cache.
const INTERVAL: Duration = Duration::from_millis(50);

/// A process with the directory of its files.
#[derive(Clone)]
pub struct Footprint {
    pub process: u32,
    pub directory: PathBuf,
}

impl Footprint {
    pub fn of(server: &Server) -> Self {
        Self { process: server.process_id(), directory: server.file("") }
    }

    /// The bytes that the process has sent to the disk, or will send there.
    pub fn written_bytes(&self) -> Outcome<u64> {
        let text = std::fs::read_to_string(format!("/proc/{}/io", self.process)).unwrap_or_default();
        let bytes = text.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
        bytes.ok_or_else(|| "the kernel does not count the written bytes".to_owned())
    }

    /// The highest resident memory of the process so far, and the present page cache of its files.
    pub fn memory_bytes(&self) -> Outcome<u64> {
        Ok(server::peak_bytes(self.process) + self.cached_bytes()?)
    }

    /// The largest page cache of the files while `work` runs.
    pub fn cached_bytes_during(&self, work: impl FnOnce() -> Outcome<()>) -> Outcome<u64> {
        let mut peak_bytes = self.cached_bytes()?;
        let look = || peak_bytes = peak_bytes.max(self.cached_bytes().unwrap_or(0));
        repeat_during(look, work)?;
        Ok(peak_bytes)
    }

    /// Takes the files out of the page cache, as a limit of the container's memory would.
    pub fn drop_cache(&self) {
        for file in self.files().iter().filter_map(|path| File::open(path).ok()) {
            // The server may have deleted the file.
            let _ = file.sync_data();
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }

    fn cached_bytes(&self) -> Outcome<u64> {
        let mut fincore = Command::new("fincore");
        fincore.args(["--bytes", "--noheadings", "--output", "RES"]).args(self.files());
        // It fails for a file that has just been closed, and still prints the others.
        let output = fincore.output().map_err(|error| format!("fincore, of util-linux-extra: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.split_whitespace().filter_map(|word| word.parse::<u64>().ok()).sum())
    }

    /// The files in the directory and the open ones, which may have no name. Each occurs once.
    fn files(&self) -> Vec<PathBuf> {
        let descriptors = PathBuf::from(format!("/proc/{}/fd", self.process));
        let with_inode = |path: PathBuf| {
            let metadata = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
            Some((metadata.ino(), path))
        };
        let paths = entries(&descriptors).chain(entries(&self.directory));
        BTreeMap::from_iter(paths.filter_map(with_inode)).into_values().collect()
    }
}

/// Calls `step` regularly on another thread, while `work` runs.
pub fn repeat_during<R>(mut step: impl FnMut() + Send, work: impl FnOnce() -> R) -> R {
    let (running, end) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            while end.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                step();
            }
        });
        let _running = running;
        work()
    })
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
