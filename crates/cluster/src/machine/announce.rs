//! The announcements of this node about itself, and the saving of nodes.conf.
//!
//! The tables change at once. The announcements follow when it is safe:
//!
//! ```text
//!   change --> View to the executor --> Applied  \
//!          \-> Persist to the shell --> Persisted -+--> SelfImage in message headers, waiting actions
//! ```
//!
//! Changes of the address, name or flags, and CLUSTER FORGET, are announced without waiting for the next ping.

use super::ClusterMachine;
use crate::command::NOT_SAVED;
use crate::interface::{LogLevel, Output};
use crate::link_id::LinkId;
use crate::messages::Message;
use crate::nodes_conf::{NodesConf, SavedNode};
use crate::view::NodeKey;
use crate::{CommandResult, NodeFlags, NodeId, SlotSet};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The facts about this node in message headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SelfImage {
    pub id: NodeId,
    pub flags: NodeFlags,
    pub primary: Option<NodeId>,
    /// The slots of this node, or of its primary.
    pub slots: Arc<SlotSet>,
    /// The config epoch of this node, or of its primary.
    pub config_epoch: u64,
}

/// An action that waits until the state it depends on is saved and in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Send the state of this node to all nodes, or to those of its shard.
    BroadcastPong {
        /// Whether only the replicas of this shard receive the message.
        only_shard: bool,
    },
    /// Inform the executor that this node claims slots again.
    TellReclaimed { slots: crate::SlotRanges },
    /// Ask all primaries for their votes on claims of slots.
    AskPrimaries,
    /// Ask for votes in the election of this epoch.
    RequestVotes { epoch: u64 },
    /// Give the vote of this epoch to a replica.
    Vote { replica: NodeKey, epoch: u64 },
    /// Answer a command.
    Reply {
        ticket: u64,
        result: CommandResult,
        /// Whether the command is CLUSTER SAVECONFIG, which saves also without a change.
        is_save: bool,
    },
}

/// The maximum number of waiting actions. The limit is reached only if nodes.conf could not be written for a very long time.
/// Further votes and announcements are then dropped, but commands still get their reply.
const MAX_WAITING: usize = 1024;

/// The minimum interval between two saves is one millisecond per this number of nodes. In a large cluster, changes of many
/// nodes arrive at the same time. The interval does not apply if an action waits for the save, or if the save must survive a
/// power failure.
const SAVED_NODES_PER_MS: u64 = 20;

/// The delay before a failed save is repeated.
const RETRY_DELAY_MS: u64 = 1000;

/// After this number of failed saves in a row, a primary asks a replica to take over.
const HAND_OVER_AFTER_FAILURES: u64 = 3;

/// The maximum number of answers that a new node keeps until nodes.conf is on disk.
const MAX_EARLY: usize = 256;

#[derive(Debug)]
struct Waiting {
    change: u64,
    view: u64,
    action: Action,
}

#[derive(Clone, Debug)]
struct InFlight {
    ticket: u64,
    current_epoch: u64,
    promise: Promise,
}

/// The saved state on which other nodes rely. A power failure must not undo it.
#[derive(Clone, Debug)]
struct Promise {
    current_epoch: u64,
    last_vote_epoch: u64,
    config_epoch: u64,
    primary: Option<NodeKey>,
    slots: Arc<SlotSet>,
}

impl Promise {
    /// Whether this state promises nothing that an earlier one did not promise.
    fn follows(&self, earlier: &Self) -> bool {
        self.current_epoch == earlier.current_epoch
            && self.last_vote_epoch == earlier.last_vote_epoch
            && self.config_epoch == earlier.config_epoch
            && self.primary == earlier.primary
            && self.slots.minus(&earlier.slots) == SlotSet::default()
    }
}

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// The number of changes that need to be saved.
    change: u64,
    /// The number of changes that the last finished save contained.
    saved_change: u64,
    in_flight: Option<InFlight>,
    /// The promise of the last finished save.
    promise: Option<Promise>,
    /// When the last save was begun.
    saved_at: Option<Monotonic>,
    /// When the last save failed. `None` after a successful one.
    failed_at: Option<Monotonic>,
    /// The number of failed saves since the last successful one.
    failures: u64,
    /// Whether nodes.conf has been written at least once. Before that, this node sends nothing.
    is_on_disk: bool,
    saved_epoch: u64,
    image: Option<SelfImage>,
    next_image: Option<(SelfImage, u64, u64)>,
    fresh: Vec<(Action, bool)>,
    waiting: Vec<Waiting>,
    /// Messages that wait until nodes.conf is on disk.
    early: Vec<(LinkId, Arc<Message>)>,
}

