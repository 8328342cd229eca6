//! The replica side of a full synchronisation on two connections.
//!
//! ```text
//!  main      parked ───────── snapshot's end known ─▶ handshake ─▶ stream, kept ──┬─▶ stream applied,
//!  snapshot  connecting ─▶ handshake ─┴─▶ snapshot ─▶ loaded ─────────────────────┘   link up
//! ```
//!
//! The replica buffers the stream while the snapshot arrives. When the buffer is full, the replica stops
//! reading the main connection. The rest of the stream then waits at the primary, as it does with a single
//! connection. If a connection ends too early, the synchronisation fails and is retried from the beginning.

use super::snapshot_receive::{Arrival, LoadKind, Loaded, SnapshotReceiver};
use crate::base::{Base, Below};
use shoal_replication::{
    Failure, HandshakeSettings, MainChannel, Note, Output, ReplicationId, SnapshotChannel, SnapshotEnd,
};
use shoal_server_core::{ClientKind, Close, Handle};
use shoal_state_machine::{Monotonic, record_situation};
use std::collections::VecDeque;

/// The maximum number of buffered stream bytes, if `client-output-buffer-limit replica` sets no hard limit.
pub(crate) const KEPT_MAX_BYTES: u64 = 256 * 1024 * 1024;

/// The size of the blocks in the buffer. After the snapshot is loaded, the stream is applied block by block.
const KEPT_BLOCK_BYTES: usize = 256 * 1024;

/// The two connections of a synchronisation and their states.
#[derive(Debug)]
pub(crate) struct DualChannel {
    main: Handle,
    stream: MainStream,
    channel: Channel,
    /// The position at which the snapshot ends and the stream begins. `None` until the primary sends it.
    end: Option<SnapshotEnd>,
    /// The time of the last input on the snapshot connection.
    channel_io: Monotonic,
}

/// The state of the main connection.
#[derive(Debug)]
enum MainStream {
    /// The end position of the snapshot is not known yet.
    Parked,
    /// The replica has requested the stream.
    Handshake(Box<MainChannel>),
    /// The stream arrives and is buffered. `id` is its replication ID, if the primary has named it.
    Kept { id: Option<ReplicationId>, blocks: VecDeque<Vec<u8>>, bytes: u64 },
}

/// The state of the snapshot connection.
#[derive(Debug)]
enum Channel {
    /// The shell is opening the connection.
    Connecting { ticket: u64 },
    /// The handshake is in progress. It consists of greeting, authentication and SYNC.
    Handshake(Handle, Box<SnapshotChannel>),
    /// The snapshot is arriving or being loaded.
    Transfer(Handle, Box<SnapshotReceiver>),
    /// The snapshot is loaded. The main connection is not ready yet.
    Done(Box<Loaded>, LoadKind),
    /// The snapshot was given away or has failed.
    Gone,
}

/// The reason why a full synchronisation fails.
pub(super) enum Fault {
    /// A connection has failed. The text is for the log.
    Link(String),
    /// This node cannot store or load the snapshot. The text is for the log.
    Snapshot(String),
    /// The primary does not serve the two connections that it has offered.
    Handshake(Failure),
}

/// The results of both connections.
pub(super) struct Joined {
    pub loaded: Loaded,
    pub kind: LoadKind,
    pub end: SnapshotEnd,
    /// The ID of the stream. It differs from that of the snapshot if the primary was promoted in between.
    pub stream_id: ReplicationId,
    pub kept: VecDeque<Vec<u8>>,
}

impl DualChannel {
    /// The shell is opening the snapshot connection with this ticket.
    pub fn new(main: Handle, ticket: u64, now: Monotonic) -> Self {
        Self {
            main,
            stream: MainStream::Parked,
            channel: Channel::Connecting { ticket },
            end: None,
            channel_io: now,
        }
    }

    pub fn main(&self) -> Handle {
        self.main
    }

    /// The ID and the offset at which the snapshot ends.
    pub fn snapshot_end(&self) -> Option<(ReplicationId, u64)> {
        self.end.map(|end| (end.id, end.offset))
    }

    /// The snapshot connection, if there is one.
    fn channel(&self) -> Option<Handle> {
        match self.channel {
            Channel::Handshake(handle, _) | Channel::Transfer(handle, _) => Some(handle),
            _ => None,
        }
    }

