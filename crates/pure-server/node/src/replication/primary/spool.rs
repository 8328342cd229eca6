//! The stream for slow replicas, on disk while memory is short.
//!
//! ```text
//!            first           stored   requested      start of the backlog         end
//!  offset ─────┼───────────────┼──────────┼──────────────────┼─────────────────────┤
//!              ├─ in the file ─┤ on its   │
//!              │               │ way      │
//!                              ├──────────────────── in memory ────────────────────┤
//! ```
//!
//! A replica whose position is no longer in memory gets pieces of the file as its own output.
//! The file is a ring, so a replica that never catches up cannot fill the disk.

use super::replicas::ReplicaTable;
use crate::base::{Base, Below};
use crate::host::SpoolRequest;
use shoal_server_core::{Close, Handle};
use shoal_state_machine::Monotonic;
use std::collections::VecDeque;
use std::sync::Arc;

/// The largest read or write. A piece is at most this part of the budget (1/64), so that the pieces do not
/// use it up.
const PIECE_MAX_BYTES: u64 = 256 * 1024;
const PIECE_MIN_BYTES: u64 = 1024;
const PIECE_SHARE: u64 = 64;
/// The most open writes. Each replica has at most one open read.
const WRITES_MAX: usize = 8;
/// The file can have this multiple of the used memory, or the hard limit of a replica's output and its
/// allowance. A full synchronisation is cheaper than a longer stream.
const CAPACITY_FACTOR: u64 = 2;
/// The time after a failed write in which no new file is tried.
const RETRY_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(crate) struct StreamSpool {
    file: Option<File>,
    retry_at: Monotonic,
}

#[derive(Debug)]
struct File {
    /// The offset of the stream at position 0.
    origin: u64,
    capacity_bytes: u64,
    piece_bytes: u64,
    /// The offsets of the picture above. `first` is the oldest one that a replica needs.
    first: u64,
    stored: u64,
    requested: u64,
    operations: VecDeque<SpoolOperation>,
    /// A write has failed. The stored bytes can still be read.
    has_failed: bool,
}

/// A read or a write of the file that the shell has not finished yet.
#[derive(Clone, Copy, Debug)]
struct SpoolOperation {
    /// The replica of a read. `None` for a write.
    reader: Option<Handle>,
    offset: u64,
    count: u64,
}

impl StreamSpool {
    /// The bytes that wait in the file.
    pub fn file_bytes(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.stored.saturating_sub(file.first))
    }

    /// The memory of the pieces on their way.
    pub fn memory_bytes(&self) -> u64 {
        let operations = self.file.iter().flat_map(|file| &file.operations);
        operations.map(|operation| shoal_protocol::block_bytes(operation.count as usize) as u64).sum()
    }

    /// The first offset from this one on that is not in the file.
    pub(super) fn skip_stored(&self, offset: u64) -> u64 {
        self.file.as_ref().filter(|file| file.first <= offset).map_or(offset, |file| file.stored.max(offset))
    }

    /// Whether a replica can take the next piece of the file now.
    pub(super) fn can_read(&self, base: &Base, replicas: &ReplicaTable) -> bool {
        self.file.as_ref().is_some_and(|file| file.next_read(base, replicas).is_some())
    }

    /// Takes the answers of the shell, and starts new operations. The stream before `until` may go to disk.
    pub(super) fn work(&mut self, below: &mut Below<'_>, replicas: &mut ReplicaTable, until: u64) {
        let is_allowed = below.config().maxmemory_extra_spool;
        if self.file.is_none() {
            let is_wanted =
                is_allowed && below.budget().lacks_room_for_stream() && below.now.monotonic >= self.retry_at;
            let first = is_wanted.then(|| replicas.oldest_position()).flatten();
            let file = first.map(|first| File::new(below, first, replicas.allowance_max_bytes()));
            self.file = file.filter(|file| file.first + file.piece_bytes <= until);
        }
        let Some(file) = &mut self.file else { return };
        if let Some(reason) = file.take_answers(below, replicas) {
            self.retry_at = below.now.monotonic.plus_ms(RETRY_MS);
            below.warn(&format!(
                "Memory is short, and the stream for slow replicas cannot wait in a temporary file: {reason}. Writers are \
                 slowed instead."
            ));
        }
        // A replica that has come back with an older position reads from memory.
        file.first = file.first.max(replicas.oldest_position().unwrap_or(u64::MAX));
        if file.first > file.requested {
            return self.close(below);
        }
        while let Some(operation) = file.next_read(below, replicas) {
            let read = SpoolRequest::Read {
                position: file.position_of(operation.offset),
                count: operation.count as usize,
            };
            below.host.spool().submit(read);
            file.operations.push_back(operation);
        }
        if is_allowed {
            file.write(below, until);
        }
        if file.first >= file.requested {
            self.close(below);
        }
    }

    pub(super) fn close(&mut self, below: &mut Below<'_>) {
        if self.file.take().is_some() {
            below.host.spool().close();
        }
    }
}

