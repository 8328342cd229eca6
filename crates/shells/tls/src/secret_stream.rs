//! A connection on an ordinary port that changes to the TLS of a secret.
//!
//! ```text
//!  node ── \x01shoal-secret ID [ID] ──▶ node      any other first byte begins an ordinary connection
//!       ◀──────────── +ID ───────────             otherwise an error; earlier releases disconnect
//!       ◀────────── TLS 1.3 ────────▶
//! ```

use crate::secret::{SecretId, Traffic};
use crate::{SharedTls, TlsStream};
use std::io::{self, ErrorKind, IoSlice, Read, Write};

const OFFER: &str = "\x01shoal-secret";
const LINE_MAX_BYTES: usize = 256;
const LACKS_SECRET: &str = "the other side lacks the cluster-secret of this node";
const NO_COMMON_SECRET: &str = "-ERR no common cluster-secret";

/// The other side has disconnected instead of answering. A process that ends does that, and so do the
/// earlier releases if they lack the secret.
#[derive(Debug)]
struct Unanswered;

/// Whether a connection may have failed because its sides have no secret in common.
pub fn lacks_secret(error: &io::Error) -> bool {
    error.kind() == ErrorKind::Unsupported
}

/// Whether the other side has shown that it lacks the secret. A closed connection does not show that.
pub fn has_shown_other_secret(error: &io::Error) -> bool {
    lacks_secret(error) && !error.get_ref().is_some_and(|cause| cause.is::<Unanswered>())
}

#[derive(Debug)]
pub struct SecretStream<S: Read + Write> {
    state: State<S>,
    security: SharedTls,
    traffic: Traffic,
    is_server: bool,
    has_offered: bool,
    /// The beginning of the other side's line.
    line: Vec<u8>,
}

#[derive(Debug)]
enum State<S: Read + Write> {
    Greeting(S),
    /// The other side has begun without an offer.
    Plain(S),
    Agreed(SecretId, Box<TlsStream<S>>),
    /// The socket is moving to another state, or has left with [`SecretStream::take_plain`].
    Empty,
}

impl<S: Read + Write> SecretStream<S> {
    /// Offers the secrets to another server. [`SecretStream::handshake`] must follow.
    pub fn connect(socket: S, security: &SharedTls, traffic: Traffic) -> Self {
        Self { is_server: false, ..Self::accept(socket, security, traffic) }
    }

    /// Awaits the first bytes of a new connection. Reading makes the handshake.
    pub fn accept(socket: S, security: &SharedTls, traffic: Traffic) -> Self {
        Self {
            state: State::Greeting(socket),
            security: security.clone(),
            traffic,
            is_server: true,
            has_offered: false,
            line: Vec::new(),
        }
    }

    pub fn socket(&self) -> &S {
        match &self.state {
            State::Greeting(socket) | State::Plain(socket) => socket,
            State::Agreed(_, stream) => stream.socket(),
            State::Empty => unreachable!("the owner has taken the socket"),
        }
    }

    pub fn socket_mut(&mut self) -> &mut S {
        match &mut self.state {
            State::Greeting(socket) | State::Plain(socket) => socket,
            State::Agreed(_, stream) => stream.socket_mut(),
            State::Empty => unreachable!("the owner has taken the socket"),
        }
    }

    /// Returns the socket if the connection is an ordinary one. The caller must then drop this stream.
    pub fn take_plain(&mut self) -> Option<S> {
        matches!(self.state, State::Plain(_)).then(|| self.take_socket()).flatten()
    }

    pub fn has_offered(&self) -> bool {
        self.has_offered
    }

    /// The secret that the other side has proved.
    pub fn proven(&self) -> Option<SecretId> {
        match &self.state {
            State::Agreed(id, stream) if stream.is_established() => Some(*id),
            _ => None,
        }
    }

    /// See [`TlsStream::may_have_more`].
    pub fn may_have_more(&self) -> bool {
        matches!(&self.state, State::Agreed(_, stream) if stream.may_have_more())
    }

