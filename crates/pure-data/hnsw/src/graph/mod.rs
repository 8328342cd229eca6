//! The nodes of a graph, and their states.
//!
//! ```text
//!       ── add ──▶ Unlinked ───────────────────── link_next: searches ─────────────────────▶ Linked
//!                     └── restore_links ──▶ Restored ── a neighbour is linked ──▶ Reached ──▶──┘
//! ```
//!
//! The three states in the middle each have a queue. Searches scan these queues. A restored node counts as
//! linked only after a path to it is known. So saved links with gaps or errors cannot hide a node.

mod linking;
mod links;
mod measure;
mod removal;
mod search;
#[cfg(test)]
mod tests;
mod walk;

pub use search::{Interrupted, Neighbour, Predicate, Searched, Spend};

use crate::{Rows, Space, Vector};
use links::Links;
use shoal_store::mover::Mover;
use xxhash_rust::xxh3::xxh3_64;

/// The number of a node. Numbers have no gaps, so a removal changes the number of the last node.
pub type NodeId = u32;

/// The highest level of a node.
pub const LEVEL_MAX: usize = 16;
/// The largest M.
pub const LINKS_MAX: usize = 4096;
/// The most nodes of a graph.
pub const NODES_MAX: usize = i32::MAX as usize;
/// The smallest M. Fewer links cannot keep a level connected.
const LINKS_MIN: usize = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    Reached,
    Restored,
    Unlinked,
    #[default]
    Linked,
}

/// The states in which a node waits for [`Graph::link_next`], in the order of their turns.
const WAITING: [State; 3] = [State::Reached, State::Restored, State::Unlinked];

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// The position in the queue of the state.
    place: u32,
    /// The number of saved links on level 0.
    saved_links: u16,
    level: u8,
    state: State,
}

/// Vectors, and links between near ones. A clone is a frozen view that shares all pages.
#[derive(Clone, Debug)]
pub struct Graph {
    space: Space,
    vectors: Rows<u8>,
    slots: Rows<Slot>,
    /// The nodes of each state except `Linked`.
    queues: [Rows<NodeId>; WAITING.len()],
    links: Links,
    /// The node at which searches begin.
    entry: Option<NodeId>,
    ef_construction: usize,
}

impl Graph {
    /// Creates an empty graph. A node has at most `2 * m` links on level 0, and `m` above. `m` is clamped to
    /// 4 to [`LINKS_MAX`]. `ef_construction` is the number of candidates for the links of a new node.
    pub fn new(space: Space, m: usize, ef_construction: usize) -> Self {
        Self {
            space,
            vectors: Rows::new(space.row_bytes()),
            slots: Rows::default(),
            queues: Default::default(),
            links: Links::new(m.clamp(LINKS_MIN, LINKS_MAX)),
            entry: None,
            ef_construction,
        }
    }

    pub fn space(&self) -> &Space {
        &self.space
    }

    pub fn m(&self) -> usize {
        self.links.capacity(1)
    }

    pub fn set_ef_construction(&mut self, ef_construction: usize) {
        self.ef_construction = ef_construction;
    }

    /// The number of nodes, linked or not.
    pub fn len(&self) -> usize {
        self.slots.len() as usize
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of nodes that wait for [`Graph::link_next`].
    pub fn unlinked_len(&self) -> usize {
        WAITING.iter().map(|state| self.queue(*state).len() as usize).sum()
    }

    /// All ids are below this number.
    pub fn id_limit(&self) -> NodeId {
        self.slots.len()
    }

    #[inline]
    pub fn contains(&self, node: NodeId) -> bool {
        node < self.slots.len()
    }

    /// The nodes in ascending order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        0..self.id_limit()
    }

    /// Adds an unlinked node. `seed` decides its level; use a hash of its name.
    ///
    /// # Panics
    /// The vector belongs to another space, or the graph has [`NODES_MAX`] nodes.
    pub fn add(&mut self, vector: &Vector, seed: u64) -> NodeId {
        assert!(self.len() < NODES_MAX, "the caller limits the nodes");
        let node = self.id_limit();
        self.vectors.push();
        self.slots.push();
        self.fill(node, vector, seed);
        node
    }

    /// A copy of the vector of a node.
    pub fn vector(&self, node: NodeId) -> Option<Vector> {
        self.row(node).map(|row| Vector(row.to_vec()))
    }

    /// Whether a node exists and has exactly this vector.
    pub fn holds(&self, node: NodeId, vector: &Vector) -> bool {
        self.row(node) == Some(&vector.0)
    }

