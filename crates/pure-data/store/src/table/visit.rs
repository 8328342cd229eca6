//! Reads a table one segment at a time.

use super::{Item, ItemRef, Position, Table};

impl<T: Item> Table<T> {
    /// The first hash of the segment that owns `hash`.
    pub fn segment_start(&self, hash: u64) -> u64 {
        self.directory.place(hash).map_or(0, |place| self.segments[place as usize].start())
    }

    /// Visits the items of the segment that owns `hash`, in any order.
    pub fn read_segment<'a>(&'a self, hash: u64, mut visit: impl FnMut(ItemRef<'a, T>)) {
        if let Some(place) = self.directory.place(hash) {
            self.segments[place as usize].for_each(&mut visit);
        }
    }

    /// The position of an item in the segment that owns `hash`. `None` if the segment is empty.
    pub fn first_in_segment(&self, hash: u64) -> Option<Position> {
        let place = self.directory.place(hash)?;
        let (bucket, slot) = self.segments[place as usize].first(false)?;
        Some(Position::new(place, bucket, slot))
    }
}
