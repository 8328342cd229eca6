//! One thread of the load generator. It polls many connections, and each connection has one batch of requests
//! in flight.
//!
//! ```text
//!   start ──► write ──► read replies ──► all there? ──► start
//!     |                                       └──► without keep-alive: connect again
//!     └──► enough requests issued: the connection rests
//! ```
//! Sockets are registered once, for both directions and edge-triggered.
//! So a batch costs one poll, one read and one write.

use super::cluster::LoadedNode;
use super::follower::Follower;
use super::histogram::Histogram;
use super::pace::{Pace, Pause};
use super::request::{RANDOM_PLACEHOLDERS, Template};
use super::scanner::Scanner;
use crate::text::lossy;
use mio::event::{Event, Source};
use mio::net::{TcpStream, UnixStream};
use mio::{Events, Interest, Poll, Token};
use shoal_client::{Address, io_error_text};
use shoal_protocol::{ErrorCode, Prospect};
use shoal_tls::TlsStream;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The maximum number of bytes per read.
const READ_LENGTH: usize = 64 * 1024;
const EVENTS_PER_POLL: usize = 1024;
/// The interval at which a waiting thread checks the stop flag.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The number of connections opened between two pauses.
/// The pauses are needed because the listen queue of a server is short.
const CONNECT_BURST: usize = 64;
const CONNECT_PAUSE: Duration = Duration::from_millis(5);

/// A resolved address to connect to.
#[derive(Clone, Debug)]
pub(super) enum Target {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

impl Target {
    /// Resolves an address.
    pub(super) fn resolve(address: &Address) -> io::Result<Self> {
        match address {
            Address::Unix(path) => Ok(Self::Unix(path.clone())),
            Address::Tcp { host, port } => {
                let port = u16::try_from(*port).map_err(|_| io::Error::other("no such port"))?;
                let mut addresses: Vec<_> = (host.as_str(), port).to_socket_addrs()?.collect();
                shoal_client::sort_addresses(&mut addresses);
                addresses.first().copied().map(Self::Tcp).ok_or_else(|| io::Error::other("no such host"))
            }
        }
    }
}

/// The state that all threads share.
pub(super) struct Shared<'a> {
    pub template: &'a Template,
    /// The addresses to connect to. In cluster mode there is one for each member, otherwise only one.
    pub targets: &'a [Target],
    /// The members, in cluster mode.
    pub members: &'a [LoadedNode],
    pub requests: u64,
    /// The time after which no client sends any more.
    pub duration: Option<Duration>,
    /// The time at the beginning that is not measured.
    pub warmup: Duration,
    pub pause: Pause,
    pub seed: Option<u64>,
    /// The next number for each placeholder, if keys are not random.
    pub next_numbers: Option<[AtomicU64; RANDOM_PLACEHOLDERS.len()]>,
    /// The time of the first request.
    pub began: OnceLock<Instant>,
    pub pipeline: u32,
    /// Random keys are numbers below this.
    pub key_count: u64,
    pub keep_alive: bool,
    pub idle: bool,
    pub precision: u32,
    pub issued: AtomicU64,
    pub finished: AtomicU64,
    pub latency_sum_us: AtomicU64,
    pub stop: AtomicBool,
    /// Loads the owners of the slots again. Returns false on failure.
    pub refresh: &'a (dyn Fn() -> bool + Sync),
    /// Finds the new primary after a failover. `None` without Sentinels.
    pub follower: Option<&'a Follower<'a>>,
}

/// The reason why a thread stopped.
pub(super) struct LoadError {
    /// The text for the user.
    pub text: String,
    /// Another server may be the primary now.
    is_primary_lost: bool,
}

impl LoadError {
    fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_primary_lost: false }
    }

    fn lost(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_primary_lost: true }
    }
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> Self {
        Self::lost(format!("Error: {}", io_error_text(&error)))
    }
}

