//! The steps that change the members of shards.

use super::shards::{Shard, Shards, lacks_disk};
use super::{Cause, HealingStep, Next, Obstacle};
use crate::fitness::Unfitness;
use crate::layout::Node;
use crate::spread::{closeness, crowding};
use std::cmp::Reverse;

/// With fewer replicas, an exchange would leave the data on one node for a time.
const REPLICAS_FOR_EXCHANGE: usize = 2;

/// Gives a member to the shard with slots that lacks the most.
pub(super) fn repair<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    // A shard that ends needs no successors for its leaving members.
    let count = |shard: &Shard<'_>, is_wanted: bool| {
        let placed =
            shard.nodes().filter(|node| shards.holds_membership(node) && !shard.has_written_off(node));
        placed.filter(|node| !is_wanted || shards.stays(node)).count()
    };
    let wanted = shards.wanted.iter().map(|shard| (shard, count(shard, true)));
    let extra = shards.extra.iter().map(|shard| (shard, count(shard, false)));
    let mut needy: Vec<_> = (wanted.chain(extra))
        .filter(|(shard, count)| {
            shard.primary.has_slots() && shard.is_at_rest() && *count < shards.goal.members()
        })
        .collect();
    needy.sort_by_key(|(shard, count)| (shard.running().count(), *count));
    needy.into_iter().find_map(|(shard, _)| {
        let cause = match shard.running().find(|node| shard.has_written_off(node)) {
            Some(_) => Cause::FaultyMember,
            None if count(shard, false) < shards.goal.members() => Cause::MissingMember,
            None => Cause::Leaving,
        };
        fill(shards, shard, cause)
    })
}

/// Promotes a fit replica of a primary that endangers or slows its shard.
pub(super) fn replace_unfit_primary<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    shards.owners().filter(|shard| !shard.primary.is_lost()).find_map(|shard| {
        let is_due = |unfitness: &Unfitness| {
            matches!(unfitness, Unfitness::Slow | Unfitness::Unreachable)
                || shard.has_written_off(shard.primary)
        };
        let unfitness = shard.unfitness(shard.primary).filter(is_due)?;
        let heirs = heirs(shards, shard).filter(|node| shard.unfitness(node).is_none());
        // The heir is busy while it takes over, and no second one may begin meanwhile.
        let is_ready = |node: &&Node| !node.progress.is_silent && node.progress.busy_for_ms.is_none();
        let heir = heirs.min_by_key(|heir| closeness(heir, shards.layout.owners())).filter(is_ready)?;
        Some(Next::Step(HealingStep::Promote(heir), Cause::UnfitPrimary(unfitness)))
    })
}

/// Promotes a replica of a leaving primary whose shard stays.
pub(super) fn hand_over<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let primaries =
        || shards.wanted.iter().map(|shard| shard.primary).filter(|primary| shards.stays(primary));
    let leaving = shards.wanted.iter().filter(|shard| !shards.stays(shard.primary));
    let heirs = leaving.flat_map(|shard| heirs(shards, shard).map(|heir| (heir, shard.unfitness(heir))));
    let able = heirs.filter(|(_, unfitness)| !unfitness.is_some_and(Unfitness::is_grave));
    let (heir, unfitness) =
        able.min_by_key(|(heir, unfitness)| (unfitness.map(Reverse), closeness(heir, primaries())))?;
    Some(match unfitness {
        Some(unfitness) if unfitness.is_brief() => Next::Wait(Obstacle::Unfit(heir, unfitness)),
        _ => Next::Step(HealingStep::Promote(heir), Cause::Leaving),
    })
}

