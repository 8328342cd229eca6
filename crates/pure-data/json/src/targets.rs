//! The values that a write command changes.
//!
//! A command first finds and checks all its targets, so that a failure changes nothing. It then changes them
//! from the end of the document to its start, and children before their parents. So no change moves a target
//! that still waits. A value that matches several times changes once.

use crate::value::Value;
use std::ops::Range;

#[derive(Clone, Debug, Default)]
pub struct Targets {
    /// The most memory that the changes add.
    pub growth_bytes: usize,
    /// Another program can find other targets, see [`crate::path::Meaning`].
    pub is_ambiguous: bool,
    /// Another program finds the same targets, but cannot compute their new values.
    pub needs_values: bool,
    /// The positions from the root to each target, one route after the other.
    routes: Vec<u32>,
    /// The range of each route, and the number of its match.
    list: Vec<(Range<usize>, usize)>,
}

impl Targets {
    pub fn add(&mut self, route: &[u32], number: usize) {
        self.list.push((self.routes.len()..self.routes.len() + route.len(), number));
        self.routes.extend_from_slice(route);
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    pub fn routes(&self) -> impl Iterator<Item = &[u32]> {
        self.list.iter().map(|(range, _)| &self.routes[range.clone()])
    }

    /// The route of the target, if there is exactly one.
    pub fn only_route(&self) -> Option<&[u32]> {
        if self.list.len() == 1 { self.routes().next() } else { None }
    }

    /// The route to the innermost container that has all targets. No change of a target moves it.
    pub fn common_parent(&self) -> &[u32] {
        let parents = self.routes().map(|route| &route[..route.len().saturating_sub(1)]);
        let common = parents.reduce(|common, route| {
            &common[..common.iter().zip(route).take_while(|(one, other)| one == other).count()]
        });
        common.unwrap_or_default()
    }

    /// The memory of the lists.
    pub fn size_bytes(&self) -> usize {
        size_of_val(&self.routes[..]) + size_of_val(&self.list[..])
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The number of targets inside exactly this many containers.
    pub fn count_at_depth(&self, depth: usize) -> usize {
        self.list.iter().filter(|(range, _)| range.len() == depth).count()
    }

    /// Sorts the targets, and drops the repeated ones. Returns the number of each dropped match with that of
    /// the kept one.
    pub fn sort(&mut self) -> Vec<(usize, usize)> {
        let routes = &self.routes;
        let mut repeated = Vec::new();
        self.list.sort_by_key(|(range, _)| &routes[range.clone()]);
        self.list.dedup_by(|later, kept| {
            let is_same = routes[later.0.clone()] == routes[kept.0.clone()];
            repeated.extend(is_same.then_some((later.1, kept.1)));
            is_same
        });
        repeated
    }

    /// Like [`Targets::sort`], but also drops the targets that are inside others.
    pub fn keep_outermost(&mut self) {
        self.sort();
        let routes = &self.routes;
        self.list.dedup_by(|later, kept| routes[later.0.clone()].starts_with(&routes[kept.0.clone()]));
    }

    /// Changes the sorted targets. `edit` gets the number of the match. A value that becomes absent is
    /// removed.
    pub fn apply(&self, root: &mut Value, edit: &mut dyn FnMut(usize, &mut Value)) {
        self.apply_below(root, &self.list, 0, edit);
    }

    fn apply_below(
        &self,
        value: &mut Value,
        list: &[(Range<usize>, usize)],
        depth: usize,
        edit: &mut dyn FnMut(usize, &mut Value),
    ) {
        let own = list.first().filter(|(range, _)| range.len() == depth);
        let position = |(range, _): &(Range<usize>, usize)| self.routes[range.start + depth] as usize;
        let below = &list[usize::from(own.is_some())..];
        for group in below.chunk_by(|one, other| position(one) == position(other)).rev() {
            value.edit_child(position(&group[0]), &mut |child| {
                self.apply_below(child, group, depth + 1, edit);
            });
        }
        if !below.is_empty() {
            value.settle();
        }
        if let Some((_, number)) = own {
            edit(*number, value);
        }
    }
}
