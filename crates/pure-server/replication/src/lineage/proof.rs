//! Decides whether the data of a successor contain earlier data. Nothing else can create a [`Proof`].

use super::Lineage;
use crate::id::ReplicationId;
use shoal_protocol::SlotRanges;

/// The place in a stream that some data show: those of a replica, of a backup, or of the destination of a
/// copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataPoint {
    /// `None` if the origin of the data is unknown.
    pub id: Option<ReplicationId>,
    pub offset: u64,
    /// The stream has no change of data between this offset and `offset`. Heartbeats need no successor.
    pub changed: u64,
    pub slots: SlotRanges,
    /// The server has counted its offsets, so its later lineages list this stream. That needs a backlog.
    pub is_counted: bool,
}

/// Later data, which would replace the earlier ones.
#[derive(Clone, Copy, Debug)]
pub struct Successor<'a> {
    /// The slots that its data have.
    pub slots: &'a SlotRanges,
    /// It must include the present stream. See [`Lineage::with_stream`].
    pub lineage: &'a Lineage,
}

/// The evidence that later data contain the data that were compared. It gives a [`super::Permit`].
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Proof(());

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The successors have each change of the earlier data.
    /// Later commands of clients may have changed or deleted keys.
    Contains(Proof),
    /// They lack changes of these slots. Other slots can be unknown.
    Lacks(SlotRanges),
    /// Nothing shows whether they have the changes of these slots.
    Unknown(SlotRanges),
}

/// The safety rule of this module, so that a test can show that it is necessary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProofRule {
    CompareLineages,
}

shoal_state_machine::waivable!(ProofRule);

/// Compares the earlier data with their successors, slot by slot.
/// Any successor that has a slot can contain it.
pub fn compare(earlier: &[DataPoint], successors: &[Successor<'_>]) -> Verdict {
    if !ProofRule::CompareLineages.applies() {
        return Verdict::Contains(Proof(()));
    }
    let mut lacking = SlotRanges::default();
    let mut unknown = SlotRanges::default();
    for point in earlier {
        let mut open = point.slots.clone();
        let mut served = SlotRanges::default();
        let mut disproved = SlotRanges::default();
        for successor in successors.iter().filter(|successor| successor.slots.intersects(&point.slots)) {
            open = open.minus(&successor.contained_slots(point).intersection(successor.slots));
            served.add(successor.slots);
            disproved.add(&successor.disproved_slots(point).intersection(successor.slots));
        }
        lacking.add(&open.minus(&served));
        lacking.add(&open.intersection(&disproved));
        unknown.add(&open);
    }
    if !lacking.is_empty() {
        Verdict::Lacks(lacking)
    } else if !unknown.is_empty() {
        Verdict::Unknown(unknown)
    } else {
        Verdict::Contains(Proof(()))
    }
}

impl DataPoint {
    /// The data of a snapshot, or others whose last change is unknown.
    pub fn at(id: Option<ReplicationId>, offset: u64, slots: SlotRanges) -> Self {
        Self { id, offset, changed: offset, slots, is_counted: true }
    }
}

impl Verdict {
    pub fn is_proof(&self) -> bool {
        matches!(self, Self::Contains(_))
    }
}

impl Successor<'_> {
    pub(super) fn contained_slots(&self, point: &DataPoint) -> SlotRanges {
        let mut slots = SlotRanges::default();
        for ancestor in self.lineage.ancestors.iter().filter(|ancestor| Some(ancestor.id) == point.id) {
            if ancestor.first <= point.offset && point.changed <= ancestor.last {
                slots.add(&ancestor.slots);
            }
        }
        slots
    }

    /// The slots that have left the stream of the point before its last change, or whose whole history is
    /// known.
    fn disproved_slots(&self, point: &DataPoint) -> SlotRanges {
        let mut left = SlotRanges::default();
        let mut returned = SlotRanges::default();
        for ancestor in self.lineage.ancestors.iter().filter(|ancestor| Some(ancestor.id) == point.id) {
            if ancestor.last < point.changed {
                left.add(&ancestor.slots);
            } else {
                returned.add(&ancestor.slots);
            }
        }
        // The bound of moves can hide the offset at which a slot has returned.
        let mut slots = left.minus(&returned);
        if point.id.is_some() && point.is_counted {
            slots.add(&self.lineage.complete);
        }
        slots
    }
}
