//! A connection with its socket and its request reader.

use crate::io_threads::ThreadId;
use mio::net::{TcpStream, UnixStream};
use shoal_config::TlsClientUser;
use shoal_protocol::{OutputBuffer, RequestReader};
use shoal_server_core::{Handle, Identity};
use shoal_tls::{SecretId, SecretStream, SharedTls, TlsStream, Traffic};
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsRawFd;
use std::time::Duration;

/// The buffer that connections without waiting input read into.
pub(crate) const SHARED_BUFFER_BYTES: usize = 64 * 1024;

/// The bytes that are read together with the end of a large value. So a pipeline of large values needs one
/// read for each, and hardly any copying.
pub(crate) const AFTER_LARGE_BYTES: usize = 1024;

/// A connection of any kind.
#[derive(Debug)]
pub enum Stream {
    Tcp(TcpStream),
    Unix(UnixStream),
    Tls(Box<TlsStream<TcpStream>>),
    /// A link with `cluster-secret`, or a new connection that can still become one.
    Secret(Box<SecretStream<Self>>),
}

impl Stream {
    /// A new connection on the cluster bus. With TLS, its handshake has not begun.
    ///
    /// # Errors
    /// TLS is not configured.
    pub fn accepted(stream: TcpStream, tls: Option<&SharedTls>) -> io::Result<Self> {
        let Some(tls) = tls else { return Ok(Self::Tcp(stream)) };
        tls.current().ok_or_else(no_tls)?.accept_node(stream).map(|stream| Self::Tls(Box::new(stream)))
    }

    /// A connection to another program that is being opened.
    ///
    /// # Errors
    /// TLS is not configured.
    pub fn connecting(stream: TcpStream, tls: Option<&SharedTls>) -> io::Result<Self> {
        let Some(tls) = tls else { return Ok(Self::Tcp(stream)) };
        // The certificates of other servers need no special name.
        tls.current().ok_or_else(no_tls)?.connect(stream, "").map(|stream| Self::Tls(Box::new(stream)))
    }

    /// Offers the secret to the other server, if this program has one.
    #[must_use]
    pub fn offering_secret(self, security: &SharedTls, traffic: Traffic) -> Self {
        if !security.has_secret() {
            return self;
        }
        Self::Secret(Box::new(SecretStream::connect(self, security, traffic)))
    }

    /// Lets the other side offer a secret.
    #[must_use]
    pub fn accepting_secret(self, security: &SharedTls, traffic: Traffic) -> Self {
        Self::Secret(Box::new(SecretStream::accept(self, security, traffic)))
    }

    /// The secret that the other side has proved.
    pub fn secret(&self) -> Option<SecretId> {
        if let Self::Secret(stream) = self { stream.proven() } else { None }
    }

    /// Whether it is still open if the other side has the secret.
    pub fn is_undecided(&self) -> bool {
        matches!(self, Self::Secret(stream) if stream.proven().is_none())
    }

