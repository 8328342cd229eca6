//! The nodes in the order of their names. It holds only ids, so each name is stored once.

use shoal_hnsw::NodeId;
use shoal_protocol::size_class;
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};

/// A leaf splits when it has this many nodes.
const LEAF_NODES_MAX: usize = if cfg!(test) { 16 } else { 1024 };

#[derive(Clone, Debug, Default)]
struct Leaf(Vec<NodeId>);

impl Contents for Leaf {
    fn clone_bytes(&self) -> usize {
        size_class(size_of::<usize>() + size_of::<Self>())
            + size_class(self.0.capacity() * size_of::<NodeId>())
    }
}

/// A leaf, and an index in it. The index can be the length of the leaf.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position(usize, usize);

/// The ids of all nodes, sorted by their names and divided into leaves. No leaf is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct SortedNodes(Vec<Part<Leaf>>);

impl SortedNodes {
    /// The position of the first node for which `is_before` is false.
    pub fn seek(&self, is_before: impl Fn(NodeId) -> bool) -> Position {
        let Some((_, others)) = self.0.split_last() else { return Position(0, 0) };
        let leaf = others.partition_point(|leaf| leaf.0.last().is_some_and(|last| is_before(*last)));
        Position(leaf, self.0[leaf].0.partition_point(|node| is_before(*node)))
    }

    pub fn starting_at(&self, Position(leaf, index): Position) -> impl Iterator<Item = NodeId> + Clone {
        let first = self.0.get(leaf).map_or(&[][..], |leaf| &leaf.0[index..]);
        first.iter().chain(self.0.iter().skip(leaf + 1).flat_map(|leaf| &leaf.0)).copied()
    }

    pub fn insert(&mut self, Position(leaf, index): Position, node: NodeId) {
        if self.0.is_empty() {
            self.0.push(Part::default());
        }
        let nodes = &mut self.0[leaf].edit().0;
        nodes.insert(index, node);
        if nodes.len() == LEAF_NODES_MAX {
            let upper = Leaf(nodes.split_off(LEAF_NODES_MAX / 2));
            self.0.insert(leaf + 1, Part::new(upper));
        }
    }

    pub fn replace(&mut self, Position(leaf, index): Position, node: NodeId) {
        self.0[leaf].edit().0[index] = node;
    }

    pub fn remove(&mut self, Position(leaf, index): Position) {
        let nodes = &mut self.0[leaf].edit().0;
        nodes.remove(index);
        if nodes.is_empty() {
            self.0.remove(leaf);
        } else if nodes.len() < nodes.capacity() / 4 {
            nodes.shrink_to_fit();
        }
    }

    pub fn size_bytes(&self, samples: usize) -> usize {
        super::parts_bytes(&self.0, samples)
    }

    /// Returns false if the leaf does not exist.
    pub fn move_leaf(&mut self, index: usize, mover: &mut Mover<'_>) -> bool {
        if let Some(leaf) = super::enter_part(&mut self.0, index, mover) {
            mover.vector(&mut leaf.0);
        }
        index < self.0.len()
    }
}
