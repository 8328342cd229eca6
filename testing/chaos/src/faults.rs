//! The faults that a run causes in the cluster.

use crate::Outcome;
use crate::client::{PORT, ask};
use crate::cluster::{Cluster, NODE_TIMEOUT_MS, View};
use crate::network::{Network, address};
use shoal_client::wait_for;
use shoal_state_machine::Rng;
use std::fmt;
use std::time::Duration;

/// The time limit for a failover after the replica has accepted it.
const FAILOVER_LIMIT: Duration = Duration::from_secs(10);
const MOVED_SLOTS_MAX: u64 = 200;
/// A new primary is safe to kill this long after the other node of its shard has started. This is enough to copy the data.
const PROTECTED_AFTER_MS: u64 = 2000;

/// A fault or an operation on the cluster. Nodes are indexes, and times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node is killed and started again.
    Kill { node: usize, down_ms: u64 },
    /// A node is stopped with SIGTERM and started again.
    Restart { node: usize, down_ms: u64 },
    /// Both nodes of a shard are killed. They start in this order.
    KillShard { first: usize, second: usize, pause_ms: u64 },
    /// A primary is killed and started again after its replica has taken over. Then this replica is killed, and the first node
    /// must take over.
    KillAgain { primary: usize, replica: usize },
    /// A node loses its data files while it is down. If it is a primary, its replica takes over before the node returns.
    LoseData { node: usize, partner: usize },
    /// The disk of a node is full.
    FullDisk {
        node: usize,
        ms: u64,
        /// Whether the node is killed and started meanwhile. Only for replicas: a primary can lose the writes that it has
        /// acknowledged since the last successful write of its file.
        restarts: bool,
    },
    /// A node is suspended with SIGSTOP.
    Stop { node: usize, ms: u64 },
    /// A node cannot reach the other nodes, but clients can reach it.
    Isolate { node: usize, ms: u64 },
    /// A node is cut off from all nodes and clients.
    Unplug { node: usize, ms: u64 },
    /// Messages from one node to another are lost. The other direction works.
    OneWay { from: usize, to: usize, ms: u64 },
    /// The nodes below this index and the other nodes cannot reach each other.
    Split { below: usize, ms: u64 },
    /// A replica receives CLUSTER FAILOVER.
    Failover { replica: usize },
    /// Slots move from one primary to another.
    Move { from: usize, to: usize, slots: u64 },
}

impl Fault {
    /// Chooses a random fault for a cluster with this view.
    pub fn draw(rng: &mut Rng, view: &View, nodes: usize) -> Self {
        let node = rng.index(nodes);
        let other = (node + 1 + rng.index(nodes - 1)) % nodes;
        // Some times are shorter than the node timeout, and some are longer.
        let ms = 200 + rng.below(3 * NODE_TIMEOUT_MS);
        let primaries = view.primaries();
        let replicas: Vec<usize> = view.replicas.keys().copied().collect();
        let (partner, is_replica) = (view.partner(node), view.replicas.contains_key(&node));
        match rng.below(15) {
            0 | 1 => Self::Kill { node, down_ms: rng.below(3 * NODE_TIMEOUT_MS) },
            2 => Self::Stop { node, ms },
            3 => Self::Isolate { node, ms },
            4 => Self::Unplug { node, ms },
            5 => Self::OneWay { from: node, to: other, ms },
            6 => Self::Split { below: 1 + rng.index(nodes - 1), ms },
            7 => match rng.choose(&replicas) {
                Some(&replica) => Self::Failover { replica },
                None => Self::Stop { node, ms },
            },
            8 => Self::Restart { node, down_ms: rng.below(3 * NODE_TIMEOUT_MS) },
            9 => Self::FullDisk { node, ms, restarts: is_replica && rng.chance(1, 2) },
            10 => match partner {
                Some(second) => {
                    Self::KillShard { first: node, second, pause_ms: rng.below(3 * NODE_TIMEOUT_MS) }
                }
                None => Self::Stop { node, ms },
            },
            11 => match view.replicas.get(&node) {
                Some(&primary) => Self::KillAgain { primary, replica: node },
                None => Self::FullDisk { node, ms, restarts: false },
            },
            12 => match partner {
                Some(partner) => Self::LoseData { node, partner },
                None => Self::Stop { node, ms },
            },
            _ => {
                let from = rng.index(primaries.len());
                let to = (from + 1 + rng.index(primaries.len().saturating_sub(1))) % primaries.len().max(1);
                Self::Move { from: primaries[from], to: primaries[to], slots: 1 + rng.below(MOVED_SLOTS_MAX) }
            }
        }
    }

