//! Gossip, the exchange of information about other nodes.
//!
//! Messages to Redis always describe a tenth of the nodes. A new node receives many more with the first PONG that it accepts. So
//! it can follow any primary one second after `redis-cli --cluster add-node`.

use super::ClusterMachine;
use crate::NodeFlags;
use crate::NodeId;
use crate::config::DEFAULT_PRIORITY;
use crate::interface::LogLevel;
use crate::messages::{Body, Extensions, Gossip, GossipEntry, Header, ReplicaCopy};
use crate::tables::Node;
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;

/// A message describes a tenth of the nodes, but at least this many.
const MIN_ENTRIES: usize = 3;
/// The time after the last new node in which messages to a Shoal peer describe a tenth of the nodes. After that they
/// describe only `MIN_ENTRIES` and the suspected nodes, because an entry costs more than the ping that it may save.
const GROWTH_MS: u64 = 10_000;
/// The maximum number of nodes in a message to a node that has just joined. The next command of the operator may name any
/// node. With a tenth per message, the new node would learn about some nodes only after seconds.
const MAX_TOLD_TO_NEWCOMER: usize = 1000;
/// The minimum interval between two messages that introduce new nodes. When many nodes join, a message describes several.
const INTRODUCTION_INTERVAL_MS: u64 = 100;
/// The number of nodes to examine per wanted entry. Nodes that a message cannot describe are skipped.
const TRIES_PER_ENTRY: usize = 3;
/// The time that a pong in gossip may lie in the future, because clocks differ.
const CLOCK_TOLERANCE_MS: u64 = 500;
/// The time in which gossip cannot add a node again after CLUSTER FORGET.
pub(super) const FORGET_MS: u64 = 60_000;
/// The maximum number of forgotten nodes in one message.
const MAX_FORGOTTEN_TOLD: usize = 64;
/// The maximum time for which a peer can make this node forget another one.
const MAX_FORGET_S: u64 = 24 * 3600;
pub(super) const MAX_NODES: usize = crate::nodes_conf::MAX_NODES;

/// The number of nodes that a message describes, in addition to the suspected ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    /// A random tenth of the nodes, within limits.
    Some,
    /// All nodes, up to a limit, for a peer that has just joined.
    All,
}

/// Whether messages may describe a node. A node without an address is described only to report its failure.
fn can_be_told(node: &Node) -> bool {
    !node.flags.has(NodeFlags::MYSELF | NodeFlags::HANDSHAKE)
        && (!node.flags.has(NodeFlags::NO_ADDRESS) || node.flags.has(FAILING))
}

/// Whether a message describes a node when it is selected. Suspected nodes are not selected, because every message describes
/// them. Nodes without an open link and without slots are not worth an entry.
fn has_turn(node: &Node) -> bool {
    can_be_told(node) && !node.is_suspected() && (node.is_link_open || node.has_slots())
}

const FAILING: NodeFlags = NodeFlags(NodeFlags::SUSPECTED.0 | NodeFlags::FAILED.0);

impl ClusterMachine {
    /// Converts a monotonic time to milliseconds since 1970. Returns 0 for `None`.
    pub(super) fn unix_ms(&self, at: Option<Monotonic>) -> u64 {
        at.map_or(0, |at| self.now.unix_ms().saturating_sub(self.monotonic().ms_since(at)))
    }

