//! Checks that no write is lost that all replicas of its shard had. At the end, no key may be on two primaries.

use crate::keys::{Keys, Writes};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of a primary, its keys, and a function that tells whether it owns a slot.
pub(crate) type Holder<'a> = (usize, &'a Keys, &'a dyn Fn(u16) -> bool);

/// The writes that must not be lost, by slot. All replicas of the shard held them, as WAIT reports it.
#[derive(Debug, Default)]
pub(crate) struct SafeWrites {
    safe: BTreeMap<u16, BTreeSet<u64>>,
    /// The last safe writes of each slot. They prevent repeated checks.
    last: BTreeMap<u16, Writes>,
}

impl SafeWrites {
    /// Records the writes of a slot that a primary and all its replicas hold. The primary may have no replicas.
    pub(crate) fn record(&mut self, slot: u16, writes: &Writes) {
        self.safe.entry(slot).or_default().extend(writes.iter());
        self.last.insert(slot, writes.clone());
    }

    /// Whether these writes differ from the last recorded ones.
    pub(crate) fn is_new(&self, slot: u16, writes: &Writes) -> bool {
        self.last.get(&slot).is_none_or(|last| !Arc::ptr_eq(last, writes))
    }

    /// A slot has a new owner. Only the writes that its replicas hold stay safe.
    pub(crate) fn restrict(&mut self, slot: u16, replicas: &[Option<Writes>]) {
        self.last.remove(&slot);
        if let Some(safe) = self.safe.get_mut(&slot) {
            safe.retain(|write| {
                replicas.iter().all(|writes| writes.as_ref().is_some_and(|writes| writes.contains(write)))
            });
        }
    }

    pub(crate) fn slots(&self) -> Vec<u16> {
        self.safe.keys().copied().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.safe.values().map(BTreeSet::len).sum()
    }

    /// Checks the keys of all primaries. The cluster must have healed before.
    pub(crate) fn check(&self, primaries: &[Holder<'_>]) -> Result<(), String> {
        for (node, keys, owns) in primaries {
            if let Some((slot, _)) = keys.iter().find(|(slot, writes)| !writes.is_empty() && !owns(*slot)) {
                return Err(format!(
                    "no key doubled: n{node} holds keys of slot {slot}, which it does not own"
                ));
            }
        }
        for (slot, safe) in &self.safe {
            let owner = primaries.iter().find(|(_, _, owns)| owns(*slot));
            let Some((node, keys, _)) = owner else { return Err(format!("slot {slot} has no owner")) };
            let held = keys.get(*slot);
            let lost = safe.iter().find(|write| held.is_none_or(|held| !held.contains(write)));
            if let Some(write) = lost {
                return Err(format!("no key lost: write {write} to slot {slot} is not at n{node}"));
            }
        }
        Ok(())
    }
}
