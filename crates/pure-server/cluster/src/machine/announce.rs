//! The announcements of this node about itself, and the saving of nodes.conf.
//!
//! The tables change at once. The announcements follow when it is safe:
//!
//! ```text
//!   change --> View to the executor --> Applied  \
//!          \-> Persist to the shell --> Persisted -+--> SelfImage in message headers, waiting actions
//! ```
//!
//! Changes of the address, name or flags, and CLUSTER FORGET, are announced without waiting for the next
//! ping.

use super::effects::{Action, Check, Effect, Save};
use super::state::State;
use super::views::Views;
use crate::command::CommandError;
use crate::messages::{Body, Header};
use crate::nodes_conf::NodesConf;
use crate::tables::OpenSlots;
use crate::view::NodeKey;
use crate::{ClusterConfig, HostAddress, LogLevel, NodeFlags, NodeId, Output, SlotSet, ViewAction, wire};
use shoal_state_machine::Monotonic;
use std::sync::Arc;

/// The facts about this node in messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SelfImage {
    id: NodeId,
    flags: NodeFlags,
    primary: Option<NodeId>,
    /// The shard changes together with `primary`. Valkey takes a primary that follows a member of its own
    /// shard for the loser of a failover. If its epoch was the higher one, Valkey ignores all its later
    /// messages.
    shard_id: NodeId,
    /// The slots of this node, or of its primary.
    slots: Arc<SlotSet>,
    /// The config epoch of this node, or of its primary.
    config_epoch: u64,
}

/// The maximum number of waiting actions. The limit is reached only if nodes.conf could not be written for a
/// very long time. Further votes and announcements are then dropped, but commands still get their reply.
const MAX_WAITING: usize = 1024;

/// The minimum interval between two saves is one millisecond per this number of nodes. In a large cluster,
/// changes of many nodes arrive at the same time. The interval does not apply if an action waits for the
/// save, or if the save must survive a power failure.
const SAVED_NODES_PER_MS: u64 = 20;

/// The delay before a failed save is repeated.
const RETRY_DELAY_MS: u64 = 1000;

/// After this number of failed saves in a row, a primary asks a replica to take over.
const HAND_OVER_AFTER_FAILURES: u64 = 3;

#[derive(Debug)]
struct Waiting {
    change: u64,
    view: u64,
    action: Action,
}

/// The saved state on which other nodes rely. A power failure must not undo it.
#[derive(Clone, Debug)]
struct Promise {
    current_epoch: u64,
    last_vote_epoch: u64,
    config_epoch: u64,
    primary: Option<NodeKey>,
    slots: Arc<SlotSet>,
    /// The migrating and the importing slots. Their keys are on two nodes.
    open_slots: [OpenSlots; 2],
}

impl Promise {
    /// Whether this state promises nothing that an earlier one did not promise.
    fn follows(&self, earlier: &Self) -> bool {
        self.current_epoch == earlier.current_epoch
            && self.last_vote_epoch == earlier.last_vote_epoch
            && self.config_epoch == earlier.config_epoch
            && self.primary == earlier.primary
            && self.slots.minus(&earlier.slots).is_empty()
            && self.open_slots == earlier.open_slots
    }
}

/// See the module's comment.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// The number of changes that the last finished save contained.
    saved_change: u64,
    /// The ticket and the promise of the running save.
    in_flight: Option<(u64, Promise)>,
    /// The promise of the last finished save.
    promise: Option<Promise>,
    /// When the last save was begun.
    saved_at: Option<Monotonic>,
    /// When the last save failed. `None` after a successful one.
    failed_at: Option<Monotonic>,
    /// The number of failed saves since the last successful one.
    failures: u64,
    image: SelfImage,
    /// The image in the tables, with the change and the view that it waits for.
    next_image: Option<(SelfImage, u64, u64)>,
    waiting: Vec<Waiting>,
    views: Views,
}

impl Announcements {
    pub fn new(state: &State) -> Self {
        Self { image: self_image(state), ..Self::default() }
    }

    /// Whether the last save has failed.
    pub fn cannot_save(&self) -> bool {
        self.failed_at.is_some()
    }

    /// Whether headers show the role and the slots in the tables.
    pub fn is_current(&self) -> bool {
        self.next_image.is_none()
    }

    /// Whether the executor has confirmed the role and the slots in the last view.
    pub fn is_in_force(&self) -> bool {
        self.views.is_applied(self.views.fence())
    }

    pub fn next_view(&mut self, state: &mut State, is_ok: bool) -> Option<(u64, Vec<ViewAction>)> {
        self.views.next(state, is_ok)
    }

    pub fn on_applied(&mut self, version: u64) {
        self.views.on_applied(version);
    }

