//! The cluster bus. A separate thread runs the cluster state machine, its links, and the writer of
//! nodes.conf.
//!
//! ```text
//!  executor ── BusSender, wakes the bus's poll ──▶ bus thread ── links ──▶ other nodes
//!           ◀── ExecutorQueue, wakes the executor's poll ── ── saver thread ──▶ nodes.conf
//! ```
//!
//! The executor cannot send messages while it runs commands. It sets a flag in [`Shared`], and the bus thread
//! reports progress for it. DEBUG SLEEP stops these reports, as a real hang would.

mod lookups;
mod secret_check;

use crate::bus_queue::{BusReceiver, BusSender, ToBus, bus_queue};
use crate::disk::SharedDisk;
use crate::executor_queue::{BusEvent, ExecutorQueue};
use crate::nodes_file_writer::NodesFileWriter;
use lookups::{BusLookups, Wanted};
use mio::{Events, Interest, Poll, Token, Waker};
use secret_check::SecretCheck;
use shoal_cluster::LinkId;
use shoal_cluster::machine::ClusterMachine;
use shoal_cluster::messages::Message;
use shoal_cluster::nodes_conf::NodesConf;
use shoal_cluster::wire::{Decoder, Encoder};
use shoal_cluster::{ClusterCommand, ClusterConfig, Input, MachineMessage, NodeId, NodeMessage, Output};
use shoal_event_loop::{Clock, Listeners, Log, Resolver, Stream, connect};
use shoal_node::{BusTraffic, ClusterAnswer, LinkBuffer, LogLevel};
use shoal_state_machine::{Machine, Rng};
use shoal_tls::{SecretId, SharedTls, Traffic};
use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const WAKER: Token = Token(0);
const FIRST_LISTENER: usize = 1;
const FIRST_LINK: usize = 64;
/// The number of bytes that are read from a link at once.
const READ_BYTES: usize = 64 * 1024;
const READS_PER_TURN: usize = 16;
/// The maximum number of links that are accepted in one turn, as in Redis.
const ACCEPTS_PER_TURN: usize = 1000;
/// The maximum size of a link's send buffer if `cluster-link-sendbuf-limit` sets no limit.
const OUTPUT_MAX_BYTES: usize = 1 << 30;
/// The time limit of a CLUSTER command.
const COMMAND_DEADLINE: Duration = Duration::from_secs(5);
/// The interval of progress reports while the executor runs a long command.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

pub struct BusSettings {
    pub config: ClusterConfig,
    /// The listening sockets of the bus port.
    pub listeners: Listeners,
    pub nodes_conf: PathBuf,
    /// The disk for nodes.conf.
    pub disk: SharedDisk,
    /// The content of nodes.conf at start-up. `None` for a new node.
    pub saved: Option<NodesConf>,
    /// The seed for the random numbers of the cluster state machine.
    pub seed: u64,
    /// The local address of outgoing connections. Empty for any address.
    pub source_address: String,
    /// The value of `cluster-link-sendbuf-limit`. 0 means no limit.
    pub send_buffer_limit_bytes: u64,
    /// The value of `tls-cluster`.
    pub uses_tls: bool,
}

/// The data that both threads access without messages.
#[derive(Debug, Default)]
struct Shared {
    /// The executor is running commands.
    is_in_command: AtomicBool,
    /// The executor pretends to hang.
    is_hanging: AtomicBool,
    /// Bytes in the send buffers of all links.
    link_bytes: AtomicU64,
    /// The maximum size of a link's send buffer.
    link_max_bytes: AtomicUsize,
    /// New links use TLS.
    uses_tls: AtomicBool,
    traffic: Mutex<BusTraffic>,
}

