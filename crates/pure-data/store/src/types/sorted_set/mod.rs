//! Sorted sets.
//!
//! Small sorted sets are listpacks of alternating members and scores (`packed`). Large ones have a B+ tree
//! for the order (`tree`, `nodes`) and a hash table for the members. Each element of a large set has a heap
//! block (`scored`). A query by rank, score or member first finds a range of indexes in O(log n).
//! [`SortedSet::range`] then iterates over it from either end.

mod bounds;
mod nodes;
mod packed;
mod scored;
mod tree;

pub use bounds::{Interval, LexBound, LexRange, ScoreBound, ScoreRange};
pub use scored::MEMBER_MAX_BYTES;
pub use tree::Unsorted;

use super::draft::{self, Drafted};
use super::{Collection, Settings, are_distinct, collection_of};
use crate::digest::Digest;
use crate::hasher::Hasher;
use crate::mover::{Mover, Next};
use crate::removed::Removed;
use bounds::Edge;
use shoal_formats::listpack::{Element, Listpack};
use shoal_protocol::number::DoubleText;
use std::ops::Range;
use tree::Tree;

/// Members in the order of their scores. Members with equal scores are in the order of their bytes.
#[derive(Clone, Debug)]
pub enum SortedSet {
    Packed(Listpack),
    Tree(Box<Tree>),
}

impl Default for SortedSet {
    fn default() -> Self {
        Self::Packed(Listpack::new())
    }
}

impl From<Unsorted> for SortedSet {
    fn from(members: Unsorted) -> Self {
        Self::Tree(Box::new(members.into()))
    }
}

impl SortedSet {
    /// An empty set for about `members` members, of which the longest has `longest_bytes` bytes.
    /// Both numbers decide the encoding.
    pub fn with_expected(members: usize, longest_bytes: usize, settings: Settings<'_>) -> Self {
        if allows_packed(settings, members.max(1), longest_bytes) {
            Self::default()
        } else {
            Self::Tree(Box::new(Tree::new(settings.hasher)))
        }
    }

    /// Creates a sorted set of members in any order, in the smallest encoding that the limits allow.
    /// The members must be distinct, and no score may be NaN.
    pub fn from_distinct(mut members: Vec<Drafted<'_>>, settings: Settings<'_>) -> Self {
        draft::sort(&mut members);
        let fits =
            |drafted: &Drafted<'_>| allows_packed(settings, members.len(), drafted.member.text_length());
        if members.iter().all(fits)
            && let Some(listpack) = packed::from_sorted(&members)
        {
            return Self::Packed(listpack);
        }
        Self::Tree(Box::new(Tree::from_sorted(members.into_iter(), settings.hasher)))
    }

    /// Creates a sorted set from the listpack of a file, which has alternating members and scores.
    /// Sorts the elements if they are out of order.
    ///
    /// Returns `None` if a score is missing or not a number.
    /// With `check_duplicates`, also returns `None` for duplicate members.
    pub fn from_listpack(listpack: Listpack, check_duplicates: bool, settings: Settings<'_>) -> Option<Self> {
        let (is_in_order, longest_bytes) = packed::inspect(&listpack)?;
        if check_duplicates
            && !are_distinct(packed::pairs(&listpack).map(|pair| pair.member), settings.hasher)
        {
            return None;
        }
        let count = listpack.len() / 2;
        if allows_packed(settings, count, longest_bytes) && is_in_order {
            return Some(Self::Packed(listpack));
        }
        let mut set = Self::with_expected(count, longest_bytes, settings);
        for pair in packed::pairs(&listpack) {
            pair.member.with_text(|member| set.update(member, settings, |_| Some(pair.score())));
        }
        Some(set)
    }

    /// Whether a new set with the same members would be a tree, like this one.
    pub fn must_be_tree(&self, settings: Settings<'_>) -> bool {
        matches!(self, Self::Tree(tree) if !allows_packed(settings, tree.len(), 0))
    }

    /// The listpack of a small set, as files keep it.
    pub fn as_listpack(&self) -> Option<&Listpack> {
        match self {
            Self::Packed(listpack) => Some(listpack),
            Self::Tree(_) => None,
        }
    }

