//! The operators of a running query.
//!
//! An intersection asks its rarest clause first. Only that clause must find its next match; the others test
//! single ids.

use super::filter::Filter;
use super::positions::Phrase;
use super::term::TermMatcher;
use super::{ITEM_NS, STEP_NS, Work, positions};
use crate::query::Nearness;
use crate::storage::{Cursor, END, Tree};
use crate::{Budget, Index};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

pub struct Matcher<'a> {
    pub index: &'a Index,
    pub operator: Operator<'a>,
    pub weight: f64,
    /// About the highest possible number of matches.
    pub estimate: usize,
}

pub enum Operator<'a> {
    Nothing,
    Everything,
    All(Intersection<'a>),
    Any(Union<'a>),
    Not(Box<Matcher<'a>>),
    /// The clause, and whether it matches too.
    Optional(Box<Matcher<'a>>, bool),
    Term(TermMatcher<'a>),
    Tag(Cursor<'a>),
    Filter(Filter<'a>),
    Missing(&'a Tree<u32>),
    /// Ordered ids.
    Ids(Vec<u32>),
}

pub struct Intersection<'a> {
    children: Vec<Matcher<'a>>,
    /// The positions of the children, from the rarest.
    order: Vec<usize>,
    nearness: Nearness,
    pub phrase: Option<Box<Phrase>>,
}

pub struct Union<'a> {
    pub children: Vec<Matcher<'a>>,
    /// The ordered positions of the children that match `last_id`.
    matching: Vec<usize>,
    /// The other children. The high half is the lowest possible next id, and the low half is the position.
    waiting: BinaryHeap<Reverse<u64>>,
    last_id: u32,
}

impl<'a> Matcher<'a> {
    pub fn new(index: &'a Index, operator: Operator<'a>) -> Self {
        let estimate = match &operator {
            Operator::Nothing => 0,
            // These operators never skip an id, so each other one leads better.
            Operator::Everything | Operator::Not(_) | Operator::Optional(..) => END as usize,
            Operator::All(all) => all.children.iter().map(|child| child.estimate).min().unwrap_or(0),
            Operator::Any(any) => {
                any.children.iter().map(|child| child.estimate).fold(0, usize::saturating_add)
            }
            Operator::Term(term) => term.postings(),
            Operator::Tag(cursor) => cursor.count() as usize,
            Operator::Filter(filter) => filter.estimate,
            Operator::Missing(ids) => ids.len(),
            Operator::Ids(ids) => ids.len(),
        };
        Self { index, operator, weight: 1.0, estimate }
    }

    /// Returns `id` if it matches. Otherwise it returns a higher id, and no id between the two matches.
    ///
    /// Ids can come in any order, but ascending ones are quickest. `id` must not be [`END`].
    #[inline]
    pub fn seek(&mut self, id: u32, budget: &mut Budget) -> Work<u32> {
        match &mut self.operator {
            Operator::Term(term) => term.seek(id, budget),
            Operator::Any(any) => any.seek(id, budget),
            _ => self.seek_other(id, budget),
        }
    }

    fn seek_other(&mut self, id: u32, budget: &mut Budget) -> Work<u32> {
        budget.spend(STEP_NS)?;
        let if_present = || id + u32::from(!self.index.keys.has(id));
        Ok(match &mut self.operator {
            Operator::Nothing => END,
            Operator::Everything => if_present(),
            Operator::All(all) => all.seek(self.index, id, budget)?,
            Operator::Term(_) | Operator::Any(_) => self.seek(id, budget)?,
            Operator::Not(child) => {
                if child.seek(id, budget)? == id {
                    id + 1
                } else {
                    if_present()
                }
            }
            Operator::Optional(child, matches) => {
                *matches = child.seek(id, budget)? == id;
                if_present()
            }
            Operator::Tag(cursor) => cursor.seek(id),
            Operator::Filter(filter) => filter.seek(id, budget)?,
            Operator::Missing(ids) => ids.first(|other| *other < id).map_or(END, |item| item.0),
            Operator::Ids(ids) => first_from(ids, id),
        })
    }

    /// Prepares the matcher for finding all its matches.
    pub fn lead(&mut self, budget: &mut Budget) -> Work {
        match &mut self.operator {
            Operator::All(all) => all.children[all.order[0]].lead(budget),
            Operator::Any(any) => any.children.iter_mut().try_for_each(|child| child.lead(budget)),
            Operator::Filter(filter) => filter.lead(self.index.keys.end() as usize, budget),
            _ => Ok(()),
        }
    }

    /// The children that take part in the present match, in the order of the query.
    #[inline]
    pub fn matching(&self) -> impl Iterator<Item = &Self> + Clone {
        let (children, chosen) = match &self.operator {
            Operator::All(all) => (&all.children[..], None),
            Operator::Any(any) => (&any.children[..], Some(&any.matching)),
            Operator::Optional(child, true) => (std::slice::from_ref(&**child), None),
            _ => (&[][..], None),
        };
        (0..chosen.map_or(children.len(), Vec::len))
            .map(move |at| &children[chosen.map_or(at, |chosen| chosen[at])])
    }

    /// The rows of clauses as which the present match can count for nearness.
    /// The words of a phrase are not a gap, even in a union.
    fn readings(&self) -> Vec<&[Self]> {
        let mut readings = Vec::new();
        match &self.operator {
            Operator::All(all) if all.nearness == Nearness::EXACT => readings.push(&all.children[..]),
            Operator::Any(_) if self.add_rows(&mut readings) => {}
            _ => readings.push(std::slice::from_ref(self)),
        }
        readings
    }

    /// Adds the phrases that match. Returns whether no other clause matches.
    fn add_rows<'m>(&'m self, rows: &mut Vec<&'m [Self]>) -> bool {
        match &self.operator {
            Operator::All(all) if all.nearness != Nearness::default() => {
                rows.push(&all.children);
                true
            }
            Operator::Any(_) => self.matching().filter(|child| !child.add_rows(rows)).count() == 0,
            _ => false,
        }
    }

    pub fn write_distances(&self, distances: &mut [f64]) {
        if let Operator::Filter(Filter { yields: Some(at), distance, .. }) = self.operator {
            distances[at] = distance;
        }
        self.matching().for_each(|child| child.write_distances(distances));
    }
}

impl<'a> Intersection<'a> {
    pub fn new(children: Vec<Matcher<'a>>, nearness: Nearness) -> Self {
        let mut order: Vec<_> = (0..children.len()).collect();
        order.sort_by_key(|at| children[*at].estimate);
        let word = |child: &Matcher| {
            if let Operator::Term(term) = &child.operator { term.quoted_word() } else { None }
        };
        let phrase = (nearness == Nearness::EXACT && children.len() > 1)
            .then(|| children.iter().map(word).collect())
            .flatten()
            .map(|words| Phrase::new(words).into());
        Self { children, order, nearness, phrase }
    }

    /// The children, unless their positions matter.
    pub fn unpositioned_children(&self) -> Option<&[Matcher<'a>]> {
        (self.nearness == Nearness::default()).then_some(&self.children)
    }

    fn seek(&mut self, index: &Index, id: u32, budget: &mut Budget) -> Work<u32> {
        for at in &self.order {
            let next = self.children[*at].seek(id, budget)?;
            if next != id {
                return Ok(next);
            }
            // The next child probably skips some postings.
            budget.spend(ITEM_NS)?;
        }
        if self.nearness == Nearness::default() {
            return Ok(id);
        }
        if let Some(phrase) = &self.phrase {
            return Ok(id + u32::from(!phrase.is_in(index.stream(id), budget)?));
        }
        Ok(id + u32::from(!self.is_near(index, id, budget)?))
    }

    /// Tries each combination of the readings of the children.
    fn is_near(&self, index: &Index, id: u32, budget: &mut Budget) -> Work<bool> {
        let readings = Vec::from_iter(self.children.iter().map(Matcher::readings));
        let mut choices = vec![0; readings.len()];
        loop {
            let parts = readings.iter().zip(&choices).flat_map(|(own, choice)| own[*choice]);
            if positions::are_near(&positions::of_each(index, id, parts, budget)?, self.nearness, budget)? {
                return Ok(true);
            }
            let Some(next) = choices.iter().zip(&readings).position(|(choice, own)| choice + 1 < own.len())
            else {
                return Ok(false);
            };
            choices[..next].fill(0);
            choices[next] += 1;
        }
    }
}

impl<'a> Union<'a> {
    pub fn new(children: Vec<Matcher<'a>>) -> Self {
        Self { children, matching: Vec::new(), waiting: BinaryHeap::new(), last_id: END }
    }

    fn seek(&mut self, id: u32, budget: &mut Budget) -> Work<u32> {
        let entry = |next: u32, at: usize| Reverse(u64::from(next) << 32 | at as u64);
        if id < self.last_id {
            self.waiting.clear();
            self.matching.clear();
            self.matching.extend(0..self.children.len());
        }
        self.last_id = id;
        let mut kept = 0;
        for place in 0..self.matching.len() {
            let at = self.matching[place];
            match self.children[at].seek(id, budget)? {
                next if next == id => {
                    self.matching[kept] = at;
                    kept += 1;
                }
                next => self.waiting.push(entry(next, at)),
            }
        }
        self.matching.truncate(kept);
        while let Some(mut first) = self.waiting.peek_mut().filter(|first| first.0 >> 32 <= id.into()) {
            let at = first.0 as u32 as usize;
            let next = self.children[at].seek(id, budget)?;
            if next == id {
                PeekMut::pop(first);
                self.matching.push(at);
            } else {
                *first = entry(next, at);
            }
        }
        // The order of a sum changes its last bits, and scores must not depend on the ids.
        self.matching.sort_unstable();
        Ok(if self.matching.is_empty() {
            self.waiting.peek().map_or(END, |first| (first.0 >> 32) as u32)
        } else {
            id
        })
    }
}

pub fn first_from(ids: &[u32], id: u32) -> u32 {
    ids.get(ids.partition_point(|other| *other < id)).copied().unwrap_or(END)
}
