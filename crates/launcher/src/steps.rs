//! Chooses the next step towards another number of nodes. This module has no side effects.
//!
//! The nodes with the highest ports leave, whatever their roles are. A step depends only on the present roles and slots. So
//! a change continues after an interruption or a failover.

use std::cmp::Reverse;

use super::plan::Plan;

/// A node of the cluster. Its port is its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub port: u16,
    /// The node that this one replicates.
    pub primary: Option<u16>,
    pub has_slots: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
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

/// Returns the next step, or `None` if the cluster matches `goal`. `members` are sorted by port. `is_balanced` tells whether
/// a [`Step::Balance`] has succeeded.
pub(super) fn next(goal: &Plan, members: &[Member], is_balanced: bool) -> Option<Step> {
    let layout = Layout::new(goal, members);
    layout
        .find_primary()
        .or_else(|| layout.place_replica())
        .or_else(|| layout.balance(is_balanced))
        .or_else(|| members.last().filter(|last| !goal.has(last.port)).map(|last| Step::Remove(last.port)))
}

struct Layout<'a> {
    goal: &'a Plan,
    members: &'a [Member],
    /// The primaries that own the slots in the end.
    owners: Vec<Member>,
}

impl<'a> Layout<'a> {
    fn new(goal: &'a Plan, members: &'a [Member]) -> Self {
        let mut layout = Self { goal, members, owners: Vec::new() };
        let mut owners: Vec<Member> = layout.staying().filter(|member| member.primary.is_none()).collect();
        owners.sort_by_key(|owner| Reverse((owner.has_slots, layout.replicas(owner.port).count())));
        owners.truncate(goal.primaries().into());
        layout.owners = owners;
        layout
    }

    /// Prefers a failover, because it moves no keys.
    fn find_primary(&self) -> Option<Step> {
        let wanted = usize::from(self.goal.primaries());
        if self.owners.iter().filter(|owner| owner.has_slots).count() == wanted {
            return None;
        }
        let leaving = self.members.iter().filter(|member| member.has_slots && !self.goal.has(member.port));
        if let Some(heir) = leaving.flat_map(|primary| self.replicas(primary.port)).next() {
            return Some(Step::Promote(heir));
        }
        let shards = self.members.iter().map(|member| self.replicas(member.port).collect::<Vec<_>>());
        let spare = shards.max_by_key(Vec::len)?.pop()?;
        (self.owners.len() < wanted).then_some(Step::Detach(spare))
    }

    /// Gives a spare node to the owner with the fewest replicas. A primary with slots keeps the replicas that it needs.
    fn place_replica(&self) -> Option<Step> {
        let count = |port: &u16| self.replicas(*port).count();
        let owners = || self.owners.iter().map(|owner| owner.port);
        let (poorest, richest) = (owners().min_by_key(count)?, owners().max_by_key(count)?);
        let idle = || self.others().filter(|other| !other.has_slots);
        let follows_idle = |member: &&Member| idle().any(|idle| member.primary == Some(idle.port));
        let has_surplus = count(&richest) > usize::from(self.goal.replicas).max(count(&poorest) + 1);
        let replica = (self.members.iter().find(follows_idle).map(|member| member.port))
            .or_else(|| idle().map(|idle| idle.port).find(|port| self.goal.has(*port)))
            .or_else(|| self.replicas(richest).last().filter(|_| has_surplus))?;
        Some(Step::Replicate { replica, primary: poorest })
    }

    fn balance(&self, is_balanced: bool) -> Option<Step> {
        let has_empty_target = self.owners.iter().any(|owner| !owner.has_slots);
        let is_needed = !is_balanced || has_empty_target || self.others().any(|other| other.has_slots);
        let drained = self.others().map(|other| other.port).collect();
        is_needed.then_some(Step::Balance { drained, has_empty_target })
    }

    fn staying(&self) -> impl Iterator<Item = Member> {
        self.members.iter().copied().filter(|member| self.goal.has(member.port))
    }

    /// The replicas of a node that stay in the cluster.
    fn replicas(&self, port: u16) -> impl Iterator<Item = u16> {
        self.staying().filter(move |member| member.primary == Some(port)).map(|member| member.port)
    }

