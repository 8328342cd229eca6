//! Plans a new cluster. The inputs are the places of the nodes and a seeded random generator.
//!
//! Primaries are taken from the zones and their hosts in turn, and each gets an equal range of slots. A
//! replica is in another zone and on another host than its primary if possible. After a first simple
//! assignment, badly placed replicas are swapped as long as that helps. Without zones, the same input gives
//! the same primaries, slots and first assignment as `redis-cli` 7.0.

use crate::layout::Location;
use shoal_protocol::slot::SLOT_COUNT;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Rounds of swapping per node.
const SWAPS_PER_NODE: usize = 500;
/// The penalty for a replica on the host of its primary.
/// A replica on the host of a sibling has a penalty of 1.
const SAME_HOST_AS_PRIMARY_SCORE: usize = 10_000;
/// A cluster needs this many primaries to agree on a failure.
pub const PRIMARIES_MIN: usize = 3;

/// A primary and its slots, first and last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedPrimary {
    pub node: usize,
    pub first_slot: u16,
    pub last_slot: u16,
}

/// The distribution of replicas over hosts, after swaps if they were necessary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affinity {
    /// The first assignment was perfect, so nothing was swapped.
    Unchanged,
    /// Swapping gave a perfect result.
    Perfect,
    /// A replica is on the host of its primary.
    WithPrimary,
    /// Replicas of one primary share a host.
    WithSibling,
    /// Members of one shard share a zone, but no host.
    InOneZone,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatePlan {
    pub primaries: Vec<PlannedPrimary>,
    /// Replica and primary, as indexes of nodes, in the order in which they were assigned, before swapping.
    pub assigned: Vec<(usize, usize)>,
    /// The number of regular replicas in `assigned`. The rest are surplus nodes that became extra replicas.
    pub regular_count: usize,
    /// The primary of each node, by index, after swapping.
    pub primary_of: Vec<Option<usize>>,
    pub affinity: Affinity,
}

/// Plans a cluster over nodes in these places, `replicas` for each primary.
///
/// # Errors
/// There are too few nodes. The error is the required number.
pub fn plan_create(
    locations: &[Location],
    replicas: usize,
    random: &mut fastrand::Rng,
) -> Result<CreatePlan, usize> {
    let primary_count = locations.len() / (replicas + 1);
    if primary_count < PRIMARIES_MIN {
        return Err(PRIMARIES_MIN * (replicas + 1));
    }
    let order = interleave(locations);
    let (primary_nodes, rest) = order.split_at(primary_count);
    let primaries = allocate_slots(primary_nodes);
    let mut free: Vec<_> = rest.iter().map(|node| Some(*node)).collect();
    // Primaries and replicas start with the same host. The rotation avoids pairs on one host.
    if !free.is_empty() {
        free.rotate_left(1);
    }
    let mut assigned = Vec::new();
    for &primary in primary_nodes {
        for _ in 0..replicas {
            assigned.extend(take_replica(locations, primary, &mut free).map(|replica| (replica, primary)));
        }
    }
    let regular_count = assigned.len();
    for &primary in primary_nodes {
        assigned.extend(take_replica(locations, primary, &mut free).map(|replica| (replica, primary)));
    }
    let mut primary_of = vec![None; locations.len()];
    assigned.iter().for_each(|(replica, primary)| primary_of[*replica] = Some(*primary));
    let affinity = spread(locations, &mut primary_of, random);
    Ok(CreatePlan { primaries, assigned, regular_count, primary_of, affinity }.asserted())
}

/// Plans a cluster on one machine. The first nodes are the primaries, and the others follow them in turn.
pub fn plan_in_order(nodes: usize, primaries: usize) -> CreatePlan {
    let primary_of: Vec<Option<usize>> =
        (0..nodes).map(|node| node.checked_sub(primaries)?.checked_rem(primaries)).collect();
    let assigned: Vec<(usize, usize)> =
        primary_of.iter().enumerate().filter_map(|(node, primary)| Some((node, (*primary)?))).collect();
    CreatePlan {
        primaries: allocate_slots(&Vec::from_iter(0..primaries)),
        regular_count: assigned.len(),
        assigned,
        primary_of,
        affinity: Affinity::Unchanged,
    }
    .asserted()
}

