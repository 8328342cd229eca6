//! The cluster state machine of one node.
//!
//! ```text
//!   Input --> handle: one small function per kind --> changes to the tables, checks to do
//!                                                          |
//!                                              settle: 1 elections due
//!                                                      2 is the cluster ok?
//!                                                      3 a new view for the node
//!                                                      4 nodes.conf
//!                                                      5 actions that waited for 3 and 4
//! ```
//!
//! A node announces a change of its own state only after the change is saved and in force. Message headers carry
//! [`announce::SelfImage`]. This image follows the tables only after nodes.conf is on disk and the executor has confirmed
//! the view. Votes, requests for votes and the announcement of a promotion wait for the same two events. They wait in a list
//! of [`announce::Action`]s.

mod announce;
mod commands;
mod cron;
mod election;
mod epochs;
mod failure;
mod gossip;
mod links;
mod manual_failover;
mod migration;
mod name_search;
mod node_messages;
mod process_death;
mod ranking;
mod receive;
mod restart;
mod send;
mod slot_claims;
mod slots;
mod state;
#[cfg(test)]
mod tests;
mod views;
mod vote;

use crate::interface::{Input, LogLevel, NodeStatus, Output};
use crate::link_id::LinkId;
use crate::messages::MESSAGE_TYPES;
use crate::nodes_conf::{NodesConf, SavedNode};
use crate::tables::{Node, NodeTable, SlotTable};
use crate::view::NodeKey;
use crate::{ClusterConfig, NodeFlags, NodeId, NodeOrder};
use announce::Announcements;
use election::{CannotFailover, Election};
use gossip::Extent;
use links::Link;
use manual_failover::ManualFailover;
use name_search::NameSearch;
use restart::RestartCheck;
use shoal_state_machine::{Machine, Monotonic, Now, Rng, Timers};
use slot_claims::{ClaimVotes, SlotClaim};
use state::Health;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use views::Views;

const CRON_INTERVAL_MS: u64 = 100;

/// The timers of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The next step of an election is due.
    Election,
    /// A view for the executor, which was delayed to collect more changes, is due.
    View,
    /// The primaries are asked again for their votes on claims.
    SlotClaims,
    /// Suspicions, which were delayed to collect more of them, are due.
    Suspicions,
    /// The regular work.
    Cron,
}

/// The checks that [`ClusterMachine::settle`] has to do.
#[derive(Clone, Copy, Debug, Default)]
struct PendingChecks {
    /// A manual failover may be able to continue.
    manual_failover: bool,
    /// An election may be able to continue.
    election: bool,
    /// The state of the cluster may have changed.
    state: bool,
    /// The executor may resume writes, after it has received the current slot owners.
    unpause: bool,
}

/// The cluster state machine. See the module's comment.
#[derive(Debug)]
pub struct ClusterMachine {
    now: Now,
    config: Arc<ClusterConfig>,
    rng: Rng,
    table: NodeTable,
    myself: NodeKey,
    current_epoch: u64,
    last_vote_epoch: u64,
    /// The epoch of the last vote in an election since the start, and the replica that got it.
    election_vote: Option<(u64, NodeKey)>,
    slots: SlotTable,
    /// Whether this replica does not have the data of its primary. It has received none since it began to follow this primary.
    never_synced: bool,
    slot_claims: Vec<SlotClaim>,
    claim_votes: ClaimVotes,
    /// Primaries for whose replacement this node has voted, while the result of the election is not known.
    voted_against: BTreeSet<NodeKey>,
    links: BTreeMap<LinkId, Link>,
    next_link: u64,
    name_search: NameSearch,
    restart_check: RestartCheck,
    /// Where an operator has reached this node. A new node connects from there, if it can, until others have told it its address.
    reached_at: Arc<str>,
    /// Forgotten nodes, and the time until which gossip does not add them again.
    forgotten: BTreeMap<NodeId, Monotonic>,
    health: Health,
    election: Election,
    quick_retries: u32,
    cannot_failover: CannotFailover,
    manual_failover: ManualFailover,
    /// The replica that is asked to take over, and the time limit for it.
    hand_over: Option<(NodeKey, Monotonic)>,
    status: NodeStatus,
    status_at: Monotonic,
    progress_at: Monotonic,
    was_silent: bool,
    /// Open links with pings that arrived while the executor was stuck. The PONG follows later.
    owed_pongs: BTreeMap<LinkId, Extent>,
    announcements: Announcements,
    views: Views,
    orders: Vec<NodeOrder>,
    timers: Timers<Timer>,
    cron_count: u64,
    last_cron: Option<Monotonic>,
    sub_replica_since: Option<Monotonic>,
    pending_checks: PendingChecks,
    /// Suspected nodes about which this node has not informed the others yet.
    suspicions: Vec<NodeKey>,
    /// The earliest time to send these suspicions.
    suspicions_due: Monotonic,
    /// The time when the last new node was added.
    grown_at: Option<Monotonic>,
    /// Nodes that have completed the handshake with this node, and that it has not described to the others yet.
    newcomers: Vec<NodeKey>,
    /// The earliest time to describe these nodes.
    newcomers_due: Monotonic,
    next_ticket: u64,
    messages_sent: [u64; MESSAGE_TYPES],
    messages_received: [u64; MESSAGE_TYPES],
    links_over_limit: u64,
    outputs: Vec<Output>,
}

