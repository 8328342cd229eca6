//! The B+ tree that keeps members in order. Its nodes store the number of their elements, so that a descent
//! also finds ranks and indexes.
//!
//! ```text
//!  inner:  per child: score and link of its first element, number of elements, the child
//!  leaf:   per element: the upper half of its score as an ordered number, its link
//! ```
//!
//! - An inner node stores the first score of each child. So a descent reads members only where scores are
//!   equal. A leaf stores the upper halves of its scores side by side. So a search reads a block only where
//!   the upper halves are equal.
//! - A full leaf first moves elements to a neighbour. It splits only if both neighbours are nearly full. An
//!   element after the last one of a full leaf goes into the next leaf or into a new one, without a split. So
//!   leaves stay well filled for every order of insertion.
//! - An insertion splits full nodes on its way down.
//!   So a split further down always finds space in the parent.
//!
//! Elements are [`Link`]s. Nodes own only other nodes and no elements. Clones of a tree share their nodes.
//! This module has no `unsafe` code.

use super::scored::Link;
use crate::mover::Mover;
use crate::sharing::{Contents, Part};
use crate::table::{CACHE_LINE_BYTES, prefetch};
use arrayvec::ArrayVec;
use shoal_protocol::size_class;
use std::cmp::Ordering;
use std::ops::Range;

/// The maximum number of elements in a leaf. With its counts it fills [`LEAF_BYTES`].
pub const LEAF_MAX: usize = 62;
/// A size class of the allocator.
pub const LEAF_BYTES: usize = 768;
/// The maximum number of children of an inner node.
const INNER_MAX: usize = 40;
/// The minimum free space for moving elements between neighbours.
/// With less space, this is not worth the cost.
const WORTHWHILE_ROOM: usize = 8;
/// A leaf with fewer elements is merged with a neighbour or takes elements from it.
const LEAF_MIN: usize = LEAF_MAX / 3;
/// An inner node with fewer children is merged with a neighbour if possible.
const INNER_MIN: usize = INNER_MAX / 4;

/// A place between two elements in the order.
pub trait Target {
    /// The score of the place, if it has one. Elements with smaller scores are before the place, and elements
    /// with larger scores are after it.
    fn score(&self) -> Option<f64>;

    /// Whether the place is after this element.
    fn is_behind(&self, link: &Link) -> bool;

    /// The number of these elements that are before the place. They are in order.
    #[inline]
    fn count_among(&self, links: &[Link]) -> usize {
        search(self, links)
    }
}

/// A binary search that loads the elements for several of its steps at once.
/// Each of them is in another place in memory.
#[inline]
fn search(target: &(impl Target + ?Sized), links: &[Link]) -> usize {
    const FAN_OUT: usize = 8;
    let mut start = 0;
    let mut end = links.len();
    if end > FAN_OUT {
        let step = end.div_ceil(FAN_OUT);
        let lasts: ArrayVec<Link, FAN_OUT> = links.chunks_exact(step).map(|run| run[step - 1]).collect();
        lasts.iter().for_each(|link| link.prefetch());
        start = step * lasts.partition_point(|link| target.is_behind(link));
        end = end.min(start + step - 1);
    }
    links[start..end].iter().for_each(|link| link.prefetch());
    start + links[start..end].partition_point(|link| target.is_behind(link))
}

#[derive(Clone, Copy, Debug)]
pub struct ElementTarget<'a> {
    pub score: f64,
    pub member: &'a [u8],
    /// True for the place after the element, false for the place before it.
    pub behind: bool,
    /// The link of the element, if it is in the tree. A leaf then finds it without comparing other members.
    pub link: Option<Link>,
}

impl<'a> ElementTarget<'a> {
    /// The place before an element that need not be in the tree.
    pub fn before(score: f64, member: &'a [u8]) -> Self {
        Self { score, member, behind: false, link: None }
    }
}

