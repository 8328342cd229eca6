//! The event loop of a node: its sockets, and what only a node needs from the system.

mod loading;
mod measurements;

pub use loading::LoadFailure;

use crate::aof::AofFiles;
use crate::background_free::BackgroundFree;
use crate::bus::BusHandle;
use crate::disk::SharedDisk;
use crate::host::{ShellHost, Tick};
use crate::overwritten_file::OverwrittenFile;
use crate::reading_threads::{ReadingThreads, ThreadMemory};
use crate::received_snapshot::ReceivedSnapshot;
use crate::snapshot::{Progress, SNAPSHOT, SnapshotWriter};
use crate::spool_thread::SpoolThread;
use crate::tier_disk::TierDisk;
use shoal_config::Reconfigure;
use shoal_event_loop::{
    Asker, Clock, CrashView, Describe, Listeners, Log, Questions, Resolver, ServerState, Signals, Sockets,
    Stopwatch, TakeSignals, questions,
};
use shoal_node::{Action, Host, Node, NodeLink};
use shoal_server_core::{ClientService, Committed, Io, Turn, run_turn};
use shoal_state_machine::Monotonic;
use shoal_store::mover::Heap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The buffer for the bytes of a snapshot.
const SNAPSHOT_BUFFER_BYTES: usize = 64 * 1024;

/// The parts from which a server is created.
pub struct ServerSettings {
    /// The node, without data.
    pub node: Node,
    /// The clock that the node was made with.
    pub clock: Clock,
    /// The listening sockets.
    pub listeners: Listeners,
    pub log: Arc<dyn Log>,
    pub disk: SharedDisk,
    /// Returns the number of allocated bytes. The call must be cheap.
    /// The result is 0 if the allocator does not count them.
    pub used_memory: fn() -> u64,
    pub thread_memory: ThreadMemory,
    /// The allocator, if it supports defragmentation.
    pub heap: Option<&'static dyn Heap>,
    /// A socket that becomes readable when a signal arrives, and the function that returns the requests.
    pub signals: Option<(std::os::unix::net::UnixStream, TakeSignals)>,
    /// Applies configuration changes in the binary.
    pub program: Box<dyn shoal_config::Reconfigure>,
    /// Called several times a second.
    pub tick: Tick,
    /// Called after SIGHUP.
    pub reload: Box<dyn FnMut()>,
    /// Called when a shutdown was cancelled.
    pub shutdown_aborted: Box<dyn FnMut()>,
    /// Called after a change of the role. The argument is true if the node is a replica now.
    pub role_changed: Box<dyn FnMut(bool)>,
    /// The settings of the cluster bus, for a cluster node.
    pub bus: Option<crate::bus::BusSettings>,
}

/// A server with its node, its sockets and its event loop.
pub struct Server {
    node: Node,
    io: NodeIo,
    role_changed: Box<dyn FnMut(bool)>,
    asker: Asker,
    was_replica: bool,
    has_waited_for_cluster: bool,
}

/// The outside world of the node.
struct NodeIo {
    sockets: Sockets<NodeLink>,
    host: ShellHost,
    signals: Option<Signals>,
    questions: Questions,
    reload: Box<dyn FnMut()>,
    shutdown_aborted: Box<dyn FnMut()>,
    snapshot_buffer: Vec<u8>,
    is_stopping: bool,
}

