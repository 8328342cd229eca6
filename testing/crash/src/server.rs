//! A server process that the test kills.

use crate::Outcome;
use shoal_client::{Address, Client, Timeouts, wait_for};
use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The environment variable that selects the disk of `shoal-crash server`.
pub const DISK_VARIABLE: &str = "SHOAL_CRASH_DISK";
/// The time limit for a start, including loading.
const START_LIMIT: Duration = Duration::from_secs(60);
/// The time limit for all other expected events.
pub const SOON: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub struct Server {
    child: Child,
    pub port: u16,
    log: PathBuf,
}

impl Server {
    /// Starts `program server` in `directory` with the configuration `words`. Waits until the server has loaded its data.
    ///
    /// # Errors
    /// The server exits or does not answer. The error contains the last lines of its log.
    pub fn start(program: &Path, directory: &Path, disk: Option<&str>, words: &[String]) -> Outcome<Self> {
        let failed = |error: std::io::Error| format!("{}: {error}", directory.display());
        let listener = TcpListener::bind(("127.0.0.1", 0)).map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        drop(listener);
        let log = directory.with_extension("log");
        let output = File::options().append(true).create(true).open(&log).map_err(failed)?;
        let mut command = Command::new(program);
        command.args(["server", "--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"]).arg(directory);
        command.args(words).env_remove(DISK_VARIABLE).envs(disk.map(|disk| (DISK_VARIABLE, disk)));
        command.stdin(Stdio::null()).stdout(output.try_clone().map_err(failed)?).stderr(output);
        // The server has its own process group, so that a power cut also stops its children.
        let child = command.process_group(0).spawn().map_err(failed)?;
        let mut server = Self { child, port, log };
        server.wait_until_loaded()?;
        Ok(server)
    }

    fn wait_until_loaded(&mut self) -> Outcome<()> {
        let began = Instant::now();
        loop {
            let ended = self.child.try_wait().map_err(|error| error.to_string())?;
            if let Some(status) = ended {
                return Err(format!("the server refuses to start ({status}):\n{}", self.log_end()));
            }
            if connect(self.port).is_some_and(|mut client| client.text(&["PING"]).is_ok()) {
                return Ok(());
            }
            if began.elapsed() > START_LIMIT {
                return Err(format!("the server does not answer:\n{}", self.log_end()));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Opens a connection.
    ///
    /// # Errors
    /// The server does not accept connections.
    pub fn client(&self) -> Outcome<Client> {
        connect(self.port)
            .ok_or_else(|| format!("the server does not accept connections:\n{}", self.log_end()))
    }

    /// Returns the last lines of the log.
    pub fn log_end(&self) -> String {
        const LINES: usize = 15;
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).into_owned();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LINES)..].iter().map(|line| format!("    {line}\n")).collect()
    }

    pub fn kill(&mut self, with_children: bool) {
        if with_children {
            self.signal_group("KILL");
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
        if with_children {
            // The init process adopts the children of a killed server and waits for them.
            let _ = wait_for("the end of the children", SOON, || !self.signal_group("0"));
        }
    }

    /// Waits until the server exits.
    ///
    /// # Errors
    /// The server still runs after the time limit.
    pub fn wait(&mut self) -> Outcome<ExitStatus> {
        Ok(wait_for("the end of the server", SOON, || self.child.try_wait().ok().flatten())?)
    }

    /// Sends a signal to the process group of the server. Returns whether a process received it.
    fn signal_group(&self, signal: &str) -> bool {
        let group = format!("-{}", self.child.id());
        let mut kill = Command::new("kill");
        kill.args(["-s", signal, "--", &group]).stdout(Stdio::null()).stderr(Stdio::null());
        kill.status().is_ok_and(|status| status.success())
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
