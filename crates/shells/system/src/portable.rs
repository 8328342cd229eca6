//! The functions of `linux.rs` for other systems.

#![allow(
    unsafe_code,
    reason = "only libc names threads and marks descriptors, and a signal handler sets a flag"
)]

use rustix::process::{Pid, Signal, kill_process};
use std::io;
use std::os::unix::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(crate) use libc::RUSAGE_SELF as RUSAGE_THREAD;

pub const CHILDREN_END_WITH_PARENT: bool = false;
pub(crate) const DESCRIPTORS: &str = "/dev/fd";

/// The signal before a gentle SIGINT. Programs ignore it by default, so a node of Redis gets only the SIGINT.
const ANNOUNCEMENT: Signal = Signal::URG;
/// The system can deliver the announcement after the SIGINT.
/// So a second SIGINT looks for it this often, with a pause.
const LOOKS: u32 = 50;
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// Stays set, because two announcements can arrive as one signal.
static IS_ANNOUNCED: AtomicBool = AtomicBool::new(false);

/// Does nothing, because a lower priority would apply to all threads.
pub fn give_way() {}

pub(crate) fn write_back(file: &std::fs::File) -> io::Result<()> {
    file.sync_data()
}

/// Does nothing, because macOS has no such advice.
pub(crate) fn drop_cached_pages(_: &std::fs::File, _: u64) {}

/// Other systems read one range at a time.
#[derive(Debug)]
pub(crate) enum ReadQueue {}

impl ReadQueue {
    pub fn new(_: usize) -> Option<Self> {
        None
    }

    pub fn read_all(&mut self, _: &mut [crate::direct::SectorRead<'_>]) {
        match *self {}
    }
}

pub(crate) fn create_nameless(_: &std::path::Path) -> io::Result<std::fs::File> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(target_os = "macos")]
pub(crate) fn avoid_page_cache(file: &std::fs::File) -> bool {
    rustix::fs::fcntl_nocache(file, true).is_ok()
}

#[cfg(not(target_os = "macos"))]
pub(crate) fn avoid_page_cache(_: &std::fs::File) -> bool {
    false
}

pub fn keep_files_from_children() {
    for descriptor in crate::calls::descriptors() {
        // SAFETY: the call only sets a flag. A descriptor that is not open causes an error.
        unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

pub fn thread_id() -> usize {
    // SAFETY: the call has no arguments, and cannot fail.
    unsafe { libc::pthread_self() as usize }
}

pub fn disable_huge_pages() -> bool {
    false
}

pub fn abstract_socket(_: &str) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Announces the SIGINT with another signal, because macOS has no `sigqueue`.
/// No later SIGINT ends that process at once.
pub fn interrupt_gently(process: Pid) -> io::Result<()> {
    kill_process(process, ANNOUNCEMENT)?;
    Ok(kill_process(process, Signal::INT)?)
}

pub(crate) fn expect_gentle_interrupts() -> io::Result<()> {
    let note = || IS_ANNOUNCED.store(true, Ordering::SeqCst);
    // SAFETY: the handler only sets an atomic flag.
    unsafe { signal_hook_registry::register(ANNOUNCEMENT.as_raw(), note) }.map(drop)
}

/// Runs in a signal handler, which may sleep. The handler of the announcement can interrupt it.
pub(crate) fn is_gentle(_: &libc::siginfo_t) -> bool {
    for _ in 0..LOOKS {
        if IS_ANNOUNCED.load(Ordering::SeqCst) {
            return true;
        }
        std::thread::sleep(LOOK_INTERVAL);
    }
    false
}

pub(crate) fn processors() -> Vec<usize> {
    Vec::new()
}

pub(crate) fn set_processors(_: &[usize]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn die_with_parent() {}
