//! The memory that a database has given up.

use crate::account::Kept;
use crate::entry::Entry;
use crate::field_expiry::FieldExpiry;
use crate::table::Table;
use std::sync::Arc;

const MEASURED_KEYS_PER_STEP: usize = 64;

/// Unused memory that may take long to free. The shell can free it on another thread.
#[derive(Debug)]
pub enum Garbage {
    /// Complete tables, and the lists of their hashes and streams with expiring parts.
    Tables(Vec<Box<Table<Entry>>>, [FieldExpiry; 2]),
    Entry(Entry),
    /// One of the others, which counts for an account until it is free.
    Counted(Arc<Kept>),
}

impl Garbage {
    pub fn objects(&self) -> usize {
        match self {
            Self::Tables(tables, _) => tables.iter().map(|table| table.len()).sum(),
            Self::Entry(_) => 1,
            Self::Counted(kept) => kept.contents().objects(),
        }
    }

    /// The approximate number of allocations to free.
    pub fn cost(&self) -> usize {
        match self {
            Self::Tables(tables, _) => tables.iter().map(|table| table.len()).sum(),
            Self::Entry(entry) => entry.free_effort(),
            Self::Counted(kept) => kept.contents().cost(),
        }
    }

    /// Returns the bytes of the next part, and whether more parts follow. `table` and `cursor` begin at 0.
    pub(crate) fn measure(&self, table: &mut usize, cursor: &mut u64) -> (usize, bool) {
        let (tables, lists) = match self {
            Self::Tables(tables, lists) => (tables, lists),
            Self::Entry(entry) => return (entry.size_bytes(0), false),
            Self::Counted(_) => return (0, false),
        };
        let Some(keys) = tables.get(*table) else {
            return (lists.iter().map(FieldExpiry::size_bytes).sum(), false);
        };
        let mut bytes = if *cursor == 0 { size_of::<Table<Entry>>() + keys.size_bytes() } else { 0 };
        *cursor = keys.scan(*cursor, MEASURED_KEYS_PER_STEP, false, |entry| bytes += entry.size_bytes(0));
        *table += usize::from(*cursor == 0);
        (bytes, true)
    }
}