impl Server {
    /// Creates a server. It serves clients from [`Server::run`] on.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn new(settings: ServerSettings) -> io::Result<Self> {
        let ServerSettings { mut node, clock, log, disk, .. } = settings;
        crate::process_stats::return_large_c_blocks();
        node.set_start_decoder(crate::decoder_thread::start);
        let config = &node.core().config;
        let file_name = config.dbfilename.clone();
        let aof_directory = config.appenddirname.clone().into();
        let sockets = Sockets::new(clock, settings.listeners, config.unixsocket.clone())?;
        let registry = sockets.registry().try_clone()?;
        let waker = Arc::clone(sockets.waker());
        let signals =
            settings.signals.map(|(socket, take)| Signals::new(&registry, socket, take)).transpose()?;
        let (asker, questions) = questions(Arc::clone(&waker));
        let wake = Arc::clone(&waker);
        let start = |bus| BusHandle::start(bus, clock, Arc::clone(&log), Arc::clone(&waker));
        let bus = settings.bus.map(start).transpose()?;
        let tier_disk = TierDisk::new(Arc::clone(&waker), Arc::clone(&log));
        tier_disk.configure(config);
        node.set_tier_disk(Arc::new(tier_disk.clone()), settings.used_memory).map_err(io::Error::other)?;
        let mut host = ShellHost {
            tier_disk,
            bound: Default::default(),
            clock,
            stopwatch: Stopwatch::new(clock),
            log,
            disk: Arc::clone(&disk),
            used_memory: settings.used_memory,
            heap: settings.heap,
            recent_stats: Default::default(),
            freeing: BackgroundFree::start(),
            reading: ReadingThreads::new(Arc::clone(&waker), settings.thread_memory),
            received_snapshot: ReceivedSnapshot::new(Arc::clone(&disk), file_name.clone()),
            spool: SpoolThread::new(Arc::clone(&waker)),
            snapshots: SnapshotWriter::new(Arc::clone(&disk), file_name.clone(), waker),
            aof: AofFiles::new(disk, aof_directory, file_name),
            overwritten: OverwrittenFile::default(),
            exchanges: crate::exchange::Exchanges::new(Resolver::new(move || drop(wake.wake()))),
            bus,
            listeners: sockets.listeners().clone(),
            registry,
            program: settings.program,
            tick: settings.tick,
        };
        host.exchanges(&node.core().config).map_err(io::Error::other)?;
        let io = NodeIo {
            sockets,
            host,
            signals,
            questions,
            reload: settings.reload,
            shutdown_aborted: settings.shutdown_aborted,
            snapshot_buffer: vec![0; SNAPSHOT_BUFFER_BYTES],
            is_stopping: false,
        };
        let role_changed = settings.role_changed;
        Ok(Self { node, io, role_changed, asker, was_replica: false, has_waited_for_cluster: false })
    }

    /// For another thread that asks about the state of the server.
    pub fn asker(&self) -> Asker {
        self.asker.clone()
    }

    /// Whether the server must stop.
    pub fn is_stopping(&self) -> bool {
        self.io.is_stopping
    }

    /// Serves clients until the server must stop.
    ///
    /// # Errors
    /// Returns an error if waiting for events fails. The server cannot continue then.
    pub fn run(&mut self) -> io::Result<()> {
        self.wait_for_cluster();
        if !self.io.is_stopping {
            self.node.cluster_data_loaded(self.io.host.clock.now(), &mut self.io.host);
        }
        let _view = CrashView::open(self);
        let mut next = (Turn { wake_at: None, has_more: true }, Monotonic(0));
        while !self.io.is_stopping {
            self.io.sockets.wait(next.0, next.1)?;
            next = self.turn();
        }
        self.io.host.listeners.close();
        Ok(())
    }

    /// Closes all other resources and returns the connections. The caller drops them last, because clients
    /// take the end of their connection as the end of the server, and then use its files.
    ///
    /// Does not free the dataset. The process ends now, and the system takes the memory back immediately.
    /// Freeing a large keyspace key by key would take seconds.
    #[must_use]
    pub fn close(self) -> impl Sized {
        let Self { node, io: NodeIo { sockets, .. }, .. } = self;
        std::mem::forget(node);
        sockets
    }

    /// Waits for the first view of a cluster node. The node serves no clients before.
    fn wait_for_cluster(&mut self) {
        const FIRST_VIEW: Duration = Duration::from_secs(5);
        if std::mem::replace(&mut self.has_waited_for_cluster, true) {
            return;
        }
        let host = &mut self.io.host;
        if let Some(message) = host.bus.as_mut().and_then(|bus| bus.first_event(FIRST_VIEW)) {
            self.node.cluster_message(host.clock.now(), host, message);
        }
    }

    /// Runs one turn. Also returns the time of its end.
    /// The clocks are read rarely, because a reading costs as much as a small command.
    fn turn(&mut self) -> (Turn, Monotonic) {
        let began = self.io.host.clock.monotonic();
        let mut turn = run_turn(&mut self.node, &mut self.io);
        if self.node.is_replica() != self.was_replica {
            self.was_replica = !self.was_replica;
            (self.role_changed)(self.was_replica);
        }
        let ended = self.io.host.clock.monotonic();
        if self.io.host.snapshots.is_ending() {
            turn.wake_at = turn.wake_at.into_iter().chain([ended.plus_ms(1)]).min();
        }
        let stats = &mut self.node.core_mut().stats;
        stats.loop_cycles += 1;
        stats.loop_us += ended.0.saturating_sub(began.0);
        (turn, ended)
    }
}

impl Describe for Server {
    fn hides_user_data(&self) -> bool {
        self.node.core().config.hide_user_data_from_log
    }

    fn describe(&mut self, write: &mut dyn FnMut(&str)) {
        let now = self.io.host.clock.now();
        write("\n------ INFO OUTPUT ------\n");
        write(&self.node.describe(now, &mut self.io.host).replace('\r', ""));
        write("\n------ CLIENT LIST OUTPUT ------\n");
        self.node.describe_clients(now, write);
    }
}

impl Io<Node> for NodeIo {
    fn host(&mut self) -> &mut (dyn Host + 'static) {
        &mut self.host
    }