impl Shared {
    fn traffic(&self) -> MutexGuard<'_, BusTraffic> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The executor's access to the bus.
pub struct BusHandle {
    to_bus: BusSender,
    from_bus: Arc<ExecutorQueue>,
    shared: Arc<Shared>,
    next_ticket: u64,
    deadline: Instant,
    thread: Option<JoinHandle<()>>,
}

impl BusHandle {
    /// Starts the thread. `executor_waker` wakes the executor's poll.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn start(
        settings: BusSettings,
        clock: Clock,
        log: Arc<dyn Log>,
        executor_waker: Arc<Waker>,
    ) -> io::Result<Self> {
        let from_bus = Arc::new(ExecutorQueue::default());
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let (to_bus, receiver) = bus_queue(Arc::clone(&waker));
        let shared = Arc::new(Shared::default());
        shared.link_max_bytes.store(link_max_bytes(settings.send_buffer_limit_bytes), Ordering::Relaxed);
        shared.uses_tls.store(settings.uses_tls, Ordering::Relaxed);
        let of_saver = to_bus.clone();
        let saver = NodesFileWriter::start(settings.disk, settings.nodes_conf, move |input| {
            of_saver.send(ToBus::Saved(input));
        })?;
        let mut listeners = settings.listeners;
        for (index, listener) in listeners.tcp.iter_mut().enumerate() {
            poll.registry().register(listener, Token(FIRST_LISTENER + index), Interest::READABLE)?;
        }
        let random = Rng::new(settings.seed);
        let config = Arc::new(settings.config);
        let secret_check = SecretCheck::new(listeners.security.clone(), Arc::clone(&log));
        let mut bus = Bus {
            machine: ClusterMachine::new(clock.now(), random, config, settings.saved.as_ref()),
            clock,
            log,
            poll,
            receiver,
            to_executor: Arc::clone(&from_bus),
            executor_waker,
            shared: Arc::clone(&shared),
            listeners,
            saver,
            lookups: BusLookups::new(Resolver::new(move || drop(waker.wake()))),
            source_address: settings.source_address,
            secret_check,
            links: HashMap::new(),
            tokens: BTreeMap::new(),
            next_token: FIRST_LINK,
            next_accepted: 0,
            outputs: Vec::new(),
            buffer: vec![0; READ_BYTES],
            is_stopped: false,
        };
        let thread = std::thread::Builder::new().name("bus".to_owned()).spawn(move || bus.run())?;
        Ok(Self { to_bus, from_bus, shared, next_ticket: 1, deadline: Instant::now(), thread: Some(thread) })
    }

    /// The next message for the node, if there is one.
    pub fn try_event(&mut self) -> Option<MachineMessage> {
        loop {
            match self.from_bus.try_pop()? {
                BusEvent::ToNode(message) => return Some(message),
                // This is the late answer to a command that was given up.
                BusEvent::Reply(..) => {}
            }
        }
    }

    /// Waits for the first message for the node.
    pub fn first_event(&mut self, longest: Duration) -> Option<MachineMessage> {
        match self.from_bus.pop_until(Instant::now() + longest) {
            Ok(BusEvent::ToNode(message)) => Some(message),
            _ => None,
        }
    }

    /// Sends a message to the cluster state machine.
    pub fn notify(&self, message: NodeMessage) {
        self.to_bus.send(ToBus::Message(message));
    }

    /// Sends a command to the cluster state machine. [`BusHandle::wait`] returns the answer.
    pub fn begin(&mut self, command: ClusterCommand) -> u64 {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.deadline = Instant::now() + COMMAND_DEADLINE;
        self.to_bus.send(ToBus::Command(ticket, command));
        ticket
    }

