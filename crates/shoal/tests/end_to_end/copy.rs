//! `shoal copy`.

mod changes;
mod closed_source;
mod divergence;
mod elections;
mod evidence;
mod faults_of_both_sides;
mod gate;
mod histories;
mod load;
mod modules;
mod moves;
mod restarts;
mod service;
mod settings;
mod standby;

use crate::support::lines::{Forwarded, call, requests};
use crate::support::{Daemon, LATER, SHOAL, directory};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

/// Each attempt waits 30 seconds for a small lag.
const SWITCH_ATTEMPTS: usize = 6;
const LIBRARY: &str = "FUNCTION LOAD #!lua~name=lib\nredis.register_function{function_name='f',callback=function()~return~7~end,flags={'no-writes'}}";
/// A source with these lines begins its snapshot at once, and has room for the writes during a kill.
const SOURCE_LINES: &str = "repl-diskless-sync-delay 0\nrepl-backlog-size 256mb\nsave \"\"";

/// A process of `shoal copy --follow`.
struct Copy {
    arguments: String,
    daemon: Daemon,
    /// The output of the processes before this one.
    earlier: String,
    scratch: TempDir,
}

impl Copy {
    fn spawn(arguments: &str) -> Self {
        let scratch = directory().unwrap();
        let daemon = Self::daemon(arguments, &scratch);
        Self { arguments: arguments.to_owned(), daemon, earlier: String::new(), scratch }
    }

    /// Returns when the destination has all keys.
    #[track_caller]
    fn follow(arguments: &str) -> Self {
        let copy = Self::spawn(arguments);
        copy.wait_until_whole();
        copy
    }

    fn daemon(arguments: &str, scratch: &TempDir) -> Daemon {
        let mut command = Command::new(SHOAL);
        command.arg("copy").args(arguments.split(' ')).args(["--follow", "--spool"]).arg(scratch.path());
        Daemon::spawn(&mut command, &scratch.path().join("log")).unwrap()
    }

    /// Kills the process, and starts another one after `meanwhile`.
    fn restart(&mut self, meanwhile: impl FnOnce()) {
        self.daemon.kill();
        self.earlier = self.log();
        std::fs::remove_file(self.scratch.path().join("log")).unwrap();
        meanwhile();
        self.daemon = Self::daemon(&self.arguments, &self.scratch);
    }

    fn log(&self) -> String {
        self.earlier.clone() + &std::fs::read_to_string(self.scratch.path().join("log")).unwrap()
    }

    fn snapshots(&self) -> usize {
        self.log().matches("Taking snapshots").count()
    }

    #[track_caller]
    fn wait_until_whole(&self) {
        self.wait_for_line("has all keys");
    }

    /// Only the output of the present process counts.
    #[track_caller]
    fn wait_for_line(&self, text: &str) {
        self.wait_for(text, || self.log()[self.earlier.len()..].contains(text));
    }

    #[track_caller]
    fn wait_for(&self, what: &str, is_true: impl FnMut() -> bool) {
        assert!(shoal_client::wait_for(what, LATER * 2, is_true).is_ok(), "{what}\n{}", self.log());
    }

    /// Runs another form of the command, which must succeed. A busy machine can keep the lag too high for one
    /// switch.
    #[track_caller]
    fn order(&self, line: &str) -> String {
        let is_early = |outcome: &Result<String, String>| {
            outcome.as_ref().is_err_and(|text| text.contains("has not caught up"))
        };
        let outcome = (1..SWITCH_ATTEMPTS).map(|_| try_run(line)).find(|outcome| !is_early(outcome));
        outcome
            .unwrap_or_else(|| try_run(line))
            .unwrap_or_else(|text| panic!("{line}: {text}\n{}", self.log()))
    }

    #[track_caller]
    fn wait_for_end(&mut self, code: i32) {
        assert_eq!(
            self.daemon.wait_for_end().ok().and_then(|status| status.code()),
            Some(code),
            "{}",
            self.log()
        );
    }
}

/// Runs `shoal copy`. Returns the output, as an error if the exit code is not 0.
fn try_run(line: &str) -> Result<String, String> {
    let output = Command::new(SHOAL).arg("copy").args(line.split(' ')).output().unwrap();
    let text = crate::support::driver::text(&output);
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
fn refuse(line: &str, reason: &str) {
    let text = try_run(line).expect_err(line);
    assert!(text.contains(reason), "{line}: {text}");
}

/// A number that a longer run can raise with this variable.
fn size(variable: &str, usual: usize) -> usize {
    std::env::var(variable).map_or(usual, |text| text.parse().unwrap())
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}
