//! The walk: a snapshot of one moment, taken in small steps while the database changes.
//!
//! ```text
//!  slots and hashes ─────────────────────────────────────────────────▶
//!  passed: nothing to do │ ahead: saved before its first change, or when the walk arrives
//!                      cursor
//! ```
//!
//! An entry ahead has the mark `is_saved` if it is in a batch already, or is newer than the snapshot. The
//! walk removes the marks that it passes, so no entry has one between walks. The cursor is the start of a
//! segment. Segments can split meanwhile, but must not merge across it.

use super::{Database, Found, HashedKey, slot_bits};
use crate::batch::Batch;
use crate::entry::Entry;
use crate::table::Table;

/// The work of looking at an entry or a table, as a number of copied bytes.
const VISIT_BYTES: u64 = 32;

#[derive(Debug)]
pub(super) struct Walk {
    /// One bit for each slot that the walk has not finished.
    remaining: Vec<u64>,
    cursor: HashedKey,
    batch: Batch,
    /// The snapshot is not needed any more. The walk only removes its marks.
    is_abandoned: bool,
}

impl Walk {
    pub fn new(batch: Batch, slots: Vec<u64>) -> Self {
        Self { remaining: slots, cursor: HashedKey::default(), batch, is_abandoned: false }
    }

    pub fn has_slot(&self, slot: u16) -> bool {
        self.remaining[usize::from(slot) / 64] & 1 << (slot % 64) != 0
    }

    /// Whether the snapshot needs a key at this place, unless its entry is marked.
    pub fn is_ahead(&self, place: HashedKey) -> bool {
        !self.is_abandoned && self.has_slot(place.slot) && place.hash >= self.start_of(place.slot)
    }

    fn start_of(&self, slot: u16) -> u64 {
        if slot == self.cursor.slot { self.cursor.hash } else { 0 }
    }

    /// Saves an entry that is ahead and not marked.
    pub fn save(&mut self, entry: &mut Entry, is_changing: bool) {
        self.batch.push(entry, is_changing);
        entry.set_saved(true);
    }

    pub fn finish_slot(&mut self, slot: u16) {
        self.remaining[usize::from(slot) / 64] &= !(1 << (slot % 64));
    }

    /// Takes the table of a slot that is being emptied. Returns it if the snapshot does not need it.
    pub fn keep(&mut self, slot: u16, table: Box<Table<Entry>>) -> Option<Box<Table<Entry>>> {
        let is_needed = !self.is_abandoned && self.has_slot(slot);
        self.finish_slot(slot);
        if !is_needed {
            return Some(table);
        }
        self.batch.push_table(table, self.start_of(slot));
        None
    }

    /// Continues until `budget_bytes` are used up. Returns true at the end.
    pub fn advance(&mut self, tables: &mut [Option<Box<Table<Entry>>>], budget_bytes: &mut u64) -> bool {
        while let Some(slot) = self.next_slot() {
            if *budget_bytes == 0 {
                return false;
            }
            self.cursor = HashedKey { slot, hash: self.start_of(slot) };
            *budget_bytes = budget_bytes.saturating_sub(VISIT_BYTES);
            let Some(Some(table)) = tables.get_mut(usize::from(slot)) else {
                self.finish_slot(slot);
                continue;
            };
            let hash = self.cursor.hash;
            table.prefetch_segment(hash);
            if !self.is_abandoned && !self.save_segment(table, budget_bytes) {
                return false;
            }
            table.visit_segment(hash, |entry| {
                entry.set_saved(false);
                *budget_bytes = budget_bytes.saturating_sub(VISIT_BYTES);
                true
            });
            match table.segment_end(hash) {
                Some(next) => self.cursor.hash = next,
                None => self.finish_slot(slot),
            }
        }
        true
    }

