//! The ports of the nodes. The kernel lends high ports to outgoing connections, and keeps them for a minute
//! after their end. A node whose bus port is lent gets another one until its next start.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn bind_error(port: u16) -> Option<io::Error> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).err()
}

/// Whether a port is in use although no program listens there.
pub(crate) fn is_lent(port: u16) -> bool {
    bind_error(port).is_some_and(|error| error.kind() == ErrorKind::AddrInUse)
        && TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), PROBE_TIMEOUT)
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Returns a port that is free now, if this bus port is lent.
pub(crate) fn instead_of(bus_port: u16) -> Option<u16> {
    let spare = is_lent(bus_port).then(|| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
    Some(spare.ok()?.local_addr().ok()?.port())
}
