//! Collects the facts of all nodes for the planner.

use crate::client::{CallError, Cluster, LinkedNode};
use crate::node::{Node, parse_nodes, ranges};
use shoal_planner::facts::{Facts, zones_in};
use shoal_planner::{Layout, Observation, Place, Progress, Role};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// Asks a cluster node for all that a verdict needs. Also returns the nodes that it knows. `ask` sends one command.
///
/// # Errors
/// The node does not answer INFO.
pub fn examine<E>(mut ask: impl FnMut(&[&str]) -> Result<String, E>) -> Result<(Facts, Vec<Node>), E> {
    let now_ms = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
    let asked_ms = now_ms();
    let info = ask(&["INFO"])?;
    let answered_ms = now_ms();
    // A node that loads its data may refuse these commands.
    let [cluster, nodes] = ["INFO", "NODES"].map(|word| ask(&["CLUSTER", word]).unwrap_or_default());
    let (mut facts, nodes) = (Facts::read(&info, &cluster), parse_nodes(&nodes).unwrap_or_default());
    facts.note_times(asked_ms, answered_ms);
    facts.add_view(&nodes);
    Ok((facts, nodes))
}

/// Adds the facts that only a verdict needs to the result of [`collect`].
pub(crate) fn complete(cluster: &mut Cluster, layout: &mut Layout) {
    for (member, node) in cluster.members.iter_mut().zip(&mut layout.nodes) {
        let ask =
            |words: &[&str]| Ok::<_, CallError>(member.call(words)?.as_text().unwrap_or_default().into());
        if let Ok((facts, _)) = examine(ask) {
            node.observed = Observation::of(Ok(facts));
        }
    }
}

/// Asks all members. They come first in the layout, with their indexes.
pub(crate) fn collect(cluster: &mut Cluster) -> Layout {
    let mut nodes: Vec<_> = cluster.members.iter_mut().map(observe).collect();
    let has_zones = nodes.iter().any(|node| !node.place.zone.is_empty());
    let zones = if has_zones && !cluster.unreachable.is_empty() { zones(cluster) } else { BTreeMap::new() };
    for absent in cluster.unreachable.iter().filter(|node| !node.has_flag("handshake")) {
        let reason = cluster.login_errors.get(&absent.id).map_or("it cannot be reached", String::as_str);
        let mut node = convert(absent, Err(reason.to_owned()));
        node.place.zone = zones.get(&node.id).cloned().unwrap_or_default();
        nodes.push(node);
    }
    Layout { nodes, ..Layout::default() }
}

pub(crate) fn observe(member: &mut LinkedNode) -> shoal_planner::Node {
    let info = member.call(&["INFO"]).map_err(|error| error.to_string());
    let mut node =
        convert(&member.node, info.map(|info| Facts::read(&info.as_text().unwrap_or_default(), "")));
    // The user may know this machine by another name than the other nodes do.
    if !member.announced_host.is_empty() {
        node.place = Place::new(&node.place.zone, &member.announced_host);
    }
    node
}

pub(crate) fn convert(node: &Node, answer: Result<Facts, String>) -> shoal_planner::Node {
    shoal_planner::Node {
        progress: Progress { stays_replica: node.has_flag("nofailover"), ..Progress::default() },
        role: Role::following(node.primary_id.as_deref()),
        slots: ranges(&node.slots),
        ..shoal_planner::Node::observe(&node.id, &node.address(), Observation::of(answer))
    }
}

fn zones(cluster: &mut Cluster) -> BTreeMap<String, String> {
    let shards = cluster.members.first_mut().and_then(|first| first.call(&["CLUSTER", "SHARDS"]).ok());
    shards.as_ref().map(zones_in).unwrap_or_default()
}