    /// Waits for the answer to a command. Returns early if there is a message that the node must handle
    /// first.
    pub fn wait(&mut self, ticket: u64) -> ClusterAnswer {
        loop {
            match self.from_bus.pop_until(self.deadline) {
                Ok(BusEvent::ToNode(message)) => return ClusterAnswer::First(Box::new(message)),
                Ok(BusEvent::Reply(answered, result)) if answered == ticket => {
                    return ClusterAnswer::Done(result);
                }
                // This is the late answer to a command that was given up.
                Ok(BusEvent::Reply(..)) => {}
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    return ClusterAnswer::Done(Err(shoal_cluster::CommandError::NoAnswer));
                }
            }
        }
    }

    /// The executor begins or ends work that may take long, such as commands.
    pub fn set_working(&self, is_working: bool) {
        self.shared.is_in_command.store(is_working, Ordering::Relaxed);
    }

    /// Lets the executor seem to hang until the result is dropped.
    pub fn pretend_to_hang(&self) -> Hang {
        self.shared.is_hanging.store(true, Ordering::Relaxed);
        Hang(Arc::clone(&self.shared))
    }

    /// The number of bytes that wait to be sent on all links.
    pub fn link_bytes(&self) -> u64 {
        self.shared.link_bytes.load(Ordering::Relaxed)
    }

    pub fn traffic(&self) -> BusTraffic {
        *self.shared.traffic()
    }

    /// Sets `cluster-link-sendbuf-limit`. 0 means no limit.
    pub fn limit_send_buffers(&self, limit_bytes: u64) {
        self.shared.link_max_bytes.store(link_max_bytes(limit_bytes), Ordering::Relaxed);
    }

    /// Sets `tls-cluster`. Open links stay as they are.
    pub fn use_tls(&self, uses_tls: bool) {
        self.shared.uses_tls.store(uses_tls, Ordering::Relaxed);
    }

    /// The send buffer of each link. Empty if the thread does not answer in time.
    pub fn link_buffers(&self) -> BTreeMap<LinkId, LinkBuffer> {
        const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
        let (sender, receiver) = channel();
        if !self.to_bus.send(ToBus::LinkBuffers(sender)) {
            return BTreeMap::new();
        }
        receiver.recv_timeout(ANSWER_TIMEOUT).unwrap_or_default()
    }
}

