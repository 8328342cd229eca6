//! Failure detection: suspicion (PFAIL), agreement (FAIL) and recovery.
//!
//! The timeout of a peer starts when its link breaks. A report is valid for 1.5 to 2 node-timeouts, in Redis
//! for 2. A primary whose crash was detected early (`process_death.rs`) loses the flag `fail` after 2 s if it
//! answers again. Other primaries lose it after two node-timeouts.
//!
//! Any message from a Shoal node counts as a pong, so only one node of a pair pings.
//! Each node still tests its own link once per node-timeout.

use super::effects::{Check, Effect, Timer};
use super::health::WRITABLE_DELAY_MS;
use super::state::State;
use crate::messages::Body;
use crate::tables::Node;
use crate::view::NodeKey;
use crate::{LogLevel, NodeFlags, NodeId};
use shoal_state_machine::{Monotonic, Rng};
use std::collections::BTreeSet;

/// A report counts for this many node-timeouts.
const REPORT_VALIDITY: u64 = 2;
/// The maximum number of reports about a node that has failed. Further reports are ignored, because only
/// CLUSTER COUNT-FAILURE-REPORTS still counts them. After the failure of half of a large cluster, every
/// message contains hundreds of reports.
const REPORTS_OF_FAILED_MAX: usize = 16;
/// The number of node-timeouts until a failed primary that answers again counts as working.
/// This applies if no replica has replaced it.
const UNDO_AFTER: u64 = 2;
/// The maximum number of nodes that receive new suspicions at once. Gossip informs the other nodes.
const TOLD_AT_ONCE: usize = 32;
/// The delay between two messages with new suspicions is one millisecond per this number of suspected nodes.
/// Each message lists all suspected nodes. When hundreds of nodes fail together, a node detects them one by
/// one. The delay makes the amount of sent data grow with their number, and not with its square.
const SUSPECTED_PER_MS: usize = 5;
/// The number of receivers of new suspicions that are the same for all senders.
/// So in a large cluster, some node soon has the reports of a majority.
const TOLD_BY_ALL: usize = 16;
/// A link with unanswered pings is renewed after this many node-timeouts, even if other data arrives.
const DEAD_LINK_TIMEOUTS: u64 = 2;
/// The number of random nodes from which the regular ping chooses the one with the oldest pong.
const PING_SAMPLE: usize = 5;

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct FailureDetector {
    /// Suspected nodes about which this node has not informed the others yet.
    suspicions: BTreeSet<NodeKey>,
    /// The earliest time to send these suspicions.
    suspicions_due: Monotonic,
    /// The number of rounds of the regular work, and the time of the last one.
    rounds: u64,
    last_round: Option<Monotonic>,
    was_executor_stuck: bool,
}

impl FailureDetector {
    /// Begins a round of the regular work.
    pub fn begin_round(&mut self, state: &mut State) {
        self.rounds += 1;
        self.watch_executor(state);
        let last = self.last_round.replace(state.now());
        let was_absent = last.is_some_and(|at| state.ms_since(at) > state.config().node_timeout_ms / 2);
        if was_absent || state.exclusion().is_some() {
            restart_ping_clocks(state);
        }
    }

    /// Logs when this node stops sending, and when it sends again.
    pub fn watch_executor(&mut self, state: &mut State) {
        let is_stuck = state.is_executor_stuck();
        if is_stuck == self.was_executor_stuck {
            return;
        }
        self.was_executor_stuck = is_stuck;
        if !is_stuck {
            restart_ping_clocks(state);
        }
        let text = if is_stuck {
            "The executor makes no progress: nothing is sent on the cluster bus until it does."
        } else {
            "The executor makes progress again: sending on the cluster bus."
        };
        state.log(LogLevel::Warning, text);
    }

    /// Pings the node with the oldest pong out of a few random nodes, if this round has a ping.
    pub fn regular_ping(&self, state: &State, rng: &mut Rng) -> Option<Effect> {
        if !self.rounds.is_multiple_of((state.config().ping_interval_ms / super::CRON_INTERVAL_MS).max(1)) {
            return None;
        }
        let nodes = state.nodes();
        let sample = (0..PING_SAMPLE).filter_map(|_| nodes.iter_from(rng.index(nodes.len())).next());
        let is_idle = |node: &Node| node.ping_sent.is_none() && node.is_link_open && node.is_peer();
        let oldest = sample.filter(|(_, node)| is_idle(node)).min_by_key(|(_, node)| node.pong_received);
        oldest.map(|(key, _)| Effect::Ping(key))
    }