    /// Prefetches the memory for look-ups of these members, if the set is large.
    pub fn prefetch<'k>(&self, members: impl Iterator<Item = &'k [u8]>) {
        if let Self::Tree(tree) = self {
            tree.prefetch(members);
        }
    }

    #[inline]
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match self {
            Self::Packed(listpack) => packed::find(listpack, member).map(|pair| pair.score()),
            Self::Tree(tree) => tree.score(member),
        }
    }

    #[inline]
    pub fn lowest_score(&self) -> Option<f64> {
        match self {
            Self::Packed(listpack) => packed::score_of(listpack.iter().nth(1)?),
            Self::Tree(tree) => tree.lowest_score(),
        }
    }

    /// Inserts a member with a score, or changes its score. Returns the old score.
    pub fn insert(&mut self, member: &[u8], score: f64, settings: Settings<'_>) -> Option<f64> {
        self.update(member, settings, |_| Some(score))
    }

    /// Passes the current score of a member to `decide` and stores the score that it returns, if any.
    /// Inserts the member if it does not exist. Returns the old score. `decide` must not return NaN.
    pub fn update(
        &mut self,
        member: &[u8],
        settings: Settings<'_>,
        decide: impl FnOnce(Option<f64>) -> Option<f64>,
    ) -> Option<f64> {
        let listpack = match self {
            Self::Packed(listpack) => listpack,
            Self::Tree(tree) => return tree.update(member, decide),
        };
        let found = packed::find(listpack, member).map(|pair| (pair.at, pair.score()));
        let before = found.map(|(_, score)| score);
        let Some(score) = decide(before) else { return before };
        match found {
            Some((_, before)) if before == score => {}
            Some((at, _)) => {
                listpack.remove(at, 2);
                packed::insert(listpack, member, score);
            }
            None => {
                let count = listpack.len() / 2 + 1;
                if allows_packed(settings, count, member.len())
                    && listpack.fits(2, member.len() + packed::SCORE_MAX_BYTES)
                {
                    packed::insert(listpack, member, score);
                } else {
                    self.become_tree(settings.hasher).update(member, |_| Some(score));
                }
            }
        }
        before
    }

    /// Becomes a large set, whatever its size.
    fn become_tree(&mut self, hasher: Hasher) -> &mut Tree {
        if let Self::Packed(listpack) = self {
            let mut tree = Box::new(Tree::new(hasher));
            for pair in packed::pairs(listpack) {
                pair.member.with_text(|member| tree.update(member, |_| Some(pair.score())));
            }
            *self = Self::Tree(tree);
        }
        match self {
            Self::Tree(tree) => tree,
            Self::Packed(_) => unreachable!("it has just become a tree"),
        }
    }

    /// Prepares the set for `members` new members. Becomes a large set at once if they are too many.
    pub fn expect(&mut self, members: usize, settings: Settings<'_>) {
        if members > settings.limits.zset_max_listpack_entries {
            self.become_tree(settings.hasher);
        }
    }

    pub fn remove(&mut self, member: &[u8], settings: Settings<'_>) -> Option<f64> {
        match self {
            Self::Packed(listpack) => {
                let (at, score) = packed::find(listpack, member).map(|pair| (pair.at, pair.score()))?;
                listpack.remove(at, 2);
                Some(score)
            }
            Self::Tree(tree) => tree.remove(member, settings.keep_size),
        }
    }

    /// Removes the members with these indexes. Returns them if they are too many to be freed at once.
    pub fn remove_range(&mut self, range: Range<usize>, settings: Settings<'_>) -> Option<Removed> {
        let range = range.start..range.end.min(self.len());
        match self {
            _ if range.is_empty() => None,
            Self::Packed(listpack) => {
                listpack.remove(listpack.seek(range.start as i64 * 2)?, range.len() * 2);
                None
            }
            Self::Tree(tree) => tree.remove_range(range, settings.keep_size),
        }
    }

    /// The index and score of a member.
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        match self {
            Self::Packed(listpack) => packed::rank(listpack, member),
            Self::Tree(tree) => tree.rank(member),
        }
    }

    /// The indexes of the members in an interval, without the first `offset` ones.
    /// With `backwards`, the `offset` counts from the end of the interval.
    pub fn interval(&self, interval: &Interval<'_>, backwards: bool, offset: usize) -> Range<usize> {
        match self {
            Self::Packed(listpack) => packed::interval(listpack, interval, backwards, offset),
            Self::Tree(tree) => {
                let edge = |is_end| Edge { interval, is_end };
                let Range { start, end } = tree.counts_before(&edge(false), &edge(true));
                if end.saturating_sub(start) <= offset {
                    start..start
                } else if backwards {
                    start..end - offset
                } else {
                    start + offset..end
                }
            }
        }
    }

    /// Whether [`SortedSet::interval`] gives the same result for each copy of this set. A search by name
    /// among different scores does not, because it depends on the encoding and on the shape of the tree.
    pub fn is_ordered_for(&self, interval: &Interval<'_>) -> bool {
        matches!(interval, Interval::Score(_))
            || self.iter().next_back().map(|(_, score)| score) == self.lowest_score()
    }

    /// The members with these indexes, in order, from either end.
    pub fn range(&self, range: Range<usize>) -> Iter<'_> {
        Iter(match self {
            Self::Packed(listpack) => Inner::Packed(packed::range(listpack, range)),
            Self::Tree(tree) => Inner::Tree(tree.range(range)),
        })
    }

    /// All members in order, from either end.
    pub fn iter(&self) -> Iter<'_> {
        self.range(0..self.len())
    }

    /// Visits the members with these indexes, which must ascend.
    pub fn visit_indexes(
        &self,
        indexes: impl Iterator<Item = usize>,
        mut visit: impl FnMut(Element<'_>, f64),
    ) {
        let Self::Packed(listpack) = self else {
            return indexes
                .flat_map(|index| self.range(index..index + 1))
                .for_each(|(member, score)| visit(member, score));
        };
        let mut pairs = packed::pairs(listpack);
        let mut next = 0;
        for index in indexes {
            let Some(pair) = pairs.nth(index - next) else { return };
            visit(pair.member, pair.score());
            next = index + 1;
        }
    }

    /// A random member with its score. `random` returns 64 random bits.
    pub fn random(&self, mut random: impl FnMut() -> u64) -> Option<(Element<'_>, f64)> {
        match self {
            Self::Packed(listpack) => {
                let index = (u128::from(random()) * (listpack.len() / 2) as u128) >> 64;
                packed::range(listpack, index as usize..index as usize + 1)
                    .next()
                    .map(|pair| (pair.member, pair.score()))
            }
            Self::Tree(tree) => tree.random(random).map(|(member, score)| (Element::Bytes(member), score)),
        }
    }

    /// Visits about `count` members from `cursor` on. A small set is visited completely in one call. Returns
    /// the cursor for the next call, or 0 at the end. A complete scan visits every member that exists during
    /// the whole scan.
    pub fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(Element<'_>, f64)) -> u64 {
        match self {
            Self::Packed(listpack) => {
                packed::pairs(listpack).for_each(|pair| visit(pair.member, pair.score()));
                0
            }
            Self::Tree(tree) => {
                tree.scan(cursor, count, |member, score| visit(Element::Bytes(member), score))
            }
        }
    }
}

