//! Closes the values that commands have opened, so that reads cannot undo the compression.
//!
//! A key that is read for the first time joins a short queue. So its value is closed again while it is still
//! in the processor's cache, and a scan displaces no popular value. A key that is soon opened again joins the
//! long queue.
//!
//! The first key of a full queue is closed, unless a command has used it again. It then goes to the end of
//! the long queue. So the values that are read most often stay open. The design follows S3-FIFO (Yang et al.,
//! 2023).

use super::Usage;
use crate::database::{Database, Handle};
use crate::entry::Entry;
use std::collections::VecDeque;

/// The long queue can take this part of the saved memory, and at least `LONG_MIN_BYTES`.
const SAVED_SHARE: u64 = 8;
const LONG_MIN_BYTES: u64 = 192 << 10;
const SHORT_BYTES: u64 = 64 << 10;
/// The memory of an open value and its place in the queue, besides the bytes of the value.
const OVERHEAD_BYTES: usize = 96;
/// One recently opened key is remembered for this many bytes of the long queue.
const BYTES_PER_RECENT_KEY: u64 = 512;
/// The number of used values that one new key can move to the end. Further ones are closed too.
const REPRIEVES_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct OpenValues {
    short: Queue,
    long: Queue,
    saved_share_bytes: u64,
    /// One byte of the hash of each recently opened key. Other bits of the hash give its index.
    recent: Vec<u8>,
}

#[derive(Debug, Default)]
struct Queue {
    keys: VecDeque<OpenKey>,
    bytes: u64,
}

/// The key may have changed since. The upkeep closes a value that has got another key.
#[derive(Debug)]
struct OpenKey {
    database: usize,
    handle: Handle,
    bytes: u64,
}

impl OpenValues {
    pub fn is_empty(&self) -> bool {
        self.short.keys.is_empty() && self.long.keys.is_empty()
    }

    pub fn bytes(&self) -> u64 {
        self.short.bytes + self.long.bytes
    }

    pub fn set_limit(&mut self, usage: Usage) {
        self.saved_share_bytes = usage.plain_bytes.saturating_sub(usage.frame_bytes) / SAVED_SHARE;
        let keys = &mut self.long.keys;
        if keys.len() < keys.capacity() / 4 {
            keys.shrink_to(2 * keys.len());
        }
    }

    pub fn add(&mut self, databases: &mut [Database], database: usize, handle: Handle, plain_bytes: usize) {
        let bytes = (plain_bytes + OVERHEAD_BYTES) as u64;
        let is_recent = self.remember(handle.identity());
        let mut reprieves = 0;
        while let Some(first) = self.pop_excess(bytes) {
            let stays = first.visit(databases, |entry| {
                let stays = entry.replace_use(false) == Some(true) && reprieves < REPRIEVES_MAX;
                if !stays {
                    entry.close();
                }
                stays
            });
            if stays == Some(true) {
                reprieves += 1;
                self.long.push(first);
            }
        }
        let queue = if is_recent { &mut self.long } else { &mut self.short };
        queue.push(OpenKey { database, handle, bytes });
    }

    /// Returns the freed bytes, or `None` if the queues are empty.
    pub fn close_first(&mut self, databases: &mut [Database]) -> Option<u64> {
        let first = self.short.pop().or_else(|| self.long.pop())?;
        let close = |entry: &mut Entry| entry.replace_use(false).map(|_| entry.close());
        Some(first.visit(databases, close).flatten().map_or(0, |()| first.bytes))
    }

    fn long_limit_bytes(&self) -> u64 {
        self.saved_share_bytes.max(LONG_MIN_BYTES)
    }

    /// Notes that a key is opened. Returns whether that has probably happened a short time ago too.
    fn remember(&mut self, hash: u64) -> bool {
        let length = (self.long_limit_bytes() / BYTES_PER_RECENT_KEY) as usize;
        if !(length / 2..=length * 2).contains(&self.recent.len()) {
            self.recent = vec![0; length];
        }
        let index = (hash >> 8) as usize % self.recent.len();
        std::mem::replace(&mut self.recent[index], hash as u8) == hash as u8
    }

    /// The first key of a queue that has no room for a new value of this size.
    fn pop_excess(&mut self, new_bytes: u64) -> Option<OpenKey> {
        let long_limit_bytes = self.long_limit_bytes();
        self.short
            .pop_above(SHORT_BYTES.saturating_sub(new_bytes))
            .or_else(|| self.long.pop_above(long_limit_bytes.saturating_sub(new_bytes)))
    }
}

impl Queue {
    fn push(&mut self, open: OpenKey) {
        self.bytes += open.bytes;
        self.keys.push_back(open);
    }

    fn pop(&mut self) -> Option<OpenKey> {
        let first = self.keys.pop_front()?;
        self.bytes -= first.bytes;
        Some(first)
    }

    fn pop_above(&mut self, limit_bytes: u64) -> Option<OpenKey> {
        if self.bytes > limit_bytes { self.pop() } else { None }
    }
}

impl OpenKey {
    fn visit<R>(&self, databases: &mut [Database], visit: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        let database = &mut databases[self.database];
        database.find_handle(self.handle).map(|found| visit(&mut database.entry_to_reform(found)))
    }
}
