//! Finds out whether a primary and its replicas can connect to each other's ports for clients.
//!
//! A replica opens all of its links itself, so its closed port would otherwise show only after its promotion.
//! And open links outlast a firewall that keeps new clients from a primary.

use crate::base::Below;
use crate::host::Action;
use crate::replication::Replication;
use shoal_cluster::view::NodeFacts;
use shoal_cluster::{ClusterView, NodeFlags, NodeId};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

const TIMEOUT_MS: u64 = 2000;
/// The intervals between two probes of an open port, and of another one.
const OPEN_AGAIN_MS: u64 = 30_000;
const CLOSED_AGAIN_MS: u64 = 1000;
/// A port is closed after this number of failures in a row.
const FAILURES: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct PortProbes {
    /// The failures in a row for each member, and the end of its last probe.
    results: BTreeMap<NodeId, (u32, Monotonic)>,
    /// The shell opens one such connection at a time. These are its ticket, its member and its start.
    running: Option<(u64, NodeId, Monotonic)>,
}

impl PortProbes {
    /// The members whose ports are known to be open, or to be closed.
    pub fn members(&self, is_open: bool) -> Vec<NodeId> {
        let is_meant = |failures: u32| if is_open { failures == 0 } else { failures >= FAILURES };
        self.results.iter().filter(|(_, (failures, _))| is_meant(*failures)).map(|(id, _)| *id).collect()
    }

    /// Records the end of a connection attempt, if it is the running probe.
    pub fn record(&mut self, now: Monotonic, ticket: u64, is_open: bool) {
        if let Some((_, member, _)) = self.running.take_if(|(running, ..)| *running == ticket) {
            let (failures, at) = self.results.entry(member).or_default();
            *failures = if is_open { 0 } else { failures.saturating_add(1) };
            *at = now;
        }
    }

    /// Begins the probe that is due next.
    pub fn tick(&mut self, below: &mut Below<'_>, view: &ClusterView, replication: &Replication) {
        let now = below.now.monotonic;
        if let Some((ticket, ..)) = self.running.filter(|(.., at)| now.ms_since(*at) >= TIMEOUT_MS) {
            self.record(now, ticket, false);
        }
        let is_up = |node: &&NodeFacts| {
            !node.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED | NodeFlags::NO_ADDRESS)
        };
        // A replica without its link may soon need the shell's connection for an election.
        let is_meant = |node: &&NodeFacts| match replication.connection() {
            None => node.primary == Some(view.myself),
            Some(connection) => {
                connection.is_up() && view.my_facts().is_some_and(|me| me.primary == Some(node.key))
            }
        };
        let members = || view.nodes.iter().filter(is_meant).filter(is_up);
        self.results.retain(|id, _| members().any(|node| node.id == *id));
        let due_at = |node: &&NodeFacts| {
            let pause_ms = |failures| if failures == 0 { OPEN_AGAIN_MS } else { CLOSED_AGAIN_MS };
            self.results.get(&node.id).map(|(failures, at)| at.plus_ms(pause_ms(*failures)))
        };
        let next = members().min_by_key(due_at).filter(|node| due_at(node) <= Some(now));
        if let Some(member) = next
            && self.running.is_none()
        {
            let ticket = below.new_ticket();
            self.running = Some((ticket, member.id, now));
            below.ask(Action::ConnectMember { ticket, host: member.host.to_string(), port: member.port });
        }
    }
}
