//! Runs the episodes of a plan, and checks the data at the end.

use super::ballast::{Ballast, check_evictions};
use super::clients::TIMEOUT_US;
use super::clocks::ClockJump;
use super::cluster::Cluster;
use super::expiry::ExpiringKeys;
use super::history::{Outcome, Promise, Write};
use super::journal::Journal;
use super::keys::Key;
use super::operator::{Layout, Operator};
use super::ordering::Rounds;
use super::plan::{Durability, Episode, Fault, Plan, Step, Storage, Topology};
use super::search::Audit;
use super::spans::{self, Spans};
use super::tellers::Load;
use super::users::Users;
use crate::report::{Failure, Report};
use shoal_state_machine::Rng;
use std::collections::BTreeSet;

/// The time after the last step of an episode in which the clients still hurry.
const HURRY_US: u64 = 150_000;
/// The longest time in which the clients hurry. Their requests take most of the CPU time.
const HURRY_MAX_US: u64 = 500_000;
/// The pause after a failed save, as in Redis. A primary refuses writes until a save succeeds.
const SAVE_RETRY_US: u64 = 5_000_000;
/// A request across shards waits this long for a slot that moves key by key. Then it fails.
const HOLD_LIMIT_US: u64 = 10_000_000;

pub(super) struct World {
    seed: u64,
    plan: Plan,
    cluster: Cluster,
    operator: Operator,
    users: Users,
    spans: Spans,
    rounds: Rounds,
    ballast: Ballast,
    search: Audit,
    expiring: ExpiringKeys,
    /// The layout and the time of the last settled cluster.
    layout: Layout,
    settled_us: u64,
    /// The confirmed writes that are missing at the end.
    pub lost: Vec<Write>,
}

/// The slot that an episode moves, its target, and the kind of the move.
struct Move {
    slot: u16,
    to: usize,
    step: Step,
}

impl World {
    pub fn new(seed: u64, plan: Plan, keeps_log: bool) -> Self {
        let settings = plan.settings.clone();
        let operator = Operator::new(settings.shards);
        let cluster = Cluster::new(settings, Journal::new(keeps_log), Rng::new(seed));
        Self {
            seed,
            plan,
            cluster,
            operator,
            users: Users::default(),
            spans: Spans::default(),
            rounds: Rounds::default(),
            ballast: Ballast::default(),
            search: Audit::default(),
            expiring: ExpiringKeys::default(),
            layout: Layout::default(),
            settled_us: 0,
            lost: Vec::new(),
        }
    }

    pub fn run(&mut self) -> Result<Report, Failure> {
        let result = self.run_episodes();
        // An eviction explains all later failures. It is right while a disk tier cannot write.
        let may_evict = self.plan.settings.has_disk_tier() && self.cluster.journal.number("full disks") > 0;
        let result = match check_evictions(&mut self.operator, &mut self.cluster) {
            Err(_) if may_evict => Ok(()),
            evictions => evictions.and(result),
        };
        self.cluster.journal.count("lost writes", self.lost.len() as u64);
        self.cluster.conclude(self.seed, result)
    }

    fn run_episodes(&mut self) -> Result<(), String> {
        self.cluster.record(|| format!("{:?}", self.plan.settings));
        self.fill()?;
        self.rounds.run_calm(&mut self.operator, &mut self.cluster, &self.layout)?;
        self.plan.episodes.clone().iter().try_for_each(|episode| self.run_episode(episode))?;
        self.cluster.clients.rest();
        self.cluster.run_for(TIMEOUT_US)?;
        self.rounds.run_calm(&mut self.operator, &mut self.cluster, &self.layout)?;
        self.cluster.run_until(u64::MAX, |cluster| cluster.clients.are_pipelines_done().then_some(()));
        self.cluster.run_until(u64::MAX, |cluster| cluster.clients.searchers.are_done().then_some(()));
        let mut counts = self.check_keys()?;
        self.spans.check(&mut self.cluster, &self.layout)?;
        let keys = self.keys_of_episodes();
        spans::count_keys(&mut self.operator, &mut self.cluster, &self.layout, &keys, &mut counts)?;
        self.check_copies(&counts)?;
        if self.plan.settings.forwards() {
            self.check_forwarding_ports(counts.iter().sum())?;
        }
        self.rounds.conclude(&mut self.cluster)?;
        self.search.conclude(&mut self.operator, &mut self.cluster, &self.layout)
    }

