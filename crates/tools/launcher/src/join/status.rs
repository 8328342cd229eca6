//! The state of the nodes of this machine, and the verdict on their cluster.

use std::collections::{BTreeMap, BTreeSet};

use shoal_planner::facts::{Facts, Form};
use shoal_planner::findings::{Level, domains};
use shoal_planner::verdict::{Remark, outlook};
use shoal_planner::{Layout, Silence, SilenceKind, Verdict, Versions};
use shoal_protocol::cluster_nodes::Node;

use super::others::{self, Others};
use super::share::Held;
use super::{credentials, home, machine};
use crate::console;
use crate::directory::DataDirectory;
use crate::layout::{self, Source};
use crate::options::Mode;
use crate::report::{self, Report};
use crate::survey::{self, NodeReport};

pub(super) struct Status {
    nodes: Vec<NodeReport>,
    /// The process of `shoal up`.
    supervisor: Option<i32>,
    others: Others,
    pub held: Option<Held>,
    /// The directives of which running nodes have earlier values.
    outdated: BTreeSet<String>,
    /// The nodes that do not answer because the supervisor is starting them, with their saved IDs, by port.
    starting: BTreeMap<u16, Option<String>>,
    /// The cluster shares another password than that of `--password-file`.
    is_password_overridden: bool,
}

impl Status {
    /// Asks the nodes of this machine. The others are judged by what these say about them.
    pub(super) fn of_machine(directory: &DataDirectory) -> Self {
        let ports = machine::ports(directory);
        let nodes = Vec::from_iter(ports.iter().map(|port| NodeReport::of(directory, *port, Form::Cluster)));
        let supervisor = home::holder(directory);
        let is_supervised = supervisor.is_some_and(|process| !shoal_system::facts::is_suspended(process));
        let is_starting = |node: &&NodeReport| {
            is_supervised
                && node
                    .answer
                    .as_ref()
                    .is_err_and(|silence| machine::is_being_started(directory, node.port, silence))
        };
        let saved_id = |port| Some(directory.nodes_conf(port)?.myself()?.id.to_string());
        Self {
            held: Held::of(&directory.common(), ports.len()),
            outdated: ports.iter().flat_map(|port| machine::outdated(directory, *port)).collect(),
            starting: nodes.iter().filter(is_starting).map(|node| (node.port, saved_id(node.port))).collect(),
            is_password_overridden: credentials::is_password_overridden(directory, &ports),
            nodes,
            supervisor,
            others: Others::default(),
        }
    }

    /// Asks all nodes of the cluster.
    pub(super) fn of_cluster(directory: &DataDirectory) -> Self {
        let status = Self::of_machine(directory);
        // A copy knows the nodes of its original, and must leave them alone.
        if status.facts().any(|facts| facts.identity_fault.is_some()) {
            return status;
        }
        // A node that the others call failed may run, and then needs other advice.
        let is_asked = |line: &&Node| !status.is_own(&line.id) && !line.host.is_empty() && line.port != 0;
        let asked = Vec::from_iter(layout::gossip(&status.nodes).iter().filter(is_asked));
        Self { others: others::ask(&asked, &directory.common()), ..status }
    }

    /// The facts of the nodes of this machine that answer.
    pub(super) fn facts(&self) -> impl Iterator<Item = &Facts> {
        survey::answers(&self.nodes).map(|answer| &answer.facts)
    }

    /// The number of nodes of this machine that belong to a shard.
    pub(super) fn in_use(&self) -> usize {
        self.nodes.iter().filter(|node| matches!(role(node), Some("primary" | "replica" | "unknown"))).count()
    }

    /// The ports of all nodes, with those of the primaries last.
    pub(super) fn primaries_last(mut self) -> Vec<u16> {
        self.nodes.sort_by_key(|node| role(node) == Some("primary"));
        self.nodes.iter().map(|node| node.port).collect()
    }

    /// Why the other machines could not serve all keys without this one. `None` also for the only machine.
    pub(super) fn harm_of_stop(&self) -> Option<String> {
        let layout = self.layout();
        layout.nodes.iter().find(|node| !self.is_own(&node.id))?;
        domains::harm_of_stop(&layout, &|node| self.is_own(&node.id)).map(|harm| harm.to_string())
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.supervisor.is_none() && self.nodes.iter().all(|node| node.process.is_none())
    }

    pub(super) fn into_report(self) -> Report {
        let layout = self.layout();
        let verdict = self.verdict(&layout);
        let reason = verdict.fault().map(|fault| fault.text.clone());
        // A node that has restarted since an upgrade runs the new program already.
        let mut versions = Versions::default();
        for answer in survey::answers(&self.nodes) {
            versions.add(&format!("127.0.0.1:{}", answer.port), &answer.facts);
        }
        Report { is_stopped: self.is_stopped(), nodes: self.nodes, layout, verdict, reason, versions }
    }

