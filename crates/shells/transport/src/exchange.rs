//! Blocking requests to other servers, for MIGRATE. All clients wait for the replies.
//! The connections are kept for later requests.
//!
//! As in Redis, a connection is closed ten seconds after its last use, and there are at most 64 connections.

mod names;

use names::TargetNames;
use shoal_event_loop::{Resolver, check_addresses};
use shoal_node::{EXCHANGE_CONNECTIONS_MAX, RemoteFailure, RemoteReplies, RemoteRequest};
use shoal_protocol::value::Decoder;
use shoal_state_machine::Monotonic;
use shoal_tls::{SecretStream, SharedTls, TlsStream, Traffic};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

/// The time after which an unused connection is closed.
const IDLE_MAX_MS: u64 = 10_000;
/// The maximum size of one write. The timeout applies to each write.
const WRITE_BYTES: usize = 64 * 1024;
/// The number of bytes that are read at once.
const READ_BYTES: usize = 16 * 1024;
/// The maximum size of a reply. Replies to AUTH, SELECT and RESTORE are short.
const REPLY_MAX_BYTES: usize = 64 * 1024;

/// A socket, perhaps below layers of TLS.
trait Layer: Read + Write {
    fn tcp(&self) -> &TcpStream;
}

type Stream = Box<dyn Layer>;

impl Layer for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }
}

impl Layer for TlsStream<TcpStream> {
    fn tcp(&self) -> &TcpStream {
        self.socket()
    }
}

impl Layer for SecretStream<Stream> {
    fn tcp(&self) -> &TcpStream {
        self.socket().tcp()
    }
}

struct Connection {
    stream: Stream,
    is_for_node: bool,
    decoder: Decoder,
    last_used_at: Monotonic,
}

/// The connections to other servers.
pub struct Exchanges {
    names: TargetNames,
    connections: BTreeMap<(String, u16), Connection>,
    security: SharedTls,
    uses_tls: bool,
}

impl Exchanges {
    pub fn new(resolver: Resolver) -> Self {
        Self {
            names: TargetNames::new(resolver),
            connections: BTreeMap::new(),
            security: SharedTls::default(),
            uses_tls: false,
        }
    }

    /// Whether [`Exchanges::open`] would wait for a DNS server.
    pub fn is_looking_up(&mut self, now: Monotonic, host: &str, port: u16, timeout_ms: u64) -> bool {
        !self.connections.contains_key(&(host.to_owned(), port))
            && self.names.is_pending(now, host, timeout_ms)
    }

    /// All addresses of a name, or `None` while its lookup runs.
    pub fn addresses(&mut self, now: Monotonic, host: &str) -> Option<Vec<IpAddr>> {
        self.names.all_addresses(now, host)
    }

    /// Whether a lookup has ended or timed out since the last call.
    pub fn poll_lookups(&mut self, now: impl Fn() -> Monotonic) -> bool {
        self.names.poll(now)
    }

    /// Sets the certificates and secrets. Open connections are closed.
    pub fn secure(&mut self, security: SharedTls, uses_tls: bool) {
        self.uses_tls = uses_tls;
        self.security = security;
        self.connections.clear();
    }

    /// Opens a connection, or finds an existing one. Returns true if the connection is new.
    ///
    /// # Errors
    /// Returns the system's error as a text.
    pub fn open(&mut self, now: Monotonic, host: &str, port: u16, timeout_ms: u64) -> Result<bool, String> {
        self.find_or_open(now, host, port, timeout_ms, false).map_err(|error| error.to_string())
    }

    /// Like [`Exchanges::open`], with `cluster-secret`.
    ///
    /// # Errors
    /// Returns the system's error as a text.
    pub fn open_to_node(
        &mut self,
        now: Monotonic,
        host: &str,
        port: u16,
        timeout_ms: u64,
    ) -> Result<bool, String> {
        self.find_or_open(now, host, port, timeout_ms, true).map_err(|error| error.to_string())
    }

