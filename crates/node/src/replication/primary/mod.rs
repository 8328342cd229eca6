//! The primary side of replication. It handles PSYNC and SYNC, and provides the snapshots.
//!
//! ```text
//! PSYNC ─▶ partial ───────────────────────────────────────────────────────▶ Online
//!      └─▶ AwaitSnapshot ─▶ InSnapshot ─┬ streamed ─▶ AwaitAck ── ACK ─────▶ Online
//!                            (one stage │
//!                             for many) └ by file ──▶ SendFile ────────────▶ Online
//! ```
//!
//! A replica can receive the snapshot on a separate connection (`REPLCONF rdb-channel 1`). It then requests the stream with
//! a second PSYNC on the first connection. This connection enters the stage `BesideSnapshot`, and `Online` with its first
//! acknowledgement.
//!
//! The stream of a replica begins at the offset where its snapshot was started. A replica has no buffer of its own, only a
//! position in the shared stream. The stream is kept from the oldest position on, in memory or in a file (`spool.rs`).

mod backlog;
mod backups;
mod full_sync;
mod limits;
mod refusal;
mod refused_snapshots;
mod replicas;
mod sharing;
mod spool;

pub(super) use backups::mark_stream;
pub(crate) use replicas::{Replica, WithoutKeys};

use crate::base::{Base, Below, Event, PauseReason};
use crate::clients::{Own, session_of};
use crate::host::{Action, SnapshotReport, SnapshotTarget};
use crate::persistence::{Aof, Persistence};
use backlog::ensure_backlog;
use refusal::log_refusal;
use refused_snapshots::RefusedSnapshots;
use replicas::{ReplicaTable, Stage};
use sharing::{is_enough_for_snapshot, joinable_origin, rdb_version_for};
use shoal_protocol::request::SharedBytes;
use shoal_replication::Choice;
use shoal_replication::{SnapshotEnd, choose};
use shoal_server_core::{ClientKind, Close, Handle, Session};
use shoal_state_machine::Monotonic;
use shoal_store::snapshot::Snapshot;
use shoal_store::{Keyspace, Layout};
use spool::StreamSpool;
use std::io::IoSlice;
use std::sync::Arc;

/// If a replica has this much waiting output, the node takes no more bytes of the snapshot.
const SNAPSHOT_AHEAD_BYTES: usize = 1024 * 1024;

#[derive(Debug)]
pub(crate) struct Primary {
    /// The replicas of this node, and clients that are about to become one.
    replicas: ReplicaTable,
    refused_snapshots: RefusedSnapshots,
    spool: StreamSpool,
    /// The time since which there have been no replicas.
    no_replicas_since: Monotonic,
    /// The number of replicas that count for `min-replicas-to-write`. The periodic tasks update it.
    good_replicas: usize,
    /// The mark that ends the current streamed snapshot.
    mark: [u8; shoal_replication::MARK_BYTES],
    /// The number of runs of the periodic tasks.
    seconds: u64,
    /// The end of the stream when the replicas were last marked as having output.
    read_until: u64,
    /// The end of the stream at which the sizes are checked again.
    next_check_at: u64,
}

impl Primary {
    pub(super) fn new(now: Monotonic) -> Self {
        Self {
            replicas: ReplicaTable::default(),
            refused_snapshots: RefusedSnapshots::default(),
            spool: StreamSpool::default(),
            no_replicas_since: now,
            good_replicas: 0,
            mark: [0; shoal_replication::MARK_BYTES],
            seconds: 0,
            read_until: 0,
            next_check_at: 0,
        }
    }

    pub fn replicas(&self) -> &ReplicaTable {
        &self.replicas
    }

    /// A client that announces itself with REPLCONF.
    pub fn greeting(&mut self, handle: Handle) -> &mut Replica {
        self.replicas.entry(handle)
    }

    pub(super) fn good_replicas(&self) -> usize {
        self.good_replicas
    }

    /// Starts the time of `repl-backlog-ttl` again.
    pub(super) fn keep_backlog(&mut self, now: Monotonic) {
        self.no_replicas_since = now;
    }

