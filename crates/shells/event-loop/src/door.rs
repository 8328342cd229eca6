//! Accepts TLS connections on a thread of its own. A handshake takes up to a millisecond of processor time,
//! which other clients would have to wait for. The event loop gets a connection after its handshake.

use crate::connection::Stream;
use crate::error_text::error_text;
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Registry, Token, Waker};
use shoal_tls::{SharedTls, TlsStream};
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const WAKER: Token = Token(0);
const FIRST_LISTENER: usize = 1;
const FIRST_HANDSHAKE: usize = 64;
/// The maximum number of unfinished handshakes. A further one replaces the oldest, so clients that never
/// finish cannot keep others out. It is also the maximum number of connections that wait for the event loop.
const HANDSHAKES_MAX: usize = 1000;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections accepted by one listener before handshakes continue.
const ACCEPTS_PER_TURN: usize = 32;
/// The pause after the system had no room for a connection.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A connection after its handshake, or the reason why there is none.
pub(crate) type Arrival = Result<Stream, String>;

/// The access of the event loop to the thread. The thread starts with the first listening socket.
#[derive(Debug)]
pub(crate) struct Door {
    registry: Registry,
    shared: Arc<Shared>,
    /// The poller, which the thread takes when it starts.
    poll: Mutex<Option<Poll>>,
}

#[derive(Debug)]
struct Shared {
    /// The listening sockets. The event loop does not use them, so it never waits for this thread.
    listeners: Mutex<Vec<TcpListener>>,
    security: SharedTls,
    finished: Mutex<Vec<Arrival>>,
    event_loop: Arc<Waker>,
    own: Waker,
    is_stopping: AtomicBool,
}

impl Shared {
    fn listeners(&self) -> MutexGuard<'_, Vec<TcpListener>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn finished(&self) -> MutexGuard<'_, Vec<Arrival>> {
        self.finished.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Door {
    /// `event_loop` is woken when connections are ready.
    pub fn new(security: SharedTls, event_loop: Arc<Waker>) -> io::Result<Self> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let own = Waker::new(&registry, WAKER)?;
        let shared = Shared {
            listeners: Mutex::default(),
            security,
            finished: Mutex::default(),
            event_loop,
            own,
            is_stopping: AtomicBool::new(false),
        };
        Ok(Self { registry, shared: Arc::new(shared), poll: Mutex::new(Some(poll)) })
    }

    /// Closes the listening sockets.
    pub fn close(&self) {
        for mut listener in self.shared.listeners().drain(..) {
            let _ = self.registry.deregister(&mut listener);
        }
    }

    /// Accepts connections on these sockets.
    pub fn open(&self, mut listeners: Vec<TcpListener>) -> io::Result<()> {
        if listeners.is_empty() {
            return Ok(());
        }
        for (index, listener) in listeners.iter_mut().enumerate() {
            let token = (FIRST_LISTENER + index).min(FIRST_HANDSHAKE - 1);
            self.registry.register(listener, Token(token), Interest::READABLE)?;
        }
        *self.shared.listeners() = listeners;
        let Some(poll) = self.poll.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return Ok(());
        };
        let keeper = Keeper {
            poll,
            shared: Arc::clone(&self.shared),
            handshakes: BTreeMap::new(),
            next_token: FIRST_HANDSHAKE,
            accept_on: Vec::new(),
            is_full: false,
        };
        std::thread::Builder::new().name("tls".to_owned()).spawn(move || keeper.run())?;
        Ok(())
    }

    /// The oldest connections that are ready. If more than `limit` are, the event loop is woken again.
    pub fn take_finished(&self, limit: usize) -> Vec<Arrival> {
        let mut finished = self.shared.finished();
        if finished.len() <= limit {
            return std::mem::take(&mut *finished);
        }
        // An error means that the event loop has just been woken by others.
        let _ = self.shared.event_loop.wake();
        finished.drain(..limit).collect()
    }
}

impl Drop for Door {
    fn drop(&mut self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        let _ = self.shared.own.wake();
    }
}

