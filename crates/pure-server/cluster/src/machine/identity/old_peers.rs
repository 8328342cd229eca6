//! Decides whether a node that starts with another `cluster-join` may call the peers in its nodes.conf.
//!
//! The list also changes when all machines move, or when copies of their disks start elsewhere. Only the old
//! addresses can tell the two apart. So the node probes them and the new ones, without its own ID:
//!
//! | the list leads to an old peer | the old peers answer | result |
//! |---|---|---|
//! | yes | either | the node has stayed in its cluster |
//! | no | no | the cluster has moved, or is only stopped. So the node never calls the old addresses |
//! | no | yes | the node runs on a copy. It waits, also if they fall silent later |

use crate::machine::state::State;
use crate::tables::Node;
use crate::{Contact, NodeId};
use shoal_state_machine::Monotonic;
use std::collections::{BTreeMap, BTreeSet};

/// The old peers have this time to answer.
const SILENCE_MS: u64 = 3000;
const ROUND_MS: u64 = 500;
/// The interval between two rounds of a node that waits.
const LATER_ROUND_MS: u64 = 5000;

pub(super) const ASKING: &str =
    "This node has started with another cluster-join, and checks whether its old peers still run.";

/// A host and a bus port.
type BusAddress = (String, u16);

#[derive(Debug)]
pub(super) struct OldPeers {
    /// The nodes with an address in nodes.conf, also this one.
    known: Vec<Known>,
    /// The host of this node in nodes.conf.
    own_host: String,
    /// The file does not tell whether the list has changed, because an older release has written it.
    is_list_unknown: bool,
    /// The addresses behind `cluster-join`.
    seeds: BTreeSet<BusAddress>,
    /// The node and the process that have last answered at each address.
    answers: BTreeMap<BusAddress, (NodeId, u64)>,
    began_at: Monotonic,
    next_round_at: Monotonic,
}

#[derive(Debug)]
struct Known {
    id: NodeId,
    bus_address: BusAddress,
    port: u16,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Open,
    Admitted,
    /// The node is admitted at a new address.
    Moved,
    /// The reason why this node waits.
    Copy(String),
}

impl OldPeers {
    /// Call it before the directives change the address of this node.
    pub fn new(state: &State, is_list_unknown: bool) -> Self {
        let nodes = state.nodes().iter().map(|(_, node)| node).filter(|node| !node.host.is_empty());
        let describe = |node: &Node| Known {
            id: node.id,
            bus_address: (node.host.to_string(), node.bus_port),
            port: node.port,
        };
        Self {
            known: nodes.map(describe).collect(),
            own_host: state.me().host.to_string(),
            is_list_unknown,
            seeds: BTreeSet::new(),
            answers: BTreeMap::new(),
            began_at: state.now(),
            next_round_at: state.now(),
        }
    }

    pub fn record_seeds(&mut self, seeds: &[Contact]) {
        self.seeds = seeds.iter().map(|seed| (seed.ip.to_string(), seed.bus_port)).collect();
        let bus_addresses = self.bus_addresses();
        self.answers.retain(|bus_address, _| bus_addresses.contains(bus_address));
    }

    pub fn record_answer(&mut self, bus_address: BusAddress, node: NodeId, process: u64) {
        self.answers.insert(bus_address, (node, process));
    }

    /// Returns the addresses to probe now.
    pub fn due(&mut self, now: Monotonic) -> BTreeSet<BusAddress> {
        if now < self.next_round_at {
            return BTreeSet::new();
        }
        let is_early = now.ms_since(self.began_at) < SILENCE_MS;
        self.next_round_at = now.plus_ms(if is_early { ROUND_MS } else { LATER_ROUND_MS });
        self.bus_addresses()
    }

    /// `own_id` is the ID of this node, and `own_process` is the number of its process.
    pub fn finding(&self, now: Monotonic, own_id: NodeId, own_process: u64) -> Finding {
        let own = (own_id, own_process);
        let answer_of = |node: &Known| self.answers.get(&node.bus_address).filter(|(id, _)| *id == node.id);
        // The other nodes of a machine that has stayed would answer in both cases.
        let has_stayed = self.known.iter().any(|node| answer_of(node) == Some(&own));
        let running: Vec<(&Known, &(NodeId, u64))> = (self.known.iter())
            .filter(|node| !has_stayed || self.is_elsewhere(node))
            .filter_map(|node| Some((node, answer_of(node)?)))
            .collect();
        let is_behind_list = |answer| self.seeds.iter().any(|seed| self.answers.get(seed) == Some(answer));
        let is_over = now.ms_since(self.began_at) >= SILENCE_MS;
        if self.names_old_peer()
            || self.is_list_unknown && has_stayed
            || running.iter().any(|(_, answer)| is_behind_list(*answer))
            || is_over && self.is_list_unknown && self.seeds.is_empty()
        {
            return Finding::Admitted;
        }
        if !is_over {
            return Finding::Open;
        }
        let Some((Known { bus_address: (host, _), port, .. }, _)) = running.first() else {
            return if has_stayed { Finding::Admitted } else { Finding::Moved };
        };
        Finding::Copy(format!(
            "This node waits, because its cluster still runs at {host}:{port}, and cluster-join leads to none of its \
             nodes. If the directory is a copy, start all copies with a new cluster-name and cluster-fork yes (shoal \
             up --name NAME --fork). Otherwise add that address to cluster-join, or stop the old nodes and restart \
             this one."
        ))
    }

    /// Whether the addresses alone show that the list leads to the old peers.
    /// A copy can get the address of its lost original.
    fn names_old_peer(&self) -> bool {
        let named = || self.known.iter().filter(|node| self.seeds.contains(&node.bus_address));
        let is_enough = self.is_list_unknown
            || !self.known.iter().any(|node| self.is_elsewhere(node))
            || named().map(|node| &node.bus_address).collect::<BTreeSet<_>>().len() == self.seeds.len();
        named().any(|node| is_enough || self.is_elsewhere(node))
    }

    fn is_elsewhere(&self, node: &Known) -> bool {
        node.bus_address.0 != self.own_host
    }

    fn bus_addresses(&self) -> BTreeSet<BusAddress> {
        self.known.iter().map(|node| &node.bus_address).chain(&self.seeds).cloned().collect()
    }
}
