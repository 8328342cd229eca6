//! The faults of a run with `--durability`. Each is within the promise of the level.
//!
//! Below `disk`, a killed node can lose data. So a fault kills at most one member of a shard.

use super::harm::Harm;
use crate::Outcome;
use crate::client::{PORT, ask, open};
use crate::cluster::{Cluster, Durability, NODE_TIMEOUT_MS, View};
use crate::faults::Fault as Plain;
use crate::load::Common;
use crate::network::{Network, address};
use crate::run::Settings;
use shoal_client::wait_for;
use shoal_protocol::cluster_nodes::parse_node;
use shoal_state_machine::Rng;
use std::fmt;
use std::time::Duration;

const MOVED_SLOTS_MAX: u64 = 1500;
const SLOTS_BY_KEYS_MAX: u16 = 100;
/// The time limit for the start of a migration, and for its end.
const MOVE_LIMIT: Duration = Duration::from_secs(30);
/// A migration of the few keys of a run takes about this long.
const MOVE_MS: u64 = 30;
/// Clients stay with a node for this long after its fault, while it may still believe that it is the primary.
const LINGER_MS: u64 = 300;

/// A fault or an operation on the cluster. Nodes are indexes, and times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A fault of the ordinary run.
    Plain(Plain),
    /// A primary and a part of its replicas are cut off from the other nodes. Half of the clients reach only this primary.
    CutOff {
        primary: usize,
        replicas: Vec<usize>,
        ms: u64,
    },
    /// A primary is suspended. Half of the clients reach only this primary, so their requests wait when it resumes.
    Suspend {
        primary: usize,
        ms: u64,
    },
    /// Packets are lost from the first node of each pair to the second.
    Block {
        links: Vec<(usize, usize)>,
        ms: u64,
    },
    /// A replica is cut off and misses writes. It returns at the moment at which its primary is killed.
    KillAhead {
        primary: usize,
        replica: usize,
        behind_ms: u64,
        down_ms: u64,
    },
    /// Nodes are killed at once. They start in this order.
    KillAll {
        nodes: Vec<usize>,
        pause_ms: u64,
    },
    /// A node is killed and starts without its append-only files.
    LoseData {
        node: usize,
        down_ms: u64,
    },
    Move(Migration),
    /// Slots move key by key, with the commands of `redis-cli`.
    MoveKeys(Migration),
    Harm(Harm),
    /// A fault hits the source or the target soon after the start of a migration.
    MoveAnd {
        migration: Migration,
        after_ms: u64,
        fault: Plain,
    },
}

/// A range of slots that CLUSTER MIGRATESLOTS moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migration {
    from: usize,
    to: usize,
    first: u16,
    last: u16,
}

impl Fault {
    /// Returns a fault that loses writes without durability. Every run begins with it, so that a short run proves something.
    pub fn first(rng: &mut Rng, view: &View) -> Self {
        let primary = draw_shard(rng, view)[0];
        Self::CutOff { primary, replicas: Vec::new(), ms: 4 * NODE_TIMEOUT_MS }
    }

