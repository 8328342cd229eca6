//! The states of the link to the primary.

use super::*;
use shoal_server_core::{ClientKind, ReplyMode};

/// The state of the link to the primary.
#[derive(Debug)]
pub(super) enum Link {
    /// The link is not connected. The next attempt starts soon.
    Waiting,
    /// The shell is opening the connection.
    Connecting { ticket: u64 },
    /// The handshake is in progress. It consists of greeting, authentication and PSYNC.
    Handshake { handle: Handle, machine: Box<Handshake> },
    /// A snapshot is arriving.
    Transfer(Box<Single>),
    /// A snapshot is arriving on a separate connection.
    Dual(Box<DualChannel>),
    /// The connection has ended while a complete snapshot is loaded from its file. The old dataset is deleted already.
    Loading(Box<SnapshotReceiver>),
    /// The stream is arriving.
    Up(Box<Incoming>),
}

/// A snapshot that is arriving on the same connection as the stream.
#[derive(Debug)]
pub(super) struct Single {
    pub handle: Handle,
    pub receiver: SnapshotReceiver,
    /// The beginning of the stream, if it arrived together with the end of the snapshot. The connection is not read again until
    /// the snapshot is loaded.
    pub early: Vec<u8>,
}

impl super::ReplicaLink {
    /// The bytes of the stream that have arrived, but are not applied yet.
    pub fn unapplied_bytes(&self) -> u64 {
        if let Link::Up(incoming) = &self.link { incoming.unapplied_bytes() } else { self.kept_bytes() }
    }

    pub(in crate::replication) fn standing(&self) -> Standing {
        match self.down_since {
            _ if self.is_up() => Standing::Up,
            Some(_) => Standing::Down,
            None => Standing::NeverUp,
        }
    }

    /// The state of the link for the cluster. `None` if it was never up.
    pub(in crate::replication) fn link_status(&self, now: Monotonic) -> Option<PrimaryLink> {
        let up = self.is_up().then(|| PrimaryLink::Up { last_interaction_ms: now.ms_since(self.last_io) });
        up.or(self.down_since.map(|since| PrimaryLink::Down { since_ms: now.ms_since(since) }))
    }

    /// Whether the link is read, and nothing has arrived for this time.
    pub(in crate::replication) fn is_silent_for(&self, now: Monotonic, time_ms: u64) -> bool {
        self.held_input.is_none() && !self.is_delayed() && now.ms_since(self.last_io) >= time_ms
    }

    #[inline]
    pub(in crate::replication) fn holds(&self, handle: Handle) -> bool {
        self.held_input == Some(handle)
    }

    pub(in crate::replication) fn load_kind(&self) -> LoadKind {
        self.link.snapshot_receiver().map_or(LoadKind::Hidden, SnapshotReceiver::kind)
    }

    /// Whether a pause has delayed the stream.
    pub fn is_delayed(&self) -> bool {
        matches!(&self.link, Link::Up(incoming) if incoming.is_held())
    }

    /// The bytes of the stream that wait for the end of a snapshot on another connection.
    pub fn kept_bytes(&self) -> u64 {
        if let Link::Dual(dual) = &self.link { dual.kept_bytes() } else { 0 }
    }

    /// Ends the attempt with this ticket. Returns false if the node does not wait for it any more.
    pub(in crate::replication) fn give_up(&mut self, ticket: u64) -> bool {
        let is_awaited = matches!(self.link, Link::Connecting { ticket: awaited } if awaited == ticket);
        if is_awaited {
            self.link = Link::Waiting;
        }
        is_awaited
    }

