//! A server process that the test kills.

use crate::Outcome;
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_harness::{Daemon, LATER, Port, process};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// The environment variable that selects the disk of `shoal-crash server`.
pub const DISK_VARIABLE: &str = "SHOAL_CRASH_DISK";
/// The time limit for expected events.
pub const SOON: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct Server {
    process: Daemon,
    port: Port,
}

impl Server {
    /// Starts `program server` in `directory` with the configuration `words`. Waits until the server has loaded its data.
    ///
    /// # Errors
    /// The server exits or does not answer. The error contains the last lines of its log.
    pub fn start(program: &Path, directory: &Path, disk: Option<&str>, words: &[String]) -> Outcome<Self> {
        let port = Port::reserve()?;
        let mut command = Command::new(program);
        command
            .args(["server", "--port", &port.number().to_string(), "--bind", "127.0.0.1", "--dir"])
            .arg(directory);
        command.args(words).env_remove(DISK_VARIABLE).envs(disk.map(|disk| (DISK_VARIABLE, disk)));
        // The server has its own process group, so that a power cut also stops its children.
        let process = Daemon::spawn(command.process_group(0), &directory.with_extension("log"))?;
        let mut server = Self { process, port };
        server.process.wait_until_it_answers(&Address::local(server.port.number()), LATER)?;
        Ok(server)
    }

    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// Opens a connection.
    ///
    /// # Errors
    /// The server does not accept connections.
    pub fn client(&self) -> Outcome<Client> {
        connect(self.port())
            .ok_or_else(|| format!("the server does not accept connections:\n{}", self.log_end()))
    }

    /// Returns the last lines of the log.
    pub fn log_end(&self) -> String {
        self.process.log_end()
    }

    pub fn kill(&mut self, with_children: bool) {
        if with_children {
            process::kill_group(self.process.id());
        }
        self.process.kill();
        if with_children {
            let _ = wait_for("the end of the children", SOON, || !process::group_runs(self.process.id()));
        }
    }

    /// Waits until the server exits.
    ///
    /// # Errors
    /// The server still runs after the time limit.
    pub fn wait(&mut self) -> Outcome<ExitStatus> {
        self.process.wait_for_end()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill(true);
    }
}

/// Connects to a server on this machine. Returns `None` if it does not accept the connection.
pub fn connect(port: u16) -> Option<Client> {
    Client::connect(&Address::local(port), Timeouts::all(SOON)).ok()
}

/// Whether a signal ended the process.
pub fn was_killed(status: ExitStatus) -> bool {
    status.signal().is_some()
}
