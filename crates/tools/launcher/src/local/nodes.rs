//! The start of the nodes of a local cluster, and the order in which they stop.

use std::fs;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use shoal_client::Waiting;
use shoal_cluster::config::BUS_PORT_OFFSET;
use shoal_protocol::ErrorCode;
use shoal_protocol::info::info_field;

use super::plan::Plan;
use super::settings;
use crate::connection::call;
use crate::directives::Directives;
use crate::directory::DataDirectory;
use crate::error::{Error, Outcome, error, fail};
use crate::options::UpOptions;
use crate::ports;
use crate::process::{self, Program};
use crate::progress::{Interrupt, Progress, tell};
use crate::supervisor::{Left, Supervisor};
use crate::survey::NodeReport;

/// The timeout until the nodes answer. It includes the time to load a large dataset.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of log lines to show when a node does not start.
const LOG_TAIL_LINES: usize = 8;

/// The nodes of a cluster during its start.
pub(super) struct Nodes<'a> {
    directory: &'a DataDirectory,
    plan: Plan,
    /// Whether any node ran before this launcher.
    pub were_running: bool,
    /// Whether this launcher changes the size of a running cluster.
    /// It then leaves all nodes running, also after a failure.
    pub is_guest: bool,
    pub is_detached: bool,
    pub supervisor: Supervisor<'a>,
    /// The ports of the nodes that were not running.
    pub missing: Vec<u16>,
    program: Program,
    /// The nodes that were given another bus port, with that port.
    spare_ports: Vec<(u16, u16)>,
}

/// Returns the running nodes with their process ids.
pub(super) fn running(directory: &DataDirectory, plan: &Plan) -> Vec<(u16, i32)> {
    plan.ports().filter_map(|port| Some((port, directory.process(port)?))).collect()
}

/// Asks all nodes of the plan.
pub(super) fn survey(directory: &DataDirectory, plan: &Plan) -> Vec<NodeReport> {
    plan.ports().map(|port| NodeReport::of(directory, port, plan.form(plan.is_sentinel(port)))).collect()
}

/// Whether a node has written its process id, and has ended since. A node without one may only be slow.
fn has_ended(directory: &DataDirectory, port: u16) -> bool {
    process::saved(&directory.pid_path(port))
        .is_some_and(|id| !process::works_in(id, &directory.node_path(port)))
}

/// Writes the deleted process ids of running nodes again.
pub(super) fn restore_pid_files(directory: &DataDirectory, plan: &Plan) {
    for port in plan.ports().filter(|port| directory.process(*port).is_none()) {
        let info = call(port, &["INFO", "server"]).unwrap_or_default();
        let process = info_field(&info, "process_id").and_then(|id| id.parse().ok());
        if let Some(process) = process.filter(|id| process::works_in(*id, &directory.node_path(port))) {
            let _ = fs::write(directory.pid_path(port), format!("{process}\n"));
        }
    }
}

/// Stops the nodes on these ports, and returns those that continue.
///
/// Stops Sentinels first, because they would replace a primary that stops.
pub(super) fn stop(supervisor: &mut Supervisor<'_>, plan: &Plan, ports: &[u16], force: bool) -> Vec<Left> {
    let (sentinels, servers): (Vec<u16>, Vec<u16>) = ports.iter().partition(|port| plan.is_sentinel(**port));
    [sentinels, servers].iter().flat_map(|ports| supervisor.stop(ports, force)).collect()
}

impl<'a> Nodes<'a> {
    /// Finds out which nodes are already running.
    pub(super) fn find(directory: &'a DataDirectory, plan: &Plan, options: &UpOptions) -> Outcome<Self> {
        let missing: Vec<u16> = plan.ports().filter(|port| directory.process(*port).is_none()).collect();
        let were_running = missing.len() < plan.ports().count();
        let is_guest = were_running && plan.wanted_nodes.is_some();
        Ok(Self {
            directory,
            plan: *plan,
            were_running,
            is_guest,
            is_detached: options.detach || is_guest,
            supervisor: Supervisor::new(directory),
            missing,
            program: Program::find(options.server_binary.as_deref())?,
            spare_ports: Vec::new(),
        })
    }

