//! One round through all values, in small steps.

use crate::database::{Database, Found, Handle, SegmentPlace};
use crate::entry::Entry;
use crate::types::chain::{self, Place};

/// The part of a value that has one frame: the whole value, or a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spot {
    pub database: usize,
    pub found: Found,
    pub node: Option<Place>,
}

pub(super) enum Step {
    Visit(Spot),
    /// The tour has passed this many keys.
    Moved(u64),
    End,
}

#[derive(Debug, Default)]
pub(super) struct Tour {
    database: usize,
    next: SegmentPlace,
    /// The chosen keys of the last segment, with the distance between their visited nodes.
    chosen: Vec<(Handle, usize)>,
    /// The last visited node of the last of these keys.
    node: Option<Place>,
}

impl Tour {
    /// `choose` sees each key once. For a key to visit, it returns the distance between the visited nodes.
    pub fn step(
        &mut self,
        databases: &mut [Database],
        mut choose: impl FnMut(&Entry) -> Option<usize>,
    ) -> Step {
        let Some(database) = databases.get_mut(self.database) else { return Step::End };
        if !self.chosen.is_empty() {
            return self.next_spot(database).map_or(Step::Moved(1), Step::Visit);
        }
        let Some((segment, next)) = database.next_segment(self.next) else {
            self.database += 1;
            self.next = (0, 0);
            return Step::Moved(1);
        };
        self.next = next;
        let mut keys = 1;
        database.choose_in_segment(segment, &mut self.chosen, |entry| {
            keys += 1;
            choose(entry)
        });
        Step::Moved(keys)
    }

    /// Skips the other nodes of the last visited key.
    pub fn leave_key(&mut self) {
        if self.node.take().is_some() {
            self.chosen.pop();
        }
    }

    fn next_spot(&mut self, database: &Database) -> Option<Spot> {
        let &(handle, distance) = self.chosen.last()?;
        let found = database.find_handle(handle);
        let entry = found.map(|found| database.entry(found));
        let chain = entry.as_ref().and_then(|entry| chain::of(entry.plain_value()?));
        self.node = chain.and_then(|chain| match self.node {
            Some(node) => chain.place_from(node.checked_add(1)?, distance - 1),
            None => chain.place_from(0, distance / 2),
        });
        if self.node.is_none() {
            self.chosen.pop();
        }
        let spot = Spot { database: self.database, found: found?, node: self.node };
        (chain.is_none() || self.node.is_some()).then_some(spot)
    }
}
