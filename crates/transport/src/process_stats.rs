//! Statistics of the process, from the system and the allocator.

use shoal_node::ProcessStats;
use shoal_system::{cgroup, cpu_times_us, facts};

/// Reads all statistics. The allocator updates its values only when a new epoch begins, so this function begins one.
pub fn read() -> ProcessStats {
    let (allocated, active, resident) = allocator();
    let [system_cpu_us, user_cpu_us] = cpu_times_us();
    let resident_bytes = facts::resident_bytes();
    ProcessStats {
        used_memory_bytes: if allocated > 0 { allocated } else { resident_bytes },
        cluster_link_bytes: 0,
        pending_objects: 0,
        allocator_active_bytes: active,
        allocator_resident_bytes: resident,
        allocator: allocator_name(),
        exchange_connections: 0,
        resident_bytes,
        system_memory_bytes: facts::total_bytes(),
        cgroup_limit_bytes: cgroup::memory_limit_bytes().unwrap_or(0),
        system_cpu_us,
        user_cpu_us,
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

/// Returns all unused pages to the system.
pub fn purge() {
    control(c"arena.4096.purge");
}

/// Returns the pages to the system that have been unused for some time. The allocator does this itself, but only while the
/// process allocates memory.
pub fn purge_old() {
    control(c"arena.4096.decay");
}

/// Calls a control of the allocator that has no input and no output. In the names, 4096 means all arenas
/// (`MALLCTL_ARENAS_ALL`).
#[allow(unsafe_code, reason = "facts of the system that only libc tells")]
fn control(name: &std::ffi::CStr) {
    let (none, length) = (std::ptr::null_mut(), std::ptr::null_mut());
    // SAFETY: the name ends with a zero byte, and the control has no input and no output.
    unsafe { tikv_jemalloc_sys::mallctl(name.as_ptr(), none, length, none, 0) };
}

/// The allocator and its version, as `INFO` shows it.
pub fn allocator_name() -> String {
    let version = tikv_jemalloc_ctl::version::read().unwrap_or_default();
    format!("jemalloc-{}", version.split('-').next().unwrap_or_default())
}
