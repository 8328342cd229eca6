//! Whether the cluster can serve.

use super::ClusterMachine;
use super::restart::Step;
use crate::interface::LogLevel;
use crate::tables::Node;
use crate::view::RestartStage;
use shoal_state_machine::Monotonic;

/// The limits of the delay after which a primary that returns from a minority serves again. Within them the delay is
/// node-timeout.
const REJOIN_DELAY_MS: std::ops::RangeInclusive<u64> = 500..=5000;
/// The minimum time from the start of a primary until it serves. In this time it receives news from other nodes.
pub(super) const WRITABLE_DELAY_MS: u64 = 2000;

/// The state of the cluster, as far as this node knows it.
#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    /// Whether the cluster serves requests.
    pub is_ok: bool,
    /// Primaries with slots.
    pub size: usize,
    first_check: Option<Monotonic>,
    /// When this node last was in a minority.
    minority_at: Option<Monotonic>,
    /// When this node last was elected.
    elected_at: Option<Monotonic>,
}

impl ClusterMachine {
    pub(super) fn update_state(&mut self) {
        self.update_restart_stage();
        let now = self.monotonic();
        let first_check = *self.health.first_check.get_or_insert(now);
        self.health.size = self.table.voters().count();
        let is_primary = self.me().is_primary();
        let elected_at = self.health.elected_at;
        if is_primary
            && !self.health.is_ok
            && elected_at.is_none()
            && now.ms_since(first_check) < WRITABLE_DELAY_MS
        {
            return;
        }
        let mut is_ok = !self.config.require_full_coverage || self.is_covered();
        is_ok &= self.restart_check.stage() != RestartStage::Comparing;
        let reachable = self.table.voters().filter(|(_, node)| is_reachable(node)).count();
        if reachable < self.table.quorum() {
            is_ok = false;
            self.health.minority_at = Some(now);
        }
        if is_ok == self.health.is_ok {
            return;
        }
        let rejoin_ms = self.config.node_timeout_ms.clamp(*REJOIN_DELAY_MS.start(), *REJOIN_DELAY_MS.end());
        let is_rejoining = |at: Monotonic| Some(at) > elected_at && now.ms_since(at) < rejoin_ms;
        if is_ok && is_primary && self.health.minority_at.is_some_and(is_rejoining) {
            return;
        }
        self.health.is_ok = is_ok;
        self.views.is_dirty = true;
        let word = if is_ok { "ok" } else { "fail" };
        self.log(LogLevel::Warning, format!("Cluster state changed: {word}"));
    }

    /// Continues the comparison with the replicas after a start.
    pub(super) fn run_restart_check(&mut self) {
        match self.update_restart_stage() {
            Some(Step::Ask(replicas)) => replicas.into_iter().for_each(|key| self.send_ping(key)),
            Some(Step::HandOver(replica))
                if !self.asks_to_take_over(Some(replica)) && self.open_link(replica).is_some() =>
            {
                self.log_follow(
                    "This node has lost data in its restart. It hands its slots over to replica",
                    replica,
                );
                self.begin_hand_over(replica);
            }
            Some(Step::HandOver(_)) | None => {}
        }
    }

    fn update_restart_stage(&mut self) -> Option<Step> {
        let (before, timeout_ms) = (self.restart_check.stage(), self.config.node_timeout_ms);
        let step = self.restart_check.advance(
            self.now.monotonic,
            &self.table,
            self.myself,
            &self.status,
            timeout_ms,
        );
        if self.restart_check.stage() != before {
            self.pending_checks.state = true;
            self.views.is_dirty = true;
        }
        step
    }

    /// Records that a majority of the primaries has just voted for this node. So it is connected and has missed no news, and
    /// can serve without a delay.
    pub(super) fn record_election_won(&mut self) {
        self.health.elected_at = Some(self.monotonic());
    }

    /// Whether every slot has an owner that has not failed.
    fn is_covered(&self) -> bool {
        let served: usize = self
            .table
            .iter()
            .filter(|(_, node)| node.has_slots() && !node.is_failed())
            .map(|(_, node)| usize::from(node.slots().len()))
            .sum();
        served == usize::from(shoal_protocol::slot::SLOT_COUNT)
    }
}

fn is_reachable(node: &Node) -> bool {
    !node.is_failed() && !node.is_suspected()
}
