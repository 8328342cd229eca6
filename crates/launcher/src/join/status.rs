//! The state of the nodes of this machine and the verdict on their cluster, as text and as JSON.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde_json::{Value, json};
use shoal_manager::{domains_json, goal_json, remarks_json, versions_json};
use shoal_planner::facts::Facts;
use shoal_planner::findings::{Level, domains};
use shoal_planner::layout::is_login_error;
use shoal_planner::verdict::{Remark, outlook};
use shoal_planner::{Layout, Observation, Verdict, Versions};
use shoal_protocol::cluster_nodes;

use super::others::{self, Answers};
use super::share::Held;
use super::{home, machine};
use crate::connection::{USER_VARIABLE, connect_own};
use crate::directory::DataDirectory;

pub(super) struct Status {
    nodes: Vec<Node>,
    /// The process of `shoal up`.
    supervisor: Option<i32>,
    /// The answers of the nodes of other machines.
    others: Answers,
    pub held: Option<Held>,
    /// The directives of which running nodes have earlier values.
    outdated: BTreeSet<String>,
}

struct Node {
    port: u16,
    process: Option<i32>,
    /// The facts and the known nodes, or the reason why they are missing.
    answer: Result<(Facts, Vec<cluster_nodes::Node>), String>,
}

impl Status {
    /// Asks the nodes of this machine. The others are judged by what these say about them.
    pub(super) fn of_machine(directory: &DataDirectory) -> Self {
        let node = |port| Node { port, process: directory.process(port), answer: examine(directory, port) };
        let ports = machine::ports(directory);
        Self {
            held: Held::of(&directory.common(), ports.len()),
            outdated: ports.iter().flat_map(|port| machine::outdated(directory, *port)).collect(),
            nodes: ports.into_iter().map(node).collect(),
            supervisor: home::holder(directory),
            others: Answers::new(),
        }
    }

    /// Asks all nodes of the cluster.
    pub(super) fn of_cluster(directory: &DataDirectory) -> Self {
        let status = Self::of_machine(directory);
        // A copy knows the nodes of its original, and must leave them alone.
        if status.facts().any(|facts| facts.identity_fault.is_some()) {
            return status;
        }
        let is_asked = |line: &&cluster_nodes::Node| {
            status.own(line).is_none() && !line.has_flag("fail") && !line.host.is_empty()
        };
        let others = others::ask(&status.view().filter(is_asked).collect::<Vec<_>>(), &directory.common());
        Self { others, ..status }
    }

    /// The facts of the nodes of this machine that answer.
    pub(super) fn facts(&self) -> impl Iterator<Item = &Facts> {
        self.nodes.iter().filter_map(Node::facts)
    }

    /// The number of nodes of this machine that belong to a shard.
    pub(super) fn in_use(&self) -> usize {
        self.nodes.iter().filter(|node| matches!(node.role(), "primary" | "replica")).count()
    }

    /// The ports of all nodes, with those of the primaries last.
    pub(super) fn primaries_last(mut self) -> Vec<u16> {
        self.nodes.sort_by_key(|node| node.role() == "primary");
        self.nodes.iter().map(|node| node.port).collect()
    }

    /// Why the other machines could not serve all keys without this one. `None` also for the only machine.
    pub(super) fn harm_of_stop(&self) -> Option<String> {
        let layout = self.layout();
        let is_own =
            |node: &shoal_planner::Node| self.facts().any(|facts| facts.id.as_ref() == Some(&node.id));
        layout.nodes.iter().find(|node| !is_own(node))?;
        domains::harm_of_stop(&layout, &is_own).map(|harm| harm.to_string())
    }

