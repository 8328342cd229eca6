//! The sockets of a program: its connections, its listeners, and the poll that waits for them.

use crate::arrivals::Arrivals;
use crate::clock::Clock;
use crate::connection::{Connection, SHARED_BUFFER_BYTES, Stream};
use crate::courtesy::Courtesy;
use crate::farewells::{self, Farewells};
use crate::io_threads::{Crew, GiveWay};
use crate::links::Opening;
use crate::listener::Listeners;
use crate::named_links::NamedLinks;
use crate::resolver::Resolver;
use crate::shared_listeners::SharedListeners;
use crate::shares::Shares;
use crate::tokens::WAKER;
use crate::turn_time::TurnTime;
use mio::{Events, Poll, Registry, Waker};
use shoal_server_core::{ClientService, Close, CoreHost, Handle, LogLevel, Turn};
use shoal_state_machine::Monotonic;
use shoal_tls::Traffic;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

const EVENTS_PER_TURN: usize = 1024;
/// Waking up a little late is better than too early.
/// A poll that ends before the deadline would only cause another turn.
const LATENESS: Duration = Duration::from_micros(500);

/// See the module's comment. `L` tells the purpose of connections to other servers.
pub struct Sockets<L> {
    pub(crate) clock: Clock,
    poll: Poll,
    /// The events of the last wait. `None` while they are handled.
    pub(crate) events: Option<Events>,
    pub(crate) registry: Registry,
    listeners: SharedListeners,
    /// Listeners with waiting connections.
    accept_on: Vec<usize>,
    /// Listeners whose connections wait until the system has room for them.
    accept_later: Vec<usize>,
    pub(crate) connections: Vec<Option<Box<Connection<L>>>>,
    pub(crate) opening: Vec<Option<Opening<L>>>,
    pub(crate) named_links: NamedLinks<L>,
    /// Connections with more to read or run.
    pub(crate) queued: Vec<Handle>,
    /// Connections whose peer has ended them, and which still have output.
    pub(crate) ended: Vec<Handle>,
    pub(crate) farewells: Farewells,
    /// Connections that can be written to again.
    pub(crate) writable: Vec<Handle>,
    pub(crate) pending: Vec<Handle>,
    pub(crate) shared_buffer: Vec<u8>,
    /// The connections whose input was read, and their buffers.
    pub(crate) arrivals: Arrivals,
    pub(crate) unix_path: String,
    pub(crate) time: TurnTime,
    pub(crate) shares: Shares,
    /// The stopwatch at the next [`Sockets::review_secrets`].
    pub(crate) review_at_us: u64,
    waker: Arc<Waker>,
    /// The I/O threads.
    pub(crate) crew: Crew<L>,
    give_way: GiveWay,
    courtesy: Courtesy,
    /// The last applied value of `io-threads`.
    pub(crate) io_threads: u32,
    /// Connections that may go to an I/O thread at the end of the turn.
    pub(crate) visitors: Vec<Handle>,
    /// Connections that will.
    pub(crate) leaving: Vec<Handle>,
    /// Room for the connections that arrive together.
    pub(crate) arriving: Vec<Box<Connection<L>>>,
}