    /// Lends the reader of the stream, if it has commands that can run. The caller runs them for this handle, reports them to
    /// [`ReplicaLink::applied`], and ends with [`ReplicaLink::return_reader`].
    pub fn lend_reader(&mut self, below: &mut Below<'_>, aof: &Aof) -> Option<(Handle, RequestReader)> {
        let Link::Up(incoming) = &mut self.link else { return None };
        let lent = (incoming.handle(), incoming.lend_reader(below.pauses.kind().is_some())?);
        if is_stopped_by_disk(below, aof) {
            below.warn(
                "This replica cannot write to its append-only file, so it has closed the link to its primary. It \
                 continues when it can write again, or with 'replica-ignore-disk-write-errors yes'.",
            );
            self.drop_link(below);
            return None;
        }
        Some(lent)
    }

    /// Records that the stream of this connection is applied, except for its last `incomplete` bytes.
    pub fn applied(&mut self, base: &mut Base, handle: Handle, incomplete: usize) {
        if let Some(incoming) = self.link.incoming(handle) {
            incoming.pass_on(base, incomplete);
        }
    }

    pub fn send_ack(&self, base: &mut Base, aof: &Aof) {
        if let Link::Up(incoming) = &self.link {
            incoming.send_ack(base, aof);
        }
    }

    /// Closes the connections to the primary, if this node decides to do so.
    pub(in crate::replication) fn drop_link(&mut self, below: &mut Below<'_>) {
        let handle = self.link.handle();
        self.held_input = None;
        match std::mem::replace(&mut self.link, Link::Waiting) {
            Link::Waiting | Link::Loading(_) => return,
            Link::Connecting { .. } | Link::Handshake { .. } => {}
            Link::Transfer(single) => single.receiver.discard(below.host),
            Link::Dual(mut dual) => {
                dual.forget_channel(below).into_iter().for_each(|receiver| receiver.discard(below.host));
            }
            Link::Up(incoming) => {
                let killed_at =
                    below.core.clients.session(incoming.handle()).and_then(|session| session.killed_at);
                self.record_lost_link(below, killed_at);
            }
        }
        handle.and_then(|handle| below.core.clients.remove(handle));
        below.ask(Action::DisconnectPrimary);
    }

    /// Handles the end of a connection that this node did not close. Returns true if it was a connection to the primary.
    pub(in crate::replication) fn disconnected(
        &mut self,
        below: &mut Below<'_>,
        handle: Handle,
        session: &Session,
    ) -> bool {
        if let Link::Dual(dual) = &mut self.link
            && dual.has_connection(handle)
        {
            // The primary may close the snapshot connection when the snapshot is complete.
            if handle == dual.main() || dual.awaits_snapshot() {
                let which = if handle == dual.main() { "main" } else { "snapshot's" };
                let has_arrived = dual.snapshot_receiver().is_some_and(SnapshotReceiver::has_arrived);
                let loading = if has_arrived { dual.forget_channel(below) } else { None };
                self.fail(
                    below,
                    Fault::Link(format!("Dual channel sync failed: the {which} connection is lost")),
                );
                self.link = loading.map_or(Link::Waiting, Link::Loading);
            }
            return true;
        }
        if self.link.handle() != Some(handle) {
            return false;
        }
        self.held_input = None;
        match std::mem::replace(&mut self.link, Link::Waiting) {
            Link::Up(_) => {
                // After CLIENT KILL, the data is old from that time on, even if the command took long.
                self.record_lost_link(below, session.killed_at);
                self.reconnect(below);
            }
            Link::Transfer(single) if single.receiver.has_arrived() => {
                self.link = Link::Loading(Box::new(single.receiver));
            }
            Link::Transfer(single) => {
                single.receiver.discard(below.host);
                below.warn("I/O error trying to sync with MASTER: connection lost");
            }
            _ => {
                below.warn("Failed to read response from the server: connection lost");
                below.warn("Master did not respond to command during SYNC handshake");
            }
        }
        true
    }

