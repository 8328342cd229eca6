//! The facts that Linux shows in `/proc` and `/sys`. Without these files, they are `None`, 0 or false.

use std::path::Path;
use std::sync::OnceLock;
use std::{fs, io};

const OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// The memory that the process has in RAM.
pub fn resident_bytes() -> u64 {
    let pages = read("/proc/self/statm").and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok());
    pages.unwrap_or(0) * rustix::param::page_size() as u64
}

/// The most memory that the process has had in RAM.
pub fn highest_resident_bytes() -> u64 {
    bytes_in("/proc/self/status", "VmHWM:").unwrap_or(0)
}

/// The pages that only this process has. In a forked child, it or its parent has written to them since the fork.
pub fn private_dirty_bytes() -> Option<u64> {
    bytes_in("/proc/self/smaps_rollup", "Private_Dirty:")
}

/// The RAM of the machine.
pub fn total_bytes() -> u64 {
    static TOTAL: OnceLock<u64> = OnceLock::new();
    *TOTAL.get_or_init(|| bytes_in("/proc/meminfo", "MemTotal:").unwrap_or(0))
}

pub fn is_own_thread(id: u32) -> bool {
    Path::new(&format!("/proc/self/task/{id}")).exists()
}

/// Whether a process has ended, and waits until its parent collects it.
pub fn is_zombie(process: u32) -> bool {
    read(&format!("/proc/{process}/status")).is_some_and(|text| text.contains("\nState:\tZ"))
}

/// Whether a process of this user has begun to end, but may still hold its ports. The last of its threads closes them.
pub fn is_ending(process: i32) -> bool {
    let has_ended = |status: &str| status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n");
    read(&format!("/proc/{process}/status")).is_some_and(|status| !has_ended(&status))
        && crate::working_directory(process).is_none()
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

fn read(path: &str) -> Option<String> {
    fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

/// The size in a line such as `VmHWM: 1234 kB`.
fn bytes_in(path: &str, name: &str) -> Option<u64> {
    let text = read(path)?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}
