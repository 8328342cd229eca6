//! Failure detection: suspicion (PFAIL), agreement (FAIL) and recovery.
//!
//! The timeout of a peer starts when its link breaks. A report is valid for 1.5 to 2 node-timeouts, in Redis for 2. A primary
//! whose crash was detected early (`process_death.rs`) loses the flag `fail` after 2 s if it answers again. Other primaries lose
//! it after two node-timeouts.

use super::gossip::Extent;
use super::state::WRITABLE_DELAY_MS;
use super::{ClusterMachine, Timer};
use crate::NodeFlags;
use crate::NodeId;
use crate::interface::LogLevel;
use crate::tables::Node;
use crate::view::NodeKey;
use std::collections::BTreeSet;

/// A report counts for this many node-timeouts.
const REPORT_VALIDITY: u64 = 2;
/// The maximum number of reports about a node that has failed. Further reports are ignored, because only CLUSTER
/// COUNT-FAILURE-REPORTS still counts them. After the failure of half of a large cluster, every message contains hundreds of
/// reports.
pub(super) const REPORTS_OF_FAILED_MAX: usize = 16;
/// The number of node-timeouts until a failed primary that answers again counts as working. This applies if no replica has
/// replaced it.
const UNDO_AFTER: u64 = 2;
/// The maximum number of nodes that receive new suspicions at once. Gossip informs the other nodes.
const TOLD_AT_ONCE: usize = 32;
/// The delay between two messages with new suspicions is one millisecond per this number of suspected nodes. Each message
/// lists all suspected nodes. When hundreds of nodes fail together, a node detects them one by one. The delay makes the
/// amount of sent data grow with their number, and not with its square.
const SUSPECTED_PER_MS: usize = 5;
/// The number of receivers of new suspicions that are the same for all senders. So in a large cluster, some node soon has
/// the reports of a majority.
const TOLD_BY_ALL: usize = 16;

impl ClusterMachine {
    /// Handles the report of a primary about whether it can reach a node.
    pub(super) fn learn_failure_report(&mut self, reporter: NodeKey, about: NodeKey, is_failing: bool) {
        let says_nothing_new = |node: &Node| match is_failing {
            true => node.is_failed() && node.failure_reports.len() >= REPORTS_OF_FAILED_MAX,
            false => node.failure_reports.is_empty(),
        };
        if self.table.get(about).is_none_or(says_nothing_new) {
            return;
        }
        let (now, validity_ms) = (self.monotonic(), self.report_validity_ms());
        let Some(node) = self.table.get_mut(about) else { return };
        if is_failing {
            // A repeated report cannot create a new majority.
            if node.failure_reports.insert(reporter, now, validity_ms) {
                self.log_report(reporter, about, "as not reachable");
                self.mark_failed_if_agreed(about);
            }
        } else if node.failure_reports.remove(reporter) {
            self.log_report(reporter, about, "is back online");
        }
    }

    fn log_report(&mut self, reporter: NodeKey, about: NodeKey, what: &str) {
        if !self.config.logs_reports {
            return;
        }
        if let (Some(reporter), Some(node)) = (self.table.get(reporter), self.table.get(about)) {
            let text = format!("Node {} reported node {} {what}.", reporter.id, node.id);
            self.log(LogLevel::Verbose, text);
        }
    }

    fn report_validity_ms(&self) -> u64 {
        self.config.node_timeout_ms * REPORT_VALIDITY
    }

    /// Returns the number of primaries that report a node as unreachable, without old reports.
    pub(super) fn failure_reports(&mut self, about: NodeKey) -> usize {
        let (now, validity_ms) = (self.monotonic(), self.report_validity_ms());
        let Some(node) = self.table.get_mut(about) else { return 0 };
        node.failure_reports.drop_old(now, validity_ms);
        node.failure_reports.len()
    }

    /// Marks a suspected node as failed if a majority of the primaries cannot reach it, and informs all nodes.
    pub(super) fn mark_failed_if_agreed(&mut self, about: NodeKey) {
        let Some(node) = self.table.get(about).filter(|node| node.is_suspected() && !node.is_failed()) else {
            return;
        };
        let reports = node.failure_reports.len();
        let quorum = self.table.quorum();
        if reports + 1 < quorum {
            return;
        }
        // A node with a stuck executor counts as dead. It must not decide whether other nodes are alive.
        if self.is_silent() {
            return;
        }
        let agreeing = self.failure_reports(about) + usize::from(self.me().is_primary());
        if agreeing < quorum {
            return;
        }
        let Some(id) = self.flag_failed(about) else { return };
        self.log(LogLevel::Notice, format!("Marking node {} as failing (quorum reached).", id.as_str()));
        self.broadcast_fail(id);
    }