impl Drop for BusHandle {
    fn drop(&mut self) {
        self.from_bus.close();
        self.to_bus.send(ToBus::Stop);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// A period during which the executor seems to hang.
pub struct Hang(Arc<Shared>);

impl Drop for Hang {
    fn drop(&mut self) {
        self.0.is_hanging.store(false, Ordering::Relaxed);
    }
}

struct Link {
    stream: Stream,
    id: LinkId,
    decoder: Decoder,
    encoder: Encoder,
    output: Vec<u8>,
    sent: usize,
    is_connecting: bool,
    peer: IpAddr,
    /// The order for a link that this node opens.
    wanted: Option<Wanted>,
    /// The node that has sent the first message.
    sender: Option<NodeId>,
    /// The preferred secret of this node when the link was opened.
    own_secret: Option<SecretId>,
    created_at: Instant,
}

struct Bus {
    machine: ClusterMachine,
    clock: Clock,
    log: Arc<dyn Log>,
    poll: Poll,
    receiver: BusReceiver,
    to_executor: Arc<ExecutorQueue>,
    executor_waker: Arc<Waker>,
    shared: Arc<Shared>,
    listeners: Listeners,
    saver: NodesFileWriter,
    lookups: BusLookups,
    secret_check: SecretCheck,
    source_address: String,
    links: HashMap<usize, Link>,
    tokens: BTreeMap<LinkId, usize>,
    next_token: usize,
    next_accepted: u64,
    outputs: Vec<Output>,
    buffer: Vec<u8>,
    is_stopped: bool,
}

impl Drop for Bus {
    fn drop(&mut self) {
        self.to_executor.close();
    }
}

impl Bus {
    fn run(&mut self) {
        let mut events = Events::with_capacity(256);
        self.timers();
        while !self.is_stopped {
            match self.poll.poll(&mut events, Some(self.timeout())) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => panic!("the cluster bus cannot wait for events: {error}"),
                Ok(()) => {}
            }
            self.take_messages();
            self.review_links();
            for (wanted, address) in self.lookups.take_finished() {
                self.connect(wanted, address, true);
                self.carry_out();
            }
            for event in &events {
                match event.token() {
                    WAKER => {}
                    Token(token) if token < FIRST_LINK => self.accept(token - FIRST_LISTENER),
                    Token(token) => {
                        if event.is_writable() {
                            self.writable(token);
                        }
                        // Decrypted bytes can wait although the socket is empty.
                        let has_input =
                            self.links.get(&token).is_some_and(|link| link.stream.may_have_more());
                        if has_input || event.is_readable() || event.is_read_closed() || event.is_error() {
                            self.readable(token);
                        }
                    }
                }
            }
            let in_command = self.shared.is_in_command.load(Ordering::Relaxed);
            if in_command && !self.shared.is_hanging.load(Ordering::Relaxed) {
                self.give(Input::FromNode(NodeMessage::Progress));
            }
            self.timers();
        }
    }

    fn timeout(&self) -> Duration {
        let deadline = self.machine.next_deadline().map(|at| at.since(self.clock.monotonic()));
        let longest = if self.shared.is_in_command.load(Ordering::Relaxed) {
            PROGRESS_INTERVAL
        } else {
            Duration::from_secs(1)
        };
        deadline.map_or(longest, |deadline| deadline.min(longest)) + Duration::from_micros(200)
    }

    fn timers(&mut self) {
        let now = self.clock.now();
        if self.machine.next_deadline().is_some_and(|at| at <= now.monotonic) {
            self.machine.handle_timers(now, &mut self.outputs);
            self.carry_out();
        }
    }

    fn give(&mut self, input: Input) {
        self.handle_later(input);
        self.carry_out();
    }

    fn take_messages(&mut self) {
        let dropped = self.receiver.take_dropped();
        if dropped > 0 {
            let text = format!(
                "{dropped} published messages were not sent to the other nodes: too many were waiting."
            );
            self.log.write(LogLevel::Warning, &text);
        }
        while let Some(message) = self.receiver.next() {
            match message {
                ToBus::Message(message) => self.give(Input::FromNode(message)),
                ToBus::Command(ticket, command) => self.give(Input::Command { ticket, command }),
                ToBus::LinkBuffers(sender) => drop(sender.send(self.link_buffers())),
                ToBus::Saved(input) => self.give(input),
                ToBus::Stop => self.is_stopped = true,
            }
        }
    }

    fn link_buffers(&self) -> BTreeMap<LinkId, LinkBuffer> {
        let of = |link: &Link| LinkBuffer {
            allocated_bytes: link.output.capacity() as u64,
            used_bytes: (link.output.len() - link.sent) as u64,
        };
        self.links.values().map(|link| (link.id, of(link))).collect()
    }

    /// Carries out the outputs of the cluster state machine, including those that result from other outputs.
    fn carry_out(&mut self) {
        while !self.outputs.is_empty() {
            for output in std::mem::take(&mut self.outputs) {
                self.carry_out_one(output);
            }
        }
    }

    fn carry_out_one(&mut self, output: Output) {
        match output {
            Output::Connect { link, host, port, own_host } => {
                let wanted = Wanted { link, host, port, own_host };
                self.secret_check.record_call(&wanted);
                match wanted.host.parse() {
                    Ok(address) => self.connect(wanted, Some(address), true),
                    Err(_) => self.lookups.begin(wanted),
                }
            }
            Output::Close { link } => {
                self.lookups.cancel(link);
                if let Some(token) = self.tokens.get(&link).copied() {
                    self.drop_link(token);
                }
            }
            Output::Send { link, message } => {
                if let Some(token) = self.tokens.get(&link).copied() {
                    self.send(token, &message);
                }
            }
            Output::Persist { ticket, is_durable, contents } => {
                self.saver.save(ticket, is_durable, contents.to_string());
            }
            Output::ToNode(message) => self.notify_executor(BusEvent::ToNode(message)),
            Output::CommandReply { ticket, result } => self.notify_executor(BusEvent::Reply(ticket, result)),
            Output::Log { level, text } => self.log.write(log_level(level), &text),
            Output::Fatal { text } => {
                self.log.write(LogLevel::Warning, &text);
                shoal_system::exit_immediately(1);
            }
        }
    }

    /// Passes an input to the cluster state machine while its outputs are being carried out.
    /// The new outputs follow them.
    fn handle_later(&mut self, input: Input) {
        self.machine.handle(self.clock.now(), input, &mut self.outputs);
    }

    fn notify_executor(&self, event: BusEvent) {
        if !self.to_executor.push(event) {
            let text =
                "The executor is busy: published messages of other nodes are dropped until it continues.";
            self.log.write(LogLevel::Warning, text);
        }
        let _ = self.executor_waker.wake();
    }

    // Links

    fn connect(&mut self, wanted: Wanted, address: Option<IpAddr>, offers_secret: bool) {
        let link = wanted.link;
        let attempt = || -> io::Result<()> {
            let address = address.ok_or(io::ErrorKind::NotFound)?;
            let listening = self.listeners.ips();
            let own = wanted.own_host.parse().ok();
            let stream = connect((address, wanted.port).into(), &self.source_address, &listening, own)?;
            let mut stream = Stream::connecting(stream, self.tls())?;
            if offers_secret {
                stream = stream.offering_secret(&self.listeners.security, Traffic::Bus);
            }
            self.add_link(stream, link, address, Some(wanted))
        };
        if let Err(error) = attempt() {
            self.handle_later(Input::LinkRefused { link, by_peer: is_refusal(&error) });
        }
    }

    /// The settings of TLS, if links use it.
    fn tls(&self) -> Option<&SharedTls> {
        self.shared.uses_tls.load(Ordering::Relaxed).then_some(&self.listeners.security)
    }

    fn add_link(
        &mut self,
        mut stream: Stream,
        id: LinkId,
        peer: IpAddr,
        wanted: Option<Wanted>,
    ) -> io::Result<()> {
        let token = self.next_token;
        self.next_token += 1;
        let interests = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(stream.source(), Token(token), interests)?;
        stream.configure(0);
        self.tokens.insert(id, token);
        let link = Link {
            stream,
            id,
            decoder: Decoder::new(),
            encoder: Encoder::default(),
            output: Vec::new(),
            sent: 0,
            is_connecting: wanted.is_some(),
            peer,
            wanted,
            sender: None,
            own_secret: self.listeners.security.secrets().and_then(|secrets| secrets.preferred()),
            created_at: Instant::now(),
        };
        self.links.insert(token, link);
        Ok(())
    }

    fn drop_link(&mut self, token: usize) -> Option<Link> {
        let mut link = self.links.remove(&token)?;
        self.tokens.remove(&link.id);
        self.shared.link_bytes.fetch_sub(link.output.len() as u64, Ordering::Relaxed);
        let _ = self.poll.registry().deregister(link.stream.source());
        Some(link)
    }

    fn accept(&mut self, index: usize) {
        for _ in 0..ACCEPTS_PER_TURN {
            let Some(listener) = self.listeners.tcp.get(index) else { return };
            let Ok((stream, peer)) = listener.accept() else { return };
            let local = stream.local_addr().map(|address| address.ip().to_canonical().to_string());
            // A link without TLS is refused if the cluster uses it.
            let Ok(stream) = Stream::accepted(stream, self.tls()) else { continue };
            let stream = stream.accepting_secret(&self.listeners.security, Traffic::Bus);
            let link = LinkId::accepted(self.next_accepted);
            self.next_accepted += 1;
            if self.add_link(stream, link, peer.ip(), None).is_ok() {
                let peer = peer.ip().to_canonical().to_string();
                let local = local.unwrap_or_default();
                self.give(Input::Accepted { link, peer: peer.into(), local: local.into() });
            }
        }
    }

    fn writable(&mut self, token: usize) {
        let Some(link) = self.links.get_mut(&token) else { return };
        if link.is_connecting {
            let id = link.id;
            match link.stream.check_connected().and_then(|()| link.stream.handshake()) {
                Ok(false) => return,
                Ok(true) => {
                    link.is_connecting = false;
                    self.give(Input::LinkOpened { link: id });
                }
                Err(error) => return self.fail_to_connect(token, &error),
            }
        }
        self.flush(token);
    }

    fn fail_to_connect(&mut self, token: usize, error: &io::Error) {
        let Some(mut link) = self.drop_link(token) else { return };
        let Some(wanted) = link.wanted.take_if(|wanted| self.secret_check.may_omit_secret(wanted, error))
        else {
            self.secret_check.record_failure(link.peer, link.wanted.as_ref(), error);
            return self.give(Input::LinkRefused { link: link.id, by_peer: is_refusal(error) });
        };
        self.connect(wanted, Some(link.peer), false);
        if let Some(new) = self.tokens.get(&link.id).and_then(|token| self.links.get_mut(token)) {
            self.shared.link_bytes.fetch_add(link.output.len() as u64, Ordering::Relaxed);
            new.output = link.output;
            new.encoder = link.encoder;
        }
        self.carry_out();
    }

    /// Closes the links that lack a valid secret.
    fn review_links(&mut self) {
        for token in self.secret_check.find(&self.links) {
            self.close_broken(token, false);
        }
    }

    fn send(&mut self, token: usize, message: &Message) {
        let Some(link) = self.links.get_mut(&token) else { return };
        let bytes = link.encoder.encode(message, link.decoder.peer_takes_light());
        if link.output.len() - link.sent + bytes.len() > self.shared.link_max_bytes.load(Ordering::Relaxed) {
            return self.close_broken(token, true);
        }
        link.output.extend_from_slice(&bytes);
        self.shared.traffic().sent.add(&message.body, bytes.len());
        self.shared.link_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        if !link.is_connecting {
            self.flush(token);
        }
    }

    fn flush(&mut self, token: usize) {
        let Some(link) = self.links.get_mut(&token) else { return };
        while link.sent < link.output.len() {
            match link.stream.write(&link.output[link.sent..]) {
                Ok(count) => link.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return self.close_broken(token, false),
            }
        }
        // Sent bytes are removed when they are at least half of the buffer.
        // This limits the copying of the remaining bytes.
        if link.sent * 2 >= link.output.len() {
            self.shared.link_bytes.fetch_sub(link.sent as u64, Ordering::Relaxed);
            link.output.drain(..link.sent);
            link.sent = 0;
        }
    }

    fn readable(&mut self, token: usize) {
        for _ in 0..READS_PER_TURN {
            let Some(link) = self.links.get_mut(&token) else { return };
            if link.is_connecting {
                // The error of a refused connection comes with the writable event as well.
                return;
            }
            match link.stream.read(&mut self.buffer) {
                Ok(0) => return self.close_broken(token, false),
                Ok(count) => {
                    link.decoder.push(&self.buffer[..count]);
                    if !self.take_link_messages(token) {
                        return;
                    }
                    let may_have_more =
                        self.links.get(&token).is_some_and(|link| link.stream.may_have_more());
                    if count < self.buffer.len() && !may_have_more {
                        return;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    self.secret_check.record_failure(link.peer, link.wanted.as_ref(), &error);
                    return self.close_broken(token, false);
                }
            }
        }
        // More bytes may be waiting, but no further event will report them.
        if let Some(link) = self.links.get_mut(&token) {
            let interests = Interest::READABLE | Interest::WRITABLE;
            let _ = self.poll.registry().reregister(link.stream.source(), Token(token), interests);
        }
    }

    /// Passes the decoded messages of a link to the cluster state machine.
    /// Returns false if the link was closed.
    fn take_link_messages(&mut self, token: usize) -> bool {
        loop {
            let Some(link) = self.links.get_mut(&token) else { return false };
            let id = link.id;
            let before = link.decoder.waiting_bytes();
            match link.decoder.next_message() {
                Ok(Some(message)) => {
                    self.shared.traffic().received.add(&message.body, before - link.decoder.waiting_bytes());
                    if link.sender.is_none() {
                        link.sender = Some(message.header.sender);
                        self.secret_check.record_answer(link);
                    }
                    self.give(Input::Message { link: id, message: Arc::new(message) });
                }
                Ok(None) => return true,
                Err(error) => {
                    self.log.write(LogLevel::Warning, &format!("Bad message on the cluster bus: {error}"));
                    self.close_broken(token, false);
                    return false;
                }
            }
        }
    }

    fn close_broken(&mut self, token: usize, over_limit: bool) {
        if let Some(link) = self.drop_link(token) {
            self.give(Input::LinkClosed { link: link.id, over_limit });
        }
    }
}

/// Whether the other system reports that no process listens there.
/// A timeout or a missing route says nothing about the process.
fn is_refusal(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ConnectionRefused
}

fn link_max_bytes(limit_bytes: u64) -> usize {
    let limit_bytes = usize::try_from(limit_bytes).unwrap_or(usize::MAX);
    if limit_bytes == 0 { OUTPUT_MAX_BYTES } else { limit_bytes }
}

fn log_level(level: shoal_cluster::interface::LogLevel) -> LogLevel {
    use shoal_cluster::interface::LogLevel as Level;
    match level {
        Level::Debug => LogLevel::Debug,
        Level::Verbose => LogLevel::Verbose,
        Level::Notice => LogLevel::Notice,
        Level::Warning => LogLevel::Warning,
    }
}
