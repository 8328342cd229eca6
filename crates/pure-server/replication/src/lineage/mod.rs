//! The history of a server's data, for each slot. `docs/development/lineage.md` has the design.
//!
//! ```text
//!  stream A ────────────┤ restart                 ancestor: A up to 900, all slots
//!                       stream B ──────┬──────▶   the present stream
//!  stream C, another shard ────────────┘ handover ancestor: C up to 4200, slots 5-9
//! ```
//!
//! A lineage only ever claims too little. Each bound, and each record that gets lost, turns "contains" into
//! "unknown".

mod branch;
mod changed_keys;
mod history;
mod permit;
mod proof;
mod stakes;
#[cfg(test)]
mod tests;
mod text;

pub use changed_keys::{CHANGED_KEYS_AUX, ChangedKeys, Start};
pub use history::{Comparison, History};
pub use permit::{Basis, Permit};
pub use proof::{DataPoint, Proof, ProofRule, Successor, Verdict, compare};
pub use stakes::{Stake, has_lost_most_keys, has_lost_nearly_all_keys, surplus};
pub use text::{LINEAGE_PREFIX, LineageRecord};

use crate::id::ReplicationId;
use shoal_protocol::SlotRanges;
use shoal_protocol::info::{info_count, info_field};

/// The number of later streams after which an ancestor is forgotten.
const AGE_MAX: u32 = 64;
/// The maximum number of ancestors, and of their ranges of slots.
/// A text has about 70 bytes for an ancestor, and 12 for a range.
const ANCESTORS_MAX: usize = 256;
const RANGES_MAX: usize = 20_000;
/// The maximum number of moves of the present stream that keep their own offsets.
const MOVES_MAX: usize = 8;

/// The streams that have led to the data of a server. The default knows nothing, like a file of Redis.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    ancestors: Vec<Ancestor>,
    /// The slots that have left or were assigned during the present stream, the earliest first.
    /// No slot is in two of them.
    moves: Vec<Move>,
    /// The slots whose ancestors are all listed. So a stream that is missing for them was never a part of
    /// their history.
    complete: SlotRanges,
    /// Clients of a writable replica have changed the data, so these differ from the stream.
    has_own_writes: bool,
    /// The slots of other shards whose remaining keys exist elsewhere too.
    released: SlotRanges,
}

/// For these slots, the data contain all that a stream had at each offset from `first` to `last`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Ancestor {
    id: ReplicationId,
    first: u64,
    last: u64,
    /// The number of streams that have ended after it.
    age: u32,
    slots: SlotRanges,
}

/// The present stream says nothing about these slots before the offset `first`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Move {
    first: u64,
    slots: SlotRanges,
}

impl Lineage {
    /// The lineage of a server that has started without files.
    pub fn of_empty_server() -> Self {
        Self { complete: SlotRanges::all(), ..Self::default() }
    }

    /// Reads the reply to `INFO replication` of any server.
    /// That names only the present stream and the one before it.
    pub fn of_info(info: &str) -> Self {
        let id_in = |name| ReplicationId::parse(info_field(info, name)?.trim().as_bytes());
        let second = id_in("master_replid2").map(|id| (id, info_count(info, "second_repl_offset")));
        Self::of_ids(id_in("master_replid"), info_count(info, "master_repl_offset"), second)
    }

    /// The lineage of a server that names only two streams. `offset` is that of the last byte of the present
    /// one. `second` has the previous ID, and the first offset for which it is not valid.
    fn of_ids(id: Option<ReplicationId>, offset: u64, second: Option<(ReplicationId, u64)>) -> Self {
        let mut lineage = Self::default();
        if let Some((id, end)) = second.filter(|(id, _)| *id != ReplicationId::NONE) {
            lineage.end_stream(id, end.saturating_sub(1));
        }
        if let Some(id) = id {
            lineage.end_stream(id, offset);
        }
        lineage
    }

    /// Whether it has no streams and no moves.
    pub fn is_blank(&self) -> bool {
        self.ancestors.is_empty() && self.moves.is_empty() && self.released.is_empty() && !self.has_own_writes
    }

    /// The slots whose keys may be deleted after they have left the shard.
    pub fn released(&self) -> &SlotRanges {
        &self.released
    }

    pub fn has_own_writes(&self) -> bool {
        self.has_own_writes
    }

    pub fn set_own_writes(&mut self, has_own_writes: bool) {
        self.has_own_writes = has_own_writes;
    }

    /// Makes the present stream an ancestor. `last` is the offset of its last byte that the data have.
    pub fn end_stream(&mut self, id: ReplicationId, last: u64) {
        for ancestor in &mut self.ancestors {
            ancestor.age = ancestor.age.saturating_add(1);
        }
        let mut unmoved = SlotRanges::all();
        for Move { first, slots } in std::mem::take(&mut self.moves) {
            unmoved = unmoved.minus(&slots);
            self.add(Ancestor { id, first, last, age: 0, slots });
        }
        self.add(Ancestor { id, first: 0, last, age: 0, slots: unmoved });
        self.limit();
    }

    /// Returns a copy that includes the present stream up to this offset. Only that form can be compared.
    #[must_use]
    pub fn with_stream(&self, id: ReplicationId, last: u64) -> Self {
        let mut whole = self.clone();
        whole.end_stream(id, last);
        whole
    }

    /// Returns the part for these slots, which their next owner inherits.
    #[must_use]
    pub fn of_slots(&self, slots: &SlotRanges) -> Self {
        let mut part = Self { complete: self.complete.intersection(slots), ..Self::default() };
        for ancestor in &self.ancestors {
            part.add(Ancestor { slots: ancestor.slots.intersection(slots), ..ancestor.clone() });
        }
        part
    }

