//! Spreads nodes over zones and machines. Zones count first.

use crate::layout::{Layout, Location, Node};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A pair in one zone weighs more than all pairs on one machine.
const ZONE_WEIGHT: u64 = 1 << 32;

/// Measures how many of these nodes fail together. Lower values are better, and 0 means that no two do.
pub fn crowding<'a>(nodes: impl Iterator<Item = &'a Node> + Clone) -> u64 {
    let with_later = |(index, node)| closeness(node, nodes.clone().skip(index + 1));
    nodes.clone().enumerate().map(with_later).sum()
}

/// The amount by which `node` would raise the [`crowding`] of `others`.
pub fn closeness<'a>(node: &Node, others: impl Iterator<Item = &'a Node>) -> u64 {
    let weight = |other: &Node| {
        let in_zone = u64::from(domain(&node.location) == domain(&other.location));
        in_zone * ZONE_WEIGHT + u64::from(node.location.machine == other.location.machine)
    };
    others.map(weight).sum()
}

/// Returns a replica whose failover spreads the primaries with slots better.
/// Repeated calls reach the best spread over the zones.
pub fn next_promotion(layout: &Layout) -> Option<&Node> {
    next_promotion_among(layout, |_| true)
}

/// Like [`next_promotion`], for the replicas that `may_lead` accepts.
pub(crate) fn next_promotion_among(layout: &Layout, may_lead: impl Fn(&Node) -> bool) -> Option<&Node> {
    let owners: BTreeMap<&str, &Node> =
        layout.owners().filter(|owner| !owner.is_lost()).map(|owner| (&*owner.id, owner)).collect();
    let can_lead = |node: &&Node| !node.is_lost() && !node.progress.stays_replica && may_lead(node);
    let failovers: Vec<Failover<'_>> = (layout.nodes.iter().filter(can_lead))
        .filter_map(|replica| Some(Failover { primary: owners.get(replica.primary()?)?, replica }))
        .collect();
    let in_zone =
        |failover: &Failover<'_>| domain(&failover.primary.location) == domain(&failover.replica.location);
    let within_zones: Vec<Failover<'_>> = failovers.iter().copied().filter(in_zone).collect();
    let primaries: Vec<&Node> = owners.into_values().collect();
    replace_unfit_primary(&primaries, &failovers, domain)
        .or_else(|| replace_unfit_primary(&primaries, &within_zones, machine))
}

#[derive(Clone, Copy)]
struct Failover<'a> {
    primary: &'a Node,
    replica: &'a Node,
}

/// The largest part of the world that fails together with a node.
fn domain(location: &Location) -> &str {
    if location.zone.is_empty() { &location.machine } else { &location.zone }
}

fn machine(location: &Location) -> &str {
    &location.machine
}

/// Searches the shortest chain of failovers from a group to one with at least two primaries less.
/// Returns the last failover of the chain, which crowds no group. The rest is then a shorter chain.
fn replace_unfit_primary<'a>(
    primaries: &[&'a Node],
    failovers: &[Failover<'a>],
    group_of: fn(&Location) -> &str,
) -> Option<&'a Node> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for primary in primaries {
        *counts.entry(group_of(&primary.location)).or_default() += 1;
    }
    let mut exits: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
    for failover in failovers {
        exits.entry(group_of(&failover.primary.location)).or_default().push(failover.replica);
    }
    let levels: BTreeSet<usize> = counts.values().copied().collect();
    levels.into_iter().rev().find_map(|level| {
        let fullest = counts.iter().filter(|(_, count)| **count == level).map(|(group, _)| *group);
        let mut waiting: VecDeque<&str> = fullest.collect();
        let mut seen: BTreeSet<&str> = waiting.iter().copied().collect();
        while let Some(group) = waiting.pop_front() {
            for &replica in exits.get(group).into_iter().flatten() {
                let next = group_of(&replica.location);
                if counts.get(next).copied().unwrap_or(0) + 2 <= level {
                    return Some(replica);
                }
                waiting.extend(seen.insert(next).then_some(next));
            }
        }
        None
    })
}