    /// Marks the replicas as having output, if the stream has grown.
    #[inline]
    pub fn read_changes(&mut self, base: &mut Base) {
        let end = base.changes.stream.end();
        if std::mem::replace(&mut self.read_until, end) == end {
            return;
        }
        self.replicas.online().iter().for_each(|&handle| base.core.clients.mark_pending(handle));
        if end >= self.next_check_at {
            self.trim_stream(base);
            self.replicas.close_over_hard_limit(base);
        }
    }

    /// Returns the waiting output of a client as at most `limit` slices, for one vectored write. Bytes of the stream are not
    /// copied.
    pub fn output_slices<'a>(&'a self, base: &'a Base, handle: Handle, limit: usize) -> Vec<IoSlice<'a>> {
        let Some(session) = base.core.clients.session(handle) else { return Vec::new() };
        let position = self.replicas.stream_position(handle);
        let stream = base.changes.stream.bytes();
        if session.output.is_empty() {
            return position.map(|offset| stream.slices(offset, limit)).unwrap_or_default();
        }
        let mut slices = session.output.slices(limit);
        // The stream may only follow the complete own output.
        if let Some(offset) = position
            && slices.iter().map(|slice| slice.len()).sum::<usize>() == session.output.len()
        {
            slices.extend(stream.slices(offset, limit.saturating_sub(slices.len())));
        }
        slices
    }

    /// Records that the first `count` bytes of [`Primary::output_slices`] were sent.
    pub fn output_sent(&mut self, base: &mut Base, handle: Handle, count: usize) {
        let Some(session) = base.core.clients.session_mut(handle) else { return };
        let own = session.output.len().min(count);
        session.output.consume(own);
        session.traffic.output_bytes += count as u64;
        base.core.stats.writes += 1;

        if self.replicas.sent(handle, count as u64, (count - own) as u64) {
            base.stats.replication_output_bytes += count as u64;
        } else {
            base.core.stats.output_bytes += count as u64;
        }
    }

    /// Handles PSYNC and SYNC. Continues the stream, or provides a snapshot. `asked` has the replication ID and the offset from
    /// PSYNC. It is `None` for SYNC.
    pub fn synchronise(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        own: (Handle, &mut Session),
        asked: Option<(&[u8], i64)>,
    ) {
        let (handle, session) = own;
        if self.replicas.get(handle).is_some_and(|replica| replica.without_keys.is_some()) {
            return self.send_without_keys(below, &persistence.aof, (handle, session), asked.is_some());
        }
        let name = self.name_of_own(handle, session);
        below.notice(&format!("Replica {name} asks for synchronization"));
        if let Some((id, offset)) = asked {
            if self.synchronise_partially(below, (handle, session), &name, id, offset) {
                return;
            }
            if id.first() != Some(&b'?') {
                below.stats.refused_partial_syncs += 1;
            }
            if self.offers_dual_channel(below, handle) {
                let text = format!(
                    "Replica {name} is capable of dual channel synchronization, and partial sync isn't possible. Full sync \
                     will continue with dedicated RDB channel."
                );
                below.notice(&text);
                session.output.extend(b"+DUALCHANNELSYNC\r\n");
                return;
            }
        }
        below.stats.full_syncs += 1;
        session.kind = ClientKind::Replica;
        let needs_old_version = self.refused_snapshots.needs_old_version(&name);
        let replica = self.replicas.entry(handle);
        replica.needs_old_version = needs_old_version;
        replica.is_pre_psync = asked.is_none();
        replica.ack_at = below.now.monotonic;
        delay_small_packets(below, handle);
        self.replicas.set_stage(handle, Stage::AwaitSnapshot { since: below.now.monotonic });
        ensure_backlog(below);
        self.find_snapshot(below, persistence, handle, session);
    }

    /// The name of the running command's client in the log.
    pub fn name_of_own(&self, handle: Handle, session: &Session) -> String {
        self.replicas.get(handle).unwrap_or(&Replica::default()).name(Some(session))
    }

