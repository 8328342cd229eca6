//! The settings of a simulated run.

use crate::addresses::address;
use crate::faults::{Fault, TimedFault};
use crate::steps::StepFault;
use crate::world::PORT;
use shoal_cluster::config::BUS_PORT_OFFSET;
use shoal_cluster::nodes_conf::{NodesConf, SavedNode};
use shoal_cluster::{ClusterConfig, NodeFlags, NodeId, SlotSet};
use shoal_state_machine::Rng;
use std::sync::Arc;

/// The cluster, the faults and the time limits of a run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The number of primaries. They share the slots evenly.
    pub primaries: usize,
    pub replicas: usize,
    /// The way in which the cluster forms.
    pub formation: Formation,
    /// The configuration of every node. The simulator sets ports and addresses.
    pub config: ClusterConfig,
    /// The time with random faults, in milliseconds.
    pub faults_ms: u64,
    pub rates: FaultRates,
    /// Faults at given times after the cluster has formed.
    pub script: Vec<TimedFault>,
    /// The time limit for healing after the last fault, in milliseconds.
    pub heal_ms: u64,
    /// A fault during a migration of slots of the first primary.
    pub step_fault: Option<StepFault>,
    /// A deliberate bug, which the checkers must find.
    pub sabotage: Option<Sabotage>,
}

/// The way in which the cluster forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Formation {
    /// Every node starts from a nodes.conf that contains all nodes.
    Ready,
    /// Nodes start empty. SET-CONFIG-EPOCH, ADDSLOTS, MEET and REPLICATE join them.
    Commands,
}

/// The average number of faults of each kind in ten seconds, and the permanent quality of the network.
#[derive(Clone, Copy, Debug, Default)]
pub struct FaultRates {
    pub crashes: u64,
    /// Containers that return quickly, without files or at other addresses. The nodes then announce host names.
    pub recreations: u64,
    /// Crashes right after a node has sent a vote.
    pub crashes_after_vote: u64,
    /// Partitions between random groups, in one or both directions.
    pub partitions: u64,
    pub hangs: u64,
    /// Executors that are busy with a long command.
    pub long_commands: u64,
    pub full_disks: u64,
    /// Periods with many lost, late and duplicate messages and refused connections.
    pub storms: u64,
    /// CLUSTER FAILOVER, plain or FORCE, at a random node.
    pub manual_failovers: u64,
    /// Migrations of slots from random nodes. Nothing happens if the node is a replica.
    pub migrations: u64,
    /// The probability in percent that a node crashes after it has sent a migration message.
    pub crashes_in_migration: u64,
    /// Lost messages per million, during the whole run.
    pub loss_ppm: u64,
    /// Duplicate messages per million, during the whole run.
    pub duplicates_ppm: u64,
    /// Whether messages on one connection can overtake each other.
    pub reorder: bool,
}

/// Deliberate bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    /// The disk loses the last vote in a crash.
    DoubleVote,
}

impl Scenario {
    /// Returns a scenario without faults.
    pub fn calm(primaries: usize, replicas: usize) -> Self {
        Self {
            primaries,
            replicas,
            formation: Formation::Ready,
            config: ClusterConfig { node_timeout_ms: 2000, ..ClusterConfig::default() },
            faults_ms: 0,
            rates: FaultRates::default(),
            script: Vec::new(),
            heal_ms: 60_000,
            step_fault: None,
            sabotage: None,
        }
    }

    /// Returns a scenario that depends on a seed. The seed chooses the size, the timeouts and the faults. `nodes` overrides the
    /// size.
    pub fn random(seed: u64, nodes: Option<usize>) -> Self {
        let mut rng = Rng::new(seed ^ 0x7363_656e_6172_696f);
        let replicas = 1 + rng.index(2);
        let primaries = match nodes {
            Some(nodes) => (nodes / (replicas + 1)).max(3),
            None => 3 + rng.index(3),
        };
        let mut scenario = Self::calm(primaries, replicas);
        scenario.config.node_timeout_ms = [500, 1000, 2000, 5000][rng.index(4)];
        scenario.config.replica_validity_factor = [0, 10][rng.index(2)];
        scenario.config.require_full_coverage = rng.chance(1, 2);
        scenario.config.nodes_conf_without_auxiliary = rng.chance(1, 4);
        if rng.chance(1, 4) {
            scenario.formation = Formation::Commands;
        }
        scenario.faults_ms = 20_000 + rng.below(20_000);
        let mut some = |greatest: u64| if rng.chance(1, 3) { 0 } else { rng.below(greatest + 1) };
        scenario.rates = FaultRates {
            crashes: some(6),
            crashes_after_vote: some(4),
            partitions: some(4),
            hangs: some(2),
            long_commands: some(2),
            storms: some(2),
            manual_failovers: some(3),
            full_disks: some(3),
            migrations: 0,
            recreations: 0,
            crashes_in_migration: 0,
            loss_ppm: some(3) * 10_000,
            duplicates_ppm: some(3) * 10_000,
            reorder: false,
        };
        scenario.rates.reorder = rng.chance(1, 3);
        scenario.heal_ms = 60_000 + scenario.config.node_timeout_ms * 20;
        scenario
    }