    /// The slots and the names of the keys of all banks, rounds and documents, and of those with a long time to live.
    fn keys_of_episodes(&self) -> Vec<(u16, String)> {
        spans::bank_keys(&self.cluster)
            .into_iter()
            .chain(self.rounds.keys())
            .chain(self.search.keys())
            .chain(self.expiring.lasting_keys())
            .collect()
    }

    /// Checks that each node counts and finds the keys of all shards.
    fn check_forwarding_ports(&mut self, count: usize) -> Result<(), String> {
        let shards = self.layout.shards.len();
        let mut operator = Operator::of_forwarding_ports(shards);
        let names = Key::all(shards).into_iter().map(|key| key.to_string()).chain(self.ballast.names());
        let names = names.chain(self.keys_of_episodes().into_iter().map(|(_, name)| name));
        let keys: String = names.map(|key| format!(" {key}")).collect();
        for &node in self.layout.shards.iter().flatten() {
            for line in ["DBSIZE".to_owned(), format!("EXISTS{keys}")] {
                let mut found = 0;
                for database in 0..self.plan.settings.databases() {
                    operator.database = database;
                    let reply = operator.order_until_done(&mut self.cluster, node, &line)?;
                    found += reply.as_integer().ok_or_else(|| format!("n{node} {line}: {reply:?}"))?;
                }
                if found != count as i64 {
                    return Err(format!("n{node} {line}: {found} instead of {count}"));
                }
            }
        }
        Ok(())
    }

    /// Writes half of the keys.
    fn fill(&mut self) -> Result<(), String> {
        let Self { cluster, operator, .. } = self;
        let (layout, _) = operator.settle(cluster)?;
        for key in Key::all(layout.shards.len()).into_iter().step_by(2) {
            let node = layout.owner(key.slot);
            let number = cluster.clients.history.begin_write(key, cluster.network.now_us());
            operator.database = key.database(cluster.settings.databases());
            operator.order(cluster, node, &key.write(number))?;
            let end_us = cluster.network.now_us();
            *cluster.clients.history.outcome_mut(number) =
                Outcome::Confirmed { node, end_us, is_replicated: false };
        }
        operator.ask_for_backup_marks(cluster, &layout)?;
        let shard = self.plan.episodes.first().map_or(0, |episode| episode.shard);
        let key = Key::all(layout.shards.len()).into_iter().find(|key| layout.owners[&key.slot] == shard);
        let key = key.ok_or("no keys")?;
        self.ballast = Ballast::write(operator, cluster, layout.primary(shard), key)?;
        if cluster.settings.contents.has_modules {
            self.ballast.add_modules(operator, cluster, layout.primary(shard), key)?;
            cluster.clients.visitors.uses_modules = true;
            if cluster.settings.topology == Topology::Cluster {
                self.search = Audit::begin(operator, cluster, &layout)?;
            }
        }
        (self.layout, self.settled_us) = operator.settle(cluster)?;
        Ok(())
    }

    fn run_episode(&mut self, episode: &Episode) -> Result<(), String> {
        let Self { cluster, layout, rounds, operator, expiring, .. } = self;
        if episode.first_fault_us().is_none() {
            rounds.await_calm(cluster)?;
        }
        expiring.write(operator, cluster, layout)?;
        cluster.journal.begin_episode();
        if let Some(jump) = ClockJump::random(self.seed) {
            let earlier = cluster.journal.number("episodes");
            jump.happen_if_due(cluster, earlier);
        }
        let begin_us = cluster.network.now_us();
        cluster.record(|| format!("episode {episode:?} in {:?}, {:?}", layout.shards, layout.owners));
        cluster.back_up();
        if let [(_, Step::Ambush(ambush))] = episode.steps[..] {
            cluster.clients.rest();
            let end_us = ambush.run(&mut self.operator, cluster, layout)?;
            self.operator.wait_until(cluster, end_us)?;
            return self.end_episode(episode, begin_us, None);
        }
        let slots: Vec<u16> = layout
            .owners
            .iter()
            .filter(|(_, shard)| **shard == episode.shard)
            .map(|(slot, _)| *slot)
            .collect();
        // All slots with keys may have left the shard.
        let any = layout.owners.keys().next();
        let slot = cluster.network.rng.choose(&slots).or(any).copied().ok_or("no slot has an owner")?;
        let last_us = episode.steps.iter().map(|(at_us, _)| *at_us).max().unwrap_or(0);
        let mut end_us = begin_us + last_us + HURRY_US;
        let hurry_until_us = end_us.min(begin_us + HURRY_MAX_US);
        cluster.clients.focus_on(&mut cluster.network, slot, hurry_until_us);
        rounds.begin(cluster, layout, Some(slot), hurry_until_us);
        if cluster.settings.has_banks {
            spans::open_bank(cluster, layout, Some(slot));
            cluster.clients.tellers.work(&mut cluster.network, Load::Mixed, hurry_until_us);
        }
        for (at_us, step) in &episode.steps {
            if let Step::Fault { fault, nodes, for_us } = step {
                let nodes = nodes.iter().map(|&who| layout.node(who)).collect();
                cluster.schedule_fault(begin_us + at_us, *fault, nodes, *for_us);
                end_us = end_us.max(begin_us + at_us + for_us);
            }
        }
        let moved = self.run_steps(episode, slot, begin_us)?;
        self.operator.wait_until(&mut self.cluster, end_us)?;
        if let Some(Move { step: Step::OpenSlot { .. }, .. }) = moved {
            self.operator.check_open_slot(&mut self.cluster)?;
        }
        self.end_episode(episode, begin_us, moved)
    }

