//! The nodes of a t-digest, sorted by their means, in runs that clones share.
//!
//! Nodes with equal means keep the order of their arrival. No result depends on the borders of the runs.

use crate::pages::part_bytes;
use shoal_protocol::block_bytes;
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};

const RUN_MAX_NODES: usize = 64;
/// The room of a run grows by this number of nodes.
const GROWTH_NODES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Node {
    /// Finite.
    pub mean: f64,
    /// The number of observations, at least 1.
    pub weight: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Nodes {
    runs: Vec<Run>,
    length: u64,
    weight: u64,
}

#[derive(Clone, Debug)]
struct Run {
    first: Node,
    weight: u64,
    nodes: Part<Block>,
}

#[derive(Clone, Debug, Default)]
struct Block(Vec<Node>);

/// A position between two nodes, or at an end.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Gap {
    /// The weight of all nodes on the left.
    pub weight: u64,
    pub left: Option<Node>,
    pub right: Option<Node>,
}

impl Nodes {
    pub fn from_sorted(nodes: &[Node]) -> Self {
        let runs: Vec<_> = nodes.chunks(RUN_MAX_NODES / 2).map(|nodes| Run::new(nodes.to_vec())).collect();
        Self { length: nodes.len() as u64, weight: runs.iter().map(|run| run.weight).sum(), runs }
    }

    pub fn len(&self) -> u64 {
        self.length
    }

    pub fn weight(&self) -> u64 {
        self.weight
    }

    pub fn iter(&self) -> impl Iterator<Item = Node> {
        self.runs.iter().flat_map(|run| &run.nodes.0).copied()
    }

    pub fn insert(&mut self, node: Node) {
        let index = self.runs.partition_point(|run| run.first.mean <= node.mean).saturating_sub(1);
        let Some(run) = self.runs.get_mut(index) else {
            *self = Self::from_sorted(&[node]);
            return;
        };
        self.length += 1;
        self.weight += node.weight;
        let nodes = &mut run.nodes.edit().0;
        if nodes.len() == nodes.capacity() {
            nodes.reserve_exact(GROWTH_NODES - nodes.len() % GROWTH_NODES);
        }
        nodes.insert(nodes.partition_point(|own| own.mean <= node.mean), node);
        run.first = nodes[0];
        run.weight += node.weight;
        if nodes.len() == RUN_MAX_NODES {
            let upper = Run::new(nodes.split_off(RUN_MAX_NODES / 2));
            nodes.shrink_to_fit();
            run.weight -= upper.weight;
            self.runs.insert(index + 1, upper);
        }
    }

    /// Finds the gap before the first node that `is_left` refuses. It gets a node and the weight before it.
    pub fn gap(&self, is_left: impl Fn(Node, u64) -> bool) -> Gap {
        let mut gap = Gap::default();
        let mut runs = &self.runs[..];
        while let [run, next, ..] = runs
            && is_left(next.first, gap.weight + run.weight)
        {
            gap.weight += run.weight;
            runs = &runs[1..];
        }
        for &node in runs.iter().flat_map(|run| &run.nodes.0) {
            if !is_left(node, gap.weight) {
                return Gap { right: Some(node), ..gap };
            }
            gap = Gap { weight: gap.weight + node.weight, left: Some(node), right: None };
        }
        gap
    }

    pub fn size_bytes(&self, samples: usize) -> usize {
        let blocks = match samples {
            0 => self.runs.iter().map(|run| run.nodes.clone_bytes()).sum(),
            _ => {
                let others = self.runs.len().saturating_sub(1);
                let first = self.runs.first().map_or(0, |run| run.nodes.clone_bytes());
                let average = (self.length as usize).checked_div(self.runs.len()).unwrap_or(0);
                first + others * (part_bytes::<Block>() + (average + GROWTH_NODES / 2) * size_of::<Node>())
            }
        };
        block_bytes(self.runs.capacity() * size_of::<Run>()) + blocks
    }

    pub fn free_effort(&self) -> usize {
        2 * self.runs.len()
    }

    /// Moves the run with this number, and returns the next number.
    pub fn move_run(&mut self, number: u64, mover: &mut Mover<'_>) -> Option<u64> {
        if number == 0 {
            mover.vector(&mut self.runs);
        }
        if let Some(Block(nodes)) = mover.enter(&mut self.runs.get_mut(number as usize)?.nodes) {
            mover.vector(nodes);
        }
        Some(number + 1)
    }
}

impl Run {
    fn new(nodes: Vec<Node>) -> Self {
        let weight = nodes.iter().map(|node| node.weight).sum();
        Self { first: nodes[0], weight, nodes: Part::new(Block(nodes)) }
    }
}

impl Contents for Block {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + block_bytes(self.0.capacity() * size_of::<Node>())
    }
}
