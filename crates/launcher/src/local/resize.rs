//! Changes the number of nodes of an existing cluster.
//!
//! ```text
//!   save the goal ──► wait until all nodes are healthy and agree ──► one step ──► no step is left: delete the goal
//!                                        ▲                              │
//!                                        └──────────────────────────────┘
//! ```
//! The state file lists every node that can own slots. A new node is listed before its first start, and a leaving node until
//! it has stopped without slots. So the next `shoal up` finds all keys after an interruption, and continues.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use shoal_client::ClientError;
use shoal_protocol::info::info_field;

use super::nodes::Nodes;
use super::plan::Plan;
use super::repair::{self, View};
use super::steps::{self, Resizing};
use super::{added, configuration, files, launch, manager, state};
use crate::connection::connect;
use crate::directory::DataDirectory;
use crate::error::Failure;
use crate::options::UpOptions;
use crate::progress::{Interrupt, Progress};

/// The number of attempts for one step. A failover can disturb an attempt.
const ATTEMPTS_MAX: u32 = 3;
/// A change that needs more steps is being undone by other commands.
const STEPS_PER_NODE_MAX: u32 = 8;
/// The time limit for a primary to write a snapshot.
const SAVE_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the plan with the number of nodes that the options ask for as its goal. Changes nothing.
pub(super) fn requested(directory: &DataDirectory, plan: Plan, options: &UpOptions) -> Result<Plan, Failure> {
    let Some(wanted) = options.nodes.filter(|wanted| *wanted != plan.goal().nodes) else { return Ok(plan) };
    let changed = plan.resized(wanted)?;
    let refuse = |obstacle: String, advice: &str| match plan.wanted_nodes {
        Some(_) => Err(format!("{obstacle}. {}", reminder(directory, &plan).trim_end())),
        None => Err(format!("{obstacle}. {advice}")),
    };
    if let Some(node) = added::find(directory, &plan).first() {
        let obstacle = format!("the cluster has the node {node}, which `shoal up` does not manage");
        return refuse(obstacle, "Remove that node first, or change the cluster with `shoal cli --cluster`.");
    }
    if let Some(port) = changed.ports().find(|port| !plan.has(*port) && directory.node_path(*port).exists()) {
        return refuse(
            format!("a new node needs {}/{port}, which exists already", directory.shown()),
            "Move it away.",
        );
    }
    Ok(changed)
}

/// Asks the user, if `changed` removes nodes that `saved` keeps. Returns an error unless the answer is yes.
pub(super) fn confirm(saved: &Plan, changed: &Plan, options: &UpOptions) -> Result<(), Failure> {
    let goal = changed.goal();
    if options.yes || goal.nodes >= saved.goal().nodes {
        return Ok(());
    }
    let leaving: Vec<String> = changed.ports().skip(goal.nodes.into()).map(|port| port.to_string()).collect();
    let effect = format!(
        "--nodes {} removes the nodes on these ports: {}. Their keys move to the other nodes first.",
        goal.nodes,
        leaving.join(", ")
    );
    if !io::stdin().is_terminal() {
        return Err(format!("{effect} Add --yes to confirm this. Nothing was changed."));
    }
    let _ = write!(io::stderr(), "{effect} Continue? [y/N] ");
    let mut answer = String::new();
    let _ = io::stdin().read_line(&mut answer);
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err("nothing was changed.".into()),
    }
}

/// Says that a change is unfinished. The text is empty otherwise.
pub(super) fn reminder(directory: &DataDirectory, plan: &Plan) -> String {
    let line = |wanted| {
        format!(
            "The change to {wanted} nodes is not finished. `shoal up{}` continues it.\n",
            directory.option()
        )
    };
    plan.wanted_nodes.map(line).unwrap_or_default()
}

/// A change in progress. `plan` always equals the state file.
pub(super) struct Change<'a, 'b> {
    pub directory: &'a DataDirectory,
    pub plan: &'a mut Plan,
    pub nodes: &'a mut Nodes<'b>,
    pub progress: &'a mut Progress,
    pub interrupt: &'a mut Interrupt,
}