    /// Runs the steps of the operator.
    fn run_steps(&mut self, episode: &Episode, slot: u16, begin_us: u64) -> Result<Option<Move>, String> {
        let Self { cluster, operator, layout, users, search, .. } = self;
        let mut moved = None;
        for (at_us, step) in &episode.steps {
            operator.wait_until(cluster, begin_us + at_us)?;
            step.circumstance().into_iter().for_each(|event| cluster.journal.record_event(event));
            match *step {
                Step::Command(who, line) => {
                    let _ = operator.order(cluster, layout.node(who), line);
                }
                Step::MoveSlot { to } if to != layout.owners[&slot] => {
                    operator.move_slot(cluster, layout, slot, to);
                    search.record_atomic_move(cluster.network.now_us());
                    moved = Some(Move { slot, to, step: step.clone() });
                }
                Step::MoveKeys { to } | Step::OpenSlot { to } if to != layout.owners[&slot] => {
                    let since_us = cluster.network.now_us();
                    operator.move_keys(cluster, layout, slot, to, matches!(step, Step::OpenSlot { .. }))?;
                    search.record_move_by_key(since_us, cluster.network.now_us());
                    moved = Some(Move { slot, to, step: step.clone() });
                }
                Step::ExpectService => {
                    let nodes = answering_nodes(episode, layout);
                    operator.expect_service(cluster, episode.shard, &nodes, begin_us)?;
                }
                Step::MoveBack { from } => operator.move_slot_back(cluster, layout, slot, from),
                Step::ChangeUser => users.change(operator, cluster, layout, episode),
                Step::Join => operator.add_node(cluster, layout, episode.shard),
                Step::Leave(who) => operator.remove_node(cluster, layout, layout.node(who)),
                Step::Fault { .. }
                | Step::Ambush(_)
                | Step::MoveSlot { .. }
                | Step::MoveKeys { .. }
                | Step::OpenSlot { .. } => {}
            }
        }
        Ok(moved)
    }

