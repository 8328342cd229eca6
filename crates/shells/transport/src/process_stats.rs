//! Statistics of the process, from the system and the allocator.

use shoal_node::{Pages, ProcessStats};
use shoal_state_machine::Monotonic;
use shoal_system::{cgroup, cpu_times_us, facts};
use std::ffi::CStr;

/// The time for which a reading of the memory is used. Redis reads the same figures ten times per second.
const READING_MS: u64 = 100;
/// A reading is outdated when the used memory has changed by more than one part in this many, and by more
/// than the buffers of busy clients do.
const CHANGE_SHARE: u64 = 64;
const CHANGE_MIN_BYTES: u64 = 4 << 20;
const THREAD_ARENA: &CStr = c"thread.arena";

/// The last reading of the memory. A new one takes several times as long as the rest of INFO.
#[derive(Debug, Default)]
pub struct RecentStats(Option<(Monotonic, ProcessStats)>);

impl RecentStats {
    /// Returns the current CPU times and recent figures of the memory.
    /// `counted_bytes` is the used memory, or 0 if the program does not count it.
    pub fn read(&mut self, now: Monotonic, counted_bytes: u64) -> ProcessStats {
        self.0.take_if(|(at, stats)| {
            now.ms_since(*at) >= READING_MS
                || stats.used_memory_bytes.abs_diff(counted_bytes)
                    > (counted_bytes / CHANGE_SHARE).max(CHANGE_MIN_BYTES)
        });
        let (_, recent) = self.0.get_or_insert_with(|| {
            let stats = read();
            let used_memory_bytes = if counted_bytes > 0 { counted_bytes } else { stats.used_memory_bytes };
            (now, ProcessStats { used_memory_bytes, ..stats })
        });
        let used_memory_bytes = if counted_bytes > 0 { counted_bytes } else { recent.used_memory_bytes };
        let [system_cpu_us, user_cpu_us] = cpu_times_us();
        ProcessStats { used_memory_bytes, system_cpu_us, user_cpu_us, ..recent.clone() }
    }

    /// Discards the last reading. Call it after pages have returned to the system.
    pub fn forget(&mut self) {
        self.0 = None;
    }
}

/// Reads the figures of the memory. The allocator updates its values only when a new epoch begins, so this
/// function begins one.
pub fn read() -> ProcessStats {
    let (allocated, active, resident) = allocator();
    let resident_bytes = facts::resident_bytes();
    ProcessStats {
        used_memory_bytes: if allocated > 0 { allocated } else { resident_bytes },
        allocator_active_bytes: active,
        allocator_resident_bytes: resident,
        allocator_muzzy_bytes: page_bytes(c"stats.arenas.4096.pmuzzy"),
        allocator: allocator_name(),
        resident_bytes,
        system_memory_bytes: facts::total_bytes(),
        cgroup_limit_bytes: cgroup::memory_limit_bytes().unwrap_or(0),
        ..ProcessStats::default()
    }
}

/// The allocated, active and resident bytes of the allocator. All are 0 without jemalloc.
fn allocator() -> (u64, u64, u64) {
    use tikv_jemalloc_ctl::{epoch, stats};
    if epoch::advance().is_err() {
        return (0, 0, 0);
    }
    let read = |value: Result<usize, tikv_jemalloc_ctl::Error>| value.unwrap_or(0) as u64;
    (read(stats::allocated::read()), read(stats::active::read()), read(stats::resident::read()))
}

/// The allocator's pages at this moment.
pub fn pages() -> Pages {
    let (_, active_bytes, _) = allocator();
    Pages { active_bytes, empty_bytes: page_bytes(c"stats.arenas.4096.pdirty") }
}

/// Reads a number of pages from the allocator's statistics, and returns their size.
#[allow(unsafe_code, reason = "a figure of jemalloc that its crate lacks")]
fn page_bytes(name: &CStr) -> u64 {
    // SAFETY: numbers of pages and the size of a page have the type `size_t`.
    let read = |name: &CStr| {
        unsafe { tikv_jemalloc_ctl::raw::read::<usize>(name.to_bytes_with_nul()) }.unwrap_or(0) as u64
    };
    read(name) * read(c"arenas.page")
}

/// The arena from which this thread allocates.
#[allow(unsafe_code, reason = "a control of jemalloc that its crate lacks")]
pub fn arena() -> Option<u32> {
    // SAFETY: the number of an arena has the type `unsigned`.
    unsafe { tikv_jemalloc_ctl::raw::read(THREAD_ARENA.to_bytes_with_nul()) }.ok()
}

/// Lets this thread allocate from an arena that [`arena`] has returned.
/// After a failure, the thread keeps its own.
#[allow(unsafe_code, reason = "a control of jemalloc that its crate lacks")]
pub fn use_arena(arena: u32) {
    // SAFETY: the number of an arena has the type `unsigned`.
    let _ = unsafe { tikv_jemalloc_ctl::raw::write(THREAD_ARENA.to_bytes_with_nul(), arena) };
}

/// Lets the C library's allocator return large blocks to the system when they are freed. zstd uses that
/// allocator. By default, glibc raises its threshold after the first such block, and then keeps about 7 MB
/// of a training permanently.
#[allow(unsafe_code, reason = "a function of glibc")]
pub fn return_large_c_blocks() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        const LARGE_BLOCK_BYTES: libc::c_int = 128 * 1024;
        // SAFETY: the function has no preconditions, and only sets parameters of the allocator.
        unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES) };
    }
}

/// The allocator and its version, as `INFO` shows it.
pub fn allocator_name() -> String {
    let version = tikv_jemalloc_ctl::version::read().unwrap_or_default();
    format!("jemalloc-{}", version.split('-').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_ends_with_time_or_with_a_change_of_the_used_memory() {
        let old = ProcessStats { used_memory_bytes: 640 << 20, resident_bytes: 1, ..ProcessStats::default() };
        for (now_ms, used_bytes, is_reused) in
            [(99, 645 << 20, true), (100, 640 << 20, false), (1, 660 << 20, false)]
        {
            let mut recent = RecentStats(Some((Monotonic(0), old.clone())));
            let stats = recent.read(Monotonic::from_ms(now_ms), used_bytes);
            assert_eq!((stats.used_memory_bytes, stats.resident_bytes == 1), (used_bytes, is_reused));
        }
    }
}
