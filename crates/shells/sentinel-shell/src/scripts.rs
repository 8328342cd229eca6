//! Runs the scripts of the operator, without a shell.

use rustix::process::{Pid, Signal, kill_process};
use shoal_event_loop::error_text;
use shoal_process::log_line;
use shoal_sentinel::ScriptEnd;
use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command};

/// The running scripts, by their numbers. The state machine limits how many there are.
#[derive(Debug, Default)]
pub struct Scripts {
    running: BTreeMap<u64, Child>,
}

impl Scripts {
    /// Starts a script. It has the environment, the directory and the standard files of this process, and no
    /// other open files. Returns the process ID, or `None` if the script cannot be started.
    pub fn start(&mut self, script: u64, words: &[String]) -> Option<u32> {
        let (path, arguments) = words.split_first()?;
        match Command::new(path).args(arguments).spawn() {
            Ok(child) => {
                let process_id = child.id();
                self.running.insert(script, child);
                Some(process_id)
            }
            Err(error) => {
                let reason = error_text(&error);
                log_line!(
                    Warning,
                    "The script {path} cannot be started: {reason}. Its first line must begin with #!"
                );
                None
            }
        }
    }

    pub fn kill(&mut self, script: u64) {
        // The process ID belongs to this child until `take_ended` has waited for it.
        let process = self.running.get(&script).and_then(|child| Pid::from_raw(child.id().cast_signed()));
        if let Some(process) = process {
            let _ = kill_process(process, Signal::KILL);
        }
    }

    /// Removes a script that has ended.
    pub fn take_ended(&mut self) -> Option<(u64, ScriptEnd)> {
        let ended = self.running.iter_mut().find_map(|(script, child)| match child.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => {
                let end = status.signal().map(ScriptEnd::Killed);
                Some((*script, end.unwrap_or_else(|| ScriptEnd::Exited(status.code().unwrap_or(0)))))
            }
            Err(_) => Some((*script, ScriptEnd::NotStarted)),
        });
        if let Some((script, _)) = ended {
            self.running.remove(&script);
        }
        ended
    }
}
