//! Keeps the nodes of this machine running until a signal arrives, and then stops them with a handover.

use std::collections::BTreeMap;
use std::io;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::console::Console;
use super::delay::{ROUTINE_DELAY_MAX, next_delay};
use super::home::Home;
use super::settings::{self, SECRET_VARIABLE};
use super::status::Status;
use super::{credentials, further, machine, stop};
use crate::directory::{COMMON_FILE, DataDirectory};
use crate::error::{Outcome, fail};
use crate::options::UpOptions;
use crate::process::{Program, signal};
use crate::progress::{Interrupt, say};
use crate::supervisor::Supervisor;

const WATCH_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The supervisor does not ask the nodes of other machines, so it cannot say that all is well.
const WORKING: &str = "The nodes of this machine work, and the cluster has its desired size.";

struct Watch<'a> {
    directory: &'a DataDirectory,
    options: &'a UpOptions,
    program: Program,
    supervisor: Supervisor<'a>,
    starts: BTreeMap<u16, Start>,
    /// Whether any node has answered since the start.
    has_worked: bool,
    summary: String,
}

struct Start {
    /// The time of the last start while the node runs, and otherwise that of the next start.
    at: Instant,
    /// The delay before the last restart. Zero before the first one.
    delay: Duration,
}

/// Runs the nodes on these ports. Returns the exit code.
pub(super) fn run(
    directory: &DataDirectory,
    options: &UpOptions,
    home: &mut Home,
    ports: &[u16],
) -> Outcome<i32> {
    let mut interrupt = Interrupt::install()?;
    let mut watch = Watch {
        directory,
        options,
        program: Program::find(None)?,
        supervisor: Supervisor::new(directory),
        starts: ports
            .iter()
            .map(|port| (*port, Start { at: Instant::now(), delay: Duration::ZERO }))
            .collect(),
        has_worked: false,
        summary: String::new(),
    };
    ports.iter().for_each(|port| machine::record_trust(directory, *port, true));
    let mut console = Console::start(directory, options);
    let mut reported_at = Instant::now();
    watch.restart_ended()?;
    while !interrupt.wait(WATCH_INTERVAL) {
        watch.restart_ended()?;
        if interrupt.take_hangup() {
            // The nodes open their logs again.
            ports.iter().filter_map(|port| directory.process(*port)).for_each(|id| signal(id, Signal::HUP));
        }
        if reported_at.elapsed() >= REPORT_INTERVAL {
            // The next round tries again.
            let _ = home.renew(directory, options);
            watch.report();
            console.review();
            reported_at = Instant::now();
        }
    }
    ports.iter().for_each(|port| machine::record_trust(directory, *port, false));
    stop::warn(&Status::of_machine(directory));
    stop::nodes(directory, &mut watch.supervisor, false)
}

impl Watch<'_> {
    /// Starts the nodes whose time has come. Fails if no node can start, which means that the options are
    /// wrong.
    fn restart_ended(&mut self) -> Outcome {
        let mut ended = BTreeMap::from_iter(self.supervisor.reap());
        let mut last_failure = None;
        for (&port, start) in &mut self.starts {
            let how = if let Some(status) = ended.remove(&port) {
                format!("has ended ({status})")
            } else {
                // A node of an earlier supervisor continues to run.
                let runs = self.supervisor.child(port).is_some() || self.directory.process(port).is_some();
                if runs || Instant::now() < start.at {
                    continue;
                }
                if self.has_worked {
                    // The other nodes may have got new credentials since the last report.
                    let _ = credentials::review(self.directory, self.options.password_file.as_deref());
                }
                start.at = Instant::now();
                let command = command(self.directory, self.options, &self.program, port);
                let Err(error) = command.and_then(|command| self.supervisor.start(port, command)) else {
                    continue;
                };
                format!("cannot start ({error})")
            };
            start.delay = next_delay(start.delay, start.at.elapsed());
            start.at = Instant::now() + start.delay;
            machine::record_trust(self.directory, port, start.delay <= ROUTINE_DELAY_MAX);
            let log = machine::log_end(self.directory, port);
            let log =
                self.options.config.as_deref().and_then(|file| further::name_line(file, &log)).unwrap_or(log);
            say(&format!("The node on port {port} {how}, and restarts in {:?}. {log}\n", start.delay));
            last_failure = Some(log);
        }
        let has_failed =
            |(port, start): (&u16, &Start)| self.supervisor.child(*port).is_none() && !start.delay.is_zero();
        match last_failure {
            Some(log) if !self.has_worked && self.starts.iter().all(has_failed) => {
                fail!("no node can start. {log}")
            }
            _ => Ok(()),
        }
    }

    /// Prints the state of the cluster when it has changed, and reviews the credentials and the shares of
    /// memory.
    fn report(&mut self) {
        for (port, child) in
            self.starts.keys().filter_map(|port| Some((*port, self.supervisor.child(*port)?)))
        {
            // After a failure, the report lacks the node.
            let _ = machine::renew_process(self.directory, port, child);
        }
        // The next report tries again.
        let _ = credentials::review(self.directory, self.options.password_file.as_deref());
        let status = Status::of_machine(self.directory);
        let facts = Vec::from_iter(status.facts());
        self.has_worked |= !facts.is_empty();
        status.held.into_iter().for_each(|held| held.review(self.directory, &facts, status.in_use()));
        let reason = status.into_report().reason;
        let summary = reason.as_deref().unwrap_or(WORKING);
        if summary != self.summary {
            say(&format!("{summary}\n"));
            summary.clone_into(&mut self.summary);
        }
    }
}

/// Prepares the files of a node, and returns the command that starts it.
fn command(
    directory: &DataDirectory,
    options: &UpOptions,
    program: &Program,
    port: u16,
) -> io::Result<Command> {
    machine::prepare_node(directory, port)?;
    let line = format!(
        "redis.conf --include ../{COMMON_FILE} --daemonize no --pidfile redis.pid --logfile log \
         --unixsocket socket --unixsocketperm 600 {}",
        settings::port_arguments(options, port)
    );
    let mut command = program.server();
    command.args(line.split(' ')).env_remove(SECRET_VARIABLE);
    Ok(command)
}
