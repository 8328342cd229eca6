//! A merging t-digest (Dunning and Ertl, 2019), with the capacity that Redis has.
//!
//! Redis keeps new observations apart, and compresses before each read and each save. Here, an observation
//! becomes a node at its sorted position at once, and a read compresses only a copy. So reads change nothing,
//! and a snapshot has exactly the nodes that give the answers.

mod estimates;
mod nodes;
mod stored;
#[cfg(test)]
mod tests;

pub(crate) use stored::TYPE;

use crate::math::ln;
use nodes::{Node, Nodes};
use std::borrow::Cow;

pub(crate) const COMPRESSION_MAX: u64 = u32::MAX as u64;
/// The most observations. Snapshots store weights as doubles, which are exact up to this number.
pub(crate) const WEIGHT_MAX: u64 = 1 << 53;
/// A merged node is this many times lighter than in Redis, where it can have a fifth of all observations.
/// The merged nodes then take about a third of the capacity.
const FINENESS: f64 = 4.0;

#[derive(Clone, Debug)]
pub(crate) struct TDigest {
    compression: u64,
    nodes: Nodes,
    min: f64,
    max: f64,
    compressions: u64,
    /// The nodes and the weight after the last compression or load. Only TDIGEST.INFO uses them.
    merged: (u64, u64),
}

/// The most nodes for this compression.
pub(crate) fn capacity(compression: u64) -> u64 {
    6 * compression + 10
}

/// The memory of a full digest.
pub(crate) fn full_bytes(compression: u64) -> u64 {
    capacity(compression) * size_of::<Node>() as u64
}

impl TDigest {
    /// The compression must be from 1 to [`COMPRESSION_MAX`].
    pub fn new(compression: u64) -> Self {
        Self {
            compression,
            nodes: Nodes::default(),
            min: f64::MAX,
            max: f64::MIN,
            compressions: 0,
            merged: (0, 0),
        }
    }

    pub fn compression(&self) -> u64 {
        self.compression
    }

    pub fn compressions(&self) -> u64 {
        self.compressions
    }

    pub fn node_count(&self) -> u64 {
        self.nodes.len()
    }

    /// The number of observations.
    pub fn weight(&self) -> u64 {
        self.nodes.weight()
    }

    /// The nodes and the weight after the last compression.
    pub fn merged(&self) -> (u64, u64) {
        self.merged
    }

    /// The lowest and the highest observation.
    pub fn bounds(&self) -> Option<(f64, f64)> {
        (self.weight() > 0).then_some((self.min, self.max))
    }

    /// Adds a finite value. The weight must stay within [`WEIGHT_MAX`].
    pub fn add(&mut self, value: f64) {
        self.add_node(Node { mean: value, weight: 1 });
    }

    /// Adds the observations of another digest. The weight must stay within [`WEIGHT_MAX`].
    pub fn absorb(&mut self, other: &Self) {
        self.compress();
        other.compressed(FINENESS).into_iter().for_each(|node| self.add_node(node));
        self.widen(other.min, other.max);
    }

    /// The form for quantiles and ranks. Single observations beside a heavy node would squeeze all its
    /// weight into the narrow range between them. A digest without heavy nodes is exact.
    pub fn for_estimates(&self) -> Cow<'_, Self> {
        if self.nodes.len() == self.weight() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Self { nodes: Nodes::from_sorted(&self.compressed(FINENESS)), ..*self })
    }

    fn add_node(&mut self, node: Node) {
        if self.nodes.len() >= capacity(self.compression) - 1 {
            self.compress();
        }
        self.nodes.insert(node);
        self.widen(node.mean, node.mean);
    }

    /// Unlike `f64::min`, this gives a zero the same sign on all platforms.
    fn widen(&mut self, min: f64, max: f64) {
        self.min = if min < self.min { min } else { self.min };
        self.max = if max > self.max { max } else { self.max };
    }

    #[cold]
    fn compress(&mut self) {
        if self.weight() > 0 {
            self.nodes = Nodes::from_sorted(&self.compressed(FINENESS));
            self.compressions = self.compressions.saturating_add(1);
            self.merged = (self.nodes.len(), self.weight());
        }
    }

    /// The nodes after a compression. A second compression would not change them.
    fn compressed(&self, fineness: f64) -> Vec<Node> {
        let total = self.weight().max(2) as f64;
        let mut scale = fineness * self.compression as f64 / (std::f64::consts::TAU * total * ln(total));
        let mut nodes = merge_neighbours(self.nodes.iter(), total, scale);
        // Only a tiny compression with an enormous weight leaves no room.
        while nodes.len() as u64 >= capacity(self.compression) - 1 {
            scale /= 2.0;
            nodes = merge_neighbours(nodes.into_iter(), total, scale);
        }
        nodes
    }
}

/// Merges nodes while `weight × scale` stays within `q × (1 − q)` for the quantiles at both ends.
fn merge_neighbours(nodes: impl Iterator<Item = Node>, total: f64, scale: f64) -> Vec<Node> {
    let limit_at = |weight: u64| {
        let quantile = weight as f64 / total;
        quantile * (1.0 - quantile)
    };
    let mut merged: Vec<Node> = Vec::new();
    let mut before = 0;
    for node in nodes {
        if let Some(last) = merged.last_mut() {
            let weight = last.weight + node.weight;
            if weight as f64 * scale <= limit_at(before).min(limit_at(before + weight)) {
                let mean = last.mean + (node.mean - last.mean) * node.weight as f64 / weight as f64;
                let share = node.weight as f64 / weight as f64;
                *last = Node { mean: between(mean, last.mean, node.mean, share), weight };
                continue;
            }
            before += last.weight;
        }
        merged.push(node);
    }
    merged
}

/// Corrects a `value` that should lie at this `share` of the way from `low` to `high`. Its formula has
/// overflowed if the numbers are huge, or rounding has moved it out of the range.
fn between(value: f64, low: f64, high: f64, share: f64) -> f64 {
    let value = if value.is_finite() { value } else { low * (1.0 - share) + high * share };
    value.clamp(low, high)
}