    /// Waits until the cluster has settled, and records the takeovers.
    fn end_episode(&mut self, episode: &Episode, begin_us: u64, moved: Option<Move>) -> Result<(), String> {
        Rounds::rest(&mut self.cluster);
        if self.plan.settings.has_banks {
            self.operator.settle(&mut self.cluster)?;
            spans::close_bank(&mut self.operator, &mut self.cluster)?;
        }
        let (layout, settled_us) = self.operator.settle(&mut self.cluster)?;
        check_evictions(&mut self.operator, &mut self.cluster)?;
        if self.plan.settings.shares_settings() {
            self.users.check(&mut self.operator, &mut self.cluster, &layout)?;
        }
        let journal = &mut self.cluster.journal;
        journal.count("episodes", 1);
        if let Some(Move { slot, to, step: Step::MoveSlot { .. } }) = moved {
            journal
                .count(if layout.owners[&slot] == to { "atomic migrations" } else { "failed migrations" }, 1);
        }
        let forced = episode.steps.iter().filter_map(|(_, step)| match step {
            Step::Command(who, line) if line.ends_with("FORCE") || line.ends_with("TAKEOVER") => {
                Some(who.shard)
            }
            _ => None,
        });
        let nodes = self.cluster.take_takeovers();
        let shards: BTreeSet<usize> =
            nodes.iter().map(|node| node % layout.shards.len()).chain(forced).collect();
        self.cluster.journal.count("episodes with takeovers", u64::from(!shards.is_empty()));
        self.cluster.record(|| format!("settled at {settled_us}, with takeovers of the shards {shards:?}"));
        let may_lose_writes = !shards.is_empty() && self.plan.promise == Promise::Asynchronous;
        if may_lose_writes {
            self.spans.excuse(&self.cluster);
            self.search.excuse(&mut self.operator, &mut self.cluster, &layout, self.settled_us)?;
        }
        let moves_keys =
            matches!(moved, Some(Move { step: Step::MoveKeys { .. } | Step::OpenSlot { .. }, .. }));
        let migration = moved.as_ref().map(|moved| (moved.slot, moved.to));
        let owners = self.layout.owners.iter().map(|(&slot, &shard)| (slot, shard)).chain(migration);
        let slots: BTreeSet<u16> =
            owners.filter(|(_, shard)| shards.contains(shard)).map(|(slot, _)| slot).collect();
        if let Some(Move { slot, step: Step::MoveKeys { .. }, .. }) = moved
            && slots.contains(&slot)
            && self.plan.settings.durability == Durability::Async
        {
            self.cluster.clients.history.record_torn_move(slot, settled_us);
        }
        for slot in slots {
            self.cluster.clients.history.record_takeover(slot, self.settled_us..=settled_us);
            self.rounds.record_takeover(slot);
        }
        (self.layout, self.settled_us) = (layout, settled_us);
        let has_long_move = moves_keys && settled_us.saturating_sub(begin_us) > HOLD_LIMIT_US;
        let first_fault_us = if has_long_move { Some(0) } else { episode.first_fault_us() };
        if let Some(at_us) = first_fault_us.or((!shards.is_empty()).then_some(0)) {
            let can_fail_saves = episode.fills_disk() && self.plan.settings.storage == Storage::Snapshots;
            let end_us = if can_fail_saves { settled_us + SAVE_RETRY_US } else { settled_us };
            self.rounds.disturb(begin_us + at_us, end_us);
        }
        self.rounds.end(&mut self.operator, &mut self.cluster, &self.layout, may_lose_writes)?;
        self.expiring.check(&mut self.operator, &mut self.cluster, &self.layout)
    }

    /// Reads all keys, and checks their histories. Returns the number of keys that each shard must have.
    fn check_keys(&mut self) -> Result<Vec<usize>, String> {
        let mut counts = vec![0; self.layout.shards.len()];
        for key in Key::all(counts.len()) {
            let shard = self.layout.owners[&key.slot];
            let numbers = self.operator.read_writes(&mut self.cluster, self.layout.primary(shard), key)?;
            counts[shard] += usize::from(!numbers.is_empty());
            let lost = self.cluster.clients.history.check(key, &numbers, self.plan.promise);
            self.lost.extend(lost.map_err(|text| format!("{key}: {text}"))?);
        }
        let shard = self.layout.owners[&self.ballast.slot];
        counts[shard] +=
            self.ballast.check(&mut self.operator, &mut self.cluster, self.layout.primary(shard))?;
        for &node in self.layout.shards.iter().flatten() {
            self.ballast.check_query(&mut self.operator, &mut self.cluster, node)?;
        }
        Ok(counts)
    }

    /// Checks that each node has the data of its primary, and no other keys. Nodes need some time to delete moved keys.
    fn check_copies(&mut self, counts: &[usize]) -> Result<(), String> {
        self.operator.insist(&mut self.cluster, |operator, cluster| {
            for (nodes, &count) in self.layout.shards.iter().zip(counts) {
                let mut digests = Vec::new();
                for &node in nodes {
                    digests.push(operator.ask(cluster, node, "DEBUG DIGEST")?);
                    let found = cluster.key_count(node);
                    if found != Some(count) {
                        return Err(format!(
                            "keys are in the wrong shard: n{node} has {found:?} instead of {count}"
                        ));
                    }
                }
                if digests.iter().any(|digest| *digest != digests[0]) {
                    return Err(format!("a replica differs from its primary n{}", nodes[0]));
                }
            }
            Ok(())
        })
    }
}

/// The nodes of the episode's shard, without those that are stopped or cut off.
fn answering_nodes(episode: &Episode, layout: &Layout) -> Vec<usize> {
    let mut answering = layout.shards[episode.shard].clone();
    for (_, step) in &episode.steps {
        if let Step::Fault {
            fault: Fault::PowerCut | Fault::Pause | Fault::Hang | Fault::CutOff { .. },
            nodes,
            ..
        } = step
        {
            answering.retain(|&node| nodes.iter().all(|&who| layout.node(who) != node));
        }
    }
    answering
}
