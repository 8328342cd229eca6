//! Simulates a cluster that founds and heals itself. All nodes start empty, with the same `cluster-join`.
//!
//! The first episode is the founding, under partitions and partial answers of the name server. In later ones, nodes are
//! wiped, zones are lost and the goal changes. The operator only starts empty nodes, and uses CLUSTER GOAL. The rules:
//!
//! 1. The cluster is founded once. Only the destruction of a founder allows another founding.
//! 2. With `durability`, all histories are linearizable. Without it, only an episode with a fault may lose a write.
//! 3. After each episode the goal is reached, as [`goal`] judges it from the views of the nodes.
//! 4. No step follows the goal, or happens during a pause.
//! 5. In the last episode, a copy never passes for its original, and an unfit node is not promoted. See [`mistakes`].
//!
//! The seed also draws forwarding, transactions across shards, search and expiry, with the rules of [`super`]. See [`workloads`].

mod fleet;
mod goal;
mod mistakes;
mod plan;
mod workloads;

use super::ballast::check_evictions;
use super::clients::TIMEOUT_US;
use super::clocks::ClockJump;
use super::cluster::Cluster;
use super::history::Promise;
use super::journal::Journal;
use super::keys::Key;
use super::operator::Operator;
use super::plan::Fault;
use super::tellers::Load;
use crate::circumstances::Circumstance;
use crate::report::{Failure, Report};
use fleet::Fleet;
use goal::Shards;
use mistakes::Scene;
use plan::{Deed, Episode, Plan};
use shoal_cluster::coordination::Size;
use shoal_state_machine::{Rng, record_situation};
use workloads::Workloads;

/// The time for which a cluster at its goal must take no step. It is longer than all grace times.
const REST_US: u64 = 5_000_000;
/// A step that was ordered before a pause is logged within this time.
const PAUSE_BEGINS_US: u64 = 1_500_000;
const HURRY_US: u64 = 100_000;
/// A fault at the start of an episode can meet a write of the episode before, which no replica has yet.
const UNREPLICATED_US: u64 = 20_000;
/// The limit for a cluster that takes step after step.
const STEPS_MAX: u64 = 500;

struct World {
    plan: Plan,
    cluster: Cluster,
    operator: Operator,
    fleet: Fleet,
    workloads: Workloads,
    size: Size,
    /// The nodes that stop when the goal is reached.
    leaving: Vec<usize>,
    /// The running copies of nodes.
    copies: Vec<usize>,
    /// The nodes that have restarted with damaged or old files.
    damaged: Vec<usize>,
    clock_jump: Option<ClockJump>,
    settled_us: u64,
}

/// Runs one seed on the calling thread.
pub(crate) fn run(seed: u64, promise: Promise, keeps_log: bool) -> Result<Report, Failure> {
    let plan = Plan::random(seed, promise);
    let mut journal = Journal::of_healing(keeps_log);
    journal.record_feature(Circumstance::Healing);
    let mut world = World {
        cluster: Cluster::without_nodes(plan.settings.clone(), journal, Rng::new(seed)),
        operator: Operator::new(plan.settings.shards),
        fleet: Fleet::new(&plan),
        workloads: Workloads::default(),
        size: plan.size,
        leaving: Vec::new(),
        copies: Vec::new(),
        damaged: Vec::new(),
        clock_jump: ClockJump::random(seed),
        settled_us: 0,
        plan,
    };
    let result = world.run_episodes();
    // An eviction explains all later failures.
    let result = check_evictions(&mut world.operator, &mut world.cluster).and(result);
    if result.is_err() && keeps_log {
        world.record_states();
    }
    world.cluster.conclude(seed, result)
}

impl World {
    fn keys(&self) -> Vec<Key> {
        Key::all(self.plan.settings.shards)
    }

    fn run_episodes(&mut self) -> Result<(), String> {
        self.cluster.record(|| format!("{:?}", self.plan));
        let mut shards = Shards::default();
        for (index, episode) in self.plan.episodes.clone().iter().enumerate() {
            if index > 0 {
                self.workloads.begin_episode(&mut self.operator, &mut self.cluster, &shards)?;
            }
            shards = self.run_episode(episode)?;
            if index == 0 {
                self.workloads.fill(&mut self.operator, &mut self.cluster, &shards)?;
                shards = self.settle()?;
            }
        }
        let steps = self.cluster.journal.number("steps");
        self.cluster.run_for(REST_US)?;
        if self.cluster.journal.number("steps") > steps {
            return Err("a step follows the goal".to_owned());
        }
        self.cluster.clients.rest();
        self.cluster.run_for(TIMEOUT_US)?;
        self.cluster.run_until(u64::MAX, |cluster| cluster.clients.are_pipelines_done().then_some(()));
        self.cluster.run_until(u64::MAX, |cluster| cluster.clients.searchers.are_done().then_some(()));
        self.check_keys(&shards)
    }