    /// Returns an error if a missing node needs a port that is not free.
    pub(super) fn check_ports(&self) -> Outcome {
        let bus_port = |port: u16| self.bus_port(port).filter(|port| !ports::is_lent(*port));
        let of_node = |port: u16| {
            [Some(port), bus_port(port), self.plan.metrics_port(port), self.plan.forwarding_port(port)]
        };
        let needed = self.missing.iter().copied().flat_map(of_node).flatten();
        let taken: Vec<String> = needed
            .filter_map(|port| {
                let error = ports::bind_error(port)?;
                if ports::is_lent(port) {
                    return Some(format!(
                        "{port} (for an outgoing connection, until a minute after its end)"
                    ));
                }
                let is_used = error.kind() == io::ErrorKind::AddrInUse;
                Some(if is_used { format!("{port}") } else { format!("{port} ({error})") })
            })
            .collect();
        if taken.is_empty() {
            return Ok(());
        }
        fail!(
            "these ports of 127.0.0.1 are in use by other programs: {}. Stop those (`ss -atnp` shows them), or choose \
             other ports with --port (a cluster made for other ports needs --dir too){}.",
            taken.join(", "),
            if self.plan.services.metrics_port == 0 { "" } else { " or --metrics-port" }
        )
    }

    /// The bus port in the configuration of a node.
    fn bus_port(&self, port: u16) -> Option<u16> {
        let own = Directives::read(&self.directory.config_path(port)).text("cluster-port");
        let own = own.and_then(|own| own.parse().ok()).filter(|own| *own != 0);
        self.plan.is_cluster().then(|| own.unwrap_or(port.saturating_add(BUS_PORT_OFFSET)))
    }

    /// Names the nodes with another bus port than usual.
    pub(super) fn remarks(&self) -> impl Iterator<Item = String> {
        self.spare_ports.iter().map(|(port, spare)| {
            format!(
                "127.0.0.1:{port} has the bus port {spare} this time, because a connection occupies its own."
            )
        })
    }

    pub(super) fn start_missing(&mut self, progress: &mut Progress) -> Outcome {
        for (index, port) in self.missing.clone().into_iter().enumerate() {
            progress.show("Starting the nodes", &format!("{index} of {} started", self.missing.len()));
            self.start(port)?;
        }
        Ok(())
    }

    fn start(&mut self, port: u16) -> Outcome {
        // Other programs do not know the secret. But a node must agree with those that run.
        let wants_secret =
            if self.were_running { settings::has_secret(self.directory) } else { self.program.is_own };
        settings::write(self.directory, &self.plan, port, wants_secret)?;
        // The old file could be mistaken for the file of the new process.
        let _ = fs::remove_file(self.directory.pid_path(port));
        let mut command = self.program.server();
        command.arg(self.directory.config_path(port));
        if self.plan.is_sentinel(port) {
            command.arg("--sentinel");
        }
        if let Some(spare) = self.bus_port(port).and_then(ports::instead_of) {
            command.args(["--cluster-port", &spare.to_string()]);
            self.spare_ports.push((port, spare));
        }
        if let Some(metrics_port) = self.plan.metrics_port(port) {
            command.args(["--metrics-port", &metrics_port.to_string()]);
        }
        if self.plan.services.is_forwarding {
            command.args(["--cluster-forwarding", "yes", "--cluster-shared-settings", "yes"]);
        }
        if self.plan.services.compresses {
            command.args(["--value-compression", "yes"]);
        }
        if let Some(bytes) = self.plan.services.disk_tier_bytes {
            command.args(["--disk-tier-dir", ".", "--disk-tier-size", &bytes.to_string()]);
        }
        // A node that has rewritten its file has also saved the value of an earlier start.
        command.args(["--daemonize", if self.is_detached { "yes" } else { "no" }]);
        let started = self.supervisor.start(port, command);
        started
            .map_err(|error| error!("cannot start {} as node {port}: {error}", self.program.path.display()))
    }

