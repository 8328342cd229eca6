//! The passes of a listing over its database.
//!
//! ```text
//!  Keeping ── too many matches ──▶ Counting ──▶ Streaming ──▶ Supplying
//!     └── all matches fit ──▶ Freeing           ▲ the first phase if the count is known
//! ```
//!
//! A pass visits the keys by slot and hash, and skips those in the journal. Every other key matches now if
//! and only if it matched at the first moment. The first pass counts a key that it will skip when that key
//! enters the journal.

use super::journal::Journal;
use super::queue::Queue;
use super::{Lifetime, lifetime};
use crate::database::{Database, HashedKey};
use crate::entry::Entry;
use crate::hasher::Hasher;
use crate::table::{Item, ItemRef, Table};
use shoal_protocol::Reply;
use shoal_protocol::glob::{Case, matches};

/// The least work of looking at a key or a segment, as a number of written bytes.
const VISIT_BYTES: usize = 32;
/// The work of removing a key from the journal.
const POP_BYTES: usize = 4 * VISIT_BYTES;
/// The first pass keeps its matches while they fit into this number of slices.
const KEPT_SLICES: usize = 4;

/// The keys that a listing wants.
#[derive(Debug)]
pub(super) struct Selection {
    /// `None` matches all keys.
    pub pattern: Option<Box<[u8]>>,
    /// One bit for each table.
    pub slots: Vec<u64>,
    pub expired_at_ms: Option<u64>,
}

impl Selection {
    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        self.pattern.as_deref().is_none_or(|pattern| matches(pattern, key, Case::Sensitive))
    }

    #[inline]
    fn is_alive(&self, lifetime: Lifetime) -> bool {
        lifetime.is_some_and(|end_ms| self.expired_at_ms.is_none_or(|at_ms| end_ms > at_ms))
    }

    fn has_slot(&self, slot: u16) -> bool {
        self.slots.get(usize::from(slot) / 64).is_some_and(|word| word & (1 << (slot % 64)) != 0)
    }

    fn next_slot(&self, from: u16) -> Option<u16> {
        let mut index = usize::from(from) / 64;
        let mut bits = self.slots.get(index)? & (u64::MAX << (from % 64));
        while bits == 0 {
            index += 1;
            bits = *self.slots.get(index)?;
        }
        Some((index * 64) as u16 + bits.trailing_zeros() as u16)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The first pass counts the matches and keeps them.
    Keeping,
    /// The first pass only counts the matches.
    Counting,
    /// The second pass finds the matches as fast as they are written.
    Streaming,
    /// The journal supplies the keys that the second pass has skipped.
    Supplying,
    /// The first pass has kept all matches. The journal is freed in steps.
    Freeing,
}

#[derive(Debug)]
pub(super) struct State {
    selection: Selection,
    phase: Phase,
    /// The first place that the pass has not visited.
    cursor: HashedKey,
    count: usize,
    has_written_header: bool,
    queue: Queue,
    journal: Journal,
}

impl State {
    /// `count` is the number of matches, if it is known.
    pub fn new(selection: Selection, count: Option<usize>, hasher: Hasher) -> Self {
        let mut state = Self {
            selection,
            phase: if count.is_some() { Phase::Streaming } else { Phase::Keeping },
            cursor: HashedKey::default(),
            count: count.unwrap_or(0),
            has_written_header: false,
            queue: Queue::default(),
            journal: Journal::new(hasher),
        };
        state.enter_slot(0);
        state
    }

    pub fn held_bytes(&self) -> usize {
        let Selection { pattern, slots, .. } = &self.selection;
        let selection_bytes = pattern.as_deref().map_or(0, <[u8]>::len) + size_of_val(slots.as_slice());
        size_of::<Self>() + selection_bytes + self.queue.held_bytes() + self.journal.held_bytes()
    }

    pub fn reads_database(&self) -> bool {
        self.is_counting() || self.phase == Phase::Streaming
    }

    fn is_counting(&self) -> bool {
        matches!(self.phase, Phase::Keeping | Phase::Counting)
    }

    /// Records a change of a key, if it would mislead a pass.
    pub fn record(&mut self, place: HashedKey, key: &[u8], before: Lifetime, after: Lifetime) {
        let was_listed = self.selection.is_alive(before);
        let is_ahead = (place.slot, place.hash) >= (self.cursor.slot, self.cursor.hash);
        // A second pass can follow the first, so the first needs the keys behind its cursor too.
        let is_needed = self.is_counting() || self.phase == Phase::Streaming && is_ahead;
        let misleads = is_needed
            && was_listed != self.selection.is_alive(after)
            && self.selection.has_slot(place.slot)
            && self.selection.matches(key);
        if !misleads {
            return;
        }
        let is_new = self.journal.record(place.hash, key, was_listed);
        if is_new && was_listed && is_ahead && self.is_counting() {
            self.accept(key);
        }
    }