    /// Takes the bytes that belong to the current state of the link. Returns their number, and the progress of the snapshot.
    pub(super) fn consume(
        &mut self,
        below: &mut Below<'_>,
        guard: &mut Guard,
        handle: Handle,
        bytes: &[u8],
        answer: &mut Option<Answer>,
    ) -> Result<(usize, Arrival), Fault> {
        let is_main = self.link.handle() == Some(handle);
        if is_main {
            self.last_io = below.now.monotonic;
        }
        match &mut self.link {
            Link::Dual(dual) => {
                let progress = dual.input(below, handle, bytes, &mut self.last_io)?;
                if is_main && dual.is_full(below) {
                    below.notice("Replication buffer limit reached, stopping buffering.");
                    self.hold(below, handle, true);
                }
                return Ok(progress);
            }
            _ if !is_main => {}
            Link::Waiting | Link::Connecting { .. } | Link::Loading(_) => {}
            Link::Handshake { machine, .. } => {
                let mut outputs = Vec::new();
                let consumed = machine.receive(bytes, &mut outputs);
                let mut arrival = Arrival::Incomplete;
                for output in converse(below, handle, outputs) {
                    arrival = self.carry_out(below, guard, handle, output, answer)?;
                }
                return Ok((consumed, arrival));
            }
            Link::Transfer(single) if single.receiver.has_arrived() => single.early.extend_from_slice(bytes),
            Link::Transfer(single) => {
                let (received, arrival) =
                    single.receiver.receive(below.host, bytes).map_err(Fault::Snapshot)?;
                return Ok((received.consumed, arrival));
            }
            Link::Up(incoming) => incoming.feed(bytes),
        }
        Ok((bytes.len(), Arrival::Incomplete))
    }

    /// Starts the next step when a snapshot has arrived completely, is loaded, or has failed.
    pub(super) fn advance(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        guard: &mut Guard,
        arrival: Result<Arrival, Fault>,
    ) {
        let outcome = arrival.and_then(|arrival| match (arrival, &mut self.link) {
            (Arrival::Incomplete, _) => Ok(()),
            (Arrival::InFile, _) => self.begin_file_load(below, persistence, guard).map_err(Fault::Snapshot),
            (Arrival::Loaded, Link::Dual(dual)) => dual.finish_channel(below),
            (Arrival::Loaded, _) => self.finish_transfer(below, persistence, guard),
        });
        if let Err(fault) = outcome {
            self.fail(below, fault);
        } else if let Link::Dual(dual) = &mut self.link
            && let Some(Joined { mut loaded, kind, end, kept }) = dual.join()
        {
            let (main, has_kept) = (dual.main(), !kept.is_empty());
            loaded.stream_database =
                usize::try_from(end.database).unwrap_or(0).min(loaded.keyspace.database_count() - 1);
            if let Err(reason) = keep_old_dataset(below, persistence, guard, loaded.keyspace.len() as u64) {
                return self.fail(below, Fault::Snapshot(reason));
            }
            install_dataset(below, loaded, Some((end.id, end.offset)), kind == LoadKind::Hidden);
            self.finish_synchronisation(below, &mut persistence.aof, guard, Incoming::new(main, false, kept));
            self.hold(below, main, has_kept);
            self.send_ack(below, &persistence.aof);
        }
    }

    /// Drops the old dataset, and begins to load the snapshot from its file.
    pub(super) fn begin_file_load(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        guard: &Guard,
    ) -> Result<(), String> {
        cancel_snapshot_for_load(below);
        let Some(receiver) = self.link.snapshot_receiver_mut() else { return Ok(()) };
        keep_old_dataset(below, persistence, guard, receiver.check_file()?)?;
        receiver.begin_file(below)?;
        below.notice("MASTER <-> REPLICA sync: Flushing old data");
        let empty = below.dataset.keys().empty_like();
        replace_keyspace(below, empty);
        below.notice("MASTER <-> REPLICA sync: Loading DB in memory");
        if let Link::Transfer(single) = &self.link {
            self.held_input = Some(single.handle);
        }
        Ok(())
    }