    /// Returns the gossip for `target`.
    ///
    /// The described nodes are neighbours in the table, beginning at a random position. So each node has the same chance as in
    /// a random selection. The sender and the receiver both read memory in order ([`NodeTable::find_after`]).
    ///
    /// [`NodeTable::find_after`]: crate::tables::NodeTable::find_after
    pub(super) fn gossip_for(&mut self, target: Option<NodeKey>, extent: Extent) -> Gossip {
        let wanted = match extent {
            Extent::Some => self.usual_count(target),
            Extent::All => MAX_TOLD_TO_NEWCOMER,
        };
        let first = self.rng.index(self.table.len());
        let mut entries = Vec::with_capacity(wanted.min(self.table.len()) + self.table.suspected().len());
        let others = self.table.iter_from(first).filter(|&(key, _)| Some(key) != target);
        let told = others.take(wanted * TRIES_PER_ENTRY).filter(|(_, node)| has_turn(node)).take(wanted);
        entries.extend(told.map(|(_, node)| self.gossip_entry(node)));
        let suspected = self.table.suspected().iter().filter(|&&key| Some(key) != target);
        let suspected = suspected.filter_map(|&key| self.table.get(key)).filter(|node| can_be_told(node));
        entries.extend(suspected.map(|node| self.gossip_entry(node)));
        Gossip { entries, extensions: self.extensions_for(target) }
    }

    /// Describes nodes that have just joined to all others at once. The others ignore a node that they do not know. So it could
    /// not be elected if this node, which met it, failed before the usual gossip.
    pub(super) fn introduce_newcomers(&mut self) {
        let now = self.monotonic();
        if self.newcomers.is_empty() || now < self.newcomers_due {
            return;
        }
        self.newcomers_due = now.plus_ms(INTRODUCTION_INTERVAL_MS);
        let newcomers = std::mem::take(&mut self.newcomers);
        let nodes = newcomers.iter().filter_map(|&key| self.table.get(key)).filter(|node| can_be_told(node));
        let entries: Vec<GossipEntry> = nodes.map(|node| self.gossip_entry(node)).collect();
        if entries.is_empty() || !self.config.announces_shoal {
            return;
        }
        for key in self.table.keys().into_iter().filter(|key| !newcomers.contains(key)) {
            if let Some(link) = self.open_link(key) {
                let extensions = self.extensions_for(Some(key));
                self.send_gossip(link, Body::Pong(Gossip { entries: entries.clone(), extensions }));
            }
        }
    }

    /// Returns the number of nodes in a message to `target`, without the suspected ones.
    fn usual_count(&self, target: Option<NodeKey>) -> usize {
        // A peer that has sent nothing yet may run Shoal or Redis. If it runs Redis, the next message to it contains more
        // nodes.
        let may_be_shoal = |node: &Node| node.is_shoal || node.data_received.is_none();
        let is_shoal = target.and_then(|key| self.table.get(key)).is_some_and(may_be_shoal);
        let is_growing = self.grown_at.is_some_and(|at| self.ms_since(Some(at)) <= GROWTH_MS);
        let is_brief = is_shoal && self.config.announces_shoal && !is_growing;
        if is_brief { MIN_ENTRIES } else { (self.table.len() / 10).max(MIN_ENTRIES) }
    }

    fn gossip_entry(&self, node: &Node) -> GossipEntry {
        let seconds = |at| u32::try_from(self.unix_ms(at) / 1000).unwrap_or(u32::MAX);
        GossipEntry {
            node: node.id,
            ping_sent_s: seconds(node.ping_sent),
            pong_received_s: seconds(node.pong_received),
            host: node.host.clone(),
            port: node.port,
            bus_port: node.bus_port,
            flags: node.flags,
            other_port: node.other_port,
        }
    }

    fn extensions_for(&mut self, target: Option<NodeKey>) -> Extensions {
        let mut extensions =
            Extensions { hostname: self.config.announce_hostname.clone(), ..Extensions::default() };
        let takes_more = target.and_then(|key| self.table.get(key)).is_some_and(|node| node.takes_extensions);
        if takes_more {
            extensions.human_name = self.config.announce_human_name.clone();
            extensions.shard_id = Some(self.me().shard_id);
            let now = self.monotonic();
            // The random start gives every forgotten node a chance to be in a message.
            let surplus = self.forgotten.len().saturating_sub(MAX_FORGOTTEN_TOLD);
            let skipped = self.rng.index(surplus + 1);
            extensions.forgotten = self
                .forgotten
                .iter()
                .filter(|&(_, &until)| until > now)
                .map(|(&node, &until)| (node, until.ms_since(now).div_ceil(1000)))
                .skip(skipped)
                .take(MAX_FORGOTTEN_TOLD)
                .collect();
            let is_shoal = target.and_then(|key| self.table.get(key)).is_some_and(|node| node.is_shoal);
            let priority = Some(self.config.replica_priority);
            extensions.replica_priority = priority.filter(|&own| is_shoal && own != DEFAULT_PRIORITY);
            extensions.take_over = self.asks_to_take_over(target);
            extensions.claims = self.claims_to_vote_on(target);
        }
        if target.and_then(|key| self.table.get(key)).is_some_and(|node| node.is_shoal) {
            extensions.client = self.config.announce_client.clone();
            extensions.copy =
                self.restart_check.own_copy(&self.status).filter(|_| target == self.my_primary());
        }
        extensions
    }

