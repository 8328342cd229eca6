//! The memory that a database has given up.

use crate::account::Kept;
use crate::entry::Entry;
use crate::field_expiry::FieldExpiry;
use crate::labels::Labels;
use crate::removed::Removed;
use crate::table::Table;
use std::sync::Arc;

const MEASURED_KEYS_PER_STEP: usize = 64;

/// Unused memory that may take long to free. The shell can free it on another thread.
#[derive(Debug)]
pub enum Garbage {
    /// Complete tables, and the lists of their keys.
    Tables(Vec<Box<Table<Entry>>>, Lists),
    Entry(Entry),
    Removed(Removed),
    /// One of the others, which counts for an account until it is free.
    Counted(Arc<Kept>),
}

/// The lists in which a database has some of its keys a second time.
#[derive(Debug, Default)]
pub struct Lists {
    /// The hashes and the streams with expiring parts.
    pub(crate) expiries: [FieldExpiry; 2],
    pub(crate) labels: Labels,
    pub(crate) indexes: Option<Removed>,
}

impl Garbage {
    pub fn objects(&self) -> usize {
        match self {
            Self::Tables(tables, _) => tables.iter().map(|table| table.len()).sum(),
            Self::Entry(_) | Self::Removed(_) => 1,
            Self::Counted(kept) => kept.contents().objects(),
        }
    }

    /// The approximate number of allocations to free.
    pub fn cost(&self) -> usize {
        match self {
            Self::Tables(tables, _) => tables.iter().map(|table| table.len()).sum(),
            Self::Entry(entry) => entry.free_effort(),
            Self::Removed(removed) => removed.effort,
            Self::Counted(kept) => kept.contents().cost(),
        }
    }

    /// Returns the bytes of the next part, and whether more parts follow. `part` and `cursor` begin at 0.
    pub(crate) fn measure(&self, part: &mut usize, cursor: &mut u64) -> (usize, bool) {
        let (tables, lists) = match self {
            Self::Tables(tables, lists) => (tables, lists),
            Self::Entry(entry) => return entry.measure(part),
            Self::Removed(removed) => return (removed.size_bytes, false),
            Self::Counted(_) => return (0, false),
        };
        let Some(keys) = tables.get(*part) else {
            let expiry_bytes: usize = lists.expiries.iter().map(FieldExpiry::size_bytes).sum();
            let index_bytes = lists.indexes.as_ref().map_or(0, |indexes| indexes.size_bytes);
            return (expiry_bytes + lists.labels.size_bytes() + index_bytes, false);
        };
        let mut bytes = if *cursor == 0 { size_of::<Table<Entry>>() + keys.size_bytes() } else { 0 };
        *cursor = keys.scan(*cursor, MEASURED_KEYS_PER_STEP, false, |entry| bytes += entry.size_bytes(0));
        *part += usize::from(*cursor == 0);
        (bytes, true)
    }
}
