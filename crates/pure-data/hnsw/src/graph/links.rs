//! The lists of neighbours. Each link is in the lists of both its nodes.
//! Lists are sorted, so a restored graph behaves like the saved one.
//!
//! ```text
//!  row: [ count │ row of the next level │ owner │ neighbours … ]
//! ```
//!
//! The row of level 0 has the number of its node.
//! The rows of all higher levels share a second list, which has no gaps.

use super::NodeId;
use crate::Rows;

const COUNT: usize = 0;
const ABOVE: usize = 1;
const OWNER: usize = 2;
const HEADER: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct Links {
    /// The rows of level 0, and those of the other levels.
    pub rows: [Rows<u32>; 2],
    m: usize,
}

impl Links {
    pub fn new(m: usize) -> Self {
        Self { rows: [Rows::new(HEADER + 2 * m), Rows::new(HEADER + m)], m }
    }

    pub fn capacity(&self, level: usize) -> usize {
        if level == 0 { 2 * self.m } else { self.m }
    }

    #[inline]
    pub fn of(&self, node: NodeId, level: usize) -> &[NodeId] {
        let row = self.rows[level.min(1)].row(self.number(node, level));
        &row[HEADER..HEADER + row[COUNT] as usize]
    }

    /// The number of links that a node can still get.
    pub fn room(&self, node: NodeId, level: usize) -> usize {
        self.capacity(level) - self.of(node, level).len()
    }

    /// Gives a node empty lists up to a level.
    pub fn open(&mut self, node: NodeId, top: usize) {
        while self.rows[0].len() <= node {
            self.rows[0].push();
        }
        self.raise(node, 0, top);
    }

    /// Gives a node empty lists above its old top level.
    pub fn raise(&mut self, node: NodeId, old_top: usize, top: usize) {
        for level in old_top..top {
            self.row_mut(node, level)[ABOVE] = self.rows[1].len();
            self.rows[1].push()[OWNER] = node;
        }
    }

    /// Frees the lists of a node above level 0. They must be empty.
    pub fn close(&mut self, node: NodeId, top: usize) {
        for level in (1..=top).rev() {
            let freed = self.number(node, level);
            let last = self.rows[1].len() - 1;
            let owner = self.rows[1].row(last)[OWNER];
            let below = (0..super::LEVEL_MAX).find(|below| self.number(owner, below + 1) == last);
            self.row_mut(owner, below.expect("the owner has this row"))[ABOVE] = freed;
            self.rows[1].swap_remove(freed);
        }
    }

    /// Links two nodes. Both must have room.
    pub fn connect(&mut self, left: NodeId, right: NodeId, level: usize) {
        for (node, neighbour) in [(left, right), (right, left)] {
            let row = self.row_mut(node, level);
            let end = HEADER + row[COUNT] as usize;
            let at = HEADER + row[HEADER..end].partition_point(|other| *other < neighbour);
            row.copy_within(at..end, at + 1);
            row[at] = neighbour;
            row[COUNT] += 1;
        }
    }

    /// Links two nodes if both have room and the link is new. Returns whether it did.
    pub fn try_connect(&mut self, left: NodeId, right: NodeId, level: usize) -> bool {
        let is_new = left != right && !self.of(left, level).contains(&right);
        let connects = is_new && self.room(left, level) > 0 && self.room(right, level) > 0;
        if connects {
            self.connect(left, right, level);
        }
        connects
    }

    pub fn disconnect(&mut self, left: NodeId, right: NodeId, level: usize) {
        for (node, neighbour) in [(left, right), (right, left)] {
            let position = self.of(node, level).iter().position(|other| *other == neighbour);
            let row = self.row_mut(node, level);
            row[COUNT] -= 1;
            let at = HEADER + position.expect("links are mutual");
            row.copy_within(at + 1.., at);
        }
    }

    /// Removes all links of a node on a level, and returns the neighbours.
    pub fn take(&mut self, node: NodeId, level: usize) -> Vec<NodeId> {
        let neighbours = self.of(node, level).to_vec();
        neighbours.iter().for_each(|neighbour| self.disconnect(node, *neighbour, level));
        neighbours
    }

    /// Whether two nodes have a common neighbour other than `except`.
    pub fn share_neighbour(&self, left: NodeId, right: NodeId, except: NodeId, level: usize) -> bool {
        let others = self.of(right, level);
        self.of(left, level).iter().any(|node| *node != except && others.contains(node))
    }

    #[inline]
    fn number(&self, node: NodeId, level: usize) -> u32 {
        (0..level).fold(node, |number, below| self.rows[below.min(1)].row(number)[ABOVE])
    }

    fn row_mut(&mut self, node: NodeId, level: usize) -> &mut [u32] {
        let number = self.number(node, level);
        self.rows[level.min(1)].row_mut(number)
    }
}