impl Target for ElementTarget<'_> {
    #[inline]
    fn score(&self) -> Option<f64> {
        Some(self.score)
    }

    #[inline]
    fn is_behind(&self, link: &Link) -> bool {
        let score = link.score();
        if score != self.score {
            return score < self.score;
        }
        match link.member().cmp(self.member) {
            Ordering::Less => true,
            Ordering::Equal => self.behind,
            Ordering::Greater => false,
        }
    }

    #[inline]
    fn count_among(&self, links: &[Link]) -> usize {
        let found = self.link.and_then(|own| links.iter().position(|link| *link == own));
        found.map_or_else(|| search(self, links), |index| index + usize::from(self.behind))
    }
}

/// The upper half of a score, as an integer with the same order.
/// Positive and negative zero are equal, as in scores.
#[inline]
fn prefix_of(score: f64) -> u32 {
    const SIGN: u64 = 1 << 63;
    let bits = (score + 0.0).to_bits();
    let ordered = if bits & SIGN == 0 { bits | SIGN } else { !bits };
    (ordered >> 32) as u32
}

/// A node of either kind.
#[derive(Clone, Debug)]
pub enum Node {
    Leaf(Part<Leaf>),
    Inner(Part<Inner>),
}

impl Default for Node {
    fn default() -> Self {
        Self::Leaf(Part::default())
    }
}

impl Node {
    /// Builds a tree of full nodes from elements in order.
    ///
    /// # Panics
    /// The elements are out of order. A removal would not find their links, which would then outlive the
    /// elements.
    pub fn from_sorted(links: &[Link]) -> Self {
        let ascend =
            |left: &Link, right: &Link| ElementTarget::before(right.score(), right.member()).is_behind(left);
        assert!(links.is_sorted_by(ascend), "the elements of a sorted set are out of order");
        let leaf = |links: &[Link]| {
            let mut leaf = Leaf::default();
            leaf.prefixes.extend(links.iter().map(|link| prefix_of(link.score())));
            leaf.links.extend(links.iter().copied());
            Self::Leaf(Part::new(leaf))
        };
        let mut level: Vec<Self> = links.chunks(LEAF_MAX).map(leaf).collect();
        while level.len() > 1 {
            let mut children = std::mem::take(&mut level).into_iter();
            while children.len() > 0 {
                let mut inner = Inner::default();
                children
                    .by_ref()
                    .take(INNER_MAX)
                    .enumerate()
                    .for_each(|(index, child)| inner.put(index, child));
                level.push(Self::Inner(Part::new(inner)));
            }
        }
        level.pop().unwrap_or_default()
    }

