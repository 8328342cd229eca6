//! The nodes of a stream by their bases.
//!
//! Redis keeps the nodes in a compressed radix tree and shows how many nodes this tree has. The structure
//! here is different, but it reports the same number. The number depends only on the keys. The radix tree has
//! a root, and one node for each branch, each key, and each run of bytes without a branch.

use super::id_map::{IdMap, Range};
use super::node::Node;
use crate::keyspace::LAZY_FREE_EFFORT;
use crate::mover::Mover;
use crate::removal::Removal;
use crate::removed::Removed;
use crate::sharing::{Contents, Part};
use crate::types::scaled;
use shoal_formats::stream_id::StreamId;

const KEY_BYTES: u32 = 16;

/// Nodes in the order of their bases. Clones share them, and the functions that return `&mut Node` copy a
/// shared node.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    nodes: IdMap<Part<Node>>,
    radix_nodes: u64,
}

impl Default for Tree {
    fn default() -> Self {
        Self { nodes: IdMap::default(), radix_nodes: 1 }
    }
}

impl Tree {
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// The number of nodes in a compressed radix tree over the same keys.
    pub(super) fn radix_nodes(&self) -> u64 {
        self.radix_nodes
    }

    /// The approximate number of heap bytes, without the content of the nodes.
    pub(super) fn size_bytes(&self) -> usize {
        self.nodes.size_bytes()
    }

    pub(super) fn iter(&self) -> Range<'_, Part<Node>> {
        self.nodes.from(StreamId::MIN)
    }

    pub(super) fn first(&self) -> Option<(StreamId, &Part<Node>)> {
        self.nodes.first_item()
    }

    pub(super) fn first_mut(&mut self) -> Option<(StreamId, &mut Node)> {
        self.nodes.first_mut().map(|(base, node)| (base, node.edit()))
    }

    pub(super) fn last(&self) -> Option<(StreamId, &Part<Node>)> {
        self.iter().next_back()
    }

    pub(super) fn last_mut(&mut self) -> Option<(StreamId, &mut Node)> {
        self.nodes.last_mut().map(|(base, node)| (base, node.edit()))
    }

    /// The nodes in which ids from `start` to `end` may be.
    pub(super) fn range(&self, start: StreamId, end: StreamId) -> Range<'_, Part<Node>> {
        let base = self.nodes.at_or_before(start).map_or(start, |(base, _)| base);
        self.nodes.range(base, end.max(base))
    }

    pub(super) fn around(&self, id: StreamId) -> Option<(StreamId, &Part<Node>)> {
        self.nodes.at_or_before(id)
    }

    pub(super) fn around_mut(&mut self, id: StreamId) -> Option<(StreamId, &mut Node)> {
        self.nodes.at_or_before_mut(id).map(|(base, node)| (base, node.edit()))
    }

    /// The nodes whose bases are not below `start`.
    pub(super) fn from(&self, start: StreamId) -> Range<'_, Part<Node>> {
        self.nodes.from(start)
    }

    /// Inserts a node. Its base must be new.
    pub(super) fn insert(&mut self, base: StreamId, node: Node) {
        self.radix_nodes += self.radix_growth(base);
        self.nodes.insert(base, Part::new(node));
    }

    pub(super) fn remove(&mut self, base: StreamId, removal: &mut Removal<Part<Node>>) {
        if let Some(node) = self.nodes.remove(base) {
            self.radix_nodes -= self.radix_growth(base);
            removal.add(node, |node| (1, node.clone_bytes()));
        }
    }

    /// Removes the first `count` nodes. Returns those that take long to free.
    pub(super) fn remove_first(&mut self, count: usize) -> Option<Removed> {
        /// A single removal takes about as long as a new count of the radix nodes takes for this many keys.
        const KEYS_PER_REMOVAL: usize = 64;
        if count <= LAZY_FREE_EFFORT.max(self.len() / KEYS_PER_REMOVAL) {
            let mut removal = Removal::default();
            for _ in 0..count {
                self.remove(self.nodes.first()?, &mut removal);
            }
            return removal.finish();
        }
        let sample = self.iter().take(LAZY_FREE_EFFORT).map(|(_, node)| node.clone_bytes()).sum();
        let removed = self.nodes.take_first(count);
        self.radix_nodes = self.count_radix_nodes();
        let size_bytes = scaled(sample, LAZY_FREE_EFFORT, count) + removed.size_bytes();
        Some(Removed::new(removed, count, size_bytes))
    }

    /// Counts the nodes of the radix tree in one pass over the keys.
    fn count_radix_nodes(&self) -> u64 {
        // The depths at which paths begin, behind the root and behind each branch above the current key.
        let mut starts = vec![0];
        let mut count = 0;
        let mut keys = self.iter().map(|(base, _)| base).peekable();
        while let Some(key) = keys.next() {
            let next_start = keys.peek().map_or(0, |next| common_bytes(key, *next) + 1);
            // Count the key and the branches that it completes. A run of bytes may lead to each.
            let mut depth = KEY_BYTES;
            while let Some(start) = starts.pop_if(|start| *start > next_start) {
                count += 1 + u64::from(depth > start);
                depth = start - 1;
            }
            count += 1 + u64::from(depth > next_start);
            if starts.last() != Some(&next_start) {
                starts.push(next_start);
            }
        }
        count.max(1)
    }

    /// The number of nodes that a new key adds to the radix tree.
    fn radix_growth(&self, key: StreamId) -> u64 {
        let lower = self.before(key);
        let upper = self.nodes.from(key).next().map(|(base, _)| base);
        let shared = |other: Option<StreamId>| other.map(|other| (common_bytes(key, other), other));
        // The key leaves the path to its nearest neighbour after `depth` bytes.
        let Some((depth, neighbour)) = shared(lower).max(shared(upper)) else {
            // The root becomes a run that leads to the one key.
            return 1;
        };
        // The key itself, and a run of bytes to it unless it directly follows the branch.
        let own = 1 + u64::from(depth + 1 < KEY_BYTES);
        let (first, last) = subtree(neighbour, depth + 1);
        let after = self.nodes.from(last).map(|(base, _)| base).find(|&base| base != last);
        let outside =
            [self.before(first), after].into_iter().flatten().map(|base| common_bytes(neighbour, base));
        let branch = outside.max();
        if branch == Some(depth) {
            return own;
        }
        // The path of the neighbour has a run from `start` to `end` here. A new branch cuts it in two.
        let start = branch.map_or(0, |branch| branch + 1);
        let end = self.branch_below(first, last);
        own + u64::from(depth > start) + u64::from(end > depth + 1)
    }

    /// The last key below this one.
    fn before(&self, key: StreamId) -> Option<StreamId> {
        let mut keys = self.nodes.range(StreamId::MIN, key).map(|(base, _)| base).rev();
        keys.find(|&base| base != key)
    }

    /// The number of bytes that all keys from `first` to `last` share at their beginning.
    /// Their paths branch or end there.
    fn branch_below(&self, first: StreamId, last: StreamId) -> u32 {
        let mut keys = self.nodes.range(first, last).map(|(base, _)| base);
        match (keys.next(), keys.next_back()) {
            (Some(least), Some(greatest)) => common_bytes(least, greatest),
            _ => KEY_BYTES,
        }
    }

    pub(super) fn move_blocks(&mut self, at: u64, mover: &mut Mover<'_>) -> Option<u64> {
        self.nodes.move_run(at, mover, Node::move_block)
    }
}