impl<L: Copy + Send + 'static> Sockets<L> {
    /// The sockets of a program that listens on these.
    /// `unix_path` is the path of the Unix socket, as users see it.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn new(clock: Clock, listeners: Listeners, unix_path: String) -> io::Result<Self> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let waker = Arc::new(Waker::new(&registry, WAKER)?);
        let wake = Arc::clone(&waker);
        Ok(Self {
            clock,
            poll,
            events: Some(Events::with_capacity(EVENTS_PER_TURN)),
            listeners: SharedListeners::new(listeners, registry.try_clone()?, Arc::clone(&waker))?,
            registry,
            accept_on: Vec::new(),
            accept_later: Vec::new(),
            connections: Vec::new(),
            opening: Vec::new(),
            named_links: NamedLinks::new(Resolver::new(move || drop(wake.wake()))),
            queued: Vec::new(),
            ended: Vec::new(),
            farewells: Farewells::default(),
            writable: Vec::new(),
            pending: Vec::new(),
            shared_buffer: vec![0; SHARED_BUFFER_BYTES],
            arrivals: Arrivals::default(),
            unix_path,
            crew: Crew::new(Arc::clone(&waker)),
            time: TurnTime::default(),
            shares: Shares::default(),
            review_at_us: 0,
            waker,
            give_way: GiveWay::default(),
            courtesy: Courtesy::default(),
            io_threads: 1,
            visitors: Vec::new(),
            leaving: Vec::new(),
            arriving: Vec::new(),
        })
    }

    /// Ends [`Sockets::wait`] from another thread.
    pub fn waker(&self) -> &Arc<Waker> {
        &self.waker
    }

    /// The registry for further sources of events. They use [`crate::PROGRAM_TOKENS`].
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    pub fn listeners(&self) -> &SharedListeners {
        &self.listeners
    }

    /// Waits for events, until the next turn must begin. `now` is the time at the end of the last turn.
    ///
    /// # Errors
    /// Returns the system's error. The program cannot continue then.
    pub fn wait(&mut self, turn: Turn, now: Monotonic) -> io::Result<()> {
        if !turn.has_more && self.crew.len() > 0 {
            self.give_way.before_sleep(|| self.crew.has_arrivals());
        }
        // A client that has just got its reply must not wait for the background work.
        if turn.has_more && !self.has_more() && !self.pending.is_empty() {
            self.courtesy.give_way(Instant::now());
        }
        let mut timeout = if turn.has_more || !self.crew.can_sleep() {
            Some(Duration::ZERO)
        } else {
            turn.wake_at.map(|wake_at| wake_at.since(now) + LATENESS)
        };
        if !self.farewells.is_empty() {
            timeout = timeout.or(Some(farewells::DRAIN_INTERVAL)).min(Some(farewells::DRAIN_INTERVAL));
        }
        let Some(events) = &mut self.events else { return Ok(()) };
        match self.poll.poll(events, timeout) {
            // A turn without events does no harm.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                events.clear();
                Ok(())
            }
            other => other,
        }
    }

    /// Whether input is left that no event will report.
    pub fn has_more(&self) -> bool {
        !self.queued.is_empty() || !self.accept_on.is_empty() || !self.ended.is_empty()
    }

    /// Accepts new connections. Clients that have disconnected must not count against `maxclients`, so this
    /// is done at the end of a turn.
    pub(crate) fn accept<S: ClientService<Link = L>>(&mut self, service: &mut S, host: &mut S::Host) {
        for token in std::mem::take(&mut self.accept_on) {
            self.accept_on_listener(service, host, token);
        }
        for arrival in self.listeners.take_finished(service.core().config.max_new_tls_connections_per_cycle) {
            match arrival {
                Ok(stream) => {
                    stream.configure(service.core().config.tcp_keepalive_seconds);
                    self.welcome(service, stream);
                }
                Err(reason) => host.log(LogLevel::Verbose, &reason),
            }
        }
    }

    /// Accepts connections on a listener at the end of the turn.
    pub(crate) fn accept_soon(&mut self, token: usize) {
        if !self.accept_on.contains(&token) {
            self.accept_on.push(token);
        }
    }

    fn accept_on_listener<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        token: usize,
    ) {
        for _ in 0..service.core().config.max_new_connections_per_cycle {
            match self.listeners.accept(token, service.core().config.tcp_keepalive_seconds) {
                None => return,
                Some(Ok(stream)) => self.welcome(service, stream),
                Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => return,
                Some(Err(error)) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                // New clients and files need the descriptors more than connections that have their last
                // reply.
                Some(Err(_)) if !self.farewells.is_empty() => self.farewells = Farewells::default(),
                Some(Err(error)) => {
                    // The process has no free descriptor, so one of its connections must end first.
                    host.log(LogLevel::Warning, &format!("Accepting client connection: {error}"));
                    self.accept_later.push(token);
                    return;
                }
            }
        }
        // More connections may be waiting, but no further event will report them.
        self.accept_on.push(token);
    }

    pub(crate) fn welcome<S: ClientService<Link = L>>(&mut self, service: &mut S, mut stream: Stream) {
        let mut identity = stream.identity(&self.unix_path);
        identity.certificate_names = stream.certificate_names(service.core().config.tls_auth_clients_user);
        identity.files_left = service.core().files_left(identity.descriptor, shoal_system::file_limit);
        match service.core_mut().connect(self.clock.now(), identity) {
            Ok(handle) => {
                let security = self.listeners.security();
                if security.has_secret() && service.core().can_become_link(handle) {
                    stream = stream.accepting_secret(&security, Traffic::Commands);
                }
                self.add(stream, handle, None);
            }
            Err(error) => {
                let _ = stream.write(format!("-{error}\r\n").as_bytes());
                self.farewells.add(self.clock.now().monotonic, stream);
            }
        }
    }

    /// Adds an open connection. If the system refuses to watch it, the connection ends at once.
    pub(crate) fn add(&mut self, stream: Stream, handle: Handle, link: Option<L>) {
        let index = handle.0 as usize;
        if self.connections.len() <= index {
            self.connections.resize_with(index + 1, || None);
        }
        let may_have_input = stream.may_have_more();
        let mut connection = Connection::new(stream, handle, link);
        connection.may_have_input = may_have_input;
        self.connections[index] = Some(Box::new(connection));
        self.watch_connection(handle);
        if may_have_input {
            // The first bytes have come with the end of the TLS handshake.
            self.queue(handle);
        }
    }

    pub(crate) fn connection_mut(&mut self, handle: Handle) -> Option<&mut Connection<L>> {
        self.connections.get_mut(handle.0 as usize)?.as_deref_mut()
    }

    /// Closes a connection, and tells the service.
    pub(crate) fn close<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        handle: Handle,
    ) {
        let entry = self.connections.get_mut(handle.0 as usize);
        if let Some(mut connection) = entry.and_then(Option::take) {
            if connection.watched_by.is_some() {
                self.crew.release(&mut connection);
            } else {
                let _ = self.registry.deregister(connection.stream.source());
            }
            self.accept_on.append(&mut self.accept_later);
            if !connection.is_ended && service.core().close_of(handle) == Close::AfterReply {
                self.farewells.add(self.clock.now().monotonic, connection.stream);
            }
            service.disconnected(self.clock.now(), host, handle);
        }
    }

    /// Serves a connection in the next turn, even without new input.
    pub fn queue(&mut self, handle: Handle) {
        if let Some(connection) = self.connection_mut(handle)
            && !connection.is_queued
        {
            connection.is_queued = true;
            self.queued.push(handle);
        }
    }

    /// Lets the system delay small packets on a connection and join them.
    pub fn delay_small_packets(&mut self, handle: Handle) {
        if let Some(connection) = self.connection_mut(handle) {
            connection.stream.delay_small_packets();
        }
    }
}