    /// Works for about `slice_bytes`, but not while that many bytes wait to be written.
    pub fn advance(&mut self, database: Option<&Database>, slice_bytes: usize) {
        if self.queue.waiting_bytes() < slice_bytes {
            self.queue.compact();
        }
        let mut work_bytes = 0;
        while work_bytes < slice_bytes && (self.is_counting() || self.queue.waiting_bytes() < slice_bytes) {
            if self.reads_database() {
                let Some(database) = database else { return };
                work_bytes += self.continue_pass(database, slice_bytes);
            } else if self.journal.is_empty() {
                return;
            } else {
                self.journal.pop((self.phase == Phase::Supplying).then_some(&mut self.queue));
                work_bytes += POP_BYTES;
            }
        }
    }

    /// Writes about `slice_bytes` of the found keys. Returns true at the end of the listing.
    pub fn write(&mut self, reply: &mut Reply<'_>, slice_bytes: usize) -> bool {
        if self.is_counting() {
            return false;
        }
        if !std::mem::replace(&mut self.has_written_header, true) {
            reply.array(self.count);
        }
        let left_bytes = self.queue.waiting_bytes().saturating_sub(slice_bytes);
        while self.queue.waiting_bytes() > left_bytes {
            let Some(key) = self.queue.pop() else { break };
            reply.bulk(key);
        }
        !self.reads_database() && self.journal.is_empty() && self.queue.waiting_bytes() == 0
    }

    /// Visits the segment at the cursor, or a part of it. Returns the work in bytes.
    fn continue_pass(&mut self, database: &Database, slice_bytes: usize) -> usize {
        let (work_bytes, next) = match database.table(self.cursor.slot) {
            Some(table) => self.visit_segment(table, database.hasher, slice_bytes),
            None => (0, None),
        };
        if self.phase == Phase::Keeping
            && self.queue.waiting_bytes() > slice_bytes.saturating_mul(KEPT_SLICES)
        {
            self.phase = Phase::Counting;
            self.queue = Queue::default();
        }
        match next {
            Some(hash) => self.cursor.hash = hash,
            None => self.enter_slot(self.cursor.slot + 1),
        }
        VISIT_BYTES + work_bytes
    }

    /// Returns the work in bytes, and the hash at which the pass continues in this table.
    fn visit_segment(
        &mut self,
        table: &Table<Entry>,
        hasher: Hasher,
        slice_bytes: usize,
    ) -> (usize, Option<u64>) {
        let from = self.cursor.hash;
        let mut keys = 0_usize;
        let mut segment_bytes = 0_usize;
        let mut work_bytes = 0_usize;
        table.prefetch_segment(from);
        table.read_segment(from, |entry| {
            keys += 1;
            segment_bytes += entry.key().len().max(VISIT_BYTES);
        });
        // The segment has merged across the cursor, or the last visit has ended inside it.
        let is_begun = table.segment_start(from) < from;
        let visit = |entry: ItemRef<'_, Entry>| {
            let key = entry.key();
            work_bytes += key.len().max(VISIT_BYTES);
            if self.selection.matches(key)
                && self.selection.is_alive(lifetime(entry.expiry_ms()))
                && (!is_begun || hasher.hash(key) >= from)
                && !self.journal.contains(key)
            {
                self.accept(key);
            }
        };
        let next = if segment_bytes <= slice_bytes {
            table.read_segment(from, visit);
            table.segment_end(from)
        } else {
            // Only a scan can end inside a segment. It is slower, because it sorts the keys.
            let count = slice_bytes / segment_bytes.div_ceil(keys);
            let cursor = table.scan(from.reverse_bits(), count, false, visit);
            (cursor != 0).then_some(cursor.reverse_bits())
        };
        (work_bytes, next)
    }

    /// Takes a key that belongs to the reply.
    #[inline]
    fn accept(&mut self, key: &[u8]) {
        self.count += usize::from(self.is_counting());
        if self.phase != Phase::Counting {
            self.queue.push(key);
        }
    }

    /// Moves the cursor to the first wanted slot from `from` on, or ends the pass.
    fn enter_slot(&mut self, from: u16) {
        match (self.selection.next_slot(from), self.phase) {
            (Some(slot), _) => self.cursor = HashedKey { hash: 0, slot },
            (None, Phase::Keeping) => self.phase = Phase::Freeing,
            (None, Phase::Counting) => {
                self.phase = Phase::Streaming;
                self.enter_slot(0);
            }
            (None, _) => self.phase = Phase::Supplying,
        }
    }
}