    fn receive(&mut self, node: &mut Node) {
        node.take_cluster_messages(&mut self.host);
        let tokens = self.sockets.receive(node, &mut self.host);
        if tokens.has_signal() {
            self.take_signals(node);
        }
        if tokens.contains(SNAPSHOT) {
            self.host.snapshots.mark_readable();
        }
        if self.host.exchanges.poll_lookups(|| self.host.clock.monotonic()) {
            node.lookup_ended();
        }
        self.questions.answer(|| ServerState {
            info: node.measurements(self.host.clock.now(), &mut self.host)
                + &measurements::beyond_info(node.core()),
            is_protected: node.core().is_protected(),
        });
    }

    fn perform(&mut self, node: &mut Node, action: Action) {
        let mut connect = |sockets: &mut Sockets<NodeLink>, link, name: &str, port| {
            sockets.open::<Node>(node, &mut self.host, link, name, port);
        };
        let is_to_primary = |link| matches!(link, NodeLink::Primary(_) | NodeLink::SnapshotChannel(_));
        match action {
            Action::Resume(handle) => self.sockets.queue(handle),
            Action::ConnectPrimary { ticket, host, port } => {
                self.sockets.drop_links(is_to_primary);
                connect(&mut self.sockets, NodeLink::Primary(ticket), &host, port);
            }
            Action::ConnectSnapshotChannel { ticket, host, port } => {
                connect(&mut self.sockets, NodeLink::SnapshotChannel(ticket), &host, port);
            }
            Action::ConnectMember { ticket, host, port } => {
                self.sockets.drop_opening(|link| matches!(link, NodeLink::Member(_)));
                connect(&mut self.sockets, NodeLink::Member(ticket), &host, port);
            }
            Action::ConnectTarget { ticket, host, port } => {
                connect(&mut self.sockets, NodeLink::Target(ticket), &host, port);
            }
            Action::ConnectPeer { link, host, port } => {
                connect(&mut self.sockets, NodeLink::Peer(link), &host, port);
            }
            Action::DisconnectPeer(link) => self.sockets.drop_links(|other| other == NodeLink::Peer(link)),
            Action::ConnectSpan { ticket, host, port } => {
                connect(&mut self.sockets, NodeLink::Span(ticket), &host, port);
            }
            Action::DisconnectSpan(ticket) => {
                self.sockets.drop_links(|other| other == NodeLink::Span(ticket));
            }
            Action::DelaySmallPackets(handle) => self.sockets.delay_small_packets(handle),
            Action::DisconnectPrimary => self.sockets.drop_links(is_to_primary),
            Action::ShutdownAborted => (self.shutdown_aborted)(),
            Action::Shutdown(_) => {
                // The listeners close before the connection that sent SHUTDOWN.
                // So a client that notices the end cannot connect again.
                self.host.listeners.close();
                self.is_stopping = true;
            }
            Action::SendSnapshotFile(handle) => self.host.snapshots.send_file(handle),
        }
    }

    fn transfer(&mut self, node: &mut Node) {
        self.send_files(node);
        if self.host.snapshots.is_writing() {
            self.read_snapshot(node);
        }
    }

    fn send(&mut self, node: &mut Node, committed: &Committed) {
        self.sockets.send(node, &mut self.host, committed);
    }

    fn has_more(&self, node: &Node) -> bool {
        self.sockets.has_more() || self.host.snapshots.can_go_on(node)
    }
}

impl NodeIo {
    fn take_signals(&mut self, node: &mut Node) {
        let Some(signals) = &mut self.signals else { return };
        let requests = signals.take();
        if requests.reload {
            (self.reload)();
        }
        if let Some(request) = requests.stop {
            node.begin_shutdown(request);
        }
    }

    /// Sends more of the snapshot file to the replicas that wait for it.
    fn send_files(&mut self, node: &mut Node) {
        if !self.host.snapshots.is_sending() {
            return;
        }
        let mut ended = Vec::new();
        self.host.snapshots.poll_file_sends(node, &mut ended);
        let now = self.host.clock.now();
        for (handle, result) in ended {
            node.file_sent(now, &mut self.host, handle, result);
        }
    }

    /// Reads the output of the snapshot child while replicas can take it, and notices the end of the child.
    fn read_snapshot(&mut self, node: &mut Node) {
        loop {
            let wants_bytes = node.wants_snapshot_bytes();
            let now = self.host.clock.now();
            match self.host.snapshots.read(wants_bytes, &mut self.snapshot_buffer) {
                Progress::Nothing => return,
                Progress::Bytes(count) => {
                    node.snapshot_chunk(now, &mut self.host, &self.snapshot_buffer[..count]);
                }
                Progress::Ended(result) => {
                    node.snapshot_ended(now, &mut self.host, result);
                    return;
                }
            }
        }
    }
}
