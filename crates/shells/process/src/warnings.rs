//! Warnings about system settings at the start, and `--check-system`.

use shoal_config::{Config, MemoryLimit, SnapshotMethod};
use shoal_system::cgroup;
use shoal_system::facts::{backlog_max, huge_pages_are_forced, overcommit_is_off};

use crate::log_line;

/// The texts begin like those of Redis, because tools search for them in the log.
const OVERCOMMIT: &str = "Memory overcommit must be enabled! Without it, a background save or replication may fail \
    under low memory condition. To fix this issue add 'vm.overcommit_memory = 1' to /etc/sysctl.conf and then reboot \
    or run the command 'sysctl vm.overcommit_memory=1' for this to take effect. Shoal needs this only with \
    'snapshot-method fork'.";
const HUGE_PAGES: &str = "You have Transparent Huge Pages (THP) support enabled in your kernel. This will create \
    latency and memory usage issues with Redis. To fix this issue run the command 'echo madvise > \
    /sys/kernel/mm/transparent_hugepage/enabled' as root, and add it to your /etc/rc.local in order to retain the \
    setting after a reboot. Redis must be restarted after THP is disabled (set to 'madvise' or 'never').";

/// Logs warnings about memory settings that are bad for a server.
/// Disables transparent huge pages for this process if `disable-thp` is set.
pub fn warn_of_memory_settings(config: &Config) {
    if config.snapshot_method == SnapshotMethod::Fork && overcommit_is_off() {
        log_line!(Warning, "WARNING {OVERCOMMIT}");
    }
    let is_switched_off = config.disable_thp && shoal_system::disable_huge_pages();
    if huge_pages_are_forced() && !is_switched_off {
        log_line!(Warning, "WARNING {HUGE_PAGES}");
    }
}

/// Logs a warning if the kernel queues fewer connections than `tcp_backlog`.
pub fn warn_of_backlog(tcp_backlog: u32) {
    if let Some(somaxconn @ 1..) = backlog_max()
        && somaxconn < tcp_backlog
    {
        log_line!(
            Warning,
            "WARNING: The TCP backlog setting of {tcp_backlog} cannot be enforced because \
             /proc/sys/net/core/somaxconn is set to the lower value of {somaxconn}."
        );
    }
}

/// Logs a warning if the memory limit is so small that it is probably a typing error, or has no effect.
pub fn warn_of_maxmemory(config: &Config) {
    let maxmemory_bytes = config.maxmemory_bytes;
    if maxmemory_bytes == 0 && config.maxmemory != MemoryLimit::Bytes(0) {
        log_line!(
            Warning,
            "WARNING The size of the memory is unknown, so maxmemory has no effect. Set it in bytes."
        );
    }
    if (1..1 << 20).contains(&maxmemory_bytes) {
        log_line!(
            Warning,
            "WARNING: You specified a maxmemory value that is less than 1MB (current value is {maxmemory_bytes} \
             bytes). Are you sure this is what you really want?"
        );
    }
}

/// Logs a warning if `maxmemory` does not fit into the memory limit of the control group.
pub fn warn_of_cgroup_limit(maxmemory_bytes: u64) {
    if let Some(text) = cgroup::memory_limit_bytes().and_then(|limit| cgroup_warning(maxmemory_bytes, limit))
    {
        log_line!(Warning, "{text}");
    }
}

/// A tenth of the limit must remain for fragmentation, clients and snapshots.
fn cgroup_warning(maxmemory_bytes: u64, limit_bytes: u64) -> Option<String> {
    let fitting_bytes = limit_bytes - limit_bytes / 10;
    (maxmemory_bytes > fitting_bytes).then(|| {
        format!(
            "WARNING maxmemory ({maxmemory_bytes} bytes) does not fit into the memory limit of the cgroup ({limit_bytes} \
             bytes). The kernel may kill the server before it reaches maxmemory. Set maxmemory to at most {fitting_bytes}, \
             or raise the limit."
        )
    })
}

/// Runs `--check-system`. Returns the report, and whether all settings are good.
pub fn check_system() -> (String, bool) {
    let checks =
        [("overcommit", overcommit_is_off(), OVERCOMMIT), ("THP", huge_pages_are_forced(), HUGE_PAGES)];
    let mut report = String::new();
    for (name, is_bad, text) in checks {
        report.push_str(&if is_bad {
            format!("[{name}]...WARNING:\n{text}\n")
        } else {
            format!("[{name}]...OK\n")
        });
    }
    (report, checks.iter().all(|(_, is_bad, _)| !is_bad))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maxmemory_must_leave_a_tenth_of_the_cgroup_limit() {
        assert_eq!((cgroup_warning(0, 1000), cgroup_warning(900, 1000)), (None, None));
        assert!(cgroup_warning(901, 1000).unwrap().contains("Set maxmemory to at most 900,"));
    }
}
