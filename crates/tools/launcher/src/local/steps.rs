//! Translates the planner's next step into the work of `shoal up --nodes`. This module has no side effects.
//!
//! The nodes with the highest ports leave, whatever their roles are. A step depends only on the present roles
//! and slots. So a change continues after an interruption or a failover.

use shoal_planner::facts::Form;
use shoal_planner::steps::wanted_primaries;
use shoal_planner::{Goal, HealingStep, Layout, Location, Next, Node, Role};
use shoal_protocol::slot::SLOT_COUNT;

use super::plan::Plan;
use crate::error::{Outcome, fail};
use crate::layout::{self, Source};
use crate::survey::{Answer, NodeReport};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Resizing {
    /// This replica takes over from its primary, which will leave.
    Promote(u16),
    /// This replica becomes an empty primary.
    Detach(u16),
    Replicate {
        replica: u16,
        primary: u16,
    },
    /// The primaries in `drained` give up their slots, and all others get equal shares.
    Balance {
        drained: Vec<u16>,
        has_empty_target: bool,
    },
    /// This node has neither slots nor replicas, and leaves.
    Remove(u16),
}

/// Returns the next step, or `None` if the cluster matches `plan`. `members` are sorted by port.
/// `is_balanced` tells whether a [`Resizing::Balance`] has succeeded.
///
/// # Errors
/// The planner's reason why no step is possible.
pub(super) fn next(plan: &Plan, members: &[Answer], is_balanced: bool) -> Outcome<Option<Resizing>> {
    let leaving = members.iter().filter(|member| !plan.has(member.port));
    let goal = Goal {
        shards: plan.primaries().into(),
        replicas: plan.replicas.into(),
        leaving: leaving.clone().map(|member| member.id.clone()).collect(),
        uses_all_nodes: true,
        ..Goal::default()
    };
    let present = layout(members);
    let mut layout = present.clone();
    // A released replica keeps its primary until it has its next task. That saves a reset.
    while let Next::Step(HealingStep::Release(replica), _) = shoal_planner::next(&goal, &layout) {
        let id = replica.id.clone();
        layout.nodes.iter_mut().filter(|node| node.id == id).for_each(|node| node.role = Role::Primary);
    }
    let owners = wanted_primaries(&goal, &layout);
    let follower = |id: &str| present.nodes.iter().find(|node| node.primary() == Some(id));
    let replicate =
        |replica, primary| Resizing::Replicate { replica: port_of(replica), primary: port_of(primary) };
    Ok(Some(match shoal_planner::next(&goal, &layout) {
        Next::Step(HealingStep::Promote(replica), _) => Resizing::Promote(port_of(replica)),
        Next::Step(HealingStep::Replicate { replica, primary }, _) => detach(&present, &[primary])
            .unwrap_or(replicate(follower(&replica.id).unwrap_or(replica), primary)),
        Next::Step(HealingStep::MoveSlots { .. }, _) => balance(&present, &owners),
        Next::Step(step, _) => fail!("`shoal up` cannot take this step: {step}"),
        Next::Wait(obstacle) => fail!("{}", obstacle.to_string().trim_end_matches('.')),
        Next::Reached if !is_balanced => balance(&present, &owners),
        Next::Reached => {
            let Some(last) = leaving.max_by_key(|member| member.port) else { return Ok(None) };
            let moved = follower(&last.id).zip(owners.first());
            moved.map_or(Resizing::Remove(last.port), |(replica, primary)| replicate(replica, primary))
        }
    }))
}

/// The primary that a further node follows.
pub(super) fn primary_for(port: u16, members: &[Answer]) -> Option<u16> {
    let mut layout = layout(members);
    let owners = Vec::from_iter(layout.owners().map(|owner| owner.id.clone()));
    let is_in_shard = |node: &Node| owners.iter().any(|id| id == node.primary().unwrap_or(&node.id));
    layout.nodes.retain(|node| port_of(node) == port || is_in_shard(node));
    let goal = Goal { shards: owners.len(), uses_all_nodes: true, ..Goal::default() };
    match shoal_planner::next(&goal, &layout) {
        Next::Step(HealingStep::Replicate { primary, .. }, _) => Some(port_of(primary)),
        _ => None,
    }
}

/// The replica that takes over from a lost primary.
pub(super) fn heir_of(primary_id: &str, members: &[Answer]) -> Option<u16> {
    layout(members).heir(primary_id).map(port_of)
}

