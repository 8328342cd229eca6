//! Deletes the keys of slots that belong to other nodes now. Each turn of the event loop deletes only a few
//! keys, so that clients do not wait. The keys are hidden from clients until then. A slot is not used again
//! before all of its old keys are deleted.

use crate::base::{Base, Below, Cause};
use shoal_cluster::{SlotRanges, SlotSet};
use shoal_protocol::OwnedRequest;
use shoal_replication::Permit;
use shoal_store::KeyContext;

/// The maximum number of keys that are deleted in one turn of the event loop.
/// This takes a fraction of a millisecond.
const KEYS_PER_TURN: usize = 256;

/// The maximum number of keys in one command of the stream.
const KEYS_PER_COMMAND: usize = 64;

/// The slots whose keys must be deleted or hidden.
#[derive(Debug, Default)]
pub(super) struct Drops {
    slots: Option<Box<SlotSet>>,
    /// Slots whose keys are hidden, but not deleted yet.
    /// A replica may still win an election and claim these slots.
    kept: SlotSet,
    /// Slots whose keys must be saved before their deletion, and those of them whose deletion is due.
    held: SlotRanges,
    postponed: SlotRanges,
    pub counters: DropCounters,
}

/// A run lasts as long as slots wait for their deletion.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DropCounters {
    pub begun_runs: u64,
    pub completed_runs: u64,
    pub cancelled_runs: u64,
    /// The keys that the present run has deleted.
    pub keys: u64,
}

impl Drops {
    pub fn is_empty(&self) -> bool {
        self.slots.is_none()
    }

    pub fn add(&mut self, slots: &SlotRanges) {
        let postponed = slots.intersection(&self.held);
        self.keep(&postponed);
        self.postponed.add(&postponed);
        let slots = slots.minus(&postponed);
        if slots.is_empty() {
            return;
        }
        self.counters.begun_runs += u64::from(self.is_empty());
        let set = self.slots.get_or_insert_default();
        for slot in slots.iter() {
            set.insert(slot);
            self.kept.remove(slot);
        }
    }

    /// Postpones each deletion of these slots until [`Drops::release_all_but`].
    pub fn hold(&mut self, slots: &SlotRanges) {
        self.held.add(slots);
    }

    pub fn release_all_but(&mut self, unsaved: &SlotRanges, _: Permit) {
        self.held = self.held.intersection(unsaved);
        let due = std::mem::take(&mut self.postponed);
        self.add(&due);
    }

    /// Neither deletes nor hides any keys from now on.
    pub fn forget(&mut self) {
        let cancelled_runs = self.counters.cancelled_runs + u64::from(!self.is_empty());
        *self =
            Self { counters: DropCounters { cancelled_runs, keys: 0, ..self.counters }, ..Self::default() };
    }

    pub fn keep(&mut self, slots: &SlotRanges) {
        for slot in slots.iter() {
            if !self.slots.as_ref().is_some_and(|set| set.contains(slot)) {
                self.kept.insert(slot);
            }
        }
    }

    /// All slots whose keys are hidden from clients.
    pub fn hidden(&self) -> impl Iterator<Item = u16> + '_ {
        self.slots().chain(self.kept.iter())
    }

    pub fn slots(&self) -> impl Iterator<Item = u16> + '_ {
        self.slots.iter().flat_map(|set| set.iter())
    }

    pub fn is_kept(&self, slot: u16) -> bool {
        self.kept.contains(slot)
    }

    pub fn contains_any(&self, slots: &SlotRanges) -> bool {
        self.slots.as_ref().is_some_and(|set| slots.iter().any(|slot| set.contains(slot)))
    }

    /// Deletes the keys of one turn. Returns whether a slot has become empty.
    pub fn delete_some(&mut self, below: &mut Below<'_>) -> bool {
        let mut left = KEYS_PER_TURN;
        let mut has_emptied = false;
        while left > 0 {
            let Some(slot) = self.slots().next() else { break };
            let count = delete_keys(below, slot, left, self.permit(below, slot));
            left -= count.min(left);
            self.counters.keys += count as u64;
            if below.keys().slot_len(slot) == 0 {
                self.remove(slot);
                has_emptied = true;
            }
        }
        has_emptied
    }

    /// Deletes all keys of some slots immediately, because the slots will be used again.
    pub fn delete_now(&mut self, below: &mut Below<'_>, slots: &SlotRanges) {
        if self.held.intersects(slots) {
            let unsaved = self.held.intersection(slots).with_spaces();
            below
                .warn(&format!("The slots {unsaved} are used again, so their unsaved old keys are deleted."));
        }
        for slot in slots.iter() {
            delete_keys(below, slot, usize::MAX, self.permit(below, slot));
            self.remove(slot);
        }
        self.held = self.held.minus(slots);
        self.postponed = self.postponed.minus(slots);
    }

    /// `taken_slots.rs` holds each slot of which this node may have the last copy, until a permit releases
    /// it. The other slots have the keys of an import that has failed, or keys that a successor has too.
    fn permit(&self, base: &Base, slot: u16) -> Permit {
        if self.held.contains(slot) {
            return Permit::given_up("the command that assigns the slot again");
        }
        base.stream().lineage.permit_for_released(slot).unwrap_or_else(Permit::duplicate)
    }

    fn remove(&mut self, slot: u16) {
        self.kept.remove(slot);
        if let Some(set) = &mut self.slots {
            set.remove(slot);
            if set.is_empty() {
                self.slots = None;
                self.counters.keys = 0;
                self.counters.completed_runs += 1;
            }
        }
    }
}

/// Reports the keys of slots that this node no longer serves to tracking clients.
pub(super) fn invalidate_slots(base: &mut Base, slots: &SlotRanges) {
    let (observers, mut audience) = base.observers_with(None);
    observers.tracking.invalidate_slots(&mut audience, slots);
}

/// Deletes at most `limit` keys of a slot, also on the replicas. Returns the number of deleted keys.
fn delete_keys(below: &mut Below<'_>, slot: u16, limit: usize, _: Permit) -> usize {
    invalidate_slots(below, &[slot].into_iter().collect());
    below.base.change(below.now, Cause::LostSlot, None, |context| {
        let mut count = 0;
        for database in 0..context.keyspace.database_count() {
            if count < limit && context.keyspace.database(database).slot_len(slot) > 0 {
                context.database_index = database;
                let keys = context.remove_slot(slot, limit - count);
                propagate_deletions(context, &keys);
                count += keys.len();
            }
        }
        count
    })
}

/// Passes the deletion of keys of one slot in the selected database to the change log.
pub(crate) fn propagate_deletions(context: &mut KeyContext<'_, '_>, keys: &[Vec<u8>]) {
    if !context.effects.skip_propagation {
        for part in keys.chunks(KEYS_PER_COMMAND) {
            let words = std::iter::once(b"DEL".as_slice()).chain(part.iter().map(Vec::as_slice));
            context.effects.propagate_deletion(context.database_index, OwnedRequest::new(words));
        }
    }
}