    fn is_full(&self) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.links.is_full(),
            Self::Inner(inner) => inner.children.is_full(),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.links.is_empty(),
            Self::Inner(inner) => inner.children.is_empty(),
        }
    }

    fn is_sparse(&self) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.links.len() < LEAF_MIN,
            Self::Inner(inner) => inner.children.len() < INNER_MIN,
        }
    }

    /// The number of elements below this node.
    fn count(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.links.len(),
            Self::Inner(inner) => inner.counts.iter().sum(),
        }
    }

    /// The score and link of the first element. The node must not be empty.
    pub fn first(&self) -> (f64, Link) {
        match self {
            Self::Leaf(leaf) => (leaf.links[0].score(), leaf.links[0]),
            Self::Inner(inner) => (inner.scores[0], inner.firsts[0]),
        }
    }

    /// Inserts a new element into the tree. This node is the root.
    pub fn insert_at_root(&mut self, target: &ElementTarget<'_>, link: Link) {
        if self.is_full() {
            let mut root = Inner::default();
            root.put(0, std::mem::take(self));
            *self = Self::Inner(Part::new(root));
        }
        self.insert(target, link);
    }

    /// Inserts an element into a node that is not full. Returns true if the element is now the first.
    fn insert(&mut self, target: &ElementTarget<'_>, link: Link) -> bool {
        match self {
            Self::Leaf(leaf) => {
                let leaf = leaf.edit();
                leaf.insert(leaf.position(target), target.score, link)
            }
            Self::Inner(inner) => inner.edit().insert(target, link),
        }
    }

    pub fn remove_at_root(&mut self, target: &ElementTarget<'_>) -> Option<Link> {
        let (link, _) = self.remove(target)?;
        self.lower_root();
        Some(link)
    }

    /// Removes the elements with these indexes, up to the end of the first leaf. This node is the root.
    pub fn remove_leading_at_root(&mut self, range: Range<usize>) -> ArrayVec<Link, LEAF_MAX> {
        let mut removed = ArrayVec::new();
        self.remove_leading(range, &mut removed);
        self.lower_root();
        removed
    }

    fn remove_leading(&mut self, range: Range<usize>, removed: &mut ArrayVec<Link, LEAF_MAX>) {
        match self {
            Self::Leaf(leaf) => {
                let leaf = leaf.edit();
                let range = range.start.min(leaf.links.len())..range.end.min(leaf.links.len());
                leaf.prefixes.drain(range.clone());
                removed.extend(leaf.links.drain(range));
            }
            Self::Inner(inner) => {
                let inner = inner.edit();
                let (child, start) = inner.child_at(range.start);
                inner.children[child].remove_leading(start..start + range.len(), removed);
                inner.repair(child, removed.len(), start == 0);
            }
        }
    }

    /// Replaces the root with its child while it has only one.
    fn lower_root(&mut self) {
        while let Self::Inner(inner) = self {
            match inner.children.len() {
                0 => *self = Self::default(),
                1 => {
                    let Some(child) = inner.edit().children.pop() else { break };
                    *self = child;
                }
                _ => break,
            }
        }
    }

    /// Removes an element. `target` is the place after it. Also returns whether the element was the first.
    fn remove(&mut self, target: &ElementTarget<'_>) -> Option<(Link, bool)> {
        match self {
            Self::Leaf(leaf) => {
                let index = leaf.position(target).checked_sub(1)?;
                let found = leaf.links[index];
                (found.score() == target.score && found.member() == target.member).then(|| {
                    let leaf = leaf.edit();
                    leaf.prefixes.remove(index);
                    leaf.links.remove(index);
                    (found, index == 0)
                })
            }
            Self::Inner(inner) => inner.edit().remove(target),
        }
    }

    /// Replaces the link of an element by one to its copy. `target` is the place after it.
    /// Returns the old link.
    pub fn relink(&mut self, target: &ElementTarget<'_>, link: Link) -> Option<Link> {
        match self {
            Self::Leaf(leaf) => {
                let index = leaf.position(target).checked_sub(1)?;
                let found = &mut leaf.edit().links[index];
                (found.member() == target.member).then(|| std::mem::replace(found, link))
            }
            Self::Inner(inner) => {
                let inner = inner.edit();
                let index = inner.child_for(target);
                let old = inner.children[index].relink(target, link)?;
                if inner.firsts[index] == old {
                    inner.firsts[index] = link;
                }
                Some(old)
            }
        }
    }

    /// Moves the nodes on the way to an index. Returns the number of elements from there to the end of the
    /// leaf, at least 1.
    pub fn move_nodes(&mut self, index: usize, mover: &mut Mover<'_>) -> usize {
        match self {
            Self::Leaf(leaf) => {
                mover.part(leaf);
                leaf.links.len().saturating_sub(index).max(1)
            }
            Self::Inner(inner) => {
                if index == 0 {
                    mover.part(inner);
                }
                let (child, start) = inner.child_at(index);
                match inner.unshared() {
                    Some(inner) => inner.children[child].move_nodes(start, mover),
                    None => inner.counts[child].saturating_sub(start).max(1),
                }
            }
        }
    }

    /// The number of elements before a place.
    pub fn count_before(&self, target: &impl Target) -> usize {
        let (leaf, count) = self.leaf_for(target);
        count + leaf.position(target)
    }

    /// The numbers of elements before two places. A short range usually needs only one descent.
    pub fn counts_before<T: Target>(&self, start: &T, end: &T) -> Range<usize> {
        let (leaf, count) = self.leaf_for(start);
        let first = count + leaf.position(start);
        // Members are in order only if their scores are equal, so their result may depend on the descent.
        if end.score().is_some() {
            let inside = leaf.position(end);
            if inside > 0 && inside < leaf.links.len() {
                return first..count + inside;
            }
        }
        first..self.count_before(end)
    }

    /// The leaf of a place, and the number of elements before this leaf.
    #[inline]
    fn leaf_for(&self, target: &impl Target) -> (&Leaf, usize) {
        let mut node = self;
        let mut count = 0;
        loop {
            match node {
                Self::Leaf(leaf) => {
                    leaf.prefetch();
                    return (leaf, count);
                }
                Self::Inner(inner) => {
                    let index = inner.child_for(target);
                    count += inner.counts[..index].iter().sum::<usize>();
                    node = &inner.children[index];
                }
            }
        }
    }

    /// The leaf of the element with this index, and the index in this leaf.
    /// Beyond the last element, this is the end of the last leaf.
    pub fn leaf_at(&self, index: usize) -> (&Leaf, usize) {
        let mut node = self;
        let mut left = index;
        loop {
            match node {
                Self::Leaf(leaf) => return (leaf, left.min(leaf.links.len())),
                Self::Inner(inner) => {
                    let child;
                    (child, left) = inner.child_at(left);
                    node = &inner.children[child];
                }
            }
        }
    }

    /// The size of this node and all nodes below, in bytes.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Leaf(_) => LEAF_BYTES,
            Self::Inner(inner) => INNER_BYTES + inner.children.iter().map(Self::size_bytes).sum::<usize>(),
        }
    }

    /// Checks every node.
    ///
    /// # Panics
    /// An inner node has wrong data about a child, or elements are out of order.
    #[cfg(test)]
    pub fn check(&self) {
        match self {
            Self::Leaf(leaf) => {
                assert_eq!(leaf.links.len(), leaf.prefixes.len());
                for (link, prefix) in leaf.links.iter().zip(&leaf.prefixes) {
                    assert_eq!(prefix_of(link.score()), *prefix);
                }
                for pair in leaf.links.windows(2) {
                    let target = ElementTarget::before(pair[1].score(), pair[1].member());
                    assert!(target.is_behind(&pair[0]));
                }
            }
            Self::Inner(inner) => {
                for (index, child) in inner.children.iter().enumerate() {
                    child.check();
                    assert!(!child.is_empty());
                    assert_eq!(child.count(), inner.counts[index]);
                    assert!(child.first().1 == inner.firsts[index]);
                    assert_eq!(child.first().0, inner.scores[index]);
                    let member = inner.firsts[index].member();
                    let target = ElementTarget::before(inner.scores[index], member);
                    let before = inner.counts[..index].iter().sum::<usize>();
                    assert_eq!(self.count_before(&target), before);
                }
            }
        }
    }
}

