//! The questions with which a client finds the primaries of a cluster or of a Sentinel group.

use crate::client::Client;
use crate::error::ClientError;
use shoal_protocol::cluster_nodes::{Node, parse_nodes};

/// Asks a node of a cluster for all nodes that it knows.
///
/// # Errors
/// The connection has failed, or the reply is an error or invalid.
pub fn cluster_nodes(node: &mut Client) -> Result<Vec<Node>, ClientError> {
    parse_nodes(&node.text(&["CLUSTER", "NODES"])?).ok_or(ClientError::UnexpectedReply)
}

/// Asks a Sentinel for the host and the port of a group's primary. Returns `None` if it does not watch the
/// group.
///
/// # Errors
/// The connection has failed, or the reply is an error or invalid.
pub fn primary_of_group(sentinel: &mut Client, name: &str) -> Result<Option<(String, u16)>, ClientError> {
    let reply = sentinel.run(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])?;
    let Some([host, port]) = reply.as_elements() else { return Ok(None) };
    let port = port.as_integer().and_then(|port| port.try_into().ok());
    let address = host.as_text().map(String::from).zip(port);
    address.map(Some).ok_or(ClientError::UnexpectedReply)
}