    /// Handles the gossip of a known node.
    pub(super) fn learn_gossip(&mut self, sender: NodeKey, gossip: &Gossip) {
        // Only primaries decide which nodes have failed.
        let reporter = self.table.get(sender).filter(|node| node.is_primary()).map(|_| sender);
        let mut previous = None;
        for entry in &gossip.entries {
            match self.table.find_after(previous, &entry.node) {
                Some(key) => {
                    self.learn_entry(reporter, key, entry);
                    previous = Some(key);
                }
                None => self.learn_new_node(entry),
            }
        }
    }

    /// Handles an entry about a known node. `reporter` is the sender, if it is a primary. This function removes no node from
    /// the table.
    fn learn_entry(&mut self, reporter: Option<NodeKey>, key: NodeKey, entry: &GossipEntry) {
        let is_failing = entry.flags.has(FAILING);
        if let Some(reporter) = reporter.filter(|_| key != self.myself) {
            self.learn_failure_report(reporter, key, is_failing);
        }
        let (now, unix_now_ms) = (self.monotonic(), self.now.unix_ms());
        let Some(node) = self.table.get_mut(key) else { return };
        // Without an unanswered ping and without failure reports, pongs that other nodes received make pings of this node
        // unnecessary.
        if !is_failing && node.ping_sent.is_none() && node.failure_reports.is_empty() {
            let pong_ms = u64::from(entry.pong_received_s) * 1000;
            if pong_ms != 0 && pong_ms <= unix_now_ms + CLOCK_TOLERANCE_MS {
                let age_ms = unix_now_ms.saturating_sub(pong_ms);
                let at = Monotonic(now.0.saturating_sub(age_ms.saturating_mul(1000)));
                node.pong_received = node.pong_received.max(Some(at));
            }
        }
        // The sender can reach a node that this node cannot reach, and it uses a different address.
        let address_differs =
            || node.host != entry.host || node.port != entry.port || node.bus_port != entry.bus_port;
        if key != self.myself
            && node.flags.has(FAILING | NodeFlags::NO_ADDRESS)
            && !entry.flags.has(NodeFlags::NO_ADDRESS)
            && !is_failing
            && address_differs()
            && !entry.host.is_empty()
        {
            node.host = entry.host.clone();
            (node.port, node.other_port, node.bus_port) = (entry.port, entry.other_port, entry.bus_port);
            node.flags.clear(NodeFlags::NO_ADDRESS);
            if let Some(link) = node.link {
                self.close_link(link);
            }
            self.changed();
        }
    }

    /// Adds a node that a known node describes for the first time, under the name in the entry. A handshake with the process at
    /// that address could lead into another cluster.
    fn learn_new_node(&mut self, entry: &GossipEntry) {
        if entry.flags.has(NodeFlags::NO_ADDRESS | NodeFlags::HANDSHAKE)
            || entry.host.is_empty()
            || self.is_forgotten(&entry.node)
            || self.table.len() >= MAX_NODES
        {
            return;
        }
        let shard_id = NodeId::random(&mut self.rng);
        let now = self.monotonic();
        let mut node = Node::new(entry.node, shard_id, entry.flags & NodeFlags::FROM_GOSSIP, now);
        node.failed_at = now;
        node.host = entry.host.clone();
        (node.port, node.other_port, node.bus_port) = (entry.port, entry.other_port, entry.bus_port);
        self.table.add(node);
        self.grown_at = Some(now);
        self.changed();
    }

