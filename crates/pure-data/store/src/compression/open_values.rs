//! Closes the values that commands have opened, so that reads cannot undo the compression.
//!
//! The keys wait in a queue. The first one is closed when the queue is full, unless a command has used it
//! again. It then goes to the end. So the values that are read most often stay open.

use super::Usage;
use crate::database::Database;
use crate::entry::Entry;
use std::collections::VecDeque;

/// Open values can take this part of the saved memory, and at least `LIMIT_MIN_BYTES`.
const SAVED_SHARE: u64 = 12;
const LIMIT_MIN_BYTES: u64 = 256 << 10;
/// The memory of an open value and its place in the queue, besides the bytes of the value and the key.
const OVERHEAD_BYTES: usize = 96;
/// The work of closing one value.
const CLOSING_WORK: u64 = 8;
/// The number of used values that one new key can move to the end. Further ones are closed too.
const REPRIEVES_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct OpenValues {
    queue: VecDeque<OpenKey>,
    bytes: u64,
    limit_bytes: u64,
}

/// The key may have changed since. The sweep closes a value that has got another key.
#[derive(Debug)]
struct OpenKey {
    database: usize,
    key: Box<[u8]>,
    bytes: u64,
}

impl OpenValues {
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn set_limit(&mut self, usage: Usage) {
        self.limit_bytes = usage.plain_bytes.saturating_sub(usage.frame_bytes) / SAVED_SHARE;
        if self.queue.len() < self.queue.capacity() / 4 {
            self.queue.shrink_to(2 * self.queue.len());
        }
    }

    pub fn add(&mut self, databases: &mut [Database], database: usize, key: &[u8], plain_bytes: usize) {
        let bytes = (plain_bytes + key.len() + OVERHEAD_BYTES) as u64;
        let mut reprieves = 0;
        while self.bytes + bytes > self.limit_bytes.max(LIMIT_MIN_BYTES)
            && let Some(first) = self.queue.pop_front()
        {
            let stays = first.visit(databases, |entry| {
                let stays = entry.replace_use(false) == Some(true) && reprieves < REPRIEVES_MAX;
                if !stays {
                    entry.close();
                }
                stays
            });
            if stays == Some(true) {
                reprieves += 1;
                self.queue.push_back(first);
            } else {
                self.bytes -= first.bytes;
            }
        }
        self.bytes += bytes;
        self.queue.push_back(OpenKey { database, key: key.into(), bytes });
    }

    /// Closes values until enough is free or the work is spent.
    pub fn close(&mut self, databases: &mut [Database], wanted_bytes: u64, work: u64) {
        let mut freed_bytes = 0;
        for _ in 0..work / CLOSING_WORK {
            let Some(first) = self.queue.pop_front() else { break };
            self.bytes -= first.bytes;
            let close = |entry: &mut Entry| entry.replace_use(false).map(|_| entry.close());
            freed_bytes += first.visit(databases, close).flatten().map_or(0, |()| first.bytes);
            if freed_bytes >= wanted_bytes {
                break;
            }
        }
    }

    /// Empties the queue, and passes its entries with their databases to `visit`.
    pub fn drain(&mut self, databases: &mut [Database], mut visit: impl FnMut(usize, &mut Entry)) {
        self.bytes = 0;
        for open in self.queue.drain(..) {
            open.visit(databases, |entry| visit(open.database, entry));
        }
    }
}

impl OpenKey {
    fn visit<R>(&self, databases: &mut [Database], visit: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        databases[self.database].entry_to_move(&self.key).map(|mut entry| visit(&mut entry))
    }
}
