//! The status of all nodes, and waiting until the cluster is healthy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use shoal_client::{Client, ClientError};
use shoal_planner::facts::{Facts, zones_in};
use shoal_protocol::cluster_nodes::Node;

use super::group::{self, Watched};
use super::nodes::{self, Nodes};
use super::plan::Plan;
use super::{added, health, repair};
use crate::connection::connect;
use crate::directory::DataDirectory;
use crate::error::Failure;
use crate::progress::{Interrupt, Progress};

/// A problem that lasts this long will not pass by itself, unless replicas are copying data.
const STUCK_LIMIT: Duration = Duration::from_secs(10);
/// The same for a group. Its Sentinels watch an old primary for a while before they make it a replica.
const STUCK_GROUP_LIMIT: Duration = Duration::from_secs(60);
/// The timeout until the cluster is healthy. It includes the time in which replicas copy the data.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub(super) struct NodeReport {
    pub port: u16,
    /// The host of a node that the user has added.
    pub added_host: Option<String>,
    /// The process id, if the node is running.
    pub process: Option<i32>,
    /// The answer of the node, or the reason why there is none.
    pub answer: Result<Answer, String>,
}

/// The answer of a node about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Answer {
    pub id: String,
    pub role: Role,
    /// The id of the node's primary, if the node is a replica.
    pub primary_id: Option<String>,
    /// The address of the node's primary.
    pub replica_of: Option<String>,
    pub slots: Vec<u16>,
    /// The cluster state as the node sees it: `ok` or `fail`.
    pub cluster_state: String,
    /// The nodes that this one knows.
    pub view: Vec<Node>,
    /// The zones of those nodes by ID, if this one has a zone.
    pub zones: BTreeMap<String, String>,
    /// What a Sentinel knows.
    pub watched: Option<Watched>,
    pub facts: Facts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Role {
    Primary,
    #[default]
    Replica,
    Sentinel,
}

impl Answer {
    /// Whether the link to the primary is up. True for a primary.
    pub(super) fn is_link_up(&self) -> bool {
        self.role != Role::Replica || self.facts.link.as_ref().is_some_and(|link| link.is_up)
    }

    /// Whether the node receives a snapshot from its primary.
    fn is_copying(&self) -> bool {
        self.facts.link.as_ref().is_some_and(|link| link.is_copying)
    }
}

impl Role {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Replica => "replica",
            Self::Sentinel => "sentinel",
        }
    }
}

impl NodeReport {
    pub(super) fn address(&self) -> String {
        format!("{}:{}", self.added_host.as_deref().unwrap_or("127.0.0.1"), self.port)
    }

    pub(super) fn is_sentinel(&self) -> bool {
        self.answer.as_ref().is_ok_and(|answer| answer.role == Role::Sentinel)
    }
}

/// Requests the status of all nodes.
pub(super) fn survey(directory: &DataDirectory, plan: &Plan) -> Vec<NodeReport> {
    let report = |port| {
        let process = directory.process(port);
        let answer = match process {
            Some(_) => ask_node(connect(port), plan, plan.is_sentinel(port)),
            None => Err("not running".into()),
        };
        NodeReport { port, added_host: None, process, answer }
    };
    plan.ports().map(report).collect()
}

/// Asks a node of a cluster or group about itself.
pub(super) fn ask_node(
    client: Result<Client, ClientError>,
    plan: &Plan,
    is_sentinel: bool,
) -> Result<Answer, String> {
    Ok(if plan.is_cluster() { ask(client?)? } else { group::ask(client?, is_sentinel)? })
}

/// Waits until the cluster is healthy. Returns the state of its nodes, and the problem that is left if the wait was in vain.
pub(super) fn wait_until_healthy(
    directory: &DataDirectory,
    plan: &Plan,
    nodes: &mut Nodes<'_>,
    progress: &mut Progress,
    interrupt: &mut Interrupt,
) -> Result<(Vec<NodeReport>, Option<String>), Failure> {
    let start = Instant::now();
    let stuck_limit = if plan.is_cluster() { STUCK_LIMIT } else { STUCK_GROUP_LIMIT };
    let (mut last_reason, mut changed_at) = (String::new(), start);
    loop {
        let mut reports = survey(directory, plan);
        if !plan.is_cluster() {
            // An added node may be the primary. One that does not run is not waited for.
            reports = added::complete(directory, plan, reports);
            reports.retain(|report| report.added_host.is_none() || report.answer.is_ok());
        }
        let answers = || reports.iter().flat_map(|report| &report.answer);
        let has_replicas_pending =
            plan.nodes > plan.primaries() && answers().all(|answer| answer.role != Role::Replica);
        let reason = match health::readiness(plan, &reports) {
            Ok(()) if has_replicas_pending => "no node is a replica yet".into(),
            Ok(()) => return Ok((reports, None)),
            Err(reason) => reason,
        };
        progress.show("Waiting for a healthy cluster", &reason);
        if let Some((port, status)) = nodes.reap().into_iter().next() {
            let how = nodes::describe(status);
            let log = directory.log_path(port);
            return Ok((reports, Some(format!("node 127.0.0.1:{port} {how}; its log is {}", log.display()))));
        }
        if reason != last_reason {
            (last_reason, changed_at) = (reason, Instant::now());
        }
        let is_stuck = changed_at.elapsed() > stuck_limit && !answers().any(Answer::is_copying);
        if is_stuck || start.elapsed() > HEALTH_TIMEOUT {
            let cause = if plan.is_cluster() { repair::missing_slots(plan) } else { None };
            return Ok((reports, Some(cause.unwrap_or(last_reason))));
        }
        interrupt.pause(POLL_INTERVAL)?;
    }
}

