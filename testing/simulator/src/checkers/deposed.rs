//! Checks that a demoted primary confirms no write after it knows about its demotion. When a node announces that it has lost
//! a slot, its executor must already know this. The executor may serve the slot again only with a newer view. A slot that
//! the node had granted is an exception. The executor may serve it again when the machine reports that the grant was
//! cancelled.

use shoal_cluster::view::ClusterView;
use shoal_cluster::{Message, SlotRanges, SlotSet};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The slots that each node last claimed for itself.
#[derive(Debug, Default)]
pub(crate) struct Deposed {
    claimed: BTreeMap<usize, Arc<SlotSet>>,
    /// The slots that a node gave up, with the version of the view that its executor used at that time.
    given_up: BTreeMap<(usize, u16), u64>,
}

impl Deposed {
    pub(crate) fn on_send(
        &mut self,
        sender: usize,
        message: &Message,
        applied: Option<&ClusterView>,
        is_held: &dyn Fn(u16) -> bool,
    ) -> Result<(), String> {
        let header = &message.header;
        let claims = if header.primary.is_none() { header.slots.clone() } else { Arc::default() };
        let before = self.claimed.insert(sender, claims.clone());
        let Some(before) = before.filter(|before| !Arc::ptr_eq(before, &claims) && **before != *claims)
        else {
            return Ok(());
        };
        for slot in before.minus(&claims).iter() {
            if let Some(view) = applied {
                if view.owns(slot) && !is_held(slot) {
                    return Err(format!(
                        "a deposed primary serves nothing: n{sender} gave up slot {slot}, but its executor still serves it"
                    ));
                }
                self.given_up.insert((sender, slot), view.version);
            }
        }
        Ok(())
    }

    /// The executor of a node acknowledges a write.
    pub(crate) fn on_acknowledged(
        &mut self,
        node: usize,
        slot: u16,
        view: &ClusterView,
    ) -> Result<(), String> {
        match self.given_up.get(&(node, slot)) {
            Some(&version) if view.version <= version => Err(format!(
                "a deposed primary serves nothing: n{node} acknowledged a write to slot {slot} after it gave it up"
            )),
            _ => Ok(()),
        }
    }

    /// The node has reclaimed granted slots. Its executor may serve them again with the same view.
    pub(crate) fn on_reclaimed(&mut self, node: usize, slots: &SlotRanges) {
        let is_back = |slot: u16| slots.iter().any(|other| other == slot);
        self.given_up.retain(|&(other, slot), _| other != node || !is_back(slot));
    }

    /// The executor has crashed too, and starts again without any state.
    pub(crate) fn on_crash(&mut self, node: usize) {
        self.claimed.remove(&node);
        self.given_up.retain(|&(other, _), _| other != node);
    }
}
