//! Decides whether this node and its peers are the ones that their files describe.
//!
//! | part | notices |
//! |---|---|
//! | [`belonging`] | a node of another cluster |
//! | [`twins`] | a second process with the ID of a node |
//! | [`forks`] | a node that was forked from a later copy than its cluster |
//! | [`old_peers`] | that this node runs on a copy, while the original cluster runs elsewhere |
//!
//! A node that must not take part is *kept out* ([`State::exclusion`]). It only probes, and answers probes.
//! Its views hide the addresses of all peers, so its executor calls none of them either.

mod belonging;
mod forks;
mod old_peers;
mod twins;

use super::effects::{Action, Effect};
use super::links::Origin;
use super::state::State;
use crate::messages::{Body, Extensions, Gossip, Header, Message};
use crate::nodes_conf::{NodesConf, SavedNode};
use crate::tables::Node;
use crate::view::IdentityFacts;
use crate::{Contact, LinkId, LogLevel, MachineMessage, NodeFlags, NodeId};
use belonging::Belonging;
use forks::Forks;
use old_peers::{Finding, OldPeers};
use shoal_state_machine::Monotonic;
use std::sync::Arc;
use twins::{Twins, Verdict};

/// A process whose peers accept it at this age is the original, whatever a single node says later.
const ESTABLISHED_MS: u64 = 3000;
/// The address in a refusal whose sender does not know yet whether the original runs.
const UNCERTAIN: &str = "?";
/// The same in the refusal of a second fork, and the reason that the refused node then gives.
const FORKED_AGAIN: &str = "!";
const FORKED_AGAIN_REASON: &str = "This node is kept out, because its cluster has had another fork of the same node. Empty \
    this directory, or stop all nodes and start them all from new copies.";

#[derive(Debug)]
pub(super) struct Identity {
    /// See [`Header::process`].
    process: u64,
    belonging: Belonging,
    twins: Twins,
    forks: Forks,
    /// See [`NodesConf::fork_id`].
    fork_id: Option<u64>,
    /// `Some` while this node may not call its peers yet.
    old_peers: Option<OldPeers>,
    /// The line of this node in nodes.conf, until it takes part.
    /// A restart of a copy must find the old address again.
    old_line: Option<SavedNode>,
    /// The digest of the last `cluster-join` with which this node has taken part.
    join_digest: Option<u64>,
    started_at: Monotonic,
    is_established: bool,
}

impl Identity {
    pub fn new(state: &mut State, process: u64, saved: Option<&NodesConf>) -> Self {
        let mut identity = Self {
            process,
            belonging: Belonging::new(saved),
            twins: Twins::default(),
            forks: Forks::default(),
            fork_id: saved.and_then(|saved| saved.fork_id),
            old_peers: None,
            old_line: saved.and_then(NodesConf::myself).cloned(),
            join_digest: saved.and_then(|saved| saved.join_digest),
            started_at: state.now(),
            is_established: false,
        };
        let is_forked = identity.belonging.fork(state);
        if is_forked {
            identity.fork_id = Some(process);
        }
        let has_other_list = state.config().joins() && state.config().join_digest != identity.join_digest;
        if let Some(reason) = identity.belonging.conflict(state.config()) {
            keep_out(state, &reason);
        } else if has_other_list && !is_forked && state.nodes().len() > 1 && state.nodes().voter_count() > 0 {
            identity.old_peers = Some(OldPeers::new(state, identity.join_digest.is_none()));
            state.set_exclusion(Some(old_peers::ASKING.into()));
        } else {
            identity.admit(state);
        }
        identity
    }

    /// Forgets the cluster, because this node has left it.
    pub fn reset(&mut self, state: &mut State) {
        self.belonging = Belonging::default();
        self.forks = Forks::default();
        self.fork_id = None;
        self.admit(state);
    }

    pub fn process(&self) -> u64 {
        self.process
    }

    pub fn facts(&self, state: &State) -> IdentityFacts {
        IdentityFacts {
            cluster_id: self.belonging.cluster_id(),
            name: self.belonging.name().cloned(),
            exclusion: state.exclusion().cloned(),
            twin: self.twins.last().cloned(),
            foreigner: self.belonging.foreigner(state).cloned(),
        }
    }

