//! A model of one shard for `stateright`. Its nodes decide with [`shoal_replication::quorum`]; only the stream is a stand-in.
//!
//! Any node can be promoted at any time, and any node can follow any primary. So the result does not depend on the cluster or the
//! Sentinels. A primary keeps the last report of a node that has left it. The model has no clock; the simulator checks leases.

use shoal_replication::ReplicationId;
use shoal_replication::quorum::{
    Candidate, Epoch, Facts, Lead, Leader, MemberId, Notice, Others, Report, Rule, Verdict, Voter, Wishes,
};
use shoal_state_machine::Monotonic;
use stateright::{Checker, Model, Property};

/// All grants of a restarted node have ended at this time.
const NOW: Monotonic = Monotonic::from_ms(10_000);

/// The size of a model.
#[derive(Clone, Copy, Debug)]
pub struct Shard {
    pub nodes: usize,
    /// The first nodes are members at the start. A leader adds the others when they have caught up.
    pub members: usize,
    pub budget: Budget,
    pub waived: Option<Rule>,
}

/// The events that can still happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    pub promotions: u8,
    pub writes: u8,
    /// Restarts without data. Every other one also loses the saved state.
    pub losses: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    nodes: Vec<Node>,
    budget: Budget,
    /// The longest log that a leader has confirmed, and the epoch of that leader.
    confirmed: Vec<u8>,
    confirmed_in: Epoch,
    is_broken: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    voter: Voter,
    /// The numbers of the writes. The length is the offset.
    log: Vec<u8>,
    role: Role,
    reports: Vec<Report>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Role {
    Replica,
    Candidate(Candidate),
    Leader(Leader),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Promote(usize),
    Write(usize),
    /// A node gets the notice of a primary, perhaps one more piece of its stream, and reports to it.
    Follow {
        replica: usize,
        primary: usize,
        copies: bool,
    },
    Lose {
        node: usize,
        keeps_state: bool,
    },
}

impl Shard {
    /// Visits all states. Returns their number, or the events that lose a confirmed write.
    ///
    /// # Errors
    /// The shortest such events.
    pub fn check(self) -> Result<usize, Vec<Action>> {
        let checker = self.checker().spawn_bfs().join();
        checker.discovery("safe").map_or(Ok(checker.unique_state_count()), |path| Err(path.into_actions()))
    }
}

impl Model for Shard {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let nodes = (1..=self.nodes as MemberId).map(|id| Node::new(Voter::new(id))).collect();
        let mut state = State {
            nodes,
            budget: self.budget,
            confirmed: Vec::new(),
            confirmed_in: Epoch::default(),
            is_broken: false,
        };
        let first = &mut state.nodes[0];
        let facts = first.facts();
        first.role =
            Leader::found(1, "0", &mut first.voter, facts, &mut |_| true).map_or(Role::Replica, Role::Leader);
        for replica in (1..self.members).cycle().take(8 * self.members) {
            state.follow(replica, 0, true);
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let Budget { promotions, writes, losses } = state.budget;
        for (index, node) in state.nodes.iter().enumerate() {
            actions.extend((promotions > 0 && node.role == Role::Replica).then_some(Action::Promote(index)));
            actions
                .extend((writes > 0 && matches!(node.role, Role::Leader(_))).then_some(Action::Write(index)));
            for choice in [false, true] {
                actions.extend((losses > 0).then_some(Action::Lose { node: index, keeps_state: choice }));
                let replicas =
                    (0..self.nodes).filter(|replica| *replica != index && node.role != Role::Replica);
                actions.extend(replicas.map(|replica| Action::Follow {
                    replica,
                    primary: index,
                    copies: choice,
                }));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match self.waived {
            Some(rule) => rule.without(|| state.apply(action)),
            None => state.apply(action),
        }
        (state != *last).then_some(state)
    }

    /// Two primaries can outbid each other without end.
    fn within_boundary(&self, state: &State) -> bool {
        state
            .nodes
            .iter()
            .all(|node| node.voter.saved().promised.number <= 2 + u64::from(self.budget.promotions))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("safe", |_, state: &State| state.is_safe())]
    }
}

impl State {
    /// No two confirmed logs differ, and each later leader has the confirmed writes.
    fn is_safe(&self) -> bool {
        let is_later = |node: &&Node| {
            matches!(node.role, Role::Leader(_)) && node.voter.saved().promised > self.confirmed_in
        };
        !self.is_broken
            && self.nodes.iter().filter(is_later).all(|leader| leader.log.starts_with(&self.confirmed))
    }

    fn apply(&mut self, action: Action) {
        match action {
            Action::Promote(node) => {
                self.budget.promotions -= 1;
                self.nodes[node].role = Role::Candidate(Candidate::default());
                self.decide(node);
            }
            Action::Write(node) => {
                self.nodes[node].log.push(self.budget.writes);
                self.budget.writes -= 1;
                self.decide(node);
            }
            Action::Follow { replica, primary, copies } => self.follow(replica, primary, copies),
            Action::Lose { node, keeps_state } => {
                self.budget.losses -= 1;
                let voter = &self.nodes[node].voter;
                let voter = match keeps_state {
                    true => Voter::restore(voter.saved().clone(), Facts::default()),
                    false => Voter::new(voter.id() + 100),
                };
                self.nodes[node] = Node::new(voter);
            }
        }
    }

