//! The nodes that the user has added to a cluster or a group.
//! The launcher shows them, but neither starts nor stops them.

use shoal_client::{Address, Client, ClientError};
use shoal_manager::layout::silence_of;
use shoal_protocol::cluster_nodes::parse_node;
use std::collections::BTreeSet;
use std::{fmt, fs};

use super::plan::Plan;
use super::{group, nodes};
use crate::connection::{call, connect_to};
use crate::directory::DataDirectory;
use crate::survey::{self, NodeReport};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Added {
    host: String,
    port: u16,
    is_sentinel: bool,
}

impl Added {
    fn connect(&self) -> Result<Client, ClientError> {
        connect_to(&Address::Tcp { host: self.host.clone(), port: self.port.into() })
    }
}

impl fmt::Display for Added {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}

/// Asks the own nodes, or reads their files.
pub(super) fn find(directory: &DataDirectory, plan: &Plan) -> BTreeSet<Added> {
    let read = |port, name| {
        Some(String::from_utf8_lossy(&fs::read(directory.node_path(port).join(name)).ok()?).into_owned())
    };
    let mut found: BTreeSet<Added> = if plan.is_cluster() {
        let ask = |(port, _)| call(port, &["CLUSTER", "NODES"]).ok();
        let text = nodes::running(directory, plan)
            .into_iter()
            .find_map(ask)
            .or_else(|| plan.ports().find_map(|port| read(port, "nodes.conf")));
        text.unwrap_or_default().lines().filter_map(cluster_member).collect()
    } else {
        let text: String = plan.sentinel_ports().filter_map(|port| read(port, "redis.conf")).collect();
        text.lines().filter_map(group_member).collect()
    };
    found.retain(|node| node.host != "127.0.0.1" || !plan.ports().any(|port| port == node.port));
    found
}

/// Appends the added nodes that the reports lack.
pub(super) fn complete(
    directory: &DataDirectory,
    plan: &Plan,
    mut reports: Vec<NodeReport>,
) -> Vec<NodeReport> {
    reports.retain(|report| report.added_host.is_none());
    for node in find(directory, plan) {
        let answer =
            node.connect().and_then(|client| survey::ask(client, node.port, plan.form(node.is_sentinel)));
        let answer = answer.map_err(|error| silence_of(&error));
        // An own node can announce another address.
        if !answer.as_ref().is_ok_and(|answer| survey::answers(&reports).any(|other| other.id == answer.id)) {
            reports.push(NodeReport { port: node.port, added_host: Some(node.host), process: None, answer });
        }
    }
    reports
}

/// One line for each of these nodes that accepts connections.
pub(super) fn still_running(nodes: &BTreeSet<Added>) -> String {
    let line = |node: &Added| format!("The added node {node} still runs. SHUTDOWN stops it.\n");
    nodes.iter().filter(|node| node.connect().is_ok()).map(line).collect()
}

fn cluster_member(line: &str) -> Option<Added> {
    let node = parse_node(line).filter(|node| !node.has_flag("handshake") && !node.has_flag("myself"))?;
    let port = u16::try_from(node.port).ok().filter(|port| *port != 0 && !node.host.is_empty())?;
    Some(Added { host: node.host, port, is_sentinel: false })
}

fn group_member(line: &str) -> Option<Added> {
    let words: Vec<&str> = line.split(' ').collect();
    let ["sentinel", kind @ ("monitor" | "known-replica" | "known-sentinel"), group::NAME, host, port, ..] =
        words[..]
    else {
        return None;
    };
    Some(Added { host: host.to_owned(), port: port.parse().ok()?, is_sentinel: kind == "known-sentinel" })
}
