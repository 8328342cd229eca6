//! Finds the place at which two lineages have branched.

use super::{DataPoint, Lineage, Successor};
use crate::id::ReplicationId;
use shoal_protocol::SlotRanges;
use std::cmp::Reverse;

impl Lineage {
    /// The newest place that both lineages contain for all these slots: a stream, and the offset of its last
    /// common byte. Each lineage must include its present stream. See [`Lineage::with_stream`].
    pub fn last_common_offset(&self, other: &Self, slots: &SlotRanges) -> Option<(ReplicationId, u64)> {
        let mut candidates = Vec::new();
        for own in self.ancestors.iter().filter(|own| own.slots.intersects(slots)) {
            for same in other.ancestors.iter().filter(|ancestor| ancestor.id == own.id) {
                candidates.push((own.age, own.id, own.last.min(same.last)));
            }
        }
        candidates.sort_by_key(|&(age, _, offset)| (age, Reverse(offset)));
        candidates.into_iter().map(|(_, id, offset)| (id, offset)).find(|&(id, offset)| {
            let point = DataPoint::at(Some(id), offset, slots.clone());
            let contains =
                |lineage| slots.minus(&Successor { slots, lineage }.contained_slots(&point)).is_empty();
            contains(self) && contains(other)
        })
    }

    /// The slots whose whole history is known, and has no stream of `other`.
    pub fn slots_unrelated_to(&self, other: &Self) -> SlotRanges {
        let related = self.ancestors.iter().filter(|own| other.streams().any(|id| id == own.id));
        related.fold(self.complete.clone(), |slots, ancestor| slots.minus(&ancestor.slots))
    }
}
