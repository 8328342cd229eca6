//! Checks that each slot has one owner per config epoch. This applies to epochs from elections, and to epochs that a
//! majority knew before slots were taken with them. Redis has another rule, which needs no votes. A primary takes a new
//! epoch when another primary has the same one. Such an epoch can equal the epoch of a simultaneous election. The same rule
//! then separates the two primaries, and the check after healing confirms this.

use shoal_cluster::{Message, NodeId, SlotSet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The slots that nodes have claimed in each config epoch.
#[derive(Debug, Default)]
pub(crate) struct OneOwner {
    claims: BTreeMap<u64, Vec<(NodeId, Arc<SlotSet>)>>,
    /// The last claim of each node. The same claim is not checked again.
    last: BTreeMap<usize, (u64, Arc<SlotSet>)>,
    /// Epochs that nodes have taken because of a collision.
    collisions: BTreeSet<u64>,
}

impl OneOwner {
    /// A node has taken this epoch, because another primary had the same epoch as the node.
    pub(crate) fn on_collision(&mut self, epoch: u64) {
        self.collisions.insert(epoch);
    }

    pub(crate) fn on_send(&mut self, sender: usize, message: &Message) -> Result<(), String> {
        let header = &message.header;
        if header.primary.is_some()
            || header.slots.is_empty()
            || header.config_epoch == 0
            || self.collisions.contains(&header.config_epoch)
        {
            return Ok(());
        }
        let claim = (header.config_epoch, header.slots.clone());
        if self.last.get(&sender) == Some(&claim) {
            return Ok(());
        }
        self.last.insert(sender, claim);
        let claims = self.claims.entry(header.config_epoch).or_default();
        for (owner, slots) in claims.iter().filter(|(owner, _)| *owner != header.sender) {
            if let Some(slot) = slots.iter().find(|&slot| header.slots.contains(slot)) {
                return Err(format!(
                    "one owner per slot and config epoch: {owner:?} and {:?} (n{sender}) both claim slot {slot} in epoch {}",
                    header.sender, header.config_epoch
                ));
            }
        }
        claims.push((header.sender, header.slots.clone()));
        Ok(())
    }
}