/// The members without their places, which are the user's matter. Each owner gets an equal share, so a move
/// does not change the choice of shards.
fn layout(members: &[Answer]) -> Layout {
    let report = |own: &Answer| NodeReport {
        port: own.port,
        added_host: None,
        process: None,
        answer: Ok(own.clone()),
    };
    let mut layout = layout::of(&Vec::from_iter(members.iter().map(report)), Source::Answers(Form::Cluster));
    layout.nodes.truncate(members.len());
    for node in &mut layout.nodes {
        node.location = Location::default();
        // A failover by hand also works with `cluster-replica-no-failover`.
        node.progress.stays_replica = false;
    }
    let owners = layout.owners().count();
    let bound = |rank: usize| (rank * usize::from(SLOT_COUNT)).div_ceil(owners) as u16;
    for (rank, owner) in layout.nodes.iter_mut().filter(|node| node.has_slots()).enumerate() {
        owner.slots = vec![(bound(rank), bound(rank + 1) - 1)];
    }
    layout
}

fn port_of(node: &Node) -> u16 {
    node.address.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or_default()
}

/// The step for the first of these future primaries that is still a replica.
fn detach(present: &Layout, primaries: &[&Node]) -> Option<Resizing> {
    let is_due =
        |node: &&Node| node.primary().is_some() && primaries.iter().any(|primary| primary.id == node.id);
    present.nodes.iter().find(is_due).map(|replica| Resizing::Detach(port_of(replica)))
}

