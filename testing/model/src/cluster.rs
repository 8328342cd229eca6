//! A model of three durable shards, while one slot moves from the first to the second. Its nodes decide with
//! [`shoal_cluster::safe_slots`]; their tables and votes are stand-ins.
//!
//! [`crate::shard`] shows that a shard has one leader at a time, with all confirmed data. So here a shard is
//! one state that only its leader changes. A shard can elect either of two nodes at any time, and any message
//! can be late. A vote of the primaries is one step, in which the latest announced primary speaks for each
//! shard.

use shoal_cluster::safe_slots::epoch_to_ratify;
use shoal_cluster::{SafeSlots, SlotSet};
use shoal_replication::quorum::Rule;
use stateright::{Checker, Model, Property};

const SHARDS: usize = 3;
/// Node n is in shard n modulo [`SHARDS`]. The first nodes begin as primaries.
const NODES: usize = 2 * SHARDS;
const SOURCE: usize = 0;
const TARGET: usize = 1;

/// The size of a model.
#[derive(Clone, Copy, Debug)]
pub struct Cluster {
    pub budget: Budget,
    pub waived: Option<Rule>,
}

/// The events that can still happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    pub elections: u8,
    pub restarts: u8,
    pub ratifications: u8,
    /// Messages about the owner of the slot, beside those of votes.
    pub messages: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    nodes: [Node; NODES],
    shards: [Shard; SHARDS],
    budget: Budget,
    /// The claim that the target may make.
    grant: Option<Claim>,
    /// All announced claims of the slot.
    claims: Vec<Claim>,
    /// A shard has served the slot without all of its writes.
    has_lost_write: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Claim {
    epoch: u64,
    node: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Shard {
    leader: usize,
    /// The node that the others take for its primary.
    voter: usize,
    /// The members follow no primary with a smaller config epoch.
    followed_epoch: u64,
    safe: Safe,
    has_all_writes: bool,
}

/// [`SafeSlots`] in a few bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Safe {
    has_slot: bool,
    claimed_in: u64,
    reserved_epoch: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Node {
    role: Role,
    config_epoch: u64,
    current_epoch: u64,
    last_ratification: u64,
    /// The owner of the slot in its table.
    owner: Claim,
    own_slot: OwnSlot,
    /// The last claim of the slot for which it has voted in an election.
    voted_for: Option<Claim>,
    /// The config epoch of the primary of each shard that has elected this node.
    elector_epochs: [u64; SHARDS],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Role {
    Replica,
    /// The members have elected this replica, and have saved this state.
    ProvisionalPrimary(Safe),
    Provisional,
    Primary,
}

/// The state of the slot at a node that owns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum OwnSlot {
    Unconfirmed,
    /// Unconfirmed, and claimed with an epoch from before a restart.
    Loaded,
    Confirmed,
    Leaving,
    Granted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The members elect this node. A replica becomes their provisional primary.
    Elect(usize),
    Announce(usize),
    /// A replica wins the votes of all shards but one.
    WinVotes {
        node: usize,
        absent: usize,
    },
    Ratify(usize),
    Release(usize),
    /// All shards but one vote for the claim of the target, and this node grants the slot.
    Grant {
        node: usize,
        absent: usize,
    },
    Take(usize),
    Confirm {
        node: usize,
        absent: usize,
    },
    Write(usize),
    Hear {
        node: usize,
        from: usize,
    },
    Restart(usize),
}

impl Cluster {
    /// Visits all states. Returns their number.
    ///
    /// # Errors
    /// A broken property, and the shortest events that break it.
    pub fn check(self) -> Result<usize, (&'static str, Vec<Action>)> {
        let checker = self.checker().finish_when(stateright::HasDiscoveries::AnyFailures).spawn_bfs().join();
        match checker.discoveries().into_iter().next() {
            Some((name, path)) => Err((name, path.into_actions())),
            None => Ok(checker.unique_state_count()),
        }
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let owner = Claim { epoch: 1, node: SOURCE };
        let node = |index: usize| Node {
            role: if index < SHARDS { Role::Primary } else { Role::Replica },
            config_epoch: (index % SHARDS + 1) as u64,
            current_epoch: SHARDS as u64,
            last_ratification: 0,
            owner,
            voted_for: None,
            elector_epochs: [0; SHARDS],
            own_slot: if index == SOURCE { OwnSlot::Confirmed } else { OwnSlot::Unconfirmed },
        };
        let shard = |index: usize| Shard {
            leader: index,
            voter: index,
            followed_epoch: index as u64 + 1,
            safe: Safe { has_slot: index == SOURCE, claimed_in: index as u64 + 1, reserved_epoch: 0 },
            has_all_writes: index == SOURCE,
        };
        vec![State {
            nodes: std::array::from_fn(node),
            shards: std::array::from_fn(shard),
            budget: self.budget,
            grant: None,
            claims: vec![owner],
            has_lost_write: false,
        }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        for node in 0..NODES {
            use Action::{Announce, Elect, Ratify, Release, Restart, Take, Write};
            actions
                .extend([Elect, Announce, Ratify, Release, Take, Write, Restart].map(|action| action(node)));
            actions.extend((0..NODES).map(|from| Action::Hear { node, from }));
            for absent in 0..SHARDS {
                use Action::{Confirm, Grant, WinVotes};
                actions.extend([WinVotes { node, absent }, Grant { node, absent }, Confirm { node, absent }]);
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match self.waived {
            Some(rule) => rule.without(|| state.apply(action)),
            None => state.apply(action),
        }?;
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no write is lost", |_, state: &State| !state.has_lost_write),
            Property::always("one owner for each epoch", |_, state: &State| {
                state.claims.windows(2).all(|pair| pair[0].epoch != pair[1].epoch)
            }),
            Property::always("the shard with a safe slot has its newest claim", |_, state: &State| {
                let newest = state.claims.last().map(|claim| claim.node % SHARDS);
                (0..SHARDS).all(|shard| !state.shards[shard].safe.has_slot || newest == Some(shard))
            }),
        ]
    }
}

impl State {
    /// Returns `None` if the action is not possible.
    fn apply(&mut self, action: Action) -> Option<()> {
        match action {
            Action::Elect(node) => self.elect(node),
            Action::Announce(node) => self.announce(node),
            Action::WinVotes { node, absent } => self.win_votes(node, absent),
            Action::Ratify(node) => self.ratify(node),
            Action::Release(node) => {
                require(node % SHARDS == SOURCE && self.grant.is_none() && self.is_serving(node))?;
                self.set_own_slot(node, OwnSlot::Leaving)
            }
            Action::Grant { node, absent } => self.grant(node, absent),
            Action::Take(node) => self.take(node),
            Action::Confirm { node, absent } => self.confirm(node, absent),
            Action::Write(node) => {
                require(self.is_serving(node))?;
                self.has_lost_write |= !self.shards[node % SHARDS].has_all_writes;
                for (index, shard) in self.shards.iter_mut().enumerate() {
                    shard.has_all_writes = index == node % SHARDS;
                }
                Some(())
            }
            Action::Hear { node, from } => {
                self.budget.messages = self.budget.messages.checked_sub(1)?;
                require(self.nodes[from].owner.epoch > self.nodes[node].owner.epoch)?;
                self.hear(node, from);
                Some(())
            }
            Action::Restart(node) => {
                self.budget.restarts = self.budget.restarts.checked_sub(1)?;
                require(self.owns(node))?;
                self.nodes[node].own_slot = OwnSlot::Loaded;
                self.resume_lead(node);
                Some(())
            }
        }
    }

    fn elect(&mut self, node: usize) -> Option<()> {
        let shard = &mut self.shards[node % SHARDS];
        require(std::mem::replace(&mut shard.leader, node) != node)?;
        let own = &mut self.nodes[node];
        if own.config_epoch <= shard.followed_epoch {
            self.budget.elections = self.budget.elections.checked_sub(1)?;
        }
        if own.role != Role::Replica {
            require(own.config_epoch >= shard.followed_epoch)?;
            shard.followed_epoch = own.config_epoch;
            own.last_ratification = own.last_ratification.max(shard.safe.reserved_epoch);
        }
        if own.role == Role::Replica {
            let safe = SafeSlots::from(shard.safe);
            shard.safe = safe.with_new_epoch(own.current_epoch, (node % SHARDS) as u64, SHARDS as u64).into();
            own.role = Role::ProvisionalPrimary(shard.safe);
            own.last_ratification = own.last_ratification.max(shard.safe.reserved_epoch);
        } else if matches!(own.own_slot, OwnSlot::Confirmed | OwnSlot::Leaving) {
            own.own_slot = OwnSlot::Unconfirmed;
        }
        self.resume_lead(node);
        Some(())
    }

    /// The provisional primary may have lost its lead long ago.
    fn announce(&mut self, node: usize) -> Option<()> {
        let Role::ProvisionalPrimary(safe) = self.nodes[node].role else { return None };
        let claimed = SafeSlots::from(safe).for_provisional_primary(&slot_if(self.is_of_own_shard(node)));
        let role = if Rule::AskAllShards.applies() { Role::Provisional } else { Role::Primary };
        self.promote(node, role, safe.reserved_epoch, !claimed.is_empty());
        Some(())
    }

    fn win_votes(&mut self, node: usize, absent: usize) -> Option<()> {
        self.budget.elections = self.budget.elections.checked_sub(1)?;
        require(self.nodes[node].role == Role::Replica)?;
        let voters = self.majority(absent)?;
        require(self.know_no_newer_owner(&voters, node))?;
        let epoch = self.vote(node, &voters, 0);
        if self.is_of_own_shard(node) {
            voters.iter().for_each(|voter| self.nodes[*voter].voted_for = Some(Claim { epoch, node }));
        }
        for voter in voters {
            self.nodes[node].elector_epochs[voter % SHARDS] = self.nodes[voter].config_epoch;
        }
        if Rule::RenewClaims.applies() {
            self.nodes[node].last_ratification = epoch;
        }
        self.promote(node, Role::Primary, epoch, self.is_of_own_shard(node));
        Some(())
    }

    fn ratify(&mut self, node: usize) -> Option<()> {
        self.budget.ratifications = self.budget.ratifications.checked_sub(1)?;
        let own = self.nodes[node];
        let has_leftover = own.role == Role::Primary && self.is_of_own_shard(node) && !self.owns(node);
        let is_outdated = self.owns(node) && self.is_outdated(node);
        require(
            own.role == Role::Provisional
                || is_outdated
                || has_leftover && own.owner.epoch < own.config_epoch,
        )?;
        require(!self.owns(node) || own.own_slot != OwnSlot::Granted)?;
        let others = (0..SHARDS).filter(|shard| *shard != node % SHARDS);
        let voters: Vec<usize> = others.map(|shard| self.shards[shard].leader).collect();
        let answers = |voter: &usize| {
            matches!(self.nodes[*voter].role, Role::Provisional | Role::Primary)
                && self.nodes[*voter].config_epoch >= own.elector_epochs[voter % SHARDS]
                && self.nodes[*voter].config_epoch >= self.shards[voter % SHARDS].safe.claimed_in
                && (self.owns(*voter) || !self.shards[voter % SHARDS].safe.has_slot)
        };
        require(voters.iter().all(answers) && self.is_leader(node))?;
        for &voter in &voters {
            self.hear(node, voter);
        }
        let is_contested = voters.iter().chain([&node]).any(|voter| self.contests(*voter, node));
        require(!self.is_voted_out(node) && (!is_contested || !self.is_of_own_shard(node)))?;
        let epoch = self.vote(node, &voters, epoch_to_ratify(self.nodes[node].current_epoch));
        for index in voters.into_iter().chain([node]) {
            self.nodes[index].last_ratification = epoch;
            let shard = &mut self.shards[index % SHARDS];
            shard.safe = SafeSlots::from(shard.safe).with_ratification(epoch).into();
        }
        if self.nodes[node].own_slot == OwnSlot::Loaded {
            self.nodes[node].own_slot = OwnSlot::Unconfirmed;
        }
        self.promote(node, Role::Primary, epoch, self.is_of_own_shard(node));
        Some(())
    }

    fn grant(&mut self, node: usize, absent: usize) -> Option<()> {
        let own = self.nodes[node];
        let safe = SafeSlots::from(self.shards[SOURCE].safe);
        require(self.is_serving(node) && own.role == Role::Primary && own.own_slot == OwnSlot::Leaving)?;
        require(self.grant.is_none() && safe.allows_grant(&slot_if(true)))?;
        let target = self.shards[TARGET].leader;
        let voters = self.majority(absent)?;
        require(self.nodes[target].role == Role::Primary && self.know_no_newer_owner(&voters, node))?;
        require(!self.is_voted_out(node) && !self.is_voted_out(target))?;
        let epoch = self.vote(target, &voters, safe.epoch_to_exceed(own.config_epoch) + 1);
        self.hear(target, node);
        self.nodes[node].own_slot = OwnSlot::Granted;
        self.grant = Some(Claim { epoch, node: target });
        self.shards[TARGET].has_all_writes = true;
        Some(())
    }

    /// The target may have lost its lead long ago.
    fn take(&mut self, node: usize) -> Option<()> {
        let Claim { epoch, .. } = self.grant.filter(|grant| grant.node == node)?;
        let own = self.nodes[node];
        require(own.config_epoch < epoch && own.owner.epoch < epoch)?;
        self.promote(node, Role::Primary, epoch, true);
        Some(())
    }

    fn confirm(&mut self, node: usize, absent: usize) -> Option<()> {
        let own = self.nodes[node];
        let voters = self.majority(absent)?;
        require(own.role == Role::Primary && self.owns(node) && !self.is_outdated(node))?;
        require(matches!(own.own_slot, OwnSlot::Unconfirmed | OwnSlot::Loaded))?;
        require(self.know_no_newer_owner(&voters, node))?;
        require(voters.iter().all(|voter| self.nodes[*voter].last_ratification <= own.config_epoch))?;
        require(voters.iter().all(|voter| self.is_leader(*voter) && !self.contests(*voter, node)))?;
        for voter in voters {
            self.hear(voter, node);
        }
        self.set_own_slot(node, OwnSlot::Confirmed)
    }

    fn promote(&mut self, node: usize, role: Role, epoch: u64, claims_slot: bool) {
        let voter = &mut self.shards[node % SHARDS].voter;
        if epoch > self.nodes[*voter].config_epoch {
            *voter = node;
        }
        let own = &mut self.nodes[node];
        own.role = role;
        own.config_epoch = epoch;
        own.current_epoch = own.current_epoch.max(epoch);
        if claims_slot {
            own.owner = Claim { epoch, node };
            self.claims.push(own.owner);
            self.claims.sort_unstable();
        }
        self.resume_lead(node);
    }

    /// A leader needs no confirmation for a safe slot.
    fn resume_lead(&mut self, node: usize) {
        let shard = self.shards[node % SHARDS];
        if shard.leader == node && shard.safe.has_slot && self.owns(node) {
            self.nodes[node].own_slot = OwnSlot::Confirmed;
        }
    }

    fn set_own_slot(&mut self, node: usize, own_slot: OwnSlot) -> Option<()> {
        let shard = &mut self.shards[node % SHARDS];
        require(shard.leader == node)?;
        let own = &mut self.nodes[node];
        own.own_slot = own_slot;
        let leaving = slot_if(own_slot == OwnSlot::Leaving);
        shard.safe = SafeSlots::from(shard.safe).revised(&slot_if(true), &leaving, own.config_epoch).into();
        Some(())
    }

    fn hear(&mut self, node: usize, from: usize) {
        let other = self.nodes[from];
        let own = &mut self.nodes[node];
        own.current_epoch = own.current_epoch.max(other.current_epoch);
        own.last_ratification = own.last_ratification.max(other.last_ratification);
        if other.owner.epoch > own.owner.epoch {
            own.owner = other.owner;
            own.own_slot = OwnSlot::Unconfirmed;
        }
    }

    /// Returns a new epoch of at least `least`, which the voters know from now on.
    fn vote(&mut self, node: usize, voters: &[usize], least: u64) -> u64 {
        let all = voters.iter().chain([&node]);
        let epoch = all.clone().map(|index| self.nodes[*index].current_epoch + 1).fold(least, u64::max);
        all.for_each(|index| self.nodes[*index].current_epoch = epoch);
        epoch
    }

    fn majority(&self, absent: usize) -> Option<Vec<usize>> {
        let voters = (0..SHARDS).filter(|shard| *shard != absent).map(|shard| self.shards[shard].voter);
        voters.map(|voter| (self.nodes[voter].role == Role::Primary).then_some(voter)).collect()
    }

    fn know_no_newer_owner(&self, voters: &[usize], node: usize) -> bool {
        voters.iter().all(|voter| self.nodes[*voter].owner.epoch <= self.nodes[node].owner.epoch)
    }

    /// Whether the voter has elected a node of another shard, with a newer claim than that of `node`.
    fn contests(&self, voter: usize, node: usize) -> bool {
        let is_newer = |claim: &Claim| claim.epoch > self.nodes[node].owner.epoch;
        self.nodes[voter].voted_for.filter(is_newer).is_some_and(|claim| claim.node % SHARDS != node % SHARDS)
    }

    /// Whether each majority knows another owner of the other slots of this node.
    fn is_voted_out(&self, node: usize) -> bool {
        let voter = self.shards[node % SHARDS].voter;
        voter != node && self.nodes[voter].role == Role::Primary
    }

    fn is_outdated(&self, node: usize) -> bool {
        let own = self.nodes[node];
        own.own_slot == OwnSlot::Loaded && Rule::RenewClaims.applies()
            || own.own_slot == OwnSlot::Unconfirmed && own.config_epoch < own.last_ratification
    }

    fn owns(&self, node: usize) -> bool {
        self.nodes[node].owner.node == node
    }

    fn is_of_own_shard(&self, node: usize) -> bool {
        self.nodes[node].owner.node % SHARDS == node % SHARDS
    }

    fn is_leader(&self, node: usize) -> bool {
        self.shards[node % SHARDS].leader == node
    }

    fn is_serving(&self, node: usize) -> bool {
        self.is_leader(node)
            && self.owns(node)
            && matches!(self.nodes[node].own_slot, OwnSlot::Confirmed | OwnSlot::Leaving)
    }
}

impl From<Safe> for SafeSlots {
    fn from(Safe { has_slot, claimed_in, reserved_epoch }: Safe) -> Self {
        Self { slots: slot_if(has_slot), claimed_in, reserved_epoch }
    }
}

impl From<SafeSlots> for Safe {
    fn from(SafeSlots { slots, claimed_in, reserved_epoch }: SafeSlots) -> Self {
        Self { has_slot: !slots.is_empty(), claimed_in, reserved_epoch }
    }
}

fn slot_if(has_slot: bool) -> SlotSet {
    has_slot.then_some(0).into_iter().collect()
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTIONS: Budget = Budget { elections: 2, restarts: 1, ratifications: 1, messages: 0 };
    const RESTART: Budget = Budget { elections: 1, restarts: 1, ratifications: 2, messages: 1 };

    #[test]
    fn a_moving_slot_keeps_one_owner_and_all_writes() {
        for budget in [ELECTIONS, RESTART] {
            let states = Cluster { budget, waived: None }.check().unwrap_or_else(|fault| panic!("{fault:?}"));
            println!("{states} states");
        }
    }

    #[test]
    fn each_rule_for_provisional_primaries_is_necessary() {
        use Rule::{AskAllShards, OnlySafeSlots, ReleaseFirst, RenewClaims, ReserveEpoch};
        for rule in [ReleaseFirst, OnlySafeSlots, ReserveEpoch, AskAllShards, RenewClaims] {
            let fault = |budget| Cluster { budget, waived: Some(rule) }.check().err();
            let fault = [ELECTIONS, RESTART].into_iter().find_map(fault);
            println!("without {rule:?}: {fault:?}");
            assert!(fault.is_some(), "{rule:?} is not needed");
        }
    }
}