    /// Waits until every started node answers, or has failed. Returns the failures.
    pub(super) fn wait_for_answers(
        &mut self,
        progress: &mut Progress,
        interrupt: &mut Interrupt,
    ) -> Outcome<Vec<Error>> {
        let mut failures = Vec::new();
        let start = Waiting::begin();
        let mut waiting = self.missing.clone();
        let mut retried = Vec::new();
        loop {
            waiting.retain(|port| !answers(*port));
            let answered = self.missing.len() - waiting.len();
            progress
                .show("Waiting for the nodes to answer", &format!("{answered} of {}", self.missing.len()));
            for (port, status) in self.reap() {
                // The other nodes open connections while this one starts.
                if !retried.contains(&port) && self.bus_port(port).is_some_and(ports::is_lent) {
                    retried.push(port);
                    self.spare_ports.retain(|(other, _)| *other != port);
                    self.start(port)?;
                    continue;
                }
                failures.push(self.start_failure(port, &describe(status)));
                waiting.retain(|other| *other != port);
            }
            if waiting.is_empty() {
                return Ok(failures);
            }
            // A process that is still a child reports its own end.
            let is_lost =
                |port: &u16| self.supervisor.child(*port).is_none() && has_ended(self.directory, *port);
            let ended: Vec<u16> = waiting.iter().copied().filter(is_lost).collect();
            failures.extend(ended.iter().map(|port| self.start_failure(*port, "ended")));
            waiting.retain(|port| !ended.contains(port));
            if start.elapsed() > START_TIMEOUT {
                failures.extend(waiting.drain(..).map(|port| self.start_failure(port, "does not answer")));
            }
            if let Some(port) = waiting.first() {
                tell(&start, || describe_silence(self.directory, *port));
            }
            interrupt.pause(POLL_INTERVAL)?;
        }
    }

    /// Returns the started nodes that have ended since the last call. Processes that only moved to the
    /// background are left out.
    pub(super) fn reap(&mut self) -> Vec<(u16, ExitStatus)> {
        let mut ended = self.supervisor.reap();
        ended.retain(|(_, status)| !(self.is_detached && status.success()));
        ended
    }

    fn start_failure(&self, port: u16, how: &str) -> Error {
        error!(
            "node 127.0.0.1:{port} {how}. The end of its log, {}:\n\n{}\n\nAfter you have removed the cause, run `shoal up{}` \
             again (`--fresh` if this was its first start).",
            self.directory.log_path(port).display(),
            self.directory.log_end(port, LOG_TAIL_LINES),
            self.directory.option()
        )
    }
}

fn answers(port: u16) -> bool {
    match call(port, &["PING"]) {
        Ok(_) => true,
        Err(error) => error.code().is_some_and(|code| code != ErrorCode::Loading),
    }
}

/// The subject of the wait for a node that has been started.
fn describe_silence(directory: &DataDirectory, port: u16) -> String {
    let cause = match call(port, &["PING"]) {
        Err(error) if error.code() == Some(ErrorCode::Loading) => "It is loading its data".to_owned(),
        Err(error) => format!("It does not answer yet ({})", shoal_manager::layout::silence_of(&error)),
        Ok(_) => "It has just begun to answer".to_owned(),
    };
    format!("127.0.0.1:{port}. {cause}. Its log is {}.", directory.log_path(port).display())
}

pub(super) fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(0), _) => "has stopped".into(),
        (Some(code), _) => format!("has ended with exit code {code}"),
        (None, Some(signal)) => format!("was killed by signal {signal}"),
        (None, None) => "has ended".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    #[test]
    fn only_a_node_with_a_process_id_can_have_ended() {
        let scratch = tempfile::tempdir().unwrap();
        let port = 1;
        let directory = DataDirectory::new(scratch.path()).unwrap();
        fs::create_dir_all(directory.node_path(port)).unwrap();
        assert!(!has_ended(&directory, port), "the node has not created its file");
        fs::write(directory.pid_path(port), "").unwrap();
        assert!(!has_ended(&directory, port), "the node has not written its file");

        // The program runs until its input ends.
        let mut command = Command::new("cat");
        let mut node = command.current_dir(directory.node_path(port)).stdin(Stdio::piped()).spawn().unwrap();
        fs::write(directory.pid_path(port), format!("{}\n", node.id())).unwrap();
        assert!(!has_ended(&directory, port));
        node.wait().unwrap();
        assert!(has_ended(&directory, port));
    }
}
