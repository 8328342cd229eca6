//! Plans moves that spread the cost of slots (keys, bytes or load) evenly.

use super::slots::{Transfer, assert_owners_give, group};

/// A primary and what each of its slots costs.
#[derive(Clone, Debug, PartialEq)]
pub struct CostShare {
    /// The index of the member.
    pub node: usize,
    pub slots: Vec<(u16, u64)>,
    /// The weight of this primary. Its share of the cost is proportional to it.
    pub weight: f64,
}

/// Plans moves after which the cost of each node is close to its share. The node with the largest surplus
/// gives slots to the node with the largest deficit. The most expensive slots that fit go first. A slot moves
/// only if both nodes come closer to their shares, so the loop ends. If all nodes are within `threshold`
/// percent of their shares, nothing moves.
pub fn balance_costs(shares: &[CostShare], threshold: f64) -> Vec<Transfer> {
    let total: u64 = shares.iter().flat_map(|share| &share.slots).map(|(_, cost)| cost).sum();
    let weights: f64 = shares.iter().map(|share| share.weight).sum();
    if total == 0 || weights <= 0.0 {
        return Vec::new();
    }
    let expected: Vec<f64> = shares.iter().map(|share| total as f64 * share.weight / weights).collect();
    let mut held: Vec<f64> =
        shares.iter().map(|share| share.slots.iter().map(|(_, cost)| *cost as f64).sum()).collect();
    let is_off = |held: f64, expected: f64| (held - expected).abs() > expected * threshold / 100.0;
    if !held.iter().zip(&expected).any(|(held, expected)| is_off(*held, *expected)) {
        return Vec::new();
    }
    // Sort by cost, because slots are taken from the end. Slots without a cost stay where they are.
    let mut left: Vec<Vec<(u64, u16)>> = shares
        .iter()
        .map(|share| {
            let mut slots: Vec<_> =
                share.slots.iter().filter(|(_, cost)| *cost > 0).map(|&(slot, cost)| (cost, slot)).collect();
            slots.sort_unstable();
            slots
        })
        .collect();
    let mut moves = Vec::new();
    let surplus = |held: &[f64], index: usize| held[index] - expected[index];
    loop {
        let by_surplus = |one: &usize, other: &usize| surplus(&held, *one).total_cmp(&surplus(&held, *other));
        let Some(rich) = (0..shares.len()).max_by(by_surplus) else { break };
        let Some(poor) = (0..shares.len()).min_by(by_surplus) else { break };
        let most = surplus(&held, rich).min(-surplus(&held, poor)).max(0.0);
        // Take the most expensive slot that leaves no deficit at the source and no surplus at the target.
        // Otherwise take the cheapest slot if it still brings both nodes closer to their shares.
        let fits = left[rich].partition_point(|(cost, _)| *cost as f64 <= most);
        let position = match fits.checked_sub(1) {
            Some(position) => position,
            None if left[rich].first().is_some_and(|(cost, _)| (*cost as f64) < 2.0 * most) => 0,
            None => break,
        };
        let (cost, slot) = left[rich].remove(position);
        held[rich] -= cost as f64;
        held[poor] += cost as f64;
        moves.push((shares[rich].node, shares[poor].node, slot));
    }
    let owned =
        shares.iter().flat_map(|share| share.slots.iter().map(|&(slot, _)| (share.node, slot))).collect();
    let transfers = group(moves);
    assert_owners_give(owned, &transfers);
    transfers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(costs: &[(&[u64], f64)]) -> Vec<CostShare> {
        let mut slot = 0;
        let mut share = |(node, (costs, weight)): (usize, &(&[u64], f64))| {
            let slots = costs.iter().map(|&cost| {
                slot += 1;
                (slot, cost)
            });
            CostShare { node, slots: slots.collect(), weight: *weight }
        };
        costs.iter().enumerate().map(&mut share).collect()
    }

    fn after(shares: &[CostShare], transfers: &[Transfer]) -> Vec<u64> {
        let cost = |slot: u16| shares.iter().flat_map(|share| &share.slots).find(|(other, _)| *other == slot);
        let mut held: Vec<u64> =
            shares.iter().map(|share| share.slots.iter().map(|(_, cost)| cost).sum()).collect();
        for transfer in transfers {
            for &slot in &transfer.slots {
                let cost = cost(slot).unwrap().1;
                held[transfer.source] -= cost;
                held[transfer.target] += cost;
            }
        }
        held
    }

    #[test]
    fn costs_are_spread() {
        for (costs, expected) in [
            (vec![(&[10, 10, 10, 10][..], 1.0), (&[][..], 1.0)], vec![20, 20]),
            (vec![(&[100, 1, 1, 1, 1][..], 1.0), (&[0, 0][..], 1.0)], vec![100, 4]),
            (vec![(&[5, 5, 5, 5, 5, 5][..], 1.0), (&[][..], 2.0)], vec![10, 20]),
            (vec![(&[7][..], 0.0), (&[1][..], 1.0)], vec![0, 8]),
            (vec![(&[0, 0][..], 1.0), (&[][..], 1.0)], vec![0, 0]),
        ] {
            let shares = shares(&costs);
            let transfers = balance_costs(&shares, 2.0);
            assert_eq!(after(&shares, &transfers), expected, "{costs:?}");
        }
        assert!(balance_costs(&shares(&[(&[51], 1.0), (&[49], 1.0)]), 2.5).is_empty());
    }

    #[test]
    fn every_plan_ends_and_makes_nothing_worse() {
        let mut random = fastrand::Rng::with_seed(11);
        for _ in 0..300 {
            let lists: Vec<Vec<u64>> = (0..random.usize(1..6))
                .map(|_| (0..random.usize(0..60)).map(|_| random.u64(0..1000)).collect())
                .collect();
            let costs: Vec<(&[u64], f64)> = lists.iter().map(|list| (list.as_slice(), 1.0)).collect();
            let shares = shares(&costs);
            let transfers = balance_costs(&shares, 0.0);
            let before = after(&shares, &[]);
            let after = after(&shares, &transfers);
            let spread = |held: &[u64]| held.iter().max().unwrap() - held.iter().min().unwrap();
            assert!(spread(&after) <= spread(&before), "{before:?} {after:?}");
            assert_eq!(before.iter().sum::<u64>(), after.iter().sum::<u64>());
        }
    }
}
