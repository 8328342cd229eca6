//! The inputs of unions, intersections and differences. Each is a set or a sorted set.

use crate::hasher::Hasher;
use crate::types::draft::{Draft, Drafted};
use crate::types::{Collection, Set, SortedSet};
use shoal_formats::listpack::Element;

/// The score of the members of a set.
pub(super) const SET_SCORE: f64 = 1.0;
/// The number of searches in a listpack that cost about as much as an index of its members.
const LINEAR_SEARCHES_MAX: usize = 4;
/// A search in a listpack with fewer members is as fast as a search in an index.
const INDEXED_MEMBERS_MIN: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(super) enum Operand<'a> {
    Missing,
    Set(&'a Set),
    SortedSet(&'a SortedSet),
}

impl<'a> Operand<'a> {
    pub(super) fn len(self) -> usize {
        match self {
            Self::Missing => 0,
            Self::Set(set) => set.len(),
            Self::SortedSet(set) => set.len(),
        }
    }

    /// Calls `visit` with each member and its score, until `visit` returns false.
    #[inline]
    pub(super) fn visit(self, mut visit: impl FnMut(Element<'a>, f64) -> bool) {
        let _ = match self {
            Self::Missing => true,
            Self::Set(set) => set.iter().all(|member| visit(member, SET_SCORE)),
            Self::SortedSet(set) => set.iter().all(|(member, score)| visit(member, score)),
        };
    }
}

/// Finds the members of an operand. A listpack gets an index after a few searches.
/// So all searches together take linear time.
#[derive(Debug)]
pub(super) struct Finder<'a> {
    operand: Operand<'a>,
    hasher: Hasher,
    /// The number of searches until the index is built, if the operand needs one.
    searches_left: Option<usize>,
    index: Option<Draft<'a>>,
}

impl<'a> Finder<'a> {
    pub(super) fn new(operand: Operand<'a>, hasher: Hasher) -> Self {
        let is_packed =
            matches!(operand, Operand::Set(Set::Packed(_)) | Operand::SortedSet(SortedSet::Packed(_)));
        let needs_index = is_packed && operand.len() >= INDEXED_MEMBERS_MIN;
        Self { operand, hasher, searches_left: needs_index.then_some(LINEAR_SEARCHES_MAX), index: None }
    }

    /// The score of a member, or `None` if the operand does not have it.
    pub(super) fn score(&mut self, member: Element<'_>) -> Option<f64> {
        if self.searches_left == Some(0) {
            self.build_index();
        }
        self.searches_left = self.searches_left.and_then(|left| left.checked_sub(1));
        match (&self.index, self.operand) {
            (Some(index), _) => index.score(member),
            (None, Operand::Missing) => None,
            (None, Operand::Set(set)) => set.contains_element(member).then_some(SET_SCORE),
            (None, Operand::SortedSet(set)) => member.with_text(|member| set.score(member)),
        }
    }

    #[inline(never)]
    fn build_index(&mut self) {
        let index = self.index.insert(Draft::with_capacity(self.operand.len(), self.hasher));
        self.operand.visit(|member, score| {
            index.insert(member, score, |first, _| first);
            true
        });
    }
}

/// An empty draft for the union of operands with these lengths.
pub(super) fn draft_for_union<'a>(lengths: impl Iterator<Item = usize>, hasher: Hasher) -> Draft<'a> {
    let (longest, total) =
        lengths.fold((0, 0), |(longest, total), length| (length.max(longest), total + length));
    // Many operands can have the same members, so the sum of all lengths can be far too much.
    Draft::with_capacity(total.min(2 * longest), hasher)
}

/// The members of `first` that none of `others` has, with their scores.
pub(super) fn difference<'a>(
    first: Operand<'a>,
    others: impl Iterator<Item = Operand<'a>>,
    hasher: Hasher,
) -> Vec<Drafted<'a>> {
    let mut others: Vec<_> = others.map(|other| Finder::new(other, hasher)).collect();
    // The largest operand comes first, because it is the most likely to have the member.
    others.sort_by_key(|other| std::cmp::Reverse(other.operand.len()));
    let mut members = Vec::new();
    first.visit(|member, score| {
        if others.iter_mut().all(|other| other.score(member).is_none()) {
            members.push(Drafted::new(member, score));
        }
        true
    });
    members
}