impl Announcements {
    /// Records a change of the contents of nodes.conf.
    pub(super) fn changed(&mut self) {
        self.change += 1;
    }

    /// Keeps a message until nodes.conf is on disk. Drops messages above `MAX_EARLY`.
    pub(super) fn keep_early(&mut self, link: LinkId, message: Arc<Message>) {
        if self.early.len() < MAX_EARLY {
            self.early.push((link, message));
        }
    }

    /// Returns and removes the kept messages.
    pub(super) fn take_early(&mut self) -> Vec<(LinkId, Arc<Message>)> {
        std::mem::take(&mut self.early)
    }

    /// Whether the current input has added actions.
    pub(super) fn has_fresh(&self) -> bool {
        !self.fresh.is_empty()
    }

    /// Whether the last save has failed.
    pub(super) fn cannot_save(&self) -> bool {
        self.failed_at.is_some()
    }

    /// Whether nodes.conf has been written, so that this node may send messages.
    pub(super) fn is_on_disk(&self) -> bool {
        self.is_on_disk
    }

    /// Returns the current epoch for messages, which is the one on disk.
    pub(super) fn epoch(&self) -> u64 {
        self.saved_epoch
    }
}

impl ClusterMachine {
    pub(super) fn start_announcements(&mut self, is_new: bool) {
        self.announcements.is_on_disk = !is_new;
        self.announcements.saved_epoch = self.current_epoch;
        self.announcements.image = Some(self.self_image());
        if is_new {
            self.changed();
        }
        self.views.is_dirty = true;
    }

    /// Returns the current facts about this node for message headers.
    pub(super) fn announced(&self) -> SelfImage {
        self.announcements.image.clone().unwrap_or_else(|| self.self_image())
    }

    /// Whether the announced facts equal those in the tables.
    pub(super) fn is_image_current(&self) -> bool {
        self.announcements.image.as_ref() == Some(&self.self_image())
    }

    /// Runs `action` once everything decided so far is saved and in force.
    pub(super) fn when_safe(&mut self, action: Action) {
        self.announcements.fresh.push((action, true));
    }

    /// Runs `action` after the outputs of this input, whether or not they are saved.
    pub(super) fn after_this(&mut self, action: Action) {
        self.announcements.fresh.push((action, false));
    }

    fn self_image(&self) -> SelfImage {
        let me = self.me();
        let primary = self.my_primary().and_then(|key| self.table.get(key));
        let shown = primary.unwrap_or(me);
        SelfImage {
            id: me.id,
            flags: me.flags,
            primary: primary.map(|primary| primary.id),
            slots: primary
                .filter(|node| node.id != me.id)
                .map_or_else(|| self.slots.announced(&self.table), |node| node.slots().clone()),
            config_epoch: shown.config_epoch,
        }
    }

    /// Starts a save if one is due, updates the announced facts, and runs the actions that are ready.
    pub(super) fn settle_announcements(&mut self) {
        let image = self.self_image();
        let next_is_same = self.announcements.next_image.as_ref().is_some_and(|(next, ..)| *next == image);
        if self.announcements.image.as_ref() == Some(&image) {
            self.announcements.next_image = None;
        } else if !next_is_same {
            self.announcements.changed();
            self.announcements.next_image = Some((image, self.announcements.change, self.views.fence));
        }
        self.save_if_needed();
        let (change, view) = (self.announcements.change, self.views.fence);
        for (action, waits) in std::mem::take(&mut self.announcements.fresh) {
            let is_reply = matches!(action, Action::Reply { .. });
            if is_reply || self.announcements.waiting.len() < MAX_WAITING {
                // The executor waits for the reply, and may confirm the view only after it.
                let view = if is_reply { 0 } else { view };
                let change = if waits { change } else { 0 };
                self.announcements.waiting.push(Waiting { change, view, action });
            }
        }
        self.release();
    }

