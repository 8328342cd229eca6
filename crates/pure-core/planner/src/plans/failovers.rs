//! Plans the failovers with which `rebalance` spreads the primaries over zones and machines.

use super::slots::Transfer;
use crate::facts::{Facts, Tier};
use crate::fitness::{Condition, Level, needed_bytes, unfitness};
use crate::layout::{Layout, Node, Role};
use crate::spread::next_promotion;
use shoal_protocol::cluster_nodes::ranges;
use std::collections::BTreeSet;

/// Returns the indexes of the replicas that replace their primaries after these transfers. A shard gets at
/// most one failover, and only between two nodes that run Shoal.
pub fn spreading(layout: &Layout, transfers: &[Transfer]) -> Vec<usize> {
    let mut present = layout.clone();
    present.nodes.iter_mut().for_each(|node| node.progress.condition = node.facts().map(condition));
    let mut future = layout.clone();
    for (index, node) in future.nodes.iter_mut().enumerate() {
        node.progress.stays_replica = node.primary().is_some() && !may_lead(&present, &present.nodes[index]);
        node.slots = slots_after(node, index, transfers);
    }
    // Each failover lowers the crowding, so this ends.
    while let Some(replica) = next_promotion(&future).map(|replica| replica.id.clone()) {
        promote(&mut future, &replica);
    }
    let is_promoted =
        |index: &usize| layout.nodes[*index].primary().is_some() && future.nodes[*index].has_slots();
    (0..layout.nodes.len()).filter(is_promoted).collect()
}

fn may_lead(layout: &Layout, replica: &Node) -> bool {
    let Some(primary) = replica.primary().and_then(|id| layout.node(id)) else { return false };
    let is_ready = replica.facts().is_some_and(|facts| {
        let is_linked = facts.link.as_ref().is_some_and(|link| link.is_up && link.may_take_over);
        facts.is_shoal && is_linked && facts.unfit.is_none()
    });
    is_ready
        && !replica.progress.stays_replica
        && primary.facts().is_some_and(|facts| facts.is_shoal)
        && unfitness(replica, layout.shard(primary).filter(|node| !node.is_lost())).is_none()
}

/// The facts for the rule of fitness, as far as INFO has them.
fn condition(facts: &Facts) -> Condition {
    let word = facts.durability.as_ref().map_or("", |durability| &durability.level);
    Condition {
        level: Level::ALL.into_iter().find(|level| level.word() == word).unwrap_or(Level::Async),
        has_disk: !facts.has_full_disk() && facts.tier.as_ref().is_none_or(Tier::has_working_disk),
        is_cut_off: false,
        is_steady: true,
        is_protected: false,
        has_new_name: false,
        limit_bytes: facts.memory_max_bytes,
        needed_bytes: needed_bytes(facts.needed_memory_bytes(), facts.memory_max_bytes, facts.evicts),
        databases: 0,
        needed_databases: 0,
        compresses: facts.compresses,
        saved_bytes: facts.compression_saved_bytes,
        cold_bytes: facts.tier.as_ref().map_or(0, |tier| needed_bytes(tier.wanted_bytes(), 0, facts.evicts)),
        tier_bytes: facts.tier.as_ref().map_or(0, Tier::capacity_bytes),
        logins: 0,
        sync_ms: 0,
    }
}

fn slots_after(node: &Node, index: usize, transfers: &[Transfer]) -> Vec<(u16, u16)> {
    let mut slots: BTreeSet<u16> = node.slots.iter().flat_map(|&(first, last)| first..=last).collect();
    for transfer in transfers {
        if transfer.source == index {
            transfer.slots.iter().for_each(|slot| _ = slots.remove(slot));
        } else if transfer.target == index {
            slots.extend(&transfer.slots);
        }
    }
    ranges(&Vec::from_iter(slots))
}

fn promote(layout: &mut Layout, replica: &str) {
    let Some(old) = layout.node(replica).and_then(|node| layout.node(node.primary()?)).cloned() else {
        return;
    };
    for node in &mut layout.nodes {
        if node.id == replica {
            node.role = Role::Primary;
            node.slots.clone_from(&old.slots);
        } else if node.id == old.id || node.primary() == Some(&old.id) {
            node.role = Role::Replica(replica.to_owned());
            node.slots.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::tests::layout;

    const SHOAL: &str = "shoal_version:1\n";

    #[test]
    fn crowded_primaries_hand_over() {
        assert_eq!(spreading(&layout("ba bc ca", SHOAL), &[]), [1]);
        assert_eq!(spreading(&layout("ab ab bc", SHOAL), &[]).len(), 2);
        for spread in ["ab bc ca", "aa aa aa"] {
            assert_eq!(spreading(&layout(spread, SHOAL), &[]), [0; 0], "{spread}");
        }
    }

    #[test]
    fn only_willing_replicas_of_shoal_take_over() {
        assert_eq!(spreading(&layout("ba bc ca", ""), &[]), [0; 0]);
        assert_eq!(spreading(&layout("ba bc ca", &format!("{SHOAL}slave_priority:0")), &[]), [0; 0]);
        assert_eq!(spreading(&layout("bA bC cA", SHOAL), &[]), [0; 0]);
    }

    #[test]
    fn a_replica_without_the_durability_of_its_shard_stays_a_replica() {
        let mut layout = layout("ba bc ca", &format!("{SHOAL}durability:disk\n"));
        assert_eq!(spreading(&layout, &[]), [1]);
        for replica in layout.nodes.iter_mut().filter(|node| node.primary().is_some()) {
            replica.observed.answer.iter_mut().flatten().for_each(|facts| facts.durability = None);
        }
        assert_eq!(spreading(&layout, &[]), [0; 0]);
    }

    #[test]
    fn a_replica_without_compression_stays_a_replica_if_the_data_need_it() {
        let memory = "maxmemory:100\nused_memory:60\ncompression_enabled:1\ncompression_saved_bytes:60\n";
        let mut layout = layout("ba bc ca", &format!("{SHOAL}{memory}"));
        assert_eq!(spreading(&layout, &[]), [1]);
        for replica in layout.nodes.iter_mut().filter(|node| node.primary().is_some()) {
            replica.observed.answer.iter_mut().flatten().for_each(|facts| facts.compresses = false);
        }
        assert_eq!(spreading(&layout, &[]), [0; 0]);
    }

    #[test]
    fn the_owners_after_the_transfers_count() {
        let transfer = Transfer { source: 0, target: 2, slots: vec![0] };
        assert_eq!(spreading(&layout("ba bc ca", SHOAL), &[transfer]), [0; 0]);
    }
}
