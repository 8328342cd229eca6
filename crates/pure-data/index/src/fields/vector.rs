//! A VECTOR field. A JSON document can have several vectors, and its distance is that of the nearest one.
//!
//! The removal of a linked node repairs the graph, which is slow. So one change removes only a few of them.
//! The others become *orphans*. Queries ignore orphans, and later slices remove them.

use crate::definition::Vectors;
use crate::storage::{Blobs, END, Paged, Tree};
use shoal_hnsw::{Element, Graph, Metric, Neighbour, NodeId, Space, Vector};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The work for one id in the list of a document.
const RENUMBER_NS: usize = 20;
/// The work to find a vector among the old ones of its document.
const MATCH_NS: usize = 100;
/// The most linked nodes that one change removes at once.
const REPAIRS_MAX: usize = 4;
/// The work to remove a linked node, without its distances.
const REMOVAL_NS: usize = 10_000;
/// The error of a few operations with single precision on numbers near 1.
const ROUNDING: f32 = 1e-6;
/// The same for the sums of a vector with double precision.
const DOUBLE_ROUNDING: f32 = 1e-13;

#[derive(Clone, Debug)]
pub struct VectorField {
    pub graph: Graph,
    /// A flat field never links its nodes.
    pub is_flat: bool,
    /// The document of each node, or [`END`] for an orphan.
    pub owners: Paged<u32>,
    orphans: Tree<NodeId>,
    nodes: Blobs,
}

