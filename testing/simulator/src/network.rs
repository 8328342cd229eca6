//! Connections between nodes, and the messages on them.

use crate::link::{Partitions, Quality};
use crate::scenario::FaultRates;
use shoal_cluster::LinkId;
use shoal_state_machine::Rng;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct End {
    pub node: usize,
    pub incarnation: u32,
    pub link: LinkId,
}

impl FaultRates {
    pub(crate) fn quality(&self) -> Quality {
        Quality {
            loss_ppm: self.loss_ppm,
            duplicates_ppm: self.duplicates_ppm,
            reorder: self.reorder,
            ..Quality::good()
        }
    }
}

#[derive(Debug)]
pub(crate) struct Network {
    pub quality: Quality,
    /// Directions in which all messages are lost. An event ends them, not the time.
    partitions: Partitions,
    /// The connections of each node. The value is the other end, and the arrival time of the last message to it.
    peers: Vec<BTreeMap<LinkId, (End, u64)>>,
}

impl Network {
    pub(crate) fn new() -> Self {
        Self { quality: Quality::good(), partitions: Partitions::default(), peers: Vec::new() }
    }

    pub(crate) fn delay_us(&self, rng: &mut Rng) -> u64 {
        self.quality.delay_us(rng)
    }

    pub(crate) fn is_blocked(&self, from: usize, to: usize) -> bool {
        self.partitions.is_blocked(from, to, 0)
    }

    /// Starts or ends a partition between a group and other nodes.
    pub(crate) fn partition(
        &mut self,
        group: &BTreeSet<usize>,
        others: &BTreeSet<usize>,
        one_way: bool,
        begins: bool,
    ) {
        for inside in group.iter().copied() {
            for outside in others.difference(group).copied() {
                self.block(inside, outside, begins);
                if !one_way {
                    self.block(outside, inside, begins);
                }
            }
        }
    }

    fn block(&mut self, from: usize, to: usize, begins: bool) {
        if begins {
            self.partitions.block(from, to, u64::MAX);
        } else {
            self.partitions.unblock(from, to);
        }
    }

    pub(crate) fn heal(&mut self) {
        self.partitions.heal();
        self.quality = Quality::good();
    }

    pub(crate) fn join(&mut self, first: End, second: End) {
        self.peers_of(first.node).insert(first.link, (second, 0));
        self.peers_of(second.node).insert(second.link, (first, 0));
    }

    fn peers_of(&mut self, node: usize) -> &mut BTreeMap<LinkId, (End, u64)> {
        if self.peers.len() <= node {
            self.peers.resize_with(node + 1, BTreeMap::new);
        }
        &mut self.peers[node]
    }

    /// Returns the arrival time and the receiver of a message on `link`. The list is empty if the message is lost, and has two
    /// entries if it is duplicated.
    pub(crate) fn carry(&mut self, now_us: u64, from: usize, link: LinkId, rng: &mut Rng) -> Vec<(u64, End)> {
        let quality = self.quality;
        let delays = [self.delay_us(rng), self.delay_us(rng)];
        let Some((peer, last_us)) = self.peers.get_mut(from).and_then(|peers| peers.get_mut(&link)) else {
            return Vec::new();
        };
        let peer_end = *peer;
        if self.partitions.is_blocked(from, peer_end.node, now_us) || rng.chance(quality.loss_ppm, 1_000_000)
        {
            return Vec::new();
        }
        let copies = if rng.chance(quality.duplicates_ppm, 1_000_000) { 2 } else { 1 };
        let mut arrivals = Vec::with_capacity(copies);
        for delay_us in delays.into_iter().take(copies) {
            let mut at_us = now_us + delay_us;
            if !quality.reorder {
                at_us = at_us.max(*last_us);
                *last_us = at_us;
            }
            arrivals.push((at_us, peer_end));
        }
        arrivals
    }

    /// Returns the other end of a connection.
    pub(crate) fn peer(&self, node: usize, link: LinkId) -> Option<End> {
        self.peers.get(node)?.get(&link).map(|&(peer, _)| peer)
    }

    /// Removes one end of a connection. Returns the other end, which must be notified, and the arrival time of the last message
    /// to it.
    pub(crate) fn close(&mut self, node: usize, link: LinkId) -> Option<(u64, End)> {
        let (peer, last_us) = self.peers.get_mut(node)?.remove(&link)?;
        Some((last_us, peer))
    }

    /// Removes all connections of a crashed node, and returns their other ends.
    pub(crate) fn close_all(&mut self, node: usize) -> Vec<End> {
        std::mem::take(self.peers_of(node)).into_values().map(|(peer, _)| peer).collect()
    }
}
