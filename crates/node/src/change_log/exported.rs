//! The changes of slots that are moving to other nodes. Their migrations take them after each input of the node.

use shoal_cluster::SlotSet;
use shoal_protocol::keys;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, Request};

#[derive(Debug, Default)]
pub(crate) struct ExportedChanges {
    slots: Option<Box<SlotSet>>,
    /// The encoded commands with their slots.
    changes: Vec<(u16, Vec<u8>)>,
}

impl ExportedChanges {
    #[inline]
    pub fn takes_effects(&self) -> bool {
        self.slots.is_some()
    }

    /// Chooses the slots whose changes are kept.
    pub fn set_slots(&mut self, slots: Option<Box<SlotSet>>) {
        self.slots = slots;
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub fn take(&mut self) -> Vec<(u16, Vec<u8>)> {
        std::mem::take(&mut self.changes)
    }

    /// Keeps a command if its slot moves. `bytes` is the request, encoded. Commands without keys, such as MULTI and EXEC, are left
    /// out. The target does not need them, because it hides the slots until all data has arrived.
    pub(super) fn append(&mut self, request: &Request<'_>, bytes: &[u8]) {
        let Some(command) = Command::lookup(request.argument(0)) else { return };
        let mut slot = None;
        keys::for_each(command, request, |key| slot = slot.or_else(|| Some(key_slot(key))));
        if let Some(slot) = slot.filter(|slot| self.slots.as_ref().is_some_and(|slots| slots.contains(*slot)))
        {
            self.changes.push((slot, bytes.to_vec()));
        }
    }
}
