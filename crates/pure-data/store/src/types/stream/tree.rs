//! The nodes of a stream by their bases.
//!
//! Redis keeps the nodes in a compressed radix tree and shows how many nodes this tree has. The structure
//! here is different, but it reports the same number. The number depends only on the keys. The radix tree has
//! a root, and one node for each branch, each key, and each run of bytes without a branch.

use super::id_map::{IdMap, Range};
use super::node::Node;
use super::stored::StoredNode;
use crate::keyspace::LAZY_FREE_EFFORT;
use crate::mover::Mover;
use crate::removal::Removal;
use crate::removed::Removed;
use crate::types::chain::{Chain, Content, PLAIN_NODES_MAX, Place};
use crate::types::scaled;
use shoal_compression::Block;
use shoal_formats::stream_id::StreamId;

const KEY_BYTES: u32 = 16;

/// Nodes in the order of their bases. Clones share them, and the functions that return `&mut Node` copy a
/// shared node. The first and the last node are plain and untried, see [`Chain`].
#[derive(Clone, Debug)]
pub(super) struct Tree {
    nodes: IdMap<StoredNode>,
    radix_nodes: u64,
    tried: usize,
    /// No untried inner node has a lower base.
    untried_from: StreamId,
    /// The size of the last full node.
    node_bytes: u32,
    /// A node has been compressed. So the others must not keep a common block alive.
    has_cold: bool,
}

impl Default for Tree {
    fn default() -> Self {
        Self {
            nodes: IdMap::default(),
            radix_nodes: 1,
            tried: 0,
            untried_from: StreamId::MIN,
            node_bytes: 0,
            has_cold: false,
        }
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

    pub(super) fn iter(&self) -> Range<'_, StoredNode> {
        self.nodes.from(StreamId::MIN)
    }

    pub(super) fn first(&self) -> Option<(StreamId, &StoredNode)> {
        self.nodes.first_item()
    }

    pub(super) fn first_mut(&mut self) -> Option<(StreamId, &mut Node)> {
        self.nodes.first_mut().map(|(base, node)| (base, node.open()))
    }

    pub(super) fn last(&self) -> Option<(StreamId, &StoredNode)> {
        self.iter().next_back()
    }

    pub(super) fn last_mut(&mut self) -> Option<(StreamId, &mut Node)> {
        self.nodes.last_mut().map(|(base, node)| (base, node.open()))
    }

