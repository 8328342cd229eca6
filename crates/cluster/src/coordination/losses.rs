//! The times for which nodes have been lost. Each node keeps them, because each can become the coordinator.

use super::{Action, Output, Turn, is_founded, known_nodes};
use crate::view::NodeFacts;
use crate::{NodeFlags, NodeId};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Losses {
    since: BTreeMap<NodeId, Monotonic>,
    /// The last time at which a node was lost or has returned.
    changed_at: Monotonic,
}

impl Losses {
    pub fn see(&mut self, turn: &Turn<'_>) {
        // Only the owners of slots agree on failures.
        let has_voters = is_founded(turn.view);
        let is_lost = |node: &&NodeFacts| {
            let is_certain = !has_voters || node.flags.has(NodeFlags::NO_ADDRESS);
            node.flags.has(NodeFlags::FAILED) || node.flags.has(NodeFlags::SUSPECTED) && is_certain
        };
        let lost = known_nodes(turn.view).filter(is_lost);
        let since: BTreeMap<_, _> =
            lost.map(|node| (node.id, *self.since.get(&node.id).unwrap_or(&turn.now))).collect();
        if since != self.since {
            self.changed_at = turn.now;
            self.since = since;
        }
    }

    pub fn lost_for_ms(&self, now: Monotonic, id: NodeId) -> Option<u64> {
        self.since.get(&id).map(|since| now.ms_since(*since))
    }

    pub fn calm_for_ms(&self, now: Monotonic) -> u64 {
        now.ms_since(self.changed_at)
    }

    /// Forgets a node that the others have forgotten while this one was away. Call it only at the goal.
    pub fn forget_leftover(&mut self, turn: &mut Turn<'_>) {
        let limit_ms = turn.settings.forget_after_ms.saturating_mul(2).max(turn.view.config.node_timeout_ms);
        if let Some((id, since)) =
            self.since.iter_mut().find(|(_, since)| turn.now.ms_since(**since) > limit_ms)
        {
            *since = turn.now;
            turn.outputs.push(Output::Act(Action::Forget(*id)));
        }
    }
}
