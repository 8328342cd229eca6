//! Examines the slots that two timelines claim at the wanted time.
//!
//! In a handover, the new owner has the slot's history, and the later claim is right. But a node can also
//! claim a slot without its keys, as after `CLUSTER SETSLOT NODE`. A stream has no epochs, so the lineage and
//! the keys must show which claim has the data.

use super::copy;
use super::cut::History;
use super::download::LocalTimeline;
use super::first_pass::UsedKeys;
use crate::catalog::Timeline;
use shoal_manager::Operator;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{SlotRanges, SlotSet};
use shoal_replication::{Lineage, LineageRecord};
use shoal_source::Outcome;

/// One timeline of a restore.
pub(super) struct Claimant<'a> {
    pub timeline: &'a Timeline,
    pub local: &'a LocalTimeline,
    pub used: &'a UsedKeys,
}

/// Sets [`History::hollow`], and returns the disputed slots: those that two timelines claim although neither
/// has got them from the other.
pub(super) fn examine(
    operator: &Operator,
    claimants: &[Claimant<'_>],
    histories: &mut [History<'_>],
    time_ms: u64,
) -> Outcome<SlotRanges> {
    let claims = Vec::from_iter(histories.iter().map(|history| history.firm_claim_at(time_ms)));
    let mut all = SlotRanges::default();
    for (index, claimant) in claimants.iter().enumerate() {
        let mut disputed = SlotRanges::default();
        for (other, rival) in claimants.iter().enumerate().filter(|(other, _)| *other != index) {
            let common = claims[index].intersection(&claims[other]);
            let handed_over = [claimant.inherited(rival, &common), rival.inherited(claimant, &common)];
            disputed.add(&common.minus(&handed_over[0]).minus(&handed_over[1]));
        }
        if !disputed.is_empty() {
            histories[index].hollow = disputed.minus(&claimant.slots_with_keys(operator)?);
            all.add(&disputed);
        }
    }
    Ok(all)
}

impl Claimant<'_> {
    /// The slots among `slots` whose history includes the stream of `giver`.
    fn inherited(&self, giver: &Self, slots: &SlotRanges) -> SlotRanges {
        let Some(stream) = giver.timeline.stream_id() else { return SlotRanges::default() };
        if slots.is_empty() || self.timeline.stream_id() == Some(stream) {
            return slots.clone();
        }
        // The lineage of the timeline's end has forgotten the slots that have left again.
        let texts = self.local.points.iter().flat_map(|point| &point.lineage);
        let handovers = texts.filter_map(|text| match LineageRecord::parse(text.as_bytes())? {
            LineageRecord::Inherited(handover) => Some(handover),
            _ => None,
        });
        let lineages: Vec<Lineage> = handovers.chain(self.timeline.lineage.clone()).collect();
        let has_stream = |slot| {
            lineages
                .iter()
                .any(|lineage| lineage.of_slots(&SlotRanges::one(slot)).streams().any(|id| id == stream))
        };
        slots.iter().filter(|slot| has_stream(*slot)).collect()
    }

    /// The slots of the keys that its snapshot has, or that its stream names.
    fn slots_with_keys(&self, operator: &Operator) -> Outcome<SlotRanges> {
        let mut slots: SlotSet = self.used.slots.clone();
        copy::names(operator, &self.local.snapshot, |_, key| _ = slots.insert(key_slot(key)))?;
        Ok(slots.ranges())
    }
}