    /// The nodes in which ids from `start` to `end` may be.
    pub(super) fn range(&self, start: StreamId, end: StreamId) -> Range<'_, StoredNode> {
        let base = self.nodes.at_or_before(start).map_or(start, |(base, _)| base);
        self.nodes.range(base, end.max(base))
    }

    pub(super) fn around(&self, id: StreamId) -> Option<(StreamId, &StoredNode)> {
        self.nodes.at_or_before(id)
    }

    pub(super) fn around_mut(&mut self, id: StreamId) -> Option<(StreamId, &mut Node)> {
        let (base, node) = self.nodes.at_or_before_mut(id)?;
        if node.is_tried {
            self.tried -= 1;
            self.untried_from = self.untried_from.min(base);
        }
        Some((base, node.open()))
    }

    /// Changes one of many nodes. A compressed one stays compressed, because all of them may not fit plain.
    pub(super) fn edit_among_many(&mut self, base: StreamId, edit: impl FnOnce(&mut Node)) {
        let was_cold = self.nodes.get(base).is_some_and(|node| node.plain().is_none());
        let Some((_, node)) = self.around_mut(base) else { return };
        edit(node);
        if was_cold {
            self.close_provisionally(base.as_number());
        }
    }

    /// Compresses the newest inner node of a long stream that is being built.
    pub(super) fn shrink_newest(&mut self) {
        if self.len() > PLAIN_NODES_MAX
            && let Some((base, _)) = self.iter().nth_back(1)
        {
            self.close_provisionally(base.as_number());
        }
    }

    /// The nodes whose bases are not below `start`.
    pub(super) fn from(&self, start: StreamId) -> Range<'_, StoredNode> {
        self.nodes.from(start)
    }

    /// Inserts a node. Its base must be new.
    pub(super) fn insert(&mut self, base: StreamId, node: Node) {
        self.radix_nodes += self.radix_growth(base);
        self.untried_from = self.untried_from.min(base);
        if let Some(full) = self.last().and_then(|(_, last)| last.fresh()) {
            self.node_bytes = full.listpack().byte_len() as u32;
        }
        self.nodes.insert(base, StoredNode::new(node));
    }

    pub(super) fn remove(&mut self, base: StreamId, removal: &mut Removal<StoredNode>) {
        self.take(base, removal);
        self.open_ends();
    }

    fn take(&mut self, base: StreamId, removal: &mut Removal<StoredNode>) {
        if let Some(node) = self.nodes.remove(base) {
            self.radix_nodes -= self.radix_growth(base);
            self.tried -= usize::from(node.is_tried);
            removal.add(node, |node| (1, node.clone_bytes()));
        }
    }

    fn open_ends(&mut self) {
        if let Some((base, _)) = self.first().filter(|(_, node)| node.fresh().is_none()) {
            // The first node never becomes an inner one, unless `insert` lowers this bound.
            let untried_from = self.untried_from;
            self.around_mut(base);
            self.untried_from = untried_from;
        }
        if let Some((base, node)) = self.last() {
            if node.fresh().is_none() {
                self.around_mut(base);
            }
            self.untried_from = self.untried_from.min(base);
        }
    }

    /// Gives a plain node a block of its own.
    fn unpack(&mut self, base: StreamId) {
        if let Some((_, stored)) = self.nodes.at_or_before_mut(base)
            && let Some(node) = stored.fresh().filter(|node| node.listpack().is_packed())
        {
            *stored = StoredNode::new(node.clone());
        }
    }

    fn at(&self, place: Place) -> &StoredNode {
        self.nodes.get(StreamId::of_number(place)).expect("the chain has returned this place")
    }

    /// The nodes from a base on, without the two ends.
    fn inner_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, &StoredNode)> {
        let ends = [self.nodes.first(), self.nodes.last()];
        self.from(start).filter(move |(base, _)| !ends.contains(&Some(*base)))
    }

    /// Removes the first `count` nodes. Returns those that take long to free.
    pub(super) fn remove_first(&mut self, count: usize) -> Option<Removed> {
        /// A single removal takes about as long as a new count of the radix nodes takes for this many keys.
        const KEYS_PER_REMOVAL: usize = 64;
        if count <= LAZY_FREE_EFFORT.max(self.len() / KEYS_PER_REMOVAL) {
            let mut removal = Removal::default();
            for _ in 0..count {
                self.take(self.nodes.first()?, &mut removal);
            }
            self.open_ends();
            return removal.finish();
        }
        let sample = self.iter().take(LAZY_FREE_EFFORT).map(|(_, node)| node.clone_bytes()).sum();
        let removed = self.nodes.take_first(count);
        self.radix_nodes = self.count_radix_nodes();
        if self.tried > 0 {
            self.tried -= removed.from(StreamId::MIN).filter(|(_, node)| node.is_tried).count();
        }
        self.open_ends();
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
        self.nodes.move_run(at, mover, StoredNode::move_block)
    }
}

impl Chain for Tree {
    fn inner_len(&self) -> usize {
        self.len().saturating_sub(2)
    }

    fn untried_len(&self) -> usize {
        self.inner_len() - self.tried
    }

    fn node_bytes(&self) -> usize {
        self.node_bytes as usize
    }

    fn next_untried(&mut self) -> Option<Place> {
        let (base, _) = self.inner_from(self.untried_from).find(|(_, node)| !node.is_tried)?;
        self.untried_from = base;
        Some(base.as_number())
    }

    fn place_from(&self, place: Place, skipped: usize) -> Option<Place> {
        self.inner_from(StreamId::of_number(place)).nth(skipped).map(|(base, _)| base.as_number())
    }

    fn content(&self, place: Place) -> Content<'_> {
        self.at(place).content()
    }

    fn is_tried(&self, place: Place) -> bool {
        self.at(place).is_tried
    }

    fn owners(&self, place: Place) -> usize {
        self.at(place).owners() + self.nodes.run_owners(StreamId::of_number(place)) - 1
    }

    fn keep(&mut self, place: Place) {
        if !self.is_tried(place)
            && let Some((_, node)) = self.nodes.at_or_before_mut(StreamId::of_number(place))
        {
            node.is_tried = true;
            self.tried += 1;
        }
    }

    fn close(&mut self, place: Place, block: Option<Block>) {
        let base = StreamId::of_number(place);
        self.has_cold |= block.is_some();
        if self.has_cold {
            self.nodes.first().into_iter().for_each(|first| self.unpack(first));
        }
        let Some((_, node)) = self.nodes.at_or_before_mut(base) else { return };
        self.tried -= usize::from(node.is_tried);
        if let Some(block) = block {
            *node = node.to_cold(base, block);
        } else {
            if self.has_cold {
                *node = StoredNode::new(Node::clone(&node.read()));
            }
            node.is_tried = true;
        }
        self.tried += usize::from(node.is_tried);
        if !node.is_tried {
            self.untried_from = self.untried_from.min(base);
        }
    }

    fn open(&mut self, place: Place) {
        self.around_mut(StreamId::of_number(place));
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
