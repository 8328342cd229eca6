//! The texts of `shoal up` and `shoal status` about a local cluster.

use std::fmt::Write;

use shoal_planner::Verdict;
use shoal_planner::text::printable;
use shoal_planner::verdict::{Topic, outlook};

use super::group::NAME;
use super::plan::Plan;
use super::{certificates, promise};
use crate::console;
use crate::directory::DataDirectory;
use crate::options::Mode;
use crate::report::{self, Report};
use crate::survey::{self, Answer};

/// The table of the nodes, the promise of durable nodes, and the places that the cluster can lose.
pub(super) fn overview(plan: &Plan, report: &Report) -> String {
    let mut text = report::table(Mode::Local, &report.nodes);
    text += &promise::line(plan, &report.nodes);
    text += &outlook(&report.layout);
    for remark in Verdict::of(&report.layout).remarks.iter().filter(|remark| remark.topic == Topic::Domains) {
        let _ = writeln!(text, "Warning:  {} {}", remark.text, remark.advice);
    }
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
    format!("Connect:  {connect}\n{services}Stop:     {stop}\nThe data stay in {directory}.\n")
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
pub(super) fn summary(directory: &DataDirectory, plan: &Plan, report: &Report) -> String {
    let Report { nodes, verdict, .. } = report;
    let running = nodes.iter().filter(|node| node.process.is_some()).count();
    let option = directory.option();
    if report.is_stopped {
        return format!("No node is running. `shoal up{option}` starts them.\n");
    }
    let is_apart = |answer: &Answer| {
        plan.is_cluster() && answer.facts.known_nodes().is_some_and(|known| known < running)
    };
    let last = match &report.reason {
        None if !verdict.is_all_well() => verdict.headline().to_owned(),
        None if plan.is_cluster() => {
            "All is well: every slot is served and every replica is connected.".into()
        }
        None => "All is well: every replica is connected, and every Sentinel knows the primary.".into(),
        Some(_) if verdict.is_starting() => verdict.headline().to_owned(),
        Some(reason) if running < nodes.iter().filter(|node| node.added_host.is_none()).count() => {
            format!(
                "Not all is well: {reason}. `shoal up --detach{option}` starts the nodes that do not run."
            )
        }
        Some(reason) if survey::answers(nodes).any(is_apart) => format!(
            "Not all is well: {reason}. `shoal down{option}` and `shoal up{option}` bring the nodes together."
        ),
        Some(reason) => format!("Not all is well: {reason}."),
    };
    // The overview has the remarks about places.
    let remarks = verdict.remarks.iter().filter(|remark| remark.topic != Topic::Domains);
    remarks.map(ToString::to_string).collect::<String>() + &printable(&last) + "\n"
}
