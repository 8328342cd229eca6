//! The processes of nodes and of the console. Each has a file with its id, and a working directory of its own.

use std::fs;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};

/// The process id in a file.
pub(crate) fn saved(file: &Path) -> Option<i32> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// Whether a process runs in this directory. The system may have given a saved id to another process.
pub(crate) fn works_in(process: i32, directory: &Path) -> bool {
    shoal_system::working_directory(process).is_some_and(|own| directory.canonicalize().ok() == Some(own))
}

/// Sends a signal. An error means that the process has just ended.
pub(crate) fn signal(process: i32, signal: Signal) {
    let _ = Pid::from_raw(process).map(|process| kill_process(process, signal));
}