    /// Continues the handshake. Returns true when it is complete.
    ///
    /// # Errors
    /// The connection cannot be used. See also [`lacks_secret`].
    pub fn handshake(&mut self) -> io::Result<bool> {
        if matches!(self.state, State::Greeting(_)) {
            match self.agree() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                result => result?,
            }
        }
        let State::Agreed(id, stream) = &mut self.state else { return Ok(true) };
        // The other side can delay its handshake until the secret is replaced.
        if self.security.secrets().is_none_or(|secrets| secrets.find(*id).is_none()) {
            return Err(refusal());
        }
        stream.handshake()
    }

    fn agree(&mut self) -> io::Result<()> {
        let secrets = self.security.secrets();
        if !self.is_server && !std::mem::replace(&mut self.has_offered, true) {
            let ids: Vec<_> =
                secrets.iter().flat_map(|own| own.ids()).map(|id| format!("{id:016x}")).collect();
            self.send_line(&format!("{OFFER} {}", ids.join(" ")))?;
        }
        let line = self.read_line()?;
        let words = line.strip_prefix(if self.is_server { OFFER } else { "+" }).unwrap_or_default();
        let mut ids = words.split_whitespace().filter_map(|word| SecretId::from_str_radix(word, 16).ok());
        let Some(key) = ids.find_map(|id| secrets.as_ref()?.find(id)) else {
            if self.is_server {
                // The connection ends in any case.
                let _ = self.send_line(NO_COMMON_SECRET);
            }
            return Err(refusal());
        };
        let session = key.begin(self.traffic, self.is_server).map_err(io::Error::other)?;
        if self.is_server {
            self.send_line(&format!("+{:016x}", key.id))?;
        }
        if let Some(socket) = self.take_socket() {
            self.state = State::Agreed(key.id, Box::new(TlsStream::new(socket, session, None)));
        }
        Ok(())
    }

    /// A new connection has room for a line, so this function does not wait.
    fn send_line(&mut self, line: &str) -> io::Result<()> {
        self.socket_mut().write_all(format!("{line}\r\n").as_bytes()).map_err(io::Error::other)
    }

    /// No bytes follow a line before this side has answered.
    fn read_line(&mut self) -> io::Result<String> {
        let mut buffer = [0; LINE_MAX_BYTES];
        while !self.line.contains(&b'\n') && self.line.len() < LINE_MAX_BYTES {
            match self.socket_mut().read(&mut buffer) {
                Ok(0) => return Err(unanswered()),
                Ok(count) => self.line.extend_from_slice(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return Err(unanswered()),
                Err(error) => return Err(error),
            }
        }
        String::from_utf8(std::mem::take(&mut self.line)).map_err(|_| refusal())
    }

    fn take_socket(&mut self) -> Option<S> {
        match std::mem::replace(&mut self.state, State::Empty) {
            State::Greeting(socket) | State::Plain(socket) => Some(socket),
            State::Agreed(..) | State::Empty => None,
        }
    }

    /// Clients share the port for commands with nodes.
    fn may_be_plain(&self) -> bool {
        self.is_server
            && (self.traffic == Traffic::Commands
                || self.security.secrets().is_none_or(|secrets| !secrets.is_required()))
    }

    fn writer(&mut self) -> io::Result<&mut dyn Write> {
        let may_be_plain = !matches!(self.state, State::Agreed(..)) && self.may_be_plain();
        match &mut self.state {
            State::Agreed(_, stream) if stream.is_established() => Ok(stream),
            State::Greeting(socket) | State::Plain(socket) if may_be_plain => Ok(socket),
            _ => Err(refusal()),
        }
    }
}

impl<S: Read + Write> Read for SecretStream<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_server && matches!(self.state, State::Greeting(_)) && self.line.is_empty() {
            let count = self.socket_mut().read(buffer)?;
            match buffer[..count].first() {
                None => return Ok(0),
                first if first == OFFER.as_bytes().first() => {
                    self.line = buffer[..count.min(LINE_MAX_BYTES)].to_vec();
                }
                Some(_) if self.may_be_plain() => {
                    self.state = self.take_socket().map_or(State::Empty, State::Plain);
                    return Ok(count);
                }
                Some(_) => return Err(refusal()),
            }
        }
        if self.proven().is_none() && !self.handshake()? {
            return Err(ErrorKind::WouldBlock.into());
        }
        match &mut self.state {
            State::Agreed(_, stream) => stream.read(buffer),
            State::Plain(socket) => socket.read(buffer),
            State::Greeting(_) | State::Empty => Err(refusal()),
        }
    }
}

impl<S: Read + Write> Write for SecretStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer()?.write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.writer()?.write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer()?.flush()
    }
}

impl std::fmt::Display for Unanswered {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("the other side has closed the connection before its first reply")
    }
}

impl std::error::Error for Unanswered {}

fn unanswered() -> io::Error {
    io::Error::new(ErrorKind::Unsupported, Unanswered)
}

fn refusal() -> io::Error {
    io::Error::new(ErrorKind::Unsupported, LACKS_SECRET)
}