impl CreatePlan {
    /// Checks that each slot has one owner, and that replicas follow only these owners.
    fn asserted(self) -> Self {
        // The number of primaries comes from the user, and can be useless.
        if (1..=usize::from(SLOT_COUNT)).contains(&self.primaries.len()) {
            let slots = self.primaries.iter().flat_map(|primary| primary.first_slot..=primary.last_slot);
            assert!(slots.eq(0..SLOT_COUNT), "each slot has one owner");
        }
        let owners: BTreeSet<usize> = self.primaries.iter().map(|primary| primary.node).collect();
        for (node, primary) in self.primary_of.iter().enumerate() {
            let is_sound = primary.is_none_or(|primary| owners.contains(&primary) && !owners.contains(&node));
            assert!(is_sound, "a replica follows an owner of slots, and is not one itself");
        }
        self
    }
}

/// Sorts the nodes so that the zones alternate, and in each zone the hosts.
fn interleave(locations: &[Location]) -> Vec<usize> {
    let by_host = alternate(0..locations.len(), |node| &locations[node].machine);
    alternate(by_host, |node| &locations[node].zone)
}

/// Takes one node of each group in turn. The groups have the order in which they first occur.
fn alternate<'a>(nodes: impl IntoIterator<Item = usize>, group_of: impl Fn(usize) -> &'a str) -> Vec<usize> {
    let mut groups: Vec<(&str, VecDeque<usize>)> = Vec::new();
    for node in nodes {
        match groups.iter_mut().find(|(name, _)| *name == group_of(node)) {
            Some((_, nodes)) => nodes.push_back(node),
            None => groups.push((group_of(node), [node].into())),
        }
    }
    let mut order = Vec::new();
    while groups.iter().any(|(_, nodes)| !nodes.is_empty()) {
        order.extend(groups.iter_mut().filter_map(|(_, nodes)| nodes.pop_front()));
    }
    order
}

/// Gives each node an equal range. The arithmetic is that of `redis-cli`, in single precision.
fn allocate_slots(nodes: &[usize]) -> Vec<PlannedPrimary> {
    let slots_per_node = f32::from(SLOT_COUNT) / nodes.len() as f32;
    let mut primaries = Vec::with_capacity(nodes.len());
    let mut first_slot = 0;
    let mut cursor = 0f32;
    for (index, &node) in nodes.iter().enumerate() {
        let later_nodes = u16::try_from(nodes.len() - 1 - index).unwrap_or(u16::MAX);
        let rounded =
            if later_nodes == 0 { u16::MAX } else { (cursor + slots_per_node - 1.0).round() as u16 };
        // Errors of rounding add up over thousands of nodes, and must leave a slot for each later one.
        let last_slot = rounded.min((SLOT_COUNT - 1).saturating_sub(later_nodes)).max(first_slot);
        primaries.push(PlannedPrimary { node, first_slot, last_slot });
        first_slot = last_slot + 1;
        cursor += slots_per_node;
    }
    primaries
}

/// Takes the first of the free nodes that are farthest from `primary`.
fn take_replica(locations: &[Location], primary: usize, free: &mut [Option<usize>]) -> Option<usize> {
    let own = &locations[primary];
    let closeness = |node: usize| (locations[node].machine == own.machine, locations[node].zone == own.zone);
    free.iter_mut().filter(|node| node.is_some()).min_by_key(|node| node.map(closeness))?.take()
}

/// Swaps the primaries of badly placed replicas at random as long as it does no harm.
fn spread(locations: &[Location], primary_of: &mut [Option<usize>], random: &mut fastrand::Rng) -> Affinity {
    if rate(locations, primary_of).0 == Score::PERFECT {
        return Affinity::Unchanged;
    }
    for _ in 0..SWAPS_PER_NODE * locations.len() {
        let (score, offenders) = rate(locations, primary_of);
        if score == Score::PERFECT || offenders.is_empty() {
            break;
        }
        let first = offenders[random.usize(..offenders.len())];
        let others: Vec<_> =
            (0..locations.len()).filter(|node| *node != first && primary_of[*node].is_some()).collect();
        if others.is_empty() {
            break;
        }
        let second = others[random.usize(..others.len())];
        primary_of.swap(first, second);
        // Keep a swap that does not change the score, because it may allow a better one later.
        if rate(locations, primary_of).0 > score {
            primary_of.swap(first, second);
        }
    }
    match rate(locations, primary_of).0 {
        Score::PERFECT => Affinity::Perfect,
        Score { hosts: 0, .. } => Affinity::InOneZone,
        Score { hosts, .. } if hosts >= SAME_HOST_AS_PRIMARY_SCORE => Affinity::WithPrimary,
        _ => Affinity::WithSibling,
    }
}

