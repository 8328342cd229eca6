//! Judges whether a cluster is at its goal. It uses the views of the nodes, and none of the planner's rules.

use super::fleet::{Fleet, ZONES};
use crate::checkers::check_views;
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::operator::{Layout, Operator};
use crate::whole_nodes::plan::Durability;
use shoal_cluster::SlotSet;
use shoal_cluster::coordination::Size;
use shoal_node::testing::show;
use shoal_protocol::value::Value;
use std::collections::BTreeSet;

/// The shards of a cluster at its goal.
#[derive(Default)]
pub(super) struct Shards {
    shards: Vec<Shard>,
    spares: Vec<usize>,
}

struct Shard {
    /// The primary is the first.
    nodes: Vec<usize>,
    slots: SlotSet,
}

pub(super) fn check(
    operator: &mut Operator,
    cluster: &mut Cluster,
    fleet: &Fleet,
    size: Size,
    leaving: &[usize],
) -> Result<Shards, String> {
    for node in fleet.nodes() {
        let reply = operator.ask(cluster, node, "CLUSTER GOAL")?;
        if reply.field("state").and_then(Value::as_text).is_none_or(|state| state != "reached") {
            return Err(format!("n{node} says {}", show(&reply)));
        }
    }
    let shards = Shards::of(cluster)?;
    shards.check_size(size)?;
    if let Some(node) = leaving.iter().find(|node| !shards.spares.contains(node)) {
        return Err(format!("n{node} has not left its shard"));
    }
    shards.check_spread(fleet, size, leaving)?;
    for shard in &shards.shards {
        operator.check_shard(cluster, &shard.nodes)?;
        if cluster.settings.durability != Durability::Async {
            operator.check_members(cluster, &shard.nodes)?;
        }
    }
    Ok(shards)
}

/// Checks that a node has its role and its data, so that the next one may stop.
pub(super) fn check_readiness(
    operator: &mut Operator,
    cluster: &mut Cluster,
    node: usize,
) -> Result<(), String> {
    let text = show(&operator.ask(cluster, node, "INFO cluster")?);
    let is_ready = text.contains("cluster_goal_placed:1") && cluster.is_synchronized(node);
    if is_ready { Ok(()) } else { Err(format!("n{node} is not ready: {text}")) }
}

impl Shards {
    fn of(cluster: &Cluster) -> Result<Self, String> {
        let views = cluster.views().ok_or("a node is down")?;
        check_views(views.values().map(|view| Some(&**view)))
            .map_err(|text| format!("{text} (numbered by position in {:?})", views.keys()))?;
        let marks: BTreeSet<Option<u64>> = views.values().map(|view| view.identity.cluster_id).collect();
        if marks.len() > 1 || marks.contains(&None) {
            return Err(format!("the nodes have the marks {marks:?}"));
        }
        let primary_of = |node: &usize| Some(views[node].node(views[node].my_facts()?.primary?)?.id);
        let mut shards = Vec::new();
        for (&node, view) in &views {
            let Some(facts) = view.my_facts().filter(|facts| !facts.slots.is_empty()) else { continue };
            let replicas = views.keys().copied().filter(|other| primary_of(other) == Some(facts.id));
            let nodes = std::iter::once(node).chain(replicas).collect();
            shards.push(Shard { nodes, slots: facts.slots.iter().collect() });
        }
        let is_member = |node: &usize| shards.iter().any(|shard: &Shard| shard.nodes.contains(node));
        let spares: Vec<usize> = views.keys().copied().filter(|node| !is_member(node)).collect();
        match spares.iter().find(|spare| primary_of(spare).is_some()) {
            Some(node) => Err(format!("n{node} follows a node without slots")),
            None => Ok(Self { shards, spares }),
        }
    }

    pub fn owner(&self, slot: u16) -> Result<usize, String> {
        let shard = self.shards.iter().find(|shard| shard.slots.contains(slot));
        shard.map(|shard| shard.nodes[0]).ok_or_else(|| format!("the slot {slot} has no owner"))
    }

    /// The members of the shards, and the owners of the slots with keys.
    pub fn layout(&self, cluster: &Cluster) -> Layout {
        let owner_of = |slot| Some((slot, self.shards.iter().position(|shard| shard.slots.contains(slot))?));
        let owners = Key::all(cluster.settings.shards).into_iter().filter_map(|key| owner_of(key.slot));
        Layout::new(self.shards.iter().map(|shard| shard.nodes.clone()).collect(), owners.collect())
    }

    /// Checks that the members of each shard are equal, that spares are empty, and that there are `count` keys.
    ///
    /// A `damaged` spare can have lost the end of its file, and so have the keys of its former shard again. No
    /// node may delete those without a proof.
    pub fn check_copies(
        &self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        count: usize,
        damaged: &[usize],
    ) -> Result<(), String> {
        for Shard { nodes, .. } in &self.shards {
            let digest = operator.ask(cluster, nodes[0], "DEBUG DIGEST")?;
            for &node in &nodes[1..] {
                if operator.ask(cluster, node, "DEBUG DIGEST")? != digest {
                    return Err(format!("n{node} differs from its primary n{}", nodes[0]));
                }
            }
        }
        let spares = self.spares.iter().filter(|spare| !damaged.contains(spare));
        let primaries = self.shards.iter().map(|shard| &shard.nodes[0]).chain(spares);
        let found: Option<usize> = primaries.map(|&node| cluster.key_count(node)).sum();
        if found == Some(count) {
            Ok(())
        } else {
            Err(format!("the nodes have {found:?} keys instead of {count}"))
        }
    }

    fn check_size(&self, size: Size) -> Result<(), String> {
        let members: Vec<usize> = self.shards.iter().map(|shard| shard.nodes.len()).collect();
        if members != vec![usize::from(size.replicas) + 1; size.shards.into()] {
            return Err(format!("the shards have {members:?} members instead of {size:?}"));
        }
        let slots = || self.shards.iter().map(|shard| shard.slots.iter().count());
        if slots().max() > slots().min().map(|least| least + 1) {
            return Err(format!("the shards have {:?} slots", slots().collect::<Vec<_>>()));
        }
        Ok(())
    }

    /// Checks the spread where a perfect one exists: each zone can give one member to each shard.
    fn check_spread(&self, fleet: &Fleet, size: Size, leaving: &[usize]) -> Result<(), String> {
        let count = |zone, nodes: &[usize]| {
            nodes
                .iter()
                .filter(|&&node| !leaving.contains(&node) && fleet.zone_of(node) == Some(zone))
                .count()
        };
        let shards = self.shards.len();
        if usize::from(size.replicas) + 1 != ZONES
            || (0..ZONES).any(|zone| count(zone, &fleet.nodes()) < shards)
        {
            return Ok(());
        }
        let primaries: Vec<usize> = self.shards.iter().map(|shard| shard.nodes[0]).collect();
        for zone in 0..ZONES {
            if let Some(shard) = self.shards.iter().find(|shard| count(zone, &shard.nodes) > 1) {
                return Err(format!("members of {:?} share a zone", shard.nodes));
            }
            if count(zone, &primaries) > shards.div_ceil(ZONES) {
                return Err(format!("too many of the primaries {primaries:?} share a zone"));
            }
        }
        Ok(())
    }
}
