//! Full nodes of a stream share blocks of memory.
//! A full node hardly changes, and the allocator's sizes rarely fit it.

use super::tree::Tree;
use shoal_formats::stream_id::StreamId;
use shoal_formats::thin_bytes::Pack;

/// The number of full nodes that are looked at together.
/// A block is freed with its last node, so few nodes may share one.
const NODES_MAX: usize = 10;
const NODES_MIN: usize = 5;
/// A common block must save at least this part of the memory.
const SAVING_MIN_PART: usize = 32;

/// The number of full nodes that were added since the last step.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Packing {
    loose: usize,
}

impl Packing {
    /// Call this after a node was added behind a full one.
    pub(super) fn node_is_full(&mut self, tree: &mut Tree) {
        self.loose += 1;
        if self.loose >= NODES_MAX {
            self.loose = pack(tree);
        }
    }
}

/// Moves some of the last full nodes to a common block. Returns the number of the others.
fn pack(tree: &mut Tree) -> usize {
    // The last node is not full yet.
    let full = tree.iter().rev().skip(1).take(NODES_MAX);
    let fresh = full.map_while(|(base, node)| Some((base, node.fresh()?.listpack())));
    let loose = fresh.take_while(|(_, node)| !node.is_packed());
    let mut nodes: Vec<(StreamId, usize, usize)> =
        loose.map(|(base, node)| (base, node.packed_bytes(), node.size_bytes())).collect();
    nodes.reverse();
    let Some((count, bytes)) = best_group(&nodes) else { return 0 };
    let mut block = Pack::with_capacity(bytes);
    for &(base, ..) in &nodes[..count] {
        if let Some((_, node)) = tree.around_mut(base) {
            node.pack(&mut block);
        }
    }
    nodes.len() - count
}

/// The number of nodes, from the first on, for which a common block saves the largest part of the memory.
/// Also returns the space that they need.
fn best_group(nodes: &[(StreamId, usize, usize)]) -> Option<(usize, usize)> {
    let mut packed = 0;
    let mut own = 0;
    let mut best = None;
    for (index, (_, packed_bytes, own_bytes)) in nodes.iter().enumerate() {
        packed += packed_bytes;
        own += own_bytes;
        let saved = own.saturating_sub(Pack::size_for(packed));
        let is_better =
            best.is_none_or(|(_, _, saved_before, own_before)| saved * own_before > saved_before * own);
        if index + 1 >= NODES_MIN && saved * SAVING_MIN_PART > own && is_better {
            best = Some((index + 1, packed, saved, own));
        }
    }
    best.map(|(count, packed, ..)| (count, packed))
}