enum Stream {
    Tcp(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    Unix(UnixStream),
}

/// A connection with its current batch.
struct Client {
    stream: Stream,
    opened_at: Instant,
    target: usize,
    /// The bytes to write. A new connection sends the prefix before the batch.
    buffer: Vec<u8>,
    prefix_length: usize,
    written: usize,
    /// Replies to come, and how many of these answer the prefix.
    pending: u32,
    pending_prefix: u32,
    sent_at: Instant,
    latency_us: Option<u64>,
    scanner: Scanner,
    /// A request is being sent or answered.
    busy: bool,
    /// The requests count, because the server is warm.
    is_measured: bool,
}

/// The part of the load that one thread generates.
pub(super) struct Worker<'a> {
    shared: &'a Shared<'a>,
    poll: Poll,
    clients: Vec<Client>,
    histogram: Histogram,
    random: fastrand::Rng,
    pace: Pace,
    chunk: Vec<u8>,
}

impl<'a> Worker<'a> {
    /// Opens one connection for each client index. The index modulo the number of targets selects the target.
    pub(super) fn new(
        shared: &'a Shared<'a>,
        client_indexes: impl Iterator<Item = usize>,
    ) -> Result<Self, LoadError> {
        let mut client_indexes = client_indexes.peekable();
        // With the same seed, all threads would use the same keys.
        let seed =
            shared.seed.zip(client_indexes.peek()).map(|(seed, first)| seed.wrapping_add(*first as u64));
        let mut worker = Self {
            shared,
            poll: Poll::new()?,
            clients: Vec::new(),
            histogram: Histogram::new(shared.precision),
            random: seed.map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed),
            pace: Pace::default(),
            chunk: vec![0; READ_LENGTH],
        };
        for (count, index) in client_indexes.enumerate() {
            let target = index % shared.targets.len();
            let mut client = Client::connect(shared, target)?;
            client.stream.source().register(worker.poll.registry(), Token(count), BOTH)?;
            worker.clients.push(client);
            if count % CONNECT_BURST == CONNECT_BURST - 1 {
                std::thread::sleep(CONNECT_PAUSE);
            }
        }
        Ok(worker)
    }

    /// Runs until all requests are answered. Returns what was measured.
    pub(super) fn run(mut self) -> Result<Histogram, LoadError> {
        let mut resting = 0;
        if !self.shared.idle {
            for index in 0..self.clients.len() {
                resting += usize::from(!self.start(index)?);
            }
        }
        let mut events = Events::with_capacity(EVENTS_PER_POLL);
        while resting < self.clients.len() && !self.shared.stop.load(Ordering::Relaxed) {
            match self.poll.poll(&mut events, Some(self.pace.wait(STOP_CHECK_INTERVAL))) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                result => result?,
            }
            for event in &events {
                let Token(index) = event.token();
                match self.handle(index, event) {
                    Ok(is_resting) => resting += usize::from(is_resting),
                    Err(error) => self.follow(index, error)?,
                }
            }
            while let Some(index) = self.pace.due(Instant::now()) {
                resting += usize::from(!self.send_batch(index)?);
            }
        }
        Ok(self.histogram)
    }

    /// Writes and reads what is possible. Returns true if the client rests from now on.
    fn handle(&mut self, index: usize, event: &Event) -> Result<bool, LoadError> {
        if event.is_writable() && self.clients[index].has_unsent() {
            self.clients[index].write()?;
        }
        let has_input = event.is_readable() || event.is_error() || event.is_read_closed();
        Ok(has_input && self.read(index)? && !self.start(index)?)
    }

    /// Connects a client to the new primary after a failover, and sends its batch again.
    /// Without Sentinels, the run ends.
    fn follow(&mut self, index: usize, error: LoadError) -> Result<(), LoadError> {
        let shared = self.shared;
        if !error.is_primary_lost {
            return Err(error);
        }
        let Some(follower) = shared.follower else { return Err(error) };
        let old = &mut self.clients[index];
        if !old.busy {
            return Ok(());
        }
        let finished = shared.finished.load(Ordering::Relaxed);
        let Some(target) = follower.find(old.opened_at, finished) else { return Err(error) };
        let mut client = Client::open(shared, &target, old.target)?;
        client.buffer[client.prefix_length..].copy_from_slice(&old.buffer[old.prefix_length..]);
        client.pending = shared.pipeline + client.pending_prefix;
        client.sent_at = old.sent_at;
        client.busy = true;
        client.is_measured = old.is_measured;
        // The old socket leaves the poll when it closes.
        *old = client;
        old.stream.source().register(self.poll.registry(), Token(index), BOTH)?;
        Ok(())
    }

    /// Begins the next batch, or lets the client wait for its turn.
    /// False if enough requests have been issued.
    fn start(&mut self, index: usize) -> Result<bool, LoadError> {
        if self.pace.allows(self.shared.pause, Instant::now(), index) {
            return self.send_batch(index);
        }
        self.clients[index].busy = false;
        Ok(true)
    }

    fn send_batch(&mut self, index: usize) -> Result<bool, LoadError> {
        let shared = self.shared;
        let client = &mut self.clients[index];
        let pipeline = u64::from(shared.pipeline);
        let elapsed = shared.began.get_or_init(Instant::now).elapsed();
        let is_warm = elapsed >= shared.warmup;
        let is_over = shared.duration.is_some_and(|duration| elapsed >= duration);
        if is_over || is_warm && shared.issued.fetch_add(pipeline, Ordering::Relaxed) >= shared.requests {
            client.busy = false;
            return Ok(false);
        }
        client.is_measured = is_warm;
        let body = &mut client.buffer[client.prefix_length..];
        shared.template.randomize(body, |placeholder| match &shared.next_numbers {
            _ if shared.key_count == 0 => 0,
            Some(next) => next[placeholder].fetch_add(1, Ordering::Relaxed) % shared.key_count,
            None => self.random.u64(..shared.key_count),
        });
        if let Some(member) = shared.members.get(client.target)
            && shared.template.has_hash_tags()
        {
            shared.template.set_hash_tag(body, member.hash_tag(&mut self.random));
        }
        client.written = 0;
        client.pending = shared.pipeline + client.pending_prefix;
        client.busy = true;
        client.latency_us = None;
        client.sent_at = Instant::now();
        client.write()?;
        Ok(true)
    }

    /// Reads the available data. Returns true if the batch is answered and the client is ready for the next
    /// one.
    fn read(&mut self, index: usize) -> Result<bool, LoadError> {
        loop {
            let client = &mut self.clients[index];
            let count = match client.stream.read(&mut self.chunk) {
                Ok(0) => return Err(LoadError::lost("Error: Server closed the connection")),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            // Take the time first. Reading and counting replies is not part of the server's latency.
            let latency_us =
                *client.latency_us.get_or_insert_with(|| client.sent_at.elapsed().as_micros() as u64);
            let mut replies = 0u32;
            let mut error = None;
            let result = client.scanner.feed(&self.chunk[..count], |reply| {
                replies += 1;
                error = error.take().or_else(|| reply.map(|text| lossy(text).into_owned()));
            });
            if result.is_err() {
                return Err(LoadError::new("Error: the server does not speak RESP"));
            }
            if let Some(error) = error {
                self.bear(index, &error)?;
            }
            if self.count(index, replies, latency_us)? {
                return Ok(true);
            }
            // A short read has emptied the socket. Later data triggers a new event.
            if count < READ_LENGTH && !self.clients[index].stream.may_have_more() {
                return Ok(false);
            }
        }
    }

    /// Counts replies. True if the batch is answered.
    fn count(&mut self, index: usize, replies: u32, latency_us: u64) -> Result<bool, LoadError> {
        let client = &mut self.clients[index];
        if !client.busy || replies > client.pending {
            return Err(LoadError::new("Error: the server sent a reply without a request"));
        }
        let of_prefix = replies.min(client.pending_prefix);
        client.pending_prefix -= of_prefix;
        client.pending -= replies;
        let counted = u64::from(replies - of_prefix);
        if counted > 0 && client.is_measured {
            let before = self.shared.finished.fetch_add(counted, Ordering::Relaxed);
            let measured = counted.min(self.shared.requests.saturating_sub(before));
            self.histogram.record(latency_us, measured);
            self.shared.latency_sum_us.fetch_add(latency_us * counted, Ordering::Relaxed);
        }
        if client.pending > 0 {
            return Ok(false);
        }
        if self.shared.keep_alive {
            client.buffer.drain(..client.prefix_length);
            client.prefix_length = 0;
        } else {
            let target = client.target;
            client.stream.source().deregister(self.poll.registry())?;
            let mut fresh = Client::connect(self.shared, target)?;
            fresh.stream.source().register(self.poll.registry(), Token(index), BOTH)?;
            self.clients[index] = fresh;
        }
        Ok(true)
    }

    /// Ends the run after an error reply, because the results would be useless.
    /// In cluster mode, a redirection of a request with hash tags only reloads the slots.
    fn bear(&self, index: usize, error: &str) -> Result<(), LoadError> {
        let code = ErrorCode::of(error);
        if self.shared.members.is_empty() {
            let mut text = format!("Error from server: {error}");
            if code == ErrorCode::Moved {
                text.push_str(
                    "\nThe server belongs to a cluster. With --cluster, each request goes to the right node.",
                );
            }
            // The server is not the primary, or not yet.
            let is_lost = code.prospect() == Prospect::NewPrimary
                || matches!(code, ErrorCode::Loading | ErrorCode::MasterDown | ErrorCode::Unblocked);
            return Err(if is_lost { LoadError::lost(text) } else { LoadError::new(text) });
        }
        let moved = code.is_redirection() || code == ErrorCode::ClusterDown;
        let target = self.clients[index].target;
        let address =
            self.shared.members.get(target).map(|member| member.address.to_string()).unwrap_or_default();
        if !moved || !self.shared.template.has_hash_tags() {
            return Err(LoadError::new(format!("Error from server {address}: {error}")));
        }
        if (self.shared.refresh)() {
            Ok(())
        } else {
            Err(LoadError::new("Failed to update cluster slots configuration"))
        }
    }
}