    /// Chooses a random fault for a healthy cluster with this view.
    pub fn draw(rng: &mut Rng, view: &View, settings: &Settings) -> Self {
        let mut shard = draw_shard(rng, view);
        if rng.chance(2, 5) {
            return Self::Harm(Harm::draw(rng, view, shard, settings));
        }
        let (primary, replica) = (shard[0], shard[1]);
        // Half of the faults of single nodes hit a primary.
        let node = if rng.chance(1, 2) { primary } else { replica };
        let ms = 200 + rng.below(4 * NODE_TIMEOUT_MS);
        // Some nodes are back before the cluster has replaced them.
        let down_ms = if rng.chance(1, 3) { 0 } else { rng.below(2 * NODE_TIMEOUT_MS) };
        let kinds = if settings.durability == Some(Durability::Disk) { 21 } else { 17 };
        match rng.below(kinds) {
            0 | 1 => Self::CutOff { primary, replicas: Vec::new(), ms },
            2 => Self::CutOff { primary, replicas: vec![replica], ms },
            3 => Self::Suspend { primary, ms },
            4 => Self::Plain(Plain::Stop { node, ms }),
            5 | 6 => Self::Plain(Plain::Kill { node, down_ms }),
            7 => Self::Plain(Plain::Restart { node, down_ms }),
            8 => Self::Plain(Plain::Unplug { node, ms }),
            9 => Self::Plain(Plain::Split { below: 1 + rng.index(settings.nodes - 1), ms }),
            10 | 11 => {
                let others = if rng.chance(1, 2) { shard } else { (0..settings.nodes).collect() };
                let is_outgoing = rng.chance(1, 2);
                let link = |other| if is_outgoing { (node, other) } else { (other, node) };
                Self::Block {
                    links: others.into_iter().filter(|&other| other != node).map(link).collect(),
                    ms,
                }
            }
            12 => Self::KillAhead { primary, replica, behind_ms: 200 + rng.below(NODE_TIMEOUT_MS), down_ms },
            13 => Self::Plain(Plain::Failover { replica }),
            14 => {
                let migration = Migration::draw(rng, view);
                let last = migration.last.min(migration.first + SLOTS_BY_KEYS_MAX);
                Self::MoveKeys(Migration { last, ..migration })
            }
            15 => Self::Move(Migration::draw(rng, view)),
            16 => {
                let migration = Migration::draw(rng, view);
                let node = if rng.chance(1, 2) { migration.from } else { migration.to };
                let fault =
                    if rng.chance(1, 2) { Plain::Kill { node, down_ms } } else { Plain::Stop { node, ms } };
                Self::MoveAnd { migration, after_ms: rng.below(MOVE_MS), fault }
            }
            17 => Self::LoseData { node, down_ms },
            kind => {
                if kind == 18 {
                    shard = (0..settings.nodes).collect();
                }
                rng.shuffle(&mut shard);
                Self::KillAll { pause_ms: down_ms / shard.len() as u64, nodes: shard }
            }
        }
    }

    /// Causes the fault, and ends it after its time.
    pub fn carry_out(&self, cluster: &mut Cluster, network: &Network, common: &Common) -> Outcome<()> {
        let last = |ms: u64| std::thread::sleep(Duration::from_millis(ms));
        let block =
            |links: &[(usize, usize)]| links.iter().try_for_each(|&(from, to)| network.block(from, to));
        match self {
            Self::Plain(fault) => fault.carry_out(cluster, network)?,
            Self::CutOff { primary, replicas, ms } => {
                common.divide_clients(Some(*primary));
                block(&links_around(&[&[*primary], &replicas[..]].concat(), cluster.len()))?;
                last(*ms);
                network.heal()?;
                last(LINGER_MS);
                common.divide_clients(None);
            }
            Self::Suspend { primary, ms } => {
                common.divide_clients(Some(*primary));
                Plain::Stop { node: *primary, ms: *ms }.carry_out(cluster, network)?;
                last(LINGER_MS);
                common.divide_clients(None);
            }
            Self::Block { links, ms } => {
                block(links)?;
                last(*ms);
                network.heal()?;
            }
            Self::KillAhead { primary, replica, behind_ms, down_ms } => {
                block(&links_around(&[*replica], cluster.len()))?;
                last(*behind_ms);
                cluster.kill(*primary);
                network.heal()?;
                last(*down_ms);
                cluster.start_node(*primary)?;
            }
            Self::KillAll { nodes, pause_ms } => {
                // `kill` waits for the end of a process. The others must not see that end.
                nodes.iter().try_for_each(|&node| cluster.signal(node, "STOP"))?;
                nodes.iter().for_each(|&node| cluster.kill(node));
                for &node in nodes {
                    last(*pause_ms);
                    cluster.start_node(node)?;
                }
            }
            Self::LoseData { node, down_ms } => {
                cluster.kill(*node);
                cluster.disk(*node).lose_data()?;
                last(*down_ms);
                cluster.start_node(*node)?;
            }
            Self::Harm(harm) => harm.carry_out(cluster, network, common)?,
            Self::MoveKeys(migration) => migration.move_keys(cluster.settings().variety.databases())?,
            Self::Move(migration) => {
                migration.start()?;
                wait_for("the target owns the slots", MOVE_LIMIT, || migration.is_complete())?;
            }
            Self::MoveAnd { migration, after_ms, fault } => {
                migration.start()?;
                last(*after_ms);
                fault.carry_out(cluster, network)?;
            }
        }
        Ok(())
    }
}

impl Migration {
    /// Takes slots from the primary that has most. So no primary loses its last slot.
    fn draw(rng: &mut Rng, view: &View) -> Self {
        let mut primaries = view.primaries();
        primaries.sort_by_cached_key(|&primary| view.slots(primary).count());
        let from = primaries.pop().unwrap_or_default();
        let own: Vec<_> = view.ranges.iter().filter(|&&(_, _, owner)| owner == from).collect();
        let &(first, last, _) = own[rng.index(own.len())];
        let last = last.min(first + rng.below(MOVED_SLOTS_MAX) as u16);
        Self { from, to: primaries[rng.index(primaries.len())], first, last }
    }

