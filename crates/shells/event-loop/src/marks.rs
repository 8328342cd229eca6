//! Creates TCP sockets with the mark of `socket-mark-id`.
//! Accepted connections inherit the mark of their listener.

use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

/// The mark of the process. 0 means none.
static MARK: AtomicU32 = AtomicU32::new(0);

/// Gives all later sockets of this process a mark.
///
/// # Errors
/// The system does not allow it. Sockets stay without a mark then.
pub fn mark_sockets(mark: u32) -> io::Result<()> {
    set_mark(&Socket::new(Domain::IPV4, Type::STREAM, None)?, mark)?;
    MARK.store(mark, Ordering::Relaxed);
    Ok(())
}

/// A new socket for connections to this address, or for listening on it.
///
/// # Errors
/// Returns the system's error.
pub fn tcp_socket(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    match MARK.load(Ordering::Relaxed) {
        0 => Ok(socket),
        mark => set_mark(&socket, mark).map(|()| socket),
    }
}

#[cfg(target_os = "linux")]
fn set_mark(socket: &Socket, mark: u32) -> io::Result<()> {
    socket.set_mark(mark)
}

#[cfg(not(target_os = "linux"))]
fn set_mark(_: &Socket, _: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
