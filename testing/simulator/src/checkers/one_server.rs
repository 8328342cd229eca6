//! Checks that two nodes never serve the same slot at the same time. A node that does not know that it has lost the slot is
//! an exception. This happens after an election, after the source took granted slots back from a failed target, or after the
//! node was down. Such a node can still serve for some time, as in Redis. A moving slot is never served at both ends.

use shoal_cluster::SlotSet;
use std::collections::BTreeMap;

/// The slots that each node may still serve although it was replaced.
#[derive(Debug, Default)]
pub(crate) struct OneServer {
    replaced: BTreeMap<usize, SlotSet>,
    /// Slots that were granted to a node and then taken back. The number is the greatest epoch with which the node may have
    /// claimed them.
    revoked: BTreeMap<usize, Vec<(SlotSet, u64)>>,
}

impl OneServer {
    /// A node has won an election and owns these slots. All other nodes of its shard were replaced, because any of them may
    /// have been the primary.
    pub(crate) fn on_elected(&mut self, node: usize, shard: &[usize], slots: &SlotSet) {
        self.replaced.remove(&node);
        for other in shard.iter().filter(|&&other| other != node) {
            let replaced = self.replaced.entry(*other).or_default();
            *replaced = replaced.iter().chain(slots.iter()).collect();
        }
    }

    /// Other nodes have taken these slots from a node that does not know it. The node was down, or a majority had declared it
    /// failed.
    pub(crate) fn on_unheard(&mut self, node: usize, taken: &SlotSet) {
        let replaced = self.replaced.entry(node).or_default();
        *replaced = replaced.iter().chain(taken.iter()).collect();
    }

    /// The source has taken granted slots back from a failed node, with an epoch above `epoch_max`. The node can still claim
    /// the slots until it learns about the new epoch.
    pub(crate) fn on_revoked(&mut self, node: usize, slots: SlotSet, epoch_max: u64) {
        self.revoked.entry(node).or_default().push((slots, epoch_max));
    }

    /// A node has a new view, so it knows which slots it has lost. `epoch_of` returns the config epoch of the owner of a slot.
    pub(crate) fn on_view(&mut self, node: usize, owns: &SlotSet, epoch_of: &dyn Fn(u16) -> u64) {
        if let Some(revoked) = self.revoked.get_mut(&node) {
            revoked.retain(|(slots, epoch_max)| slots.iter().any(|slot| epoch_of(slot) <= *epoch_max));
        }
        if let Some(replaced) = self.replaced.get_mut(&node) {
            *replaced = replaced.iter().filter(|&slot| owns.contains(slot)).collect();
            if replaced.is_empty() {
                self.replaced.remove(&node);
            }
        }
    }

    /// These nodes serve a slot at the same time.
    pub(crate) fn on_served(&self, slot: u16, servers: &[usize]) -> Result<(), String> {
        let is_replaced = |node: &usize| {
            let revoked = self.revoked.get(node).into_iter().flatten();
            self.replaced.get(node).is_some_and(|slots| slots.contains(slot))
                || revoked.into_iter().any(|(slots, _)| slots.contains(slot))
        };
        let owners: Vec<usize> = servers.iter().copied().filter(|node| !is_replaced(node)).collect();
        match owners[..] {
            [first, second, ..] => {
                Err(format!("one server: n{first} and n{second} serve slot {slot} at once"))
            }
            _ => Ok(()),
        }
    }
}