/// Elements in order.
#[derive(Clone, Debug, Default)]
pub struct Leaf {
    prefixes: ArrayVec<u32, LEAF_MAX>,
    links: ArrayVec<Link, LEAF_MAX>,
}

const _: () = assert!(size_of::<Leaf>() + size_of::<usize>() == LEAF_BYTES);

impl Contents for Leaf {
    fn clone_bytes(&self) -> usize {
        LEAF_BYTES
    }
}

impl Leaf {
    pub fn links(&self) -> &[Link] {
        &self.links
    }

    /// Loads all parts at once. A search would wait for the prefixes, and then again for the links.
    #[inline]
    fn prefetch(&self) {
        let start = std::ptr::from_ref(self).cast::<u8>();
        (0..LEAF_BYTES).step_by(CACHE_LINE_BYTES).for_each(|offset| prefetch(start.wrapping_add(offset)));
    }

    /// The number of elements before a place.
    #[inline]
    fn position(&self, target: &impl Target) -> usize {
        let (low, high) = match target.score() {
            Some(score) => {
                let prefix = prefix_of(score);
                // Sums as narrow as the prefixes need the fewest vector instructions.
                let low: u32 = self.prefixes.iter().map(|other| u32::from(*other < prefix)).sum();
                let high: u32 = self.prefixes.iter().map(|other| u32::from(*other <= prefix)).sum();
                (low as usize, high as usize)
            }
            None => (0, self.links.len()),
        };
        low + target.count_among(&self.links[low..high])
    }