    /// Whether the fault can cause an unplanned failover. The new primary may lack the latest writes.
    pub const fn may_lose_writes(&self) -> bool {
        !matches!(self, Self::Failover { .. } | Self::Move { .. })
    }

    /// The nodes whose slots can change their owner twice, so that the view before and after the fault is the same.
    pub fn replaced_twice(&self) -> Vec<usize> {
        match self {
            Self::KillShard { first, second, .. } => vec![*first, *second],
            Self::KillAgain { primary, replica } => vec![*primary, *replica],
            _ => Vec::new(),
        }
    }

    /// Whether the fault is too short to cause a failover, even if the network recovers slowly.
    pub const fn is_brief(&self) -> bool {
        match self {
            Self::Kill { .. }
            | Self::Restart { .. }
            | Self::KillShard { .. }
            | Self::KillAgain { .. }
            | Self::LoseData { .. }
            | Self::Failover { .. }
            | Self::Move { .. } => false,
            Self::FullDisk { .. } => true,
            Self::Stop { ms, .. }
            | Self::Isolate { ms, .. }
            | Self::Unplug { ms, .. }
            | Self::OneWay { ms, .. }
            | Self::Split { ms, .. } => *ms <= NODE_TIMEOUT_MS / 2,
        }
    }

    /// Causes the fault, and ends it after its time.
    ///
    /// # Errors
    /// Returns a text that describes the failure.
    pub fn carry_out(&self, cluster: &mut Cluster, network: &Network) -> Outcome<()> {
        let last = |ms: &u64| std::thread::sleep(Duration::from_millis(*ms));
        match self {
            Self::Kill { node, down_ms } => {
                cluster.kill(*node);
                last(down_ms);
                cluster.start_node(*node)?;
            }
            Self::Restart { node, down_ms } => {
                cluster.stop(*node)?;
                last(down_ms);
                cluster.start_node(*node)?;
            }
            Self::KillShard { first, second, pause_ms } => {
                cluster.kill(*first);
                cluster.kill(*second);
                cluster.start_node(*first)?;
                last(pause_ms);
                cluster.start_node(*second)?;
            }
            Self::KillAgain { primary, replica } => {
                cluster.kill(*primary);
                wait_until_primary(*replica)?;
                cluster.start_node(*primary)?;
                last(&PROTECTED_AFTER_MS);
                cluster.kill(*replica);
                wait_until_primary(*primary)?;
                cluster.start_node(*replica)?;
            }
            Self::LoseData { node, partner } => {
                cluster.kill(*node);
                wait_until_primary(*partner)?;
                cluster.disk(*node).lose_data()?;
                cluster.start_node(*node)?;
            }
            Self::FullDisk { node, ms, restarts } => {
                cluster.disk(*node).fill()?;
                last(ms);
                if *restarts {
                    cluster.kill(*node);
                    cluster.start_node(*node)?;
                    last(ms);
                }
                cluster.disk(*node).free()?;
            }
            Self::Stop { node, ms } => {
                cluster.signal(*node, "STOP")?;
                last(ms);
                cluster.signal(*node, "CONT")?;
            }
            Self::Failover { replica } => {
                if ask(*replica, &["CLUSTER", "FAILOVER"]).as_deref() == Some("OK") {
                    wait_until_primary(*replica)?;
                }
            }
            Self::Move { from, to, slots } => move_slots(cluster, *from, *to, *slots)?,
            Self::Isolate { ms, .. }
            | Self::Unplug { ms, .. }
            | Self::OneWay { ms, .. }
            | Self::Split { ms, .. } => {
                self.disturb(network, cluster.len())?;
                last(ms);
                network.heal()?;
            }
        }
        Ok(())
    }