/// Makes a spare of a replica that leaves, that is faulty and replaced, or whose shard has ended.
pub(super) fn release<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let goal = shards.goal;
    let orphan = shards.orphans.first().map(|&orphan| (orphan, Cause::LostPrimary));
    let of_ended_shard = || {
        let ended = shards.extra.iter().filter(|shard| !shard.primary.has_slots());
        ended.flat_map(|shard| shard.running().skip(1)).next().map(|replica| (replica, Cause::ExtraShard))
    };
    let leaving = || {
        let can_spare =
            |shard: &&Shard<'_>| !shard.primary.has_slots() || shards.sound_count(shard) >= goal.members();
        let mut replicas = shards.wanted.iter().filter(can_spare).flat_map(|shard| shard.running().skip(1));
        replicas.find(|replica| !shards.stays(replica)).map(|replica| (replica, Cause::Leaving))
    };
    // A member without a disk cannot save a new role. It resigns by itself.
    let replaced = || {
        let mut whole = shards.wanted.iter().filter(|shard| shards.sound_count(shard) >= goal.members());
        let is_replaced = |shard: &Shard<'_>, node: &Node| shard.has_written_off(node) && !lacks_disk(node);
        let replica =
            whole.find_map(|shard| shard.running().skip(1).find(|node| is_replaced(shard, node)))?;
        Some((replica, Cause::FaultyMember))
    };
    let (replica, cause) = orphan.or_else(of_ended_shard).or_else(leaving).or_else(replaced)?;
    Some(Next::Step(HealingStep::Release(replica), cause))
}

/// Makes a spare of the worst placed member of a shard that has too many.
pub(super) fn trim<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let needs_spare = shards.wanted.len() < shards.goal.shards && shards.spares.is_empty();
    if shards.goal.uses_all_nodes && !needs_spare {
        return None;
    }
    let shard = shards.wanted.iter().find(|shard| has_extra_member(shards, shard))?;
    let is_unsuited = |replica: &Node| shard.unfitness(replica).is_some_and(Unfitness::is_grave);
    let replica = staying_replicas(shards, shard)
        .filter(|replica| !lacks_disk(replica))
        .max_by_key(|replica| (is_unsuited(replica), burden(shards, shard, replica)))?;
    Some(Next::Step(HealingStep::Release(replica), Cause::ExtraMember))
}

/// Completes a shard without slots, or begins one if there are enough nodes for it.
pub(super) fn build<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let goal = shards.goal;
    let size = |shard: &Shard<'a>| shards.staying(shard).count();
    let mut new = shards.wanted.iter().filter(|shard| !shard.primary.has_slots());
    if let Some(shard) = new.find(|shard| size(shard) < goal.members()) {
        return fill(shards, shard, Cause::MissingShard);
    }
    let extra_members: usize =
        shards.wanted.iter().map(|shard| size(shard).saturating_sub(goal.members())).sum();
    if shards.wanted.len() == goal.shards || shards.spares.len() + extra_members < goal.members() {
        return None;
    }
    fill(shards, &Shard { primary: shards.next_primary()?, replicas: Vec::new() }, Cause::MissingShard)
}

/// Adds a better placed member to a shard. The next steps take the worse one out, and give it to a shard that
/// lacks one.
pub(super) fn spread<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let is_whole = |shard: &&Shard<'a>| {
        let members = shards.goal.members();
        shard.running().count() == members && shards.staying(shard).count() == members
    };
    let whole = || shards.wanted.iter().filter(is_whole);
    let may_lend =
        |shard: &&Shard<'_>| !shard.primary.has_slots() || shards.goal.replicas >= REPLICAS_FOR_EXCHANGE;
    let crowded = || whole().filter(|shard| crowding(shard.running()) > 0);
    let members = || crowded().flat_map(|shard| shard.running().skip(1).map(move |old| (shard, old)));
    let by_spare = members().find_map(|(shard, old)| {
        let spare =
            shards.spares.iter().copied().find(|spare| gain(shard, old, spare) > 0 && suits(shard, spare))?;
        Some(HealingStep::Replicate { replica: spare, primary: shard.primary })
    });
    let by_exchange = || {
        members().find_map(|(shard, old)| {
            let mut lenders = whole().filter(may_lend).filter(|other| other.primary.id != shard.primary.id);
            let is_better = |other: &Shard<'_>, new: &Node| {
                new.location != old.location
                    && gain(shard, old, new) + gain(other, new, old) > 0
                    && suits(shard, new)
                    && suits(other, old)
            };
            let replica =
                lenders.find_map(|other| other.running().skip(1).find(|new| is_better(other, new)))?;
            Some(HealingStep::Replicate { replica, primary: shard.primary })
        })
    };
    Some(Next::Step(by_spare.or_else(by_exchange)?, Cause::CrowdedMembers))
}

