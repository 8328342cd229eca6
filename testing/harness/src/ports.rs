//! Ports that cannot collide, between threads, processes and users of one machine.
//!
//! A reservation has two parts, which the system releases when the process ends:
//!
//! - A Unix socket with an abstract name keeps other tests away. It needs no file, so no rights are in the way.
//!   Other systems than Linux lock a file instead.
//! - Sockets that are bound, but do not listen, keep the system from giving the port to an outgoing connection. Servers set
//!   `SO_REUSEADDR`, so they can still listen there. macOS would not let them, and uses higher ports for outgoing
//!   connections. So it has no such sockets.

use crate::Outcome;
use socket2::{Domain, Socket, Type};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU32, Ordering};

/// The first port for tests. With their bus ports, they stay below those of `shoal up`.
const FIRST: u16 = 12_000;
/// The number of ports for tests.
const COUNT: u16 = 8_000;
/// The difference between the client port and the port of the cluster bus.
const BUS_OFFSET: u16 = 10_000;

/// The number of ports that this process has tried. It only grows, so a port rests long after its use. Nodes may still call
/// the address of a node that has ended.
static TRIED: AtomicU32 = AtomicU32::new(0);

/// A port that is reserved while this value lives, together with the port 10000 above it.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _lock: OwnedFd,
    placeholders: Vec<Socket>,
}

impl Port {
    /// Reserves a port. The test fails if none is free.
    #[track_caller]
    pub fn take() -> Self {
        crate::succeed(Self::reserve())
    }

    /// Reserves `count` consecutive ports. The test fails if they are not free anywhere.
    #[track_caller]
    pub fn take_row(count: u16) -> Vec<Self> {
        crate::succeed(Self::reserve_row(count))
    }

    /// Reserves a port.
    ///
    /// # Errors
    /// None is free.
    pub fn reserve() -> Outcome<Self> {
        Ok(Self::reserve_row(1)?.remove(0))
    }

    /// Reserves `count` consecutive ports.
    ///
    /// # Errors
    /// They are not free anywhere.
    pub fn reserve_row(count: u16) -> Outcome<Vec<Self>> {
        // Processes have neighbouring ids. The factor moves their first ports apart.
        let start = std::process::id().wrapping_mul(2_473);
        for _ in 0..COUNT {
            let tried = TRIED.fetch_add(count.into(), Ordering::Relaxed);
            let first = FIRST + (start.wrapping_add(tried) % u32::from(COUNT - count)) as u16;
            if let Some(row) = (first..first + count).map(Self::try_reserve).collect() {
                return Ok(row);
            }
        }
        Err(format!("no {count} consecutive ports are free from {FIRST} to {}", FIRST + COUNT))
    }

    /// Lets a program bind the port without `SO_REUSEADDR`, and saves descriptors. Other tests still stay away.
    pub fn open_to_exclusive_use(&mut self) {
        self.placeholders.clear();
    }

    pub fn number(&self) -> u16 {
        self.number
    }

    pub fn bus(&self) -> u16 {
        self.number + BUS_OFFSET
    }

    /// Reserves the port with this number, if it is free.
    pub fn try_reserve(number: u16) -> Option<Self> {
        let lock = lock(&format!("shoal-test-port-{number}"))?;
        let mut placeholders = Vec::new();
        for port in [number, number + BUS_OFFSET] {
            let placeholder = bind((Ipv4Addr::UNSPECIFIED, port).into()).ok()?;
            if cfg!(target_os = "linux") {
                placeholders.push(placeholder);
            } else {
                // On macOS, only a listener at the same address is in the way.
                bind((Ipv4Addr::LOCALHOST, port).into()).ok()?;
            }
            // Many containers have no IPv6.
            if bind((Ipv6Addr::LOCALHOST, port).into())
                .is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
            {
                return None;
            }
        }
        Some(Self { number, _lock: lock, placeholders })
    }
}

#[cfg(target_os = "linux")]
fn lock(name: &str) -> Option<OwnedFd> {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    Some(UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name).ok()?).ok()?.into())
}

/// The directory is the same for all users, unlike `TMPDIR` on macOS.
#[cfg(not(target_os = "linux"))]
fn lock(name: &str) -> Option<OwnedFd> {
    lock_file(&std::path::Path::new("/tmp").join(name))
}

/// A lock needs only the right to read, so the file can belong to another user.
#[cfg(any(test, not(target_os = "linux")))]
fn lock_file(path: &std::path::Path) -> Option<OwnedFd> {
    let file = std::fs::File::open(path).or_else(|_| std::fs::File::create(path)).ok()?;
    file.try_lock().ok()?;
    Some(file.into())
}

/// Binds a socket. This fails if a process listens at the address.
fn bind(address: SocketAddr) -> std::io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::Port;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_port_has_one_owner_who_can_listen_there() {
        let port = Port::take();
        assert!(Port::try_reserve(port.number()).is_none());
        assert!(TcpStream::connect(("127.0.0.1", port.number())).is_err());
        let _listener = TcpListener::bind(("127.0.0.1", port.number())).unwrap();
        assert!(TcpStream::connect(("127.0.0.1", port.number())).is_ok());
    }

    #[test]
    fn a_port_with_a_listener_on_its_bus_is_not_reserved() {
        let port = Port::take();
        let (number, _listener) = (port.number(), TcpListener::bind(("127.0.0.1", port.bus())).unwrap());
        drop(port);
        assert!(Port::try_reserve(number).is_none());
    }

    #[test]
    fn a_row_has_consecutive_ports() {
        let row = Port::take_row(6);
        assert!(row.len() == 6 && row.windows(2).all(|pair| pair[0].number() + 1 == pair[1].number()));
    }

    #[test]
    fn a_file_has_one_lock() {
        let directory = tempfile::tempdir().unwrap();
        let lock = |name| super::lock_file(&directory.path().join(name));
        std::fs::write(directory.path().join("old"), "").unwrap();
        for name in ["new", "old"] {
            let first = lock(name);
            assert!(first.is_some() && lock(name).is_none(), "{name}");
        }
    }
}