    /// Causes a fault of the network.
    fn disturb(&self, network: &Network, nodes: usize) -> Outcome<()> {
        match self {
            Self::Isolate { node, .. } => {
                let others = (0..nodes).filter(|other| other != node);
                for other in others {
                    network.block(*node, other)?;
                    network.block(other, *node)?;
                }
            }
            Self::Unplug { node, .. } => {
                network.unplug(*node)?;
            }
            Self::OneWay { from, to, .. } => {
                network.block(*from, *to)?;
            }
            Self::Split { below, .. } => {
                for low in 0..*below {
                    for high in *below..nodes {
                        network.block(low, high)?;
                        network.block(high, low)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn wait_until_primary(node: usize) -> Outcome<()> {
    let is_primary = || ask(node, &["INFO", "replication"]).filter(|info| info.contains("role:master"));
    wait_for(&format!("node {node} takes over"), FAILOVER_LIMIT, is_primary)?;
    Ok(())
}

fn move_slots(cluster: &Cluster, from: usize, to: usize, slots: u64) -> Outcome<()> {
    let name = |node| ask(node, &["CLUSTER", "MYID"]).ok_or_else(|| format!("node {node} does not answer"));
    let (from_name, to_name) = (name(from)?, name(to)?);
    let entrance = format!("{}:{PORT}", address(to));
    let count = slots.to_string();
    let words = ["reshard", &entrance, "--cluster-from", &from_name, "--cluster-to", &to_name];
    let more = ["--cluster-slots", &count, "--cluster-yes"];
    cluster.manage(&[&words[..], &more].concat()).map(drop)
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill { node, down_ms } => {
                write!(formatter, "node {node} is killed and back after {down_ms} ms")
            }
            Self::Restart { node, down_ms } => {
                write!(formatter, "node {node} ends after SIGTERM and is back after {down_ms} ms")
            }
            Self::KillShard { first, second, pause_ms } => {
                write!(
                    formatter,
                    "nodes {first} and {second} are killed; {second} is back {pause_ms} ms later"
                )
            }
            Self::KillAgain { primary, replica } => {
                write!(formatter, "node {primary} is killed and back, then node {replica}")
            }
            Self::LoseData { node, .. } => write!(formatter, "node {node} is killed and loses its data"),
            Self::FullDisk { node, ms, restarts } => {
                let more = if *restarts { ", then it is killed and starts, and this again" } else { "" };
                write!(formatter, "the disk of node {node} is full for {ms} ms{more}")
            }
            Self::Stop { node, ms } => write!(formatter, "node {node} is stopped for {ms} ms"),
            Self::Isolate { node, ms } => {
                write!(formatter, "node {node} is cut off from the others for {ms} ms")
            }
            Self::Unplug { node, ms } => write!(formatter, "node {node} is unplugged for {ms} ms"),
            Self::OneWay { from, to, ms } => {
                write!(formatter, "nothing from node {from} reaches node {to} for {ms} ms")
            }
            Self::Split { below, ms } => {
                write!(formatter, "the nodes below {below} are cut off from the rest for {ms} ms")
            }
            Self::Failover { replica } => write!(formatter, "node {replica} is asked to take over"),
            Self::Move { from, to, slots } => {
                write!(formatter, "{slots} slots move from node {from} to node {to}")
            }
        }
    }
}