    /// Suspects a node that did not answer within node-timeout.
    pub fn suspect(&mut self, state: &mut State, key: NodeKey) -> Option<Effect> {
        state.nodes_mut().set_suspected(key, true);
        state.log(LogLevel::Debug, format!("*** NODE {} possibly failing", state.node(key)?.id));
        state.health_changed();
        if state.config().announces_shoal && state.me().votes() {
            self.suspicions.insert(key);
        }
        mark_failed_if_agreed(state, key)
    }

    /// Sends new suspicions to the other primaries at once, all of them in one message.
    /// So the agreement does not wait for the next pings.
    pub fn spread_suspicions(&mut self, state: &mut State, rng: &mut Rng) -> Vec<Effect> {
        if self.suspicions.is_empty() {
            return Vec::new();
        }
        let now = state.now();
        if now < self.suspicions_due {
            state.timers().set(Timer::Suspicions, self.suspicions_due);
            return Vec::new();
        }
        self.suspicions_due = now.plus_ms((state.nodes().suspected().len() / SUSPECTED_PER_MS) as u64);
        let suspected = std::mem::take(&mut self.suspicions);
        let is_meant = |&(other, node): &(NodeKey, &Node)| {
            other != state.myself() && !suspected.contains(&other) && is_worth_telling(node, &suspected)
        };
        let mut others: Vec<(bool, NodeId, NodeKey)> = state
            .nodes()
            .iter()
            .filter(is_meant)
            .map(|(other, node)| (node.is_suspected() || !node.is_primary(), node.id, other))
            .collect();
        others.sort_unstable();
        if let Some(rest) = others.get_mut(TOLD_BY_ALL..) {
            rng.shuffle(rest);
        }
        let links = others.into_iter().take(TOLD_AT_ONCE).filter_map(|(_, _, other)| state.link_to(other));
        links.map(Effect::Pong).collect()
    }
}

/// Renews a link that seems dead. Pings a node that was silent for a long time.
/// Suspects a node that does not answer.
pub(super) fn check_node(state: &mut State, key: NodeKey) -> Vec<Effect> {
    let mut effects = Vec::new();
    let Some(node) = state.node(key).filter(|node| node.is_peer()) else { return effects };
    if node.is_failed() && node.has_failed_early && node.is_link_open && node.ping_sent.is_none() {
        // The node has returned. The next pong may be seconds away.
        clear_failure_if_allowed(state, key);
    }
    let Some(node) = state.node(key) else { return effects };
    let timeout_ms = state.config().node_timeout_ms;
    let ping_age_ms = node.ping_sent.map(|at| state.ms_since(at));
    let data_age_ms = state.ms_since(node.data_received);
    let pong_age_ms = state.ms_since(node.pong_received);
    let is_shoal = node.is_shoal() && state.config().announces_shoal;
    let mut is_link_open = node.is_link_open;
    if let Some(id) = node.link
        && ping_age_ms.is_some_and(|age_ms| is_link_dead(age_ms, data_age_ms, timeout_ms))
        && state.ms_since(node.connected_at) > timeout_ms
    {
        effects.push(Effect::Close(id));
        is_link_open = false;
    }
    let Some(ping_age_ms) = ping_age_ms else {
        // Shoal nodes also ping this node. Data from them counts like a pong, as long as this node sometimes
        // pings over its own link.
        let is_proof_enough = is_shoal && pong_age_ms <= timeout_ms && data_age_ms <= timeout_ms / 2;
        if is_link_open && pong_age_ms > timeout_ms / 2 && !is_proof_enough {
            effects.push(Effect::Ping(key));
        }
        return effects;
    };
    // The ping or its pong may be lost while other messages arrive. So the node pings again.
    if is_link_open && ping_age_ms > timeout_ms / 2 && state.ms_since(node.last_ping) > timeout_ms / 2 {
        effects.push(Effect::Ping(key));
    }
    // Any data proves that the node is alive. Under load, pongs can be late.
    let is_overdue = ping_age_ms.min(data_age_ms) > timeout_ms;
    if is_overdue && node.is_up() && !state.is_silent() {
        effects.push(Effect::Suspect(key));
    }
    effects
}