    /// Same as [`Scenario::random`], but slots move during the whole run.
    pub fn moving(seed: u64, nodes: Option<usize>) -> Self {
        let mut scenario = Self::random(seed, nodes);
        let mut rng = Rng::new(seed ^ 0x6d6f_7669_6e67);
        scenario.rates.migrations = 10 + rng.below(40);
        scenario.rates.crashes_in_migration = [0, 1, 5, 20][rng.index(4)];
        scenario
    }

    /// Same as [`Scenario::random`], but the nodes run in containers that are replaced. No operator forces a failover.
    pub fn containers(seed: u64, nodes: Option<usize>) -> Self {
        let mut scenario = Self::random(seed, nodes);
        scenario.rates.recreations = 1 + seed % 5;
        scenario.rates.manual_failovers = 0;
        scenario.config.replica_validity_factor = ClusterConfig::default().replica_validity_factor;
        scenario
    }

    /// Returns a scenario in which half of the slots of a primary move while clients write. The fault happens at one step of
    /// the migration.
    pub fn fault_at_step(fault: StepFault) -> Self {
        let mut scenario = Self::calm(3, 1);
        scenario.faults_ms = 12_000;
        scenario.step_fault = Some(fault);
        scenario.script.push(TimedFault { at_ms: 3000, fault: Fault::MigrateSlots { node: 0 } });
        scenario
    }

    /// Returns a scenario with two elections. Two primaries crash at once. Their replicas start elections, but cannot reach
    /// each other. Every voter crashes right after its vote and starts again immediately. With [`Sabotage::DoubleVote`], some
    /// voters vote twice.
    pub fn two_elections_in_one_epoch(sabotage: Option<Sabotage>) -> Self {
        let mut scenario = Self::calm(5, 1);
        scenario.config.node_timeout_ms = 1000;
        scenario.faults_ms = 8000;
        scenario.sabotage = sabotage;
        let mut at = |at_ms, fault| scenario.script.push(TimedFault { at_ms, fault });
        for primary in [0, 1] {
            at(1000, Fault::Crash { node: primary, down_ms: None, noticed: true });
        }
        // After the agreement on the failures, the candidates can reach neither each other nor the other replicas.
        for (candidate, deaf_to) in [(5, 6..10), (6, 7..10)] {
            let (group, others) = ([candidate].into(), Some(deaf_to.collect()));
            at(2300, Fault::Partition { group, others, one_way: false, for_ms: 3000 });
        }
        for voter in 2..5 {
            at(900, Fault::CrashAfterVote { node: voter, down_ms: 5 });
        }
        scenario
    }

    pub fn nodes(&self) -> usize {
        self.primaries * (self.replicas + 1)
    }
}

pub(crate) fn share_of_slots(primaries: usize, primary: usize) -> std::ops::Range<u16> {
    let bound = |index: usize| (index * 16384 / primaries) as u16;
    bound(primary)..bound(primary + 1)
}

/// Returns a nodes.conf for each node. Each file contains all nodes.
pub(crate) fn ready_configurations(scenario: &Scenario, rng: &mut Rng) -> Vec<Option<NodesConf>> {
    let primaries = scenario.primaries;
    let ids: Vec<NodeId> = (0..scenario.nodes()).map(|_| NodeId::random(rng)).collect();
    let nodes: Vec<SavedNode> = ids
        .iter()
        .enumerate()
        .map(|(index, &id)| {
            let is_primary = index < primaries;
            let primary = ids.get(index % primaries).copied().filter(|_| !is_primary);
            SavedNode {
                id,
                host: address(index).into(),
                port: PORT,
                bus_port: PORT + BUS_PORT_OFFSET,
                hostname: None,
                human_name: None,
                zone: None,
                client: None,
                shard_id: None,
                flags: if is_primary { NodeFlags::PRIMARY } else { NodeFlags::REPLICA },
                primary,
                ping_sent_ms: 0,
                pong_received_ms: 0,
                config_epoch: if is_primary { index as u64 + 1 } else { 0 },
                connected: false,
                slots: Arc::new(if is_primary {
                    share_of_slots(primaries, index).collect()
                } else {
                    SlotSet::empty()
                }),
            }
        })
        .collect();
    (0..scenario.nodes())
        .map(|index| {
            let mut nodes = nodes.clone();
            if let Some(node) = nodes.get_mut(index) {
                node.flags.set(NodeFlags::MYSELF);
            }
            Some(NodesConf { current_epoch: primaries as u64, nodes, ..NodesConf::default() })
        })
        .collect()
}
