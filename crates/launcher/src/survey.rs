//! The status of all nodes, and waiting until the cluster is healthy.

use std::time::{Duration, Instant};

use super::directory::DataDirectory;
use super::group::{self, Watched};
use super::nodes::{Nodes, process_of};
use super::plan::{Plan, SLOT_COUNT};
use super::progress::{Interrupt, Progress};
use super::{Failure, connect, promise, repair};
use shoal_cli::{Durability, NodeFault};
use shoal_client::{Client, ClientError};
use shoal_protocol::cluster_nodes::{Node, parse_nodes, range_texts};
use shoal_protocol::info::{info_field, numbered_fields, property};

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
    /// The slots of the node as ranges, for example `0-5460`.
    pub slots: Vec<String>,
    /// The cluster state as the node sees it: `ok` or `fail`.
    pub cluster_state: String,
    pub known_nodes: usize,
    /// Whether the link to the primary is up. True for a primary.
    pub is_link_up: bool,
    /// Whether the node receives a snapshot from its primary.
    pub is_copying: bool,
    /// The ids of the healthy nodes with a link to this one, and the number of their slots.
    pub peers: Vec<(String, u32)>,
    /// The ports of the replicas that receive changes from this node.
    pub online_replicas: Vec<u16>,
    /// What a Sentinel knows.
    pub watched: Option<Watched>,
    /// The report of a server whose level is not `async`.
    pub durability: Option<Durability>,
    pub faults: Vec<NodeFault>,
    /// The number of slots that the node migrates or imports key by key.
    pub open_slots: usize,
    /// The ids of the nodes that this one cannot reach on the bus.
    pub suspects: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Role {
    Primary,
    #[default]
    Replica,
    Sentinel,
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

    /// The answer, or the reason why there is none as text about this node.
    pub(super) fn checked(&self) -> Result<&Answer, String> {
        self.answer.as_ref().map_err(|reason| format!("{}: {reason}", self.address()))
    }

    /// Returns an error if this replica does not receive changes. A replica that has just loaded its snapshot has a link. But
    /// it receives changes only after its primary knows that it is ready.
    pub(super) fn check_replica(&self, reports: &[Self]) -> Result<(), String> {
        let answer = self.checked()?;
        if !answer.is_link_up {
            return Err(format!("{} is not connected to its primary", self.address()));
        }
        let has_added_primary =
            self.added_peers(reports).any(|(id, _)| answer.primary_id.as_ref() == Some(id));
        if !has_added_primary && !reports.iter().any(|other| other.feeds(self.port)) {
            return Err(format!("{} is not fed by its primary yet", self.address()));
        }
        Ok(())
    }

    /// The peers that the user has added to the cluster. They have no report.
    fn added_peers(&self, reports: &[Self]) -> impl Iterator<Item = &(String, u32)> {
        let peers = self.answer.iter().flat_map(|answer| &answer.peers);
        peers
            .filter(|(id, _)| reports.iter().flat_map(|report| &report.answer).all(|answer| answer.id != *id))
    }

    fn feeds(&self, port: u16) -> bool {
        self.answer.as_ref().is_ok_and(|answer| answer.online_replicas.contains(&port))
    }
}

