//! The part of `--cluster check` that names nodes that have failed or refuse writes.
//!
//! These findings do not stop other commands, because a repair often needs `add-node`, `del-node` or `rebalance`.

use super::client::Cluster;
use super::log::log;
use super::node::Node;
use crate::NodeFault;
use serde_json::{Value as Json, json};

/// One finding about one node.
#[derive(Debug)]
struct Trouble {
    address: String,
    text: String,
    /// Whether clients get errors for the slots of this node.
    is_error: bool,
}

/// The findings about all nodes.
#[derive(Debug)]
pub(super) struct Condition(Vec<Trouble>);

impl Condition {
    pub(super) fn collect(cluster: &mut Cluster) -> Self {
        let missing = cluster.unreachable.iter().filter(|node| !node.has_flag("handshake"));
        let mut troubles: Vec<Trouble> = missing.map(absence).collect();
        for member in &mut cluster.members {
            let Ok(info) = member.call(&["INFO"]) else { continue };
            let faults = NodeFault::find_all(&info.as_text().unwrap_or_default());
            troubles.extend(faults.into_iter().map(|fault| of_fault(&member.node, fault)));
        }
        Self(troubles)
    }

    /// Whether a primary with slots refuses writes.
    pub(super) fn has_error(&self) -> bool {
        self.0.iter().any(|trouble| trouble.is_error)
    }

    pub(super) fn print(&self) {
        for Trouble { text, is_error, .. } in &self.0 {
            if *is_error {
                log!(Error, "[ERR] {text}\n");
            } else {
                log!(Warning, "[WARNING] {text}\n");
            }
        }
    }

    pub(super) fn to_json(&self) -> Json {
        let entry = |Trouble { address, text, is_error }: &Trouble| json!({"node": address, "text": text, "error": is_error});
        self.0.iter().map(entry).collect()
    }
}

/// A node that the manager or the other nodes cannot reach. If it has slots, the check of the coverage fails.
fn absence(node: &Node) -> Trouble {
    let (id, address) = (&node.id, node.address());
    let text = if node.port == 0 || node.has_flag("noaddr") {
        format!("Node {id} has lost its address. Remove it with `--cluster del-node`, and add its successor.")
    } else if node.has_flag("fail") {
        format!("Node {address} has failed: other nodes cannot reach it. Start it, or check its bus port.")
    } else {
        format!("Node {address} does not answer. Start it, or remove it with `--cluster del-node`.")
    };
    Trouble { address, text, is_error: false }
}

fn of_fault(node: &Node, fault: NodeFault) -> Trouble {
    let address = node.address();
    Trouble {
        text: format!("Node {address} {fault}. {}", fault.advice()),
        address,
        is_error: fault.stops_writes() && !node.is_replica() && !node.slots.is_empty(),
    }
}
