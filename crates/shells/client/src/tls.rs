//! TLS for all connections of a program.
//!
//! A thread passes the bytes between the encrypted connection and a local pair of sockets.
//! So the rest of the program uses a plain socket, also from two threads at once.

use rustix::event::{PollFd, PollFlags, poll};
use shoal_tls::{Refusal, Tls, TlsStream};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

/// The maximum number of bytes that wait in one direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// The certificates of all connections.
static TLS: OnceLock<Encryption> = OnceLock::new();

/// The reason why TLS has ended a connection. The relay sets it before it closes the local socket.
pub(crate) type Failure = Arc<OnceLock<String>>;

/// The certificates for connections to some servers.
#[derive(Clone, Debug)]
pub struct Encryption {
    pub tls: Arc<Tls>,
    /// The name that the certificate must have, instead of the host's.
    pub name: Option<String>,
}

/// Encrypts all TCP connections that this program opens from now on.
/// `name` replaces the host name in the check of the server's certificate. Only the first call counts.
pub fn use_tls(tls: Arc<Tls>, name: Option<String>) {
    let _ = TLS.set(Encryption { tls, name });
}

/// Whether [`use_tls`] was called.
pub fn uses_tls() -> bool {
    TLS.get().is_some()
}

/// Begins TLS on a socket, if the program uses it. The handshake has not begun.
///
/// # Errors
/// Returns the error of TLS.
pub fn secure<S: Read + Write>(socket: S, host: &str) -> io::Result<Result<TlsStream<S>, S>> {
    secure_with(socket, host, None)
}

/// Like [`secure`]. `own` replaces the certificates of the program.
pub(crate) fn secure_with<S: Read + Write>(
    socket: S,
    host: &str,
    own: Option<&Encryption>,
) -> io::Result<Result<TlsStream<S>, S>> {
    match own.or(TLS.get()) {
        None => Ok(Err(socket)),
        Some(Encryption { tls, name }) => tls.connect(socket, name.as_deref().unwrap_or(host)).map(Ok),
    }
}

/// Completes the handshake, and returns a local socket in its place.
pub(crate) fn relay(mut stream: TlsStream<TcpStream>, failure: Failure) -> io::Result<UnixStream> {
    if !stream.handshake()? {
        return Err(io::ErrorKind::TimedOut.into());
    }
    stream.socket().set_read_timeout(None)?;
    stream.socket().set_nonblocking(true)?;
    let (own, local) = UnixStream::pair()?;
    local.set_nonblocking(true)?;
    let mut relay = Relay { stream, local, to_server: Pending::default(), to_local: Pending::default() };
    // The thread ends with the connection.
    std::thread::Builder::new().name("tls".to_owned()).spawn(move || {
        relay.run();
        // With TLS 1.3, a server refuses a certificate after the client's handshake.
        // Each read repeats that error.
        if let Err(error) = relay.stream.read(&mut [0])
            && error.kind() == io::ErrorKind::InvalidData
        {
            let _ = failure.set(explain(&error));
        }
    })?;
    Ok(own)
}

fn explain(error: &io::Error) -> String {
    if Refusal::of(error) == Some(Refusal::CertificateRequired) {
        "The server needs a client certificate. Give one with --cert and --key".to_owned()
    } else {
        format!("The TLS connection has failed: {error}")
    }
}

struct Relay {
    stream: TlsStream<TcpStream>,
    local: UnixStream,
    to_server: Pending,
    to_local: Pending,
}

/// Bytes on their way.
#[derive(Default)]
struct Pending {
    bytes: Vec<u8>,
    sent: usize,
    has_ended: bool,
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.sent == self.bytes.len()
    }

    /// Moves bytes as far as possible. Returns false if this direction has ended.
    fn go_on(&mut self, from: &mut impl Read, to: &mut impl Write) -> bool {
        loop {
            while !self.is_empty() {
                match to.write(&self.bytes[self.sent..]) {
                    Ok(count) => self.sent += count,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
                }
            }
            if self.has_ended {
                return false;
            }
            self.sent = 0;
            self.bytes.resize(BUFFER_BYTES, 0);
            let read = from.read(&mut self.bytes);
            self.bytes.truncate(*read.as_ref().unwrap_or(&0));
            match read {
                Ok(0) => self.has_ended = true,
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
        }
    }
}

impl Relay {
    fn run(&mut self) {
        let mut local = &self.local;
        // Replies can follow the end of the requests, so only the end of the connection ends this.
        while self.to_local.go_on(&mut self.stream, &mut local) {
            let sends = self.to_server.go_on(&mut local, &mut self.stream);
            if !sends && self.to_server.is_empty() && !self.to_server.has_ended {
                return;
            }
            if self.to_server.has_ended && self.is_abandoned() {
                return;
            }
            let wanted = |pending: &Pending| {
                if pending.is_empty() { PollFlags::empty() } else { PollFlags::OUT }
            };
            let reads = |pending: &Pending| {
                if pending.is_empty() && !pending.has_ended { PollFlags::IN } else { PollFlags::empty() }
            };
            let mut sources = [
                PollFd::new(self.stream.socket(), wanted(&self.to_server) | reads(&self.to_local)),
                PollFd::new(&self.local, wanted(&self.to_local) | reads(&self.to_server)),
            ];
            if poll(&mut sources, None).is_err_and(|error| error != rustix::io::Errno::INTR) {
                return;
            }
        }
    }

    /// Whether the program has closed its socket, and not only stopped sending.
    fn is_abandoned(&self) -> bool {
        let mut source = [PollFd::new(&self.local, PollFlags::OUT)];
        let now = rustix::event::Timespec { tv_sec: 0, tv_nsec: 0 };
        poll(&mut source, Some(&now)).is_ok() && source[0].revents().contains(PollFlags::HUP)
    }
}