    fn find_or_open(
        &mut self,
        now: Monotonic,
        host: &str,
        port: u16,
        timeout_ms: u64,
        is_for_node: bool,
    ) -> io::Result<bool> {
        let target = (host.to_owned(), port);
        if let Some(connection) =
            self.connections.get_mut(&target).filter(|open| open.is_for_node == is_for_node)
        {
            connection.last_used_at = now;
            return Ok(false);
        }
        let timeout = Duration::from_millis(timeout_ms);
        let addresses = self.names.addresses(now, host, port, timeout_ms)?;
        let mut stream = self.connect(addresses.clone(), timeout)?;
        if is_for_node && self.security.has_secret() {
            stream.tcp().set_read_timeout(Some(timeout))?;
            let mut offer = SecretStream::connect(stream, &self.security, Traffic::Commands);
            stream = match offer.handshake() {
                Ok(true) => Box::new(offer),
                Ok(false) => return Err(io::ErrorKind::TimedOut.into()),
                Err(error) if self.security.may_omit_secret(&error) => self.connect(addresses, timeout)?,
                Err(error) => return Err(error),
            };
        }
        if self.connections.len() >= EXCHANGE_CONNECTIONS_MAX {
            let oldest = self.connections.iter().min_by_key(|(_, connection)| connection.last_used_at);
            if let Some(target) = oldest.map(|(target, _)| target.clone()) {
                self.connections.remove(&target);
            }
        }
        self.connections
            .insert(target, Connection { stream, is_for_node, decoder: Decoder::new(), last_used_at: now });
        Ok(true)
    }

    fn connect(&self, addresses: Vec<SocketAddr>, timeout: Duration) -> io::Result<Stream> {
        let stream = connect(addresses, timeout)?;
        if !self.uses_tls {
            return Ok(Box::new(stream));
        }
        let tls = self.security.current().ok_or_else(|| io::Error::other("TLS is not configured"))?;
        // The first request makes the handshake.
        Ok(Box::new(tls.connect(stream, "")?))
    }

    /// Sends requests and waits for the replies.
    pub fn exchange(&mut self, exchange: RemoteRequest<'_>) -> RemoteReplies {
        let target = (exchange.host.to_owned(), exchange.port);
        let mut exchanged = RemoteReplies::default();
        let failure = |was_writing, error: &io::Error| {
            let is_timeout = matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut);
            Some(RemoteFailure { was_writing, is_timeout })
        };
        let Some(connection) = self.connections.get_mut(&target) else {
            exchanged.failure = failure(true, &io::ErrorKind::NotConnected.into());
            return exchanged;
        };
        if let Err(error) = connection.send(&exchange) {
            exchanged.failure = failure(true, &error);
        } else if let Err(error) = connection.receive(&exchange, &mut exchanged) {
            exchanged.failure = failure(false, &error);
        }
        exchanged
    }

    pub fn close(&mut self, host: &str, port: u16) {
        self.connections.remove(&(host.to_owned(), port));
    }

    pub fn count(&self) -> usize {
        self.connections.len()
    }

    /// Closes connections that were not used for a long time.
    pub fn close_idle(&mut self, now: Monotonic) {
        self.connections.retain(|_, connection| now.ms_since(connection.last_used_at) <= IDLE_MAX_MS);
    }
}

impl Connection {
    fn send(&mut self, exchange: &RemoteRequest<'_>) -> io::Result<()> {
        let timeout = Some(Duration::from_millis(exchange.timeout_ms));
        self.stream.tcp().set_write_timeout(timeout)?;
        self.stream.tcp().set_read_timeout(timeout)?;
        exchange.requests.chunks(WRITE_BYTES).try_for_each(|chunk| self.stream.write_all(chunk))
    }