    fn start(&self) -> Outcome<()> {
        let target = ask(self.to, &["CLUSTER", "MYID"]).ok_or("the target does not answer")?;
        let (first, last) = (self.first.to_string(), self.last.to_string());
        let words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &first, &last, "NODE", &target];
        match ask(self.from, &words).ok_or("the source does not answer")? {
            reply if reply == "OK" => Ok(()),
            reply => Err(format!("CLUSTER MIGRATESLOTS: {reply}")),
        }
    }

    fn move_keys(&self, databases: usize) -> Outcome<()> {
        let mut source = open(self.from).ok_or("the source does not answer")?;
        let mut target = open(self.to).ok_or("the target does not answer")?;
        let from = source.text(&["CLUSTER", "MYID"])?;
        let to = target.text(&["CLUSTER", "MYID"])?;
        let host = address(self.to).to_string();
        for slot in (self.first..=self.last).map(|slot| slot.to_string()) {
            target.text(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &from])?;
            source.text(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &to])?;
            for database in (0..databases).map(|database| database.to_string()) {
                source.text(&["SELECT", &database])?;
                let keys = source.call(&["CLUSTER", "GETKEYSINSLOT", &slot, "1000"])?;
                for key in keys.as_elements().unwrap_or_default().iter().filter_map(|key| key.as_text()) {
                    source.text(&["MIGRATE", &host, &PORT.to_string(), &key, &database, "5000"])?;
                }
            }
            target.text(&["CLUSTER", "SETSLOT", &slot, "NODE", &to])?;
            source.text(&["CLUSTER", "SETSLOT", &slot, "NODE", &to])?;
        }
        Ok(())
    }

    fn is_complete(&self) -> bool {
        let table = ask(self.to, &["CLUSTER", "NODES"]).unwrap_or_default();
        let myself = table.lines().filter_map(parse_node).find(|node| node.has_flag("myself"));
        myself.is_some_and(|node| node.slots.contains(&self.first))
    }
}

/// Returns the links between a group and the other nodes, in both directions.
pub fn links_around(group: &[usize], nodes: usize) -> Vec<(usize, usize)> {
    let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    pairs.filter(|(from, to)| group.contains(from) != group.contains(to)).collect()
}

/// Returns a random primary, followed by its replicas in a random order.
fn draw_shard(rng: &mut Rng, view: &View) -> Vec<usize> {
    let primaries = view.primaries();
    let primary = primaries[rng.index(primaries.len())];
    let mut shard: Vec<usize> = std::iter::once(primary).chain(view.replicas_of(primary)).collect();
    rng.shuffle(&mut shard[1..]);
    shard
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(fault) => fault.fmt(formatter),
            Self::CutOff { primary, replicas, ms } => {
                let replicas: String =
                    replicas.iter().map(|replica| format!("replica {replica} and ")).collect();
                write!(formatter, "primary {primary} is cut off with {replicas}its clients for {ms} ms")
            }
            Self::Suspend { primary, ms } => {
                write!(formatter, "primary {primary} is stopped for {ms} ms, and its clients stay")
            }
            Self::Block { links, ms } => {
                write!(formatter, "the directions {links:?} are blocked for {ms} ms")
            }
            Self::KillAhead { primary, replica, behind_ms, down_ms } => write!(
                formatter,
                "replica {replica} misses {behind_ms} ms, then primary {primary} is killed and back after {down_ms} ms"
            ),
            Self::KillAll { nodes, pause_ms } => {
                write!(formatter, "nodes {nodes:?} are killed at once and start {pause_ms} ms apart")
            }
            Self::LoseData { node, down_ms } => {
                write!(formatter, "node {node} is killed and back without its data after {down_ms} ms")
            }
            Self::Harm(harm) => harm.fmt(formatter),
            Self::MoveKeys(migration) => write!(formatter, "{migration}, key by key"),
            Self::Move(migration) => migration.fmt(formatter),
            Self::MoveAnd { migration, after_ms, fault } => {
                write!(formatter, "{migration}, and after {after_ms} ms {fault}")
            }
        }
    }
}

impl fmt::Display for Migration {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, to, first, last } = self;
        write!(formatter, "slots {first} to {last} move from node {from} to node {to}")
    }
}
