//! Large sorted sets: a B+ tree for the order and a hash table for the members.

#![allow(unsafe_code, reason = "links an element of its table into its nodes")]

use super::nodes::{ElementTarget, LEAF_BYTES, LEAF_MAX, Leaf, Node, Target};
use super::scored::{Link, Scored};
use crate::hasher::Hasher;
use crate::mover::Mover;
use crate::removed::Removed;
use crate::table::{Position, Statistics, Table};
use crate::types::draft::{self, Drafted};
use arrayvec::ArrayVec;
use shoal_formats::listpack::Element;
use std::cmp::Ordering;
use std::ops::Range;

/// From this number on, removed elements are freed in the background.
const MANY_REMOVED: usize = 1024;

/// Elements by score and by member.
///
/// The table owns the elements, and the nodes link to them.
/// An element has a link exactly as long as it is in the table.
#[derive(Clone, Debug)]
pub struct Tree {
    hasher: Hasher,
    table: Table<Scored>,
    root: Node,
}

impl Tree {
    /// Creates an empty tree that hashes its members with `hasher`.
    pub fn new(hasher: Hasher) -> Self {
        Self { hasher, table: Table::new(), root: Node::default() }
    }

    /// Creates a tree of distinct members in order.
    pub(super) fn from_sorted<'a>(
        members: impl ExactSizeIterator<Item = Drafted<'a>>,
        hasher: Hasher,
    ) -> Self {
        let mut links = Vec::with_capacity(members.len());
        let table = draft::table_of(members, hasher, |member, score| {
            let scored = Scored::new(score, member);
            // SAFETY: the same as in `update`.
            links.push(unsafe { scored.link() });
            scored
        });
        Self { hasher, table, root: Node::from_sorted(&links) }
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// The fill level of the table of members.
    pub fn table_statistics(&self) -> Statistics {
        self.table.statistics(false)
    }

    /// Prefetches the memory for look-ups of these members.
    pub fn prefetch<'k>(&self, members: impl Iterator<Item = &'k [u8]>) {
        self.table.prefetch_keys(&self.hasher, members);
    }

    #[inline]
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        let position = self.table.find(self.hasher.hash(member), member)?;
        Some(self.table.item(position).score())
    }

    pub fn lowest_score(&self) -> Option<f64> {
        (self.len() > 0).then(|| self.root.first().0)
    }

    /// Passes the current score of a member to `decide` and stores the score that it returns, if any.
    /// Returns the old score.
    pub fn update(&mut self, member: &[u8], decide: impl FnOnce(Option<f64>) -> Option<f64>) -> Option<f64> {
        let hash = self.hasher.hash(member);
        match self.table.find(hash, member) {
            Some(position) => {
                let before = self.table.item(position).score();
                if let Some(score) = decide(Some(before)).filter(|score| score.to_bits() != before.to_bits())
                {
                    self.unshare(hash, &mut []);
                    self.change(position, member, score);
                }
                Some(before)
            }
            None => {
                if let Some(score) = decide(None) {
                    self.unshare(hash, &mut []);
                    let scored = Scored::new(score, member);
                    // SAFETY: the element goes into the table.
                    // Its link is removed before the element leaves the table.
                    let link = unsafe { scored.link() };
                    self.table.insert(&self.hasher, hash, scored);
                    self.root.insert_at_root(&ElementTarget::before(score, member), link);
                }
                None
            }
        }
    }

    fn change(&mut self, position: Position, member: &[u8], score: f64) {
        let unlinked = self.root.remove_at_root(&self.table.item(position).place(true));
        debug_assert!(unlinked.is_some(), "every element of the table is linked");
        let mut scored = self.table.item_mut(position);
        scored.set_score(score);
        // SAFETY: the same as in `update`. The score does not change after this line.
        let link = unsafe { scored.link() };
        drop(scored);
        self.root.insert_at_root(&ElementTarget::before(score, member), link);
    }

    /// Removes a member and returns its score. With `keep_size`, the table does not shrink.
    pub fn remove(&mut self, member: &[u8], keep_size: bool) -> Option<f64> {
        let hash = self.hasher.hash(member);
        let position = self.table.find(hash, member)?;
        let score = self.table.item(position).score();
        self.unshare(hash, &mut []);
        self.root.remove_at_root(&self.table.item(position).place(true))?;
        drop(self.table.remove(&self.hasher, position, hash, keep_size));
        Some(score)
    }

    /// Removes the elements with these indexes. With `keep_size`, the table does not shrink.
    /// Many elements are not freed but returned.
    pub fn remove_range(&mut self, range: Range<usize>, keep_size: bool) -> Option<Removed> {
        let mut range = range.start..range.end.min(self.len());
        let is_many = range.len() >= MANY_REMOVED;
        if is_many && range.len() >= self.len() / 2 {
            return Some(self.keep_others(range));
        }
        let mut removed = Vec::with_capacity(if is_many { range.len() } else { 0 });
        let mut removed_bytes = 0;
        while !range.is_empty() {
            let mut links = self.root.remove_leading_at_root(range.clone());
            range.end -= links.len().max(1);
            links.iter().for_each(|link| link.prefetch());
            let hashes: ArrayVec<u64, LEAF_MAX> =
                links.iter().map(|link| self.hasher.hash(link.member())).collect();
            hashes.iter().for_each(|&hash| self.table.prefetch_bucket(hash));
            for (index, hash) in hashes.into_iter().enumerate() {
                let Some(position) = self.table.find(hash, links[index].member()) else { continue };
                self.unshare(hash, &mut links[index + 1..]);
                let scored = self.table.remove(&self.hasher, position, hash, keep_size);
                if is_many {
                    removed_bytes += scored.size_bytes() + size_of::<Scored>();
                    removed.push(scored);
                }
            }
        }
        let count = removed.len();
        is_many.then(|| Removed::new(removed, count, removed_bytes))
    }

    /// Builds a new tree of the elements outside the range, and returns the old one.
    fn keep_others(&mut self, range: Range<usize>) -> Removed {
        /// The number of elements from which the size of the old tree is estimated.
        const SAMPLES: usize = 64;
        let others = self.range(0..range.start).chain(self.range(range.end..usize::MAX));
        let members: Vec<_> =
            others.map(|(member, score)| Drafted::new(Element::Bytes(member), score)).collect();
        let rest = Self::from_sorted(members.into_iter(), self.hasher);
        let count = self.len();
        let size_bytes = self.size_bytes(SAMPLES);
        Removed::new(std::mem::replace(self, rest), count, size_bytes)
    }

    /// Gives the table its own segment for a hash.
    /// If that copies an element, its link changes in the nodes and in `unlinked`.
    #[inline(always)]
    fn unshare(&mut self, hash: u64, unlinked: &mut [Link]) {
        self.table.unshare(hash, |old, copy| {
            // SAFETY: the copy replaces the old element in the table, and its link replaces the old link.
            let (before, after) = unsafe { (old.link(), copy.link()) };
            self.root.relink(&old.place(true), after);
            unlinked.iter_mut().filter(|link| **link == before).for_each(|link| *link = after);
        });
    }

    /// The index and score of a member.
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        let scored = self.table.item(self.table.find(self.hasher.hash(member), member)?);
        Some((self.root.count_before(&scored.place(false)), scored.score()))
    }

    /// The numbers of elements before two places.
    pub fn counts_before<T: Target>(&self, start: &T, end: &T) -> Range<usize> {
        self.root.counts_before(start, end)
    }

    /// The elements with these indexes, in order, from either end.
    pub fn range(&self, range: Range<usize>) -> Iter<'_> {
        let end = range.end.min(self.len());
        Iter { root: &self.root, range: range.start.min(end)..end, front: &[], back: &[] }
    }

    /// A random element. `random` returns 64 random bits.
    pub fn random(&self, mut random: impl FnMut() -> u64) -> Option<(&[u8], f64)> {
        let length = self.len() as u64;
        if length == 0 {
            return None;
        }
        let index = ((u128::from(random()) * u128::from(length)) >> 64) as usize;
        let (leaf, index) = self.root.leaf_at(index);
        leaf.links().get(index).map(|link| (link.member(), link.score()))
    }

    /// Visits about `count` elements from `cursor` on, in the order of their hashes. Returns the cursor for
    /// the next call, or 0 at the end. A complete scan visits every element that exists during the whole
    /// scan.
    pub fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8], f64)) -> u64 {
        self.table.scan(cursor, count, false, |scored| visit(scored.member(), scored.score()))
    }

    /// The number of heap bytes. The size of the elements is estimated from `samples` elements.
    /// 0 measures all.
    pub fn size_bytes(&self, samples: usize) -> usize {
        let sample = if samples == 0 { self.len() } else { samples.min(self.len()) };
        let mut bytes = 0;
        let mut left = sample;
        self.table.scan(0, sample, false, |scored| {
            if left > 0 {
                left -= 1;
                bytes += scored.size_bytes();
            }
        });
        let elements = (bytes as u128 * self.len() as u128).checked_div(sample as u128).unwrap_or(0);
        let nodes = if samples == 0 { self.root.size_bytes() } else { self.estimated_node_bytes() };
        size_of::<Self>() + self.table.size_bytes() + nodes + elements as usize
    }

    pub(super) fn measure(&self, at: &mut usize) -> (usize, bool) {
        let own_bytes = if *at == 0 { size_of::<Self>() + self.estimated_node_bytes() } else { 0 };
        let (bytes, has_more) = self.table.measure(at, Scored::size_bytes);
        (own_bytes + bytes, has_more)
    }

    /// The approximate size of all nodes in bytes, estimated from the fill level of some leaves.
    fn estimated_node_bytes(&self) -> usize {
        const LEAVES: usize = 16;
        /// The leaves take about this many times the memory of the inner nodes.
        const INNER_SHARE: usize = 24;
        let filled = |sample: usize| self.root.leaf_at(self.len() / LEAVES * sample).0.links().len();
        let together: usize = (0..LEAVES).map(filled).sum();
        let leaves = (self.len() * LEAVES).checked_div(together).unwrap_or(0).max(1);
        let leaf_bytes = leaves * LEAF_BYTES;
        leaf_bytes + leaf_bytes / INNER_SHARE
    }

    /// Checks every node.
    #[cfg(test)]
    pub fn check(&self) {
        self.root.check();
        assert_eq!(self.range(0..usize::MAX).count(), self.len());
    }

    /// Moves the elements of one segment of the table. Returns the first hash of the next one.
    pub(super) fn move_elements(&mut self, hash: u64, mover: &mut Mover<'_>) -> Option<u64> {
        self.table.move_segment(hash, mover, |scored, mover| {
            let score = scored.score();
            let member = scored.member();
            if !scored.is_shared() && mover.wants(scored.address(), scored.size_bytes()) {
                let copy = Scored::new(score, member);
                // SAFETY: the link stays in the nodes only if the copy goes into the table.
                // The old link leaves them then.
                let link = unsafe { copy.link() };
                if self.root.relink(&scored.place(true), link).is_some() {
                    *scored = copy;
                }
            }
        })
    }

    /// Moves the leaf with an index, and the nodes above it. Returns the first index of the next leaf.
    pub(super) fn move_nodes(&mut self, index: u64, mover: &mut Mover<'_>) -> Option<u64> {
        let next = index + self.root.move_nodes(index as usize, mover) as u64;
        (next < self.len() as u64).then_some(next)
    }
}

