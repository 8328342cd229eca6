//! The cluster of the tests. It has three primaries with the config epochs 1 to 3.
//! Node n+3 is a replica of node n.

use super::state::State;
use crate::messages::{GossipEntry, Header};
use crate::nodes_conf::NodesConf;
use crate::view::NodeKey;
use crate::{ClusterConfig, LinkId, NodeFlags, NodeId, NodeStatus, Output, PrimaryLink, SlotSet};
use shoal_state_machine::{Monotonic, Now, Rng};
use std::sync::Arc;

pub const PRIMARIES: u32 = 3;
pub const TIMEOUT_MS: u64 = 1000;
pub const START: Now = Now::new(Monotonic(10_000_000), 10_000_000);

pub fn id(node: u32) -> NodeId {
    NodeId::parse(&[b'a' + node as u8; 40]).unwrap()
}

pub fn slots_of(primary: u32) -> SlotSet {
    (primary as u16..16384).step_by(PRIMARIES as usize).collect()
}

pub fn config() -> ClusterConfig {
    ClusterConfig { node_timeout_ms: TIMEOUT_MS, ..ClusterConfig::default() }
}

/// The nodes.conf of the node `me`. Node n gets the key n.
pub fn saved(me: u32) -> NodesConf {
    let line = |node: u32| {
        let myself = if node == me { "myself," } else { "" };
        let (role, slots) = match node.checked_sub(PRIMARIES) {
            None => ("master -".to_owned(), slots_of(node).ranges().with_spaces()),
            Some(primary) => (format!("slave {}", id(primary)), String::new()),
        };
        format!("{} 10.0.0.{node}:6379@16379 {myself}{role} 0 0 {} connected {slots}\n", id(node), node + 1)
    };
    let text = (0..6).map(line).collect::<String>() + "vars currentEpoch 6 lastVoteEpoch 0\n";
    NodesConf::parse(&text).unwrap().unwrap()
}

/// A header as `node` would send it.
pub fn header(node: u32) -> Header {
    let primary = node % PRIMARIES;
    Header {
        sender: id(node),
        current_epoch: 6,
        config_epoch: u64::from(primary) + 1,
        replication_offset: 100,
        slots: Arc::new(slots_of(primary)),
        primary: (node >= PRIMARIES).then(|| id(primary)),
        announced_host: None,
        port: 6379,
        other_port: 0,
        bus_port: 16379,
        flags: if node < PRIMARIES { NodeFlags::PRIMARY } else { NodeFlags::REPLICA },
        cluster_failed: false,
        paused: false,
        force_ack: false,
        extensions_understood: true,
        shoal_version: 1,
        process: 0,
    }
}

pub fn in_epoch(node: u32, current_epoch: u64) -> Header {
    Header { current_epoch, ..header(node) }
}

pub fn entry(node: u32, flags: NodeFlags) -> GossipEntry {
    GossipEntry {
        node: id(node),
        ping_sent_s: 0,
        pong_received_s: 0,
        host: format!("10.0.0.{node}").into(),
        port: 6379,
        bus_port: 16379,
        flags,
        other_port: 0,
    }
}

/// The status of a replica with this offset. Its link to the primary has just broken.
pub fn just_cut_off(replication_offset: u64) -> NodeStatus {
    NodeStatus {
        replication_offset,
        primary_link: PrimaryLink::Down { since_ms: 0 },
        ..NodeStatus::default()
    }
}

/// The state of the node `me` for the test of a part.
/// All nodes run Shoal, and the link to node n is open and has the number n.
pub fn state(me: u32) -> State {
    let mut state = State::new(START, &mut Rng::new(1), Arc::new(config()), Some(&saved(me)));
    for (key, node) in state.nodes_mut().iter_mut().filter(|(key, _)| key.0 != me) {
        node.link = Some(LinkId::outgoing(key.0.into()));
        node.is_link_open = true;
        node.capabilities.set(crate::tables::Capability::Shoal, true);
    }
    state
}

/// Lets time pass, while the executor makes progress.
pub fn pass(state: &mut State, milliseconds: u64) {
    let now = state.now().plus_ms(milliseconds);
    state.set_time(Now::new(now, now.0));
    state.record_progress();
}

pub fn fail(state: &mut State, node: u32) {
    super::failure::on_fail(state, id(1), id(node));
    assert!(state.node(NodeKey(node)).unwrap().is_failed());
}

pub fn outputs(state: &mut State) -> Vec<Output> {
    let mut outputs = Vec::new();
    state.take_outputs(&mut outputs);
    outputs
}

/// Collects a value from each item that matches a pattern.
macro_rules! pick {
    ($items:expr, $pattern:pat $(if $guard:expr)? => $value:expr) => {
        $items.iter().filter_map(|item| match item {
            $pattern $(if $guard)? => Some($value),
            _ => None,
        }).collect::<Vec<_>>()
    };
}
pub(super) use pick;
