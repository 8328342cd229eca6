//! Keeps two clusters apart, although nodes meet the addresses of `cluster-join` without an operator.
//!
//! Such an address can lead to a node of another cluster with the same secret. So a cluster with a goal has a
//! random ID, and an operator can give it a name. All gossip carries both. A node takes the first cluster ID
//! that it learns, and ignores gossip with another cluster ID or name. Names do not spread, so a mistyped one
//! stays on its node.

use crate::digests::forked_cluster_id;
use crate::machine::state::State;
use crate::messages::{Extensions, Header};
use crate::nodes_conf::NodesConf;
use crate::{ClusterConfig, HostAddress, LogLevel, NodeFlags};
use shoal_state_machine::Monotonic;
use std::sync::Arc;

/// The time for which views name a node of another cluster.
const MEMORY_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Belonging {
    cluster_id: Option<u64>,
    name: Option<Arc<str>>,
    /// The name is new, and no peer has accepted this node since.
    /// A copy must not save it, or it could not be forked.
    is_name_tentative: bool,
    has_warned: bool,
    /// The last node of another cluster that has called, and the time of that call.
    foreigner: Option<(Arc<str>, Monotonic)>,
}

impl Belonging {
    pub fn new(saved: Option<&NodesConf>) -> Self {
        let (cluster_id, name) =
            saved.map(|saved| (saved.cluster_id, saved.name.clone())).unwrap_or_default();
        Self { cluster_id, name, ..Self::default() }
    }

    pub fn cluster_id(&self) -> Option<u64> {
        self.cluster_id
    }

    pub fn name(&self) -> Option<&Arc<str>> {
        self.name.as_ref()
    }

    pub fn foreigner(&self, state: &State) -> Option<&Arc<str>> {
        self.foreigner.as_ref().filter(|(_, at)| state.ms_since(*at) < MEMORY_MS).map(|(text, _)| text)
    }

    /// Takes a cluster ID, unless this node has one.
    pub fn adopt_cluster_id(&mut self, state: &mut State, cluster_id: u64) {
        if self.cluster_id.is_none() {
            self.cluster_id = Some(cluster_id);
            state.changed();
        }
    }

    /// The name for nodes.conf.
    pub fn lasting_name(&self) -> Option<&Arc<str>> {
        if self.is_name_tentative { None } else { self.name() }
    }

    /// Takes the name of the directive, unless this node has one.
    pub fn adopt_name(&mut self, state: &mut State) {
        if self.name.is_none() && state.config().name.is_some() {
            self.name.clone_from(&state.config().name);
            self.is_name_tentative = state.nodes().voter_count() > 0;
            state.changed();
        }
    }

    pub fn confirm_name(&mut self, state: &mut State) {
        if std::mem::take(&mut self.is_name_tentative) {
            state.changed();
        }
    }

    /// Explains why the files of this node do not fit its `cluster-name`.
    pub fn conflict(&self, config: &ClusterConfig) -> Option<String> {
        let (saved, wanted) = self.name.as_ref().zip(config.name.as_ref())?;
        (saved != wanted).then(|| {
            format!(
                "The files of this node belong to the cluster {saved}, but its cluster-name is {wanted}. Correct the \
                 name, or empty the directory. If all nodes run on copies, start them with cluster-fork yes (shoal up \
                 --fork) to make them a new cluster."
            )
        })
    }

    /// Makes this node a member of a new cluster, if `cluster-fork` asks for that.
    /// Returns whether it has done so.
    ///
    /// All copies compute the same cluster ID. They keep their roles and slots, and forget the addresses of
    /// the originals.
    pub fn fork(&mut self, state: &mut State) -> bool {
        let config = Arc::clone(state.config());
        if !config.forks {
            return false;
        }
        let Some(name) = &config.name else { return false };
        if self.name.as_ref() == Some(name) {
            state.log(
                LogLevel::Notice,
                format!("cluster-fork has no effect, because this node belongs to {name} already."),
            );
            return false;
        }
        if state.nodes().voters().next().is_none() && self.cluster_id.is_none() {
            self.name = None;
            return false;
        }
        self.cluster_id = Some(forked_cluster_id(self.cluster_id, name));
        self.name = Some(Arc::clone(name));
        forget_addresses(state);
        let text =
            format!("This node keeps its data, and is a member of the new cluster {name} from now on.");
        state.log(LogLevel::Warning, text);
        true
    }

    /// Whether gossip with these extensions comes from another cluster.
    /// `peer` is the address of the socket of an accepted link.
    pub fn is_foreign(
        &mut self,
        state: &mut State,
        peer: &str,
        header: &Header,
        extensions: &Extensions,
    ) -> bool {
        // A new cluster has slots before it has a cluster ID, and gets that from a node that it knows.
        let is_unknown = || state.nodes().find(&header.sender).is_none();
        let is_of_new_cluster =
            || state.config().joins() && state.nodes().voters().next().is_some() && is_unknown();
        let has_other_cluster_id = extensions.cluster_id.is_some_and(|cluster_id| {
            self.cluster_id.map_or_else(is_of_new_cluster, |own| own != cluster_id)
        });
        let has_other_name = match (&self.name, &extensions.cluster_name) {
            (Some(own), Some(other)) => own != other,
            // A named node joins a cluster without a name only if it has the same list.
            (None, Some(_)) => {
                self.cluster_id.is_some()
                    && extensions.cluster_id.is_none()
                    && has_other_list(state, extensions)
                    && is_unknown()
            }
            (_, None) => false,
        };
        let is_foreign = has_other_cluster_id || has_other_name;
        if is_foreign && !peer.is_empty() {
            let name = extensions.cluster_name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
            self.foreigner = Some((format!("{peer}:{}{name}", header.port).into(), state.now()));
        }
        if is_foreign && !std::mem::replace(&mut self.has_warned, true) {
            let cluster = (extensions.cluster_name.as_ref())
                .map_or_else(|| "another cluster".to_owned(), |name| format!("another cluster, {name}"));
            let text = format!(
                "Node {} belongs to {cluster}, and is ignored. Give each cluster its own cluster-secret and \
                 cluster-join.",
                header.sender
            );
            state.log(LogLevel::Warning, text);
        }
        is_foreign
    }
}

/// Keeps this node from calling the machines in its nodes.conf. It finds its peers through `cluster-join`.
pub(super) fn forget_addresses(state: &mut State) {
    for (_, node) in state.nodes_mut().iter_mut().filter(|(_, node)| node.is_peer()) {
        (node.host, node.hostname, node.client) = Default::default();
        node.flags.set(NodeFlags::NO_ADDRESS);
    }
    if state.config().announce_host.is_none() {
        state.me_mut().host = HostAddress::unknown();
    }
    state.health_changed();
}

/// Whether the sender of these extensions has another `cluster-join` than this node.
pub(super) fn has_other_list(state: &State, extensions: &Extensions) -> bool {
    state.config().join_digest.zip(extensions.join_digest).is_some_and(|(own, other)| own != other)
}