    /// The planner's verdict, and the facts that only this machine knows.
    fn verdict(&self, layout: &Layout) -> Verdict {
        let mut verdict = Verdict::default();
        if !self.outdated.is_empty() {
            let names = Vec::from_iter(self.outdated.iter().map(String::as_str)).join(", ");
            let text = format!("Nodes of this machine still run with earlier options: {names}.");
            let advice = "Run `shoal down`, and then `shoal up` again, to apply the new options.";
            verdict.add(Remark::new(Level::Warning, &text, advice));
        }
        self.overridden_password().into_iter().for_each(|remark| verdict.add(remark));
        if self.nodes.is_empty() && self.supervisor.is_some() {
            let text = "`shoal up` has not started a node yet.";
            verdict.add(Remark::new(Level::Warning, text, "If this lasts, its output names the reason."));
        }
        for NodeReport { port, answer, .. } in &self.nodes {
            if let Err(reason) = answer
                && !self.starting.contains_key(port)
            {
                let text = format!("The node on port {port} {reason}.");
                // The text of a refused login has its own advice, and `shoal up` restarts an ended node.
                let has_advice =
                    reason.shows_life() && !reason.is_login_error() || reason.kind == SilenceKind::Timeout;
                let advice = if has_advice { reason.advice() } else { "If this lasts, read its log." };
                verdict.add(Remark::new(Level::Warning, &text, advice));
            }
        }
        if self.facts().next().is_some() {
            Verdict::of(layout).remarks.into_iter().for_each(|remark| verdict.add(remark));
        }
        if !self.starting.is_empty() && verdict.remarks.iter().all(|remark| remark.level != Level::Starting) {
            let ports = Vec::from_iter(self.starting.keys().map(u16::to_string)).join(", ");
            verdict
                .add(Remark::of_start(&format!("`shoal up` is starting the nodes on these ports: {ports}.")));
        }
        if let Some(process) = self.supervisor.filter(|process| shoal_system::facts::is_suspended(*process)) {
            let text = "`shoal up` is suspended, so a node that ends is not restarted.";
            verdict.add(Remark::new(
                Level::Warning,
                text,
                &format!("Continue it with `kill -CONT {process}`."),
            ));
        }
        if self.supervisor.is_none() {
            let text = "`shoal up` has ended, so a node that ends is not restarted.";
            verdict.add(Remark::new(
                Level::Warning,
                text,
                "Start `shoal up` again. It takes over the nodes.",
            ));
        }
        self.held.into_iter().for_each(|held| verdict.add(held.remark()));
        self.refusal_of_others().into_iter().for_each(|remark| verdict.add(remark));
        verdict
    }

    fn overridden_password(&self) -> Option<Remark> {
        let refuses = |node: &NodeReport| node.answer.as_ref().is_err_and(Silence::is_login_error);
        let level = if self.nodes.iter().any(refuses) { Level::Warning } else { Level::Note };
        let text =
            "The cluster shares another requirepass, which overrides the password that `shoal up` was given.";
        let advice = "Write the shared password into the password file. To change it, log in with it, and send CLUSTER \
                      CONFIG SET requirepass.";
        self.is_password_overridden.then(|| Remark::new(level, text, advice))
    }

    /// The remark about the nodes of other machines that do not talk to this program.
    fn refusal_of_others(&self) -> Option<Remark> {
        let refusal = |line: &&Node| self.others.refusals.get(&line.id).is_some_and(Silence::is_login_error);
        if let Some(line) = layout::gossip(&self.nodes).iter().find(refusal) {
            let text =
                format!("{} refuses the password that the nodes of this machine accept.", line.address());
            let advice =
                "Give all machines the same password and users. Clients need one login for all nodes.";
            return Some(Remark::new(Level::Warning, &text, advice));
        }
        let reason = self.others.refusals.values().next()?;
        let text = format!("Only gossip describes some nodes of other machines. {reason}.");
        Some(Remark::new(Level::Note, &text, "`shoal status ADDRESS` takes other credentials."))
    }

    fn layout(&self) -> Layout {
        let mut layout = layout::of(&self.nodes, Source::Gossip(&self.others.replies));
        for node in &mut layout.nodes {
            node.observed.is_being_started = self.starting.values().flatten().any(|id| *id == node.id);
        }
        layout
    }

    /// Whether a node of this machine has answered with this ID.
    fn is_own(&self, id: &str) -> bool {
        survey::answers(&self.nodes).any(|answer| answer.id == id)
    }
}

/// The output of `shoal status`. The last line has the verdict.
pub(super) fn text(directory: &DataDirectory, report: &Report) -> String {
    if report.is_stopped {
        return format!("No node in {directory} is running.\n");
    }
    let Report { nodes, layout, verdict, .. } = report;
    let remarks: String = verdict.remarks.iter().map(Remark::to_string).collect();
    let last = match (&report.reason, layout.goal()) {
        _ if verdict.is_starting() => verdict.headline().to_owned(),
        (Some(reason), _) => format!("{} {reason}", verdict.headline()),
        (None, Some(goal)) if verdict.is_all_well() => format!(
            "All is well: the cluster has its desired size (shards: {}, replicas of each: {}).",
            goal.shards, goal.replicas
        ),
        (None, _) => verdict.headline().to_owned(),
    };
    let console =
        console::address(directory).map_or_else(String::new, |address| format!("Console:  {address}\n"));
    format!("{}{console}{}{remarks}{last}\n", report::table(Mode::Join, nodes), outlook(layout))
}

fn role(node: &NodeReport) -> Option<&'static str> {
    Some(report::role_name(Mode::Join, node.answer.as_ref().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_supervisor_without_nodes_is_not_well() {
        let supervisor = Some(std::process::id().cast_signed());
        let status = Status {
            nodes: Vec::new(),
            supervisor,
            others: Others::default(),
            held: None,
            outdated: BTreeSet::new(),
            starting: BTreeMap::new(),
            is_password_overridden: false,
        };
        assert_eq!(status.into_report().reason.as_deref(), Some("`shoal up` has not started a node yet."));
    }
}
