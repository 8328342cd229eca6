//! Tracks the keys of migrating slots that may also have a copy at the target.
//!
//! If `MIGRATE` loses its reply, the source keeps the key, although the target may have stored it. That copy
//! is harmless while the source has the key, because clients get `ASK` only for missing keys. But if a write
//! deleted the key at the source, or let it expire, the old copy would take its place. So a durable source
//! refuses writes to such a key until `MIGRATE` has been repeated, or the slot is closed.
//!
//! A primary that has inherited a migrating slot, or has restarted, does not know which `MIGRATE` was
//! running. It treats all remaining keys of that slot in this way.

use shoal_cluster::ClusterView;
use std::collections::{BTreeMap, BTreeSet};

/// The most names that are kept for all slots together. Beyond it, all keys of a slot count.
const NAMES_MAX: usize = 4096;

/// For each slot that this process has opened itself, the keys of its failed `MIGRATE` commands.
#[derive(Debug, Default)]
pub(crate) struct StrayCopies(BTreeMap<u16, BTreeSet<Vec<u8>>>);

impl StrayCopies {
    /// Records that a slot begins to migrate, so no key has been sent yet.
    pub fn record_opened(&mut self, slot: u16) {
        self.0.insert(slot, BTreeSet::new());
    }

    /// Records that the target has not answered for this key.
    pub fn record_unanswered(&mut self, slot: u16, key: &[u8]) {
        if self.0.values().map(BTreeSet::len).sum::<usize>() >= NAMES_MAX {
            self.0.remove(&slot);
        } else if let Some(keys) = self.0.get_mut(&slot) {
            keys.insert(key.to_vec());
        }
    }

    /// Whether the target of a migrating slot may have a copy of this key.
    pub fn may_exist(&self, slot: u16, key: &[u8]) -> bool {
        self.0.get(&slot).is_none_or(|keys| keys.contains(key))
    }

    /// Forgets the slots that no longer migrate from this node.
    pub(super) fn see_view(&mut self, view: &ClusterView) {
        self.0.retain(|slot, _| view.owns(*slot) && view.migrating.contains_key(slot));
    }
}
