//! The commands for the append-only file that the shell has not received yet.

use super::encoded;
use shoal_config::Config;
use shoal_formats::ReplicationPlace;
use shoal_formats::aof::{BlockHead, PREVIOUS_SIZE_PREFIX};
use shoal_protocol::Pieces;
use shoal_state_machine::Now;

/// The maximum capacity that the buffer keeps after any flush.
const BUFFER_KEPT_BYTES: usize = 1024 * 1024;
/// It keeps up to this much while each flush uses a quarter of it, because new pages are expensive.
const BUSY_BUFFER_KEPT_BYTES: usize = 8 * 1024 * 1024;

#[derive(Debug, Default)]
pub struct AofBuffer {
    /// A loaded command had the result that only Redis gives. Once Shoal has continued these files, a load
    /// would give another one, so they need a new base first.
    pub has_result_of_sender: bool,
    /// A file is open and receives the effects.
    is_open: bool,
    buffer: Pieces,
    /// The limit for large values in the buffer and in the shell's queue. Further ones are copied.
    shared_max_bytes: usize,
    /// The length of the timestamp at the start of the buffer.
    /// Tools cut a file there, so it stays outside of the block.
    timestamp_bytes: usize,
    /// The size of the previous file of commands, until the open one states it.
    previous_size: Option<u64>,
    /// The total number of bytes that were taken from the buffer.
    taken_bytes: u64,
    /// The bytes among them that wait for the disk.
    queued_bytes: u64,
    /// The memory in which the shell keeps them.
    queue_memory_bytes: u64,
    /// The last database that a `SELECT` in the file has selected.
    selected_database: Option<usize>,
    /// The time for the timestamp of the next command, in seconds since 1970.
    /// `None` if `aof-timestamp-enabled` is off.
    now_s: Option<u64>,
    /// The last timestamp in the file, in seconds since 1970.
    noted_s: u64,
    /// The position in the replication stream that a reader of the file computes for its end.
    place: Option<ReplicationPlace>,
    /// The open file is older than this process, and states a position. It can be wrong for the next command.
    has_old_place: bool,
}

impl AofBuffer {
    #[inline]
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// The total number of recorded bytes, including those in the buffer.
    #[inline]
    pub fn position(&self) -> u64 {
        self.taken_bytes + self.buffer.len() as u64
    }

    /// The bytes that are not in the file yet.
    pub fn waiting_bytes(&self) -> u64 {
        self.buffer.len() as u64 + self.queued_bytes
    }

    pub fn memory_bytes(&self) -> u64 {
        self.buffer.memory_bytes() as u64 + self.queue_memory_bytes
    }

    /// Sets the time for the timestamps of the commands that follow.
    #[inline]
    pub fn set_time(&mut self, config: &Config, now: Now) {
        self.now_s = config.aof_timestamp_enabled.then(|| now.unix_s());
    }

    /// Takes effects for the file that was loaded at the start.
    pub fn open(&mut self) {
        self.is_open = true;
    }

    /// Records that the loaded file states a position in the replication stream.
    pub fn set_old_place(&mut self, has_old_place: bool) {
        self.has_old_place = has_old_place;
    }

    /// Takes effects for an empty file, which may follow a file of commands with this size.
    pub fn open_empty(&mut self, previous_size: Option<u64>) {
        self.close();
        self.previous_size = previous_size;
        self.is_open = true;
        self.noted_s = 0;
    }

    /// Takes no more effects, and discards the buffer. Returns whether a file was open.
    pub fn close(&mut self) -> bool {
        self.buffer = Pieces::default();
        self.selected_database = None;
        self.place = None;
        self.has_old_place = false;
        self.timestamp_bytes = 0;
        self.queue_memory_bytes = 0;
        std::mem::take(&mut self.is_open)
    }

    /// Adds loaded commands that were cut off the file, because their checksum had covered lost bytes.
    pub fn append_again(&mut self, commands: &[u8]) {
        self.buffer.extend(commands);
    }

