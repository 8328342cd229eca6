//! The facts that Linux shows in `/proc` and `/sys`. macOS has those about memory and processes.
//! A missing fact is `None`, 0 or false.

use std::path::Path;
use std::sync::OnceLock;
use std::{fs, io};

pub use crate::processes::{highest_resident_bytes, is_ending, is_suspended, is_zombie, resident_bytes};

const OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// The pages that only this process has. In a forked child, it or its parent has written to them since the
/// fork.
pub fn private_dirty_bytes() -> Option<u64> {
    bytes_in("/proc/self/smaps_rollup", "Private_Dirty:")
}

/// The bytes that an ordinary user can still write to the disk of this directory.
/// 0 if the disk has no inode left.
pub fn disk_free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok().filter(|disk| disk.f_blocks > 0)?;
    let has_inodes = disk.f_files == 0 || disk.f_favail > 0;
    Some(if has_inodes { disk.f_bavail.saturating_mul(disk.f_frsize) } else { 0 })
}

/// The bytes that this process can still map under `ulimit -v` and `ulimit -d`. `None` without such a limit.
pub fn free_address_space_bytes() -> Option<u64> {
    use rustix::process::{Resource, getrlimit};
    let free_bytes = |(resource, name): (Resource, &str)| {
        Some(getrlimit(resource).current?.saturating_sub(bytes_in("/proc/self/status", name).unwrap_or(0)))
    };
    [(Resource::As, "VmSize:"), (Resource::Data, "VmData:")].into_iter().filter_map(free_bytes).min()
}

/// The RAM of the machine.
pub fn total_bytes() -> u64 {
    static TOTAL: OnceLock<u64> = OnceLock::new();
    *TOTAL.get_or_init(|| crate::processes::total_bytes().unwrap_or(0))
}

pub fn is_own_thread(id: u32) -> bool {
    Path::new(&format!("/proc/self/task/{id}")).exists()
}

pub fn oom_score() -> i32 {
    read(OOM_SCORE).and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// # Errors
/// Returns the system's error.
pub fn set_oom_score(score: i32) -> io::Result<()> {
    fs::write(OOM_SCORE, score.clamp(-1000, 1000).to_string())
}

/// The maximum number of connections that wait until they are accepted.
pub fn backlog_max() -> Option<u32> {
    read("/proc/sys/net/core/somaxconn")?.parse().ok()
}

pub fn overcommit_is_off() -> bool {
    read("/proc/sys/vm/overcommit_memory").is_some_and(|mode| mode != "1")
}

pub fn huge_pages_are_forced() -> bool {
    read("/sys/kernel/mm/transparent_hugepage/enabled").is_some_and(|modes| modes.contains("[always]"))
}

/// Whether the kernel trusts the time stamp counter of the processor.
pub fn clock_is_counter() -> bool {
    read("/sys/devices/system/clocksource/clocksource0/current_clocksource").is_some_and(|name| name == "tsc")
}

pub(crate) fn read(path: &str) -> Option<String> {
    fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

/// The size in a line such as `VmHWM: 1234 kB`.
pub(crate) fn bytes_in(path: &str, name: &str) -> Option<u64> {
    let text = read(path)?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::working_directory;
    use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
    use std::process::{Command, Stdio};

    #[test]
    fn the_sizes_of_the_memory_are_in_bytes() {
        for bytes in [resident_bytes(), highest_resident_bytes()] {
            assert!((100_000..total_bytes()).contains(&bytes), "{bytes} of {}", total_bytes());
        }
    }

    #[test]
    fn a_process_is_followed_to_its_end() {
        let directory = tempfile::tempdir().unwrap();
        // The program runs until its input ends.
        let mut child = Command::new("cat").current_dir(&directory).stdin(Stdio::piped()).spawn().unwrap();
        let process = Pid::from_child(&child);
        let facts =
            |number: i32| (working_directory(number), is_zombie(number.unsigned_abs()), is_ending(number));
        assert_eq!(facts(process.as_raw_pid()), (directory.path().canonicalize().ok(), false, false));
        drop(child.stdin.take());
        waitid(WaitId::Pid(process), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).unwrap();
        assert_eq!(facts(process.as_raw_pid()), (None, true, false));
        child.wait().unwrap();
        assert_eq!(facts(process.as_raw_pid()), (None, false, false));
    }
}