    /// Returns a header with the saved and confirmed facts about this node. The other parts add theirs.
    pub fn header(&self, state: &State) -> Header {
        let image = self.image.clone();
        let ports = state.config().announced_ports();
        Header {
            sender: image.id,
            current_epoch: state.saved_epoch(),
            config_epoch: image.config_epoch,
            replication_offset: 0,
            slots: image.slots,
            primary: image.primary,
            announced_host: state.config().announce_host.clone(),
            port: ports.port,
            other_port: ports.other_port,
            bus_port: ports.bus_port,
            flags: image.flags,
            cluster_failed: false,
            paused: false,
            force_ack: false,
            extensions_understood: false,
            shoal_version: if state.config().announces_shoal { wire::SHOAL_VERSION } else { 0 },
            process: 0,
        }
    }

    /// Returns the shard that belongs to the role in [`Self::header`].
    pub fn shard_id(&self) -> NodeId {
        self.image.shard_id
    }

    /// Returns an UPDATE with the slots that `about` claims. About this node itself, it contains only what is
    /// safe to announce. Otherwise a crash could undo a promotion, and the slots would have no owner.
    pub fn update(&self, state: &State, about: NodeKey, granted: &[u16]) -> Option<Body> {
        let is_me = about == state.myself();
        let node = state.node(about)?;
        if is_me && self.image != self_image(state) {
            return None;
        }
        let granted = if is_me { granted } else { &[] };
        let granted = granted.iter().copied().collect();
        let slots = Arc::new(node.slots().minus(state.slots().unclaimed()).union(&granted));
        Some(Body::Update { node: node.id, config_epoch: node.config_epoch, slots })
    }

    /// Starts a save of `contents` if one is due, and updates the announced facts.
    /// Returns the actions whose state is saved and in force.
    pub fn settle(&mut self, state: &mut State, contents: impl FnOnce(&State) -> NodesConf) -> Vec<Action> {
        let image = self_image(state);
        let fence = self.views.fence();
        if self.image == image {
            self.next_image = None;
        } else if self.next_image.as_ref().is_none_or(|(next, ..)| *next != image) {
            state.request_save();
            self.next_image = Some((image, state.changes(), fence));
        }
        if let Some(is_durable) = self.begin_save(state) {
            let contents = Arc::new(contents(state));
            state.output(Output::Persist { ticket: state.changes(), is_durable, contents });
        }
        for action in state.take_actions() {
            let (change, view) = match action {
                // The executor waits for the reply, and may confirm the view only after it.
                Action::Reply { save, .. } => (if save == Save::NotNeeded { 0 } else { state.changes() }, 0),
                _ if self.waiting.len() < MAX_WAITING => (state.changes(), fence),
                _ => continue,
            };
            self.waiting.push(Waiting { change, view, action });
        }
        let is_safe = |change: u64, view: u64| change <= self.saved_change && self.views.is_applied(view);
        if let Some((image, ..)) = self.next_image.take_if(|(_, change, view)| is_safe(*change, *view)) {
            self.image = image;
        }
        let ready = self.waiting.extract_if(.., |waiting| is_safe(waiting.change, waiting.view));
        ready.map(|waiting| waiting.action).collect()
    }

    pub fn on_persisted(&mut self, state: &mut State, ticket: u64) {
        let Some((_, promise)) = self.in_flight.take_if(|save| save.0 == ticket) else {
            return;
        };
        self.saved_change = ticket;
        state.record_saved(promise.current_epoch);
        self.promise = Some(promise);
        self.failures = 0;
        if self.failed_at.take().is_some() {
            state.log(LogLevel::Warning, "The cluster config file was written again.");
        }
    }

    /// Handles a failed save. Clients get an error. Votes and announcements wait until a later save succeeds,
    /// so the node breaks no promise if it restarts with the old file. A new node must not start without its
    /// file.
    pub fn on_persist_failed(&mut self, state: &mut State, ticket: u64, reason: &str) -> Vec<Effect> {
        if self.in_flight.take_if(|save| save.0 == ticket).is_none() {
            return Vec::new();
        }
        if !state.is_on_disk() {
            state.log(LogLevel::Warning, format!("Cannot write the cluster config file: {reason}"));
            state.output(Output::Fatal { text: "Fatal: can't update cluster config file.".to_owned() });
            return Vec::new();
        }
        if self.failed_at.replace(state.now()).is_none() {
            let text = format!(
                "Cannot write the cluster config file: {reason}. This node gives no votes and announces no changes until \
                 it can. It tries again every second."
            );
            state.log(LogLevel::Warning, text);
        }
        self.failures += 1;
        // This node cannot vote, so the others must be a majority. It asks only once, because each attempt
        // pauses the writes. Without a suitable replica, the node continues to serve.
        let hands_over =
            self.failures == HAND_OVER_AFTER_FAILURES && state.nodes().voter_count() > state.nodes().quorum();
        let mut effects = Vec::from_iter(hands_over.then_some(Effect::HandOver));
        self.waiting.retain(|waiting| {
            let Action::Reply { ticket, save, .. } = waiting.action else { return true };
            let error = if save == Save::Requested {
                format!("ERR error saving the cluster node config: {reason}").into()
            } else {
                CommandError::not_saved(reason)
            };
            effects.push(Effect::Reply(ticket, Err(error)));
            false
        });
        effects
    }