    /// Returns only the ancestors with this ID.
    #[must_use]
    pub fn of_stream(&self, id: ReplicationId) -> Self {
        let ancestors = self.ancestors.iter().filter(|ancestor| ancestor.id == id).cloned().collect();
        Self { ancestors, ..Self::default() }
    }

    /// The slots about which it says something.
    pub fn slots(&self) -> SlotRanges {
        let mut slots = self.complete.clone();
        self.ancestors.iter().for_each(|ancestor| slots.add(&ancestor.slots));
        slots
    }

    /// Ends the history of slots that leave or are assigned after this offset of the present stream.
    pub fn forget_slots(&mut self, slots: &SlotRanges, offset: u64) {
        self.forget_ancestors(slots);
        self.moves.retain_mut(|earlier| {
            earlier.slots = earlier.slots.minus(slots);
            !earlier.slots.is_empty()
        });
        self.moves.push(Move { first: offset.saturating_add(1), slots: slots.clone() });
        self.limit();
    }

    /// Applies a record of the stream.
    pub fn apply(&mut self, record: &LineageRecord) {
        match record {
            LineageRecord::Whole(lineage) => self.clone_from(lineage),
            LineageRecord::Assigned { offset, slots } => {
                self.forget_slots(slots, *offset);
                self.complete.add(slots);
            }
            LineageRecord::Departed { offset, slots } | LineageRecord::Taken { offset, slots } => {
                self.forget_slots(slots, *offset);
            }
            LineageRecord::Released { offset, slots } => {
                self.forget_slots(slots, *offset);
                self.released.add(slots);
            }
            LineageRecord::Writable => self.has_own_writes = true,
            LineageRecord::Imported { offset, slots } => {
                self.forget_ancestors(slots);
                // The present stream has an earlier state only of slots that have left it.
                // So a reshard needs no further moves.
                let mut returned = SlotRanges::default();
                self.moves.iter().for_each(|earlier| returned.add(&earlier.slots.intersection(slots)));
                if !returned.is_empty() {
                    self.forget_slots(&returned, *offset);
                }
            }
            LineageRecord::Inherited(handover) => {
                self.complete.add(&handover.complete);
                handover.ancestors.iter().for_each(|ancestor| self.inherit(ancestor));
                self.limit();
            }
        }
    }

    /// Drops the ancestors that no later comparison will ask for.
    /// The caller must then ask only for the wanted ones.
    pub fn retain_streams(&mut self, is_wanted: impl Fn(ReplicationId) -> bool) {
        self.ancestors.retain(|ancestor| is_wanted(ancestor.id));
    }

    /// The IDs of the ancestors. One can be repeated.
    pub fn streams(&self) -> impl Iterator<Item = ReplicationId> {
        self.ancestors.iter().map(|ancestor| ancestor.id)
    }

    fn forget_ancestors(&mut self, slots: &SlotRanges) {
        self.released = self.released.minus(slots);
        self.complete = self.complete.minus(slots);
        self.ancestors.retain_mut(|ancestor| {
            ancestor.slots = ancestor.slots.minus(slots);
            !ancestor.slots.is_empty()
        });
    }

    /// Handovers from one running stream share an ancestor.
    /// That stream has not changed the slots that it has handed over earlier.
    fn inherit(&mut self, new: &Ancestor) {
        let is_same = |old: &&mut Ancestor| {
            old.age == 0 && (old.id, old.first, old.age) == (new.id, new.first, new.age)
        };
        match self.ancestors.iter_mut().find(is_same) {
            Some(old) => {
                old.last = old.last.max(new.last);
                old.slots.add(&new.slots);
            }
            None => self.add(new.clone()),
        }
    }

    fn add(&mut self, new: Ancestor) {
        if new.slots.is_empty() || new.first > new.last {
            return;
        }
        let is_same = |old: &&mut Ancestor| (old.id, old.first, old.last) == (new.id, new.first, new.last);
        match self.ancestors.iter_mut().find(is_same) {
            Some(old) => {
                old.slots.add(&new.slots);
                old.age = old.age.min(new.age);
            }
            None => self.ancestors.push(new),
        }
    }

    /// Applies the bounds. Each step claims less than before.
    fn limit(&mut self) {
        while self.moves.len() > MOVES_MAX {
            let index = self.move_to_merge();
            let earlier = self.moves.remove(index);
            let next = &mut self.moves[index];
            next.first = next.first.max(earlier.first);
            next.slots.add(&earlier.slots);
            self.complete = self.complete.minus(&earlier.slots);
        }
        while let Some(index) = self.ancestor_to_forget() {
            let forgotten = self.ancestors.remove(index);
            self.complete = self.complete.minus(&forgotten.slots);
        }
    }

    /// Chooses the move that loses its offset to the next one. Slots that have left have no history here, so
    /// no comparison needs their offset.
    fn move_to_merge(&self) -> usize {
        let present = self.slots();
        self.moves.iter().take(MOVES_MAX).position(|earlier| !earlier.slots.intersects(&present)).unwrap_or(0)
    }

    fn ancestor_to_forget(&self) -> Option<usize> {
        let (index, oldest) =
            self.ancestors.iter().enumerate().rev().max_by_key(|(_, ancestor)| ancestor.age)?;
        let ranges: usize = self.ancestors.iter().map(|ancestor| ancestor.slots.as_slice().len()).sum();
        (oldest.age >= AGE_MAX || self.ancestors.len() > ANCESTORS_MAX || ranges > RANGES_MAX)
            .then_some(index)
    }
}