    /// Sends a snapshot without keys, as `redis-cli --replica` requests it. The snapshot is small, so no child process is
    /// necessary. The stream follows from the current offset, unless the client wants only the snapshot.
    fn send_without_keys(
        &mut self,
        below: &mut Below<'_>,
        aof: &Aof,
        (handle, session): (Handle, &mut Session),
        is_psync: bool,
    ) {
        let replica = self.replicas.entry(handle);
        if !replica.is_snapshot_only {
            ensure_backlog(below);
        }
        let mut options = aof.snapshot_context(below).options;
        options.functions.retain(|_| replica.without_keys == Some(WithoutKeys::Functions));
        let image = Snapshot::new(&Keyspace::new(1, Layout::Single, below.dataset.keys().hasher()), &options)
            .to_vec();
        let stream = &mut below.base.changes.stream;
        if is_psync {
            session.output.extend(format!("+FULLRESYNC {} {}\r\n", stream.id(), stream.offset()).as_bytes());
        }
        session.output.extend(format!("${}\r\n", image.len()).as_bytes());
        session.output.extend(&image);
        if !replica.is_snapshot_only {
            session.kind = ClientKind::Replica;
            stream.select_again();
            (replica.position, replica.ack_at, replica.is_pre_psync) =
                (stream.end(), below.now.monotonic, !is_psync);
            self.replicas.set_stage(handle, Stage::Online);
            delay_small_packets(below, handle);
            self.count_good_replicas(below);
        }
    }

    /// Handles `REPLCONF set-rdb-client-id`. This connection gets the stream, and the connection of `client_id` gets the
    /// snapshot. Returns false if this connection does not exist.
    pub fn link_channels(&mut self, base: &Base, handle: Handle, client_id: u64) -> bool {
        let found = self.replicas.in_stage(|replica| replica.is_snapshot_channel);
        let channel = found
            .into_iter()
            .find(|&other| base.core.clients.session(other).is_some_and(|session| session.id == client_id));
        self.replicas.entry(handle).snapshot_channel = channel;
        channel.is_some()
    }

    /// Passes bytes of a snapshot to the replicas that wait for it.
    pub fn snapshot_chunk(&mut self, below: &mut Below<'_>, bytes: &[u8]) {
        let receivers = self.snapshot_receivers();
        if receivers.is_empty() {
            below.warn("Diskless rdb transfer, last replica dropped, killing fork child.");
            below.cancel_snapshot();
            return;
        }
        let shared: SharedBytes = Arc::new(bytes.to_vec());
        receivers.into_iter().for_each(|handle| below.share_with(handle, &shared));
    }

    /// Whether the node can take more bytes of the snapshot. Returns false while a replica has too much waiting output.
    pub fn wants_snapshot_bytes(&self, base: &Base) -> bool {
        let is_short = |handle| base.waiting_bytes(handle).is_none_or(|bytes| bytes < SNAPSHOT_AHEAD_BYTES);
        self.snapshot_receivers().into_iter().all(is_short)
    }

    /// Handles the end of the snapshot file. The replica has received the whole file, or the file could not be read.
    pub fn file_sent(&mut self, below: &mut Below<'_>, handle: Handle, result: Result<(), String>) {
        if self.replicas.get(handle).is_none_or(|replica| replica.stage != Stage::SendFile) {
            return;
        }
        match result {
            Ok(()) => self.put_online(below, handle, Stage::Online),
            Err(reason) => {
                below.warn(&format!("Read error sending DB to replica: {reason}"));
                below.core.close(handle, Close::Now);
            }
        }
    }

    /// Records the acknowledgement of a replica.
    pub fn acknowledged(
        &mut self,
        below: &mut Below<'_>,
        handle: Handle,
        session: &mut Session,
        offset: u64,
        synced_offset: Option<u64>,
    ) {
        let Some(replica) = self.replicas.get_mut(handle) else { return };
        if let Some(reason) = replica.unfit_for_data(below) {
            below.warn(&format!("Disconnecting replica {}. {reason}", replica.name(Some(session))));
            session.close = Close::Now;
            return below.core.clients.mark_running_pending(handle, session);
        }
        replica.ack_offset = replica.ack_offset.max(offset);
        replica.synced_offset = synced_offset;
        replica.has_loaded = true;
        replica.ack_at = below.now.monotonic;
        if matches!(replica.stage, Stage::AwaitAck | Stage::BesideSnapshot) {
            self.replicas.set_stage(handle, Stage::Online);
            below.core.clients.mark_running_pending(handle, session);
        }
        below.raise(Event::Acknowledged);
    }

    /// Records that a replica is alive. Any input proves this, including the empty lines that a replica sends while it loads.
    pub fn heard_from(&mut self, now: Monotonic, handle: Handle) {
        if let Some(replica) = self.replicas.get_mut(handle) {
            replica.ack_at = now;
        }
    }

