//! Moves slots with the cluster manager, and leaves no move half done.

use std::fs::{self, File};
use std::io;
use std::time::{Duration, Instant};

use super::directory::DataDirectory;
use super::plan::Plan;
use super::repair::POLL_INTERVAL;
use super::{Failure, connect};
use shoal_protocol::value::Value;

/// The time limit for the end of cancelled migrations. A migration that was already granted completes instead.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(30);

/// Gives all primaries equal shares of the slots, and none to those on the ports in `drained`.
pub(super) fn rebalance(
    directory: &DataDirectory,
    plan: &Plan,
    drained: &[u16],
    has_empty_target: bool,
) -> Result<(), Failure> {
    let mut options = Vec::new();
    if has_empty_target {
        options.push("--cluster-use-empty-masters".to_owned());
    }
    if !drained.is_empty() {
        options.push("--cluster-weight".to_owned());
        options.extend(drained.iter().map(|port| format!("127.0.0.1:{port}=0")));
    }
    // After Ctrl-C, the nodes must not stop in the middle of a migration.
    run(directory, plan, "rebalance", options).inspect_err(|_| drop(end_migrations(plan)))
}

/// Completes the slots that an interrupted move with MIGRATE has left open. With `--json`, the manager asks no question and
/// so makes no guess about data.
pub(super) fn close_slots(directory: &DataDirectory, plan: &Plan) -> Result<(), Failure> {
    let saved_keys = directory.node_path(plan.port).to_string_lossy().into_owned();
    run(directory, plan, "fix", vec!["--json".to_owned(), "--cluster-save-dir".to_owned(), saved_keys])
}

/// Cancels atomic migrations and waits for their end. They outlive a launcher that was killed.
pub(super) fn end_migrations(plan: &Plan) -> Result<(), Failure> {
    let start = Instant::now();
    loop {
        let busy: Vec<u16> = plan.ports().filter(|port| is_migrating(*port)).collect();
        let Some(first) = busy.first() else { return Ok(()) };
        if start.elapsed() > CANCEL_TIMEOUT {
            return Err(format!("a slot migration of 127.0.0.1:{first} does not end"));
        }
        for port in busy {
            // Only the source of a migration can cancel it.
            let _ = connect(port).and_then(|mut client| client.run(&["CLUSTER", "CANCELSLOTMIGRATIONS"]));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn is_migrating(port: u16) -> bool {
    let is_running = |job: &Value| {
        let state = job.field("state").and_then(Value::as_text);
        !matches!(state.as_deref(), Some("success" | "failed" | "cancelled"))
    };
    let jobs = connect(port).and_then(|mut client| client.run(&["CLUSTER", "GETSLOTMIGRATIONS"]));
    jobs.is_ok_and(|jobs| jobs.as_elements().unwrap_or_default().iter().any(is_running))
}

/// Runs the manager in this process, so that it cannot outlive the launcher. Its standard output goes to a file, and its
/// progress bar stays on the terminal.
fn run(directory: &DataDirectory, plan: &Plan, command: &str, options: Vec<String>) -> Result<(), Failure> {
    let words = ["--cluster".to_owned(), command.to_owned(), format!("127.0.0.1:{}", plan.port)];
    let log = directory.manager_log_path();
    let redirected = || -> io::Result<i32> {
        let original = rustix::io::fcntl_dupfd_cloexec(io::stdout(), 0)?;
        rustix::stdio::dup2_stdout(File::create(&log)?)?;
        let code = shoal_cli::cli_main(words.into_iter().chain(options).map(Into::into).collect());
        rustix::stdio::dup2_stdout(original)?;
        Ok(code)
    };
    if redirected().map_err(|error| format!("cannot write {}: {error}", log.display()))? == 0 {
        return Ok(());
    }
    let text = fs::read_to_string(&log).unwrap_or_default();
    let last = text.lines().rfind(|line| line.contains(' ')).unwrap_or_default().trim_end_matches('.');
    Err(format!("`--cluster {command}` has failed (see {}): {last}", log.display()))
}
