//! Faults from a script or from a seed.

use crate::scenario::Scenario;
use shoal_cluster::FailoverKind;
use shoal_state_machine::Rng;
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub struct TimedFault {
    /// The time in milliseconds after the cluster has formed.
    pub at_ms: u64,
    pub fault: Fault,
}

/// A fault, or a command of an operator. Nodes are numbered from 0, and primaries come first.
#[derive(Clone, Debug)]
pub enum Fault {
    /// The process crashes and starts again later.
    Crash {
        node: usize,
        /// The time until the node starts again. `None` means that it starts when all faults end.
        down_ms: Option<u64>,
        /// Whether the peers of the node see their connections break immediately.
        noticed: bool,
    },
    /// Containers are replaced. Each node is down for at most `down_ms`. Only the first one loses files.
    Recreate { nodes: Vec<usize>, down_ms: u64, loss: Loss, relocation: Relocation },
    /// The process crashes right after it sends its next vote. It starts again later.
    CrashAfterVote {
        node: usize,
        /// The time until the node starts again.
        down_ms: u64,
    },
    /// Messages between a group and other nodes are lost.
    Partition {
        group: BTreeSet<usize>,
        /// The other nodes. `None` means all nodes outside the group.
        others: Option<BTreeSet<usize>>,
        /// Whether only messages from the group are lost.
        one_way: bool,
        for_ms: u64,
    },
    /// The executor is blocked, as in DEBUG SLEEP.
    Hang { node: usize, for_ms: u64 },
    /// The executor is busy with one command. Its shell reports this to the machine.
    LongCommand { node: usize, for_ms: u64 },
    /// The node cannot write nodes.conf.
    FullDisk { node: usize, for_ms: u64 },
    /// The network is unreliable for all nodes.
    Storm {
        for_ms: u64,
        /// Lost messages per million.
        loss_ppm: u64,
        /// Duplicate messages per million.
        duplicates_ppm: u64,
        /// Refused connections per million.
        refused_ppm: u64,
        /// The maximum delay of a message.
        delay_ms: u64,
    },
    /// CLUSTER MIGRATESLOTS. Some slots of a node move to another primary.
    MigrateSlots {
        /// The source node. Nothing happens if it is not a primary with slots.
        node: usize,
    },
    ManualFailover {
        /// The node that receives the command. Primaries refuse it.
        node: usize,
        kind: FailoverKind,
    },
}

/// The files that a node lacks when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Nothing,
    /// The node has only its nodes.conf.
    Keys,
    /// The node starts with a new ID. When all faults end, it gets its nodes.conf back.
    AllFiles,
}

/// The addresses at which nodes start again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relocation {
    Same,
    New,
    Exchanged,
}

/// Returns random faults at the rates of the scenario, sorted by time.
pub(crate) fn random_faults(scenario: &Scenario, rng: &mut Rng) -> Vec<TimedFault> {
    type Make = fn(&Scenario, &mut Rng) -> Fault;
    let rates = &scenario.rates;
    let kinds: [(u64, Make); 10] = [
        (rates.crashes, crash),
        (rates.crashes_after_vote, crash_after_vote),
        (rates.partitions, partition),
        (rates.hangs, |scenario, rng| Fault::Hang {
            node: node(scenario, rng),
            for_ms: 100 + rng.below(8000),
        }),
        (rates.long_commands, |scenario, rng| Fault::LongCommand {
            node: node(scenario, rng),
            for_ms: 100 + rng.below(8000),
        }),
        (rates.storms, storm),
        (rates.manual_failovers, |scenario, rng| Fault::ManualFailover {
            node: node(scenario, rng),
            kind: if rng.chance(2, 3) { FailoverKind::Coordinated } else { FailoverKind::Force },
        }),
        (rates.full_disks, |scenario, rng| Fault::FullDisk {
            node: node(scenario, rng),
            for_ms: 100 + rng.below(8000),
        }),
        (rates.migrations, |scenario, rng| Fault::MigrateSlots { node: node(scenario, rng) }),
        (rates.recreations, recreate),
    ];
    let mut faults = Vec::new();
    for (per_ten_seconds, make) in kinds {
        for _ in 0..per_ten_seconds * scenario.faults_ms / 10_000 {
            let at_ms = rng.below(scenario.faults_ms);
            faults.push(TimedFault { at_ms, fault: make(scenario, rng) });
        }
    }
    faults.sort_by_key(|fault| fault.at_ms);
    faults
}

fn node(scenario: &Scenario, rng: &mut Rng) -> usize {
    rng.index(scenario.nodes())
}

fn crash(scenario: &Scenario, rng: &mut Rng) -> Fault {
    let down_ms = if rng.chance(1, 6) { None } else { Some(10 + rng.below(10_000)) };
    Fault::Crash { node: node(scenario, rng), down_ms, noticed: rng.chance(2, 3) }
}

fn recreate(scenario: &Scenario, rng: &mut Rng) -> Fault {
    let mut nodes: Vec<usize> = (0..scenario.nodes()).collect();
    rng.shuffle(&mut nodes);
    nodes.truncate([1, 1, 2, 3, scenario.nodes()][rng.index(5)]);
    Fault::Recreate {
        nodes,
        down_ms: [20, 300, 1000, 6000][rng.index(4)],
        loss: [Loss::Nothing, Loss::Nothing, Loss::Keys, Loss::Keys, Loss::Keys, Loss::AllFiles]
            [rng.index(6)],
        relocation: [Relocation::Same, Relocation::New, Relocation::Exchanged][rng.index(3)],
    }
}

fn crash_after_vote(scenario: &Scenario, rng: &mut Rng) -> Fault {
    Fault::CrashAfterVote { node: node(scenario, rng), down_ms: 5 + rng.below(500) }
}

fn partition(scenario: &Scenario, rng: &mut Rng) -> Fault {
    let size = 1 + rng.index(scenario.nodes() - 1);
    let mut nodes: Vec<usize> = (0..scenario.nodes()).collect();
    rng.shuffle(&mut nodes);
    nodes.truncate(size);
    let group = nodes.into_iter().collect();
    Fault::Partition { group, others: None, one_way: rng.chance(1, 3), for_ms: 100 + rng.below(12_000) }
}

fn storm(_: &Scenario, rng: &mut Rng) -> Fault {
    Fault::Storm {
        for_ms: 500 + rng.below(5000),
        loss_ppm: rng.below(500_000),
        duplicates_ppm: rng.below(200_000),
        refused_ppm: rng.below(700_000),
        delay_ms: 1 + rng.below(800),
    }
}