/// The manager makes all moves of the planner together.
fn balance(present: &Layout, owners: &[&Node]) -> Resizing {
    let is_drained =
        |node: &&Node| node.primary().is_none() && owners.iter().all(|owner| owner.id != node.id);
    detach(present, owners).unwrap_or_else(|| Resizing::Balance {
        drained: present.nodes.iter().filter(is_drained).map(port_of).collect(),
        has_empty_target: owners.iter().any(|owner| !owner.has_slots()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::cluster_nodes;

    /// A node of the cluster. Its port is its name.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct LocalNode {
        port: u16,
        /// The node that this one replicates.
        primary: Option<u16>,
        has_slots: bool,
    }

    fn answers(members: &[LocalNode]) -> Vec<Answer> {
        let answer = |member: &LocalNode| {
            let myself = cluster_nodes::Node {
                id: member.port.to_string(),
                flags: vec![if member.primary.is_some() { "slave" } else { "master" }.into()],
                primary_id: member.primary.map(|port| port.to_string()),
                slots: Vec::from_iter(member.has_slots.then_some(member.port)),
                ..cluster_nodes::Node::default()
            };
            Answer { port: member.port, id: myself.id.clone(), view: vec![myself], ..Answer::default() }
        };
        members.iter().map(answer).collect()
    }

    /// One word per node from port 1 on: `P` has slots, `-` is an empty primary, and a number is the primary
    /// of a replica.
    fn members(text: &str) -> Vec<LocalNode> {
        let member = |(word, port): (&str, u16)| LocalNode {
            port,
            primary: word.parse().ok(),
            has_slots: word == "P",
        };
        text.split(' ').zip(1..).map(member).collect()
    }

    /// Acts as the cluster does, and asserts that the step is safe.
    fn apply(step: &Resizing, members: &mut Vec<LocalNode>) {
        let at = |port: u16| usize::from(port) - 1;
        let follow = |members: &mut [LocalNode], old: u16, new: u16| {
            for member in
                members.iter_mut().filter(|member| member.port == old || member.primary == Some(old))
            {
                *member = LocalNode { port: member.port, primary: Some(new), has_slots: false };
            }
        };
        match *step {
            Resizing::Promote(port) => {
                let old = members[at(port)].primary.unwrap();
                follow(members, old, port);
                members[at(port)] = LocalNode { port, primary: None, has_slots: true };
            }
            Resizing::Detach(port) => assert!(members[at(port)].primary.take().is_some()),
            Resizing::Replicate { replica, primary } => {
                assert!(!members[at(replica)].has_slots && members[at(primary)].primary.is_none());
                members[at(replica)].primary = Some(primary);
            }
            Resizing::Balance { ref drained, has_empty_target } => {
                let is_target =
                    |member: &LocalNode| member.primary.is_none() && !drained.contains(&member.port);
                let target = members.iter().copied().find(is_target).unwrap().port;
                for member in members.iter_mut().filter(|member| is_target(member)) {
                    member.has_slots |= has_empty_target;
                }
                for port in drained {
                    if members[at(*port)].has_slots {
                        follow(members, *port, target);
                    }
                }
            }
            Resizing::Remove(port) => {
                assert_eq!(members.pop().map(|last| (last.port, last.has_slots)), Some((port, false)));
                assert!(members.iter().all(|member| member.primary != Some(port)));
            }
        }
    }

    /// Returns all steps, and asserts that they reach the goal.
    fn walk(mut members: Vec<LocalNode>, nodes: u16, replicas: u16) -> Vec<Resizing> {
        let goal = Plan::new(1, nodes, replicas).unwrap();
        let first = members.clone();
        let mut steps = Vec::new();
        while let Some(step) =
            next(&goal, &answers(&members), steps.iter().any(|step| matches!(step, Resizing::Balance { .. })))
                .unwrap_or_else(|error| panic!("{first:?} to {nodes}: {error}"))
        {
            apply(&step, &mut members);
            steps.push(step);
            assert!(steps.len() <= 3 * first.len(), "{first:?} to {nodes}: {steps:?}");
        }
        let primaries: Vec<&LocalNode> = members.iter().filter(|member| member.primary.is_none()).collect();
        assert_eq!((members.len(), primaries.len()), (nodes.into(), goal.primaries().into()), "{first:?}");
        for primary in primaries {
            let count = members.iter().filter(|member| member.primary == Some(primary.port)).count();
            assert!(primary.has_slots && count >= replicas.into(), "{first:?} to {nodes}: {members:?}");
        }
        steps
    }

    fn balance(drained: &[u16], has_empty_target: bool) -> Resizing {
        Resizing::Balance { drained: drained.to_vec(), has_empty_target }
    }

    #[test]
    fn a_new_primary_gets_its_replica_before_its_slots() {
        let expected = |replica, primary| [Resizing::Replicate { replica, primary }, balance(&[], true)];
        assert_eq!(walk(members("P P P 1 2 3 - -"), 8, 1), expected(8, 7));
        assert_eq!(walk(members("P P P 1 2 3 1 -"), 8, 1), expected(4, 8));
    }

    #[test]
    fn a_shard_gets_its_new_replica_before_the_old_one_leaves() {
        let replicate = Resizing::Replicate { replica: 4, primary: 3 };
        let expected = [balance(&[4], false), replicate, Resizing::Remove(8), Resizing::Remove(7)];
        assert_eq!(walk(members("P P P P 1 2 3 4"), 6, 1), expected);
    }

    #[test]
    fn a_leaving_primary_hands_over_if_its_shard_stays() {
        let steps = walk(members("P P 7 8 1 2 P P"), 6, 1);
        assert_eq!(steps[..2], [Resizing::Promote(3), balance(&[8], false)]);
    }

    #[test]
    fn a_further_node_follows_the_smallest_shard() {
        assert_eq!(primary_for(6, &answers(&members("P P P 1 3 - - 7"))), Some(2));
        assert_eq!(primary_for(2, &answers(&members("- -"))), None);
    }

    #[test]
    fn the_newest_replica_takes_over() {
        let mut answers = answers(&members("9 9 9 P 4"));
        for (answer, offset) in answers.iter_mut().zip([9, 10, 10, 11, 11]) {
            answer.facts.offset = offset;
        }
        assert_eq!([heir_of("9", &answers), heir_of("8", &answers)], [Some(2), None]);
    }

    #[test]
    fn a_drained_node_can_become_a_primary_again() {
        assert_eq!(walk(members("P P P 1 2 3 1 1"), 8, 1)[0], Resizing::Detach(8));
    }

    #[test]
    #[ignore = "long"]
    fn thousands_of_layouts_reach_their_goals() {
        // Each digit is a node: 0 has slots, 8 is an empty primary, and the others are replicas.
        for number in (0..9_u32.pow(7)).step_by(31) {
            let member = |port: u16| {
                let digit = (number / 9_u32.pow(u32::from(port) - 1) % 9) as u16;
                LocalNode { port, primary: (1..8).contains(&digit).then_some(digit), has_slots: digit == 0 }
            };
            let members: Vec<LocalNode> = (1..=7).map(member).collect();
            let is_primary = |port: u16| members[usize::from(port) - 1].primary.is_none();
            if members.iter().any(|member| member.has_slots)
                && members.iter().all(|member| member.primary.is_none_or(is_primary))
            {
                for (nodes, replicas) in [(3, 0), (5, 0), (7, 0), (6, 1), (7, 1)] {
                    walk(members.clone(), nodes, replicas);
                }
            }
        }
    }
}