    /// Inserts an element into a leaf that is not full. Returns true if the element is now the first.
    fn insert(&mut self, index: usize, score: f64, link: Link) -> bool {
        self.prefixes.insert(index, prefix_of(score));
        self.links.insert(index, link);
        index == 0
    }

    /// Moves the last `count` elements to the front of the leaf that follows.
    fn give_last(&mut self, next: &mut Self, count: usize) {
        let at = self.links.len() - count;
        let prefixes = next.prefixes.clone();
        let links = next.links.clone();
        next.prefixes.clear();
        next.links.clear();
        next.prefixes.extend(self.prefixes.drain(at..).chain(prefixes));
        next.links.extend(self.links.drain(at..).chain(links));
    }

    /// Moves the first `count` elements to the end of the leaf before.
    fn give_first(&mut self, previous: &mut Self, count: usize) {
        previous.prefixes.extend(self.prefixes.drain(..count));
        previous.links.extend(self.links.drain(..count));
    }

    /// Makes two neighbours equally long.
    fn balance(&mut self, next: &mut Self) {
        let ours = self.links.len();
        let theirs = next.links.len();
        let half = usize::midpoint(ours, theirs);
        match ours.cmp(&half) {
            Ordering::Greater => self.give_last(next, ours - half),
            Ordering::Less => next.give_first(self, half - ours),
            Ordering::Equal => {}
        }
    }
}

/// Nodes in order.
#[derive(Clone, Debug, Default)]
pub struct Inner {
    scores: ArrayVec<f64, INNER_MAX>,
    firsts: ArrayVec<Link, INNER_MAX>,
    counts: ArrayVec<usize, INNER_MAX>,
    children: ArrayVec<Node, INNER_MAX>,
}

const INNER_BYTES: usize = size_class(size_of::<Inner>() + size_of::<usize>());

impl Contents for Inner {
    fn clone_bytes(&self) -> usize {
        INNER_BYTES
    }
}

impl Inner {
    /// The child that contains a place or ends at it.
    #[inline]
    fn child_for(&self, target: &impl Target) -> usize {
        let (low, high) = match target.score() {
            Some(score) => {
                let low = self.scores.partition_point(|other| *other < score);
                (low, low + self.scores[low..].partition_point(|other| *other == score))
            }
            None => (0, self.firsts.len()),
        };
        let begun = low + target.count_among(&self.firsts[low..high]);
        begun.saturating_sub(1)
    }

    /// The child that has the element with this index, and the index in this child.
    #[inline]
    fn child_at(&self, index: usize) -> (usize, usize) {
        let mut child = 0;
        let mut left = index;
        while child + 1 < self.counts.len() && left >= self.counts[child] {
            left -= self.counts[child];
            child += 1;
        }
        (child, left)
    }

    fn put(&mut self, index: usize, child: Node) {
        let (score, first) = child.first();
        self.scores.insert(index, score);
        self.firsts.insert(index, first);
        self.counts.insert(index, child.count());
        self.children.insert(index, child);
    }

    fn take(&mut self, index: usize) -> Node {
        self.scores.remove(index);
        self.firsts.remove(index);
        self.counts.remove(index);
        self.children.remove(index)
    }

    /// Updates the score, link and count of a child.
    fn refresh(&mut self, index: usize) {
        let child = &self.children[index];
        (self.scores[index], self.firsts[index]) = child.first();
        self.counts[index] = child.count();
    }

    /// A child and the one after it, if both are leaves.
    fn leaves(&mut self, index: usize) -> Option<(&mut Part<Leaf>, &mut Part<Leaf>)> {
        match self.children.get_mut(index..index + 2)? {
            [Node::Leaf(left), Node::Leaf(right)] => Some((left, right)),
            _ => None,
        }
    }

