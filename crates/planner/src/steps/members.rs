//! The steps that change the members of shards.

use super::shards::{Shard, Shards};
use super::{Cause, Next, Step};
use crate::layout::Node;
use crate::spread::{closeness, crowding};

/// With fewer replicas, an exchange would leave the data on one node for a time.
const REPLICAS_FOR_EXCHANGE: usize = 2;

/// Gives a member to the shard with slots that lacks the most.
pub(super) fn repair<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    // A shard that ends needs no successors for its leaving members.
    let count = |shard: &Shard<'_>, is_wanted: bool| {
        shard.nodes().filter(|node| shards.has_place(node) && (!is_wanted || shards.stays(node))).count()
    };
    let wanted = shards.wanted.iter().map(|shard| (shard, count(shard, true)));
    let extra = shards.extra.iter().map(|shard| (shard, count(shard, false)));
    let (shard, _) = (wanted.chain(extra))
        .filter(|(shard, count)| {
            shard.primary.has_slots() && shard.is_at_rest() && *count < shards.goal.members()
        })
        .min_by_key(|(shard, count)| (shard.running().count(), *count))?;
    let cause =
        if count(shard, false) < shards.goal.members() { Cause::MissingMember } else { Cause::Leaving };
    fill(shards, shard, cause)
}

/// Promotes a replica of a leaving primary whose shard stays.
pub(super) fn hand_over<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let primaries =
        || shards.wanted.iter().map(|shard| shard.primary).filter(|primary| shards.stays(primary));
    let leaving = shards.wanted.iter().filter(|shard| !shards.stays(shard.primary));
    let heirs = leaving.flat_map(|shard| shards.staying(shard)).filter(|node| !node.progress.stays_replica);
    let heir = heirs.min_by_key(|heir| closeness(heir, primaries()))?;
    Some(Next::Step(Step::Promote(heir), Cause::Leaving))
}

/// Makes a spare of a replica that leaves, or whose shard has ended.
pub(super) fn release<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let goal = shards.goal;
    let orphan = shards.orphans.first().map(|&orphan| (orphan, Cause::LostPrimary));
    let of_ended_shard = || {
        let ended = shards.extra.iter().filter(|shard| !shard.primary.has_slots());
        ended.flat_map(|shard| shard.running().skip(1)).next().map(|replica| (replica, Cause::ExtraShard))
    };
    let leaving = || {
        let can_spare = |shard: &&Shard<'_>| {
            !shard.primary.has_slots() || shards.staying(shard).count() >= goal.members()
        };
        let mut replicas = shards.wanted.iter().filter(can_spare).flat_map(|shard| shard.running().skip(1));
        replicas.find(|replica| !shards.stays(replica)).map(|replica| (replica, Cause::Leaving))
    };
    let (replica, cause) = orphan.or_else(of_ended_shard).or_else(leaving)?;
    Some(Next::Step(Step::Release(replica), cause))
}

/// Makes a spare of the worst placed member of a shard that has too many.
pub(super) fn trim<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let needs_spare = shards.wanted.len() < shards.goal.shards && shards.spares.is_empty();
    let mut full = shards.wanted.iter().filter(|shard| has_extra_member(shards, shard));
    let shard = full.next().filter(|_| !shards.goal.uses_all_nodes || needs_spare)?;
    let replica = staying_replicas(shards, shard).max_by_key(|replica| burden(shards, shard, replica))?;
    Some(Next::Step(Step::Release(replica), Cause::ExtraMember))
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
        let spare = shards.spares.iter().copied().find(|spare| gain(shard, old, spare) > 0)?;
        Some(Step::Replicate { replica: spare, primary: shard.primary })
    });
    let by_exchange = || {
        members().find_map(|(shard, old)| {
            let mut lenders = whole().filter(may_lend).filter(|other| other.primary.id != shard.primary.id);
            let is_better = |other: &Shard<'_>, new: &Node| {
                new.place != old.place && gain(shard, old, new) + gain(other, new, old) > 0
            };
            let replica =
                lenders.find_map(|other| other.running().skip(1).find(|new| is_better(other, new)))?;
            Some(Step::Replicate { replica, primary: shard.primary })
        })
    };
    Some(Next::Step(by_spare.or_else(by_exchange)?, Cause::CrowdedMembers))
}

/// Makes a spare the replica of the smallest shard, if the goal wants no spares.
pub(super) fn use_extra_node<'a>(shards: &Shards<'_, 'a>) -> Option<Next<'a>> {
    let goal = shards.goal;
    let replica =
        *shards.spares.first().filter(|_| goal.uses_all_nodes && shards.wanted.len() == goal.shards)?;
    let shard = shards.wanted.iter().min_by_key(|shard| shards.staying(shard).count())?;
    Some(Next::Step(Step::Replicate { replica, primary: shard.primary }, Cause::ExtraNode))
}

/// Chooses the best placed node for a shard: a spare, an extra member, or the member of a shard without slots.
fn fill<'a>(shards: &Shards<'_, 'a>, shard: &Shard<'a>, cause: Cause) -> Option<Next<'a>> {
    let may_give = |other: &&Shard<'_>| other.is_at_rest() && !other.primary.progress.has_open_slots;
    let others = || shards.all().filter(|other| other.primary.id != shard.primary.id).filter(may_give);
    let spares = shards.spares.iter().filter(|spare| spare.id != shard.primary.id).map(|&spare| (spare, 0));
    // A shard that gives up a well placed member keeps a badly placed one.
    let extra_members = others().filter(|other| has_extra_member(shards, other)).flat_map(|other| {
        let worst =
            staying_replicas(shards, other).map(|node| burden(shards, other, node)).max().unwrap_or(0);
        staying_replicas(shards, other).map(move |node| (node, worst - burden(shards, other, node)))
    });
    let cost = |&(node, loss): &(&Node, u64)| {
        (closeness(node, shards.staying(shard)) + loss, node.primary().is_some(), shards.rarity(node))
    };
    let of_empty_shard = || {
        let empty = others().filter(|other| shard.primary.has_slots() && !other.primary.has_slots());
        empty.flat_map(|other| staying_replicas(shards, other)).map(|node| (node, 0)).min_by_key(cost)
    };
    let (replica, _) = spares.chain(extra_members).min_by_key(cost).or_else(of_empty_shard)?;
    Some(Next::Step(Step::Replicate { replica, primary: shard.primary }, cause))
}

fn has_extra_member(shards: &Shards<'_, '_>, shard: &Shard<'_>) -> bool {
    shard.running().filter(|node| shards.stays(node)).count() > shards.goal.members()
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