    /// The primaries that are not among the owners.
    fn others(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.primary.is_none() && !self.owners.contains(member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One word per node from port 1 on: `P` has slots, `-` is an empty primary, and a number is the primary of a replica.
    fn members(text: &str) -> Vec<Member> {
        let member =
            |(word, port): (&str, u16)| Member { port, primary: word.parse().ok(), has_slots: word == "P" };
        text.split(' ').zip(1..).map(member).collect()
    }

    /// Acts as the cluster does, and asserts that the step is safe.
    fn apply(step: &Step, members: &mut Vec<Member>) {
        let at = |port: u16| usize::from(port) - 1;
        let follow = |members: &mut [Member], old: u16, new: u16| {
            for member in
                members.iter_mut().filter(|member| member.port == old || member.primary == Some(old))
            {
                *member = Member { port: member.port, primary: Some(new), has_slots: false };
            }
        };
        match *step {
            Step::Promote(port) => {
                let old = members[at(port)].primary.unwrap();
                follow(members, old, port);
                members[at(port)] = Member { port, primary: None, has_slots: true };
            }
            Step::Detach(port) => assert!(members[at(port)].primary.take().is_some()),
            Step::Replicate { replica, primary } => {
                assert!(!members[at(replica)].has_slots && members[at(primary)].primary.is_none());
                members[at(replica)].primary = Some(primary);
            }
            Step::Balance { ref drained, has_empty_target } => {
                let is_target = |member: &Member| member.primary.is_none() && !drained.contains(&member.port);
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
            Step::Remove(port) => {
                assert_eq!(members.pop().map(|last| (last.port, last.has_slots)), Some((port, false)));
                assert!(members.iter().all(|member| member.primary != Some(port)));
            }
        }
    }

    /// Returns all steps, and asserts that they reach the goal.
    fn walk(mut members: Vec<Member>, nodes: u16, replicas: u16) -> Vec<Step> {
        let (goal, first) = (Plan::new(1, nodes, replicas).unwrap(), members.clone());
        let mut steps = Vec::new();
        while let Some(step) =
            next(&goal, &members, steps.iter().any(|step| matches!(step, Step::Balance { .. })))
        {
            apply(&step, &mut members);
            steps.push(step);
            assert!(steps.len() <= 3 * first.len(), "{first:?} to {nodes}: {steps:?}");
        }
        let primaries: Vec<&Member> = members.iter().filter(|member| member.primary.is_none()).collect();
        assert_eq!((members.len(), primaries.len()), (nodes.into(), goal.primaries().into()), "{first:?}");
        for primary in primaries {
            let count = members.iter().filter(|member| member.primary == Some(primary.port)).count();
            assert!(primary.has_slots && count >= replicas.into(), "{first:?} to {nodes}: {members:?}");
        }
        steps
    }

    fn balance(drained: &[u16], has_empty_target: bool) -> Step {
        Step::Balance { drained: drained.to_vec(), has_empty_target }
    }

    #[test]
    fn a_new_primary_gets_its_replica_before_its_slots() {
        let expected = |replica, primary| [Step::Replicate { replica, primary }, balance(&[], true)];
        assert_eq!(walk(members("P P P 1 2 3 - -"), 8, 1), expected(8, 7));
        assert_eq!(walk(members("P P P 1 2 3 1 -"), 8, 1), expected(7, 8));
    }

    #[test]
    fn a_shard_gets_its_new_replica_before_the_old_one_leaves() {
        let replicate = Step::Replicate { replica: 5, primary: 3 };
        let expected = [balance(&[4], false), replicate, Step::Remove(8), Step::Remove(7)];
        assert_eq!(walk(members("P P P P 1 2 3 4"), 6, 1), expected);
    }

    #[test]
    fn a_leaving_primary_hands_over_if_its_shard_stays() {
        let steps = walk(members("P P 7 8 1 2 P P"), 6, 1);
        assert_eq!(steps[..2], [Step::Promote(3), balance(&[8], false)]);
    }

    #[test]
    fn a_drained_node_can_become_a_primary_again() {
        assert_eq!(walk(members("P P P 1 2 3 1 1"), 8, 1)[0], Step::Detach(8));
    }

    #[test]
    fn thousands_of_layouts_reach_their_goals() {
        // Each digit is a node: 0 has slots, 8 is an empty primary, and the others are replicas.
        for number in (0..9_u32.pow(7)).step_by(31) {
            let member = |port: u16| {
                let digit = (number / 9_u32.pow(u32::from(port) - 1) % 9) as u16;
                Member { port, primary: (1..8).contains(&digit).then_some(digit), has_slots: digit == 0 }
            };
            let members: Vec<Member> = (1..=7).map(member).collect();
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