struct Handshake {
    stream: TlsStream<TcpStream>,
    until: Instant,
}

/// The thread.
struct Keeper {
    poll: Poll,
    shared: Arc<Shared>,
    /// The oldest first.
    handshakes: BTreeMap<usize, Handshake>,
    next_token: usize,
    /// Listeners with waiting connections.
    accept_on: Vec<usize>,
    /// The system has no room for another connection.
    is_full: bool,
}

impl Keeper {
    /// # Panics
    /// The system cannot wait for events. No client could connect then.
    fn run(mut self) {
        let mut events = Events::with_capacity(256);
        while !self.shared.is_stopping.load(Ordering::Relaxed) {
            match self.poll.poll(&mut events, self.timeout()) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => events.clear(),
                result => result.expect("the TLS thread can wait for events"),
            }
            for event in &events {
                match event.token().0 {
                    0 => {}
                    token if token >= FIRST_HANDSHAKE => self.go_on(token),
                    token if self.accept_on.contains(&token) => {}
                    token => self.accept_on.push(token),
                }
            }
            self.is_full = false;
            for token in std::mem::take(&mut self.accept_on) {
                self.accept(token);
            }
            self.give_up_late();
            if !self.shared.finished().is_empty() {
                // An error means that the event loop has just been woken by others.
                let _ = self.shared.event_loop.wake();
            }
        }
    }

    fn timeout(&self) -> Option<Duration> {
        if !self.accept_on.is_empty() {
            return Some(if self.is_full { RETRY_PAUSE } else { Duration::ZERO });
        }
        let (_, oldest) = self.handshakes.first_key_value()?;
        Some(oldest.until.saturating_duration_since(Instant::now()) + Duration::from_millis(1))
    }

    fn accept(&mut self, token: usize) {
        for _ in 0..ACCEPTS_PER_TURN {
            let accepted = match self.shared.listeners().get(token - FIRST_LISTENER) {
                Some(listener) => listener.accept(),
                None => return,
            };
            match accepted {
                Ok((stream, _)) => {
                    // Without settings, TLS was turned off a moment ago.
                    let tls = self.shared.security.current();
                    if let Some(Ok(stream)) = tls.map(|tls| tls.accept(stream)) {
                        self.begin(stream);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(_) => {
                    self.is_full = true;
                    break;
                }
            }
        }
        self.accept_on.push(token);
    }

    fn begin(&mut self, mut stream: TlsStream<TcpStream>) {
        if self.shared.finished().len() >= HANDSHAKES_MAX {
            return;
        }
        if self.handshakes.len() >= HANDSHAKES_MAX {
            self.handshakes.pop_first();
        }
        let token = self.next_token;
        self.next_token += 1;
        let interests = Interest::READABLE | Interest::WRITABLE;
        if self.poll.registry().register(stream.socket_mut(), Token(token), interests).is_ok() {
            self.handshakes.insert(token, Handshake { stream, until: Instant::now() + HANDSHAKE_TIMEOUT });
        }
    }

    fn go_on(&mut self, token: usize) {
        let Some(handshake) = self.handshakes.get_mut(&token) else { return };
        let arrival = match handshake.stream.handshake() {
            Ok(false) => return,
            Ok(true) => Ok(()),
            Err(error) => {
                let peer = handshake.stream.socket().peer_addr();
                let peer = peer.map_or_else(|_| "?:0".to_owned(), |address| address.to_string());
                Err(format!("Error accepting a client connection: {} (addr={peer})", error_text(&error)))
            }
        };
        let Some(Handshake { mut stream, .. }) = self.handshakes.remove(&token) else { return };
        let _ = self.poll.registry().deregister(stream.socket_mut());
        let mut finished = self.shared.finished();
        if finished.len() < HANDSHAKES_MAX {
            finished.push(arrival.map(|()| Stream::Tls(Box::new(stream))));
        }
    }

    fn give_up_late(&mut self) {
        let now = Instant::now();
        while self.handshakes.first_key_value().is_some_and(|(_, oldest)| oldest.until <= now) {
            self.handshakes.pop_first();
        }
    }
}
