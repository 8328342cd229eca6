//! The scan that fills an index from the existing keys.

use shoal_index::{Budget, Exhausted};
use shoal_store::{Database, Entry};

/// The keys that a scan visits between two checks of its budget.
const STEP_KEYS: usize = 8;
const VISIT_NS: usize = 100;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scan {
    pub position: Position,
    /// After FT.ALTER: the number of fields that have all their documents.
    pub complete_fields: Option<usize>,
}

/// Indexes with the same position share their scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub visited_keys: usize,
    /// A slot, and a cursor of its table.
    place: (u16, u64),
}

impl Position {
    /// Returns the next position, or `None` after the last key. `visit` returns its work in nanoseconds.
    pub fn advance(
        mut self,
        keys: &Database,
        budget: &mut Budget<'_>,
        mut visit: impl FnMut(&Entry) -> usize,
    ) -> Option<Self> {
        loop {
            let mut work_ns = VISIT_NS;
            let next = keys.scan_with_hidden(self.place, STEP_KEYS, |entry| {
                self.visited_keys += 1;
                work_ns += VISIT_NS + visit(entry);
            });
            let spent = budget.spend(work_ns);
            self.place = next?;
            if spent == Err(Exhausted) {
                return Some(self);
            }
        }
    }
}
