//! The memory that a database has given up.

use crate::entry::Entry;
use crate::field_expiry::FieldExpiry;
use crate::table::Table;

/// Unused memory that may take long to free. The shell can free it on another thread.
#[derive(Debug)]
pub enum Garbage {
    /// Complete tables, and the lists of their hashes and streams with expiring parts.
    Tables(Vec<Box<Table<Entry>>>, [FieldExpiry; 2]),
    Entry(Entry),
}

impl Garbage {
    pub fn objects(&self) -> usize {
        match self {
            Self::Tables(tables, _) => tables.iter().map(|table| table.len()).sum(),
            Self::Entry(_) => 1,
        }
    }

    /// The approximate number of allocations to free.
    pub fn cost(&self) -> usize {
        match self {
            Self::Tables(tables, _) => tables.iter().map(|table| table.len()).sum(),
            Self::Entry(entry) => entry.free_effort(),
        }
    }
}
