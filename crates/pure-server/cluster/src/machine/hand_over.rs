//! The side of the primary in a manual failover, in which a replica takes over from a primary that is up.
//!
//! ```text
//!   replica                       primary                        its executor
//!     MFSTART  ------------------>  PauseWrites  ------------------>
//!                                                <------------------  Paused at offset
//!     <------ PING, paused, offset
//!   has reached that offset: election at once, with votes that need no failed primary
//! ```
//!
//! The offset is announced only after the executor has confirmed the pause.
//! So no write can follow after that offset.

use super::effects::{Check, Effect};
use super::state::State;
use crate::tables::Node;
use crate::view::NodeKey;
use crate::{LogLevel, MachineMessage};
use shoal_state_machine::Monotonic;

/// The log text for the timeout of a manual failover, on both sides.
pub(super) const TIMED_OUT: &str = "Manual failover timed out.";
/// The timeout of a node that names no other one. Redis has only this one.
pub(super) const USUAL_TIMEOUT_MS: u64 = 5000;
/// The maximum duration of the write pause, in multiples of that timeout.
/// It applies if nothing ends the pause earlier.
const PAUSE_TIMEOUTS: u64 = 2;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct HandOver {
    /// The replica that is asked to take over, and the time limit for it.
    asked: Option<(NodeKey, Monotonic)>,
    /// Until this time, the first node that becomes a replica is asked.
    awaits_replica_until: Option<Monotonic>,
    pause: Option<Pause>,
    /// The ticket of the last pause.
    ticket: u64,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    /// The time at which the failover is given up.
    until: Monotonic,
    timeout_ms: u64,
    /// The replica that takes over.
    replica: NodeKey,
    /// The offset at which the executor has confirmed the pause.
    offset: Option<u64>,
}

impl HandOver {
    /// Asks the fit replica with the most data to take over. The replica starts a manual failover, as with
    /// CLUSTER FAILOVER. Returns `None` if no replica is suitable.
    pub fn ask_best(&mut self, state: &mut State) -> Option<Effect> {
        let replicas = || state.nodes().replicas_of(state.myself());
        // A replica without `durability` would end the promise to the other members.
        let has_members =
            state.config().is_durable && replicas().any(|(_, node)| node.is_durable == Some(true));
        let (replica, node) = replicas()
            .filter(|(_, node)| !has_members || node.is_durable != Some(false))
            .filter(|(_, node)| state.me().votes() && can_take_over(node))
            .max_by_key(|(_, node)| (!node.is_unfit, node.replication_offset, std::cmp::Reverse(node.id)))?;
        state.log(LogLevel::Notice, format!("Asking replica {} to take over.", node.id));
        Some(self.ask(state, replica))
    }

    /// Begins to wait for the primary that this node has just replaced, to ask it as soon as it is a replica.
    /// It lacks the writes since the election. Returns false if that node cannot take over.
    pub fn await_replaced(&mut self, state: &State, replaced: Option<NodeKey>) -> bool {
        let is_coming = replaced.and_then(|key| state.node(key)).is_some_and(can_take_over);
        self.awaits_replica_until =
            is_coming.then(|| state.now().plus_ms(state.config().manual_failover_timeout_ms));
        is_coming
    }

    /// Asks a replica to take over, because it has data that this node has lost.
    pub fn ask_after_loss(&mut self, state: &mut State, replica: NodeKey) -> Option<Effect> {
        let id = state.node(replica).filter(|node| node.is_link_open && !self.asks(state, replica))?.id;
        let text = format!("This node has lost data in its restart. It hands its slots over to replica {id}");
        state.log(LogLevel::Warning, text);
        Some(self.ask(state, replica))
    }

    pub fn is_asking(&self, state: &State) -> bool {
        self.asked.is_some_and(|(replica, _)| self.asks(state, replica))
    }

    /// Whether messages to `target` ask it to take over.
    pub fn asks(&self, state: &State, target: NodeKey) -> bool {
        self.asked.is_some_and(|(replica, until)| replica == target && state.now() < until)
            && state.me().is_primary()
    }

    /// Handles the request of a replica of this node to take over.
    pub fn on_request(&mut self, state: &mut State, replica: NodeKey) {
        let is_mine = |node: &&Node| node.primary == Some(state.myself()) && state.me().is_primary();
        let Some(node) = state.node(replica).filter(is_mine) else { return };
        let id = node.id;
        // Other replicas do not learn of a shorter pause, and would take over after its end.
        let least_ms = if node.is_shoal() { 0 } else { USUAL_TIMEOUT_MS };
        self.ticket += 1;
        let timeout_ms = state.config().manual_failover_timeout_ms.max(least_ms);
        self.pause =
            Some(Pause { until: state.now().plus_ms(timeout_ms), timeout_ms, replica, offset: None });
        state.tell_executor(MachineMessage::PauseWrites {
            ticket: self.ticket,
            for_ms: timeout_ms * PAUSE_TIMEOUTS,
        });
        state.log(LogLevel::Warning, format!("Manual failover requested by replica {id}."));
    }

