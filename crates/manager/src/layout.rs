//! Collects the facts of all nodes for the planner.

use crate::client::{Cluster, Member};
use crate::node::{Node, ranges};
use shoal_planner::facts::{Facts, zones_in};
use shoal_planner::{Layout, Observation, Place, Progress, Role};
use std::collections::BTreeMap;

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

pub(crate) fn observe(member: &mut Member) -> shoal_planner::Node {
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
