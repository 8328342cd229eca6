//! The invariants. Each of them has its own file.

mod deposed;
mod epochs;
mod healed;
mod keys;
pub(crate) mod last_copy;
mod one_owner;
mod one_server;
mod one_vote;

use deposed::Deposed;
use epochs::Epochs;
pub(crate) use healed::{check_healed, check_views};
pub(crate) use keys::SafeWrites;
use one_owner::OneOwner;
use one_server::OneServer;
use one_vote::OneVote;
use shoal_cluster::view::{ClusterView, ViewRole};
use shoal_cluster::{Message, SlotRanges, SlotSet};

/// The invariants that are checked during the whole run.
#[derive(Debug, Default)]
pub(crate) struct Checkers {
    one_vote: OneVote,
    one_owner: OneOwner,
    epochs: Epochs,
    deposed: Deposed,
    one_server: OneServer,
}

impl Checkers {
    /// A node sends a message. `receiver` is the target node, and `applied` is the view that the executor of the sender uses.
    /// `is_held` tells whether the sender currently does not serve one of its own slots.
    pub(crate) fn on_send(
        &mut self,
        sender: usize,
        receiver: Option<usize>,
        message: &Message,
        applied: Option<&ClusterView>,
        is_held: &dyn Fn(u16) -> bool,
    ) -> Result<(), String> {
        self.one_vote.on_send(sender, receiver, message)?;
        self.epochs.on_send(sender, message)?;
        self.one_owner.on_send(sender, message)?;
        self.deposed.on_send(sender, message, applied, is_held)
    }

    /// The executor of a node acknowledges a write.
    pub(crate) fn on_acknowledged(
        &mut self,
        node: usize,
        slot: u16,
        view: &ClusterView,
    ) -> Result<(), String> {
        self.deposed.on_acknowledged(node, slot, view)
    }

    /// A replica has won an election. `shard` contains the nodes of its shard.
    pub(crate) fn on_elected(&mut self, node: usize, shard: &[usize], view: &ClusterView) {
        self.one_server.on_elected(node, shard, &own_slots(view));
    }

    /// Other nodes have taken these slots from a node that does not know it yet.
    pub(crate) fn on_unheard(&mut self, node: usize, taken: &SlotSet) {
        self.one_server.on_unheard(node, taken);
    }

    /// Granted slots were taken back from a failed node, with an epoch above `epoch_max`.
    pub(crate) fn on_revoked(&mut self, node: usize, slots: SlotSet, epoch_max: u64) {
        self.one_server.on_revoked(node, slots, epoch_max);
    }

    /// The executor of a node learns that granted slots belong to the node again. It serves them again.
    pub(crate) fn on_reclaimed(&mut self, node: usize, slots: &SlotRanges) {
        self.deposed.on_reclaimed(node, slots);
    }

    /// A node has taken this epoch, because another primary had the same epoch as the node.
    pub(crate) fn on_collision(&mut self, epoch: u64) {
        self.one_owner.on_collision(epoch);
    }

    /// The executor of a node uses a new view.
    pub(crate) fn on_view(&mut self, node: usize, view: &ClusterView) {
        let epoch_of = |slot| {
            view.owners.get(slot).and_then(|owner| view.node(owner)).map_or(0, |owner| owner.config_epoch)
        };
        self.one_server.on_view(node, &own_slots(view), &epoch_of);
    }

    /// These nodes would acknowledge a write to the slot at the same moment.
    pub(crate) fn on_served(&self, slot: u16, servers: &[usize]) -> Result<(), String> {
        self.one_server.on_served(slot, servers)
    }

    pub(crate) fn on_crash(&mut self, node: usize) {
        self.deposed.on_crash(node);
    }
}

fn own_slots(view: &ClusterView) -> SlotSet {
    match (&view.role, view.node(view.myself)) {
        (ViewRole::Primary, Some(me)) => (*me.slots).clone(),
        _ => SlotSet::empty(),
    }
}
