//! The replica side of replication. It manages the link to the primary.
//!
//! ```text
//! Waiting ─▶ Connecting ─▶ Handshake ─┬─ +CONTINUE ───────────────▶ Up
//!    ▲                                ├─ +FULLRESYNC ─▶ Transfer ─▶ Up
//!    │                                └─ +DUALCHANNELSYNC ─▶ Dual ─▶ Up
//!    └────────────── broken, timed out, refused ◀──────────┴───────┘
//! ```
//!
//! If a link that was up breaks, the node reconnects immediately. After other failures, the periodic tasks reconnect within
//! a second. `snapshot_receive.rs` describes the old dataset during a transfer. `dual_channel.rs` describes the separate
//! snapshot connection.
//!
//! Each attempt to connect has a ticket, because the node can give up an attempt and start another one before the shell reports
//! the result.

mod connection;
mod discarded;
mod dual_channel;
mod guard;
mod install;
mod retries;
mod snapshot_check;
mod snapshot_receive;
mod stream;

pub(crate) use guard::{Guard, Permit, Standing};
pub(crate) use snapshot_receive::LoadKind;
pub(crate) use stream::Stop;

use crate::base::{Base, Below, Event};
use crate::host::{Action, cluster_config};
use crate::persistence::{Aof, LoadProgress, Persistence};
use connection::{Link, Single, insert_primary};
use dual_channel::{DualChannel, Fault, Joined, converse};
use install::{cancel_snapshot_for_load, install_dataset, keep_old_dataset, replace_keyspace};
use retries::Pause;
use shoal_cluster::PrimaryLink;
use shoal_config::Durability;
use shoal_protocol::Reply;
use shoal_protocol::request::RequestReader;
use shoal_replication::{Failure, Framing, Handshake, HandshakeSettings, Objection, Output};
use shoal_server_core::{Handle, Identity, Session};
use shoal_state_machine::Monotonic;
use snapshot_receive::{Arrival, SnapshotReceiver};
use std::collections::VecDeque;
use std::fmt::Write as _;
use stream::Incoming;

/// The primary that this node follows.
#[derive(Debug)]
pub(crate) struct ReplicaLink {
    /// The address of the primary.
    host: String,
    port: u16,
    /// The state of the connection.
    link: Link,
    /// The time of the last input, or the start of the current attempt.
    last_io: Monotonic,
    /// The time at which the link went down. `None` if it was never up.
    down_since: Option<Monotonic>,
    /// The primary offered a separate snapshot connection, but then refused it. Later attempts use one connection.
    refuses_dual_channel: bool,
    /// The last snapshot could not be stored or loaded.
    has_rejected_snapshot: bool,
    pause: Pause,
    /// A connection that the shell must not read for now.
    held_input: Option<Handle>,
    permit: Permit,
}

/// The end of a handshake.
#[derive(Clone, Copy, Debug)]
pub(super) enum Answer {
    Accepted,
    Refused,
    /// The other server is not the one to follow.
    Objected,
}

impl ReplicaLink {
    /// Creates the state for a primary without a connection.
    pub(super) fn new(host: &str, port: u16, now: Monotonic, permit: Permit) -> Self {
        Self {
            host: host.to_owned(),
            port,
            link: Link::Waiting,
            last_io: now,
            down_since: None,
            refuses_dual_channel: false,
            has_rejected_snapshot: false,
            pause: Pause::default(),
            held_input: None,
            permit,
        }
    }

    pub fn is_up(&self) -> bool {
        matches!(self.link, Link::Up(_))
    }

    pub(super) fn address(&self) -> (&str, u16) {
        (&self.host, self.port)
    }

    /// Sets the server that the next connection may reach. A new permit begins a connection at once.
    pub(super) fn set_permit(&mut self, below: &mut Below<'_>, aof: &Aof, permit: Permit) {
        let is_new = std::mem::replace(&mut self.permit, permit) != permit && permit != Permit::Nothing;
        if is_new && !self.is_up() && !self.is_synchronising() && !self.is_paused(below, aof) {
            self.reconnect(below);
        }
    }

    pub(super) fn is_at(&self, host: &str, port: u16) -> bool {
        self.host.eq_ignore_ascii_case(host) && self.port == port
    }

    /// Whether a full synchronisation is in progress.
    pub fn is_synchronising(&self) -> bool {
        matches!(self.link, Link::Transfer(_) | Link::Dual(_) | Link::Loading(_))
    }

    /// Whether the primary sends data, or has accepted the login and prepares them.
    pub fn is_accepted(&self) -> bool {
        self.link.is_accepted()
    }

    /// The progress of loading a snapshot, if it affects clients.
    pub fn load_progress(&self) -> Option<LoadProgress> {
        self.link.load_progress()
    }

