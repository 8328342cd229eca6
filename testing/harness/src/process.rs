//! Runs other programs. Their output goes to the terminal, or is captured with a time limit.

use crate::Outcome;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The interval at which a running program is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The output and the result of a program.
pub struct Finished {
    /// Standard output and standard error, in the order of arrival.
    pub output: String,
    /// Whether the program ended successfully within the time limit.
    pub success: bool,
}

/// Runs a program with the terminal as its output. Returns an error unless it succeeds.
pub fn run(command: &mut Command) -> Outcome<()> {
    let status = command.status().map_err(|error| format!("{}: {error}", shown(command)))?;
    check(command, status)
}

/// Runs a program and gives what it writes to standard output.
pub fn output(command: &mut Command) -> Outcome<String> {
    let output =
        command.stderr(Stdio::inherit()).output().map_err(|error| format!("{}: {error}", shown(command)))?;
    check(command, output.status)?;
    String::from_utf8(output.stdout).map_err(|_| format!("{} did not print text", shown(command)))
}

/// Runs a program and hands over each line of its standard output as it comes.
pub fn each_line(command: &mut Command, mut use_line: impl FnMut(&str) -> Outcome<()>) -> Outcome<()> {
    let mut child =
        command.stdout(Stdio::piped()).spawn().map_err(|error| format!("{}: {error}", shown(command)))?;
    let mut outcome = Ok(());
    for line in child.stdout.take().into_iter().flat_map(|output| BufReader::new(output).lines()) {
        outcome = line.map_err(|error| error.to_string()).and_then(|line| use_line(&line));
        if outcome.is_err() {
            // Otherwise the program could continue for hours.
            let _ = child.kill();
            break;
        }
    }
    let status = child.wait().map_err(|error| format!("{}: {error}", shown(command)))?;
    outcome.and_then(|()| check(command, status))
}

/// Whether a program exists and ends successfully. Ignores its output.
pub fn succeeds(program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Runs a program with captured output. After the time limit, kills it and its child processes.
pub fn caught(command: &mut Command, limit: Duration) -> Outcome<Finished> {
    let (mut reader, writer) = std::io::pipe().map_err(|error| error.to_string())?;
    let second = writer.try_clone().map_err(|error| error.to_string())?;
    command.stdin(Stdio::null()).stdout(writer).stderr(second).process_group(0);
    let mut child = command.spawn().map_err(|error| format!("{}: {error}", shown(command)))?;
    // `command` holds the writing ends of the pipe. The reader sees the end of the output only after they are closed.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    // A grandchild that outlives the test may keep the pipe open. So the reader has its own thread, which is not joined.
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut chunk = [0; 16384];
        while let Ok(length @ 1..) = reader.read(&mut chunk) {
            let sent = sender.send(chunk.get(..length).unwrap_or_default().to_vec());
            if sent.is_err() {
                break;
            }
        }
    });
    let status = wait(&mut child, limit)?;
    let mut bytes = Vec::new();
    while let Ok(chunk) = receiver.recv_timeout(Duration::from_millis(200)) {
        bytes.extend(chunk);
    }
    let mut output = String::from_utf8_lossy(&bytes).into_owned();
    if status.is_none() {
        output.push_str(&format!("\nended after {} s without a result\n", limit.as_secs()));
    }
    Ok(Finished { output, success: status.is_some_and(|status| status.success()) })
}

/// Sends a signal (`TERM`, `KILL`, `STOP` …) to a process that the caller has started.
///
/// # Errors
/// The name is unknown, or the process does not exist.
pub fn signal(process: u32, name: &str) -> Outcome<()> {
    let signal = match name {
        "ABRT" => Signal::ABORT,
        "CONT" => Signal::CONT,
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "QUIT" => Signal::QUIT,
        "SEGV" => Signal::SEGV,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        "TTIN" => Signal::TTIN,
        "TTOU" => Signal::TTOU,
        "USR1" => Signal::USR1,
        _ => return Err(format!("the harness does not know the signal {name}")),
    };
    let sent = pid(process).ok_or(Errno::SRCH).and_then(|pid| kill_process(pid, signal));
    sent.map_err(|error| format!("SIG{name} to process {process}: {error}"))
}

/// Sends SIGKILL to the process group that this process leads. The group may be empty.
pub fn kill_group(leader: u32) {
    let _ = pid(leader).map(|pid| kill_process_group(pid, Signal::KILL));
}

/// Whether a process of this group still runs. Ended ones do not count, because the first process of a container may never
/// collect them.
pub fn group_runs(leader: u32) -> bool {
    if !cfg!(target_os = "linux") {
        let list = output(Command::new("ps").args(["-A", "-o", "pgid=", "-o", "stat="])).unwrap_or_default();
        let mut members = list.lines().filter_map(|line| line.trim().strip_prefix(&format!("{leader} ")));
        return members.any(|state| !state.trim().starts_with('Z'));
    }
    let is_running_member = |status: String| {
        // The name of the program can contain anything. Behind it are the state, the parent and the group.
        let fields: Vec<&str> = status.rsplit(") ").next().unwrap_or_default().split(' ').take(3).collect();
        matches!(fields[..], [state, _, group] if state != "Z" && group == leader.to_string())
    };
    let mut processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.any(|entry| std::fs::read_to_string(entry.path().join("stat")).is_ok_and(is_running_member))
}

/// Whether this process has the rights of root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// A command as one would type it.
pub fn shown(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

fn pid(process: u32) -> Option<Pid> {
    Pid::from_raw(process.try_into().ok()?)
}

fn check(command: &Command, status: ExitStatus) -> Outcome<()> {
    if status.success() { Ok(()) } else { Err(format!("{} failed ({status})", shown(command))) }
}

/// Waits for a child that has its own process group. Returns `None` if the time limit passed and the group was killed.
fn wait(child: &mut Child, limit: Duration) -> Outcome<Option<ExitStatus>> {
    let began = Instant::now();
    loop {
        if let Some(status) = child.try_wait().map_err(|error| error.to_string())? {
            return Ok(Some(status));
        }
        if began.elapsed() > limit {
            kill_group(child.id());
            child.wait().map_err(|error| error.to_string())?;
            return Ok(None);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::caught;
    use std::process::Command;
    use std::time::{Duration, Instant};

    #[test]
    fn both_streams_and_the_result_are_caught() {
        let finished = caught(
            Command::new("sh").args(["-c", "echo one; echo two >&2; exit 3"]),
            Duration::from_secs(20),
        );
        let finished = finished.unwrap();
        assert_eq!((finished.output.as_str(), finished.success), ("one\ntwo\n", false));
    }

    #[test]
    fn a_program_that_hangs_is_ended_with_its_children() {
        let began = Instant::now();
        let finished =
            caught(Command::new("sh").args(["-c", "sleep 100 & sleep 100"]), Duration::from_millis(100));
        let finished = finished.unwrap();
        assert!(!finished.success && finished.output.contains("without a result"));
        assert!(began.elapsed() < Duration::from_secs(20));
    }
}
