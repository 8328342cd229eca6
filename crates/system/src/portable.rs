//! The functions of `linux.rs` for other systems.

#![allow(unsafe_code, reason = "only libc names threads and marks descriptors by their numbers")]

use rustix::process::{Pid, Signal, kill_process};
use std::io;
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;

pub(crate) use libc::RUSAGE_SELF as RUSAGE_THREAD;

/// Does nothing, because a lower priority would apply to all threads.
pub fn give_way() {}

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

/// Asks the program `lsof`.
pub fn working_directory(process: i32) -> Option<PathBuf> {
    let mut lsof = std::process::Command::new("lsof");
    let output = lsof.args(["-a", "-d", "cwd", "-Fn", "-p", &process.to_string()]).output().ok()?;
    String::from_utf8_lossy(&output.stdout).lines().find_map(|line| line.strip_prefix('n')).map(PathBuf::from)
}

/// Sends a plain SIGINT, because not all systems can queue signals.
pub fn interrupt_gently(process: Pid) -> io::Result<()> {
    Ok(kill_process(process, Signal::INT)?)
}

pub(crate) fn is_gentle(_: &libc::siginfo_t) -> bool {
    false
}

pub(crate) fn processors() -> Vec<usize> {
    Vec::new()
}

pub(crate) fn set_processors(_: &[usize]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn die_with_parent() {}