    /// Whether a snapshot file or a buffered part of the stream waits to be loaded.
    pub fn has_piece_to_load(&self) -> bool {
        self.link.has_piece_to_load()
    }

    /// Asks the shell to connect to the primary. The log line begins with `verb`.
    pub(super) fn connect(&mut self, below: &mut Below<'_>, verb: &str) {
        if self.permit == Permit::Nothing || self.host.is_empty() {
            return;
        }
        below.notice(&format!("{verb} to MASTER {}:{}", self.host, self.port));
        let ticket = below.new_ticket();
        (self.link, self.last_io) = (Link::Connecting { ticket }, below.now.monotonic);
        below.ask(Action::ConnectPrimary { ticket, host: self.host.clone(), port: self.port });
        below.notice("MASTER <-> REPLICA sync started");
    }

    /// Connects to the same primary at its new address. The data of this replica are as recent as before.
    pub(super) fn move_to(&mut self, below: &mut Below<'_>, host: &str, port: u16, permit: Permit) {
        (self.host, self.port, self.permit) = (host.to_owned(), port, permit);
        self.reconnect(below);
    }

    /// Handles REPLICAOF with this primary. Returns whether this ends a refusal or a pause.
    pub(super) fn confirm(&mut self, below: &mut Below<'_>, guard: &mut Guard) -> bool {
        let was_paused = self.pause.end(below.now.monotonic);
        let is_retried = was_paused || guard.objection().is_some();
        if is_retried {
            guard.consent(false);
            self.reconnect(below);
        }
        is_retried
    }

    /// Begins the handshake. With `is_failover`, it asks the other server to become the primary.
    pub(super) fn connected(
        &mut self,
        below: &mut Below<'_>,
        guard: &mut Guard,
        ticket: u64,
        identity: Identity,
        is_failover: bool,
    ) -> Option<Handle> {
        let handle = self.give_up(ticket).then(|| insert_primary(below, identity))?;
        let (now, core) = (below.now.monotonic, &below.core);
        core.clients.iter().for_each(|(_, session)| guard.record_client(now, session));
        let own = guard.introduction(below, Some(self.standing()));
        let mut expectation =
            guard.expectation(own, core.config.replica_protect_data, core.started_at.monotonic, now);
        // A cluster node that never takes over would keep its keys for nothing.
        expectation.protects_keys &= !below.is_cluster() || cluster_config(&core.config).stands_by_itself();
        self.permit.limit(&mut expectation);
        let settings = HandshakeSettings {
            expectation: Some(expectation),
            is_failover,
            ..connection::settings(below, !self.refuses_dual_channel)
        };
        let mut outputs = Vec::new();
        (self.link, self.last_io) =
            (Link::Handshake { handle, machine: Box::new(Handshake::new(settings, &mut outputs)) }, now);
        below.notice("Non blocking connect for SYNC fired the event.");
        converse(below, handle, outputs);
        Some(handle)
    }

    /// Accepts the connection that [`Action::ConnectSnapshotChannel`] asked for. Returns `None` for an abandoned attempt.
    pub fn channel_connected(
        &mut self,
        below: &mut Below<'_>,
        ticket: u64,
        identity: Identity,
    ) -> Option<Handle> {
        let settings = connection::settings(below, !self.refuses_dual_channel);
        let Link::Dual(dual) = &mut self.link else { return None };
        let handle = dual.is_connecting(ticket).then(|| insert_primary(below, identity))?;
        dual.connected(below, handle, &settings);
        Some(handle)
    }

    /// Handles a failed connection that [`Action::ConnectSnapshotChannel`] asked for. `reason` is the error text of the system.
    pub fn channel_unreachable(&mut self, below: &mut Below<'_>, ticket: u64, reason: &str) {
        if matches!(&self.link, Link::Dual(dual) if dual.is_connecting(ticket)) {
            self.fail(
                below,
                Fault::Link(format!("Error condition on socket for dual channel replication: {reason}")),
            );
        }
    }

    /// Handles bytes of the handshake, the snapshot or the stream. Returns the end of the handshake, if they contain it.
    pub(super) fn input(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        guard: &mut Guard,
        handle: Handle,
        mut bytes: &[u8],
    ) -> Option<Answer> {
        let mut answer = None;
        while !bytes.is_empty() {
            let progress = self.consume(below, guard, handle, bytes, &mut answer);
            let consumed = progress.as_ref().map_or(bytes.len(), |(consumed, _)| *consumed);
            self.advance(below, persistence, guard, progress.map(|(_, arrival)| arrival));
            bytes = bytes.get(consumed..).unwrap_or_default();
        }
        answer
    }