    /// Handles the extensions of a known node: further facts about itself, and requests such as to forget nodes.
    pub(super) fn learn_extensions(&mut self, sender: NodeKey, header: &Header, extensions: &Extensions) {
        // Redis 7.0 sets the flag only together with a host name. Redis 7.2 always sets it. Every message decides again,
        // because a node can restart with another program.
        let takes_extensions = header.shoal_version > 0
            || extensions.shard_id.is_some()
            || (header.extensions_understood && extensions.hostname.is_none());
        let shard_id = extensions.shard_id.filter(|_| {
            // The shard of a replica is always that of its primary.
            self.table.get(sender).is_some_and(|node| node.primary.is_none())
        });
        let Some(node) = self.table.get_mut(sender) else { return };
        node.takes_extensions = takes_extensions;
        node.is_shoal = header.shoal_version > 0;
        node.replica_priority = extensions.replica_priority.unwrap_or(DEFAULT_PRIORITY);
        let takes_slots = header.shoal_version >= crate::wire::TAKES_SLOTS_VERSION;
        let mut has_changed = node.hostname != extensions.hostname || node.takes_slots != takes_slots;
        node.takes_slots = takes_slots;
        node.votes_on_claims = Some(header.shoal_version >= crate::wire::VOTES_ON_CLAIMS_VERSION);
        node.hostname = extensions.hostname.clone();
        // A node that has just started does not know yet which extensions this node understands. It then omits the shard and the
        // facts below.
        let is_told = !takes_extensions || extensions.shard_id.is_some();
        if is_told && (node.client != extensions.client || node.human_name != extensions.human_name) {
            node.client = extensions.client.clone();
            node.human_name = extensions.human_name.clone();
            has_changed = true;
        }
        if let Some(shard_id) = shard_id.filter(|&shard_id| shard_id != node.shard_id) {
            let earlier = std::mem::replace(&mut node.shard_id, shard_id);
            has_changed = true;
            // A failed primary cannot tell that it belongs to the shard of the replica that has replaced it.
            let is_replaced = |node: &Node| {
                node.shard_id == earlier && node.flags.has(NodeFlags::FAILED) && node.slots().is_empty()
            };
            let members = self.table.iter_mut();
            for (_, member) in members.filter(|(_, node)| node.primary == Some(sender) || is_replaced(node)) {
                member.shard_id = shard_id;
            }
        }
        if has_changed {
            self.changed();
        }
        for &(id, seconds) in &extensions.forgotten {
            self.forget_on_request(id, seconds);
        }
        // Other programs send no report, and cannot be asked to take over.
        let assumed =
            (header.shoal_version < crate::wire::REPORTS_COPY_VERSION).then_some(ReplicaCopy::Missing);
        if let Some(copy) = extensions.copy.or(assumed).filter(|_| header.primary == Some(self.me().id)) {
            self.pending_checks.state |= self.restart_check.record_copy(sender, copy);
        }
        if extensions.take_over {
            self.on_hand_over(sender);
        }
        for claim in &extensions.claims {
            self.on_claim_request(sender, header, claim);
        }
    }

    fn forget_on_request(&mut self, id: NodeId, seconds: u64) {
        let Some(key) = self.table.find(&id) else { return };
        if key == self.myself || self.my_primary() == Some(key) {
            return;
        }
        self.log(LogLevel::Notice, format!("Forgetting node {id}, as another node was told to."));
        self.forgotten.insert(id, self.monotonic().plus_ms(seconds.min(MAX_FORGET_S) * 1000));
        self.remove_node(key);
    }

    /// Whether gossip must not add this node again yet.
    pub(super) fn is_forgotten(&mut self, id: &NodeId) -> bool {
        let now = self.monotonic();
        self.forgotten.retain(|_, &mut until| until > now);
        self.forgotten.contains_key(id)
    }
}
