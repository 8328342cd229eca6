//! Progress reports of the child that writes a snapshot. Both processes share a page of memory.
//!
//! The pipe to the parent cannot carry the reports, because it carries the snapshot itself when replicas wait
//! for it.

#![allow(unsafe_code, reason = "a page of memory that a forked child shares with its parent")]

use shoal_node::SnapshotProgress;
use std::io;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The interval at which the child measures how much memory was copied.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The measurements take at most this fraction (1/100) of the child's time.
const LOOK_SHARE: u32 = 100;

/// The shared data. The times are those of the system's monotonic clock, which is the same for all processes.
#[derive(Debug, Default)]
struct Shared {
    keys: AtomicU64,
    copied_bytes: AtomicU64,
    peak_copied_bytes: AtomicU64,
    /// The sum of all measurements. `measurements` is their number.
    copied_sum_bytes: AtomicU64,
    measurements: AtomicU64,
    measured_at_ms: AtomicU64,
}

/// The shared page. It exists until this object is dropped or the process ends.
#[derive(Debug)]
pub struct ChildReport(NonNull<Shared>);

impl ChildReport {
    /// Creates a page for the next child.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn new() -> io::Result<Self> {
        // SAFETY: the call creates a new anonymous mapping. The system chooses an unused address.
        let page = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                size_of::<Shared>(),
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_SHARED | libc::MAP_ANONYMOUS,
                -1,
                0,
            )
        };
        if page == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        // The page contains only zeros, which are the correct initial values.
        NonNull::new(page.cast()).map(Self).ok_or_else(io::Error::last_os_error)
    }

    fn shared(&self) -> &Shared {
        // SAFETY: the mapping is large enough, is aligned to a page, and exists until `self` is dropped.
        // It contains only atomic integers, for which all bytes are valid.
        unsafe { self.0.as_ref() }
    }

    pub fn progress(&self) -> SnapshotProgress {
        let shared = self.shared();
        let load = |value: &AtomicU64| value.load(Ordering::Relaxed);
        let measurements = load(&shared.measurements);
        let age_ms = system_ms().saturating_sub(load(&shared.measured_at_ms));
        SnapshotProgress {
            keys: load(&shared.keys),
            copied_bytes: load(&shared.copied_bytes),
            peak_copied_bytes: load(&shared.peak_copied_bytes),
            average_copied_bytes: load(&shared.copied_sum_bytes).checked_div(measurements).unwrap_or(0),
            age_s: if measurements == 0 { 0 } else { age_ms / 1000 },
        }
    }
}

impl Drop for ChildReport {
    fn drop(&mut self) {
        // SAFETY: `new` has created the mapping with this size, and no references into it are left.
        unsafe { libc::munmap(self.0.as_ptr().cast(), size_of::<Shared>()) };
    }
}

/// The time of a clock that all processes share, in milliseconds.
fn system_ms() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    time.tv_sec.unsigned_abs() * 1000 + time.tv_nsec.unsigned_abs() / 1_000_000
}

pub struct Reporter<'a> {
    report: &'a ChildReport,
    next_look: Instant,
}

impl<'a> Reporter<'a> {
    /// Creates a reporter that writes into this page.
    pub fn new(report: &'a ChildReport) -> Self {
        Self { report, next_look: Instant::now() }
    }

    /// Reports the number of keys that were written so far.
    pub fn wrote(&mut self, keys: u64) {
        self.report.shared().keys.store(keys, Ordering::Relaxed);
        let now = Instant::now();
        if now >= self.next_look {
            self.look();
            self.next_look = Instant::now() + LOOK_INTERVAL.max(now.elapsed() * LOOK_SHARE);
        }
    }

    /// Measures the private memory of this process.
    /// It consists of the pages that the parent or the child has written to since the fork.
    pub fn look(&mut self) {
        let Some(bytes) = shoal_system::facts::private_dirty_bytes() else { return };
        let shared = self.report.shared();
        shared.copied_bytes.store(bytes, Ordering::Relaxed);
        shared.peak_copied_bytes.fetch_max(bytes, Ordering::Relaxed);
        shared.copied_sum_bytes.fetch_add(bytes, Ordering::Relaxed);
        shared.measurements.fetch_add(1, Ordering::Relaxed);
        shared.measured_at_ms.store(system_ms(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parent_sees_the_reports() {
        let report = ChildReport::new().unwrap();
        assert_eq!(report.progress(), SnapshotProgress::default());
        let mut reporter = Reporter::new(&report);
        reporter.wrote(7);
        reporter.wrote(9);
        let progress = report.progress();
        assert_eq!(progress.keys, 9);
        assert!(progress.copied_bytes > 0, "this process has memory of its own");
        assert_eq!(progress.peak_copied_bytes, progress.average_copied_bytes, "it looks once a second");
    }
}
