//! Converts between the tables and the contents of nodes.conf.

use super::state::State;
use crate::nodes_conf::{NodesConf, SavedNode};
use crate::tables::{Node, NodeTable, SlotTable};
use crate::view::NodeKey;
use crate::{NodeFlags, NodeId};
use shoal_state_machine::{Monotonic, Rng};
use std::collections::BTreeMap;

/// Returns the tables of nodes.conf, or those of a new node.
pub(super) fn load(now: Monotonic, rng: &mut Rng, saved: Option<&NodesConf>) -> (NodeTable, SlotTable) {
    let mut nodes = NodeTable::new(rng.clone().fork().next_u64());
    let mut slots = SlotTable::default();
    if let Some(saved) = saved {
        for line in &saved.nodes {
            let mut node = loaded_node(rng, now, line);
            node.is_provisional =
                saved.is_provisional && node.flags.has(NodeFlags::MYSELF) && node.is_primary();
            nodes.add(node);
        }
        let mut find_or_add = |nodes: &mut NodeTable, id: NodeId| {
            let known = nodes.find(&id);
            known.unwrap_or_else(|| nodes.add(Node::new(id, NodeId::random(rng), NodeFlags::NONE, now)))
        };
        for line in &saved.nodes {
            let key = find_or_add(&mut nodes, line.id);
            let primary = line.primary.map(|primary| find_or_add(&mut nodes, primary));
            nodes.set_primary(key, primary);
            // If two nodes have the same slot, the first one keeps it.
            slots.adopt(&mut nodes, key, &line.slots);
        }
        for &(slot, node) in &saved.migrating {
            slots.set_migrating(slot, Some(find_or_add(&mut nodes, node)));
        }
        for &(slot, node) in &saved.importing {
            slots.set_importing(slot, Some(find_or_add(&mut nodes, node)));
        }
        slots.load_marks(saved);
    }
    // The parser refuses a file in which no node is marked as this one.
    // A value from another source leads to a new node.
    if saved.and_then(NodesConf::myself).is_none() {
        let id = NodeId::random(rng);
        let shard_id = NodeId::random(rng);
        nodes.add(Node::new(id, shard_id, NodeFlags::MYSELF | NodeFlags::PRIMARY, now));
    }
    (nodes, slots)
}

/// Returns the current contents of nodes.conf, without the nodes in handshake and without the facts of
/// elections.
pub(super) fn nodes_conf(state: &State) -> NodesConf {
    let name = |key: NodeKey| state.node(key).map(|node| node.id);
    let open = |slots: &BTreeMap<u16, NodeKey>| {
        slots.iter().filter_map(|(&slot, &key)| Some((slot, name(key)?))).collect()
    };
    let taken = state.slots().ended_moves().iter().filter(|(_, ended)| ended.is_taken);
    let mut importing: BTreeMap<u16, NodeKey> = taken.map(|(&slot, ended)| (slot, ended.other)).collect();
    importing.extend(state.slots().importing().iter());
    let mut nodes = Vec::with_capacity(state.nodes().len());
    let known = state.nodes().iter().filter(|(_, node)| !node.is_in_handshake());
    nodes.extend(known.map(|(_, node)| SavedNode {
        id: node.id,
        host: node.host.clone(),
        port: node.port,
        bus_port: node.bus_port,
        hostname: node.hostname.clone(),
        human_name: node.human_name.clone(),
        zone: node.zone.clone(),
        client: node.client.clone(),
        shard_id: Some(node.shard_id),
        flags: node.flags,
        primary: node.primary.and_then(name),
        ping_sent_ms: state.unix_ms(node.ping_sent),
        pong_received_ms: state.unix_ms(node.pong_received),
        config_epoch: node.config_epoch,
        connected: node.flags.has(NodeFlags::MYSELF) || node.is_link_open,
        slots: node.slots().clone(),
    }));
    NodesConf {
        current_epoch: state.current_epoch(),
        last_vote_epoch: state.last_vote_epoch(),
        nodes,
        migrating: open(state.slots().migrating()),
        importing: open(&importing),
        stale_keys: state.slots().stale_keys(state.nodes()),
        // A grant ends with the process. So after a restart this node claims the slots that it has granted
        // now.
        unclaimed: state.slots().unclaimed().minus(state.me().slots()),
        is_provisional: state.me().is_provisional,
        last_ratification: state.last_ratification(),
        auxiliary: !state.config().nodes_conf_without_auxiliary,
        ..NodesConf::default()
    }
}

fn loaded_node(rng: &mut Rng, now: Monotonic, line: &SavedNode) -> Node {
    let shard_id = line.shard_id.unwrap_or_else(|| NodeId::random(rng));
    let mut node = Node::new(line.id, shard_id, line.flags, now);
    node.host = line.host.clone();
    node.port = line.port;
    node.bus_port = line.bus_port;
    node.hostname = line.hostname.clone();
    node.human_name = line.human_name.clone();
    node.zone = line.zone.clone();
    node.client = line.client.clone();
    node.config_epoch = line.config_epoch;
    node.failed_at = now;
    // The saved times of pings and pongs have no meaning after a restart.
    node.ping_sent = (line.ping_sent_ms != 0).then_some(now);
    node.pong_received = (line.pong_received_ms != 0).then_some(now);
    node
}
