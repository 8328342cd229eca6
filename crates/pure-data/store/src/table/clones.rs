//! Clones of a table share its segments. The owner of a table calls [`Table::unshare`] before each change.

use super::{Item, Position, Table};
use crate::sharing::record_left;

/// The memory for one more owner of a segment: its fields, its counter and its entries in the directory.
const OWNER_BYTES: usize = 112;

impl<T: Item + Clone> Clone for Table<T> {
    fn clone(&self) -> Self {
        record_left(size_of::<Self>() + self.segments.len() * OWNER_BYTES);
        Self {
            directory: self.directory.clone(),
            segments: self.segments.iter().map(|segment| segment.shared()).collect(),
            length: self.length,
            marked: self.marked,
        }
    }
}

impl<T: Item + Clone> Table<T> {
    /// Gives the table its own segment for this hash. Positions stay valid.
    /// `moved` receives each item whose clone has another address, and that clone.
    #[inline(always)]
    pub fn unshare(&mut self, hash: u64, moved: impl FnMut(&T, &T)) {
        if let Some(place) = self.directory.place(hash)
            && !self.segments[place as usize].reclaim()
        {
            self.copy_segment(place, moved);
        }
    }

    /// Like [`Table::unshare`], for the segment of an item.
    #[inline(always)]
    pub fn unshare_at(&mut self, position: Position, moved: impl FnMut(&T, &T)) {
        if !self.segments[position.segment()].reclaim() {
            self.copy_segment(position.segment() as u32, moved);
        }
    }

    #[cold]
    #[inline(never)]
    fn copy_segment(&mut self, place: u32, moved: impl FnMut(&T, &T)) {
        let segment = &mut self.segments[place as usize];
        *segment = segment.copied(moved);
        self.enter(place);
    }
}