    fn save_if_needed(&mut self) {
        let announcements = &self.announcements;
        let waits = |failed_at: Monotonic| self.monotonic().ms_since(failed_at) < RETRY_DELAY_MS;
        let has_reply = announcements.fresh.iter().any(|(action, _)| matches!(action, Action::Reply { .. }));
        if announcements.in_flight.is_some()
            || announcements.change == announcements.saved_change
            || (announcements.failed_at.is_some_and(waits) && !has_reply)
        {
            return;
        }
        let ticket = announcements.change;
        let is_fresh = announcements
            .saved_at
            .is_some_and(|at| self.monotonic().ms_since(at) < self.table.len() as u64 / SAVED_NODES_PER_MS);
        let promise = self.promise();
        let is_asked = announcements
            .fresh
            .iter()
            .any(|(action, _)| matches!(action, Action::Reply { is_save: true, .. }));
        let is_durable =
            is_asked || !announcements.promise.as_ref().is_some_and(|kept| promise.follows(kept));
        let is_awaited = !announcements.fresh.is_empty()
            || !announcements.waiting.is_empty()
            || announcements.next_image.is_some();
        if is_fresh && !is_durable && !is_awaited {
            return;
        }
        self.announcements.saved_at = Some(self.monotonic());
        self.announcements.in_flight = Some(InFlight { ticket, current_epoch: self.current_epoch, promise });
        let contents = Arc::new(self.nodes_conf());
        self.outputs.push(Output::Persist { ticket, is_durable, contents });
    }

    fn promise(&self) -> Promise {
        let me = self.me();
        Promise {
            current_epoch: self.current_epoch,
            last_vote_epoch: self.last_vote_epoch,
            config_epoch: me.config_epoch,
            primary: self.my_primary(),
            slots: me.slots().clone(),
        }
    }

    /// Runs the actions whose state is saved and in force.
    fn release(&mut self) {
        let (saved, applied) = (self.announcements.saved_change, self.views.applied);
        let is_safe = |change: u64, view: u64| change <= saved && view <= applied;
        if let Some((_, change, view)) = &self.announcements.next_image
            && is_safe(*change, *view)
        {
            self.announcements.image = self.announcements.next_image.take().map(|(image, ..)| image);
        }
        let mut ready = Vec::new();
        self.announcements.waiting.retain_mut(|waiting| {
            let stays = !is_safe(waiting.change, waiting.view);
            if !stays {
                ready.push(std::mem::replace(
                    &mut waiting.action,
                    Action::BroadcastPong { only_shard: false },
                ));
            }
            stays
        });
        for action in ready {
            self.act(action);
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::BroadcastPong { only_shard } => self.broadcast_pong(only_shard),
            Action::TellReclaimed { slots } => {
                self.outputs.push(Output::ToNode(crate::MachineMessage::Reclaimed { slots }));
            }
            Action::AskPrimaries => self.ask_primaries(),
            Action::RequestVotes { epoch } => self.request_votes(epoch),
            Action::Vote { replica, epoch } => self.send_vote(replica, epoch),
            Action::Reply { ticket, result, .. } => {
                self.outputs.push(Output::CommandReply { ticket, result });
            }
        }
    }

    pub(super) fn on_persisted(&mut self, ticket: u64) {
        let Some(in_flight) = self.announcements.in_flight.take_if(|flying| flying.ticket == ticket) else {
            return;
        };
        self.announcements.saved_change = in_flight.ticket;
        self.announcements.saved_epoch = in_flight.current_epoch;
        self.announcements.promise = Some(in_flight.promise);
        self.announcements.failures = 0;
        if self.announcements.failed_at.take().is_some() {
            self.log(LogLevel::Warning, "The cluster config file was written again.".to_owned());
        }
        if !std::mem::replace(&mut self.announcements.is_on_disk, true) {
            self.send_early();
        }
    }

