//! Views for the executor, with their orders.

use super::manual_failover::ManualFailover;
use super::{ClusterMachine, Timer};
use crate::interface::{MachineMessage, Output};
use crate::tables::Node;
use crate::view::{ClusterView, LinkFacts, NodeFacts, NodeKey, ViewRole};
use crate::{HostAddress, NodeFlags, NodeId, NodeOrder, SlotSet};
use shoal_state_machine::Monotonic;
use std::sync::Arc;

/// The maximum interval between two views. There are also at least four views per node-timeout.
const MAX_VIEW_INTERVAL_MS: u64 = 1000;
/// The minimum interval between two views is one millisecond per this number of nodes. It does not apply to urgent views.
const NODES_PER_MS: u64 = 20;

/// The last view that the executor received.
#[derive(Debug, Default)]
pub(super) struct Views {
    version: u64,
    /// The version the executor has confirmed.
    pub applied: u64,
    /// The version of the last view that changed the role or slots of this node. The node must not announce that change before
    /// the executor has confirmed it.
    pub fence: u64,
    /// The next view differs from the last.
    pub is_dirty: bool,
    published_at: Option<Monotonic>,
    /// Whether the cluster served requests according to the last view.
    was_ok: bool,
    /// The role and the slots in the last view.
    standing: Option<Standing>,
    /// The primary that the executor was last told to follow. `None` while this node is a primary.
    followed: Option<Followed>,
}

type Followed = (NodeId, Arc<str>, u16);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Standing {
    role: ViewRole,
    slots: Arc<SlotSet>,
}

impl ClusterMachine {
    /// Publishes a view if something has changed, or if the last one is old.
    pub(super) fn publish_view_if_needed(&mut self) {
        let interval_ms = (self.config.stuck_after_ms() / 2).min(MAX_VIEW_INTERVAL_MS);
        // The next opportunity is the next cron, which would be too late after the interval.
        let is_old = self
            .views
            .published_at
            .is_none_or(|at| self.ms_since(Some(at)) + super::CRON_INTERVAL_MS > interval_ms);
        if !self.views.is_dirty && self.orders.is_empty() && !is_old {
            return;
        }
        let standing = Standing { role: self.view_role(), slots: self.me().slots().clone() };
        if !is_old && self.may_view_wait(&standing) {
            return;
        }
        self.views.version += 1;
        self.views.is_dirty = false;
        self.views.published_at = Some(self.monotonic());
        self.views.was_ok = self.health.is_ok;
        if self.views.standing.as_ref() != Some(&standing) {
            self.views.fence = self.views.version;
            self.views.standing = Some(standing);
        }
        let mut orders: Vec<NodeOrder> = self.role_order().into_iter().collect();
        orders.append(&mut self.orders);
        let view = Arc::new(self.view());
        self.outputs.push(Output::ToNode(MachineMessage::View { view, orders }));
    }

    /// Whether the next view can wait, because nothing in it is urgent and the last one is very recent. In a large cluster,
    /// changes of many nodes arrive at the same time. One view of all nodes per change would be most of the work.
    fn may_view_wait(&mut self, standing: &Standing) -> bool {
        let interval_ms = self.table.len() as u64 / NODES_PER_MS;
        let is_urgent = !self.orders.is_empty()
            || self.views.was_ok != self.health.is_ok
            || self.views.standing.as_ref() != Some(standing)
            || self.announcements.has_fresh();
        let Some(at) = self.views.published_at.filter(|_| !is_urgent) else { return false };
        let next = at.plus_ms(interval_ms);
        let may_wait = self.monotonic() < next;
        if may_wait {
            self.timers.set(Timer::View, next);
        }
        may_wait
    }

    /// Records that the executor has put a view into force.
    pub(super) fn on_applied(&mut self, version: u64) {
        self.views.applied = self.views.applied.max(version.min(self.views.version));
    }

    fn view_role(&self) -> ViewRole {
        if self.me().is_primary() { ViewRole::Primary } else { ViewRole::Replica(self.me().primary) }
    }

    /// Returns the order that gives the executor the role in the tables. It compares the tables with the last order, so it
    /// cannot miss a change of role or address.
    fn role_order(&mut self) -> Option<NodeOrder> {
        let me = self.me();
        if me.is_primary() {
            return self.views.followed.take().map(|_| NodeOrder::BecomePrimary);
        }
        let primary = me.primary.and_then(|key| self.table.get(key)).filter(|node| !node.host.is_empty())?;
        let wanted = (primary.id, primary.host.to_shared(), primary.port);
        if self.views.followed.as_ref() == Some(&wanted) {
            return None;
        }
        let (primary, host, port) = wanted.clone();
        self.views.followed = Some(wanted);
        Some(NodeOrder::Follow { primary, host, port })
    }

    fn view(&self) -> ClusterView {
        let mut nodes: Vec<NodeFacts> =
            self.table.iter().map(|(key, node)| self.node_facts(key, node)).collect();
        self.add_links(&mut nodes);
        ClusterView {
            version: self.views.version,
            published_at: self.monotonic(),
            myself: self.myself,
            role: self.view_role(),
            is_ok: self.health.is_ok,
            nodes,
            owners: self.slots.owners().clone(),
            migrating: self.slots.migrating().clone(),
            importing: self.slots.importing().clone(),
            current_epoch: self.current_epoch,
            last_vote_epoch: self.last_vote_epoch,
            size: self.health.size,
            messages_sent: self.messages_sent,
            messages_received: self.messages_received,
            links_over_limit: self.links_over_limit,
            manual_failover: self.manual_failover != ManualFailover::None,
            restart: self.restart_check.stage(),
            config: self.config.clone(),
        }
    }

    /// Adds the links to the nodes in one pass over all links. Two lookups per node would take longer than the rest of a large
    /// view.
    fn add_links(&self, nodes: &mut [NodeFacts]) {
        for (&id, link) in self.links.iter().filter(|(_, link)| link.is_open) {
            let Some(key) = link.node else { continue };
            let Some(facts) = self.table.position(key).and_then(|position| nodes.get_mut(position)) else {
                continue;
            };
            let Some(node) = self.table.get(key) else { continue };
            let shown = Some(LinkFacts { link: id, created_ms: link.created_ms });
            if node.link == Some(id) {
                facts.link_to = shown;
            } else if node.accepted_link == Some(id) {
                facts.link_from = shown;
            }
        }
    }

    /// Returns the facts about a node, without its links.
    fn node_facts(&self, key: NodeKey, node: &Node) -> NodeFacts {
        let is_me = key == self.myself;
        let (host, port, other_port, bus_port) = match node.flags.has(NodeFlags::NO_ADDRESS) {
            true => (HostAddress::unknown(), 0, 0, 0),
            false => (node.host.clone(), node.port, node.other_port, node.bus_port),
        };
        NodeFacts {
            key,
            id: node.id,
            shard_id: node.shard_id,
            host,
            hostname: node.hostname.clone(),
            human_name: node.human_name.clone(),
            client: node.client.clone(),
            port,
            other_port,
            bus_port,
            flags: node.flags,
            primary: node.primary,
            ping_sent_ms: self.unix_ms(node.ping_sent),
            pong_received_ms: self.unix_ms(node.pong_received),
            config_epoch: node.config_epoch,
            slots: node.slots().clone(),
            replication_offset: if is_me { self.status.replication_offset } else { node.replication_offset },
            failure_reports: node.failure_reports.len(),
            takes_slots: node.takes_slots || is_me,
            link_to: None,
            link_from: None,
        }
    }
}
