//! Reads cold values in the background, before a command or a snapshot needs them.

use super::disk::{PAGE_BYTES, Transfer};
use super::record::{Extent, Owner};
use super::scan::find_entry;
use super::segment::Books;
use crate::database::{Database, Found};
use crate::entry::Entry;
use crate::table::Item;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A snapshot has this many reads at a time, unless they reach this size.
const PARALLEL_MAX: usize = 64;
const PARALLEL_MAX_BYTES: usize = 1 << 20;
/// The shell has buffers for at most this many reads at a time.
const TRANSFERS_MAX: usize = 256;

/// The reads for the commands that wait.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// By the number of the segment and the offset.
    running: BTreeMap<(u64, u32), Read>,
    /// The plain size of these values.
    plain_bytes: u64,
}

#[derive(Debug)]
struct Read {
    owner: Owner,
    extent: Extent,
    plain_bytes: u64,
    transfer: Arc<Transfer>,
}

/// The reads for which one request waits.
#[derive(Debug, Default)]
pub struct Demand {
    transfers: Vec<Arc<Transfer>>,
    plain_bytes: u64,
    /// Too many reads were running, so some of those for this request have not begun.
    is_partial: bool,
}

/// Reads the cold values of a snapshot's batch, on the thread of that snapshot.
#[derive(Debug, Default)]
pub(crate) struct ParallelReads {
    running: Vec<(Entry, Arc<Transfer>)>,
    bytes: usize,
}

impl Demand {
    /// Whether the request needs no read.
    pub fn is_empty(&self) -> bool {
        self.transfers.is_empty()
    }

    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Whether all its reads have ended.
    pub fn is_met(&mut self) -> bool {
        self.transfers.retain(|transfer| !transfer.has_ended());
        self.is_empty()
    }
}

impl Reads {
    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// The most memory that the running reads take. The disk reads whole pages.
    pub fn memory_max_bytes(&self) -> u64 {
        2 * self.plain_bytes + (2 * PAGE_BYTES * self.running.len().min(TRANSFERS_MAX)) as u64
    }

    pub fn oldest(&self) -> Option<&Arc<Transfer>> {
        self.running.values().next().map(|read| &read.transfer)
    }

    /// Queues the read of a value that is cold and closed. A request gets `max_bytes` of such values, and all
    /// requests together twice that.
    pub fn begin(
        &mut self,
        database: &Database,
        found: Found,
        demand: &mut Demand,
        max_bytes: u64,
        books: &Books,
    ) {
        let entry = database.entry(found);
        let Some(cold) = entry.cold() else { return };
        let Some(residents) = database.residents() else { return };
        if cold.is_open || demand.plain_bytes >= max_bytes {
            return;
        }
        let plain_bytes = cold.plain_bytes as u64;
        demand.plain_bytes += plain_bytes;
        let place = (cold.segment.number, cold.extent.offset);
        if let Some(read) = self.running.get(&place) {
            return demand.transfers.push(Arc::clone(&read.transfer));
        }
        if self.plain_bytes >= 2 * max_bytes {
            demand.is_partial = true;
            return demand.transfers.extend(self.oldest().cloned());
        }
        let transfer = cold.segment.begin_read(cold.extent);
        if transfer.has_ended() {
            return open(&entry, &transfer);
        }
        books.reads.add(1);
        demand.transfers.push(Arc::clone(&transfer));
        self.plain_bytes += plain_bytes;
        let owner = Owner { database: residents.number, handle: found.handle() };
        self.running.insert(place, Read { owner, extent: cold.extent, plain_bytes, transfer });
    }

    /// Opens the values that have arrived, if their entries still point to these records.
    pub fn end(&mut self, databases: &mut [Database]) {
        self.running.retain(|&(segment, _), read| {
            if !read.transfer.has_ended() {
                return true;
            }
            self.plain_bytes -= read.plain_bytes;
            if let Some((index, found)) = find_entry(databases, read.owner, segment, read.extent) {
                let mut entry = databases[index].entry_to_reform(found);
                open(&entry, &read.transfer);
                entry.set_recent(true);
            }
            false
        });
    }
}

impl ParallelReads {
    /// Passes an entry to `visit`, now or in a later call. A cold one is passed in its plain form.
    pub fn visit(&mut self, entry: &Entry, visit: &mut impl FnMut(&Entry)) {
        let Some(cold) = entry.cold().filter(|cold| !cold.is_open) else { return visit(entry) };
        let mut copy = entry.copied(entry.key());
        copy.set_access(entry.access());
        self.running.push((copy, cold.segment.begin_read(cold.extent)));
        self.bytes += cold.extent.length as usize;
        if self.running.len() >= PARALLEL_MAX || self.bytes >= PARALLEL_MAX_BYTES {
            self.finish(visit);
        }
    }

    /// Passes the remaining entries to `visit`.
    pub fn finish(&mut self, visit: &mut impl FnMut(&Entry)) {
        self.bytes = 0;
        for (entry, transfer) in self.running.drain(..) {
            let Some(cold) = entry.cold() else {
                visit(&entry);
                continue;
            };
            cold.segment.file.wait(&transfer);
            cold.segment.with_record(cold.extent, Some(&transfer), |record| {
                visit(&cold.segment.to_plain(&entry, record));
            });
        }
    }
}

fn open(entry: &Entry, read: &Transfer) {
    if let Some(cold) = entry.cold().filter(|cold| !cold.is_open) {
        cold.segment.with_record(cold.extent, Some(read), |record| cold.segment.open(entry, record));
    }
}