    fn run_episode(&mut self, episode: &Episode) -> Result<Shards, String> {
        self.cluster.record(|| format!("episode {episode:?}"));
        self.cluster.journal.begin_episode();
        if let Some(jump) = self.clock_jump {
            let earlier = self.cluster.journal.number("episodes");
            jump.happen_if_due(&mut self.cluster, earlier);
        }
        self.cluster.journal.count("episodes", 1);
        self.cluster.back_up();
        let begin_us = self.cluster.network.now_us();
        let mut end_us = begin_us;
        for (at_us, deed) in &episode.deeds {
            self.cluster.run_for((begin_us + at_us).saturating_sub(self.cluster.network.now_us()))?;
            self.cluster.record(|| format!("{deed:?}"));
            self.hurry();
            deed.circumstance().into_iter().for_each(|event| self.cluster.journal.record_event(event));
            self.perform(*deed)?;
            end_us = end_us.max(self.cluster.network.now_us() + deed.duration_us());
        }
        self.cluster.run_for(end_us.saturating_sub(self.cluster.network.now_us()))?;
        self.scene().end_copies()?;
        self.fleet.complete_answers(&mut self.cluster);
        record_situation("a leaving node returns after it was forgotten", || {
            self.has_forgotten_leaving_node()
        });
        let mut shards = self.settle()?;
        if !self.leaving.is_empty() {
            self.fleet.retire(&mut self.cluster, &std::mem::take(&mut self.leaving));
            shards = self.settle()?;
        }
        let now_us = self.cluster.network.now_us();
        let has_fault = episode.deeds.iter().any(|(_, deed)| deed.is_fault());
        let begin_us = self.settled_us.saturating_sub(UNREPLICATED_US);
        if has_fault {
            let mut slots: Vec<u16> = self.keys().iter().map(|key| key.slot).collect();
            slots.dedup();
            for slot in slots {
                self.cluster.clients.history.record_takeover(slot, begin_us..=now_us);
            }
        }
        self.settled_us = now_us;
        if self.cluster.journal.number("foundings") > 1 + self.fleet.destroyed_founders {
            return Err("a second cluster was founded".to_owned());
        }
        let may_lose_writes = has_fault && self.plan.promise == Promise::Asynchronous;
        self.workloads.end_episode(
            &mut self.operator,
            &mut self.cluster,
            &shards,
            may_lose_writes.then_some(begin_us),
        )?;
        Ok(shards)
    }

    /// Whether a node of the fleet does not know a leaving node that still runs.
    fn has_forgotten_leaving_node(&self) -> bool {
        let mut ids = self.leaving.iter().filter_map(|&node| Some(self.cluster.view(node)?.my_facts()?.id));
        let views: Vec<_> =
            self.fleet.nodes().into_iter().filter_map(|node| self.cluster.view(node)).collect();
        ids.any(|id| {
            views.iter().filter(|view| view.node_by_name(id.as_bytes()).is_none()).count() * 2 > views.len()
        })
    }

    fn record_states(&mut self) {
        for node in self.fleet.nodes() {
            for line in ["CLUSTER NODES", "CLUSTER SHARDS", "CLUSTER INFO", "INFO replication"] {
                let _ = self.operator.order(&mut self.cluster, node, line);
            }
        }
    }

    /// Lets the clients send many requests for a moment.
    fn hurry(&mut self) {
        let keys = self.keys();
        let Cluster { clients, network, .. } = &mut self.cluster;
        let slot = keys[network.rng.index(keys.len())].slot;
        let until_us = network.now_us() + HURRY_US;
        clients.focus_on(network, slot, until_us);
        if !clients.tellers.banks.is_empty() {
            clients.tellers.work(network, Load::Mixed, until_us);
        }
    }

    fn perform(&mut self, deed: Deed) -> Result<(), String> {
        let Self { cluster, fleet, .. } = self;
        match deed {
            Deed::Start => fleet.grow(cluster),
            Deed::Disturb { fault, victims, for_us } => {
                let nodes = fleet.choose(cluster, victims);
                cluster.schedule_fault(cluster.network.now_us(), fault, nodes, for_us);
            }
            Deed::Destroy { victims, return_kind, for_us } => {
                let nodes = fleet.choose(cluster, victims);
                if fleet.destroy(cluster, &nodes, return_kind, for_us) {
                    self.leaving.retain(|node| !nodes.contains(node));
                }
            }
            Deed::Damage { fault, victims, for_us } => {
                let nodes = fleet.choose(cluster, victims);
                if fleet.survives(cluster, &nodes) {
                    self.damaged.extend(&nodes);
                    cluster.schedule_fault(cluster.network.now_us(), fault, nodes, for_us);
                }
            }
            Deed::OmitAddresses => fleet.omit_addresses(cluster),
            Deed::Resize(size) => {
                self.provide_for(size);
                self.change_goal(&format!("SET SHARDS {} REPLICAS {}", size.shards, size.replicas))?;
            }
            Deed::RestartWith(size) => self.restart_with(size)?,
            Deed::Retire => self.retire_one()?,
            Deed::Mistake(mistake) => self.scene().play(mistake)?,
            Deed::Pause { for_us } => self.pause(for_us)?,
        }
        Ok(())
    }