/// The rating of a placement. Lower is better, and zones count first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    /// The number of pairs of members of one shard in one zone.
    zones: usize,
    hosts: usize,
}

impl Score {
    const PERFECT: Self = Self { zones: 0, hosts: 0 };
}

/// Rates the placement of replicas. Also returns badly placed replicas.
fn rate(locations: &[Location], primary_of: &[Option<usize>]) -> (Score, Vec<usize>) {
    let mut score = Score::PERFECT;
    let mut offenders = Vec::new();
    for (has_primary, replicas) in crowds(locations.iter().map(|location| &*location.machine), primary_of) {
        score.hosts += if has_primary { SAME_HOST_AS_PRIMARY_SCORE * replicas.len() } else { replicas.len() };
        offenders.extend(replicas.first());
    }
    if locations.iter().any(|location| location.zone != locations[0].zone) {
        for (has_primary, replicas) in crowds(locations.iter().map(|location| &*location.zone), primary_of) {
            let members = replicas.len() + usize::from(has_primary);
            score.zones += members * (members - 1) / 2;
            offenders.extend(replicas);
        }
    }
    (score, offenders)
}

/// Finds the members of one shard that have the same name, unless it is empty. Each crowd says whether it has
/// the primary, and lists its replicas.
fn crowds<'a>(names: impl Iterator<Item = &'a str>, primary_of: &[Option<usize>]) -> Vec<(bool, Vec<usize>)> {
    let mut groups: BTreeMap<(&str, usize), (bool, Vec<usize>)> = BTreeMap::new();
    for (node, name) in names.enumerate().filter(|(_, name)| !name.is_empty()) {
        let group = groups.entry((name, primary_of[node].unwrap_or(node))).or_default();
        match primary_of[node] {
            None => group.0 = true,
            Some(_) => group.1.push(node),
        }
    }
    groups
        .into_values()
        .filter(|(has_primary, replicas)| replicas.len() + usize::from(*has_primary) > 1)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name is a host. The part before a dot is its zone.
    fn locations(hosts: &[&str]) -> Vec<Location> {
        hosts
            .iter()
            .map(|host| Location::new(host.split_once('.').map_or("", |(zone, _)| zone), host))
            .collect()
    }

    fn plan(hosts: &[&str], replicas: usize) -> CreatePlan {
        plan_create(&locations(hosts), replicas, &mut fastrand::Rng::with_seed(1)).unwrap()
    }

    #[test]
    fn slots_are_divided_as_by_redis() {
        for (count, expected) in [
            (3, vec![5460, 10922, 16383]),
            (4, vec![4095, 8191, 12287, 16383]),
            (5, vec![3276, 6553, 9829, 13106, 16383]),
            (7, vec![2340, 4680, 7021, 9361, 11702, 14042, 16383]),
        ] {
            let nodes: Vec<_> = (0..count).collect();
            let last: Vec<_> = allocate_slots(&nodes).iter().map(|primary| primary.last_slot).collect();
            assert_eq!(last, expected, "{count}");
        }
    }

    #[test]
    fn one_host_cannot_be_perfect() {
        let plan = plan(&["a"; 6], 1);
        assert_eq!(plan.primaries.iter().map(|primary| primary.node).collect::<Vec<_>>(), [0, 1, 2]);
        assert_eq!(plan.assigned, [(4, 0), (5, 1), (3, 2)]);
        assert_eq!(plan.affinity, Affinity::WithPrimary);
        let mut primaries: Vec<_> = plan.primary_of.iter().flatten().copied().collect();
        primaries.sort_unstable();
        assert_eq!(primaries, [0, 1, 2]);
    }

    #[test]
    fn hosts_are_used_in_turn() {
        let plan = plan(&["a", "a", "b", "b", "c", "c"], 1);
        assert_eq!(plan.primaries.iter().map(|primary| primary.node).collect::<Vec<_>>(), [0, 2, 4]);
        assert!(matches!(plan.affinity, Affinity::Unchanged | Affinity::Perfect));
        let hosts = ["a", "a", "b", "b", "c", "c"];
        for (node, primary) in plan.primary_of.iter().enumerate() {
            assert!(primary.is_none_or(|primary| hosts[primary] != hosts[node]));
        }
    }

    #[test]
    fn siblings_are_spread_by_swapping() {
        let hosts = ["a", "b", "c", "a", "b", "c", "a", "b", "c"];
        let mut primary_of: Vec<Option<usize>> =
            [None, None, None, Some(0), Some(1), Some(2), Some(0), Some(1), Some(2)].into();
        let affinity = spread(&locations(&hosts), &mut primary_of, &mut fastrand::Rng::with_seed(7));
        assert_eq!(affinity, Affinity::Perfect);
        assert_eq!(rate(&locations(&hosts), &primary_of).0, Score::PERFECT);
    }

    #[test]
    fn primaries_and_members_are_spread_over_zones() {
        let hosts = ["x.a", "x.b", "x.c", "y.a", "y.b", "y.c", "z.a", "z.b", "z.c"];
        for seed in 0..50 {
            let plan = plan_create(&locations(&hosts), 2, &mut fastrand::Rng::with_seed(seed)).unwrap();
            assert_eq!(plan.primaries.iter().map(|primary| primary.node).collect::<Vec<_>>(), [0, 3, 6]);
            let zone_and_shard = |node: usize| (node / 3, plan.primary_of[node].unwrap_or(node));
            assert_eq!(std::collections::BTreeSet::from_iter((0..9).map(zone_and_shard)).len(), 9, "{seed}");
        }
    }

    #[test]
    fn too_few_zones_still_separate_the_hosts() {
        let hosts = ["x.a", "x.a", "x.a", "x.b", "x.b", "x.b", "y.a", "y.a", "y.a"];
        assert_eq!(plan(&hosts, 2).affinity, Affinity::InOneZone);
        let one_zone = plan(&["x.a", "x.b", "x.c", "x.d", "x.e", "x.f"], 1);
        assert_eq!(one_zone, plan(&["a", "b", "c", "d", "e", "f"], 1));
    }

    #[test]
    fn nodes_left_over_become_extra_replicas() {
        let plan = plan(&["a"; 8], 1);
        assert_eq!(plan.primaries.len(), 4);
        assert_eq!(plan.regular_count, 4);
        let plan = self::plan(&["a"; 7], 1);
        assert_eq!((plan.primaries.len(), plan.regular_count, plan.assigned.len()), (3, 3, 4));
    }

    #[test]
    fn too_few_nodes_are_refused() {
        assert_eq!(plan_create(&locations(&["a"; 5]), 1, &mut fastrand::Rng::with_seed(1)), Err(6));
        assert_eq!(plan_create(&locations(&["a"; 2]), 0, &mut fastrand::Rng::with_seed(1)), Err(3));
    }

    #[test]
    fn nodes_in_order_follow_the_primaries_in_turn() {
        let plan = plan_in_order(7, 3);
        let slots: Vec<_> =
            plan.primaries.iter().map(|own| (own.node, own.first_slot, own.last_slot)).collect();
        assert_eq!(slots, [(0, 0, 5460), (1, 5461, 10922), (2, 10923, 16383)]);
        assert_eq!(plan.assigned, [(3, 0), (4, 1), (5, 2), (6, 0)]);
    }

    #[test]
    fn any_number_of_primaries_breaks_no_rule() {
        let limit = usize::from(SLOT_COUNT);
        for primaries in (0..limit).step_by(251).chain([limit - 1, limit, limit + 1]) {
            plan_in_order(0, primaries);
        }
    }

    #[test]
    #[should_panic(expected = "each slot has one owner")]
    fn no_plan_leaves_a_gap() {
        let mut plan = plan_in_order(3, 3);
        plan.primaries[1].last_slot -= 1;
        plan.asserted();
    }

    #[test]
    #[should_panic(expected = "a replica follows an owner of slots")]
    fn no_replica_follows_a_replica() {
        let mut plan = plan_in_order(6, 3);
        plan.primary_of[5] = Some(4);
        plan.asserted();
    }

    #[test]
    fn every_slot_has_one_owner() {
        for primaries in [3, 7, 50, 1000] {
            let mut next = 0;
            for primary in plan_in_order(primaries, primaries).primaries {
                assert!(primary.first_slot == next && primary.last_slot >= next, "{primaries}");
                next = primary.last_slot + 1;
            }
            assert_eq!(next, SLOT_COUNT, "{primaries}");
        }
    }
}
