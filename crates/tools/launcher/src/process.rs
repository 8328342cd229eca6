//! The processes of nodes and of the console. Each has a file with its id, and its own working directory.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::error::{Outcome, error};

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

/// The program that runs as a node.
#[derive(Debug)]
pub(crate) struct Program {
    /// The path at the start of the launcher. It stays valid when an upgrade replaces the file.
    pub path: PathBuf,
    pub is_own: bool,
}

impl Program {
    /// Returns `other`, such as a `redis-server`, or else this program.
    pub(crate) fn find(other: Option<&Path>) -> Outcome<Self> {
        let path = other.map_or_else(std::env::current_exe, |other| Ok(other.into()));
        Ok(Self {
            path: path.map_err(|error| error!("cannot find this binary: {error}"))?,
            is_own: other.is_none(),
        })
    }

    /// The command that starts a node, without its options.
    pub(crate) fn server(&self) -> Command {
        // An upgrade may have removed the directory of this release.
        // Linux can still start the running program.
        let is_removed = self.is_own && !self.path.exists();
        let mut command = Command::new(if is_removed { Path::new("/proc/self/exe") } else { &self.path });
        command.arg0(&self.path).args(self.is_own.then_some("server")).stdin(Stdio::null());
        command
    }
}