    /// Removes a connection that has ended, if it belongs to a replica.
    pub fn forget(&mut self, below: &mut Below<'_>, handle: Handle, session: &Session) {
        let Some(replica) = self.replicas.remove(handle) else { return };
        if !replica.is_replica() {
            return;
        }
        let name = replica.name(Some(session));
        if replica.is_over_limit {
            let text = format!("Replica {name} is disconnected for overcoming of output buffer limits.");
            below.warn(&text);
        }
        below.notice(&format!("Connection with replica {name} lost."));
        self.refused_snapshots.record(below, session, &replica, &name);
        if self.replicas.count() == 0 {
            self.no_replicas_since = below.now.monotonic;
        }
        self.count_good_replicas(below);
        if self.replicas.oldest_position().is_none() {
            self.spool.close(below);
        }
        self.trim_stream(below);
        self.cancel_useless_snapshot(below, &replica);
    }

    /// Counts the replicas that have responded within `min-replicas-max-lag`.
    pub fn count_good_replicas(&mut self, below: &Below<'_>) {
        let lag_ms = u64::from(below.core.config.min_replicas_max_lag_seconds).saturating_mul(1000);
        // The lag is counted in whole seconds, as INFO shows it.
        let oldest =
            Monotonic(below.now.monotonic.0.saturating_sub(lag_ms.saturating_add(999).saturating_mul(1000)));
        self.good_replicas = self.replicas.heard_since(oldest);
    }

    /// Disconnects all replicas. They reconnect and learn about the change.
    pub fn disconnect_replicas(&mut self, below: &mut Below<'_>) {
        for handle in self.replicas.in_stage(|_| true) {
            self.replicas.remove(handle);
            below.core.close(handle, Close::Now);
        }
        self.spool.close(below);
        self.no_replicas_since = below.now.monotonic;
        self.good_replicas = 0;
    }

    /// Whether all replicas that can acknowledge have the whole stream.
    pub fn are_up_to_date(&self, base: &Base) -> bool {
        let has_all =
            |replica: &Replica| replica.is_pre_psync || replica.ack_offset >= base.changes.stream.offset();
        self.replicas.iter().all(|(_, replica)| !replica.is_online() || has_all(replica))
    }

    pub fn log_lagging_replicas(&self, below: &mut Below<'_>) {
        let end = below.changes.stream.offset();
        let mut lagging = Vec::new();
        let mut count = 0;
        for (handle, replica) in self.replicas.iter() {
            count += 1;
            if replica.ack_offset < end {
                lagging.push((handle, end - replica.ack_offset, replica.state().unwrap_or("none")));
            }
        }
        for (handle, behind, state) in &lagging {
            let name = self.name(below, *handle);
            let text =
                format!("Lagging replica {name} reported offset {behind} behind master, state={state}.");
            below.notice(&text);
        }
        if count > 0 {
            let good = count - lagging.len();
            below.notice(&format!("{good} of {count} replicas are in sync when shutting down."));
        }
    }

    pub(super) fn close_replicas_over_soft_limit(&mut self, below: &mut Below<'_>) {
        self.replicas.close_over_soft_limit(below);
    }

    pub(super) fn each_second(&mut self, below: &mut Below<'_>, persistence: &mut Persistence) {
        self.ping_replicas(below);
        self.replicas.close_silent(below);
        self.free_backlog_if_due(below);
        self.start_due_snapshot(below, persistence);
        if !self.replicas.need_snapshot_file() {
            persistence.saves.remove_sync_file(below, &persistence.aof);
        }
        self.trim_stream(below);
        self.count_good_replicas(below);
        self.seconds += 1;
    }

    /// The name of a replica in the log.
    fn name(&self, base: &Base, handle: Handle) -> String {
        let name = |replica: &Replica| replica.name(base.core.clients.session(handle));
        self.replicas.get(handle).map_or_else(|| "client".to_owned(), name)
    }

