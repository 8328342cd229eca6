//! A blocking TCP or Unix socket.

use crate::address::{Address, Timeouts};
use crate::tls::{Encryption, Failure, relay, secure_with};
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::time::Duration;

/// The keepalive interval of an idle connection. It detects a dead peer during a long command.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// How this program chooses among the addresses of a host name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Preferences {
    /// Tries IPv6 first, and not IPv4.
    pub ipv6: bool,
    /// Uses several networks for a connection, if both sides can (Multipath TCP).
    pub multipath: bool,
}

static PREFERENCES: OnceLock<Preferences> = OnceLock::new();

/// Sets the preferences for all connections that this program opens from now on. Only the first call counts.
pub fn prefer(preferences: Preferences) {
    let _ = PREFERENCES.set(preferences);
}

/// Opens a socket that does not block, and begins to connect it. A refusal shows when the socket is used.
///
/// # Errors
/// Returns the system's error.
pub fn begin_connecting(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket_for(address)?;
    socket.set_nonblocking(true)?;
    match socket.connect(&address.into()) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
        _ => Ok(socket.into()),
    }
}

/// Puts the preferred addresses first.
pub fn sort_addresses(addresses: &mut [SocketAddr]) {
    let prefers_ipv6 = PREFERENCES.get().is_some_and(|preferences| preferences.ipv6);
    addresses.sort_by_key(|address| address.is_ipv6() != prefers_ipv6);
}

/// Connects. Tries all addresses of a host name, IPv4 first.
/// With TLS, the socket leads to the thread that encrypts.
pub fn connect(
    address: &Address,
    timeouts: Timeouts,
    encryption: Option<&Encryption>,
    failure: &Failure,
) -> io::Result<Socket> {
    let socket = match address {
        Address::Unix(path) => UnixStream::connect(path)?.into(),
        Address::Tcp { host, port } => {
            let stream = connect_tcp(host, *port, timeouts.connect)?;
            stream.set_read_timeout(timeouts.connect.or(timeouts.reply))?;
            match secure_with(stream, host, encryption)? {
                Err(stream) => stream.into(),
                Ok(stream) => relay(stream, failure.clone())?.into(),
            }
        }
    };
    set_read_timeout(&socket, timeouts.reply)?;
    Ok(socket)
}

/// Sets the time limit for each read. `None` means no limit.
/// The system would take less than a microsecond for no limit.
pub fn set_read_timeout(socket: &Socket, limit: Option<Duration>) -> io::Result<()> {
    if limit == Some(Duration::ZERO) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "cannot set a 0 duration timeout"));
    }
    socket.set_read_timeout(limit.map(|limit| limit.max(Duration::from_micros(1))))
}

pub(crate) fn connect_tcp(host: &str, port: i64, limit: Option<Duration>) -> io::Result<TcpStream> {
    let port = u16::try_from(port).map_err(|_| io::Error::other("Servname not supported for ai_socktype"))?;
    let mut addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    sort_addresses(&mut addresses);
    let stream = connect_to_one(&addresses, limit)?;
    stream.set_nodelay(true)?;
    let keepalive = socket2::TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 3);
    socket2::SockRef::from(&stream).set_tcp_keepalive(&keepalive.with_retries(3))?;
    Ok(stream)
}

fn socket_for(address: SocketAddr) -> io::Result<Socket> {
    let is_multipath = PREFERENCES.get().is_some_and(|preferences| preferences.multipath);
    let protocol = match is_multipath {
        #[cfg(target_os = "linux")]
        true => Protocol::MPTCP,
        _ => Protocol::TCP,
    };
    Socket::new(Domain::for_address(address), Type::STREAM, Some(protocol))
}

fn connect_to_one(addresses: &[SocketAddr], limit: Option<Duration>) -> io::Result<TcpStream> {
    let connect = |address: SocketAddr| {
        let socket = socket_for(address)?;
        match limit {
            None => socket.connect(&address.into())?,
            Some(limit) => socket.connect_timeout(&address.into(), limit)?,
        }
        Ok(socket.into())
    };
    let mut outcome = Err(io::Error::other("the name has no address"));
    for address in addresses {
        outcome = connect(*address);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}