/// The bytes that two keys have in common at their beginning.
fn common_bytes(one: StreamId, other: StreamId) -> u32 {
    (one.as_number() ^ other.as_number()).leading_zeros() / 8
}

/// The least and the greatest key with the first `length` bytes of this one.
fn subtree(key: StreamId, length: u32) -> (StreamId, StreamId) {
    let rest = u128::MAX.checked_shr(8 * length).unwrap_or(0);
    (StreamId::of_number(key.as_number() & !rest), StreamId::of_number(key.as_number() | rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the nodes of a compressed radix tree over sorted keys.
    fn model(keys: &[[u8; 16]], depth: usize) -> u64 {
        if depth == 16 {
            return 1;
        }
        let last = keys[keys.len() - 1];
        let common = keys[0].iter().zip(last).take_while(|(one, other)| **one == *other).count();
        if common > depth {
            // A run of bytes without branching.
            return 1 + model(keys, common);
        }
        1 + keys
            .chunk_by(|one, other| one[depth] == other[depth])
            .map(|part| model(part, depth + 1))
            .sum::<u64>()
    }

    #[test]
    fn the_number_of_radix_nodes_follows_the_keys() {
        let mut rng = shoal_state_machine::Rng::new(11);
        for spread in [3, 200, 300, 70_000, u64::MAX] {
            let mut tree = Tree::default();
            for step in 0..400 {
                let id = StreamId::new(rng.below(spread), rng.below(spread) & rng.next_u64());
                if tree.len() > 0 && (step % 3 == 2 || tree.nodes.get(id).is_some()) {
                    let index = rng.index(tree.len());
                    let base = tree.iter().nth(index).unwrap().0;
                    tree.remove(base, &mut Removal::default());
                } else {
                    tree.insert(id, Node::new(&[b"f", b"v"]));
                }
                let keys: Vec<_> = tree.iter().map(|(id, _)| id.as_number().to_be_bytes()).collect();
                let expected = if keys.is_empty() { 1 } else { model(&keys, 0) };
                assert_eq!((tree.radix_nodes(), tree.count_radix_nodes()), (expected, expected), "{keys:?}");
            }
        }
    }
}