    /// Replaces the old dataset with the loaded snapshot.
    pub(super) fn finish_transfer(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        guard: &mut Guard,
    ) -> Result<(), Fault> {
        let mut finish = |below: &mut Below<'_>, receiver: SnapshotReceiver| {
            let loaded = receiver.finish()?;
            keep_old_dataset(below, persistence, guard, loaded.keyspace.len() as u64).map(|()| loaded)
        };
        match std::mem::replace(&mut self.link, Link::Waiting) {
            // The connection has ended. The next one can continue the stream behind the snapshot.
            Link::Loading(receiver) => {
                let (origin, began) = (receiver.origin, receiver.began.monotonic);
                let loaded = finish(below, *receiver).map_err(Fault::Snapshot)?;
                install_dataset(below, loaded, origin, false);
                self.record_lost_link(below, Some(began));
                persistence.aof.restart(below);
            }
            Link::Transfer(single) => {
                let Single { handle, receiver, early } = *single;
                let (origin, is_marked, kind) = (receiver.origin, receiver.is_marked(), receiver.kind());
                let loaded = finish(below, receiver).map_err(|reason| {
                    below.core.clients.remove(handle);
                    below.ask(Action::DisconnectPrimary);
                    Fault::Link(reason)
                })?;
                install_dataset(below, loaded, origin, kind == LoadKind::Hidden);
                let mut incoming = Incoming::new(handle, origin.is_none(), VecDeque::new());
                if !early.is_empty() {
                    incoming.feed(&early);
                }
                self.finish_synchronisation(below, &mut persistence.aof, guard, incoming);
                // After a streamed snapshot, the primary sends nothing until the replica has acknowledged it.
                if is_marked {
                    self.send_ack(below, &persistence.aof);
                }
                self.hold(below, handle, false);
            }
            link => self.link = link,
        }
        Ok(())
    }

    pub(super) fn finish_synchronisation(
        &mut self,
        below: &mut Below<'_>,
        aof: &mut Aof,
        guard: &mut Guard,
        incoming: Incoming,
    ) {
        self.link_is_up(below, guard, incoming);
        below.notice("MASTER <-> REPLICA sync: Finished with success");
        aof.restart(below);
    }

    pub(super) fn link_is_up(&mut self, base: &mut Base, guard: &mut Guard, incoming: Incoming) {
        if let Some(session) = base.core.clients.session_mut(incoming.handle()) {
            session.database = base.changes.stream.database();
        }
        guard.record_link_up();
        (self.link, self.has_rejected_snapshot) = (Link::Up(Box::new(incoming)), false);
    }

    /// Stops reading a connection to the primary, or reads it again.
    pub(super) fn hold(&mut self, base: &mut Base, handle: Handle, is_held: bool) {
        if std::mem::replace(&mut self.held_input, is_held.then_some(handle)) == Some(handle) && !is_held {
            base.ask(Action::Resume(handle));
        }
    }

    /// Records the end of a link that was up, now or at an earlier time.
    pub(super) fn record_lost_link(&mut self, below: &mut Below<'_>, since: Option<Monotonic>) {
        below.warn("Connection with master lost.");
        if below.changes.stream.resume().is_some() {
            below.notice("Caching the disconnected master state.");
        }
        self.down_since = since.or(Some(below.now.monotonic));
    }
}

impl Link {
    /// The main connection, if there is one. The separate snapshot connection does not count.
    pub fn handle(&self) -> Option<Handle> {
        match self {
            Self::Waiting | Self::Connecting { .. } | Self::Loading(_) => None,
            Self::Handshake { handle, .. } => Some(*handle),
            Self::Transfer(single) => Some(single.handle),
            Self::Dual(dual) => Some(dual.main()),
            Self::Up(up) => Some(up.handle()),
        }
    }

    pub fn snapshot_receiver(&self) -> Option<&SnapshotReceiver> {
        match self {
            Self::Transfer(single) => Some(&single.receiver),
            Self::Dual(dual) => dual.snapshot_receiver(),
            Self::Loading(receiver) => Some(receiver),
            _ => None,
        }
    }