    /// The [`Vector::fingerprint`] of a node.
    pub fn fingerprint(&self, node: NodeId) -> Option<u64> {
        self.row(node).map(xxh3_64)
    }

    pub fn distance(&self, query: &Vector, node: NodeId) -> Option<f32> {
        self.row(node).map(|row| self.space.between(&query.0, row))
    }

    /// Like [`Graph::distance`], with double precision if the elements have it. Searches rank by single
    /// precision, so only this tells apart the nodes to which they give the same distance.
    pub fn precise_distance(&self, query: &Vector, node: NodeId) -> Option<f64> {
        self.row(node).map(|row| self.space.precisely_between(&query.0, row))
    }

    /// The neighbours of a node on each of its levels, from level 0.
    /// An unlinked or missing node has no levels.
    pub fn links(&self, node: NodeId) -> impl ExactSizeIterator<Item = &[NodeId]> + DoubleEndedIterator {
        (0..self.level_count(node)).map(move |level| self.links.of(node, level))
    }

    /// The node at which searches begin.
    pub fn entry(&self) -> Option<NodeId> {
        self.entry
    }

    /// Lets searches begin at a node, if it is on the top level.
    pub fn prefer_entry(&mut self, node: NodeId) {
        if self.level_count(node) > self.top_level() {
            self.entry = Some(node);
        }
    }

    /// The level at which searches begin.
    pub fn top_level(&self) -> usize {
        self.entry.map_or(0, |entry| self.level(entry))
    }

    /// The heap memory. The time does not depend on the number of nodes.
    pub fn size_bytes(&self) -> usize {
        let lists = self.queues.iter().chain(&self.links.rows);
        self.vectors.size_bytes() + self.slots.size_bytes() + lists.map(Rows::size_bytes).sum::<usize>()
    }

    /// The approximate number of allocations.
    pub fn free_effort(&self) -> usize {
        2 * (self.vectors.page_count() + self.links.rows[0].page_count())
    }

    /// Moves a few pages for defragmentation. The first position is 0. Returns the next one.
    pub fn move_blocks(&mut self, at: u64, mover: &mut Mover<'_>) -> Option<u64> {
        let page = at as usize;
        let mut exists = self.vectors.move_page(page, mover) | self.slots.move_page(page, mover);
        for rows in self.queues.iter_mut().chain(&mut self.links.rows) {
            exists |= rows.move_page(page, mover);
        }
        exists.then(|| at + 1)
    }

    fn fill(&mut self, node: NodeId, vector: &Vector, seed: u64) {
        self.vectors.row_mut(node).copy_from_slice(&vector.0);
        // Each level has one in M of the nodes below it.
        let level = (u64::MAX / xxh3_64(&seed.to_le_bytes()).max(1)).ilog(self.m() as u64);
        self.slots.item_mut(node).level = level.min(LEVEL_MAX as u32) as u8;
        self.set_state(node, State::Unlinked);
    }

    fn row(&self, node: NodeId) -> Option<&[u8]> {
        self.contains(node).then(|| self.vectors.row(node))
    }

    fn state(&self, node: NodeId) -> State {
        self.slots.item(node).state
    }

    fn level(&self, node: NodeId) -> usize {
        self.slots.item(node).level.into()
    }

    /// The number of levels on which a node can have links now. The id need not be valid.
    fn level_count(&self, node: NodeId) -> usize {
        let slot = (node < self.slots.len()).then(|| self.slots.item(node));
        slot.filter(|slot| slot.state != State::Unlinked).map_or(0, |slot| usize::from(slot.level) + 1)
    }

    fn queue(&self, state: State) -> &Rows<NodeId> {
        &self.queues[state as usize]
    }

    fn last_in(&self, state: State) -> Option<NodeId> {
        self.queue(state).len().checked_sub(1).map(|last| self.queue(state).item(last))
    }

    fn set_state(&mut self, node: NodeId, state: State) {
        let old = self.slots.item(node);
        if let Some(queue) = self.queues.get_mut(old.state as usize) {
            self.slots.item_mut(queue.item(queue.len() - 1)).place = old.place;
            queue.swap_remove(old.place);
        }
        let slot = self.slots.item_mut(node);
        slot.state = state;
        if let Some(queue) = self.queues.get_mut(state as usize) {
            slot.place = queue.len();
            queue.push()[0] = node;
        }
    }

    fn gap(&self, left: NodeId, right: NodeId) -> f32 {
        self.space.gap(self.vectors.row(left), self.vectors.row(right))
    }

    /// Whether two nodes have the same vector.
    fn are_twins(&self, left: NodeId, right: NodeId) -> bool {
        self.vectors.row(left) == self.vectors.row(right)
    }
}
