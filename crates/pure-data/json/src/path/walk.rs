//! Finds the matches of a path, depth first. A descent visits the matches in a container before those in its
//! children.

use super::compare::{are_equal, order};
use super::pattern::Patterns;
use super::{Condition, Operand, Operator, PathSegment, Selector, VisitMatch};
use crate::limits::{Budget, STEP_BYTES, Stop, WALK_DEPTH_MAX};
use crate::value::{Children, Content, Key, Node};
use std::iter::{StepBy, Take};

/// The price of a match in steps. It limits the memory for the list of matches.
const MATCH_STEPS: usize = 4;
/// A search for a key skips at most about this many entries, and eight of them count as a step.
const SKIPPED_MAX: usize = 128;

type Visit<'v, 'a, 'b> = &'v mut dyn FnMut(&mut Walk<'a, 'b>, Node<'a>) -> Result<(), Stop>;

pub struct Walk<'a, 'b> {
    root: Node<'a>,
    budget: &'b mut Budget,
    /// The positions from the root to the current value. In a filter, those of its paths follow.
    route: Vec<u32>,
    patterns: Patterns,
}

impl<'a, 'b> Walk<'a, 'b> {
    pub fn run(
        root: Node<'a>,
        steps: &'a [PathSegment],
        budget: &'b mut Budget,
        visit: VisitMatch<'_, 'a>,
    ) -> Result<(), Stop> {
        let patterns = std::mem::take(&mut budget.patterns);
        let mut walk = Self { root, budget, route: Vec::new(), patterns };
        let result = walk.follow(root, steps, &mut |walk, node| {
            walk.budget.spend_on_match(MATCH_STEPS + walk.route.len() / 4)?;
            visit(&walk.route, node)
        });
        walk.budget.patterns = walk.patterns;
        result
    }

    fn follow(
        &mut self,
        node: Node<'a>,
        steps: &'a [PathSegment],
        visit: Visit<'_, 'a, 'b>,
    ) -> Result<(), Stop> {
        let Some((step, rest)) = steps.split_first() else { return visit(self, node) };
        if node.count() == 0 {
            return Ok(());
        }
        self.select(node, &step.selector, rest, visit)?;
        if step.descends {
            for child in node.children() {
                self.enter(child.position, child.node, steps, visit)?;
            }
        }
        Ok(())
    }

    fn enter(
        &mut self,
        position: usize,
        child: Node<'a>,
        steps: &'a [PathSegment],
        visit: Visit<'_, 'a, 'b>,
    ) -> Result<(), Stop> {
        self.budget.spend(1)?;
        if self.route.len() == WALK_DEPTH_MAX {
            return Err(Stop::TooMuchWork);
        }
        self.route.push(position as u32);
        let result = self.follow(child, steps, visit);
        self.route.pop();
        result
    }

    fn select(
        &mut self,
        node: Node<'a>,
        selector: &'a Selector,
        rest: &'a [PathSegment],
        visit: Visit<'_, 'a, 'b>,
    ) -> Result<(), Stop> {
        match selector {
            Selector::Name(name) => self.select_key(node, Key::Name(name), rest, visit),
            Selector::Index(index) => self.select_key(node, Key::Index(*index), rest, visit),
            Selector::Union(selectors) => {
                selectors.iter().try_for_each(|selector| self.select(node, selector, rest, visit))
            }
            Selector::All | Selector::Slice { .. } | Selector::Filter(_) => {
                for child in self.candidates(node, selector)? {
                    if let Selector::Filter(condition) = selector
                        && !self.holds(condition, child.node)?
                    {
                        continue;
                    }
                    self.enter(child.position, child.node, rest, visit)?;
                }
                Ok(())
            }
        }
    }

    /// The elements of a slice, or else all children.
    fn candidates(
        &mut self,
        node: Node<'a>,
        selector: &Selector,
    ) -> Result<StepBy<Take<Children<'a>>>, Stop> {
        let Selector::Slice { start, end, step } = *selector else {
            return Ok(node.children().take(usize::MAX).step_by(1));
        };
        let length = node.count() as i64;
        let [start, end] =
            [start, end].map(|at| if at < 0 { (at + length).max(0) } else { at.min(length) } as usize);
        let count = end.saturating_sub(start);
        self.budget.spend(1 + (count + start.min(SKIPPED_MAX)) / 4)?;
        Ok(node.elements_from(start).take(count).step_by(step))
    }

    fn select_key(
        &mut self,
        node: Node<'a>,
        key: Key<'_>,
        rest: &'a [PathSegment],
        visit: Visit<'_, 'a, 'b>,
    ) -> Result<(), Stop> {
        let name_bytes = if let Key::Name(name) = key { name.len() } else { 0 };
        self.budget.spend(1 + name_bytes / STEP_BYTES + node.count().min(SKIPPED_MAX) / 8)?;
        node.find(key).map_or(Ok(()), |(position, child)| self.enter(position, child, rest, visit))
    }

    fn holds(&mut self, condition: &'a Condition, current: Node<'a>) -> Result<bool, Stop> {
        self.budget.spend(1)?;
        match condition {
            Condition::Any(conditions) | Condition::All(conditions) => {
                let decisive = matches!(condition, Condition::Any(_));
                for condition in conditions {
                    if self.holds(condition, current)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Condition::Exists(Operand::Literal(value)) => {
                Ok(matches!(value.node().content(), Content::Boolean(true)))
            }
            Condition::Exists(operand) => self.any(operand, current, &mut |_, _| Ok(true)),
            Condition::Comparison(left, operator, right) => self.any(left, current, &mut |walk, left| {
                walk.any(right, current, &mut |walk, right| walk.compare(left, *operator, right))
            }),
        }
    }

    /// Whether one of the values of an operand passes a test.
    fn any(
        &mut self,
        operand: &'a Operand,
        current: Node<'a>,
        test: &mut dyn FnMut(&mut Self, Node<'a>) -> Result<bool, Stop>,
    ) -> Result<bool, Stop> {
        let (start, steps) = match operand {
            Operand::Literal(value) => return test(self, value.node()),
            Operand::Current(steps) => (current, steps),
            Operand::Root(steps) => (self.root, steps),
        };
        match self.follow(start, steps, &mut |walk, node| {
            if test(walk, node)? { Err(Stop::Enough) } else { Ok(()) }
        }) {
            Err(Stop::Enough) => Ok(true),
            result => result.map(|()| false),
        }
    }

    fn compare(&mut self, left: Node<'a>, operator: Operator, right: Node<'a>) -> Result<bool, Stop> {
        Ok(match operator {
            Operator::Matches => match (left.string(), right.string()) {
                (Some(text), Some(pattern)) => self.patterns.is_match(pattern, text, self.budget)?,
                _ => false,
            },
            Operator::Equal => are_equal(left, right, false, self.budget)?,
            Operator::NotEqual => !are_equal(left, right, false, self.budget)?,
            Operator::Less => order(left, right, self.budget)?.is_some_and(|order| order.is_lt()),
            Operator::LessOrEqual => order(left, right, self.budget)?.is_some_and(|order| order.is_le()),
            Operator::Greater => order(left, right, self.budget)?.is_some_and(|order| order.is_gt()),
            Operator::GreaterOrEqual => order(left, right, self.budget)?.is_some_and(|order| order.is_ge()),
        })
    }
}