/// Handles the report of a primary about whether it can reach a node. `flags` are those of its gossip entry.
pub(super) fn learn_report(
    state: &mut State,
    reporter: NodeKey,
    about: NodeKey,
    flags: NodeFlags,
) -> Option<Effect> {
    let is_failing = flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED);
    let is_news = |node: &&Node| match is_failing {
        true => !node.is_failed() || node.failure_reports.len() < REPORTS_OF_FAILED_MAX,
        false => !node.failure_reports.is_empty(),
    };
    if about == state.myself() {
        return None;
    }
    state.node(about).filter(is_news)?;
    let now = state.now();
    let validity_ms = report_validity_ms(state);
    let reports = &mut state.node_mut(about)?.failure_reports;
    // A repeated report cannot create a new majority.
    if is_failing && reports.insert(reporter, now, validity_ms) {
        log_report(state, reporter, about, "as not reachable");
        return mark_failed_if_agreed(state, about);
    }
    if !is_failing && reports.remove(reporter) {
        log_report(state, reporter, about, "is back online");
    }
    None
}

/// Handles the FAIL message.
pub(super) fn on_fail(state: &mut State, sender: NodeId, failed: NodeId) {
    let Some(key) = state.nodes().find(&failed) else { return };
    let has_no_news = |node: &Node| node.flags.has(NodeFlags::FAILED | NodeFlags::MYSELF);
    if state.node(key).is_none_or(has_no_news) {
        return;
    }
    flag_failed(state, key);
    state.log(LogLevel::Notice, format!("FAIL message received from {sender} about {failed}"));
}

/// Handles a PONG on a link that this node opened. The peer is alive.
pub(super) fn on_pong(state: &mut State, key: NodeKey) {
    let now = state.now();
    let Some(node) = state.node_mut(key) else { return };
    node.pong_received = Some(now);
    node.ping_sent = None;
    if node.is_suspected() {
        state.nodes_mut().set_suspected(key, false);
        state.health_changed();
    } else if node.is_failed() {
        clear_failure_if_allowed(state, key);
    }
}

/// Restarts the timeouts of all pings, after a time in which this node could not send or did not run.
/// The other nodes did not cause that delay.
fn restart_ping_clocks(state: &mut State) {
    let now = state.now();
    for (_, node) in state.nodes_mut().iter_mut() {
        if node.ping_sent.is_some() {
            node.ping_sent = Some(now);
        }
    }
}

fn log_report(state: &mut State, reporter: NodeKey, about: NodeKey, what: &str) {
    if !state.config().logs_reports {
        return;
    }
    if let (Some(reporter), Some(node)) = (state.node(reporter), state.node(about)) {
        let text = format!("Node {} reported node {} {what}.", reporter.id, node.id);
        state.log(LogLevel::Verbose, text);
    }
}

fn report_validity_ms(state: &State) -> u64 {
    state.config().node_timeout_ms * REPORT_VALIDITY
}

/// Returns the number of primaries that report a node as unreachable, without old reports.
fn failure_reports(state: &mut State, about: NodeKey) -> usize {
    let now = state.now();
    let validity_ms = report_validity_ms(state);
    let Some(node) = state.node_mut(about) else { return 0 };
    node.failure_reports.drop_old(now, validity_ms);
    node.failure_reports.len()
}

/// Marks a suspected node as failed if a majority of the primaries cannot reach it, and informs all nodes.
fn mark_failed_if_agreed(state: &mut State, about: NodeKey) -> Option<Effect> {
    let node = state.node(about).filter(|node| node.is_suspected() && !node.is_failed())?;
    let quorum = state.nodes().quorum();
    // A node with a stuck executor counts as dead. It must not decide whether other nodes are alive.
    if node.failure_reports.len() + 1 < quorum || state.is_silent() {
        return None;
    }
    if failure_reports(state, about) + usize::from(state.me().is_primary()) < quorum {
        return None;
    }
    let node = flag_failed(state, about)?;
    state.log(LogLevel::Notice, format!("Marking node {node} as failing (quorum reached)."));
    Some(Effect::Broadcast(Body::Fail { node }))
}