    /// Records the start of a save, if one is due. Returns whether it must survive a power failure.
    fn begin_save(&mut self, state: &State) -> Option<bool> {
        let is_reply = |action: &Action| matches!(action, Action::Reply { .. });
        let is_resting = self.failed_at.is_some_and(|at| state.ms_since(at) < RETRY_DELAY_MS)
            && !state.actions().iter().any(is_reply);
        if self.in_flight.is_some() || state.changes() == self.saved_change || is_resting {
            return None;
        }
        let promise = promise(state);
        let interval_ms = state.nodes().len() as u64 / SAVED_NODES_PER_MS;
        let is_fresh = self.saved_at.is_some_and(|at| state.ms_since(at) < interval_ms);
        let is_request = |action: &Action| matches!(action, Action::Reply { save: Save::Requested, .. });
        let is_durable = state.actions().iter().any(is_request)
            || !self.promise.as_ref().is_some_and(|kept| promise.follows(kept));
        let is_awaited = !state.actions().is_empty() || !self.waiting.is_empty() || self.next_image.is_some();
        if is_fresh && !is_durable && !is_awaited {
            return None;
        }
        self.saved_at = Some(state.now());
        self.in_flight = Some((state.changes(), promise));
        Some(is_durable)
    }
}

/// Puts a configuration into force, and copies it into the table entry of this node.
pub(super) fn apply_config(state: &mut State, config: Arc<ClusterConfig>) {
    let old = state.replace_config(config.clone());
    if old.announce_host.is_some() && config.announce_host.is_none() {
        // The next message from a peer shows the address that the peer uses for this node.
        state.me_mut().host = HostAddress::unknown();
        state.changed();
    }
    if old.nodes_conf_without_auxiliary != config.nodes_conf_without_auxiliary {
        state.changed();
    }
    let ports = config.announced_ports();
    let me = state.me_mut();
    let mut flags = me.flags;
    flags.clear(NodeFlags::NO_FAILOVER);
    if !config.may_fail_over() {
        flags.set(NodeFlags::NO_FAILOVER);
    }
    let host = config.announce_host.clone().map_or_else(|| me.host.clone(), HostAddress::from);
    let is_same = me.flags == flags
        && old.is_durable == config.is_durable
        && me.host == host
        && (me.port, me.other_port, me.bus_port) == (ports.port, ports.other_port, ports.bus_port)
        && me.hostname == config.announce_hostname
        && me.human_name == config.announce_human_name
        && me.zone == config.zone
        && me.client == config.announce_client;
    me.flags = flags;
    me.host = host;
    me.port = ports.port;
    me.other_port = ports.other_port;
    me.bus_port = ports.bus_port;
    me.hostname = config.announce_hostname.clone();
    me.human_name = config.announce_human_name.clone();
    me.zone = config.zone.clone();
    me.client = config.announce_client.clone();
    state.request(Check::Health);
    state.request(Check::View);
    if !is_same {
        state.changed();
        state.when_safe(Action::BroadcastPong);
    }
}

fn self_image(state: &State) -> SelfImage {
    let me = state.me();
    let primary = state.my_primary_node();
    let slots = primary.map_or_else(|| state.slots().announced(state.nodes()), |node| node.slots().clone());
    let config_epoch = primary.unwrap_or(me).config_epoch;
    let primary = primary.map(|primary| primary.id);
    SelfImage { id: me.id, flags: me.flags, primary, shard_id: me.shard_id, slots, config_epoch }
}

fn promise(state: &State) -> Promise {
    let me = state.me();
    Promise {
        current_epoch: state.current_epoch(),
        last_vote_epoch: state.last_vote_epoch(),
        config_epoch: me.config_epoch,
        primary: state.my_primary(),
        slots: me.slots().clone(),
        open_slots: [state.slots().migrating().clone(), state.slots().importing().clone()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::*;

    #[test]
    fn a_change_is_announced_when_it_is_both_saved_and_in_force() {
        for is_saved_first in [true, false] {
            let mut state = state(0);
            let mut announcements = Announcements::new(&state);
            state.change_slots(crate::tables::SlotTable::flush);
            state.when_safe(Action::BroadcastPong);
            let (version, _) = announcements.next_view(&mut state, true).unwrap();
            for saves in [is_saved_first, !is_saved_first] {
                assert_eq!(announcements.settle(&mut state, |_| saved(0)), []);
                assert_eq!(*announcements.header(&state).slots, slots_of(0));
                match saves {
                    true => announcements.on_persisted(&mut state, 1),
                    false => announcements.on_applied(version),
                }
            }
            assert_eq!(announcements.settle(&mut state, |_| saved(0)), [Action::BroadcastPong]);
            assert!(announcements.header(&state).slots.is_empty());
        }
    }
}