    fn insert(&mut self, target: &ElementTarget<'_>, link: Link) -> bool {
        let mut index = self.child_for(target);
        if self.children[index].is_full() {
            if let Node::Leaf(leaf) = &self.children[index]
                && leaf.position(target) == LEAF_MAX
            {
                self.insert_behind(index, target, link);
                return false;
            }
            self.make_room(index);
            index = self.child_for(target);
        }
        let is_first = self.children[index].insert(target, link);
        self.counts[index] += 1;
        if is_first {
            self.scores[index] = target.score;
            self.firsts[index] = link;
        }
        is_first && index == 0
    }

    /// Inserts an element after the last one of a full leaf.
    /// The element goes to the start of the next leaf if that has space. Otherwise it goes into a new leaf.
    fn insert_behind(&mut self, index: usize, target: &ElementTarget<'_>, link: Link) {
        match self.children.get_mut(index + 1) {
            Some(Node::Leaf(next)) if !next.links.is_full() => {
                next.edit().insert(0, target.score, link);
                self.refresh(index + 1);
            }
            _ => {
                let mut leaf = Leaf::default();
                leaf.insert(0, target.score, link);
                self.put(index + 1, Node::Leaf(Part::new(leaf)));
            }
        }
    }

    /// Makes space in a full child. This node must have space for another child.
    fn make_room(&mut self, index: usize) {
        for left in [Some(index), index.checked_sub(1)].into_iter().flatten() {
            if let Some((first, second)) = self.leaves(left)
                && first.links.len() + second.links.len() + WORTHWHILE_ROOM <= 2 * LEAF_MAX
            {
                first.edit().balance(second.edit());
                self.refresh(left);
                self.refresh(left + 1);
                return;
            }
        }
        let upper = match &mut self.children[index] {
            Node::Leaf(leaf) => {
                let mut upper = Leaf::default();
                leaf.edit().give_last(&mut upper, LEAF_MAX / 2);
                Node::Leaf(Part::new(upper))
            }
            Node::Inner(inner) => {
                let mut upper = Inner::default();
                inner.edit().move_last(&mut upper, INNER_MAX / 2);
                Node::Inner(Part::new(upper))
            }
        };
        self.counts[index] -= upper.count();
        self.put(index + 1, upper);
    }

    /// Moves the children from `at` on to the end of another node.
    fn move_last(&mut self, other: &mut Self, at: usize) {
        other.scores.extend(self.scores.drain(at..));
        other.firsts.extend(self.firsts.drain(at..));
        other.counts.extend(self.counts.drain(at..));
        other.children.extend(self.children.drain(at..));
    }

    fn remove(&mut self, target: &ElementTarget<'_>) -> Option<(Link, bool)> {
        let index = self.child_for(target);
        let (link, was_first) = self.children[index].remove(target)?;
        self.repair(index, 1, was_first);
        Some((link, was_first && index == 0))
    }

    /// Updates this node after the removal of `count` elements from a child.
    /// With `was_first`, they include its first one.
    #[inline]
    fn repair(&mut self, index: usize, count: usize, was_first: bool) {
        self.counts[index] -= count;
        let child = &self.children[index];
        if child.is_empty() {
            self.take(index);
        } else {
            if was_first {
                (self.scores[index], self.firsts[index]) = child.first();
            }
            if child.is_sparse() {
                self.join(index);
            }
        }
    }

    /// Merges a child of few elements with a neighbour, or moves elements between them.
    fn join(&mut self, index: usize) {
        let left = if index + 1 < self.children.len() { index } else { index.saturating_sub(1) };
        let joined = match self.children.get_mut(left..left + 2) {
            Some([Node::Leaf(first), Node::Leaf(second)]) => {
                let first = first.edit();
                let second = second.edit();
                let together = first.links.len() + second.links.len();
                if together + WORTHWHILE_ROOM <= LEAF_MAX {
                    second.give_first(first, second.links.len());
                    true
                } else {
                    first.balance(second);
                    false
                }
            }
            Some([Node::Inner(first), Node::Inner(second)])
                if first.children.len() + second.children.len() + INNER_MIN <= INNER_MAX =>
            {
                second.edit().move_last(first.edit(), 0);
                true
            }
            _ => return,
        };
        if joined {
            self.take(left + 1);
        } else {
            self.refresh(left + 1);
        }
        self.refresh(left);
    }
}