/// Whether a listpack may hold `members` members, of which the longest has `longest_bytes` bytes.
fn allows_packed(settings: Settings<'_>, members: usize, longest_bytes: usize) -> bool {
    members <= settings.limits.zset_max_listpack_entries
        && longest_bytes <= settings.limits.zset_max_listpack_value_bytes
}

/// Members and their scores, in order.
#[derive(Clone, Debug)]
pub struct Iter<'a>(Inner<'a>);

#[derive(Clone, Debug)]
enum Inner<'a> {
    Packed(packed::Pairs<'a>),
    Tree(tree::Iter<'a>),
}

impl<'a> Iter<'a> {
    /// The next member from either end. Its score is not converted.
    #[inline]
    pub fn next_member(&mut self, backwards: bool) -> Option<Element<'a>> {
        match &mut self.0 {
            Inner::Packed(pairs) => {
                if backwards { pairs.next_back() } else { pairs.next() }.map(|pair| pair.member)
            }
            Inner::Tree(iter) => if backwards { iter.next_back() } else { iter.next() }
                .map(|(member, _)| Element::Bytes(member)),
        }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = (Element<'a>, f64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Inner::Packed(pairs) => pairs.next().map(|pair| (pair.member, pair.score())),
            Inner::Tree(iter) => iter.next().map(|(member, score)| (Element::Bytes(member), score)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match &self.0 {
            Inner::Packed(pairs) => pairs.size_hint(),
            Inner::Tree(iter) => iter.size_hint(),
        }
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Inner::Packed(pairs) => pairs.next_back().map(|pair| (pair.member, pair.score())),
            Inner::Tree(iter) => iter.next_back().map(|(member, score)| (Element::Bytes(member), score)),
        }
    }
}

impl ExactSizeIterator for Iter<'_> {}

impl Collection for SortedSet {
    collection_of!(SortedSet);

    fn len(&self) -> usize {
        match self {
            Self::Packed(listpack) => listpack.len() / 2,
            Self::Tree(tree) => tree.len(),
        }
    }

    fn encoding(&self) -> &'static str {
        match self {
            Self::Packed(_) => "listpack",
            Self::Tree(_) => "skiplist",
        }
    }

    fn size_bytes(&self, samples: usize) -> usize {
        match self {
            Self::Packed(listpack) => listpack.size_bytes(),
            Self::Tree(tree) => tree.size_bytes(samples),
        }
    }

    fn measure(&self, at: &mut usize) -> (usize, bool) {
        match self {
            Self::Packed(listpack) => (listpack.size_bytes(), false),
            Self::Tree(tree) => tree.measure(at),
        }
    }

    fn mix_into(&self, digest: &mut Digest) {
        for (member, score) in self.iter() {
            let mut element = Digest::default();
            member.with_text(|member| element.mix(member));
            element.mix(DoubleText::with_fewest_digits(score).as_bytes());
            digest.xor(&element.0);
        }
    }

    fn free_effort(&self) -> usize {
        match self {
            Self::Packed(_) => 1,
            Self::Tree(tree) => tree.len(),
        }
    }

    fn move_blocks(&mut self, part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        match self {
            Self::Packed(listpack) => {
                mover.flat(listpack, Listpack::as_bytes);
                Next::End
            }
            Self::Tree(tree) if part == 0 => {
                mover.boxed(tree);
                Next::or_part(tree.move_elements(at, mover))
            }
            Self::Tree(tree) => Next::or_end(tree.move_nodes(at, mover)),
        }
    }
}

#[cfg(test)]
mod tests;