const BOTH: Interest = Interest::READABLE.add(Interest::WRITABLE);

impl Client {
    fn connect(shared: &Shared<'_>, target: usize) -> Result<Self, LoadError> {
        let found = shared.follower.and_then(Follower::found);
        Self::open(shared, found.as_ref().unwrap_or(&shared.targets[target]), target)
    }

    fn open(shared: &Shared<'_>, address: &Target, target: usize) -> Result<Self, LoadError> {
        let stream = match address {
            Target::Tcp(address) => {
                let stream = TcpStream::from_std(shoal_client::begin_connecting(*address)?);
                stream.set_nodelay(true)?;
                match shoal_client::secure(stream, &address.ip().to_string())? {
                    Ok(stream) => Stream::Tls(Box::new(stream)),
                    Err(stream) => Stream::Tcp(stream),
                }
            }
            Target::Unix(path) => Stream::Unix(UnixStream::connect(path)?),
        };
        let template = shared.template;
        Ok(Self {
            stream,
            opened_at: Instant::now(),
            target,
            buffer: [template.prefix.as_slice(), &template.body].concat(),
            prefix_length: template.prefix.len(),
            written: 0,
            pending: 0,
            pending_prefix: template.prefix_replies,
            sent_at: Instant::now(),
            latency_us: None,
            scanner: Scanner::default(),
            busy: false,
            is_measured: true,
        })
    }

    fn has_unsent(&self) -> bool {
        self.busy && self.written < self.buffer.len()
    }

    /// Writes as much as the socket accepts. The rest waits for the next event.
    fn write(&mut self) -> Result<(), LoadError> {
        while self.written < self.buffer.len() {
            match self.stream.write(&self.buffer[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // The socket is not connected yet, or its buffer is full.
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::NotConnected) =>
                {
                    break;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

impl Stream {
    fn source(&mut self) -> &mut dyn Source {
        match self {
            Self::Tls(stream) => stream.socket_mut(),
            Self::Tcp(stream) => stream,
            Self::Unix(stream) => stream,
        }
    }

    /// Whether input may be left that no event will report.
    fn may_have_more(&self) -> bool {
        matches!(self, Self::Tls(stream) if stream.may_have_more())
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Tls(stream) => stream.read(buffer),
            Self::Tcp(stream) => stream.read(buffer),
            Self::Unix(stream) => stream.read(buffer),
        }
    }

    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tls(stream) => stream.write(buffer),
            Self::Tcp(stream) => stream.write(buffer),
            Self::Unix(stream) => stream.write(buffer),
        }
    }
}