    /// Marks a node as failed after the decision of a majority. Returns its name.
    fn flag_failed(&mut self, key: NodeKey) -> Option<NodeId> {
        let now = self.monotonic();
        self.table.set_suspected(key, false);
        let node = self.table.get_mut(key)?;
        node.flags.set(NodeFlags::FAILED);
        node.failed_at = now;
        let is_recent = |at| now.ms_since(at) < self.config.node_timeout_ms / 2;
        node.has_failed_early = !node.is_link_open && node.ping_sent.is_some_and(is_recent);
        let id = node.id;
        self.pending_checks.state = true;
        self.pending_checks.election = true;
        self.changed();
        Some(id)
    }

    /// Handles the FAIL message.
    pub(super) fn on_fail(&mut self, sender: NodeId, failed: NodeId) {
        let Some(key) = self.table.find(&failed) else { return };
        let has_no_news = |node: &Node| node.flags.has(NodeFlags::FAILED | NodeFlags::MYSELF);
        if self.table.get(key).is_none_or(has_no_news) {
            return;
        }
        self.flag_failed(key);
        self.log(
            LogLevel::Notice,
            format!("FAIL message received from {} about {}", sender.as_str(), failed.as_str()),
        );
    }

    /// Suspects a node that did not answer within node-timeout.
    pub(super) fn suspect(&mut self, key: NodeKey) {
        self.table.set_suspected(key, true);
        let Some(node) = self.table.get(key) else { return };
        let id = node.id;
        self.log(LogLevel::Debug, format!("*** NODE {} possibly failing", id.as_str()));
        self.pending_checks.state = true;
        self.changed();
        self.mark_failed_if_agreed(key);
        if self.config.announces_shoal && self.me().votes() {
            self.suspicions.push(key);
        }
    }

    /// Sends new suspicions to the other primaries at once, all of them in one message. So the agreement does not wait for the
    /// next pings.
    pub(super) fn send_suspicions(&mut self) {
        if self.suspicions.is_empty() {
            return;
        }
        let now = self.monotonic();
        if now < self.suspicions_due {
            self.timers.set(Timer::Suspicions, self.suspicions_due);
            return;
        }
        self.suspicions_due = now.plus_ms((self.table.suspected().len() / SUSPECTED_PER_MS) as u64);
        let suspected: BTreeSet<NodeKey> = std::mem::take(&mut self.suspicions).into_iter().collect();
        let is_meant = |&(other, node): &(NodeKey, &Node)| {
            other != self.myself && !suspected.contains(&other) && is_worth_telling(node, &suspected)
        };
        let mut others: Vec<(bool, NodeId, NodeKey)> = self
            .table
            .iter()
            .filter(is_meant)
            .map(|(other, node)| (node.is_suspected() || !node.is_primary(), node.id, other))
            .collect();
        others.sort_unstable();
        if let Some(rest) = others.get_mut(TOLD_BY_ALL..) {
            self.rng.shuffle(rest);
        }
        for (_, _, other) in others.into_iter().take(TOLD_AT_ONCE) {
            if let Some(link) = self.open_link(other) {
                self.send_pong(link, Extent::Some);
            }
        }
    }

    /// Handles a PONG on a link that this node opened. The peer is alive.
    pub(super) fn on_pong(&mut self, key: NodeKey) {
        let now = self.monotonic();
        let Some(node) = self.table.get_mut(key) else { return };
        node.pong_received = Some(now);
        node.ping_sent = None;
        if node.is_suspected() {
            self.table.set_suspected(key, false);
            self.pending_checks.state = true;
            self.changed();
        } else if node.is_failed() {
            self.clear_failure_if_allowed(key);
        }
    }

    /// Clears the failed state of a node that answers again. For a replica or an empty primary this happens at once. For a
    /// primary with slots it happens only after some time in which no replica has replaced it.
    pub(super) fn clear_failure_if_allowed(&mut self, key: NodeKey) {
        let now = self.monotonic();
        let undo_ms = self.config.node_timeout_ms * UNDO_AFTER;
        let Some(node) = self.table.get_mut(key) else { return };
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
        let text = format!("Clear FAIL state for node {}: {reason}", node.id.as_str());
        self.log(LogLevel::Notice, text);
        self.pending_checks.state = true;
        self.changed();
    }
}

/// Whether a node needs to receive suspicions. Voters count them, and replicas of suspected nodes want to replace these.
fn is_worth_telling(node: &Node, suspected: &BTreeSet<NodeKey>) -> bool {
    node.votes() || node.primary.is_some_and(|primary| suspected.contains(&primary))
}