    /// The planner's verdict, and the facts that only this machine knows.
    pub(super) fn verdict(&self) -> Verdict {
        let mut verdict = Verdict::default();
        if !self.outdated.is_empty() {
            let names = Vec::from_iter(self.outdated.iter().map(String::as_str)).join(", ");
            let text = format!("Nodes of this machine still run with earlier options: {names}.");
            let advice = "Run `shoal down`, and then `shoal up` again, to apply the new options.";
            verdict.add(Remark::new(Level::Warning, &text, advice));
        }
        for Node { port, answer, .. } in &self.nodes {
            if let Err(reason) = answer {
                let text = format!("The node on port {port} {reason}.");
                verdict.add(Remark::new(Level::Warning, &text, "If this lasts, its log names the reason."));
            }
        }
        if self.facts().next().is_some() {
            Verdict::of(&self.layout()).remarks.into_iter().for_each(|remark| verdict.add(remark));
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
        let has_other_password = |line: &&cluster_nodes::Node| {
            let refusal = self.others.get(&line.id).and_then(|answer| answer.as_ref().err()?.refusal());
            refusal.is_some_and(is_login_error)
        };
        if let Some(line) = self.view().find(has_other_password) {
            let text =
                format!("{} refuses the password that the nodes of this machine accept.", line.address());
            let advice =
                "Give all machines the same password and users. Clients need one login for all nodes.";
            verdict.add(Remark::new(Level::Warning, &text, advice));
        } else if let Some(reason) = self.others.values().find_map(|answer| answer.as_ref().err()?.refusal())
        {
            let text = format!("Only gossip describes some nodes of other machines. {reason}.");
            verdict.add(Remark::new(Level::Note, &text, "`shoal status ADDRESS` takes other credentials."));
        }
        verdict
    }

    pub(super) fn text(&self, directory: &DataDirectory, verdict: &Verdict) -> String {
        if self.is_stopped() {
            return format!("No node in {} is running.\n", directory.shown());
        }
        let mut text = format!("\n{:<7}{:<11}{:<9}REPLICA OF\n", "PORT", "ROLE", "PID");
        for node in &self.nodes {
            let process = node.process.map_or_else(|| "-".to_owned(), |process| process.to_string());
            let _ = writeln!(
                text,
                "{:<7}{:<11}{process:<9}{}",
                node.port,
                node.role(),
                node.primary().unwrap_or("-")
            );
        }
        let layout = self.layout();
        let remarks: String = verdict.remarks.iter().map(Remark::to_string).collect();
        let last = match (verdict.fault(), layout.goal().filter(|_| verdict.state() == Level::Well)) {
            (Some(fault), _) => format!("{} {}", verdict.headline(), fault.text),
            (None, Some(goal)) => format!(
                "All is well: the cluster has its goal (shards: {}, replicas of each: {}).",
                goal.shards, goal.replicas
            ),
            (None, None) => verdict.headline().to_owned(),
        };
        format!("{text}\n{}{remarks}{last}\n", outlook(&layout))
    }

    pub(super) fn json(&self, directory: &DataDirectory, verdict: &Verdict) -> String {
        let state = match verdict.fault() {
            None => "ok",
            Some(_) if self.is_stopped() => "stopped",
            Some(_) => "degraded",
        };
        let layout = self.layout();
        let status = json!({
            "directory": directory.shown().to_string(),
            "name": layout.name(),
            "state": state,
            "reason": verdict.fault().map(|fault| &fault.text),
            "findings": remarks_json(verdict),
            "nodes": self.nodes.iter().map(Node::json).collect::<Vec<_>>(),
            "domains": domains_json(&layout),
            "goal": layout.goal().map(goal_json),
            "versions": versions_json(&self.versions()),
        });
        format!("{status:#}\n")
    }

    /// The cluster as the best informed node of this machine knows it, and the nodes of this machine outside it.
    fn layout(&self) -> Layout {
        let member = |line: &cluster_nodes::Node| {
            let answer = match self.own(line) {
                Some(node) => node.facts().cloned().map(Ok),
                None => self.others.get(&line.id).and_then(others::for_planner),
            };
            shoal_planner::Node::of_line(line, answer)
        };
        let mut nodes: Vec<_> = self.view().map(member).collect();
        let myself = self.view().find(|line| line.has_flag("myself"));
        let host = myself.map(|line| line.host.as_str()).filter(|host| !host.is_empty());
        for (node, facts) in self.nodes.iter().filter_map(|node| Some((node, node.facts()?))) {
            // A node that has met no other does not know its address.
            let address = format!("{}:{}", host.unwrap_or("127.0.0.1"), node.port);
            let id = facts.id.as_deref().unwrap_or(&address);
            match nodes.iter_mut().find(|known| known.id == id) {
                Some(known) if known.address.starts_with(':') => known.address = address,
                Some(_) => {}
                None => {
                    nodes.push(shoal_planner::Node::observe(
                        id,
                        &address,
                        Observation::of(Ok(facts.clone())),
                    ));
                }
            }
        }
        Layout { nodes, ..Layout::default() }
    }

    fn view(&self) -> impl Iterator<Item = &cluster_nodes::Node> {
        let answers = self.nodes.iter().flat_map(|node| &node.answer);
        let lead = answers.max_by_key(|(facts, view)| (!view.is_empty(), facts.rank, view.len()));
        lead.into_iter().flat_map(|(_, view)| view).filter(|line| !line.has_flag("handshake"))
    }

    /// The node of this machine that has answered with the ID of this line.
    fn own(&self, line: &cluster_nodes::Node) -> Option<&Node> {
        self.nodes.iter().find(|node| node.facts().is_some_and(|facts| facts.id.as_ref() == Some(&line.id)))
    }

    /// A node that has restarted since an upgrade runs the new program already.
    fn versions(&self) -> Versions {
        let mut versions = Versions::default();
        for (node, facts) in self.nodes.iter().filter_map(|node| Some((node, node.facts()?))) {
            versions.add(&format!("127.0.0.1:{}", node.port), facts);
        }
        versions
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.supervisor.is_none() && self.nodes.iter().all(|node| node.process.is_none())
    }
}

impl Node {
    fn facts(&self) -> Option<&Facts> {
        self.answer.as_ref().ok().map(|(facts, _)| facts)
    }

    fn role(&self) -> &'static str {
        let Ok((facts, view)) = &self.answer else { return "-" };
        match facts.link {
            Some(_) => "replica",
            None if facts.awaits_role => "waiting",
            None if view.iter().any(|line| line.has_flag("myself") && !line.slots.is_empty()) => "primary",
            None => "spare",
        }
    }

    fn primary(&self) -> Option<&str> {
        Some(&self.facts()?.link.as_ref()?.primary)
    }

    fn json(&self) -> Value {
        match &self.answer {
            Err(reason) => json!({"port": self.port, "pid": self.process, "error": reason}),
            Ok((facts, _)) => json!({
                "port": self.port,
                "pid": self.process,
                "role": self.role(),
                "replica_of": self.primary(),
                "cluster_state": if facts.is_cluster_down { "fail" } else { "ok" },
                "goal_state": facts.goal.as_ref().map_or("", |goal| &goal.state),
            }),
        }
    }
}

/// The facts of a node and the nodes that it knows, or the reason why they are missing.
fn examine(directory: &DataDirectory, port: u16) -> Result<(Facts, Vec<cluster_nodes::Node>), String> {
    let mut client = connect_own(directory, port)?;
    shoal_manager::examine(|words| client.text(words)).map_err(|error| match is_login_error(&error.to_string()) {
        true => format!("refuses the login ({error}). Set REDISCLI_AUTH, and {USER_VARIABLE} for another user than default"),
        false => format!("does not answer ({error})"),
    })
}