    fn follow(&mut self, replica: usize, primary: usize, copies: bool) {
        let (notice, stream) = (self.nodes[primary].notice(), self.nodes[primary].log.clone());
        let node = &mut self.nodes[replica];
        (node.role, node.reports) = (Role::Replica, Vec::new());
        node.voter.hear(&notice, &mut |_| true);
        let ack = notice.lead().filter(|lead| node.voter.may_follow(lead)).and_then(|lead| {
            if copies {
                let length = if stream.starts_with(&node.log) {
                    stream.len().min(node.log.len() + 1)
                } else {
                    stream.len()
                };
                node.log = stream[..length].to_vec();
            }
            let facts = stream.starts_with(&node.log).then(|| node.facts())?;
            node.voter.follow(lead, facts, &mut |_| true);
            node.voter.acknowledge(lead, facts)
        });
        let report = Report { name: replica.to_string(), ack, ..node.voter.report(node.facts()) };
        let reports = &mut self.nodes[primary].reports;
        reports.retain(|other| other.name != report.name);
        reports.push(report);
        reports.sort_by_key(|report| report.id);
        self.decide(primary);
    }

    /// Lets a primary act on its reports.
    fn decide(&mut self, index: usize) {
        let (facts, name) = (self.nodes[index].facts(), index.to_string());
        let Node { voter, log, role, reports } = &mut self.nodes[index];
        let others = Others { reports, forgotten: &[] };
        match role {
            Role::Leader(_) if Leader::is_outvoted(voter, reports) => {
                *role = Role::Candidate(Candidate::default());
            }
            Role::Leader(leader) => {
                let wishes = Wishes { name, is_settled: true, ..Wishes::default() };
                leader.revise(voter, wishes, facts, others, &mut |_| true);
                leader.observe(voter, facts, reports);
                let confirmed = &log[..log.len().min(leader.confirmed().unwrap_or(0) as usize)];
                self.is_broken |=
                    !confirmed.starts_with(&self.confirmed) && !self.confirmed.starts_with(confirmed);
                if confirmed.len() > self.confirmed.len() {
                    (self.confirmed, self.confirmed_in) = (confirmed.to_vec(), voter.saved().promised);
                }
            }
            Role::Candidate(candidate) => match candidate.count(voter, &name, facts, others, &mut |_| true) {
                Verdict::Won(victory) => {
                    if let Some(leader) = Leader::begin(&victory, voter, facts, &mut |_| true) {
                        *role = Role::Leader(leader);
                        self.decide(index);
                    }
                }
                Verdict::Fetch(id, position) => self.fetch(index, id, position),
                Verdict::Wait | Verdict::Damaged(_) | Verdict::NoShard => {}
            },
            Role::Replica => {}
        }
    }

    /// Copies the data of a voter, unless that one has moved on.
    fn fetch(&mut self, index: usize, id: MemberId, position: shoal_replication::quorum::Position) {
        let has_it = |node: &&Node| {
            node.voter.id() == id && node.voter.report(node.facts()).position == Some(position)
        };
        if let Some(log) = self.nodes.iter().find(has_it).map(|voter| voter.log.clone())
            && let Node { role: Role::Candidate(candidate), log: own, .. } = &mut self.nodes[index]
        {
            *own = log;
            candidate.record_fetched(position);
            self.decide(index);
        }
    }
}

impl Node {
    fn new(voter: Voter) -> Self {
        Self { voter, log: Vec::new(), role: Role::Replica, reports: Vec::new() }
    }

    fn facts(&self) -> Facts {
        Facts { now: NOW, offset: Some(self.log.len() as u64), synced: None }
    }

    fn notice(&self) -> Notice {
        match (&self.role, self.voter.members()) {
            (Role::Leader(_), Some(members)) => Notice::Leading(Box::new(Lead {
                members: members.clone(),
                target: self.log.len() as u64,
                beat: NOW,
                resigned: None,
                stream: ReplicationId::NONE,
                process: 0,
                confirmed: None,
            })),
            (Role::Candidate(candidate), _) => Notice::Candidate(candidate.wanted()),
            _ => Notice::Replica,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn shard(nodes: usize, members: usize, (promotions, writes, losses): (u8, u8, u8)) -> Shard {
        Shard { nodes, members, budget: Budget { promotions, writes, losses }, waived: None }
    }

    #[track_caller]
    fn check_safe(shards: &[Shard]) {
        for shard in shards {
            let states = shard.check().unwrap_or_else(|events| panic!("{shard:?} loses a write: {events:?}"));
            println!("{shard:?}: {states} states");
        }
    }

    #[test]
    fn small_shards_lose_no_confirmed_write() {
        check_safe(&[
            shard(2, 2, (2, 2, 1)),
            shard(3, 3, (1, 2, 0)),
            shard(3, 2, (1, 1, 0)),
            shard(3, 3, (2, 1, 0)),
            shard(3, 3, (1, 1, 1)),
        ]);
    }

    #[test]
    fn each_rule_of_the_election_is_necessary() {
        let cases = [
            (Rule::KeepPromise, shard(3, 3, (1, 2, 0))),
            (Rule::EnoughVotes, shard(3, 3, (1, 2, 1))),
            (Rule::NewestData, shard(3, 3, (1, 2, 0))),
            (Rule::EpochFirst, shard(3, 3, (2, 3, 0))),
            (Rule::LostDataDoNotCount, shard(3, 3, (1, 2, 1))),
            (Rule::CatchUpFirst, shard(3, 3, (1, 2, 1))),
            (Rule::BothSets, shard(3, 2, (1, 2, 0))),
        ];
        for (rule, shard) in cases {
            let outcome = Shard { waived: Some(rule), ..shard }.check();
            println!("without {rule:?}: {outcome:?}");
            assert!(outcome.is_err(), "{rule:?} is not needed");
        }
    }
}
