//! Removes nodes, and links their neighbours with each other.

use super::walk::Ranked;
use super::{Graph, NodeId, State};
use crate::Vector;

/// A repair compares each neighbour with at most this many later ones. It bounds the work for a large M.
const REPAIR_WINDOW: usize = 32;
/// The number of nearest neighbours that can take over the links of a removed node.
const SUBSTITUTES: usize = 6;

impl Graph {
    /// Removes a node, and gives its id to the node with the highest id.
    /// So the memory shrinks, and the ids get no gap. Returns false if the node does not exist.
    pub fn swap_remove(&mut self, node: NodeId) -> bool {
        if !self.contains(node) {
            return false;
        }
        self.detach(node);
        let last = self.id_limit() - 1;
        let slot = self.slots.item(last);
        if self.level_count(last) > 0 {
            self.open(node, slot.level.into());
            for level in 0..=slot.level.into() {
                self.links
                    .take(last, level)
                    .into_iter()
                    .for_each(|other| self.links.connect(node, other, level));
            }
            self.links.close(last, slot.level.into());
            self.entry = self.entry.map(|entry| if entry == last { node } else { entry });
        }
        // Linked nodes are in no queue, so their slots can move.
        self.set_state(node, State::Linked);
        self.set_state(last, State::Linked);
        self.slots.swap_remove(node);
        self.vectors.swap_remove(node);
        if last < self.links.rows[0].len() {
            self.links.rows[0].swap_remove(last);
        }
        if node != last {
            self.set_state(node, slot.state);
        }
        true
    }

    /// Gives a node another vector, as [`Graph::add`] does. The node is then unlinked.
    /// Returns false if it does not exist.
    pub fn replace(&mut self, node: NodeId, vector: &Vector, seed: u64) -> bool {
        let exists = self.contains(node);
        if exists {
            self.detach(node);
            self.fill(node, vector, seed);
        }
        exists
    }

    fn detach(&mut self, node: NodeId) {
        let nearest_first = |level| self.ranked_links(node, level).iter().map(|link| link.node()).collect();
        let levels: Vec<Vec<_>> = (0..self.level_count(node)).map(nearest_first).collect();
        (0..levels.len()).for_each(|level| _ = self.links.take(node, level));
        self.set_state(node, State::Unlinked);
        let Some(lowest) = levels.first() else { return };
        self.links.close(node, levels.len() - 1);
        let heir = lowest.iter().copied().find(|other| self.are_twins(node, *other));
        for (level, neighbours) in levels.iter().enumerate() {
            if let Some(heir) = heir {
                // A twin has only level 0. Without this, the higher levels would end with the originals.
                self.raise(heir, level);
                neighbours.iter().for_each(|other| _ = self.links.try_connect(heir, *other, level));
            } else {
                self.substitute(neighbours, level);
            }
            self.reconnect(neighbours, level);
        }
        if self.entry == Some(node) {
            let highest = levels.iter().flatten().copied().max_by_key(|other| self.level(*other));
            self.entry = highest.or_else(|| self.nodes().find(|other| self.level_count(*other) > 0));
        }
    }

    /// Links each former neighbour of a node with one that was nearer to that node.
    /// So long links keep their direction.
    fn substitute(&mut self, nearest_first: &[NodeId], level: usize) {
        for (index, &node) in nearest_first.iter().enumerate().rev() {
            let nearer = nearest_first[..index].iter().take(SUBSTITUTES);
            let mut ranked: Vec<_> =
                nearer.map(|other| Ranked::new(self.gap(node, *other), *other)).collect();
            ranked.sort_unstable();
            _ = ranked.iter().any(|other| self.links.try_connect(node, other.node(), level));
        }
    }

    /// Adds the shortest links that connect the former neighbours of a node (Kruskal's algorithm).
    fn reconnect(&mut self, nodes: &[NodeId], level: usize) {
        let mut groups: Vec<usize> = (0..nodes.len()).collect();
        let mut pairs = Vec::new();
        for (left, &node) in nodes.iter().enumerate() {
            for (right, &other) in nodes.iter().enumerate().skip(left + 1).take(REPAIR_WINDOW) {
                if self.links.of(node, level).contains(&other) {
                    merge(&mut groups, left, right);
                } else {
                    pairs.push((left, right));
                }
            }
        }
        pairs.retain(|&(left, right)| groups[left] != groups[right]);
        pairs.sort_by_cached_key(|&(left, right)| Ranked::new(self.gap(nodes[left], nodes[right]), 0));
        for (left, right) in pairs {
            let node = nodes[left];
            let other = nodes[right];
            if groups[left] != groups[right]
                && (self.force_link(node, other, level) || self.force_link(other, node, level))
            {
                merge(&mut groups, left, right);
            }
        }
    }
}

fn merge(groups: &mut [usize], left: usize, right: usize) {
    let kept = groups[left];
    let ended = groups[right];
    if kept != ended {
        groups.iter_mut().filter(|group| **group == ended).for_each(|group| *group = kept);
    }
}
