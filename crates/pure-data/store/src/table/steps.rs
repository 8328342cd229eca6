//! Visits the items of a table that does not change, in several steps.

use super::bucket::SLOTS;
use super::segment::MAX_SLOTS;
use super::{Item, ItemRef, PREFETCH_MIN_ITEMS, Table, prefetch};

/// The distance between the bucket that is visited and the one whose items are prefetched.
const BUCKETS_AHEAD: usize = 3;
/// The number of items of one [`Table::measure`].
const MEASURED_ITEMS: usize = 256;

impl<T: Item> Table<T> {
    /// Visits the items in the order of [`Table::iter`], until `visit` returns false.
    /// `at` begins at 0, and moves behind each visited item. Returns true at the end.
    #[inline]
    pub fn visit_from<'a>(&'a self, at: &mut usize, mut visit: impl FnMut(ItemRef<'a, T>) -> bool) -> bool {
        while let Some(segment) = self.segments.get(*at / MAX_SLOTS) {
            let first = *at % MAX_SLOTS;
            let start = *at / MAX_SLOTS * MAX_SLOTS;
            for index in first..segment.capacity() {
                if index % SLOTS == 0 && self.length >= PREFETCH_MIN_ITEMS {
                    self.prefetch_ahead(start / MAX_SLOTS, index / SLOTS);
                }
                if segment.slot_item(index).is_some_and(|item| !visit(item)) {
                    *at = start + index + 1;
                    return false;
                }
            }
            *at = start + MAX_SLOTS;
        }
        true
    }

    fn prefetch_ahead(&self, place: usize, bucket: usize) {
        let own = self.segments[place].buckets();
        let next = self.segments.get(place + 1).map_or(&[][..], |next| next.buckets());
        prefetch(next.as_ptr().wrapping_add(bucket).cast());
        let ahead = bucket + BUCKETS_AHEAD;
        if let Some(bucket) = own.get(ahead).or_else(|| next.get(ahead - own.len())) {
            (0..SLOTS as u8).for_each(|slot| prefetch(bucket.address(slot)));
        }
    }

    /// The bytes of the next items, and whether more follow. The first step includes the table itself.
    pub(crate) fn measure(&self, at: &mut usize, size_of: impl Fn(&T) -> usize) -> (usize, bool) {
        let mut bytes = if *at == 0 { self.size_bytes() } else { 0 };
        let mut left = MEASURED_ITEMS;
        let has_ended = self.visit_from(at, |item| {
            bytes += size_of(&item);
            left -= 1;
            left > 0
        });
        (bytes, !has_ended)
    }
}