impl ClusterMachine {
    /// Creates a state machine that continues from nodes.conf, or starts as a new node without it. The first view and the first
    /// nodes.conf are outputs of the first call of [`Machine::handle`] or [`Machine::handle_timers`]. That call is due at once.
    pub fn new(now: Now, mut rng: Rng, config: Arc<ClusterConfig>, saved: Option<&NodesConf>) -> Self {
        let mut table = NodeTable::new(rng.clone().fork().next_u64());
        let mut slots = SlotTable::default();
        let myself = match saved {
            Some(saved) => load(&mut table, &mut slots, &mut rng, now, saved),
            None => add_myself(&mut table, &mut rng, now),
        };
        let mut machine = Self {
            restart_check: RestartCheck::new(now.monotonic, table.get(myself).is_some_and(Node::votes)),
            now,
            config,
            rng,
            table,
            myself,
            current_epoch: saved.map_or(0, |saved| saved.current_epoch),
            last_vote_epoch: saved.map_or(0, |saved| saved.last_vote_epoch),
            election_vote: None,
            slots,
            slot_claims: Vec::new(),
            claim_votes: ClaimVotes::new(now.monotonic, saved),
            never_synced: saved.is_some_and(|saved| saved.never_synced),
            voted_against: BTreeSet::new(),
            links: BTreeMap::new(),
            next_link: 0,
            name_search: NameSearch::default(),
            reached_at: "".into(),
            forgotten: BTreeMap::new(),
            health: Health::default(),
            election: Election::Idle,
            quick_retries: 0,
            cannot_failover: CannotFailover::default(),
            manual_failover: ManualFailover::None,
            hand_over: None,
            status: NodeStatus::default(),
            status_at: now.monotonic,
            progress_at: now.monotonic,
            was_silent: false,
            owed_pongs: BTreeMap::new(),
            announcements: Announcements::default(),
            views: Views::default(),
            orders: Vec::new(),
            timers: Timers::default(),
            suspicions: Vec::new(),
            suspicions_due: now.monotonic,
            grown_at: None,
            newcomers: Vec::new(),
            newcomers_due: now.monotonic,
            cron_count: 0,
            last_cron: None,
            sub_replica_since: None,
            pending_checks: PendingChecks { state: true, ..PendingChecks::default() },
            next_ticket: 0,
            messages_sent: [0; MESSAGE_TYPES],
            messages_received: [0; MESSAGE_TYPES],
            links_over_limit: 0,
            outputs: Vec::new(),
        };
        machine.start(saved);
        machine
    }

    fn start(&mut self, saved: Option<&NodesConf>) {
        self.load_votes(saved);
        let found =
            if saved.is_none() { "No cluster configuration found" } else { "Node configuration loaded" };
        self.log(LogLevel::Notice, format!("{found}, I'm {}", self.me().id));
        self.start_announcements(saved.is_none());
        self.apply_config();
        self.timers.set(Timer::Cron, self.monotonic());
    }

    pub fn id(&self) -> NodeId {
        self.me().id
    }

    /// The greatest epoch seen so far.
    pub fn current_epoch(&self) -> u64 {
        self.current_epoch
    }

    fn me(&self) -> &Node {
        self.table.get(self.myself).expect("this node is never removed from its own table")
    }

    fn me_mut(&mut self) -> &mut Node {
        self.table.get_mut(self.myself).expect("this node is never removed from its own table")
    }

    /// This node's primary, if this node is a replica that knows it.
    fn my_primary(&self) -> Option<NodeKey> {
        self.me().primary.filter(|_| self.me().is_replica())
    }

    fn monotonic(&self) -> Monotonic {
        self.now.monotonic
    }

    /// Returns the milliseconds since `earlier`. For an event that never happened, since the start of the clock.
    fn ms_since(&self, earlier: Option<Monotonic>) -> u64 {
        self.monotonic().ms_since(earlier.unwrap_or_default())
    }

    fn log(&mut self, level: LogLevel, text: String) {
        self.outputs.push(Output::Log { level, text });
    }

    /// Records a change of the contents of nodes.conf and of views.
    fn changed(&mut self) {
        self.announcements.changed();
        self.views.is_dirty = true;
    }

    /// Does the work that can follow any input, in an order that keeps the invariants. See the module's comment.
    fn settle(&mut self) {
        self.send_suspicions();
        self.introduce_newcomers();
        let todo = std::mem::take(&mut self.pending_checks);
        if todo.manual_failover {
            self.run_manual_failover();
        }
        if todo.manual_failover || todo.election || self.pending_checks.election {
            self.pending_checks.election = false;
            self.run_election();
        }
        if todo.state || self.pending_checks.state {
            self.pending_checks.state = false;
            self.update_state();
        }
        self.publish_view_if_needed();
        // This follows the view, because a delayed write must not run if the node has lost the slots.
        if todo.unpause || std::mem::take(&mut self.pending_checks.unpause) {
            self.outputs.push(Output::ToNode(crate::MachineMessage::Unpause));
        }
        self.settle_announcements();
    }
}

