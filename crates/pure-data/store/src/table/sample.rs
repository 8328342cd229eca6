//! Samples the items of a table for eviction, bucket by bucket.
//!
//! The hash function has put the items into a random order.
//! So neighbours are a fair sample, and they share cache lines.

use super::bucket::SLOTS;
use super::{Item, ItemRef, Table, prefetch};

/// The bucket at which a sweep continues. After a change of the table, a sweep can skip or repeat some items.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hand {
    segment: u32,
    bucket: u8,
}

/// The place of a sampled item. It stays valid while other items come and go, until segments split or merge.
#[derive(Clone, Copy, Debug)]
pub struct Spot {
    segment: u32,
    fingerprint: u32,
}

impl<T: Item> Table<T> {
    /// Visits whole buckets from `hand` on, until it has visited `count` items. Prefetches the items and does
    /// not read them. With `marked_only`, only marked items count. Returns the next hand, or `None` at the
    /// end of the table.
    #[inline]
    pub fn sweep<'a>(
        &'a self,
        mut hand: Hand,
        count: usize,
        marked_only: bool,
        mut visit: impl FnMut(Spot, ItemRef<'a, T>),
    ) -> Option<Hand> {
        let mut visited = 0;
        loop {
            let segment = self.segments.get(hand.segment as usize)?;
            let buckets = if marked_only && !segment.has_marks() { &[] } else { segment.buckets() };
            let buckets = buckets.get(usize::from(hand.bucket)..).unwrap_or_default();
            for bucket in buckets.iter().take(count.saturating_sub(visited) / (SLOTS / 2)) {
                prefetch(std::ptr::from_ref(bucket).cast());
            }
            for bucket in buckets {
                if visited >= count {
                    return Some(hand);
                }
                for slot in (0..SLOTS as u8).filter(|&slot| !marked_only || bucket.is_marked(slot)) {
                    if let Some(item) = segment.get(hand.bucket, slot) {
                        prefetch(bucket.address(slot));
                        visit(Spot { segment: hand.segment, fingerprint: bucket.fingerprint(slot) }, item);
                        visited += 1;
                    }
                }
                hand.bucket += 1;
            }
            hand = Hand { segment: hand.segment + 1, bucket: 0 };
        }
    }

    /// Finds a sampled item again. Other items can have the same spot, so `is_wanted` must accept the item.
    #[inline]
    pub fn item_at(&self, spot: Spot, is_wanted: impl Fn(&T) -> bool) -> Option<ItemRef<'_, T>> {
        self.segments.get(spot.segment as usize)?.find_by_fingerprint(spot.fingerprint, is_wanted)
    }
}