    /// Reads what arrives on the socket, without decryption.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn read_raw(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.read(buffer),
            Self::Unix(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.socket_mut().read(buffer),
            Self::Secret(stream) => stream.socket_mut().read_raw(buffer),
        }
    }

    /// Tells the other side that nothing follows.
    ///
    /// # Errors
    /// The connection has ended already.
    pub fn end_output(&mut self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.shutdown(Shutdown::Write),
            Self::Unix(stream) => stream.shutdown(Shutdown::Write),
            Self::Tls(stream) => {
                stream.end();
                stream.socket().shutdown(Shutdown::Write)
            }
            Self::Secret(stream) => stream.socket_mut().end_output(),
        }
    }

    /// Whether input may be left that no event will report, although the last read has not filled its buffer.
    #[inline]
    pub fn may_have_more(&self) -> bool {
        match self {
            Self::Tcp(_) | Self::Unix(_) => false,
            Self::Tls(stream) => stream.may_have_more(),
            Self::Secret(stream) => stream.may_have_more() || stream.socket().may_have_more(),
        }
    }

    /// Whether an attempt to connect has succeeded. The error is `NotConnected` as long as it is running.
    ///
    /// # Errors
    /// The error of the attempt.
    pub fn check_connected(&self) -> io::Result<()> {
        // The end of the connection is now an answer to the offer, which the handshake reads.
        if matches!(self, Self::Secret(stream) if stream.has_offered()) {
            return Ok(());
        }
        if let Some(error) = self.take_error()? {
            return Err(error);
        }
        match self.tcp() {
            Some(stream) => check_addresses(stream.local_addr(), stream.peer_addr()),
            None => Ok(()),
        }
    }

    /// Continues a TLS handshake. Returns whether the connection can be used now.
    ///
    /// # Errors
    /// The handshake has failed.
    pub fn handshake(&mut self) -> io::Result<bool> {
        match self {
            Self::Tcp(_) | Self::Unix(_) => Ok(true),
            Self::Tls(stream) => stream.handshake(),
            Self::Secret(stream) => Ok(stream.socket_mut().handshake()? && stream.handshake()?),
        }
    }

    /// The names in the certificate of a client that can be names of users.
    pub fn certificate_names(&self, kind: TlsClientUser) -> Vec<String> {
        match (self, kind) {
            (Self::Tls(stream), TlsClientUser::CommonName) => stream.peer_common_name().into_iter().collect(),
            (Self::Tls(stream), TlsClientUser::Uri) => stream.peer_uris(),
            _ => Vec::new(),
        }
    }

    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(stream) => Some(stream),
            Self::Tls(stream) => Some(stream.socket()),
            Self::Secret(stream) => stream.socket().tcp(),
            Self::Unix(_) => None,
        }
    }

    pub fn source(&mut self) -> &mut dyn mio::event::Source {
        match self {
            Self::Tcp(stream) => stream,
            Self::Unix(stream) => stream,
            Self::Tls(stream) => stream.socket_mut(),
            Self::Secret(stream) => stream.socket_mut().source(),
        }
    }

    /// The error of a failed attempt to connect.
    pub fn take_error(&self) -> io::Result<Option<io::Error>> {
        match self {
            Self::Tcp(stream) => stream.take_error(),
            Self::Unix(stream) => stream.take_error(),
            Self::Tls(stream) => stream.socket().take_error(),
            Self::Secret(stream) => stream.socket().take_error(),
        }
    }

    /// Configures a new TCP connection. Small packets are sent without delay, and idle connections are
    /// probed.
    pub fn configure(&self, keepalive_seconds: u32) {
        if let Some(stream) = self.tcp() {
            set_options(&SockRef::from(stream), keepalive_seconds);
        }
    }

    /// Lets the system delay small packets and join them.
    pub fn delay_small_packets(&self) {
        if let Some(stream) = self.tcp() {
            // The socket also works without this change.
            let _ = SockRef::from(stream).set_tcp_nodelay(false);
        }
    }

    pub fn identity(&self, unix_path: &str) -> Identity {
        match self {
            Self::Tcp(_) | Self::Tls(_) => {
                let Some(stream) = self.tcp() else { return Identity::default() };
                let peer = stream.peer_addr().ok();
                let local = stream.local_addr().ok();
                let text = |address: Option<SocketAddr>| {
                    address.map_or_else(|| "?:0".to_owned(), |address| address.to_string())
                };
                Identity {
                    is_local: peer.is_some_and(|peer| peer.ip().to_canonical().is_loopback()),
                    address: text(peer),
                    local_address: text(local),
                    is_tls: matches!(self, Self::Tls(_)),
                    descriptor: stream.as_raw_fd(),
                    ..Identity::default()
                }
            }
            Self::Secret(stream) => stream.socket().identity(unix_path),
            Self::Unix(stream) => Identity {
                address: format!("{unix_path}:0"),
                local_address: format!("{unix_path}:0"),
                is_local: true,
                is_unix_socket: true,
                descriptor: stream.as_raw_fd(),
                ..Identity::default()
            },
        }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.read(buffer),
            Self::Unix(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
            Self::Secret(stream) => {
                let result = stream.read(buffer);
                if let Some(plain) = stream.take_plain() {
                    *self = plain;
                }
                result
            }
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.write(bytes),
            Self::Unix(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
            Self::Secret(stream) => stream.write(bytes),
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.write_vectored(slices),
            Self::Unix(stream) => stream.write_vectored(slices),
            Self::Tls(stream) => stream.write_vectored(slices),
            Self::Secret(stream) => stream.write_vectored(slices),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.flush(),
            Self::Unix(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
            Self::Secret(stream) => stream.flush(),
        }
    }
}

/// The result of one read.
pub(crate) struct Received {
    pub offered_bytes: usize,
    pub result: io::Result<usize>,
    /// The part of the result that is in the buffer, and not in the block of a large value.
    pub buffered_bytes: usize,
}

/// Appends at most `room` bytes to the block of a large value, and reads the bytes behind them into `after`.
pub(crate) fn read_large(stream: &TcpStream, block: &mut Vec<u8>, room: usize, after: &mut [u8]) -> Received {
    let result = shoal_system::read_to_end_of(stream, block, room, after);
    let buffered_bytes = result.as_ref().map_or(0, |count| count.saturating_sub(room));
    Received { offered_bytes: room + after.len(), result, buffered_bytes }
}

/// Sets the options of [`Stream::configure`]. The socket also works without them, so errors are ignored.
pub(crate) fn set_options(socket: &SockRef<'_>, keepalive_seconds: u32) {
    let _ = socket.set_tcp_nodelay(true);
    if keepalive_seconds == 0 {
        let _ = socket.set_keepalive(false);
        return;
    }
    let interval = Duration::from_secs(u64::from(keepalive_seconds / 3).max(1));
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs(u64::from(keepalive_seconds)))
        .with_interval(interval)
        .with_retries(3);
    let _ = socket.set_tcp_keepalive(&keepalive);
}

/// Refuses a connection to itself. The system creates one if no process listens on a port, and it chooses
/// this port for the new connection. All requests would come back as replies.
///
/// # Errors
/// The connection is refused, or one of the addresses is an error.
pub fn check_addresses(local: io::Result<SocketAddr>, peer: io::Result<SocketAddr>) -> io::Result<()> {
    if peer? == local? { Err(io::Error::from_raw_os_error(libc::ECONNREFUSED)) } else { Ok(()) }
}

