//! The facts about memory and processes, from `/proc`. `macos.rs` has the same functions.

use crate::facts::{bytes_in, read};
use std::path::PathBuf;

/// Whether a fatal signal with this `si_code` names the process that has sent it.
pub(crate) fn names_sender(_signal: libc::c_int, code: libc::c_int) -> bool {
    code == libc::SI_USER
}

/// The memory that the process has in RAM.
pub fn resident_bytes() -> u64 {
    let pages = read("/proc/self/statm").and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok());
    pages.unwrap_or(0) * rustix::param::page_size() as u64
}

/// The most memory that the process has had in RAM.
pub fn highest_resident_bytes() -> u64 {
    bytes_in("/proc/self/status", "VmHWM:").unwrap_or(0)
}

pub(crate) fn total_bytes() -> Option<u64> {
    bytes_in("/proc/meminfo", "MemTotal:")
}

/// `None` if the process has ended, or belongs to another user.
pub fn working_directory(process: i32) -> Option<PathBuf> {
    std::fs::read_link(format!("/proc/{process}/cwd")).ok()
}

/// Whether a process has ended, and waits until its parent collects it.
pub fn is_zombie(process: u32) -> bool {
    read(&format!("/proc/{process}/status")).is_some_and(|text| text.contains("\nState:\tZ"))
}

/// Whether a signal has stopped a process, as Ctrl-Z does.
pub fn is_suspended(process: i32) -> bool {
    read(&format!("/proc/{process}/status")).is_some_and(|text| text.contains("\nState:\tT"))
}

/// Whether a process of this user has begun to end, but may still hold its ports.
/// The last of its threads closes them.
pub fn is_ending(process: i32) -> bool {
    let has_ended = |status: &str| status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n");
    read(&format!("/proc/{process}/status")).is_some_and(|status| !has_ended(&status))
        && working_directory(process).is_none()
}