    fn receive(&mut self, exchange: &RemoteRequest<'_>, exchanged: &mut RemoteReplies) -> io::Result<()> {
        let mut buffer = [0; READ_BYTES];
        let mut unfinished_bytes = 0;
        while exchanged.replies.len() < exchange.reply_count {
            let malformed = |_| io::Error::from(io::ErrorKind::InvalidData);
            if let Some(reply) = self.decoder.next_value().map_err(malformed)? {
                exchanged.replies.push(reply);
                unfinished_bytes = 0;
                continue;
            }
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) if unfinished_bytes > REPLY_MAX_BYTES => return Err(io::ErrorKind::InvalidData.into()),
                Ok(count) => {
                    unfinished_bytes += count;
                    self.decoder.feed(&buffer[..count]);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Tries all addresses of a host name. The timeout applies to each of them.
fn connect(addresses: Vec<SocketAddr>, timeout: Duration) -> io::Result<TcpStream> {
    let mut last_error = io::Error::from(io::ErrorKind::NotFound);
    for address in addresses {
        let check =
            |stream: TcpStream| check_addresses(stream.local_addr(), stream.peer_addr()).map(|()| stream);
        let connected = shoal_event_loop::tcp_socket(address).and_then(|socket| {
            socket.connect_timeout(&address.into(), timeout)?;
            check(socket.into())
        });
        match connected {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    const REQUEST: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    /// Starts a server that answers each connection with the next of these replies, and then closes the
    /// connection.
    fn server(answers: &'static [&'static [u8]]) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for answer in answers {
                let (mut stream, _) = listener.accept().unwrap();
                let mut request = [0; REQUEST.len()];
                stream.read_exact(&mut request).unwrap();
                stream.write_all(answer).unwrap();
            }
        });
        port
    }

    fn run(exchanges: &mut Exchanges, port: u16, reply_count: usize) -> RemoteReplies {
        let exchange =
            RemoteRequest { host: "127.0.0.1", port, requests: REQUEST, reply_count, timeout_ms: 10_000 };
        exchanges.exchange(exchange)
    }

    #[test]
    fn replies_and_ends() {
        let port = server(&[b"+OK\r\n-ERR no\r\n", b"+OK\r\n+O", b"what\r\n"]);
        let mut exchanges = Exchanges::new(Resolver::new(|| ()));
        for (reply_count, arrived, is_whole) in [(2, 2, true), (2, 1, false), (1, 0, false)] {
            exchanges.close("127.0.0.1", port);
            assert_eq!(exchanges.open(Monotonic(0), "127.0.0.1", port, 10_000), Ok(true));
            let exchanged = run(&mut exchanges, port, reply_count);
            assert_eq!((exchanged.replies.len(), exchanged.failure.is_none()), (arrived, is_whole));
            if let Some(failure) = exchanged.failure {
                assert!(!failure.was_writing && !failure.is_timeout);
            }
        }
    }

    #[test]
    fn silence_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut exchanges = Exchanges::new(Resolver::new(|| ()));
        exchanges.open(Monotonic(0), "127.0.0.1", port, 10_000).unwrap();
        let exchange =
            RemoteRequest { host: "127.0.0.1", port, requests: REQUEST, reply_count: 1, timeout_ms: 20 };
        let failure = exchanges.exchange(exchange).failure;
        assert_eq!(failure, Some(RemoteFailure { was_writing: false, is_timeout: true }));
    }

    #[test]
    fn connections_are_kept_for_a_while() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut exchanges = Exchanges::new(Resolver::new(|| ()));
        let open = |at_ms, exchanges: &mut Exchanges| {
            exchanges.open(Monotonic::from_ms(at_ms), "127.0.0.1", port, 10_000)
        };
        assert_eq!(open(0, &mut exchanges), Ok(true));
        assert_eq!(open(5000, &mut exchanges), Ok(false));
        exchanges.close_idle(Monotonic::from_ms(15_000));
        assert_eq!(open(15_000, &mut exchanges), Ok(false));
        exchanges.close_idle(Monotonic::from_ms(25_001));
        assert_eq!(open(25_001, &mut exchanges), Ok(true));
        drop(listener);
        exchanges.close("127.0.0.1", port);
        assert!(open(25_001, &mut exchanges).is_err());
    }
}
