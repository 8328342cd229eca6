//! A VECTOR field. A JSON document can have several vectors, and its distance is that of the nearest one.

use crate::definition::Vectors;
use crate::storage::{Blobs, Paged, varint};
use shoal_hnsw::{Element, Graph, Metric, NodeId, Space, Vector};
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Clone, Debug)]
pub struct VectorField {
    pub graph: Graph,
    /// A flat field never links its nodes.
    pub is_flat: bool,
    /// The document of each node.
    pub owners: Paged<u32>,
    nodes: Blobs,
}

impl VectorField {
    pub fn new(options: &Vectors) -> Self {
        Self {
            graph: Graph::new(space(options), options.links, options.ef_construction),
            is_flat: options.algorithm == "FLAT",
            owners: Paged::default(),
            nodes: Blobs::default(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.graph.size_bytes() + self.owners.size_bytes() + self.nodes.size_bytes()
    }

    pub fn unlinked_len(&self) -> usize {
        if self.is_flat { 0 } else { self.graph.unlinked_len() }
    }

    pub fn nodes(&self, id: u32) -> impl Iterator<Item = NodeId> {
        varint::all(self.nodes.at(id)).map(|node| node as NodeId)
    }

    pub fn distance(&self, query: &Vector, id: u32) -> Option<f32> {
        self.nodes(id).filter_map(|node| self.graph.distance(query, node)).reduce(f32::min)
    }

    /// Replaces the vectors that differ. Returns the work in nanoseconds.
    pub fn set(&mut self, id: u32, key: &[u8], vectors: &[Vector]) -> usize {
        let mut kept: Vec<_> = self.nodes(id).map(Some).collect();
        let mut distances = vectors.len();
        for (at, place) in kept.iter_mut().enumerate() {
            if let Some(node) =
                place.take_if(|node| !vectors.get(at).is_some_and(|new| self.graph.holds(*node, new)))
            {
                // The repair compares the pairs of neighbours.
                distances += self.graph.links(node).map(|level| level.len().pow(2) / 2).sum::<usize>();
                self.graph.remove(node);
                self.owners.set(node, 0);
            }
        }
        let mut nodes = Vec::new();
        for (at, vector) in vectors.iter().enumerate() {
            let add = || self.graph.add(vector, xxh3_64_with_seed(key, at as u64));
            let node = kept.get(at).copied().flatten().unwrap_or_else(add);
            self.owners.set(node, id);
            varint::push(&mut nodes, node);
        }
        self.nodes.set(id, &nodes);
        distances * self.graph.space().distance_ns()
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
