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

/// Checks that this machine can make the private machines.
///
/// # Errors
/// The reason why it cannot.
pub fn can_run() -> Result<(), String> {
    // Some systems allow the namespaces, but refuse mounts and network changes in them.
    let probe = "mount -t tmpfs machine /mnt && mount -t proc proc /mnt && ip link set lo up";
    let mut command = Command::new("unshare");
    command.args(NAMESPACES).args(["sh", "-c", &format!("PATH=$PATH:/usr/sbin:/sbin; {probe}")]);
    let reason = match command.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("unshare: {error}"),
    };
    Err(format!("this machine allows no namespaces ({reason})"))
}

pub struct Terminal {
    child: Child,
    keys: ChildStdin,
    screen: Receiver<Vec<u8>>,
    pub variables: Variables,
}

impl Terminal {
    pub fn open(binary: &Path, addresses: &str, limit: Duration) -> Outcome<Self> {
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
        terminal.wait(None, limit)?;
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
            if let Some((before, code)) = shell_prompt(&output) {
                return match prompt {
                    None => Ok((before.to_owned(), code)),
                    Some(prompt) => Err(format!("the program ended before it printed {prompt:?}:\n{before}")),
                };
            }
            let printed = output.trim_end_matches([' ', '\n', '\r']);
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

/// What was printed before the prompt of the shell, and the exit code in it. A background job can print more behind the prompt.
fn shell_prompt(printed: &str) -> Option<(&str, u8)> {
    let (before, rest) = printed.split_once(MARK)?;
    let (code, _) = rest.split_once(MARK)?;
    Some((before, code.parse().ok()?))
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Its end ends the shell, and with it all processes of the machine.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::shell_prompt;

    #[test]
    fn the_prompt_is_found_before_the_output_of_a_background_job() {
        assert_eq!(shell_prompt("text\n\u{1e}3\u{1e}a line of a log\n"), Some(("text\n", 3)));
        assert_eq!(shell_prompt("text\n\u{1e}3"), None);
    }
}