    /// Handles a failed save. Clients get an error. Votes and announcements wait until a later save succeeds, so the node breaks
    /// no promise if it restarts with the old file. A new node must not start without its file.
    pub(super) fn on_persist_failed(&mut self, ticket: u64, reason: &str) {
        if self.announcements.in_flight.take_if(|flying| flying.ticket == ticket).is_none() {
            return;
        }
        if !self.announcements.is_on_disk {
            self.log(LogLevel::Warning, format!("Cannot write the cluster config file: {reason}"));
            self.outputs.push(Output::Fatal { text: "Fatal: can't update cluster config file.".to_owned() });
            return;
        }
        if self.announcements.failed_at.replace(self.monotonic()).is_none() {
            let text = format!(
                "Cannot write the cluster config file: {reason}. This node gives no votes and announces no changes until \
                 it can. It tries again every second."
            );
            self.log(LogLevel::Warning, text);
        }
        self.announcements.failures += 1;
        // This node cannot vote, so the others must be a majority. It asks only once, because each attempt pauses the writes.
        if self.announcements.failures == HAND_OVER_AFTER_FAILURES
            && self.table.voters().count() > self.table.quorum()
        {
            // Without a suitable replica, the node continues to serve.
            let _ = self.hand_over();
        }
        let is_reply = |waiting: &mut Waiting| matches!(waiting.action, Action::Reply { .. });
        let replies: Vec<Waiting> = self.announcements.waiting.extract_if(.., is_reply).collect();
        for waiting in replies {
            let Action::Reply { ticket, result, is_save } = waiting.action else { continue };
            let error = match result {
                Err(error) => error,
                Ok(_) if is_save => format!("ERR error saving the cluster node config: {reason}").into(),
                Ok(_) => format!("{NOT_SAVED}: {reason}").into(),
            };
            self.outputs.push(Output::CommandReply { ticket, result: Err(error) });
        }
    }

    /// Returns the current contents of nodes.conf, without the nodes in handshake.
    pub(super) fn nodes_conf(&self) -> NodesConf {
        let name = |key: NodeKey| self.table.get(key).map(|node| node.id);
        let open = |slots: &BTreeMap<u16, NodeKey>| {
            slots.iter().filter_map(|(&slot, &key)| Some((slot, name(key)?))).collect()
        };
        let mut nodes = Vec::with_capacity(self.table.len());
        let known = self.table.iter().filter(|(_, node)| !node.is_in_handshake());
        nodes.extend(known.map(|(_, node)| SavedNode {
            id: node.id,
            host: node.host.clone(),
            port: node.port,
            bus_port: node.bus_port,
            hostname: node.hostname.clone(),
            human_name: node.human_name.clone(),
            client: node.client.clone(),
            shard_id: Some(node.shard_id),
            flags: node.flags,
            primary: node.primary.and_then(name),
            ping_sent_ms: self.unix_ms(node.ping_sent),
            pong_received_ms: self.unix_ms(node.pong_received),
            config_epoch: node.config_epoch,
            connected: node.flags.has(NodeFlags::MYSELF) || node.is_link_open,
            slots: node.slots().clone(),
        }));
        NodesConf {
            current_epoch: self.current_epoch,
            last_vote_epoch: self.last_vote_epoch,
            nodes,
            migrating: open(self.slots.migrating()),
            importing: open(self.slots.importing()),
            stale_keys: self.slots.stale_keys(&self.table),
            // A grant ends with the process. So after a restart this node claims the slots that it has granted now.
            unclaimed: self.slots.unclaimed().minus(self.me().slots()),
            voted_against: self.saved_votes(),
            never_synced: self.never_synced,
            auxiliary: !self.config.nodes_conf_without_auxiliary,
        }
    }
}
