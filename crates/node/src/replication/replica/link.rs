//! The states of the link to the primary.

use super::LoadKind;
use super::dual_channel::DualChannel;
use super::snapshot_receive::SnapshotReceiver;
use super::stream::Incoming;
use crate::base::{Base, Below};
use crate::persistence::LoadProgress;
use shoal_replication::{Handshake, HandshakeSettings};
use shoal_server_core::{ClientKind, Handle, Identity, ReplyMode};
use shoal_state_machine::Monotonic;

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