    /// Adds the facts that a restart must not lose.
    pub fn add_to(&self, mut contents: NodesConf) -> NodesConf {
        let own = contents.nodes.iter_mut().find(|node| node.flags.has(NodeFlags::MYSELF));
        if let Some((own, old)) = own.zip(self.old_line.as_ref()) {
            own.host = old.host.clone();
            own.port = old.port;
            own.bus_port = old.bus_port;
        }
        let cluster_id = self.belonging.cluster_id();
        let name = self.belonging.lasting_name().cloned();
        NodesConf { cluster_id, name, join_digest: self.join_digest, fork_id: self.fork_id, ..contents }
    }

    /// Adds the facts by which a receiver recognises this cluster.
    /// Redis 7.0 would log a warning for each of them.
    pub fn sign(&self, extensions: &mut Extensions, receiver: Option<&Node>) {
        if receiver.is_some_and(|node| !node.is_shoal() && node.data_received.is_some()) {
            return;
        }
        extensions.cluster_id = self.belonging.cluster_id();
        extensions.cluster_name = self.belonging.name().cloned();
        extensions.fork_id = self.fork_id;
        let is_of_operator = receiver.is_some_and(|node| node.flags.has(NodeFlags::MEET) && !node.is_sought);
        extensions.join_digest = if is_of_operator { None } else { self.join_digest };
    }

    /// Gives the cluster an ID, unless it has one.
    pub fn adopt_cluster_id(&mut self, state: &mut State, cluster_id: u64) {
        self.belonging.adopt_cluster_id(state, cluster_id);
        state.when_safe(Action::BroadcastPong);
    }

    pub fn record_seeds(&mut self, state: &mut State, seeds: &[Contact]) {
        self.old_peers.iter_mut().for_each(|old_peers| old_peers.record_seeds(seeds));
        self.review(state);
    }

    /// Returns the probes that are due.
    pub fn cron(&mut self, state: &mut State) -> Vec<Effect> {
        self.is_established |= state.nodes().len() == 1 && state.ms_since(self.started_at) >= ESTABLISHED_MS;
        if self.is_established {
            self.belonging.confirm_name(state);
        }
        self.twins.cron(state);
        self.review(state);
        let due = self.old_peers.iter_mut().flat_map(|old_peers| old_peers.due(state.now()));
        due.map(|(host, bus_port)| Effect::Probe(host.into(), bus_port)).collect()
    }

    /// Returns `None` if the state machine may handle this message. Otherwise it returns the effects that
    /// replace the handling.
    pub fn screen(
        &mut self,
        state: &mut State,
        link: LinkId,
        origin: &Origin,
        Message { header, body }: &Message,
    ) -> Option<Vec<Effect>> {
        let close = Effect::Close(link);
        if let Origin::Probe(host, bus_port) = origin {
            if let Some(old_peers) = &mut self.old_peers {
                old_peers.record_answer((host.to_string(), *bus_port), header.sender, header.process);
            }
            return Some(vec![close]);
        }
        if header.sender == NodeId::PROBE {
            return Some(vec![Effect::Answer(link, None)]);
        }
        let gossip = body.gossip();
        if state.exclusion().is_some()
            || gossip.is_some_and(|gossip| {
                self.belonging.is_foreign(state, origin.peer(), header, &gossip.extensions)
            })
        {
            return Some(vec![close]);
        }
        if let Some(original) = gossip.and_then(|gossip| gossip.extensions.original.as_ref()) {
            return Some(self.on_refusal(state, link, original));
        }
        // Other programs would take a refusal for an ordinary answer.
        let refuse = |original| match header.process != 0 && gossip.is_some() {
            true => Effect::Answer(link, Some(original)),
            false => Effect::Close(link),
        };
        if self.forks.is_repeated(state, header, gossip.and_then(|gossip| gossip.extensions.fork_id)) {
            return Some(vec![refuse(FORKED_AGAIN.into())]);
        }
        match self.judge(state, link, origin.peer(), header) {
            Verdict::Original => {}
            Verdict::Doubtful(key) => return Some(vec![refuse(UNCERTAIN.into()), Effect::Ping(key)]),
            Verdict::Twin(original) => return Some(vec![refuse(original)]),
        }
        let is_welcome = self.learn(state, origin, header, gossip?, matches!(body, Body::Meet(_)));
        (!is_welcome).then(|| vec![close])
    }