impl Machine for ClusterMachine {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Now, input: Input, outputs: &mut Vec<Output>) {
        self.now = now;
        match input {
            Input::LinkOpened { link } => self.on_link_opened(link),
            Input::LinkRefused { link, by_peer } => self.on_link_refused(link, by_peer),
            Input::LinkClosed { link, over_limit } => {
                self.links_over_limit += u64::from(over_limit);
                self.on_link_closed(link, over_limit);
            }
            Input::Accepted { link, peer, local } => self.on_accepted(link, peer, local),
            Input::Message { link, message } => self.on_message(link, &message),
            Input::Persisted { ticket } => self.on_persisted(ticket),
            Input::PersistFailed { ticket, reason } => self.on_persist_failed(ticket, &reason),
            Input::FromNode(message) => self.on_node_message(message),
            Input::Command { ticket, command } => self.on_command(ticket, command),
        }
        self.settle();
        outputs.append(&mut self.outputs);
    }

    fn handle_timers(&mut self, now: Now, outputs: &mut Vec<Output>) {
        self.now = now;
        while let Some(timer) = self.timers.pop_due(now.monotonic) {
            match timer {
                Timer::Cron => {
                    self.timers.set(Timer::Cron, now.monotonic.plus_ms(CRON_INTERVAL_MS));
                    self.cron();
                }
                Timer::SlotClaims => self.run_agreements(),
                Timer::Election => self.pending_checks.election = true,
                // `settle` sends them when they are due.
                Timer::View | Timer::Suspicions => {}
            }
        }
        self.settle();
        outputs.append(&mut self.outputs);
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.timers.next()
    }
}

/// Adds this node to the table of a new cluster.
fn add_myself(table: &mut NodeTable, rng: &mut Rng, now: Now) -> NodeKey {
    let (id, shard_id) = (NodeId::random(rng), NodeId::random(rng));
    table.add(Node::new(id, shard_id, NodeFlags::MYSELF | NodeFlags::PRIMARY, now.monotonic))
}

/// Fills an empty table from nodes.conf. Returns this node.
fn load(table: &mut NodeTable, slots: &mut SlotTable, rng: &mut Rng, now: Now, saved: &NodesConf) -> NodeKey {
    let mut myself = None;
    for line in &saved.nodes {
        let key = table.add(loaded_node(rng, now, line));
        if line.flags.has(NodeFlags::MYSELF) {
            myself = Some(key);
        }
    }
    for line in &saved.nodes {
        let Some(key) = table.find(&line.id) else { continue };
        if let Some(primary) = line.primary {
            let primary = find_or_add(table, rng, now, primary);
            table.set_primary(key, Some(primary));
        }
        // If two nodes have the same slot, the first one keeps it.
        slots.adopt(table, key, &line.slots);
    }
    for &(slot, node) in &saved.migrating {
        slots.set_migrating(slot, Some(find_or_add(table, rng, now, node)));
    }
    for &(slot, node) in &saved.importing {
        slots.set_importing(slot, Some(find_or_add(table, rng, now, node)));
    }
    slots.load_marks(saved);
    // The parser refuses a file in which no node is marked as this one. A value from another source leads to a new node.
    myself.unwrap_or_else(|| {
        let id = NodeId::random(rng);
        table.add(Node::new(id, id, NodeFlags::MYSELF | NodeFlags::PRIMARY, now.monotonic))
    })
}

fn loaded_node(rng: &mut Rng, now: Now, line: &SavedNode) -> Node {
    let shard_id = line.shard_id.unwrap_or_else(|| NodeId::random(rng));
    let mut node = Node::new(line.id, shard_id, line.flags, now.monotonic);
    node.host = line.host.clone();
    node.port = line.port;
    node.bus_port = line.bus_port;
    node.hostname = line.hostname.clone();
    node.human_name = line.human_name.clone();
    node.client = line.client.clone();
    node.config_epoch = line.config_epoch;
    node.failed_at = now.monotonic;
    // The saved times of pings and pongs have no meaning after a restart.
    node.ping_sent = Some(now.monotonic).filter(|_| line.ping_sent_ms != 0);
    node.pong_received = Some(now.monotonic).filter(|_| line.pong_received_ms != 0);
    node
}

fn find_or_add(table: &mut NodeTable, rng: &mut Rng, now: Now, id: NodeId) -> NodeKey {
    match table.find(&id) {
        Some(key) => key,
        None => {
            let shard_id = NodeId::random(rng);
            table.add(Node::new(id, shard_id, NodeFlags::NONE, now.monotonic))
        }
    }
}
