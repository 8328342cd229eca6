//! The calls that only Linux has. `portable.rs` has the same functions for other systems.

#![allow(unsafe_code, reason = "no library sets time slices, queues signals or marks all descriptors")]

mod read_queue;

use rustix::fs::{Mode, OFlags};
use rustix::process::Pid;
use rustix::thread::CpuSet;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

pub(crate) use libc::RUSAGE_THREAD;
pub(crate) use read_queue::ReadQueue;

/// Whether [`crate::end_with`] also notices a later end of the parent.
pub const CHILDREN_END_WITH_PARENT: bool = true;
/// The directory with one entry for each open descriptor.
pub(crate) const DESCRIPTORS: &str = "/proc/self/fd";

/// The reduction of the priority (nice value). If there are too few processors, the server runs first.
const NICENESS: i32 = 5;
/// The maximum nice value of the system.
const NICENESS_MAX: i32 = 19;
/// The time slice. Linux supports time slices from version 6.12 on. A thread with a shorter slice then runs
/// as soon as it wakes up, and not at the next clock tick. The server's main thread is such a thread when a
/// request arrives.
const TURN: Duration = Duration::from_millis(10);

/// The part of a written snapshot that stays in the system's cache. If the cache fills the memory, the next
/// page that the server needs must first be taken from there, and all clients wait for that.
const CACHED_MAX_BYTES: u64 = 512 * 1024 * 1024;

/// Lowers the priority of this thread. If this fails, the work still gets done.
pub fn give_way() {
    let size = size_of::<libc::sched_attr>();
    // SAFETY: the structure is plain data for which zeros are valid.
    // The system writes at most `size` bytes into it, and changes the priority of this thread only.
    unsafe {
        let mut attributes: libc::sched_attr = std::mem::zeroed();
        if libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0) == 0 {
            attributes.sched_nice = attributes.sched_nice.saturating_add(NICENESS).min(NICENESS_MAX);
            attributes.sched_runtime = u64::try_from(TURN.as_nanos()).unwrap_or(0);
            libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0);
        }
    }
}

/// See [`crate::disk::DiskFile::write_back`].
pub(crate) fn write_back(file: &std::fs::File) -> io::Result<()> {
    const FLAGS: libc::c_uint = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE;
    // SAFETY: the call takes only numbers, and the descriptor is open.
    match unsafe { libc::sync_file_range(std::os::fd::AsRawFd::as_raw_fd(file), 0, 0, FLAGS) } {
        0 => {
            // This drops only the pages that are on the disk. If it fails, the system drops them later.
            let _ = rustix::fs::fadvise(file, CACHED_MAX_BYTES, None, rustix::fs::Advice::DontNeed);
            Ok(())
        }
        _ => match io::Error::last_os_error() {
            // Some sandboxes lack the call.
            error if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => file.sync_data(),
            error => Err(error),
        },
    }
}

/// Drops the clean pages before `end`. If that fails, the system drops them when it needs the memory.
pub(crate) fn drop_cached_pages(file: &std::fs::File, end: u64) {
    // Without a length, the advice reaches to the end of the file.
    let length = std::num::NonZeroU64::new(end).filter(|length| i64::try_from(length.get()).is_ok());
    let _ = rustix::fs::fadvise(file, 0, length, rustix::fs::Advice::DontNeed);
}

/// Creates a file that never has a name. Some file systems refuse that.
pub(crate) fn create_nameless(directory: &std::path::Path) -> io::Result<std::fs::File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(rustix::fs::open(directory, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Returns false if the file system has no direct transfers.
pub(crate) fn avoid_page_cache(file: &std::fs::File) -> bool {
    rustix::fs::fcntl_setfl(file, OFlags::DIRECT).is_ok()
}

/// Closes all open files in the programs that this process will start, except the standard files. Files that
/// it has opened itself are closed anyway, but not those that it got from the program that started it.
pub fn keep_files_from_children() {
    const FIRST: libc::c_uint = 3;
    // SAFETY: the call only sets a flag of the descriptors. Systems that do not know it return an error.
    unsafe { libc::syscall(libc::SYS_close_range, FIRST, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC) };
}

/// A number that no other thread has. A signal handler may ask for it.
pub fn thread_id() -> usize {
    rustix::thread::gettid().as_raw_nonzero().get() as usize
}

/// Returns false if this process may still get transparent huge pages.
pub fn disable_huge_pages() -> bool {
    rustix::thread::disable_transparent_huge_pages(true).is_ok()
}

/// The address of a Unix socket that has a name, but no file.
///
/// # Errors
/// The name is too long, or the system has no such sockets.
pub fn abstract_socket(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Sends a SIGINT that never counts as the second one, which would end a server in the middle of its last
/// snapshot.
///
/// # Errors
/// The process does not exist, or belongs to another user.
pub fn interrupt_gently(process: Pid) -> io::Result<()> {
    let value = libc::sigval { sival_ptr: std::ptr::null_mut() };
    // SAFETY: the call only takes numbers. Nobody reads the value as a pointer.
    let result = unsafe { libc::sigqueue(process.as_raw_nonzero().get(), libc::SIGINT, value) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Prepares [`is_gentle`]. Linux needs nothing for it.
pub(crate) fn expect_gentle_interrupts() -> io::Result<()> {
    Ok(())
}

/// Whether a signal comes from [`interrupt_gently`].
pub(crate) fn is_gentle(signal: &libc::siginfo_t) -> bool {
    signal.si_code == libc::SI_QUEUE
}

/// The processors on which this thread may run.
pub(crate) fn processors() -> Vec<usize> {
    let set = rustix::thread::sched_getaffinity(None).unwrap_or_default();
    (0..CpuSet::MAX_CPU).filter(|number| set.is_set(*number)).collect()
}

pub(crate) fn set_processors(numbers: &[usize]) -> io::Result<()> {
    let mut set = CpuSet::new();
    numbers.iter().filter(|number| **number < CpuSet::MAX_CPU).for_each(|number| set.set(*number));
    Ok(rustix::thread::sched_setaffinity(None, &set)?)
}

pub(crate) fn die_with_parent() {
    let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
}
