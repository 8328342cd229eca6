//! Fast detection of a crashed process.
//!
//! When a process dies, the operating system closes its links and refuses new connections. A node that is
//! slow, stopped or disconnected behaves differently. Its links stay open, or its system does not answer at
//! all. Such a node gets the whole node-timeout. This module only makes the suspicion earlier. A majority of
//! the primaries must still agree on the failure, each by its own connections.

use super::effects::Effect;
use super::state::State;
use crate::interface::LogLevel;
use crate::tables::Node;
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

/// The number of consecutive connections that must be refused after the link broke.
const REFUSALS: u32 = 2;
/// The time limit for the refused connections, in milliseconds after the link broke.
/// After it, node-timeout applies.
const WINDOW_MS: u64 = 1000;

/// For each node, the time when the working link to it broke, and the number of refused connections since
/// then.
#[derive(Debug, Default)]
pub(super) struct DeathSigns(BTreeMap<NodeKey, (Monotonic, u32)>);

impl DeathSigns {
    /// Records that the peer closed a working link that this node had opened.
    pub fn record_broken_link(&mut self, key: NodeKey, now: Monotonic) {
        self.0.insert(key, (now, 0));
    }

    /// Records that the operating system of a node refused a connection, because no process listens there.
    pub fn record_refusal(&mut self, state: &mut State, key: NodeKey) -> Option<Effect> {
        let (lost_at, refusals) = self.0.remove(&key).filter(|&(at, _)| state.ms_since(at) <= WINDOW_MS)?;
        if refusals + 1 < REFUSALS {
            self.0.insert(key, (lost_at, refusals + 1));
            return None;
        }
        suspect_at_once(state, key, "its link broke, and its system refuses connections")
    }

    pub fn forget(&mut self, key: NodeKey) {
        self.0.remove(&key);
    }
}

/// Records that another node answers at the address of a node.
pub(super) fn record_unrelated_node(state: &mut State, key: NodeKey) -> Option<Effect> {
    state.node(key).filter(|node| node.data_received.is_some() && node.accepted_link.is_none())?;
    suspect_at_once(state, key, "its links broke, and another node has its address")
}

/// Suspects a node if a fast detection helps. A primary without a replica that can replace it should return
/// by itself, without being marked as failed.
fn suspect_at_once(state: &mut State, key: NodeKey, sign: &str) -> Option<Effect> {
    let node = state.node(key).filter(|node| node.is_up() && !node.is_in_handshake() && node.has_slots())?;
    let can_replace = |(_, replica): (_, &Node)| replica.may_take_over() && !replica.is_suspected();
    if !state.config().fast_failure_detection
        || state.is_silent()
        || !state.nodes().replicas_of(key).any(can_replace)
    {
        return None;
    }
    state.log(LogLevel::Notice, format!("The process of node {} has died: {sign}.", node.id));
    Some(Effect::Suspect(key))
}