impl Change<'_, '_> {
    /// Carries out steps until the cluster matches the goal of the plan.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        let (mut attempts, mut is_balanced) = (0, false);
        for _ in 0..u32::from(self.plan.nodes) * STEPS_PER_NODE_MAX {
            let outcome = self.advance(is_balanced);
            self.interrupt.pause(Duration::ZERO)?;
            match outcome {
                Ok(None) => return self.save(Plan { wanted_nodes: None, ..*self.plan }),
                Ok(Some(step)) => {
                    is_balanced |= matches!(step, Resizing::Balance { .. });
                    attempts = 0;
                }
                Err(failure) if attempts + 1 == ATTEMPTS_MAX => return Err(failure),
                Err(_) => attempts += 1,
            }
        }
        Err("the roles of the nodes keep changing".into())
    }

    /// Carries out the next step, and returns it.
    fn advance(&mut self, is_balanced: bool) -> Result<Option<Resizing>, Failure> {
        let views = self.settle()?;
        let Some(step) = steps::next(&self.plan.goal(), &repair::members(&views), is_balanced)? else {
            return Ok(None);
        };
        match step {
            Resizing::Promote(port) => {
                self.show(&format!("Making 127.0.0.1:{port} a primary"));
                call(port, &["CLUSTER", "FAILOVER"])?;
                let has_slots = || repair::view_of(port).is_some_and(|view| view.has_slots());
                self.wait(has_slots, &format!("127.0.0.1:{port} does not take over from its primary"))?;
            }
            Resizing::Detach(port) => {
                self.show(&format!("Making 127.0.0.1:{port} a primary"));
                // With a new id, the node is not a member of a durable shard any more.
                call(port, &["CLUSTER", "RESET", "HARD"])?;
                repair::repair(self.plan, self.progress, self.interrupt)?;
            }
            Resizing::Replicate { replica, primary } => {
                self.show(&format!("Making 127.0.0.1:{replica} a replica of 127.0.0.1:{primary}"));
                call(replica, &["CLUSTER", "REPLICATE", &call(primary, &["CLUSTER", "MYID"])?])?;
            }
            Resizing::Balance { ref drained, has_empty_target } => {
                self.show("Moving slots");
                manager::rebalance(self.directory, self.plan, drained, has_empty_target)?;
                self.save_snapshots()?;
            }
            Resizing::Remove(port) => self.remove(port)?,
        }
        Ok(Some(step))
    }

    /// Waits until the cluster is healthy, no slot moves, and all nodes agree. Returns their views.
    fn settle(&mut self) -> Result<Vec<View>, Failure> {
        // An interrupted removal comes first, because a durable shard may wait for the stopped member.
        self.forget_removed()?;
        manager::end_migrations(self.plan)?;
        let (_, problem) =
            launch::wait_until_healthy(self.directory, self.plan, self.nodes, self.progress, self.interrupt)?;
        problem.map_or(Ok(()), |problem| Err(format!("the cluster is not healthy: {problem}")))?;
        let (plan, mut views) = (*self.plan, Vec::new());
        let have_agreed = || {
            views = repair::views(&plan);
            views.len() == usize::from(plan.nodes) && agree(&views)
        };
        self.wait(have_agreed, "the nodes do not agree about their members, roles and slots")?;
        if views
            .iter()
            .filter_map(View::own)
            .any(|own| !own.migrating.is_empty() || !own.importing.is_empty())
        {
            manager::close_slots(self.directory, &plan)?;
            return Err("a slot is open".into());
        }
        Ok(views)
    }

    /// Keys that have moved are not in the snapshots of their new owners yet.
    fn save_snapshots(&mut self) -> Result<(), Failure> {
        self.show("Saving snapshots");
        for port in repair::views(self.plan).iter().filter(|view| view.has_slots()).map(|view| view.port) {
            let points = connect(port).and_then(|mut client| client.run(&["CONFIG", "GET", "save"]));
            let points = points.map_err(|error| refused(port, "CONFIG GET save", &error))?;
            if points.field("save").and_then(|points| points.as_bytes()).is_some_and(<[u8]>::is_empty) {
                continue;
            }
            let mut answer = Ok(String::new());
            // A node writes one snapshot at a time.
            repair::wait_at_most(SAVE_TIMEOUT, self.interrupt, || {
                answer = call(port, &["BGSAVE"]);
                !answer
                    .as_ref()
                    .is_err_and(|error| error.contains("in progress") || error.contains("is active"))
            })?;
            answer?;
            let mut info = String::new();
            let has_ended = repair::wait_at_most(SAVE_TIMEOUT, self.interrupt, || {
                info = call(port, &["INFO", "persistence"]).unwrap_or_default();
                info_field(&info, "rdb_bgsave_in_progress") != Some("1")
            })?;
            if !has_ended || info_field(&info, "rdb_last_bgsave_status") != Some("ok") {
                return Err(format!("127.0.0.1:{port} cannot write a snapshot"));
            }
        }
        Ok(())
    }

    /// Stops the last node, and takes it out of the plan and the cluster.
    fn remove(&mut self, port: u16) -> Result<(), Failure> {
        self.show(&format!("Removing 127.0.0.1:{port}"));
        if !self.nodes.supervisor.stop(&[port], false).is_empty() {
            return Err(format!("node 127.0.0.1:{port} does not stop"));
        }
        // A failover may have promoted the node just before it stopped.
        let rest = Plan { nodes: self.plan.nodes - 1, ..*self.plan };
        let views = repair::views(&rest);
        let mut known = views.iter().flat_map(|view| &view.nodes);
        if views.len() < usize::from(rest.nodes)
            || known.any(|node| node.port == i64::from(port) && !node.slots.is_empty())
        {
            return Err(format!("the cluster has changed while 127.0.0.1:{port} stopped"));
        }
        self.save(rest)?;
        self.forget_removed()
    }

    /// Makes all nodes forget the node that has left the plan last, and moves its directory away.
    fn forget_removed(&mut self) -> Result<(), Failure> {
        let (plan, port) = (*self.plan, self.plan.port + self.plan.nodes);
        if !configuration::is_node(self.directory, &port.to_string())
            || self.directory.process(port).is_some()
        {
            return Ok(());
        }
        let has_forgotten = || {
            let views = repair::views(&plan);
            let mut is_known = false;
            for view in &views {
                for node in view.nodes.iter().filter(|node| node.port == i64::from(port)) {
                    is_known = true;
                    if node.slots.is_empty() {
                        let _ = call(view.port, &["CLUSTER", "FORGET", &node.id]);
                    }
                }
            }
            !is_known && views.len() == usize::from(plan.nodes)
        };
        self.wait(has_forgotten, &format!("the nodes do not forget 127.0.0.1:{port}"))?;
        files::set_aside(self.directory, port)
    }

    fn save(&mut self, plan: Plan) -> Result<(), Failure> {
        state::save(self.directory, &plan, true)?;
        *self.plan = plan;
        Ok(())
    }

    /// Prints a line that stays.
    fn show(&mut self, phase: &str) {
        self.progress.show(phase, "");
        self.progress.end();
    }

    fn wait(&mut self, is_done: impl FnMut() -> bool, complaint: &str) -> Result<(), Failure> {
        if repair::wait(self.interrupt, is_done)? { Ok(()) } else { Err(complaint.into()) }
    }
}

/// Whether each node knows exactly these nodes, with the roles and slots that they report themselves.
fn agree(views: &[View]) -> bool {
    views.iter().all(|view| {
        view.nodes.len() == views.len()
            && views.iter().filter_map(View::own).all(|own| {
                let known = view.nodes.iter().find(|known| known.id == own.id);
                known.is_some_and(|known| known.primary_id == own.primary_id && known.slots == own.slots)
            })
    })
}

fn call(port: u16, words: &[&str]) -> Result<String, Failure> {
    let reply = connect(port).and_then(|mut client| client.text(words));
    reply.map_err(|error| refused(port, &words.join(" "), &error))
}

fn refused(port: u16, command: &str, error: &ClientError) -> Failure {
    format!("node 127.0.0.1:{port} refuses `{command}`: {error}")
}