    /// Makes the buffer a block with a checksum. The disk has all bytes up to the position `synced_bytes`.
    pub fn seal(&mut self, synced_bytes: u64) {
        if let Some(size) = self.previous_size.take() {
            self.insert(format!("{PREVIOUS_SIZE_PREFIX}{size}\r\n").as_bytes());
        }
        let unsynced_bytes = self.taken_bytes.saturating_sub(synced_bytes) + self.timestamp_bytes as u64;
        let head = match self.buffer.as_slice() {
            Some(bytes) => BlockHead::of(&[&bytes[self.timestamp_bytes..]], unsynced_bytes),
            None => {
                BlockHead::of(&Vec::from_iter(self.buffer.slices_after(self.timestamp_bytes)), unsynced_bytes)
            }
        };
        self.insert(&head.to_line());
    }

    /// Removes the bytes for the shell. The caller returns them with [`AofBuffer::written`].
    pub fn take(&mut self) -> Pieces {
        self.taken_bytes = self.position();
        self.timestamp_bytes = 0;
        std::mem::take(&mut self.buffer)
    }

    /// Reuses the memory of bytes that the shell has received.
    pub fn written(&mut self, mut bytes: Pieces, queued_bytes: u64, queue_memory_bytes: u64) {
        self.queued_bytes = queued_bytes;
        self.queue_memory_bytes = queue_memory_bytes;
        let own_bytes = bytes.len() - bytes.shared_bytes();
        if bytes.capacity_bytes() <= (4 * own_bytes).clamp(BUFFER_KEPT_BYTES, BUSY_BUFFER_KEPT_BYTES) {
            bytes.clear();
            self.buffer = bytes;
        }
    }

    pub(super) fn set_shared_max_bytes(&mut self, max_bytes: usize) {
        self.shared_max_bytes = max_bytes;
    }

    /// Adds a command to the buffer. `command` is the command in the format of the file.
    pub(super) fn append(&mut self, database: usize, command: &Pieces) {
        if let Some(now_s) = self.now_s.filter(|now_s| *now_s > self.noted_s && self.is_empty()) {
            self.noted_s = now_s;
            self.buffer.extend(format!("#TS:{now_s}\r\n").as_bytes());
            self.timestamp_bytes = self.buffer.len();
        }
        let start = self.buffer.len();
        if self.selected_database != Some(database) {
            self.selected_database = Some(database);
            self.buffer.extend(&encoded(&["SELECT", &database.to_string()]));
        }
        let queued_bytes = usize::try_from(self.queued_bytes).unwrap_or(usize::MAX);
        self.buffer.append(command, self.shared_max_bytes.saturating_sub(queued_bytes));
        if let Some(place) = &mut self.place {
            place.offset += (self.buffer.len() - start) as u64;
        }
    }

    /// Notes the position in the replication stream, unless a reader of the file can compute it. After a
    /// restart, replication can then continue from there. Call it only between commands: all effects in the
    /// buffer must also be in the stream.
    pub(super) fn note_place(&mut self, place: Option<ReplicationPlace>) {
        if !self.is_open {
            return;
        }

        let had_old_place = std::mem::take(&mut self.has_old_place);
        let computed = std::mem::replace(&mut self.place, place);
        if computed == place && !had_old_place {
            return;
        }
        let is_replaced = self.buffer.is_empty() && place.is_some();
        if (computed.is_some() || had_old_place) && !is_replaced {
            // The old position ends before the commands in the buffer, because a crash can cut the file after
            // any of them.
            self.insert(ReplicationPlace::END);
        }
        if let Some(place) = place {
            self.buffer.extend(place.to_string().as_bytes());
        }
    }

    /// Puts an annotation before the buffered commands.
    fn insert(&mut self, line: &[u8]) {
        self.buffer.insert(self.timestamp_bytes, line);
    }
}
