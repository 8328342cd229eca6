//! Borrowed members from which a set or a sorted set is built in one step.
//!
//! Commands such as SUNIONSTORE first collect the members of their result here.
//! The result then gets its final encoding and size at once, and does not pass through the smaller encodings.

use crate::hasher::Hasher;
use crate::table::{Item, Table};
use arrayvec::ArrayVec;
use hashbrown::hash_table::{Entry, HashTable};
use shoal_formats::listpack::Element;
use std::cmp::Ordering;
use std::num::NonZeroU64;

/// A member of a result. Sets ignore the score.
#[derive(Clone, Copy, Debug)]
pub struct Drafted<'a> {
    pub member: Element<'a>,
    pub score: f64,
    /// The hash of the member, if it was needed before.
    hash: Option<NonZeroU64>,
}

impl<'a> Drafted<'a> {
    #[inline]
    pub fn new(member: Element<'a>, score: f64) -> Self {
        Self { member, score, hash: None }
    }

    /// Compares two members in the order of a sorted set.
    #[inline]
    pub(super) fn order(&self, other: &Self) -> Ordering {
        match self.score.partial_cmp(&other.score) {
            Some(Ordering::Equal) | None => compare_texts(self.member, other.member),
            Some(order) => order,
        }
    }

    #[inline]
    fn hash(&self, hasher: Hasher) -> u64 {
        self.hash.map_or_else(|| self.member.with_text(|text| hasher.hash(text)), NonZeroU64::get)
    }
}

/// Distinct members with their scores, in the order of their insertion.
#[derive(Debug)]
pub struct Draft<'a> {
    members: Vec<Drafted<'a>>,
    /// The index of each member.
    indexes: HashTable<usize>,
    hasher: Hasher,
}

impl<'a> Draft<'a> {
    /// Creates a draft with space for `count` members. A set that is built from it must have the same hasher.
    pub fn with_capacity(count: usize, hasher: Hasher) -> Self {
        Self { members: Vec::with_capacity(count), indexes: HashTable::with_capacity(count), hasher }
    }

    /// Inserts a member. If it exists already, `aggregate` gets the old and the new score, and returns the
    /// one to keep.
    #[inline]
    pub fn insert(&mut self, member: Element<'a>, score: f64, aggregate: impl FnOnce(f64, f64) -> f64) {
        let Self { members, indexes, hasher } = self;
        let hash = member.with_text(|text| hasher.hash(text));
        let is_equal = |index: &usize| has_same_text(members[*index].member, member);
        match indexes.entry(hash, is_equal, |index| members[*index].hash(*hasher)) {
            Entry::Occupied(entry) => {
                let before = &mut members[*entry.get()].score;
                *before = aggregate(*before, score);
            }
            Entry::Vacant(entry) => {
                entry.insert(members.len());
                members.push(Drafted { member, score, hash: NonZeroU64::new(hash) });
            }
        }
    }

    #[inline]
    pub fn score(&self, member: Element<'_>) -> Option<f64> {
        let hash = member.with_text(|text| self.hasher.hash(text));
        let index = self.indexes.find(hash, |index| has_same_text(self.members[*index].member, member))?;
        Some(self.members[*index].score)
    }

    pub fn into_members(self) -> Vec<Drafted<'a>> {
        self.members
    }
}

/// Sorts members in the order of a sorted set.
pub fn sort(members: &mut [Drafted<'_>]) {
    // This sort merges the parts that are already in order, and most results have such parts.
    members.sort_by(Drafted::order);
}

/// Creates a table of members. `item_of` gets each member and its score, in order.
///
/// Repeated members are left out. A listpack from a damaged file can have them, and a sorted set would then
/// free a linked block.
pub(super) fn table_of<'a, T: Item>(
    mut members: impl ExactSizeIterator<Item = Drafted<'a>>,
    hasher: Hasher,
    mut item_of: impl FnMut(&[u8], f64) -> T,
) -> Table<T> {
    /// The number of buckets that are prefetched together.
    const BATCH: usize = 16;
    let mut table = Table::with_capacity(members.len());
    let mut batch = ArrayVec::<_, BATCH>::new();
    while members.len() > 0 {
        for drafted in members.by_ref().take(BATCH) {
            let hash = drafted.hash(hasher);
            table.prefetch_bucket(hash);
            batch.push((hash, drafted));
        }
        for (hash, drafted) in batch.drain(..) {
            drafted.member.with_text(|text| {
                if table.find(hash, text).is_none() {
                    table.insert(&hasher, hash, item_of(text, drafted.score));
                }
            });
        }
    }
    table
}

/// Tables return all members as bytes, even integers. So elements of different kinds can be the same member.
#[inline]
fn has_same_text(left: Element<'_>, right: Element<'_>) -> bool {
    match (left, right) {
        (Element::Integer(left), Element::Integer(right)) => left == right,
        (Element::Bytes(left), Element::Bytes(right)) => left == right,
        _ => compare_texts(left, right).is_eq(),
    }
}

fn compare_texts(left: Element<'_>, right: Element<'_>) -> Ordering {
    left.with_text(|left| right.with_text(|right| left.cmp(right)))
}
