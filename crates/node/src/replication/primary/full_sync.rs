//! The snapshots that a primary makes for its replicas.

use super::*;

impl Primary {
    /// Updates the replicas of a snapshot that has ended.
    pub fn snapshot_ended(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        target: SnapshotTarget,
        result: &Result<SnapshotReport, String>,
    ) {
        let served = self.replicas.in_stage(|replica| matches!(replica.stage, Stage::InSnapshot { target: its_target, .. } if its_target == target),
        );
        if target == SnapshotTarget::Stream {
            let text =
                format!("Diskless rdb transfer, done reading from pipe, {} replicas still up.", served.len());
            below.warn(&text);
        }
        for handle in served {
            match (result, target) {
                (Err(_), _) => {
                    below.warn("SYNC failed. BGSAVE child returned an error");
                    below.core.close(handle, Close::Now);
                }
                (Ok(_), SnapshotTarget::Stream | SnapshotTarget::AofBase | SnapshotTarget::Slots) => {
                    self.finish_stream(below, handle);
                }
                (Ok(report), SnapshotTarget::File) => {
                    let header = format!("${}\r\n", report.size_bytes);
                    below.write_to(handle, &mut None, header.as_bytes());
                    self.replicas.set_stage(handle, Stage::SendFile);
                    below.ask(Action::SendSnapshotFile(handle));
                }
            }
        }
        self.start_due_snapshot(below, persistence);
    }

    /// Joins the running snapshot, starts a new one, or postpones the snapshot.
    pub(super) fn find_snapshot(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        handle: Handle,
        session: &mut Session,
    ) {
        let text = match below.snapshots().running().map(|snapshot| snapshot.target) {
            Some(SnapshotTarget::File) => {
                if let Some(origin) = joinable_origin(&self.replicas, below, handle) {
                    let mut own = Some((handle, session));
                    self.enter_snapshot(below, handle, origin, SnapshotTarget::File, &mut own);
                    "Waiting for end of BGSAVE for SYNC"
                } else {
                    "Can't attach the replica to the current BGSAVE. Waiting for next BGSAVE for SYNC"
                }
            }
            Some(SnapshotTarget::Stream) => {
                "Current BGSAVE has socket target. Waiting for next BGSAVE for SYNC"
            }
            Some(SnapshotTarget::AofBase | SnapshotTarget::Slots) => {
                "No BGSAVE in progress, but another BG operation is active. BGSAVE for replication delayed"
            }
            None => {
                let has_eof = self.replicas.get(handle).is_some_and(|replica| replica.has_eof);
                let waits_for_others = below.core.config.repl_diskless_sync
                    && has_eof
                    && below.core.config.repl_diskless_sync_delay_seconds > 0
                    && !is_enough_for_snapshot(&self.replicas, below);
                if waits_for_others || self.refused_snapshots.is_pausing(below.now.monotonic) {
                    "Delay next BGSAVE for diskless SYNC"
                } else {
                    self.begin_replica_snapshot(below, persistence, Some((handle, session)));
                    return;
                }
            }
        };
        below.notice(text);
    }

    /// Starts a snapshot for waiting replicas if it is due.
    pub(super) fn start_due_snapshot(&mut self, below: &mut Below<'_>, persistence: &mut Persistence) {
        if below.snapshots().running().is_some() {
            return;
        }
        let waited_ms = |stage: Stage| match stage {
            Stage::AwaitSnapshot { since } => Some(below.now.monotonic.ms_since(since)),
            _ => None,
        };
        let replicas = &self.replicas;
        let Some(longest_ms) = replicas.readers().filter_map(|(_, replica)| waited_ms(replica.stage)).max()
        else {
            return;
        };
        let delay_ms = u64::from(below.core.config.repl_diskless_sync_delay_seconds) * 1000;
        if !below.core.config.repl_diskless_sync
            || is_enough_for_snapshot(&self.replicas, below)
            || longest_ms >= delay_ms
        {
            self.begin_replica_snapshot(below, persistence, None);
        }
    }