impl File {
    fn new(below: &mut Below<'_>, first: u64, allowance_bytes: u64) -> Self {
        let hard_bytes = below.config().client_output_buffer_limit.replica.hard_bytes;
        let share_bytes = below.budget().limit_bytes().unwrap_or(u64::MAX) / PIECE_SHARE;
        Self {
            origin: first,
            capacity_bytes: (below.host.used_memory_bytes() * CAPACITY_FACTOR)
                .max(hard_bytes.saturating_add(allowance_bytes))
                .max(PIECE_MAX_BYTES),
            piece_bytes: share_bytes.clamp(PIECE_MIN_BYTES, PIECE_MAX_BYTES),
            first,
            stored: first,
            requested: first,
            operations: VecDeque::new(),
            has_failed: false,
        }
    }

    fn position_of(&self, offset: u64) -> u64 {
        (offset - self.origin) % self.capacity_bytes
    }

    /// The length of the piece at this offset. A piece does not cross the end of the ring.
    fn piece_at(&self, offset: u64, until: u64) -> u64 {
        until.saturating_sub(offset).min(self.piece_bytes).min(self.capacity_bytes - self.position_of(offset))
    }

    fn write(&mut self, below: &mut Below<'_>, until: u64) {
        let until = until.min(self.first.saturating_add(self.capacity_bytes));
        while !self.has_failed
            && self.operations.iter().filter(|operation| operation.reader.is_none()).count() < WRITES_MAX
        {
            let offset = self.requested;
            let count = self.piece_at(self.requested, until);
            // Few large writes are cheaper, and the stream is only freed in blocks.
            if until.saturating_sub(offset) < self.piece_bytes {
                return;
            }
            let mut bytes = Vec::with_capacity(count as usize);
            while let [slice] = below.stream().bytes().slices(offset + bytes.len() as u64, 1)[..]
                && bytes.len() < count as usize
            {
                bytes.extend_from_slice(&slice[..slice.len().min(count as usize - bytes.len())]);
            }
            if bytes.len() as u64 != count {
                return;
            }
            below.host.spool().submit(SpoolRequest::Write { position: self.position_of(offset), bytes });
            self.operations.push_back(SpoolOperation { reader: None, offset, count });
            self.requested += count;
        }
    }

    fn next_read(&self, base: &Base, replicas: &ReplicaTable) -> Option<SpoolOperation> {
        let kept_from = base.stream().bytes().kept_from();
        replicas.online().iter().find_map(|&handle| {
            let is_in_file = |offset: &u64| (self.first..self.stored.min(kept_from)).contains(offset);
            let offset = replicas.stream_position(handle).filter(is_in_file)?;
            let session = base.session(handle).filter(|session| session.close == Close::No)?;
            let is_ready = session.output.len() as u64 <= 2 * self.piece_bytes
                && self.operations.iter().all(|operation| operation.reader != Some(handle));
            is_ready.then(|| SpoolOperation {
                reader: Some(handle),
                offset,
                count: self.piece_at(offset, self.stored),
            })
        })
    }

    /// Returns the reason of the first failed write.
    fn take_answers(&mut self, below: &mut Below<'_>, replicas: &mut ReplicaTable) -> Option<String> {
        let mut failure = None;
        while let Some(&SpoolOperation { reader, offset, count }) = self.operations.front()
            && let Some(answer) = below.host.spool().next_answer()
        {
            self.operations.pop_front();
            match (reader, answer) {
                (None, _) if self.has_failed => {}
                (None, Ok(_)) => {
                    if std::mem::replace(&mut self.stored, offset + count) == self.origin {
                        below.notice(
                            "Memory is short. The stream for slow replicas waits in a temporary file.",
                        );
                    }
                }
                (None, Err(reason)) => {
                    self.has_failed = true;
                    self.requested = self.stored;
                    failure = Some(reason);
                }
                // The replica has disconnected.
                (Some(handle), _) if replicas.stream_position(handle) != Some(offset) => {}
                (Some(handle), Ok(bytes)) => {
                    below.share_with(handle, &Arc::new(bytes));
                    replicas.sent(handle, 0, count);
                }
                (Some(handle), Err(reason)) => {
                    below.warn(&format!("The temporary file with the stream cannot be read: {reason}. Disconnecting a replica."));
                    below.core_mut().close(handle, Close::Now);
                }
            }
        }
        failure
    }
}
