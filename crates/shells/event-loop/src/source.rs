//! The local address of connections to other servers.
//!
//! Other servers take this address for the one of this server, and tell it to clients. So this server must
//! listen on it. The system does not know that, and chooses the first address of the network card.

use crate::marks::tcp_socket;
use mio::net::TcpStream;
use socket2::SockAddr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Begins to connect to a server. `configured` is the local address for this, or empty. `listening` has the
/// addresses on which this server listens. `own` is the one of them by which others know it.
///
/// # Errors
/// Returns the system's error, or an error if `configured` is not a valid address.
pub fn connect(
    target: SocketAddr,
    configured: &str,
    listening: &[IpAddr],
    own: Option<IpAddr>,
) -> io::Result<TcpStream> {
    if !configured.is_empty() {
        let source = configured.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        return connect_from(Some(source), target);
    }
    connect_from(choose(target.ip(), listening, own, usual_source(target)), target)
}

/// The address to connect from. `None` leaves the choice to the system, which would choose `usual`.
fn choose(
    target: IpAddr,
    listening: &[IpAddr],
    own: Option<IpAddr>,
    usual: Option<IpAddr>,
) -> Option<IpAddr> {
    let is_served = |address: IpAddr| {
        let serves =
            |own: &IpAddr| *own == address || own.is_unspecified() && own.is_ipv4() == address.is_ipv4();
        listening.iter().any(serves)
    };
    let is_here = target.is_loopback() || usual == Some(target);
    // Inside a machine, every address reaches every other one.
    // But other machines cannot use a loopback address.
    let can_reach =
        |own: &IpAddr| own.is_ipv4() == target.is_ipv4() && (!own.is_loopback() || target.is_loopback());
    if is_here && let Some(own) = own.filter(can_reach).filter(|own| is_served(*own)) {
        return Some(own);
    }
    // Both servers are on this machine, and clients use this address for the other one.
    if target.is_loopback() && is_served(target) {
        return Some(target);
    }
    if usual.is_none_or(is_served) {
        return None;
    }
    let fits = |own: &&IpAddr| own.is_ipv4() == target.is_ipv4() && own.is_loopback() == target.is_loopback();
    listening.iter().find(fits).copied()
}

/// The address that the system chooses for connections to this target.
fn usual_source(target: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // This sends no packet.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(target).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

fn connect_from(source: Option<IpAddr>, target: SocketAddr) -> io::Result<TcpStream> {
    let socket = tcp_socket(target)?;
    socket.set_nonblocking(true)?;
    if let Some(source) = source {
        socket.bind(&SockAddr::from(SocketAddr::new(source, 0)))?;
    }
    match socket.connect(&SockAddr::from(target)) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
        _ => Ok(TcpStream::from_std(socket.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_is_an_address_with_a_listener() {
        let cases = [
            // (target, listening, usual source, expected)
            ("127.0.0.2", &["127.0.0.1", "127.0.0.2"][..], "127.0.0.1", Some("127.0.0.2")),
            ("127.0.0.2", &["0.0.0.0"], "127.0.0.1", Some("127.0.0.2")),
            ("127.0.0.1", &["127.0.0.2"], "127.0.0.1", Some("127.0.0.2")),
            ("10.0.0.9", &["127.0.0.1", "10.0.0.5"], "10.0.0.4", Some("10.0.0.5")),
            ("10.0.0.9", &["10.0.0.5", "10.0.0.4"], "10.0.0.4", None),
            ("10.0.0.9", &["0.0.0.0"], "10.0.0.4", None),
            ("10.0.0.9", &["127.0.0.1"], "10.0.0.4", None),
            ("::1", &["127.0.0.1", "::"], "::1", Some("::1")),
            ("fd00::9", &["0.0.0.0", "fd00::5"], "fd00::4", Some("fd00::5")),
        ];
        for (target, listening, usual, expected) in cases {
            let address = |text: &str| text.parse::<IpAddr>().unwrap();
            let listening: Vec<IpAddr> = listening.iter().copied().map(address).collect();
            let chosen = choose(address(target), &listening, None, Some(address(usual)));
            assert_eq!(chosen, expected.map(address), "{target} {listening:?}");
        }
    }

    #[test]
    fn servers_on_one_machine_keep_their_own_addresses() {
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        for (target, own, usual, expected) in [
            ("127.0.0.3", "127.0.0.2", "127.0.0.1", "127.0.0.2"),
            ("10.0.0.6", "10.0.0.5", "10.0.0.6", "10.0.0.5"),
            ("127.0.0.1", "10.0.0.5", "127.0.0.1", "10.0.0.5"),
            ("10.0.0.6", "127.0.0.1", "10.0.0.6", "10.0.0.6"),
            ("10.0.0.9", "10.0.0.5", "10.0.0.4", "10.0.0.4"),
        ] {
            let listening = [IpAddr::from(Ipv4Addr::UNSPECIFIED)];
            let chosen = choose(address(target), &listening, Some(address(own)), Some(address(usual)));
            assert_eq!(chosen.unwrap_or(address(usual)), address(expected), "{target} {own}");
        }
    }

    #[test]
    fn the_usual_source_is_found() {
        let target = "127.0.0.1:9".parse().unwrap();
        assert_eq!(usual_source(target), Some(Ipv4Addr::LOCALHOST.into()));
    }
}
