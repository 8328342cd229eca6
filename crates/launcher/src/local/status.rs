//! The text and JSON output of the launcher about a cluster.

use std::fmt::Write;

use serde_json::{Value, json};
use shoal_manager::{domains_json, goal_json, remarks_json, versions_json};
use shoal_planner::findings::Level;
use shoal_planner::text::printable;
use shoal_planner::verdict::Topic;
use shoal_planner::{Verdict, Versions};
use shoal_protocol::cluster_nodes::range_texts;

use super::group::NAME;
use super::launch::{Answer, NodeReport};
use super::plan::Plan;
use super::{certificates, console, health};
use crate::directory::DataDirectory;

/// The columns that only a cluster has: the slots and the id.
const CLUSTER_COLUMNS: [usize; 2] = [2, 5];
/// The number of characters of an id in the table. The cluster manager accepts them as the name of a node.
const SHORT_ID_LENGTH: usize = 8;

pub(super) fn table(reports: &[NodeReport]) -> String {
    let has_slots = !reports.iter().any(NodeReport::is_sentinel);
    let header = ["ADDRESS", "ROLE", "SLOTS", if has_slots { "REPLICA OF" } else { "PRIMARY" }, "PID", "ID"];
    let rows: Vec<[String; 6]> =
        std::iter::once(header.map(String::from)).chain(reports.iter().map(row)).collect();
    let mut widths = [0; 6];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::from("\n");
    for row in &rows {
        let mut line = String::new();
        for (column, (cell, width)) in row.iter().zip(widths).enumerate() {
            if has_slots || !CLUSTER_COLUMNS.contains(&column) {
                let _ = write!(line, "{cell:<width$}  ");
            }
        }
        let _ = writeln!(text, "{}", line.trim_end());
    }
    text.push('\n');
    text
}

/// Describes how to use the running cluster.
pub(super) fn how_to_connect(directory: &DataDirectory, plan: &Plan, is_detached: bool) -> String {
    let stop = if is_detached {
        format!("shoal down{option}\nStatus:   shoal status{option}", option = directory.option())
    } else {
        "Ctrl-C".into()
    };
    let port = plan.port;
    let tls = certificates::client_options(directory);
    let connect = if plan.is_cluster() {
        format!("shoal cli{tls} -c -p {port}   (or any Redis Cluster client, at 127.0.0.1:{port})")
    } else {
        let sentinels: Vec<String> = plan.sentinel_ports().map(|port| format!("127.0.0.1:{port}")).collect();
        let sentinels = sentinels.join(",");
        format!("shoal cli{tls} --sentinel {sentinels}   (or any client of Sentinel, with the name {NAME})")
    };
    let services = services(directory, plan);
    format!("Connect:  {connect}\n{services}Stop:     {stop}\nThe data stays in {}.\n", directory.shown())
}

/// One line each with the address for plain clients, of the metrics and of the console, if they are in use.
pub(super) fn services(directory: &DataDirectory, plan: &Plan) -> String {
    let mut text = String::new();
    if let Some(port) = plan.forwarding_port(plan.port) {
        let tls = certificates::client_options(directory);
        let _ =
            writeln!(text, "Plain:    shoal cli{tls} -p {port}   (or any Redis client, at 127.0.0.1:{port})");
    }
    if let Some((first, last)) =
        plan.metrics_port(plan.port).zip(plan.ports().last().and_then(|port| plan.metrics_port(port)))
    {
        let _ =
            writeln!(text, "Metrics:  http://127.0.0.1:{first}/metrics   (one port per node, up to {last})");
    }
    if let Some(address) = console::address(directory) {
        let _ = writeln!(text, "Console:  {address}");
    }
    text
}

/// Describes the health of the cluster. The last line has the verdict.
pub(super) fn summary(
    directory: &DataDirectory,
    plan: &Plan,
    reports: &[NodeReport],
    verdict: &Verdict,
) -> String {
    let running = reports.iter().filter(|report| report.process.is_some()).count();
    let option = directory.option();
    if is_stopped(reports) {
        return format!("No node is running. `shoal up{option}` starts them.\n");
    }
    let is_apart = |answer: &Answer| !answer.cluster_state.is_empty() && answer.facts.known_nodes < running;
    let last = match health::reason(plan, reports, verdict) {
        None if verdict.state() != Level::Well => verdict.headline().to_owned(),
        None if plan.is_cluster() => {
            "All is well: every slot is served and every replica is connected.".into()
        }
        None => "All is well: every replica is connected, and every Sentinel knows the primary.".into(),
        Some(reason) if running < reports.iter().filter(|report| report.added_host.is_none()).count() => {
            format!(
                "Not all is well: {reason}. `shoal up --detach{option}` starts the nodes that do not run."
            )
        }
        Some(reason) if reports.iter().flat_map(|report| &report.answer).any(is_apart) => format!(
            "Not all is well: {reason}. `shoal down{option}` and `shoal up{option}` bring the nodes together."
        ),
        Some(reason) => format!("Not all is well: {reason}."),
    };
    // The outlook has the remarks about places.
    let remarks = verdict.remarks.iter().filter(|remark| remark.topic != Topic::Places);
    remarks.map(ToString::to_string).collect::<String>() + &printable(&last) + "\n"
}