    pub fn has_connection(&self, handle: Handle) -> bool {
        self.main == handle || self.channel() == Some(handle)
    }

    pub fn snapshot_receiver(&self) -> Option<&SnapshotReceiver> {
        if let Channel::Transfer(_, receiver) = &self.channel { Some(receiver) } else { None }
    }

    pub fn snapshot_receiver_mut(&mut self) -> Option<&mut SnapshotReceiver> {
        if let Channel::Transfer(_, receiver) = &mut self.channel { Some(receiver) } else { None }
    }

    /// Whether the node still expects data on the snapshot connection.
    pub fn awaits_snapshot(&self) -> bool {
        match &self.channel {
            Channel::Connecting { .. } | Channel::Handshake(..) => true,
            Channel::Transfer(_, receiver) => !receiver.has_arrived(),
            Channel::Done(..) | Channel::Gone => false,
        }
    }

    /// The number of buffered stream bytes.
    pub fn kept_bytes(&self) -> u64 {
        if let MainStream::Kept { bytes, .. } = self.stream { bytes } else { 0 }
    }

    /// Whether the stream arrives and is buffered.
    pub fn is_keeping(&self) -> bool {
        matches!(self.stream, MainStream::Kept { .. })
    }

    /// Whether the buffer of the stream is full.
    pub fn is_full(&self, base: &Base) -> bool {
        let limit = base.config().client_output_buffer_limit.replica.hard_bytes;
        self.kept_bytes()
            >= base.budget().buffer_max_bytes().min(if limit == 0 { KEPT_MAX_BYTES } else { limit })
    }

    pub fn is_connecting(&self, ticket: u64) -> bool {
        matches!(self.channel, Channel::Connecting { ticket: awaited } if awaited == ticket)
    }

    /// Whether a connection has been silent for too long.
    /// `main_io` is `None` while the node does not read the main connection.
    pub fn is_silent(&self, main_io: Option<Monotonic>, now: Monotonic, timeout_ms: u64) -> bool {
        let main_io = if matches!(self.stream, MainStream::Parked) { None } else { main_io };
        let channel_io = self.awaits_snapshot().then_some(self.channel_io);
        main_io.into_iter().chain(channel_io).any(|at| now.ms_since(at) > timeout_ms)
    }

    /// Begins the handshake on the snapshot connection.
    pub fn connected(&mut self, below: &mut Below<'_>, handle: Handle, settings: &HandshakeSettings) {
        let mut outputs = Vec::new();
        self.channel = Channel::Handshake(handle, Box::new(SnapshotChannel::new(settings, &mut outputs)));
        self.channel_io = below.now.monotonic;
        converse(below, handle, outputs);
    }

    /// Handles bytes from either connection. Returns the number of consumed bytes, and the progress of the
    /// snapshot. `main_io` is the start of the main connection's timeout.
    pub fn input(
        &mut self,
        below: &mut Below<'_>,
        handle: Handle,
        bytes: &[u8],
        main_io: &mut Monotonic,
    ) -> Result<(usize, Arrival), Fault> {
        if handle == self.main {
            return Ok((self.main_input(below, bytes)?, Arrival::Incomplete));
        }
        if self.channel() == Some(handle) {
            self.channel_io = below.now.monotonic;
        }
        let mut outputs = Vec::new();
        let consumed = match &mut self.channel {
            Channel::Handshake(own, machine) if *own == handle => machine.receive(bytes, &mut outputs),
            Channel::Transfer(own, receiver) if *own == handle && !receiver.has_arrived() => {
                let (received, arrival) = receiver.receive(below.host, bytes).map_err(Fault::Snapshot)?;
                return Ok((received.consumed, arrival));
            }
            // The primary sends nothing after the snapshot on this connection.
            _ => bytes.len(),
        };
        for output in converse(below, handle, outputs) {
            match output {
                // The stream begins after the end of the snapshot.
                Output::SnapshotEnd(end) => {
                    let mut outputs = Vec::new();
                    self.stream = MainStream::Handshake(Box::new(MainChannel::new(end, &mut outputs)));
                    self.end = Some(end);
                    *main_io = below.now.monotonic;
                    converse(below, self.main, outputs);
                }
                Output::Snapshot { origin, framing } => {
                    let receiver =
                        SnapshotReceiver::begin(below, origin, framing).map_err(Fault::Snapshot)?;
                    self.channel = Channel::Transfer(handle, Box::new(receiver));
                }
                Output::Failed(failure) => return Err(Fault::Handshake(failure)),
                _ => {}
            }
        }
        Ok((consumed, Arrival::Incomplete))
    }