impl VectorField {
    pub fn new(options: &Vectors) -> Self {
        Self {
            graph: Graph::new(space(options), options.links, options.ef_construction),
            is_flat: options.algorithm == "FLAT",
            owners: Paged::default(),
            orphans: Tree::default(),
            nodes: Blobs::default(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        size_of::<Self>()
            + self.graph.size_bytes()
            + self.owners.size_bytes()
            + self.orphans.size_bytes()
            + self.nodes.size_bytes()
    }

    /// The number of vectors that belong to documents.
    pub fn len(&self) -> usize {
        self.graph.len() - self.orphans.len()
    }

    pub fn has_orphans(&self) -> bool {
        self.orphans.len() > 0
    }

    pub fn owner(&self, node: NodeId) -> Option<u32> {
        Some(self.owners.at(node)).filter(|id| *id != END)
    }

    pub fn unlinked_len(&self) -> usize {
        if self.is_flat { 0 } else { self.graph.unlinked_len() }
    }

    pub fn nodes(&self, id: u32) -> impl Iterator<Item = NodeId> {
        self.nodes.at(id).as_chunks().0.iter().copied().map(NodeId::from_le_bytes)
    }

    /// The node at a position among the vectors of a document.
    pub fn node(&self, id: u32, position: usize) -> Option<NodeId> {
        self.nodes.at(id).as_chunks().0.get(position).copied().map(NodeId::from_le_bytes)
    }

    /// Whether distances have double precision. Those of the graph's searches never have it.
    pub fn is_double(&self) -> bool {
        self.graph.space().element() == Element::F64
    }

    pub fn distance(&self, query: &Vector, id: u32) -> Option<f64> {
        let distance = |node| Some(self.corrected(query, node, self.graph.precise_distance(query, node)?));
        self.nodes(id).filter_map(distance).reduce(f64::min)
    }

    /// The distance that a client gets for a result of the graph.
    pub fn reported_distance(&self, query: &Vector, near: Neighbour) -> f64 {
        let precise = if self.is_double() { self.graph.precise_distance(query, near.node) } else { None };
        self.corrected(query, near.node, precise.unwrap_or(near.distance.into()))
    }

    /// Compares in the precision of the distance.
    pub fn is_within(&self, distance: f64, radius: f64) -> bool {
        if self.is_double() { distance <= radius } else { distance as f32 <= radius as f32 }
    }

    /// Returns 0 if only rounding makes a distance negative, or separates identical vectors.
    fn corrected(&self, query: &Vector, node: NodeId, distance: f64) -> f64 {
        let is_zero =
            distance.abs() <= self.rounding_max().into() && (distance < 0.0 || self.graph.holds(node, query));
        if is_zero { 0.0 } else { distance }
    }

    /// The largest distance that counts as an error of rounding.
    pub fn rounding_max(&self) -> f32 {
        let space = self.graph.space();
        match space.metric() {
            Metric::L2 => 0.0,
            _ if self.is_double() => DOUBLE_ROUNDING,
            // Larger differences can be real, because the length of a vector counts.
            Metric::InnerProduct => ROUNDING,
            Metric::Cosine => ROUNDING + space.dimension() as f32 * f32::EPSILON,
        }
    }

    /// Replaces the vectors that differ. A vector keeps its node at any position.
    /// Returns the work in nanoseconds.
    pub fn set(&mut self, id: u32, key: &[u8], vectors: &[Vector]) -> usize {
        let mut old = BTreeSet::from_iter(self.nodes(id).map(|node| (self.graph.fingerprint(node), node)));
        let work_ns = (old.len() + vectors.len()) * (MATCH_NS + self.graph.space().distance_ns());
        let mut nodes = Vec::with_capacity(vectors.len());
        for vector in vectors {
            let fingerprint = vector.fingerprint();
            let next = old.range((Some(fingerprint), 0)..).next().copied();
            if let Some(kept) = next.filter(|(_, node)| self.graph.holds(*node, vector)) {
                old.remove(&kept);
                nodes.push(kept.1);
            } else {
                // Several vectors of one key need different seeds.
                // All of them can arrive at the same position.
                let seed = xxh3_64_with_seed(key, if vectors.len() > 1 { fingerprint } else { 0 });
                let node = self.graph.add(vector, seed);
                self.owners.set(node, id);
                nodes.push(node);
            }
        }
        self.set_nodes(id, &nodes);
        let (mut removed, linked): (Vec<_>, Vec<_>) =
            old.into_iter().map(|(_, node)| node).partition(|node| self.graph.links(*node).len() == 0);
        removed.extend(linked.iter().take(REPAIRS_MAX));
        for &node in linked.iter().skip(REPAIRS_MAX) {
            self.owners.set(node, END);
            self.orphans.insert(node, ());
        }
        work_ns + self.remove(removed)
    }

    /// Returns the work in nanoseconds, or `None` if no orphan is left.
    pub fn remove_orphan(&mut self) -> Option<usize> {
        let node = self.orphans.first(|_| false)?.0;
        self.orphans.remove(node);
        Some(REMOVAL_NS + self.remove(vec![node]))
    }

    /// Removes nodes that no document lists. The last nodes get their ids. Returns the work in nanoseconds.
    fn remove(&mut self, mut nodes: Vec<NodeId>) -> usize {
        // The descending order moves only nodes that stay. Such a node can move several times.
        nodes.sort_unstable();
        let mut old_ids = BTreeMap::new();
        let mut work_ns = 0;
        for node in nodes.into_iter().rev() {
            let last = self.graph.id_limit() - 1;
            work_ns += self.repair_ns(node);
            self.graph.swap_remove(node);
            if self.owner(last).is_none() && node != last {
                self.orphans.remove(last);
                self.orphans.insert(node, ());
            } else if node != last {
                let old = old_ids.remove(&last).unwrap_or(last);
                old_ids.insert(node, old);
            }
            self.owners.set(node, self.owners.at(last));
            self.owners.set(last, 0);
        }
        let new_ids = BTreeMap::from_iter(old_ids.into_iter().map(|(new, old)| (old, new)));
        for owner in BTreeSet::from_iter(new_ids.values().map(|node| self.owners.at(*node))) {
            let nodes = Vec::from_iter(self.nodes(owner).map(|node| *new_ids.get(&node).unwrap_or(&node)));
            self.set_nodes(owner, &nodes);
            work_ns += nodes.len() * RENUMBER_NS;
        }
        work_ns
    }

    fn set_nodes(&mut self, id: u32, nodes: &[NodeId]) {
        self.nodes.set(id, &Vec::from_iter(nodes.iter().flat_map(|node| node.to_le_bytes())));
    }

    /// The work to unlink a node. The repair compares the pairs of its neighbours.
    fn repair_ns(&self, node: NodeId) -> usize {
        let pairs: usize = self.graph.links(node).map(|level| level.len().pow(2) / 2).sum();
        pairs * self.graph.space().distance_ns()
    }
}

pub fn space(options: &Vectors) -> Space {
    let element = match options.element {
        "FLOAT64" => Element::F64,
        "FLOAT16" => Element::F16,
        "BFLOAT16" => Element::BF16,
        "INT8" => Element::I8,
        "UINT8" => Element::U8,
        _ => Element::F32,
    };
    let metric = match options.metric {
        "IP" => Metric::InnerProduct,
        "COSINE" => Metric::Cosine,
        _ => Metric::L2,
    };
    Space::new(element, metric, options.dimension).expect("the parser has checked the dimension")
}
