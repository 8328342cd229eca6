//! A program that runs beside a test or a tool, such as a server or a proxy.

use crate::{LATER, Outcome, process};
use shoal_client::{Address, Client, Timeouts, wait_for};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// The number of lines at the end of a log that show an error.
const LOG_END_LINES: usize = 60;

/// A running process. Dropping the value kills it.
#[derive(Debug)]
pub struct Daemon {
    child: Child,
    log: PathBuf,
}

impl Daemon {
    /// Starts a program without input. It appends its output to the file `log`.
    ///
    /// # Errors
    /// The file cannot be opened, or the program cannot be started.
    pub fn spawn(command: &mut Command, log: &Path) -> Outcome<Self> {
        let open = || {
            File::options()
                .create(true)
                .append(true)
                .open(log)
                .map_err(|error| format!("{}: {error}", log.display()))
        };
        let child = command.stdin(Stdio::null()).stdout(open()?).stderr(open()?).spawn();
        let child = child.map_err(|error| format!("{}: {error}", process::shown(command)))?;
        Ok(Self { child, log: log.to_owned() })
    }

    /// Waits until the server at this address has loaded its data and answers. A request for a password is an answer.
    ///
    /// # Errors
    /// The process ends, or does not answer within `limit`. The error contains the end of its log.
    pub fn wait_until_it_answers(&mut self, address: &Address, limit: Duration) -> Outcome<()> {
        self.wait_until("the server answers", limit, || {
            let client = Client::connect(address, Timeouts::all(limit)).ok();
            let reply = client.and_then(|mut client| client.call(&["PING"]).ok());
            reply.is_some_and(|reply| !reply.as_text().is_some_and(|text| text.starts_with("LOADING")))
        })
    }

    /// Waits until `probe` returns `true`.
    ///
    /// # Errors
    /// The process ends before, or `limit` passes. The error contains the end of its log.
    pub fn wait_until(
        &mut self,
        what: &str,
        limit: Duration,
        mut probe: impl FnMut() -> bool,
    ) -> Outcome<()> {
        let outcome = wait_for(what, limit, || match self.status() {
            Some(status) => Some(Err(format!("the process has ended ({status}) before {what}"))),
            None => probe().then_some(Ok(())),
        });
        outcome.map_err(String::from).flatten().map_err(|error| format!("{error}:\n{}", self.log_end()))
    }

    /// Waits until the process ends by itself.
    ///
    /// # Errors
    /// It still runs after the time limit.
    pub fn wait_for_end(&mut self) -> Outcome<ExitStatus> {
        Ok(wait_for("the end of the process", LATER, || self.status())?)
    }

    /// The exit status, if the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Ends the process with SIGKILL and waits for it.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// The last lines of the output.
    pub fn log_end(&self) -> String {
        end_of(&String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the end of a log, which is long enough to show an error.
pub fn end_of(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LOG_END_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::Daemon;
    use crate::SOON;
    use std::process::Command;

    #[test]
    fn an_early_end_is_reported_with_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "echo no such file >&2; exit 3"]);
        let mut daemon = Daemon::spawn(&mut command, &directory.path().join("log")).unwrap();
        let error = daemon.wait_until("it answers", SOON, || false).unwrap_err();
        assert_eq!(error, "the process has ended (exit status: 3) before it answers:\nno such file");
    }
}