fn no_tls() -> io::Error {
    io::Error::other("TLS is not configured")
}

/// An open connection. `L` tells the purpose of connections to other servers.
#[derive(Debug)]
pub struct Connection<L> {
    pub stream: Stream,
    pub reader: RequestReader,
    pub handle: Handle,
    /// `None` for a client.
    pub link: Option<L>,
    /// The number of bytes from the last read that were not handled yet.
    pub arrived_bytes: usize,
    /// The last read has filled its buffer, so more bytes may be waiting.
    pub may_have_input: bool,
    /// The peer has stopped sending. The remaining bytes must be read until the end, because no further event
    /// will report them.
    pub is_read_closed: bool,
    /// The reader may have complete requests. Either the limit of a turn was reached, or the client had to
    /// wait.
    pub may_have_requests: bool,
    /// The connection is in the list for the next turn.
    pub is_queued: bool,
    /// The client had much work the last time, so its next work waits in the queue.
    pub is_greedy: bool,
    /// The last read was one of a large value. The next request probably has one too, so only its beginning
    /// is read into the buffer.
    expects_large_value: bool,
    /// The socket accepts no more bytes until an event reports that it is writable.
    pub is_write_blocked: bool,
    /// Output is left from an earlier turn.
    pub is_behind: bool,
    /// The peer has closed its side.
    pub is_ended: bool,
    /// The output that an I/O thread sends.
    pub output: OutputBuffer,
    /// The I/O thread that waits for events of the socket. `None` is the main thread.
    pub watched_by: Option<ThreadId>,
    /// The turns with requests while the main thread has watched the socket.
    pub turns: u8,
    /// The connection goes to an I/O thread at the end of the turn.
    pub is_leaving: bool,
}

impl<L> Connection<L> {
    /// The number of the thread that reads this connection. The executor has 0.
    pub fn thread_number(&self) -> u8 {
        self.watched_by.map_or(0, |thread| thread.number())
    }

    pub fn new(stream: Stream, handle: Handle, link: Option<L>) -> Self {
        Self {
            stream,
            reader: RequestReader::new(),
            handle,
            link,
            arrived_bytes: 0,
            may_have_input: false,
            is_read_closed: false,
            may_have_requests: false,
            is_queued: false,
            is_greedy: false,
            expects_large_value: false,
            is_write_blocked: false,
            is_behind: false,
            is_ended: false,
            output: OutputBuffer::new(),
            watched_by: None,
            turns: 0,
            is_leaving: false,
        }
    }

    /// Reads once, at most `max_bytes`. The reader has the received bytes, and `arrived_bytes` counts them
    /// too.
    pub fn read(&mut self, max_bytes: usize) {
        let direct = if self.reader.is_in_large_argument() { self.read_directly(max_bytes) } else { None };
        let (offered, result) = direct.unwrap_or_else(|| self.read_into_space(max_bytes));
        match result {
            Ok(0) => {
                self.is_ended = true;
                self.may_have_input = false;
            }
            Ok(count) => {
                self.arrived_bytes += count;
                // A read that does not fill the buffer has emptied the socket.
                self.may_have_input = count == offered || self.is_read_closed || self.stream.may_have_more();
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.may_have_input = false,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => {
                self.is_ended = true;
                self.may_have_input = false;
            }
        }
    }

    /// Reads into the block of a large argument. Returns the size of the space, and the result.
    #[inline(never)]
    fn read_directly(&mut self, max_bytes: usize) -> Option<(usize, io::Result<usize>)> {
        let Stream::Tcp(stream) = &self.stream else { return None };
        let mut after = [0; AFTER_LARGE_BYTES];
        let read = self
            .reader
            .read_directly(|block, room| read_large(stream, block, room.min(max_bytes), &mut after))?;
        self.reader.feed(&after[..read.buffered_bytes]);
        self.expects_large_value = true;
        Some((read.offered_bytes, read.result))
    }

    /// Returns the size of the space, and the result.
    #[inline]
    fn read_into_space(&mut self, max_bytes: usize) -> (usize, io::Result<usize>) {
        let max_bytes =
            if std::mem::take(&mut self.expects_large_value) { AFTER_LARGE_BYTES } else { max_bytes };
        let space = self.reader.space();
        let offered = space.len().min(max_bytes);
        let result = self.stream.read(&mut space[..offered]);
        (offered, result.inspect(|&count| self.reader.advance(count)))
    }

    /// Whether this is a client without remaining work from earlier turns.
    pub fn is_idle_client(&self) -> bool {
        self.link.is_none() && !self.may_have_requests && !self.is_queued
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Socket, Type};

    #[test]
    fn a_connection_to_itself_is_refused() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let own = socket.local_addr().unwrap();
        socket.connect(&own).unwrap();
        let stream = TcpStream::from_std(socket.into());
        let refused = check_addresses(stream.local_addr(), stream.peer_addr()).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let other = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert!(check_addresses(other.local_addr(), other.peer_addr()).is_ok());
    }
}
