//! Finds the forwarding port of a node, at which one command can use the keys of several slots.

use super::link::{Failure, Link, Servers, explain};
use crate::nodes::Peer;
use crate::refusal::Refusal;
use crate::text::count;
use shoal_protocol::address::host_and_port;
use shoal_protocol::info::info_field;

/// The distance between an ordinary port and its forwarding port, unless `cluster-forwarding-port` is set.
const FORWARDING_OFFSET: u64 = 1000;

/// Returns the forwarding port of a node, or `None` if the node does not forward.
///
/// # Errors
/// The node does not answer or does not name the port, or the same process does not answer at that port.
pub(crate) fn forwarding_port(servers: Servers<'_>, node: &Peer) -> Result<Option<Peer>, Refusal> {
    let info = servers.at_node(node, 0, |link| Ok(link.client.text(&["INFO"])?))?;
    if info_field(&info, "forwarded_requests").is_none() {
        return Ok(None);
    }
    let port = Peer { address: servers.at_node(node, 0, forwarding_address)?, ..Peer::default() };
    let other = servers.at_node(&port, 0, |link| Ok(link.client.text(&["INFO", "server"])?))?;
    if info_field(&other, "run_id") != info_field(&info, "run_id") {
        return Err("Another server answers at the forwarding port of the node.".to_owned().into());
    }
    Ok(Some(port))
}

fn forwarding_address(link: &mut Link<'_>) -> Result<String, Failure> {
    let reply =
        link.run(&["CONFIG", "GET", "port", "tls-port", "cluster-forwarding-port"]).map_err(|error| {
            Failure::from(
                format!("The console cannot find the forwarding port: {}.", explain(&error)).as_str(),
            )
        })?;
    let setting = |name| count(reply.field(name));
    // Behind a mapping of ports, the forwarding port can belong to another program, which must not get the
    // password.
    let (host, port) = host_and_port(&link.peer.address)
        .map(|(host, port)| (host, u64::from(port)))
        .filter(|(_, port)| [setting("port"), setting("tls-port")].contains(port))
        .ok_or("The node listens on another port than it announces, so its forwarding port is unknown.")?;
    let chosen = Some(setting("cluster-forwarding-port")).filter(|chosen| *chosen != 0);
    Ok(format!("{host}:{}", chosen.unwrap_or(port + FORWARDING_OFFSET)))
}
