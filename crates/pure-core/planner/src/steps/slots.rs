//! The steps that give slots to shards.

use super::shards::{Shard, Shards};
use super::{Cause, HealingStep, Next};
use crate::layout::Node;
use shoal_protocol::slot::SLOT_COUNT;
use std::cmp::Reverse;

/// The most slots with keys that move in one step, so that a pause or a failure loses little work.
const STEP_SLOTS_MAX: usize = 1024;

pub(super) fn assign<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let goal = shards.goal;
    let is_ready = |shard: &Shard<'_>| shard.primary.has_slots() || shard.running().count() >= goal.members();
    if shards.wanted.len() < goal.shards || !shards.wanted.iter().all(is_ready) {
        return None;
    }
    let owners = shards.owners().count();
    if owners == 0 {
        return Some(Next::Step(HealingStep::Found(shards.wanted.first()?.primary), Cause::AllNodesHaveMet));
    }
    if owners == goal.shards && !goal.balances {
        return None;
    }
    let shares = shares(&shards.wanted);
    let ending = shards.extra.iter().find(|shard| shard.primary.has_slots()).map(|shard| (shard, 0));
    let excess = |&(shard, share): &(&Shard<'_>, usize)| shard.primary.slot_count().saturating_sub(share);
    let deficit = |&(shard, share): &(&Shard<'_>, usize)| share.saturating_sub(shard.primary.slot_count());
    let source = ending.or_else(|| shares.iter().copied().min_by_key(|source| Reverse(excess(source))))?;
    // Keys do not move to a shard with fewer copies.
    let copies = shards.staying(source.0).count().min(goal.members());
    let targets = shares.iter().filter(|(shard, _)| shard.running().count() >= copies);
    let target = targets.min_by_key(|target| Reverse(deficit(target)))?;
    let limit = if source.0.primary.progress.has_keys { STEP_SLOTS_MAX } else { usize::MAX };
    let count = excess(&source).min(deficit(target)).min(limit);
    let cause = match ending {
        Some(_) => Cause::ExtraShard,
        None if owners < goal.shards => Cause::MissingShard,
        None => Cause::UnequalShares,
    };
    let source = source.0.primary;
    let step = HealingStep::MoveSlots { source, target: target.0.primary, slots: last_slots(source, count) };
    (count > 0).then_some(Next::Step(step, cause))
}

/// The number of slots that each shard owns in the end. The largest shards keep the remainder.
fn shares<'shard, 'a>(shards: &'shard [Shard<'a>]) -> Vec<(&'shard Shard<'a>, usize)> {
    let mut largest_first: Vec<&Shard<'_>> = shards.iter().collect();
    largest_first.sort_by_key(|shard| Reverse(shard.primary.slot_count()));
    let total = usize::from(SLOT_COUNT);
    let share = |rank: usize| total / shards.len() + usize::from(rank < total % shards.len());
    largest_first.into_iter().enumerate().map(|(rank, shard)| (shard, share(rank))).collect()
}

fn last_slots(node: &Node, count: usize) -> Vec<(u16, u16)> {
    let mut left = u16::try_from(count).unwrap_or(SLOT_COUNT);
    let mut ranges = Vec::new();
    for &(first, last) in node.slots.iter().rev() {
        let taken = left.min(last - first + 1);
        if taken > 0 {
            ranges.push((last + 1 - taken, last));
        }
        left -= taken;
    }
    ranges.reverse();
    ranges
}