fn is_stopped(reports: &[NodeReport]) -> bool {
    reports.iter().all(|report| report.process.is_none() && report.answer.is_err())
}

/// The status as JSON, for programs.
pub(super) fn json(
    directory: &DataDirectory,
    plan: &Plan,
    reports: &[NodeReport],
    verdict: &Verdict,
) -> String {
    let state = match verdict.fault() {
        None => "ok",
        Some(_) if is_stopped(reports) => "stopped",
        Some(_) => "degraded",
    };
    let nodes: Vec<Value> = reports.iter().map(node).collect();
    let layout = health::layout(plan, reports);
    let status = json!({
        "directory": directory.shown().to_string(),
        "state": state,
        "reason": health::reason(plan, reports, verdict),
        "findings": remarks_json(verdict),
        "name": layout.name(),
        "nodes": nodes,
        "domains": domains_json(&layout),
        "goal": layout.goal().map(goal_json),
        "versions": versions_json(&Versions::of(&layout)),
        "wanted_nodes": plan.wanted_nodes,
        "console": console::address(directory),
    });
    format!("{status:#}\n")
}

fn node(report: &NodeReport) -> Value {
    let mut node =
        json!({ "address": report.address(), "pid": report.process, "added": report.added_host.is_some() });
    match &report.answer {
        Ok(answer) => {
            node["id"] = json!(answer.id);
            node["role"] = json!(answer.role.name());
            node["slots"] = json!(range_texts(&answer.slots));
            node["replica_of"] = json!(answer.replica_of);
            node["cluster_state"] = json!(answer.cluster_state);
            node["link_up"] = json!(answer.is_link_up());
            if let Some(watched) = &answer.watched {
                node["watches"] = json!(watched.primary);
            }
        }
        Err(reason) => node["error"] = json!(reason),
    }
    node
}

fn row(report: &NodeReport) -> [String; 6] {
    let process = report.process.map_or_else(|| "-".into(), |process| process.to_string());
    match &report.answer {
        Ok(answer) => {
            let slots =
                if answer.slots.is_empty() { "-".into() } else { range_texts(&answer.slots).join(" ") };
            let watched = answer.watched.as_ref().map(|watched| watched.primary.clone());
            let primary = watched.or_else(|| answer.replica_of.clone()).or_else(|| answer.primary_id.clone());
            let replica_of = primary.unwrap_or_else(|| "-".into());
            let id = answer.id.get(..SHORT_ID_LENGTH).unwrap_or("-").into();
            [report.address(), answer.role.name().into(), slots, replica_of, process, id]
        }
        Err(_) => {
            let state = if report.process.is_none() && report.added_host.is_none() {
                "not running"
            } else {
                "no answer"
            };
            [report.address(), state.into(), "-".into(), "-".into(), process, "-".into()]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::launch::Role;
    use super::*;

    #[test]
    fn the_table_is_aligned() {
        let primary = Answer {
            id: "a1".repeat(20),
            role: Role::Primary,
            slots: (0..=5460).collect(),
            ..Answer::default()
        };
        let replica =
            Answer { id: "b2".repeat(20), replica_of: Some("127.0.0.1:30001".into()), ..Answer::default() };
        let reports = [
            NodeReport { port: 30001, added_host: None, process: Some(12), answer: Ok(primary) },
            NodeReport { port: 30004, added_host: None, process: Some(345), answer: Ok(replica) },
            NodeReport { port: 30005, added_host: None, process: None, answer: Err("not running".into()) },
        ];
        let expected = "
ADDRESS          ROLE         SLOTS   REPLICA OF       PID  ID
127.0.0.1:30001  primary      0-5460  -                12   a1a1a1a1
127.0.0.1:30004  replica      -       127.0.0.1:30001  345  b2b2b2b2
127.0.0.1:30005  not running  -       -                -    -

";
        assert_eq!(table(&reports), expected);
    }
}
