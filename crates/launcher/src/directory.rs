//! The data directory of the nodes of this machine.

use std::fs::File;
use std::path::{Path, PathBuf};

use crate::error::Failure;
use crate::options::DEFAULT_DIRECTORY;

/// The working directory of the web console.
const CONSOLE_DIRECTORY: &str = "shoal.console";
/// The output of the last run of the cluster manager.
const MANAGER_LOG: &str = "shoal.manager.log";
pub(crate) const SECRET_FILE: &str = "shoal.secret";

/// A data directory, which may not exist yet.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    /// The path as the user wrote it.
    shown: PathBuf,
    root: PathBuf,
}

/// A locked file. A child process has the file too until it starts its program, so closing it would not end the lock.
#[derive(Debug)]
pub(crate) struct Lock(pub File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing the file is the second way.
        _ = self.0.unlock();
    }
}

impl DataDirectory {
    pub(crate) fn new(path: &Path) -> Result<Self, Failure> {
        let absolute = std::path::absolute(path)
            .map_err(|error| format!("cannot use {} as --dir: {error}", path.display()))?;
        // The launcher identifies processes by their working directory, so symbolic links in the path must be resolved.
        let root = absolute.canonicalize().unwrap_or(absolute);
        Ok(Self { shown: path.into(), root })
    }

    /// The path to show in messages.
    pub(crate) fn shown(&self) -> std::path::Display<'_> {
        self.shown.display()
    }

    /// The option that selects this directory, with a leading space. Empty for the default directory.
    pub(crate) fn option(&self) -> String {
        if self.shown == Path::new(DEFAULT_DIRECTORY) {
            String::new()
        } else {
            format!(" --dir {}", self.shown.display())
        }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub(crate) fn node_path(&self, port: u16) -> PathBuf {
        self.root.join(port.to_string())
    }

    pub(crate) fn log_path(&self, port: u16) -> PathBuf {
        self.node_path(port).join("log")
    }

    pub(crate) fn config_path(&self, port: u16) -> PathBuf {
        self.node_path(port).join("redis.conf")
    }

    pub(crate) fn pid_path(&self, port: u16) -> PathBuf {
        self.node_path(port).join("redis.pid")
    }

    pub(crate) fn console_path(&self) -> PathBuf {
        self.root.join(CONSOLE_DIRECTORY)
    }

    pub(crate) fn secret_path(&self) -> PathBuf {
        self.root.join(SECRET_FILE)
    }

    pub(crate) fn manager_log_path(&self) -> PathBuf {
        self.root.join(MANAGER_LOG)
    }
}