    pub fn snapshot_receiver_mut(&mut self) -> Option<&mut SnapshotReceiver> {
        match self {
            Self::Transfer(single) => Some(&mut single.receiver),
            Self::Dual(dual) => dual.snapshot_receiver_mut(),
            Self::Loading(receiver) => Some(receiver),
            _ => None,
        }
    }

    pub fn is_accepted(&self) -> bool {
        match self {
            Self::Handshake { machine, .. } => machine.awaits_data(),
            Self::Waiting | Self::Connecting { .. } => false,
            _ => true,
        }
    }

    pub fn load_progress(&self) -> Option<LoadProgress> {
        self.snapshot_receiver().filter(|receiver| receiver.kind() != LoadKind::Hidden).map(|receiver| {
            LoadProgress {
                began_unix_s: receiver.began.unix_s(),
                total_bytes: receiver.total_bytes.unwrap_or(0),
                loaded_bytes: receiver.loaded_bytes(),
                saved_memory_bytes: 0,
            }
        })
    }

    pub fn has_piece_to_load(&self) -> bool {
        match self {
            Self::Up(incoming) => incoming.has_kept(),
            _ => self.snapshot_receiver().is_some_and(SnapshotReceiver::has_arrived),
        }
    }

    pub fn incoming(&mut self, handle: Handle) -> Option<&mut Incoming> {
        let Self::Up(incoming) = self else { return None };
        (incoming.handle() == handle).then_some(incoming)
    }

    /// Returns a text for the log if the link has been silent for too long.
    pub fn timeout(&self, below: &Below<'_>, last_io: Option<Monotonic>) -> Option<&'static str> {
        let (now, timeout_ms) =
            (below.now.monotonic, u64::from(below.core.config.repl_timeout_seconds) * 1000);
        let is_silent = match self {
            Self::Dual(dual) => dual.is_silent(last_io, now, timeout_ms),
            _ => last_io.is_some_and(|at| now.ms_since(at) > timeout_ms),
        };
        match self {
            Self::Waiting | Self::Loading(_) => None,
            _ if !is_silent => None,
            Self::Connecting { .. } | Self::Handshake { .. } => Some("Timeout connecting to the MASTER..."),
            Self::Transfer(_) | Self::Dual(_) => Some(
                "Timeout receiving bulk data from MASTER... If the problem persists try to set the 'repl-timeout' \
                 parameter in redis.conf to a larger value.",
            ),
            Self::Up(_) => Some("MASTER timeout: no data nor PING received..."),
        }
    }

    /// The state, as ROLE shows it.
    pub fn name(&self) -> &'static [u8] {
        match self {
            Self::Waiting => b"connect",
            Self::Connecting { .. } => b"connecting",
            Self::Handshake { .. } => b"handshake",
            Self::Transfer(_) | Self::Dual(_) | Self::Loading(_) => b"sync",
            Self::Up(_) => b"connected",
        }
    }
}

/// What this node tells the primary in the handshake.
pub(super) fn settings(base: &Base, may_use_dual_channel: bool) -> HandshakeSettings {
    let config = &base.core.config;
    HandshakeSettings {
        user: config.primary_user.clone(),
        password: config.primary_auth.clone(),
        listening_port: match config.replica_announce_port {
            0 => config.link_port(),
            port => port,
        },
        announced_address: config.replica_announce_ip.clone(),
        resume: base.changes.stream.resume(),
        is_failover: false,
        has_dual_channel: config.dual_channel_replication_enabled && may_use_dual_channel,
        expectation: None,
    }
}

/// Creates the session for a connection to the primary.
pub(super) fn insert_primary(below: &mut Below<'_>, identity: Identity) -> Handle {
    let mut session = below.base.core.new_session(below.now, identity);
    session.kind = ClientKind::Primary;
    session.is_authenticated = true;
    session.reply_mode = ReplyMode::Off;
    below.core.clients.insert(session)
}