/// Marks a node as failed after the decision of a majority. Returns its name.
fn flag_failed(state: &mut State, key: NodeKey) -> Option<NodeId> {
    let now = state.now();
    let timeout_ms = state.config().node_timeout_ms;
    state.nodes_mut().set_suspected(key, false);
    let node = state.node_mut(key)?;
    node.flags.set(NodeFlags::FAILED);
    node.failed_at = now;
    let is_recent = |at| now.ms_since(at) < timeout_ms / 2;
    node.has_failed_early = !node.is_link_open && node.ping_sent.is_some_and(is_recent);
    let id = node.id;
    state.request(Check::Election);
    state.health_changed();
    Some(id)
}

/// Clears the failed state of a node that answers again. For a replica or an empty primary this happens at
/// once. For a primary with slots it happens only after some time in which no replica has replaced it.
fn clear_failure_if_allowed(state: &mut State, key: NodeKey) {
    let now = state.now();
    let undo_ms = state.config().node_timeout_ms * UNDO_AFTER;
    let Some(node) = state.node_mut(key) else { return };
    // A replica that can replace a crashed process does so before the new process serves.
    let undo_ms = if node.has_failed_early { undo_ms.min(WRITABLE_DELAY_MS) } else { undo_ms };
    let reason = if node.is_replica() {
        "replica is reachable again."
    } else if node.slots().is_empty() {
        "master without slots is reachable again."
    } else if now.ms_since(node.failed_at) > undo_ms {
        "is reachable again and nobody is serving its slots after some time."
    } else {
        return;
    };
    node.flags.clear(NodeFlags::FAILED);
    let text = format!("Clear FAIL state for node {}: {reason}", node.id);
    state.log(LogLevel::Notice, text);
    state.health_changed();
}

/// Whether a node needs to receive suspicions. Voters count them, and replicas of suspected nodes want to
/// replace these.
fn is_worth_telling(node: &Node, suspected: &BTreeSet<NodeKey>) -> bool {
    node.votes() || node.primary.is_some_and(|primary| suspected.contains(&primary))
}

/// Whether to renew a link with an unanswered ping. This is due at half of node-timeout if no other data
/// arrives from the node. It is due after `DEAD_LINK_TIMEOUTS` in any case, even if the node's own link to
/// this one still works.
fn is_link_dead(ping_age_ms: u64, data_age_ms: u64, timeout_ms: u64) -> bool {
    (ping_age_ms > timeout_ms / 2 && data_age_ms > timeout_ms / 2)
        || ping_age_ms > timeout_ms.saturating_mul(DEAD_LINK_TIMEOUTS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::*;

    const ABOUT: NodeKey = NodeKey(2);

    fn report(state: &mut State, reporter: u32) -> Option<Effect> {
        learn_report(state, NodeKey(reporter), ABOUT, NodeFlags::SUSPECTED)
    }

    #[test]
    fn a_suspicion_goes_to_the_voters_and_to_the_replicas_of_the_node() {
        let mut state = state(0);
        let mut detector = FailureDetector::default();
        assert_eq!(detector.suspect(&mut state, ABOUT), None);
        let pongs = [1, 5].map(|node| Effect::Pong(crate::LinkId::outgoing(node)));
        assert_eq!(detector.spread_suspicions(&mut state, &mut Rng::new(1)), pongs);
        assert_eq!(report(&mut state, 1), Some(Effect::Broadcast(Body::Fail { node: id(2) })));
    }

    #[test]
    fn reports_expire_and_need_an_own_suspicion() {
        let mut state = state(0);
        report(&mut state, 1);
        assert!(!state.node(ABOUT).unwrap().is_failed(), "we reach it ourselves");
        assert_eq!(failure_reports(&mut state, ABOUT), 1);
        pass(&mut state, 2 * TIMEOUT_MS + 1);
        assert_eq!(failure_reports(&mut state, ABOUT), 0);
    }

    #[test]
    fn a_failed_node_gets_few_further_reports() {
        let mut state = state(0);
        fail(&mut state, 2);
        for count in 1..=REPORTS_OF_FAILED_MAX + 1 {
            report(&mut state, 100 + count as u32);
            assert_eq!(failure_reports(&mut state, ABOUT), count.min(REPORTS_OF_FAILED_MAX));
        }
    }
}