    /// Takes the ID of the sender's cluster. Returns false if this node refuses to join it.
    fn learn(
        &mut self,
        state: &mut State,
        origin: &Origin,
        header: &Header,
        Gossip { extensions, .. }: &Gossip,
        is_meet: bool,
    ) -> bool {
        let is_known = state.nodes().find(&header.sender).is_some_and(|key| key != state.myself());
        self.is_established |= is_known && state.ms_since(self.started_at) >= ESTABLISHED_MS;
        if is_known || *origin == Origin::Handshake {
            extensions
                .cluster_id
                .into_iter()
                .for_each(|cluster_id| self.belonging.adopt_cluster_id(state, cluster_id));
            return true;
        }
        if self.belonging.cluster_id().is_some() {
            return true;
        }
        let Some(cluster_id) = extensions.cluster_id else { return true };
        // A cluster calls the addresses of its lost nodes. Such an address may now belong to a new cluster.
        let is_named = self.belonging.name().is_some();
        let is_doubtful =
            belonging::has_other_list(state, extensions) && !(is_named && extensions.cluster_name.is_some());
        if is_meet && !is_doubtful {
            self.belonging.adopt_cluster_id(state, cluster_id);
        } else if !(is_doubtful && is_named) {
            let from = format!("{}:{}", origin.peer(), header.port);
            state.tell_executor(MachineMessage::Visited { from, has_other_list: is_doubtful });
        }
        !(is_meet && is_doubtful)
    }

    fn judge(&mut self, state: &mut State, link: LinkId, peer: &str, header: &Header) -> Verdict {
        let me = state.me();
        if header.sender != me.id || header.process == self.process || !self.is_established {
            return self.twins.judge(state, link, peer, header);
        }
        let original = format!("{}:{}", me.host, me.port);
        self.twins.name(state, peer, header, original)
    }

    /// Handles the answer of a peer that knows another process with the ID of this node.
    fn on_refusal(&mut self, state: &mut State, link: LinkId, original: &str) -> Vec<Effect> {
        if self.is_established && original != FORKED_AGAIN || original == UNCERTAIN {
            state.record_doubt();
            return vec![Effect::Close(link)];
        }
        let reason = format!(
            "This node is kept out, because the node at {original} has the same ID. This directory is a copy. Empty it, \
             or start all copies with a new cluster-name and cluster-fork yes (shoal up --name NAME --fork). If the node \
             has moved, stop the old process and restart this one."
        );
        keep_out(state, if original == FORKED_AGAIN { FORKED_AGAIN_REASON } else { &reason });
        let links = state.nodes().iter().flat_map(|(_, node)| [node.link, node.accepted_link]);
        links.flatten().chain([link]).map(Effect::Close).collect()
    }

    fn review(&mut self, state: &mut State) {
        match self
            .old_peers
            .as_ref()
            .map(|old_peers| old_peers.finding(state.now(), state.me().id, self.process))
        {
            Some(Finding::Admitted) => self.admit(state),
            Some(Finding::Moved) => {
                belonging::forget_addresses(state);
                self.admit(state);
            }
            Some(Finding::Copy(reason)) => keep_out(state, &reason),
            Some(Finding::Open) | None => {}
        }
    }

    /// Lets this node take part. The directives reach nodes.conf only now, so a copy can still be forked.
    fn admit(&mut self, state: &mut State) {
        let config = Arc::clone(state.config());
        self.belonging.adopt_name(state);
        let is_new_list = std::mem::replace(&mut self.join_digest, config.join_digest) != config.join_digest;
        if is_new_list || state.exclusion().is_some() {
            state.changed();
        }
        self.old_peers = None;
        self.old_line = None;
        self.started_at = state.now();
        state.set_exclusion(None);
    }
}

/// Returns a PING that has neither the ID nor the claims of this node.
pub(super) fn probe(own: Header) -> Message {
    let header = Header {
        sender: NodeId::PROBE,
        current_epoch: 0,
        config_epoch: 0,
        slots: Arc::default(),
        primary: None,
        flags: NodeFlags::PRIMARY,
        ..own
    };
    Message { header, body: Body::Ping(Gossip::default()) }
}

/// Returns a PONG without gossip. With `original`, it refuses a twin.
pub(super) fn answer(own: Header, original: Option<Arc<str>>) -> Message {
    let header = Header { extensions_understood: original.is_some(), ..own };
    let extensions = Extensions { original, ..Extensions::default() };
    Message { header, body: Body::Pong(Gossip { entries: Vec::new(), extensions }) }
}

fn keep_out(state: &mut State, reason: &str) {
    if state.exclusion().is_none_or(|old| **old != *reason) {
        state.log(LogLevel::Warning, reason);
        state.set_exclusion(Some(reason.into()));
    }
}
