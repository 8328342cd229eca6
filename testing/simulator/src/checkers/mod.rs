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
use shoal_cluster::{Message, SlotSet};

/// The invariants that are checked during the whole run. An event that concerns only one of them goes
/// directly to it.
#[derive(Debug, Default)]
pub(crate) struct Checkers {
    one_vote: OneVote,
    pub one_owner: OneOwner,
    epochs: Epochs,
    pub deposed: Deposed,
    pub one_server: OneServer,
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

    /// A replica has won an election. `shard` contains the nodes of its shard.
    pub(crate) fn on_elected(&mut self, node: usize, shard: &[usize], view: &ClusterView) {
        self.one_server.on_elected(node, shard, &own_slots(view));
    }

    /// The executor of a node uses a new view.
    pub(crate) fn on_view(&mut self, node: usize, view: &ClusterView) {
        let epoch_of = |slot| {
            view.owners.get(slot).and_then(|owner| view.node(owner)).map_or(0, |owner| owner.config_epoch)
        };
        self.one_server.on_view(node, &own_slots(view), &epoch_of);
    }
}

fn own_slots(view: &ClusterView) -> SlotSet {
    match (&view.role, view.node(view.myself)) {
        (ViewRole::Primary, Some(me)) => (*me.slots).clone(),
        _ => SlotSet::empty(),
    }
}
