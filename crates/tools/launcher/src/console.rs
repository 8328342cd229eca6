//! The process of the web console: start, search and stop.
//!
//! The console works in a directory of its own, which identifies its process. Its output goes to files there,
//! because it can outlive the launcher. The output contains the token, so only the owner can read these
//! files.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use shoal_client::wait_for;
use shoal_system::facts::is_ending;

use crate::directory::DataDirectory;
use crate::options::ConsoleOptions;
use crate::process;

/// The working directory of the console.
const DIRECTORY: &str = "shoal.console";
const PID_FILE: &str = "pid";
const OUTPUT_FILE: &str = "output";
const LOG_FILE: &str = "log";
/// The exit code of a console whose port is taken.
const PORT_IS_TAKEN: i32 = 1;
/// The time limit until the console listens.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that the console gets for each of the signals that end it.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the console, unless it runs with the right options. `aim` adds the address of a server, and the
/// login. Returns a warning, because the cluster works without the console.
pub(crate) fn start(
    directory: &DataDirectory,
    options: &ConsoleOptions,
    aim: impl Fn(&mut Command),
) -> Option<String> {
    let has_wishes = options.port.is_some() || options.allows_changes;
    if options.is_off || (!has_wishes && address(directory).is_some()) {
        return None;
    }
    stop(directory);
    let command = || {
        let mut command = Command::new(std::env::current_exe()?);
        aim(command.arg("console"));
        Ok(command)
    };
    launch(&directory.path(DIRECTORY), &command, options).unwrap_or_else(|error| {
        Some(format!("the console does not start: {error}. The cluster runs without it."))
    })
}

/// The address of the running console, with its token.
pub(crate) fn address(directory: &DataDirectory) -> Option<String> {
    let path = directory.path(DIRECTORY);
    process_in(&path).and_then(|_| printed_address(&path))
}

/// Ends the console, if it runs, and deletes its token.
pub(crate) fn stop(directory: &DataDirectory) {
    let path = directory.path(DIRECTORY);
    for signal in [Signal::TERM, Signal::KILL] {
        let Some(process) = process_in(&path) else { break };
        process::signal(process, signal);
        let has_ended = || process_in(&path).is_none() && !is_ending(process);
        let _ = wait_for("the end of the console", STOP_TIMEOUT, has_ended);
    }
    let _ = fs::remove_dir_all(path);
}

/// Starts the console on the chosen port, or else on a free one.
/// Returns a remark if the user's port was taken.
fn launch(
    path: &Path,
    command: &dyn Fn() -> io::Result<Command>,
    options: &ConsoleOptions,
) -> io::Result<Option<String>> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let attempt = |port: Option<u16>| {
        let mut command = command()?;
        command.args(port.iter().flat_map(|port| ["--port".to_owned(), port.to_string()]));
        command.args(options.allows_changes.then_some("--allow-changes"));
        spawn(path, command)
    };
    let mut outcome = attempt(options.port)?;
    let mut remark = None;
    if outcome == Start::Ended(Some(PORT_IS_TAKEN)) {
        outcome = attempt(Some(0))?;
        remark = options.port.map(|port| format!("port {port} is taken, so the console has another one."));
    }
    if outcome == Start::Listens {
        return Ok(remark);
    }
    let log = fs::read_to_string(path.join(LOG_FILE)).unwrap_or_default();
    Err(io::Error::other(log.lines().next().unwrap_or("it has printed no address").trim_end_matches('.')))
}

#[derive(Debug, PartialEq, Eq)]
enum Start {
    Listens,
    /// The process has ended, with this exit code.
    Ended(Option<i32>),
}

fn spawn(path: &Path, mut command: Command) -> io::Result<Start> {
    let create =
        |name| File::options().write(true).create(true).truncate(true).mode(0o600).open(path.join(name));
    let mut pid_file = create(PID_FILE)?;
    // Ctrl-C in the terminal must reach only the launcher.
    command.current_dir(path).process_group(0).stdin(Stdio::null());
    let mut child = command.stdout(create(OUTPUT_FILE)?).stderr(create(LOG_FILE)?).spawn()?;
    let saved = writeln!(pid_file, "{}", child.id());
    let listens = || match child.try_wait() {
        Ok(None) => printed_address(path).map(|_| true),
        _ => Some(false),
    };
    if saved.is_ok() && wait_for("the address of the console", START_TIMEOUT, listens) == Ok(true) {
        return Ok(Start::Listens);
    }
    child.kill()?;
    let code = child.wait()?.code();
    saved.map(|()| Start::Ended(code))
}

fn printed_address(path: &Path) -> Option<String> {
    let output = fs::read_to_string(path.join(OUTPUT_FILE)).ok()?;
    Some(output.split_once('\n')?.0.strip_prefix("Console: ")?.to_owned())
}

fn process_in(path: &Path) -> Option<i32> {
    process::saved(&path.join(PID_FILE)).filter(|process| process::works_in(*process, path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Runs a shell script as the console. The script gets the options as its arguments.
    fn launch_script(
        directory: &DataDirectory,
        script: &str,
        options: &ConsoleOptions,
    ) -> io::Result<Option<String>> {
        let command = || {
            let mut command = Command::new("sh");
            command.args(["-c", script, "console"]);
            Ok(command)
        };
        launch(&directory.path(DIRECTORY), &command, options)
    }

    #[test]
    fn a_taken_port_is_replaced_and_the_token_is_private() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        let script = r#"[ "$2" = 0 ] || exit 1; echo "Console: $*"; exec sleep 60"#;
        let options = ConsoleOptions { port: Some(9), allows_changes: true, is_off: false };
        assert!(launch_script(&directory, script, &options).unwrap().unwrap().contains("port 9 is taken"));
        assert_eq!(address(&directory).unwrap(), "--port 0 --allow-changes");
        let mode = fs::metadata(directory.path(DIRECTORY).join(OUTPUT_FILE)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);

        let process = process_in(&directory.path(DIRECTORY)).unwrap();
        stop(&directory);
        assert_eq!(shoal_system::working_directory(process), None);
        assert!(address(&directory).is_none() && !directory.path(DIRECTORY).exists());
    }

    #[test]
    fn another_failure_names_its_reason() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        let error = launch_script(&directory, "echo broken $* >&2; exit 2", &ConsoleOptions::default());
        assert_eq!(error.unwrap_err().to_string(), "broken");
        assert_eq!(address(&directory), None);
    }

    #[test]
    fn a_process_in_another_directory_is_not_the_console() {
        let scratch = tempfile::tempdir().unwrap();
        fs::write(scratch.path().join(PID_FILE), std::process::id().to_string()).unwrap();
        assert_eq!(process_in(scratch.path()), None);
    }
}