    /// Starts a snapshot for the waiting replicas. Replicas that need another format get the next snapshot.
    pub(super) fn begin_replica_snapshot(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        mut own: Own<'_>,
    ) {
        let replicas = &self.replicas;
        let mut waiting = replicas.in_stage(|replica| matches!(replica.stage, Stage::AwaitSnapshot { .. }));
        let version_of =
            |handle| replicas.get(handle).map(|replica| rdb_version_for(&self.replicas, below, replica));
        let version = waiting
            .first()
            .and_then(|&first| version_of(first))
            .unwrap_or(below.dataset.options().rdb_version);
        waiting.retain(|&handle| version_of(handle) == Some(version));
        let all_have_eof =
            waiting.iter().all(|&handle| self.replicas.get(handle).is_some_and(|replica| replica.has_eof));
        let target = if below.core.config.repl_diskless_sync && all_have_eof {
            SnapshotTarget::Stream
        } else {
            SnapshotTarget::File
        };
        let place = if target == SnapshotTarget::Stream { "replicas sockets" } else { "disk" };
        below.notice(&format!("Starting BGSAVE for SYNC with target: {place}"));
        if let Err(reason) = persistence.saves.begin(below, &persistence.aof, target, version) {
            below.warn(&format!("BGSAVE for replication failed: {reason}"));
            for handle in waiting {
                below.write_to(handle, &mut own, b"-ERR BGSAVE failed, replication can't continue\r\n");
                self.replicas.remove(handle);
                below.close_after_output(handle, &mut own);
            }
            return;
        }
        if target == SnapshotTarget::File {
            persistence.saves.mark_file_for_replicas();
        }
        self.mark = below.rng.hex_id();
        let origin = below.changes.stream.offset();
        for handle in waiting {
            self.enter_snapshot(below, handle, origin, target, &mut own);
            if let Some(replica) = self.replicas.get_mut(handle) {
                replica.progress_at = below.now.monotonic;
            }
        }
    }

    /// Adds a replica to a snapshot, and tells it where its stream begins. The stream must select its database again after this
    /// offset.
    pub(super) fn enter_snapshot(
        &mut self,
        below: &mut Below<'_>,
        handle: Handle,
        origin: u64,
        target: SnapshotTarget,
        own: &mut Own<'_>,
    ) {
        below.changes.stream.select_again();
        let id = below.changes.stream.id();
        let database = below.changes.stream.database() as u64;
        let client_id = session_of(&mut below.core, own, handle).map_or(0, |session| session.id);
        let Some(replica) = self.replicas.get_mut(handle) else { return };
        replica.position = origin + 1;
        if let Some(lease_s) = replica.backup_lease_s {
            below.base.changes.stream.marks.extend(below.now.monotonic, lease_s);
            below.changes.stream.marks.repeat_slots();
        }
        let mut bytes = Vec::new();
        if replica.is_snapshot_channel {
            let end = SnapshotEnd { id, offset: origin, database, client_id };
            bytes.extend_from_slice(end.encode().as_bytes());
        } else if !replica.is_pre_psync {
            bytes.extend_from_slice(format!("+FULLRESYNC {id} {origin}\r\n").as_bytes());
        }
        self.replicas.set_stage(handle, Stage::InSnapshot { origin, target });
        if target == SnapshotTarget::Stream {
            bytes.extend_from_slice(b"$EOF:");
            bytes.extend_from_slice(&self.mark);
            bytes.extend_from_slice(b"\r\n");
        }
        below.write_to(handle, own, &bytes);
    }

    pub(super) fn finish_stream(&mut self, below: &mut Below<'_>, handle: Handle) {
        let mark = self.mark;
        below.write_to(handle, &mut None, &mark);
        let name = self.name(below, handle);
        let text = format!(
            "Streamed RDB transfer with replica {name} succeeded (socket). Waiting for REPLCONF ACK from replica to \
             enable streaming"
        );
        below.notice(&text);
        self.put_online(below, handle, Stage::AwaitAck);
    }

    /// Cancels a snapshot that no replica needs any more.
    pub(super) fn cancel_useless_snapshot(&mut self, below: &mut Below<'_>, left: &Replica) {
        let Stage::InSnapshot { target: SnapshotTarget::File, .. } = left.stage else {
            return self.cancel_useless_stream(below, left);
        };
        let is_writing = below.snapshots().is_writing(SnapshotTarget::File);
        let others = self.replicas.in_stage(|replica| matches!(replica.stage, Stage::InSnapshot { .. }));
        // With save points, the file is also needed for persistence.
        if is_writing && others.is_empty() && below.core.config.save.0.is_empty() {
            let text = "Background saving, persistence disabled, last replica dropped, killing fork child.";
            below.notice(text);
            below.cancel_snapshot();
        }
    }

    pub(super) fn cancel_useless_stream(&mut self, below: &mut Below<'_>, replica: &Replica) {
        let is_streaming = below.snapshots().is_writing(SnapshotTarget::Stream);
        if is_streaming
            && self.snapshot_receivers().is_empty()
            && matches!(replica.stage, Stage::InSnapshot { .. })
        {
            below.warn("Diskless rdb transfer, last replica dropped, killing fork child.");
            below.cancel_snapshot();
        }
    }
}
