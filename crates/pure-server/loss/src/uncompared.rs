//! The findings for a last copy that was not compared with the first data after its loss. Only the lineages
//! of the present primaries give evidence then.

use crate::evidence::Finding;
use crate::key_list::KeyListHead;
use crate::recovery::Recovery;
use shoal_protocol::SlotRanges;
use shoal_protocol::slot::key_slot;
use shoal_replication::{DataPoint, Successor, compare};

pub(crate) struct Uncompared {
    /// The slots that can be affected.
    slots: SlotRanges,
    /// The present history of these slots has begun without the lost keys. So no client has deleted them.
    begun_empty: SlotRanges,
}

impl Uncompared {
    pub fn of(head: &KeyListHead, recovery: &mut Recovery<'_>) -> Result<Self, String> {
        let mut found = Self { slots: head.slots.clone(), begun_empty: SlotRanges::default() };
        let Some(lost) = &head.lineage else { return Ok(found) };
        for (slots, lineage) in recovery.lineages()? {
            let slots = slots.intersection(&head.slots);
            found.begun_empty.add(&lineage.slots_unrelated_to(lost).intersection(&slots));
            let Some((id, offset)) = head.last_change else { continue };
            let point = DataPoint::at(Some(id), offset, slots.clone());
            if compare(&[point], &[Successor { slots: &slots, lineage: &lineage }]).is_proof() {
                found.slots = found.slots.minus(&slots);
            }
        }
        Ok(found)
    }

    /// Returns `None` if the key is not affected.
    pub fn finding(&self, key: &[u8]) -> Option<Finding> {
        let slot = key_slot(key);
        let finding = if self.begun_empty.contains(slot) {
            Finding::Lost { outdated: None }
        } else {
            Finding::Conflict
        };
        self.slots.contains(slot).then_some(finding)
    }
}