    /// Saves at least one entry of the segment at the cursor. Returns false if others may be left.
    fn save_segment(&mut self, table: &mut Table<Entry>, budget_bytes: &mut u64) -> bool {
        table.read_segment(self.cursor.hash, |entry| entry.prefetch_value());
        table.visit_segment(self.cursor.hash, |entry| {
            if entry.is_saved() {
                return true;
            }
            let before = self.batch.weight();
            self.save(entry, false);
            *budget_bytes = budget_bytes.saturating_sub(self.batch.weight() - before);
            *budget_bytes > 0
        })
    }

    fn next_slot(&self) -> Option<u16> {
        let first = usize::from(self.cursor.slot) / 64;
        let index = first + self.remaining[first..].iter().position(|&word| word != 0)?;
        Some((index * 64) as u16 + self.remaining[index].trailing_zeros() as u16)
    }

    pub fn weight(&self) -> u64 {
        self.batch.weight()
    }

    pub fn take_batch(&mut self) -> Option<Batch> {
        let empty = (self.weight() > 0).then(|| self.batch.successor())?;
        Some(std::mem::replace(&mut self.batch, empty))
    }

    pub fn abandon(&mut self) {
        self.is_abandoned = true;
    }
}

impl Database {
    #[inline]
    pub(super) fn save_before_change(&mut self, found: Found) {
        if self.walk.is_some() {
            self.save(found);
        }
    }

    #[inline(never)]
    fn save(&mut self, found: Found) {
        if self.is_unsaved(found)
            && let (Some(walk), Some(table)) = (&mut self.walk, &mut self.tables[usize::from(found.slot())])
        {
            walk.save(&mut table.item_mut(found.position()), true);
        }
    }

    #[inline]
    pub(super) fn is_ahead(&self, place: HashedKey) -> bool {
        self.walk.as_ref().is_some_and(|walk| walk.is_ahead(place))
    }

    /// Begins a walk over all keys, or over those of some slots. Returns their number.
    pub(crate) fn begin_walk(&mut self, first: Batch, ranges: Option<&[(u16, u16)]>) -> usize {
        debug_assert!(self.walk.is_none());
        let mut slots = self.occupied.clone();
        let mut count = self.length;
        if let Some(ranges) = ranges {
            slots.iter_mut().zip(slot_bits(ranges)).for_each(|(word, wanted)| *word &= wanted);
            count =
                ranges.iter().flat_map(|&(first, last)| first..=last).map(|slot| self.slot_len(slot)).sum();
        }
        self.walk = (count > 0).then(|| Box::new(Walk::new(first, slots)));
        count
    }

    /// Continues the walk within a budget of copied bytes, and hands out what is saved.
    /// Returns true if the walk is over.
    pub(crate) fn continue_walk(&mut self, budget_bytes: &mut u64, take: &mut dyn FnMut(Batch)) -> bool {
        let Some(walk) = &mut self.walk else { return true };
        let is_over = walk.advance(&mut self.tables, budget_bytes);
        walk.take_batch().into_iter().for_each(take);
        if is_over {
            self.walk = None;
        }
        is_over
    }

    /// Whether the running snapshot still needs an entry.
    pub(crate) fn is_unsaved(&self, found: Found) -> bool {
        self.is_ahead(found.place()) && !self.entry(found).is_saved()
    }

    /// Gives the running snapshot the plain form of an entry that it needs, before its walk arrives there.
    pub(crate) fn save_early(&mut self, found: Found, mut plain: Entry) {
        self.walk.iter_mut().for_each(|walk| walk.save(&mut plain, true));
        self.entry_to_reform(found).set_saved(true);
    }

    pub(crate) fn abandon_walk(&mut self) {
        self.walk.iter_mut().for_each(|walk| walk.abandon());
    }

    /// The size of the saved keys that were not handed out yet, in bytes.
    pub(crate) fn saved_weight(&self) -> u64 {
        self.walk.as_ref().map_or(0, |walk| walk.weight())
    }
}