/// The members of a tree whose order is not known yet. It owns and links them as the tree does.
#[derive(Debug)]
pub struct Unsorted {
    hasher: Hasher,
    table: Table<Scored>,
    links: Vec<Link>,
}

impl Unsorted {
    pub(crate) fn new(capacity: usize, hasher: Hasher) -> Self {
        Self { hasher, table: Table::with_capacity(capacity), links: Vec::with_capacity(capacity) }
    }

    pub(crate) fn len(&self) -> usize {
        self.links.len()
    }

    /// Returns false if the member exists. The score must not be NaN.
    pub(crate) fn insert(&mut self, member: &[u8], score: f64) -> bool {
        let hash = self.hasher.hash(member);
        let is_new = self.table.find(hash, member).is_none();
        if is_new {
            let scored = Scored::new(score, member);
            // SAFETY: the element goes into the table, and both go into the tree together.
            self.links.push(unsafe { scored.link() });
            self.table.insert(&self.hasher, hash, scored);
        }
        is_new
    }
}

impl From<Unsorted> for Tree {
    fn from(Unsorted { hasher, table, mut links }: Unsorted) -> Self {
        // Files have the members in descending order, which this sort only reverses.
        links.sort_by(|left, right| match left.score().partial_cmp(&right.score()) {
            Some(Ordering::Equal) | None => left.member().cmp(right.member()),
            Some(order) => order,
        });
        Self { hasher, table, root: Node::from_sorted(&links) }
    }
}

