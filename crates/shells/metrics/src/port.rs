//! A port on which each connection gets one answer.
//! One thread serves all connections, and waits for none of them.

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Shutdown};
use std::time::{Duration, Instant};

/// The maximum number of connections. A further one replaces the oldest.
const CONNECTIONS_MAX: usize = 128;
/// The time after which a connection is closed.
const LIFETIME: Duration = Duration::from_secs(10);
/// The time between two searches for old connections, and between two attempts to accept without a free
/// descriptor.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_MAX_BYTES: usize = 8 * 1024;
const LISTENERS: Token = Token(0);

/// The input of a connection so far.
pub struct Input<'a> {
    pub bytes: &'a [u8],
    /// No more bytes will be read.
    pub is_complete: bool,
    pub client: IpAddr,
}

/// Serves these sockets in a new thread with this name. `answer` returns `None` while it needs more input.
///
/// # Errors
/// Returns the system's error.
pub fn serve(
    name: &str,
    mut listeners: Vec<TcpListener>,
    answer: impl FnMut(&Input<'_>) -> Option<Vec<u8>> + Send + 'static,
) -> io::Result<()> {
    let poll = Poll::new()?;
    for listener in &mut listeners {
        poll.registry().register(listener, LISTENERS, Interest::READABLE)?;
    }
    let port = Port { poll, connections: BTreeMap::new(), last: LISTENERS, answer: Box::new(answer) };
    std::thread::Builder::new().name(name.to_owned()).spawn(move || port.run(&listeners)).map(drop)
}

/// Listens on the first address of a host that this machine has.
///
/// # Errors
/// Returns the system's error.
pub fn listen(host: &str, port: u16) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind((host, port))?;
    listener.set_nonblocking(true)?;
    Ok(TcpListener::from_std(listener))
}

type Answering = dyn FnMut(&Input<'_>) -> Option<Vec<u8>> + Send;

struct Port {
    poll: Poll,
    /// Tokens grow, so the first connection is the oldest.
    connections: BTreeMap<Token, Connection>,
    last: Token,
    answer: Box<Answering>,
}

impl Port {
    fn run(mut self, listeners: &[TcpListener]) {
        let mut events = Events::with_capacity(CONNECTIONS_MAX);
        loop {
            // After an interruption, the list of events is empty.
            let _ = self.poll.poll(&mut events, Some(LOOK_INTERVAL));
            events.iter().for_each(|event| self.advance(event.token()));
            self.connections.retain(|_, connection| connection.opened_at.elapsed() < LIFETIME);
            listeners.iter().for_each(|listener| self.accept(listener));
        }
    }

    fn accept(&mut self, listener: &TcpListener) {
        while let Ok((mut stream, client)) = listener.accept() {
            self.last.0 += 1;
            let both = Interest::READABLE | Interest::WRITABLE;
            if self.poll.registry().register(&mut stream, self.last, both).is_err() {
                continue;
            }
            let client = client.ip();
            let opened_at = Instant::now();
            let connection = Connection { stream, client, opened_at, request: Vec::new(), unsent: None };
            self.connections.insert(self.last, connection);
            self.advance(self.last);
            if self.connections.len() > CONNECTIONS_MAX {
                self.connections.pop_first();
            }
        }
    }

    fn advance(&mut self, token: Token) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        if !connection.advance(&mut *self.answer).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            self.connections.remove(&token);
        }
    }
}

struct Connection {
    stream: TcpStream,
    client: IpAddr,
    opened_at: Instant,
    request: Vec<u8>,
    /// The rest of the answer. `None` before there is one.
    unsent: Option<Vec<u8>>,
}

impl Connection {
    /// Reads and writes until the socket would block, or the connection can be closed.
    fn advance(&mut self, answer: &mut Answering) -> io::Result<()> {
        let room = REQUEST_MAX_BYTES - self.request.len();
        let read = (&self.stream).take(room as u64).read_to_end(&mut self.request).map(drop);
        if self.unsent.is_none() {
            self.unsent =
                answer(&Input { bytes: &self.request, is_complete: read.is_ok(), client: self.client });
        }
        if let Some(unsent) = self.unsent.as_mut().filter(|unsent| !unsent.is_empty()) {
            while !unsent.is_empty() {
                let count = self.stream.write(unsent)?;
                unsent.drain(..count);
            }
            // The client closes first. Otherwise late input would reset the connection, and destroy the
            // answer.
            self.stream.shutdown(Shutdown::Write)?;
        }
        read
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_connections_delay_no_other() {
        const LARGE_BYTES: usize = 16 * 1024 * 1024;
        let listener = listen("127.0.0.1", 0).unwrap();
        let address = listener.local_addr().unwrap();
        let answer = |input: &Input<'_>| match input.bytes {
            b"large" => Some(vec![0; LARGE_BYTES]),
            b"small" => Some(vec![0]),
            _ => None,
        };
        serve("test", vec![listener], answer).unwrap();
        let ask = |request: &str| {
            let mut stream = std::net::TcpStream::connect(address).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            stream.write_all(request.as_bytes()).unwrap();
            stream
        };
        let length = |mut stream: std::net::TcpStream| stream.read_to_end(&mut Vec::new()).unwrap();
        let _silent: Vec<_> = (0..CONNECTIONS_MAX).map(|_| ask("")).collect();
        let unread = ask("large");
        let mut half = ask("sm");
        assert_eq!(length(ask("small")), 1);
        half.write_all(b"all").unwrap();
        assert_eq!((length(half), length(unread)), (1, LARGE_BYTES));
    }
}