    pub(super) fn load_piece(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        guard: &mut Guard,
    ) {
        if let Link::Up(incoming) = &mut self.link {
            incoming.feed_kept();
        } else if let Some(receiver) = self.link.snapshot_receiver_mut() {
            let arrival = receiver.load_piece(below.host).map_err(Fault::Snapshot);
            self.advance(below, persistence, guard, arrival);
        }
    }

    /// Takes the reader back. `outcome` says whether a pause has delayed its next command, or why the link must end. Then the next
    /// synchronisation is a full one.
    pub fn return_reader(
        &mut self,
        below: &mut Below<'_>,
        aof: &Aof,
        (handle, reader): (Handle, RequestReader),
        outcome: Result<bool, Stop>,
    ) {
        let text = match outcome {
            Ok(is_held) => {
                if self.link.incoming(handle).is_some_and(|incoming| incoming.return_reader(reader, is_held))
                {
                    self.hold(below, handle, false);
                    self.send_ack(below, aof);
                }
                return;
            }
            Err(Stop::Malformed(error)) => format!("Protocol error from master: {error}"),
            Err(Stop::Failed(failure)) => format!(
                "{failure} from the primary. The data would differ from now on, so the link is closed. A full \
                 synchronisation follows in {} seconds.",
                self.pause.begin(below.now.monotonic)
            ),
        };
        below.changes.stream.lose_offset();
        self.fail(below, Fault::Link(text));
    }

    pub(super) fn each_second(&mut self, below: &mut Below<'_>, aof: &Aof) {
        if let Some(Err(text)) = self.link.snapshot_receiver_mut().map(SnapshotReceiver::load_queued) {
            return self.fail(below, Fault::Snapshot(text));
        }
        // The silence of a connection that the node does not read is not a timeout.
        let last_io = self.held_input.is_none().then_some(self.last_io);
        if let Some(text) = self.link.timeout(below, last_io) {
            below.warn(text);
            self.reconnect(below);
        }
        match &self.link {
            Link::Waiting if !self.is_paused(below, aof) => self.connect(below, "Connecting"),
            // An empty line prevents a timeout at the primary while a snapshot is loaded.
            Link::Transfer(single) if single.receiver.has_arrived() => {
                below.write_to(single.handle, &mut None, b"\n");
            }
            Link::Dual(dual) if dual.is_keeping() => below.write_to(dual.main(), &mut None, b"\n"),
            _ => self.send_ack(below, aof),
        }
    }

    pub fn info(&self, below: &Below<'_>, guard: &Guard, text: &mut String) {
        let seconds_since = |point| below.now.monotonic.ms_since(point) / 1000;
        let is_up = self.is_up();
        let last_io = if is_up { seconds_since(self.last_io).cast_signed() } else { -1 };
        let has_offset = is_up || below.changes.stream.resume().is_some();
        let applied = if has_offset { below.changes.stream.offset() } else { 1 };
        let waiting = if let Link::Up(up) = &self.link { up.unapplied_bytes() } else { 0 };
        let _ = write!(
            text,
            "master_host:{}\r\nmaster_port:{}\r\nmaster_link_status:{}\r\nmaster_last_io_seconds_ago:{last_io}\r\n\
             master_sync_in_progress:{}\r\nslave_read_repl_offset:{}\r\nslave_repl_offset:{applied}\r\n",
            self.host,
            self.port,
            if is_up { "up" } else { "down" },
            i32::from(self.is_synchronising()),
            applied + waiting,
        );
        if let Some(receiver) = self.link.snapshot_receiver() {
            receiver.info(seconds_since(self.last_io), text);
        }
        if let Link::Dual(dual) = &self.link {
            // Valkey uses the same field name.
            let _ = write!(text, "replicas_repl_buffer_size:{}\r\n", dual.kept_bytes());
        }
        if !is_up {
            let since = self.down_since.map_or(-1, |point| seconds_since(point).cast_signed());
            let _ = write!(text, "master_link_down_since_seconds:{since}\r\n");
        }
        if let Some(objection) = guard.objection() {
            let _ = write!(text, "master_sync_refused:{}\r\n", objection.name());
        }
        let config = &below.core.config;
        let _ = write!(
            text,
            "slave_priority:{}\r\nslave_read_only:{}\r\nreplica_announced:{}\r\n",
            config.replica_priority,
            i32::from(config.replica_read_only),
            i32::from(config.replica_announced),
        );
    }

    pub(super) fn reply_role(&self, base: &Base, reply: &mut Reply<'_>) {
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(self.host.as_bytes());
        reply.integer(i64::from(self.port));
        reply.bulk(self.link.name());
        reply.integer(if self.is_up() { base.changes.stream.offset().cast_signed() } else { -1 });
    }

    /// Connects again immediately, while the primary still has the missing part of the stream in its backlog.
    pub(super) fn reconnect(&mut self, below: &mut Below<'_>) {
        self.drop_link(below);
        self.connect(below, "Reconnecting");
    }