    /// Handles the confirmation of the executor that writes have stopped.
    /// Returns `None` if that pause is over.
    pub fn on_paused(&mut self, ticket: u64, offset: u64) -> Option<Effect> {
        if ticket != self.ticket {
            return None;
        }
        let pause = self.pause.as_mut()?;
        pause.offset = Some(offset);
        Some(Effect::Ping(pause.replica))
    }

    /// The offset at which writes have stopped for this replica.
    pub fn offset_for(&self, replica: NodeKey) -> Option<u64> {
        self.pause.filter(|pause| pause.replica == replica)?.offset
    }

    /// The length of the pause for this replica.
    pub fn pause_ms_for(&self, replica: NodeKey) -> Option<u64> {
        self.pause.filter(|pause| pause.replica == replica).map(|pause| pause.timeout_ms)
    }

    pub fn is_pausing(&self) -> bool {
        self.pause.is_some()
    }

    /// Whether messages say that writes are paused. While slots are granted to other nodes, the replica must
    /// not start, because it would claim these slots.
    pub fn shows_pause(&self, state: &State) -> bool {
        self.pause.is_some_and(|pause| pause.offset.is_some()) && !state.slots().has_grants()
    }

    /// Asks an awaited replica, and gives up a manual failover after its timeout.
    /// Until then, the primary regularly sends the offset.
    pub fn cron(&mut self, state: &mut State) -> Option<Effect> {
        if self.awaits_replica_until.is_some_and(|until| state.now() < until)
            && let Some(ping) = self.ask_best(state)
        {
            return Some(ping);
        }
        if self.pause?.until < state.now() {
            state.log(LogLevel::Warning, TIMED_OUT);
            self.end_pause(state);
        }
        self.pause.filter(|pause| pause.offset.is_some()).map(|pause| Effect::Ping(pause.replica))
    }

    /// Ends the handover. A request that stayed would give the slots away again if this node is soon
    /// promoted.
    pub fn record_follow(&mut self, state: &mut State) {
        self.asked = None;
        self.end_pause(state);
    }

    pub fn end_pause(&mut self, state: &mut State) {
        if self.pause.take().is_some() {
            state.request(Check::Unpause);
        }
    }

    /// Ends the manual failover if a removed node has requested it.
    pub fn forget(&mut self, state: &mut State, key: NodeKey) {
        if self.pause.is_some_and(|pause| pause.replica == key) {
            self.end_pause(state);
        }
    }

    fn ask(&mut self, state: &State, replica: NodeKey) -> Effect {
        self.awaits_replica_until = None;
        self.asked = Some((replica, state.now().plus_ms(state.config().manual_failover_timeout_ms)));
        Effect::Ping(replica)
    }
}

fn can_take_over(node: &Node) -> bool {
    node.is_shoal() && node.may_take_over() && !node.is_suspected() && node.is_link_open
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::*;

    #[test]
    fn a_pause_lasts_as_long_as_the_directive_says() {
        let mut state = state(0);
        let mut hand_over = HandOver::default();
        state.replace_config(crate::ClusterConfig { manual_failover_timeout_ms: 9000, ..config() }.into());
        hand_over.on_request(&mut state, NodeKey(3));
        for (after_ms, is_pausing) in [(9000, true), (1, false)] {
            pass(&mut state, after_ms);
            hand_over.cron(&mut state);
            assert_eq!(hand_over.pause_ms_for(NodeKey(3)), is_pausing.then_some(9000));
        }
    }

    #[test]
    fn a_request_to_take_over_ends_with_the_handover() {
        let mut state = state(0);
        let mut hand_over = HandOver::default();
        hand_over.ask(&state, NodeKey(3));
        assert!(hand_over.is_asking(&state));
        hand_over.record_follow(&mut state);
        assert!(!hand_over.is_asking(&state));
    }

    #[test]
    fn a_fit_member_takes_over_before_replicas_with_more_data() {
        let mut state = state(0);
        state.replace_config(crate::ClusterConfig { is_durable: true, ..config() }.into());
        for (key, is_durable, is_unfit) in [(3, true, false), (4, true, true), (5, false, false)] {
            state.nodes_mut().set_primary(NodeKey(key), Some(NodeKey(0)));
            let node = state.node_mut(NodeKey(key)).unwrap();
            node.is_durable = Some(is_durable);
            node.is_unfit = is_unfit;
            node.replication_offset = key.into();
        }
        for heir in [3, 4] {
            assert_eq!(HandOver::default().ask_best(&mut state), Some(Effect::Ping(NodeKey(heir))));
            fail(&mut state, heir);
        }
        assert_eq!(HandOver::default().ask_best(&mut state), None);
    }

    #[test]
    fn only_the_last_pause_for_an_own_replica_counts() {
        let mut state = state(0);
        let mut hand_over = HandOver::default();
        [3, 3, 4].into_iter().for_each(|replica| hand_over.on_request(&mut state, NodeKey(replica)));
        assert_eq!(
            [1, 3, 2].map(|ticket| hand_over.on_paused(ticket, 0)),
            [None, None, Some(Effect::Ping(NodeKey(3)))]
        );
        hand_over.forget(&mut state, NodeKey(3));
        assert!(!hand_over.is_pausing() && state.take(Check::Unpause));
    }
}