    /// Handles the end of loading, and closes the snapshot connection.
    pub fn finish_channel(&mut self, base: &mut Base) -> Result<(), Fault> {
        if let Channel::Transfer(handle, receiver) = std::mem::replace(&mut self.channel, Channel::Gone) {
            base.core_mut().close(handle, Close::Now);
            let kind = receiver.kind();
            self.channel = Channel::Done(Box::new(receiver.finish().map_err(Fault::Snapshot)?), kind);
        }
        Ok(())
    }

    /// Returns the snapshot and the stream, when the snapshot is loaded and the stream has begun.
    pub fn join(&mut self) -> Option<Joined> {
        let end = self.end?;
        if !matches!(self.channel, Channel::Done(..)) {
            return None;
        }
        let MainStream::Kept { id, blocks, .. } = &mut self.stream else { return None };
        let Channel::Done(loaded, kind) = std::mem::replace(&mut self.channel, Channel::Gone) else {
            return None;
        };
        let stream_id = id.unwrap_or(end.id);
        record_situation("a primary changes its ID between the two channels", || stream_id != end.id);
        Some(Joined { loaded: *loaded, kind, end, stream_id, kept: std::mem::take(blocks) })
    }

    /// Forgets the snapshot connection. Returns the snapshot that was arriving or being loaded.
    pub fn forget_channel(&mut self, base: &mut Base) -> Option<Box<SnapshotReceiver>> {
        // The connection may have ended before, and a client may have its handle now.
        let is_ours = |handle: &Handle| {
            base.session(*handle).is_some_and(|session| session.kind == ClientKind::Primary)
        };
        if let Some(handle) = self.channel().filter(is_ours) {
            base.core_mut().clients.remove(handle);
        }
        let Channel::Transfer(_, receiver) = std::mem::replace(&mut self.channel, Channel::Gone) else {
            return None;
        };
        Some(receiver)
    }

    fn main_input(&mut self, below: &mut Below<'_>, bytes: &[u8]) -> Result<usize, Fault> {
        match &mut self.stream {
            MainStream::Parked if bytes.iter().all(|byte| b"\r\n".contains(byte)) => {}
            MainStream::Parked => {
                let text = "Dual channel sync failed on the main connection: the primary says something before the \
                            snapshot has begun";
                return Err(Fault::Link(text.to_owned()));
            }
            MainStream::Handshake(machine) => {
                let mut outputs = Vec::new();
                let consumed = machine.receive(bytes, &mut outputs);
                for output in converse(below, self.main, outputs) {
                    match output {
                        Output::Continue(id) => {
                            self.stream = MainStream::Kept { id, blocks: VecDeque::new(), bytes: 0 };
                        }
                        Output::Failed(failure) => return Err(Fault::Handshake(failure)),
                        _ => {}
                    }
                }
                return Ok(consumed);
            }
            MainStream::Kept { blocks, bytes: count, .. } => {
                *count += bytes.len() as u64;
                match blocks.back_mut() {
                    Some(block) if block.len() + bytes.len() <= KEPT_BLOCK_BYTES => {
                        block.extend_from_slice(bytes);
                    }
                    _ => blocks.push_back(bytes.to_vec()),
                }
            }
        }
        Ok(bytes.len())
    }
}

/// Sends the requests of a handshake, and logs its notes. Returns its other outputs.
pub(super) fn converse(below: &mut Below<'_>, handle: Handle, mut outputs: Vec<Output>) -> Vec<Output> {
    outputs.retain(|output| {
        match output {
            Output::Send(bytes) => below.write_to(handle, &mut None, bytes),
            Output::Log(Note::Notice, text) => below.notice(text),
            Output::Log(Note::Warning, text) => below.warn(text),
            _ => return true,
        }
        false
    });
    outputs
}
