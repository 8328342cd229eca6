//! The ports of the nodes. The kernel lends high ports to outgoing connections, and keeps them for a minute after their end.
//! A node whose bus port is lent gets another one until its next start.

use super::connect;
use super::directory::DataDirectory;
use super::plan::BUS_PORT_OFFSET;
use shoal_protocol::cluster_nodes::parse_node;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn bind_error(port: u16) -> Option<io::Error> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).err()
}

/// Whether a port is in use although no program listens there.
pub(super) fn is_lent(port: u16) -> bool {
    bind_error(port).is_some_and(|error| error.kind() == ErrorKind::AddrInUse)
        && TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), PROBE_TIMEOUT)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// A port that is free now.
pub(super) fn spare() -> Option<u16> {
    Some(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?.local_addr().ok()?.port())
}

/// The bus port in the configuration of a node.
pub(super) fn configured_bus_port(directory: &DataDirectory, port: u16) -> u16 {
    let text = std::fs::read(directory.config_path(port)).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let own = text.lines().rev().find_map(|line| line.strip_prefix("cluster-port ")?.trim().parse().ok());
    own.filter(|own| *own != 0).unwrap_or(port.saturating_add(BUS_PORT_OFFSET))
}

/// The command with which a node meets the running node on this port.
pub(super) fn meet_words(port: u16) -> [String; 5] {
    let nodes = connect(port).and_then(|mut client| client.text(&["CLUSTER", "NODES"])).unwrap_or_default();
    let own = nodes.lines().filter_map(parse_node).find(|node| node.has_flag("myself"));
    let bus_port = own.map_or(port.saturating_add(BUS_PORT_OFFSET).into(), |own| own.bus_port);
    ["CLUSTER", "MEET", "127.0.0.1", &port.to_string(), &bus_port.to_string()].map(str::to_owned)
}
