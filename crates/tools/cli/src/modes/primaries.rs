//! The primaries of a cluster, for the modes that `-c` extends to all of them.

use super::call;
use crate::session::{Complaints, Session};
use shoal_protocol::ErrorCode;
use shoal_protocol::cluster_nodes::{Node, parse_nodes};
use shoal_terminal::exit::{Outcome, fail};

/// Whether the connected server belongs to a cluster. Scripts give `-c` to single servers, too.
pub(super) fn is_cluster(session: &mut Session) -> Outcome<bool> {
    let reply = call(session, &[b"CLUSTER", b"NODES"])?;
    Ok(!reply.error_code().is_some_and(ErrorCode::is_general))
}

/// Asks the connected node for the primaries with slots.
pub(super) fn find(session: &mut Session) -> Outcome<Vec<Node>> {
    let reply = call(session, &[b"CLUSTER", b"NODES"])?;
    if let Some(error) = reply.as_error() {
        fail!("Error: -c needs CLUSTER NODES: {error}");
    }
    let Some(mut nodes) = parse_nodes(&reply.as_text().unwrap_or_default()) else {
        fail!("Error: invalid CLUSTER NODES reply");
    };
    nodes.retain(|node| !node.is_replica() && !node.slots.is_empty());
    for node in nodes.iter_mut().filter(|node| node.host.is_empty()) {
        // A node that does not know its own address is at the current one.
        node.host.clone_from(&session.options.server.host);
    }
    if nodes.is_empty() {
        fail!("Error: no node of the cluster has slots");
    }
    Ok(nodes)
}

/// Moves a session to a node. The error has been printed.
pub(super) fn go_to(session: &mut Session, node: &Node) -> Outcome {
    session.options.server.socket = None;
    session.options.server.host.clone_from(&node.host);
    session.options.server.port = node.port;
    session.connect(Complaints::Print).or_else(|_| fail!("Error: the keys of {} are missing", node.address()))
}
