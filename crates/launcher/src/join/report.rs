//! The state of the nodes of this machine, as text and as JSON.

use std::fmt::Write as _;

use serde_json::{Value, json};
use shoal_manager::versions_json;
use shoal_planner::Versions;
use shoal_planner::facts::Facts;
use shoal_protocol::info::info_field;

use super::machine::Machine;

pub(super) struct Report {
    nodes: Vec<Node>,
    is_supervised: bool,
}

struct Node {
    port: u16,
    process: Option<i32>,
    /// The text of INFO, or the reason why it is missing.
    info: Result<String, String>,
}

impl Report {
    pub(super) fn of(machine: &Machine) -> Self {
        let node = |port| {
            let process = machine.process(port);
            let info = if process.is_some() { machine.info(port) } else { Err("is not running".to_owned()) };
            Node { port, process, info }
        };
        Self {
            nodes: machine.ports().into_iter().map(node).collect(),
            is_supervised: machine.supervisor().is_some(),
        }
    }

    /// Whether any node has answered.
    pub(super) fn has_answer(&self) -> bool {
        self.nodes.iter().any(|node| node.info.is_ok())
    }

    /// The ports of all nodes, with those of the primaries last.
    pub(super) fn primaries_last(mut self) -> Vec<u16> {
        self.nodes.sort_by_key(|node| node.role() == "primary");
        self.nodes.iter().map(|node| node.port).collect()
    }

    /// The first reason why the cluster is not as it should be.
    pub(super) fn problem(&self) -> Option<String> {
        let unsupervised = || "`shoal up` has ended, so a node that ends is not restarted.".to_owned();
        let of_nodes = || self.nodes.iter().find_map(Node::problem);
        let of_cluster = || self.nodes.iter().find_map(Node::progress);
        of_nodes().or_else(of_cluster).or_else(|| (!self.is_supervised).then(unsupervised))
    }

    /// One sentence about the cluster.
    pub(super) fn summary(&self) -> String {
        self.problem().unwrap_or_else(|| {
            let goal = |name| self.nodes.first().map_or("", |node| node.field(name));
            let shards = goal("cluster_goal_shards");
            let replicas = goal("cluster_goal_replicas");
            format!("All is well: the cluster has its goal (shards: {shards}, replicas of each: {replicas}).")
        })
    }

    pub(super) fn text(&self, machine: &Machine) -> String {
        if self.is_stopped() {
            return format!("No node in {} is running.\n", machine.shown.display());
        }
        let mut text = format!("\n{:<7}{:<11}{:<9}REPLICA OF\n", "PORT", "ROLE", "PID");
        for node in &self.nodes {
            let process = node.process.map_or_else(|| "-".to_owned(), |process| process.to_string());
            let primary = node.primary().unwrap_or_else(|| "-".to_owned());
            let _ = writeln!(text, "{:<7}{:<11}{process:<9}{primary}", node.port, node.role());
        }
        let versions: String = self.versions().lines().into_iter().map(|line| line + "\n").collect();
        format!("{text}\n{versions}{}\n", self.summary())
    }

    pub(super) fn json(&self, machine: &Machine) -> String {
        let problem = self.problem();
        let state = match problem {
            None => "ok",
            Some(_) if self.is_stopped() => "stopped",
            Some(_) => "degraded",
        };
        let status = json!({
            "directory": machine.shown.display().to_string(),
            "state": state,
            "reason": problem,
            "nodes": self.nodes.iter().map(Node::json).collect::<Vec<_>>(),
            "versions": versions_json(&self.versions()),
        });
        format!("{status:#}\n")
    }

    /// A node that has restarted since an upgrade runs the new program already.
    fn versions(&self) -> Versions {
        let mut versions = Versions::default();
        for node in &self.nodes {
            if let Ok(info) = &node.info {
                versions.add(&format!("127.0.0.1:{}", node.port), &Facts::read(info, ""));
            }
        }
        versions
    }

    fn is_stopped(&self) -> bool {
        !self.is_supervised && self.nodes.iter().all(|node| node.process.is_none())
    }
}

impl Node {
    /// A field of INFO, or an empty text.
    fn field(&self, name: &str) -> &str {
        self.info.iter().find_map(|info| info_field(info, name)).unwrap_or_default()
    }

    fn role(&self) -> &'static str {
        match self.field("role") {
            "master" if self.field("cluster_goal_placed") == "0" => "waiting",
            "master" if !self.has_slots() => "spare",
            "master" => "primary",
            "slave" => "replica",
            _ => "-",
        }
    }

    fn has_slots(&self) -> bool {
        // The slots follow the eight fixed columns of CLUSTER NODES.
        let own = self.info.iter().flat_map(|info| info.lines()).find(|line| line.contains(" myself,"));
        own.is_some_and(|line| line.split_whitespace().count() > 8)
    }

    fn primary(&self) -> Option<String> {
        (self.role() == "replica")
            .then(|| format!("{}:{}", self.field("master_host"), self.field("master_port")))
    }

    /// A fault of this node.
    fn problem(&self) -> Option<String> {
        let fault = match &self.info {
            Err(reason) => reason,
            Ok(_) if self.field("loading") == "1" => "loads its data",
            Ok(_) => return None,
        };
        Some(format!("The node on port {} {fault}.", self.port))
    }

    /// The thing that the cluster waits for, as this node sees it.
    fn progress(&self) -> Option<String> {
        let state = self.field("cluster_goal_state");
        if state != "reached" {
            Some(format!("The cluster is {state}: {}", self.field("cluster_goal_detail")))
        } else if self.field("cluster_state") != "ok" {
            Some(format!("The node on port {} sees no working cluster.", self.port))
        } else if self.field("master_link_status") == "down" {
            Some(format!("The node on port {} has no link to its primary.", self.port))
        } else {
            let reason = self.field("durability_reason");
            let is_broken = !reason.is_empty() && self.role() != "spare";
            is_broken.then(|| format!("The node on port {} is not durable. {reason}", self.port))
        }
    }

    fn json(&self) -> Value {
        match &self.info {
            Err(reason) => json!({"port": self.port, "pid": self.process, "error": reason}),
            Ok(_) => json!({
                "port": self.port,
                "pid": self.process,
                "role": self.role(),
                "replica_of": self.primary(),
                "cluster_state": self.field("cluster_state"),
                "goal_state": self.field("cluster_goal_state"),
            }),
        }
    }
}