    /// Sends PING through the stream. Replicas that wait for a snapshot get empty lines instead, because they do not receive
    /// the stream yet.
    fn ping_replicas(&mut self, below: &mut Below<'_>) {
        let period = u64::from(below.core.config.repl_ping_replica_period_seconds.max(1));
        let is_due = self.seconds.is_multiple_of(period);
        // The stream must not grow while a failover waits for a replica to reach its end.
        let is_held = below.pauses.reason().is_some_and(|(reason, _)| reason == PauseReason::Failover);
        if is_due && !is_held && below.changes.stream.takes_effects() && self.replicas.count() > 0 {
            below.changes.stream.append_words(&["PING"]);
            // The replicas of a primary can continue after its restart only if it knows the exact end of the stream.
            below.changes.note_place();
        }
        let waits_in_silence = |replica: &Replica| match replica.stage {
            Stage::AwaitSnapshot { .. } => true,
            Stage::InSnapshot { target, .. } => target == SnapshotTarget::File,
            _ => false,
        };
        for handle in self.replicas.in_stage(waits_in_silence) {
            below.write_to(handle, &mut None, b"\n");
        }
    }

    fn synchronise_partially(
        &mut self,
        below: &mut Below<'_>,
        own: (Handle, &mut Session),
        name: &str,
        id: &[u8],
        offset: i64,
    ) -> bool {
        let history = self.history(below);
        let start = match choose(&history, id, offset) {
            Choice::Partial(start) => start,
            Choice::Full(refusal) => {
                log_refusal(below, refusal, name, id, offset);
                return false;
            }
        };
        let (handle, session) = own;
        session.kind = ClientKind::Replica;
        let replica = self.replicas.entry(handle);
        replica.position = start;
        replica.ack_at = below.now.monotonic;
        let answer = if replica.has_psync2 {
            format!("+CONTINUE {}\r\n", below.changes.stream.id())
        } else {
            "+CONTINUE\r\n".to_owned()
        };
        session.output.extend(answer.as_bytes());
        let channel = replica.snapshot_channel.take();
        replica.has_loaded = channel.is_none();
        let is_beside = channel.is_some_and(|channel| self.replicas.take_over(channel));
        let stage = if is_beside { Stage::BesideSnapshot } else { Stage::Online };
        self.replicas.set_stage(handle, stage);
        delay_small_packets(below, handle);
        below.stats.partial_syncs += 1;
        let count = history.end - start;
        let text = format!(
            "Partial resynchronization request from {name} accepted. Sending {count} bytes of backlog starting from \
             offset {start}."
        );
        below.notice(&text);
        self.count_good_replicas(below);
        true
    }

    /// Whether a replica should request its snapshot on a separate connection.
    fn offers_dual_channel(&self, base: &Base, handle: Handle) -> bool {
        let config = &base.core.config;
        config.dual_channel_replication_enabled
            && config.repl_diskless_sync
            && self.replicas.get(handle).is_some_and(|replica| replica.has_dual_channel)
    }

    fn snapshot_receivers(&self) -> Vec<Handle> {
        let is_receiver = |stage| matches!(stage, Stage::InSnapshot { target: SnapshotTarget::Stream, .. });
        self.replicas.in_stage(|replica| is_receiver(replica.stage))
    }

    /// Handles the end of a snapshot transfer to a replica.
    fn put_online(&mut self, below: &mut Below<'_>, handle: Handle, stage: Stage) {
        let name = self.name(below, handle);
        let Some(replica) = self.replicas.get_mut(handle) else { return };
        replica.ack_at = below.now.monotonic;
        if replica.is_snapshot_only {
            let text =
                format!("RDB transfer completed, rdb only replica ({name}) should be disconnected asap");
            below.notice(&text);
            let is_channel = replica.is_snapshot_channel;
            self.replicas.set_stage(handle, Stage::Served);
            // A replica with two connections closes this one itself, after it has requested the stream on the other.
            if !is_channel {
                below.core.close(handle, Close::AfterReply);
            }
            return;
        }
        self.replicas.set_stage(handle, stage);
        self.count_good_replicas(below);
        below.notice(&format!("Synchronization with replica {name} succeeded"));
        below.core.clients.mark_pending(handle);
    }
}

/// Applies `repl-disable-tcp-nodelay`.
fn delay_small_packets(below: &mut Below<'_>, handle: Handle) {
    if below.core.config.repl_disable_tcp_nodelay {
        below.ask(Action::DelaySmallPackets(handle));
    }
}

#[cfg(test)]
mod tests;