    fn is_paused(&self, below: &Below<'_>, aof: &Aof) -> bool {
        self.pause.lasts(below.now.monotonic) || is_stopped_by_disk(below, aof)
    }

    /// Carries out a result of the handshake. Returns the progress of the snapshot, which may be empty.
    fn carry_out(
        &mut self,
        below: &mut Below<'_>,
        guard: &mut Guard,
        handle: Handle,
        output: Output,
        answer: &mut Option<Answer>,
    ) -> Result<Arrival, Fault> {
        if matches!(output, Output::DualChannel | Output::Snapshot { .. })
            && (below.changes.stream.take_own_tail() || below.core.config.durability != Durability::Async)
            && (!self.permit.is_trusted() || guard.risks_confirmed_writes())
        {
            guard.common_end().into_iter().for_each(|from| discarded::save(below, from));
        }
        match output {
            Output::Introduced(other) => {
                let own = guard.introduction(below, Some(self.standing()));
                guard.record_introduction(&own, &other);
            }
            Output::Objected(objection) => {
                *answer = Some(Answer::Objected);
                self.object(below, guard, objection);
            }
            Output::Failed(_) => {
                *answer = Some(Answer::Refused);
                self.drop_link(below);
            }
            Output::Continue(id) => {
                *answer = Some(Answer::Accepted);
                let id = id.unwrap_or(below.changes.stream.id());
                if id != below.changes.stream.id() {
                    below.warn(&format!("Master replication ID changed to {id}"));
                    below.raise(Event::HistoryChanged);
                }
                below.changes.stream.continue_as(id);
                below.changes.stream.set_resumable(true);
                self.link_is_up(below, guard, Incoming::new(handle, false, VecDeque::new()));
                below.notice("MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.");
            }
            Output::DualChannel => {
                *answer = Some(Answer::Accepted);
                let ticket = below.new_ticket();
                self.link = Link::Dual(Box::new(DualChannel::new(handle, ticket, below.now.monotonic)));
                below.ask(Action::ConnectSnapshotChannel {
                    ticket,
                    host: self.host.clone(),
                    port: self.port,
                });
                below.notice("Connecting to MASTER for the snapshot (dual channel)");
            }
            Output::Snapshot { origin, framing } => {
                *answer = Some(Answer::Accepted);
                let mut receiver =
                    SnapshotReceiver::begin(below, origin, framing).map_err(Fault::Snapshot)?;
                let of_empty = (framing == Framing::Length(0)).then(|| receiver.receive(below.host, &[]));
                self.link = Link::Transfer(Box::new(Single { handle, receiver, early: Vec::new() }));
                below.raise(Event::SynchronisationBegan);
                if let Some(received) = of_empty {
                    return Ok(received.map_err(Fault::Snapshot)?.1);
                }
            }
            Output::Send(_) | Output::Log(..) | Output::SnapshotEnd(_) => {}
        }
        Ok(Arrival::Incomplete)
    }

    /// Ends an attempt, because the other server is not the one to follow.
    fn object(&mut self, below: &mut Below<'_>, guard: &mut Guard, objection: Objection) {
        self.drop_link(below);

        if guard.record_objection(objection) {
            let consequence = match objection {
                _ if guard.should_stay_primary() => "This server stays a primary.",
                _ if guard.node().is_some() => "This replica keeps its data and waits for the cluster.",
                Objection::Myself => "Name the primary with REPLICAOF, or call REPLICAOF NO ONE.",
                _ => {
                    "This replica keeps its data. Promote it, or repeat REPLICAOF to replace them. See 'replica-protect-data'."
                }
            };
            let text = format!(
                "The server at {}:{} {}. {consequence}",
                self.host,
                self.port,
                objection.description()
            );
            below.warn(&text);
        }
    }

    /// Ends the link. Each attempt costs the primary a snapshot, so the attempts pause after the second snapshot in a row that
    /// this node cannot use. If the primary refuses two connections permanently, later attempts use one.
    fn fail(&mut self, below: &mut Below<'_>, fault: Fault) {
        match &fault {
            Fault::Link(text) | Fault::Snapshot(text) => below.warn(text),
            Fault::Handshake(failure) => self.refuses_dual_channel |= *failure == Failure::Refused,
        }
        self.drop_link(below);
        if matches!(fault, Fault::Snapshot(_)) && std::mem::replace(&mut self.has_rejected_snapshot, true) {
            let seconds = self.pause.begin(below.now.monotonic);
            below.warn(&format!("The next synchronisation follows in {seconds} seconds."));
        }
    }
}

/// Whether a failed append-only file keeps this replica from following its primary.
fn is_stopped_by_disk(base: &Base, aof: &Aof) -> bool {
    aof.write_error().is_some() && !base.core.config.replica_ignore_disk_write_errors
}
