//! The advice for a cluster that heals itself. Changes of its members or slots by hand would compete with the
//! steps of its nodes, so no advice names a command of the manager.

use crate::findings::{Problem, Weakness};
use crate::layout::{Layout, Node};
use crate::node_fault::NodeFault;

/// The advice that replaces the one for a cluster without a goal. `None` if the usual advice holds.
pub(super) fn advice(layout: &Layout, problem: &Problem<'_>) -> Option<String> {
    let goal = layout.goal()?;
    let first = match problem {
        Problem::NoReplica(_) if goal.replicas == 0 => {
            return Some(
                "Its desired size has no replicas. Add machines, and raise it with CLUSTER GOAL.".to_owned(),
            );
        }
        Problem::Promise(_, Weakness::Reported { report, has_replicas: false })
            if report.state == "alone" =>
        {
            replacement(layout)
        }
        Problem::Fault(primary, NodeFault::TooFewReplicas)
            if primary
                .facts()
                .is_some_and(|facts| facts.replicas_for_writes > goal.replicas.unsigned_abs()) =>
        {
            return Some(
                "Lower min-replicas-to-write, or raise the number of replicas with CLUSTER GOAL.".to_owned(),
            );
        }
        Problem::NoReplica(_) => replacement(layout),
        Problem::LostDomain(..) => {
            "Start it again, or check the network. If it is lost permanently, start empty nodes instead of its nodes. \
             The cluster then repairs itself."
        }
        Problem::WeakDomain(..) if goal.state == "reached" => {
            "The cluster finds no better places among its nodes. Start nodes in a further machine or zone, or raise \
             the number of replicas with CLUSTER GOAL."
        }
        Problem::WeakDomain(..) => {
            "The cluster spreads its nodes by itself, as far as its machines and zones allow."
        }
        Problem::OpenSlots(_) if goal.state != "reached" => "The cluster ends its own moves by itself.",
        _ => return None,
    };
    Some(with_pause(layout, first))
}

/// The advice for a member whose address leads to a new node. `None` if the cluster does not heal itself.
pub(super) fn for_reused_address(layout: &Layout) -> Option<String> {
    layout.goal()?;
    Some(with_pause(
        layout,
        "The cluster repairs itself. It gives the new node a role, and forgets the old one.",
    ))
}

/// The advice for a member that may be lost permanently. `None` if the cluster does not heal itself.
pub(super) fn for_lost_member(layout: &Layout) -> Option<String> {
    layout.goal()?;
    let advice = if has_spare(layout) {
        "If it does not return, the cluster replaces it by itself, because it has a spare."
    } else {
        "If it is lost permanently, start an empty node. The cluster then repairs itself."
    };
    Some(with_pause(layout, advice))
}

fn replacement(layout: &Layout) -> &'static str {
    if has_spare(layout) {
        "The cluster has a spare, and makes it a replica by itself."
    } else {
        "Start the nodes that do not run, or an empty node. The cluster then gives the shard its replica."
    }
}

fn has_spare(layout: &Layout) -> bool {
    layout.nodes.iter().any(|node: &Node| node.is_empty() && node.facts().is_some() && !node.is_lost())
}

fn with_pause(layout: &Layout, advice: &str) -> String {
    if layout.goal().is_some_and(|goal| goal.state == "paused") {
        format!("{advice} Healing is paused now, and CLUSTER GOAL RESUME continues it.")
    } else {
        advice.to_owned()
    }
}