/// Makes a spare the replica of the smallest shard, if the goal wants no spares.
pub(super) fn use_extra_node<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let goal = shards.goal;
    if !goal.uses_all_nodes || shards.wanted.len() != goal.shards {
        return None;
    }
    let replica = *shards.spares.first()?;
    let shard = shards.wanted.iter().min_by_key(|shard| shards.staying(shard).count())?;
    Some(Next::Step(HealingStep::Replicate { replica, primary: shard.primary }, Cause::ExtraNode))
}

/// Chooses the best placed node for a shard: a spare, an extra member, or the member of a shard without
/// slots.
fn fill<'a>(shards: &Shards<'_, 'a>, shard: &Shard<'a>, cause: Cause) -> Option<Next<'a>> {
    let may_give = |other: &&Shard<'_>| {
        other.is_at_rest()
            && !other.primary.progress.has_open_slots
            && other.running().all(|node| !node.progress.is_silent)
    };
    let is_short = shards.staying(shard).count() < shards.goal.members();
    // A copy with a weaker durability is better than none.
    let may_join = |(node, _): &(&Node, u64)| !shard.is_faulty(node) || is_short && !lacks_disk(node);
    let others = || shards.all().filter(|other| other.primary.id != shard.primary.id).filter(may_give);
    let spares = shards.spares.iter().filter(|spare| spare.id != shard.primary.id).map(|&spare| (spare, 0));
    // A shard that gives up a well placed member keeps a badly placed one.
    let extra_members = others().filter(|other| has_extra_member(shards, other)).flat_map(|other| {
        let worst =
            staying_replicas(shards, other).map(|node| burden(shards, other, node)).max().unwrap_or(0);
        staying_replicas(shards, other).map(move |node| (node, worst - burden(shards, other, node)))
    });
    let cost = |&(node, loss): &(&Node, u64)| {
        let crowding = closeness(node, shards.staying(shard)) + loss;
        // A new shard takes its share of the unsuited nodes, so that the last one does not get them all.
        let is_unsuited = shard.primary.has_slots() && shard.unfitness(node).is_some_and(Unfitness::is_grave);
        (is_unsuited, crowding, node.primary().is_some(), shards.rarity(node))
    };
    let of_empty_shard = || {
        let empty =
            others().filter(|other| shard.primary.has_slots() && is_short && !other.primary.has_slots());
        empty
            .flat_map(|other| staying_replicas(shards, other))
            .map(|node| (node, 0))
            .filter(may_join)
            .min_by_key(cost)
    };
    let (replica, _) =
        spares.chain(extra_members).filter(may_join).min_by_key(cost).or_else(of_empty_shard)?;
    Some(Next::Step(HealingStep::Replicate { replica, primary: shard.primary }, cause))
}

fn has_extra_member<'a>(shards: &Shards<'_, 'a>, shard: &Shard<'a>) -> bool {
    shards.sound_count(shard) > shards.goal.members()
}

/// Whether a voluntary step may make a node a member.
fn suits(shard: &Shard<'_>, node: &Node) -> bool {
    shard.unfitness(node).is_none_or(|unfitness| unfitness >= Unfitness::Unstable)
}

/// The replicas that may take over without a command.
fn heirs<'a>(shards: &Shards<'_, 'a>, shard: &Shard<'a>) -> impl Iterator<Item = &'a Node> {
    staying_replicas(shards, shard).filter(|node| !node.progress.stays_replica)
}

fn staying_replicas<'a>(shards: &Shards<'_, 'a>, shard: &Shard<'a>) -> impl Iterator<Item = &'a Node> {
    shards.staying(shard).filter(|node| node.primary().is_some())
}

/// The part of a shard's crowding that ends if this member leaves.
fn burden<'a>(shards: &Shards<'_, 'a>, shard: &Shard<'a>, member: &Node) -> u64 {
    closeness(member, shards.staying(shard).filter(|other| other.id != member.id))
}

/// The amount by which the crowding of a shard falls if `new` replaces `old`.
fn gain(shard: &Shard<'_>, old: &Node, new: &Node) -> i128 {
    let others = || shard.running().filter(|other| other.id != old.id);
    i128::from(closeness(old, others())) - i128::from(closeness(new, others()))
}
