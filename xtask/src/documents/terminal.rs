//! A terminal with a shell on a machine of its own.

use super::script::{Step, Variables, replaced};
use shoal_harness::{Outcome, workspace};
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The shell puts its exit code between two of these characters and prints them as its prompt.
const MARK: char = '\u{1e}';
/// A program may print at most this much for one step.
const OUTPUT_MAX: usize = 16 * 1024 * 1024;

/// What a machine does not share with this one. As a user without the rights of root, the machine has its own.
pub const NAMESPACES: [&str; 6] = ["--map-root-user", "--mount", "--net", "--pid", "--fork", "--kill-child"];

pub struct Terminal {
    child: Child,
    keys: ChildStdin,
    screen: Receiver<Vec<u8>>,
    pub variables: Variables,
}

impl Terminal {
    pub fn open(binary: &Path, addresses: &str) -> Outcome<Self> {
        // `script` gives the programs a terminal, as a user has one.
        let shell = format!("exec unshare {} bash tests/documents/machine.sh", NAMESPACES.join(" "));
        let mut command = Command::new("script");
        command.args(["--quiet", "--flush", "--return", "--command", &shell, "/dev/null"]);
        command.current_dir(workspace::root()).env("SHOAL", binary).env("ADDRESSES", addresses);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(|error| format!("script: {error}"))?;
        let (Some(keys), Some(mut printed)) = (child.stdin.take(), child.stdout.take()) else {
            return Err("script has no pipes".to_owned());
        };
        let (sender, screen) = std::sync::mpsc::sync_channel(64);
        std::thread::spawn(move || {
            let mut chunk = [0; 16384];
            while let Ok(length @ 1..) = printed.read(&mut chunk) {
                if sender.send(chunk.get(..length).unwrap_or_default().to_vec()).is_err() {
                    break;
                }
            }
        });
        let mut terminal = Self { child, keys, screen, variables: Vec::new() };
        terminal.wait(None, Duration::from_secs(20))?;
        Ok(terminal)
    }

    /// Types a line. Waits until a program prints the next prompt, or the shell if there is none. Returns what was printed before it,
    /// and the exit code for the shell.
    pub fn enter(&mut self, step: &Step, next: Option<&str>, limit: Duration) -> Outcome<(String, u8)> {
        let typed = match step.prompt {
            Some(_) => replaced(&step.typed, &self.variables),
            None => step.typed.clone(),
        };
        self.send(&typed)?;
        self.wait(next, limit)
    }

    fn send(&mut self, line: &str) -> Outcome<()> {
        writeln!(self.keys, "{line}").map_err(|error| error.to_string())
    }

    fn wait(&mut self, prompt: Option<&str>, limit: Duration) -> Outcome<(String, u8)> {
        let start = Instant::now();
        let mut output = String::new();
        loop {
            let printed = output.trim_end_matches([' ', '\n', '\r']);
            if let Some((before, code)) = shell_prompt(printed) {
                return match prompt {
                    None => Ok((before.to_owned(), code)),
                    Some(prompt) => Err(format!("the program ended before it printed {prompt:?}:\n{before}")),
                };
            }
            if let Some(before) = prompt.and_then(|prompt| printed.strip_suffix(prompt)) {
                return Ok((before.to_owned(), 0));
            }
            let left = limit.saturating_sub(start.elapsed());
            match self.screen.recv_timeout(left) {
                Ok(chunk) if output.len() < OUTPUT_MAX => output.push_str(&String::from_utf8_lossy(&chunk)),
                Ok(_) => return Err("a program does not stop printing".to_owned()),
                Err(RecvTimeoutError::Timeout) => {
                    return Err(format!(
                        "no {:?} after {} s:\n{output}",
                        prompt.unwrap_or("shell"),
                        limit.as_secs()
                    ));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(format!("the machine has ended:\n{output}"));
                }
            }
        }
    }

    /// Keeps the value of a variable that the step has set in the shell.
    pub fn remember(&mut self, step: &Step, limit: Duration) -> Outcome<()> {
        let is_name = |name: &&str| name.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_');
        let assigned = step.typed.split_once("=$(").map(|(name, _)| name).filter(is_name);
        let (None, Some(name)) = (&step.prompt, assigned) else { return Ok(()) };
        self.send(&format!("echo \"${name}\""))?;
        let (value, _) = self.wait(None, limit)?;
        self.variables.retain(|(old, _)| old != name);
        self.variables.push((name.to_owned(), value.trim().to_owned()));
        self.variables.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
        Ok(())
    }
}

/// What was printed before the prompt of the shell, and the exit code in it.
fn shell_prompt(printed: &str) -> Option<(&str, u8)> {
    let (before, code) = printed.strip_suffix(MARK)?.rsplit_once(MARK)?;
    Some((before, code.parse().ok()?))
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Its end ends the shell, and with it all processes of the machine.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
