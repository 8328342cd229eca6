//! Chooses the values that leave the memory. This is the algorithm CLOCK.
//!
//! The *hand* goes round all keys. It takes the mark of each value that was used since its last round, and
//! chooses the others. It needs no memory for each key, and costs nothing while the data fit. The tier runs
//! it only while the sums of the databases show enough to find.

use crate::database::{Database, Found, Handle, SegmentPlace};

#[derive(Debug, Default)]
pub(super) struct Hand {
    cursor: Cursor,
    /// The chosen keys of the last segment of a table.
    chosen: Vec<Handle>,
}

/// A position among all keys.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    database: usize,
    next: SegmentPlace,
}

pub(super) enum Motion {
    /// A value that is movable, or cold and open.
    Chosen(usize, Found),
    /// The hand has passed this many keys.
    Passed(u64),
    RoundEnded,
}

impl Hand {
    /// With `takes_recent`, it also chooses the values that are in use.
    pub fn step(&mut self, databases: &mut [Database], takes_recent: bool) -> Motion {
        if let Some(handle) = self.chosen.pop() {
            let database = &databases[self.cursor.database];
            let found = database
                .find_handle(handle)
                .filter(|found| takes_recent || !database.entry(*found).is_recent());
            return found.map_or(Motion::Passed(1), |found| Motion::Chosen(self.cursor.database, found));
        }
        match self.cursor.next_segment(databases) {
            Some((index, segment)) => {
                Motion::Passed(1 + databases[index].sweep_residents(segment, takes_recent, &mut self.chosen))
            }
            None => Motion::RoundEnded,
        }
    }
}

impl Cursor {
    /// The next segment of a table, with its database. After the last one, it returns `None` and begins
    /// again.
    pub fn next_segment(&mut self, databases: &[Database]) -> Option<(usize, SegmentPlace)> {
        while let Some(database) = databases.get(self.database) {
            if !database.is_empty()
                && let Some((segment, next)) = database.next_segment(self.next)
            {
                self.next = next;
                return Some((self.database, segment));
            }
            *self = Self { database: self.database + 1, next: (0, 0) };
        }
        *self = Self::default();
        None
    }
}