/// Elements in order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    root: &'a Node,
    range: Range<usize>,
    /// The remaining elements of the leaf at the front.
    front: &'a [Link],
    /// The remaining elements of the leaf at the back.
    back: &'a [Link],
}

/// The number of blocks of a leaf to prefetch before the first one is read.
const PREFETCHED: usize = 16;

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], f64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.range.is_empty() {
            return None;
        }
        if self.front.is_empty() {
            let (leaf, index) = self.root.leaf_at(self.range.start);
            let links = &Leaf::links(leaf)[index..];
            self.front = &links[..links.len().min(self.range.len())];
            self.front.iter().take(PREFETCHED).for_each(|link| link.prefetch());
        } else if let Some(link) = self.front.get(PREFETCHED) {
            link.prefetch();
        }
        let (link, rest) = self.front.split_first()?;
        self.front = rest;
        self.range.start += 1;
        Some((link.member(), link.score()))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.range.len(), Some(self.range.len()))
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.range.is_empty() {
            return None;
        }
        if self.back.is_empty() {
            let (leaf, index) = self.root.leaf_at(self.range.end - 1);
            let links = &Leaf::links(leaf)[..=index];
            self.back = &links[links.len() - links.len().min(self.range.len())..];
            self.back.iter().rev().take(PREFETCHED).for_each(|link| link.prefetch());
        } else if let Some(at) = self.back.len().checked_sub(PREFETCHED + 1) {
            self.back[at].prefetch();
        }
        let (link, rest) = self.back.split_last()?;
        self.back = rest;
        self.range.end -= 1;
        Some((link.member(), link.score()))
    }
}

impl ExactSizeIterator for Iter<'_> {}
