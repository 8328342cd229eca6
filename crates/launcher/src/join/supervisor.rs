//! Keeps the nodes of this machine running until a signal arrives, and then stops them with a handover.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use shoal_system::signals::Signals;

use super::home::Home;
use super::report::Report;
use super::settings::{self, SECRET_VARIABLE};
use super::{credentials, machine, stop};
use crate::directory::{COMMON_FILE, DataDirectory};
use crate::error::Failure;
use crate::options::UpOptions;
use crate::process::signal;
use crate::progress::say;

const WATCH_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a restart doubles between these bounds.
const DELAY_MIN: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(30);
/// A node that has run for this time gets the shortest delay again.
const STABLE_TIME: Duration = Duration::from_secs(60);
/// The supervisor does not ask the nodes of other machines, so it cannot say that all is well.
const WORKING: &str = "The nodes of this machine work, and the cluster has its goal.";
const STANDARD_OUTPUT: i32 = 1;

struct Supervisor<'a> {
    directory: &'a DataDirectory,
    options: &'a UpOptions,
    /// The path of this program at the start. It stays valid when an upgrade replaces the file.
    program: PathBuf,
    nodes: Vec<Node>,
    /// Whether any node has answered since the start.
    has_worked: bool,
    summary: String,
}

struct Node {
    port: u16,
    child: Option<Child>,
    /// The time of the last start while the node runs, and otherwise that of the next start.
    start_at: Instant,
    /// The delay before the last restart. Zero before the first one.
    delay: Duration,
}

/// Runs the nodes on these ports. Returns the exit code.
pub(super) fn run(
    directory: &DataDirectory,
    options: &UpOptions,
    home: &mut Home,
    ports: &[u16],
) -> Result<i32, Failure> {
    let (signals, _wakes) =
        Signals::install(|text| shoal_system::write_descriptor(STANDARD_OUTPUT, text.as_bytes()))
            .map_err(|error| format!("cannot take over the signals: {error}"))?;
    let node = |&port| Node { port, child: None, start_at: Instant::now(), delay: Duration::ZERO };
    let mut supervisor = Supervisor {
        directory,
        options,
        program: std::env::current_exe().map_err(|error| format!("cannot find this binary: {error}"))?,
        nodes: ports.iter().map(node).collect(),
        has_worked: false,
        summary: String::new(),
    };
    let mut reported_at = Instant::now();
    while signals.take_stop().is_none() {
        supervisor.restart_ended()?;
        if signals.take_hangup() {
            // The nodes open their logs again.
            ports
                .iter()
                .filter_map(|port| directory.process(*port))
                .for_each(|process| signal(process, Signal::HUP));
        }
        if reported_at.elapsed() >= REPORT_INTERVAL {
            // The next round tries again.
            let _ = home.renew(directory, options);
            supervisor.report();
            reported_at = Instant::now();
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
    stop::warn(&Report::of_machine(directory));
    stop::nodes(directory, false, |port| supervisor.process(port))
}

impl Supervisor<'_> {
    /// Starts the nodes whose time has come. Fails if no node can start, which means that the options are wrong.
    fn restart_ended(&mut self) -> Result<(), Failure> {
        let mut last_failure = None;
        for node in &mut self.nodes {
            let ended = match &mut node.child {
                Some(child) => child.try_wait().ok().flatten().map(|status| format!("has ended ({status})")),
                // A node of an earlier supervisor continues to run.
                None if Instant::now() < node.start_at || self.directory.process(node.port).is_some() => None,
                None => {
                    let started = node.start(self.directory, self.options, &self.program);
                    started.err().map(|error| format!("cannot start ({error})"))
                }
            };
            let Some(how) = ended else { continue };
            node.child = None;
            node.delay = next_delay(node.delay, node.start_at.elapsed());
            node.start_at = Instant::now() + node.delay;
            let log = machine::log_end(self.directory, node.port);
            say(&format!("The node on port {} {how}, and restarts in {:?}. {log}\n", node.port, node.delay));
            last_failure = Some(log);
        }
        let have_all_failed = self.nodes.iter().all(|node| node.child.is_none() && !node.delay.is_zero());
        match last_failure {
            Some(log) if have_all_failed && !self.has_worked => Err(format!("no node can start. {log}")),
            _ => Ok(()),
        }
    }

    /// Prints the state of the cluster when it has changed, and reviews the credentials and the shares of memory.
    fn report(&mut self) {
        for (port, child) in self.nodes.iter().filter_map(|node| Some((node.port, node.child.as_ref()?))) {
            // After a failure, the report lacks the node.
            let _ = machine::renew_process(self.directory, port, child.id());
        }
        // The next report tries again.
        let _ = credentials::review(self.directory, self.options.password_file.as_deref());
        let report = Report::of_machine(self.directory);
        self.has_worked |= report.facts().next().is_some();
        report.held.into_iter().for_each(|held| held.review(self.directory, &report));
        let verdict = report.verdict();
        let summary = verdict.fault().map_or(WORKING, |fault| &fault.text);
        if summary != self.summary {
            say(&format!("{summary}\n"));
            summary.clone_into(&mut self.summary);
        }
    }

    /// The process of a running node. One that has just started has not written its id yet.
    fn process(&mut self, port: u16) -> Option<i32> {
        let node = self.nodes.iter_mut().find(|node| node.port == port);
        match node.and_then(|node| node.child.as_mut()) {
            Some(child) => i32::try_from(child.id()).ok().filter(|_| matches!(child.try_wait(), Ok(None))),
            None => self.directory.process(port),
        }
    }
}

impl Node {
    fn start(&mut self, directory: &DataDirectory, options: &UpOptions, program: &Path) -> io::Result<()> {
        self.start_at = Instant::now();
        // An upgrade may have removed the directory of this release. Linux can still start the running program.
        let mut command = Command::new(if program.exists() { program } else { Path::new("/proc/self/exe") });
        command.arg0(program);
        machine::prepare_node(directory, self.port)?;
        let line = format!(
            "server redis.conf --include ../{COMMON_FILE} --daemonize no --pidfile redis.pid --logfile log \
             --unixsocket socket --unixsocketperm 600"
        );
        command.args(line.split(' ')).env_remove(SECRET_VARIABLE);
        command.args(settings::port_arguments(options, self.port));
        let log = File::options().create(true).append(true).open(format!("{}/log", self.port))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // Ctrl-C must reach only the supervisor. A node would stop without a handover.
        self.child = Some(command.current_dir(self.port.to_string()).process_group(0).spawn()?);
        Ok(())
    }
}

fn next_delay(last: Duration, uptime: Duration) -> Duration {
    if uptime >= STABLE_TIME { DELAY_MIN } else { (last * 2).clamp(DELAY_MIN, DELAY_MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_until_a_node_runs_for_some_time() {
        let delays =
            std::iter::successors(Some(Duration::ZERO), |last| Some(next_delay(*last, Duration::ZERO)));
        let delays_ms: Vec<u128> = delays.skip(1).take(9).map(|delay| delay.as_millis()).collect();
        assert_eq!(delays_ms, [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]);
        assert_eq!(next_delay(DELAY_MAX, STABLE_TIME), DELAY_MIN);
    }
}