/// CLUSTER NODES of a node that has loaded its data.
pub(super) fn nodes_when_loaded(client: &mut Client) -> Result<String, ClientError> {
    match client.run(&["PING"]) {
        Err(ClientError::Refused(text)) if !text.starts_with("LOADING") => {}
        other => drop(other?),
    }
    client.text(&["CLUSTER", "NODES"])
}

fn ask(mut client: Client) -> Result<Answer, ClientError> {
    nodes_when_loaded(&mut client)?;
    let (facts, view) = shoal_manager::examine(|words| client.text(words))?;
    if facts.known_nodes == 0 {
        return Err(ClientError::UnexpectedReply);
    }
    let mut answer = read(facts, view).ok_or(ClientError::UnexpectedReply)?;
    if !answer.facts.zone.is_empty() {
        answer.zones = zones_in(&client.call(&["CLUSTER", "SHARDS"])?);
    }
    Ok(answer)
}

/// Combines the facts of a node with the nodes that it knows.
pub(super) fn read(facts: Facts, nodes: Vec<Node>) -> Option<Answer> {
    let myself = nodes.iter().find(|node| node.has_flag("myself"))?;
    let primary = nodes.iter().find(|node| Some(&node.id) == myself.primary_id.as_ref());
    Some(Answer {
        id: myself.id.clone(),
        role: if myself.has_flag("master") { Role::Primary } else { Role::Replica },
        replica_of: primary.map(Node::address),
        primary_id: myself.primary_id.clone(),
        slots: myself.slots.clone(),
        cluster_state: if facts.is_cluster_down { "fail" } else { "ok" }.into(),
        facts,
        view: nodes,
        ..Answer::default()
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The answer of a node with these replies.
    pub(crate) fn read(nodes: &str, cluster: &str, info: &str) -> Option<Answer> {
        let mut replies = [info, cluster, nodes].into_iter();
        let (facts, view) = shoal_manager::examine(|_| replies.next().map(str::to_owned).ok_or(())).ok()?;
        super::read(facts, view)
    }

    const NODES: &str = "\
aa 127.0.0.1:30001@40001 master - 0 1 1 connected 0-5460
bb 127.0.0.1:30004@40004,host myself,slave aa 0 1 4 connected
cc 127.0.0.1:30002@40002 master - 0 1 2 connected 5461-16383 [5461->-aa]
";
    const CLUSTER: &str = "cluster_state:ok\r\ncluster_known_nodes:3\r\n";

    #[test]
    fn answers_are_read() {
        let answer = read(NODES, CLUSTER, "role:slave\r\nmaster_link_status:up\r\n").unwrap();
        assert_eq!((answer.id.as_str(), answer.role, answer.is_link_up()), ("bb", Role::Replica, true));
        assert_eq!(answer.replica_of.as_deref(), Some("127.0.0.1:30001"));
        assert_eq!((answer.cluster_state.as_str(), answer.facts.known_nodes), ("ok", 3));
        let primary = NODES.replace("myself,", "").replace("30002@40002 master", "30002@40002 myself,master");
        let answer = read(&primary, CLUSTER, "role:master\r\n").unwrap();
        assert_eq!(answer.slots, Vec::from_iter(5461..=16383));
        assert!(answer.role == Role::Primary && answer.is_link_up());
        let info = "role:master\r\nslave0:ip=127.0.0.1,port=30004,state=online,offset=14,lag=0\r\n\
                    slave1:ip=127.0.0.1,port=30005,state=wait_bgsave,offset=0,lag=0\r\n";
        let followers = read(&primary, CLUSTER, info).unwrap().facts.followers;
        assert_eq!(Vec::from_iter(followers.iter().map(|follower| follower.is_online)), [true, false]);
        assert_eq!(read("", CLUSTER, ""), None);
    }
}