/// Requests the status of all nodes.
pub(super) fn survey(directory: &DataDirectory, plan: &Plan) -> Vec<NodeReport> {
    let report = |port| {
        let process = process_of(directory, port);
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

/// Checks the health of the cluster or group. The error is the first problem found.
pub(super) fn health(plan: &Plan, reports: &[NodeReport]) -> Result<(), String> {
    if plan.is_cluster() { cluster_health(reports) } else { group::health(plan, reports) }?;
    find_fault(reports, |_, fault| matches!(fault, NodeFault::Disk { .. }))?;
    promise::readiness(reports)
}

/// Checks the health, and what clients notice beyond it. A start or a change of size does not wait for the latter, because it
/// can be the remedy.
pub(super) fn verdict(plan: &Plan, reports: &[NodeReport]) -> Result<(), String> {
    health(plan, reports)?;
    find_fault(reports, |answer, _| !plan.is_cluster() || !answer.slots.is_empty())?;
    let is_open = |report: &&NodeReport| report.answer.as_ref().is_ok_and(|answer| answer.open_slots > 0);
    reports.iter().find(is_open).map_or(Ok(()), |report| {
        let address = report.address();
        Err(format!("{address} has open slots. If no move is running, `shoal cli --cluster fix` closes them"))
    })
}

fn find_fault(reports: &[NodeReport], counts: impl Fn(&Answer, NodeFault) -> bool) -> Result<(), String> {
    let fault_of = |report: &NodeReport| {
        let answer = report.answer.as_ref().ok()?;
        let fault = answer.faults.iter().find(|fault| counts(answer, **fault))?;
        Some(format!("{} {fault}", report.address()))
    };
    reports.iter().find_map(fault_of).map_or(Ok(()), Err)
}

fn cluster_health(reports: &[NodeReport]) -> Result<(), String> {
    let added = reports.iter().take(1).flat_map(|first| first.added_peers(reports));
    let mut covered: u32 = added.map(|(_, slots)| slots).sum();
    for report in reports {
        let (node, answer) = (report.address(), report.checked()?);
        if answer.known_nodes < reports.len() {
            return Err(format!("{node} knows {} of {} nodes", answer.known_nodes, reports.len()));
        }
        if answer.cluster_state != "ok" {
            return Err(format!("{node} says cluster_state:{}", answer.cluster_state));
        }
        if answer.role == Role::Primary {
            covered += answer.slots.iter().map(|range| slots_of(range)).sum::<u32>();
        } else {
            report.check_replica(reports)?;
        }
        let is_suspect =
            |other: &&NodeReport| other.answer.as_ref().is_ok_and(|own| answer.suspects.contains(&own.id));
        if let Some(other) = reports.iter().find(is_suspect) {
            return Err(format!("{node} cannot reach {} on the bus", other.address()));
        }
    }
    if covered == SLOT_COUNT { Ok(()) } else { Err(format!("{covered} of {SLOT_COUNT} slots have an owner")) }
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
            reports = super::added::complete(directory, plan, reports);
            reports.retain(|report| report.added_host.is_none() || report.answer.is_ok());
        }
        let answers = || reports.iter().flat_map(|report| &report.answer);
        let has_replicas_pending =
            plan.nodes > plan.primaries() && answers().all(|answer| answer.role != Role::Replica);
        let reason = match health(plan, &reports) {
            Ok(()) if has_replicas_pending => "no node is a replica yet".into(),
            Ok(()) => return Ok((reports, None)),
            Err(reason) => reason,
        };
        progress.show("Waiting for a healthy cluster", &reason);
        if let Some((port, how)) = nodes.reap().into_iter().next() {
            let log = directory.log_path(port);
            return Ok((reports, Some(format!("node 127.0.0.1:{port} {how}; its log is {}", log.display()))));
        }
        if reason != last_reason {
            (last_reason, changed_at) = (reason, Instant::now());
        }
        let is_stuck = changed_at.elapsed() > stuck_limit && !answers().any(|answer| answer.is_copying);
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
    let nodes = nodes_when_loaded(&mut client)?;
    let cluster = client.text(&["CLUSTER", "INFO"])?;
    let replication = client.text(&["INFO"])?;
    read(&nodes, &cluster, &replication).ok_or(ClientError::UnexpectedReply)
}

/// Parses the replies of one node.
fn read(nodes: &str, cluster: &str, replication: &str) -> Option<Answer> {
    let nodes = parse_nodes(nodes)?;
    let myself = nodes.iter().find(|node| node.has_flag("myself"))?;
    let primary = nodes.iter().find(|node| Some(&node.id) == myself.primary_id.as_ref());
    let is_primary = myself.has_flag("master");
    let is_healthy =
        |node: &&Node| !node.flags.iter().any(|flag| flag == "disconnected" || flag.contains("fail"));
    let healthy = nodes.iter().filter(is_healthy);
    let suspects = nodes.iter().filter(|node| node.has_flag("fail") || node.has_flag("fail?"));
    Some(Answer {
        peers: healthy.map(|node| (node.id.clone(), node.slots.len() as u32)).collect(),
        is_copying: info_field(replication, "master_sync_in_progress") == Some("1"),
        id: myself.id.clone(),
        role: if is_primary { Role::Primary } else { Role::Replica },
        replica_of: primary.map(Node::address),
        primary_id: myself.primary_id.clone(),
        slots: range_texts(&myself.slots),
        cluster_state: info_field(cluster, "cluster_state")?.into(),
        known_nodes: info_field(cluster, "cluster_known_nodes")?.parse().ok()?,
        is_link_up: is_primary || info_field(replication, "master_link_status") == Some("up"),
        online_replicas: online_replicas(replication),
        watched: None,
        durability: Durability::read(replication),
        faults: NodeFault::find_all(replication),
        open_slots: myself.migrating.len() + myself.importing.len(),
        suspects: suspects.map(|node| node.id.clone()).collect(),
    })
}

/// The ports of the replicas that are online, from INFO.
pub(super) fn online_replicas(replication: &str) -> Vec<u16> {
    let replicas = numbered_fields(replication, "slave").map(|(_, list)| list);
    let online = replicas.filter(|list| property(list, ',', "state") == Some("online"));
    online.filter_map(|list| property(list, ',', "port")?.parse().ok()).collect()
}

fn slots_of(range: &str) -> u32 {
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    match (first.parse::<u32>(), last.parse::<u32>()) {
        (Ok(first), Ok(last)) if last >= first => last - first + 1,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
aa 127.0.0.1:30001@40001 master - 0 1 1 connected 0-5460
bb 127.0.0.1:30004@40004,host myself,slave aa 0 1 4 connected
cc 127.0.0.1:30002@40002 master - 0 1 2 connected 5461-16383 [5461->-aa]
";
    const CLUSTER: &str = "cluster_state:ok\r\ncluster_known_nodes:3\r\n";

    #[test]
    fn answers_are_read() {
        let answer = read(NODES, CLUSTER, "role:slave\r\nmaster_link_status:up\r\n").unwrap();
        assert_eq!((answer.id.as_str(), answer.role, answer.is_link_up), ("bb", Role::Replica, true));
        assert_eq!(answer.replica_of.as_deref(), Some("127.0.0.1:30001"));
        assert_eq!((answer.cluster_state.as_str(), answer.known_nodes), ("ok", 3));
        let primary = NODES.replace("myself,", "").replace("30002@40002 master", "30002@40002 myself,master");
        let answer = read(&primary, CLUSTER, "role:master\r\n").unwrap();
        assert_eq!(answer.slots, ["5461-16383"]);
        assert!(answer.role == Role::Primary && answer.is_link_up);
        let info = "role:master\r\nslave0:ip=127.0.0.1,port=30004,state=online,offset=14,lag=0\r\n\
                    slave1:ip=127.0.0.1,port=30005,state=wait_bgsave,offset=0,lag=0\r\n";
        assert_eq!(read(&primary, CLUSTER, info).unwrap().online_replicas, [30004]);
        assert_eq!(read("", CLUSTER, ""), None);
        assert_eq!(read(NODES, "", ""), None);
    }

    #[test]
    fn the_first_problem_is_reported() {
        let answer = |slots: &[&str]| Answer {
            role: Role::Primary,
            cluster_state: "ok".into(),
            known_nodes: 2,
            is_link_up: true,
            slots: slots.iter().map(|range| (*range).into()).collect(),
            ..Answer::default()
        };
        let report = |port, answer| NodeReport { port, added_host: None, process: Some(1), answer };
        let well = [report(1, Ok(answer(&["0-16382"]))), report(2, Ok(answer(&["16383"])))];
        assert_eq!(cluster_health(&well), Ok(()));
        let with_added = Answer {
            peers: vec![("own".into(), 16380), ("added".into(), 3)],
            id: "own".into(),
            ..answer(&["3-16382"])
        };
        assert_eq!(cluster_health(&[report(1, Ok(with_added)), well[1].clone()]), Ok(()));
        let cases: [(Result<Answer, String>, &str); 7] = [
            (
                Ok(Answer { suspects: vec![String::new()], ..answer(&["16383"]) }),
                "127.0.0.1:2 cannot reach 127.0.0.1:1 on the bus",
            ),
            (Err("not running".into()), "127.0.0.1:2: not running"),
            (Ok(answer(&[])), "16383 of 16384 slots have an owner"),
            (
                Ok(Answer { cluster_state: "fail".into(), ..answer(&["16383"]) }),
                "127.0.0.1:2 says cluster_state:fail",
            ),
            (Ok(Answer { known_nodes: 1, ..answer(&["16383"]) }), "127.0.0.1:2 knows 1 of 2 nodes"),
            (
                Ok(Answer { is_link_up: false, role: Role::Replica, ..answer(&[]) }),
                "127.0.0.1:2 is not connected to its primary",
            ),
            (Ok(Answer { role: Role::Replica, ..answer(&[]) }), "127.0.0.1:2 is not fed by its primary yet"),
        ];
        for (second, expected) in cases {
            assert_eq!(cluster_health(&[well[0].clone(), report(2, second)]), Err(expected.into()));
        }
    }
}