    fn scene(&mut self) -> Scene<'_> {
        let Self { cluster, operator, fleet, copies, size, .. } = self;
        Scene { cluster, operator, fleet, copies, size: *size }
    }

    fn provide_for(&mut self, size: Size) {
        self.size = size;
        self.fleet.wanted_shards = size.shards;
        while self.fleet.nodes().len() < size.nodes() {
            self.fleet.grow(&mut self.cluster);
        }
    }

    /// Repeats the command on one node, until the whole cluster can have only this change.
    fn change_goal(&mut self, words: &str) -> Result<(), String> {
        let nodes = self.fleet.nodes();
        let node = nodes[self.cluster.network.rng.index(nodes.len())];
        let line = format!("CLUSTER GOAL {words}");
        self.cluster.journal.count("changes of the goal", 1);
        self.operator.order_until_done(&mut self.cluster, node, &line)?;
        Ok(())
    }

    /// Restarts one node after the other with other numbers in its line.
    fn restart_with(&mut self, size: Size) -> Result<(), String> {
        self.fleet.change_line(&mut self.cluster, size);
        let old_nodes = self.fleet.nodes();
        for &node in &old_nodes {
            self.cluster.schedule_fault(self.cluster.network.now_us(), Fault::Terminate, vec![node], 200_000);
            self.cluster.run_for(300_000)?;
            self.operator.insist(&mut self.cluster, |operator, cluster| {
                old_nodes.iter().try_for_each(|&node| goal::check_readiness(operator, cluster, node))
            })?;
        }
        self.provide_for(size);
        Ok(())
    }

    fn retire_one(&mut self) -> Result<(), String> {
        let node = self.fleet.add_successor(&mut self.cluster);
        let view = self.cluster.view(node).ok_or("a node is down")?;
        self.leaving.push(node);
        self.change_goal(&format!("SET LEAVING 1 {}", view.my_facts().ok_or("a node has no ID")?.id))
    }

    fn pause(&mut self, for_us: u64) -> Result<(), String> {
        self.change_goal("PAUSE")?;
        self.cluster.run_for(PAUSE_BEGINS_US)?;
        let steps = self.cluster.journal.number("steps");
        self.cluster.run_for(for_us)?;
        if self.cluster.journal.number("steps") > steps {
            return Err("a step is taken during a pause".to_owned());
        }
        self.change_goal("RESUME")
    }

    /// Waits for the goal as long as the cluster takes steps.
    fn settle(&mut self) -> Result<Shards, String> {
        let Self { cluster, operator, fleet, size, leaving, .. } = self;
        let first_steps = cluster.journal.number("steps");
        loop {
            let steps = cluster.journal.number("steps");
            let result = operator
                .insist(cluster, |operator, cluster| goal::check(operator, cluster, fleet, *size, leaving));
            let now_steps = cluster.journal.number("steps");
            if result.is_ok() || now_steps == steps || now_steps > first_steps + STEPS_MAX {
                return result.map_err(|text| format!("the goal is not reached: {text}"));
            }
        }
    }

    /// Checks the history of each key, and that all members of a shard have exactly its keys.
    fn check_keys(&mut self, shards: &Shards) -> Result<(), String> {
        let keys = self.keys();
        let Self { cluster, operator, workloads, damaged, .. } = self;
        let mut count = workloads.conclude(operator, cluster, shards)?;
        for key in keys {
            let numbers = operator.read_writes(cluster, shards.owner(key.slot)?, key)?;
            count += usize::from(!numbers.is_empty());
            let lost = cluster.clients.history.check(key, &numbers, self.plan.promise);
            cluster.journal.count("lost writes", lost.map_err(|text| format!("{key}: {text}"))?.len() as u64);
        }
        operator.insist(cluster, |operator, cluster| shards.check_copies(operator, cluster, count, damaged))
    }
}

#[cfg(test)]
mod tests {
    use crate::{Options, Promise, Simulation};

    #[test]
    fn clusters_form_and_heal_themselves() {
        for promise in [Promise::Asynchronous, Promise::Linearizable] {
            let total = Simulation::Healing.passes(0..6, Options { promise, ..Options::default() });
            let names = ["confirmed writes", "promotions", "destroyed nodes", "changes of the goal"];
            assert!(names.iter().all(|name| total[name] > 0), "the faults are too mild: {total}");
            assert!(total["foundings"] >= 6, "{total}");
        }
    }

    #[test]
    fn a_seed_always_gives_the_same_events() {
        assert!(Simulation::Healing.repeats(1).contains("founds the cluster"));
    }
}
