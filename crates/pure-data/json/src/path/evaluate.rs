//! Evaluates the conditions of filters, and the expressions that compute values.

use super::Meaning;
use super::compare::{are_equal, passes};
use super::functions::{call, names};
use super::syntax::{Call, Comparison, Expression, Operator, PathSegment, Query, Tilde};
use super::values::Values;
use super::walk::{MATCH_STEPS, Walk};
use crate::limits::Stop;
use crate::value::{Content, Kind, Node};
use std::slice;

type Test<'t, 'a, 'b> = &'t mut dyn FnMut(&mut Walk<'a, 'b>, Node<'_>) -> Result<bool, Stop>;

impl<'a, 'b> Walk<'a, 'b> {
    /// Whether a filter keeps the current value.
    pub(super) fn holds(&mut self, condition: &'a Expression, current: Node<'a>) -> Result<bool, Stop> {
        self.budget.spend(1)?;
        match condition {
            Expression::Any(conditions) | Expression::All(conditions) => {
                let decisive = matches!(condition, Expression::Any(_));
                for condition in conditions {
                    if self.holds(condition, current)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Expression::Not(condition) => Ok(!self.holds(condition, current)?),
            Expression::Comparison(comparison) => self.compare(comparison, current),
            Expression::Literal(value) => Ok(matches!(value.node().content(), Content::Boolean(true))),
            Expression::Query(_) => self.any(condition, current, &mut |_, _| Ok(true)),
            Expression::Tilde(_) | Expression::Calls(..) => Ok(match self.evaluate(condition, current)? {
                Values::Computed(value) => !matches!(value.node().content(), Content::Boolean(false)),
                values => values.count() > 0,
            }),
        }
    }

    pub(super) fn evaluate(
        &mut self,
        expression: &'a Expression,
        current: Node<'a>,
    ) -> Result<Values<'a>, Stop> {
        self.budget.spend(1)?;
        match expression {
            Expression::Literal(value) => Ok(Values::Nodes(vec![value.node()])),
            Expression::Query(query) => {
                self.collect(&[self.start(query, current)], &query.steps).map(Values::Nodes)
            }
            Expression::Tilde(tilde) => self.field_or_names(tilde, current),
            Expression::Calls(first, calls) => self.call_all(first, calls, current),
            Expression::Comparison(_) | Expression::Not(_) | Expression::Any(_) | Expression::All(_) => {
                self.holds(expression, current).map(Values::of_boolean)
            }
        }
    }

    /// Whether one pair of values passes. `!=`, `nin` and `noneof` negate the result of their opposite, so
    /// they hold if an operand has no value.
    fn compare(&mut self, comparison: &'a Comparison, current: Node<'a>) -> Result<bool, Stop> {
        match comparison.operator {
            Operator::NotEqual => self.differs(comparison, current),
            Operator::NotIn => Ok(!self.compare_with_array(comparison, Operator::In, current)?),
            Operator::NoneOf => Ok(!self.compare_with_array(comparison, Operator::AnyOf, current)?),
            operator @ (Operator::In | Operator::AnyOf | Operator::SubsetOf) => {
                self.compare_with_array(comparison, operator, current)
            }
            operator => self.any(&comparison.left, current, &mut |walk, left| {
                walk.any(&comparison.right, current, &mut |walk, right| {
                    passes(left, operator, right, &mut walk.patterns, walk.budget)
                })
            }),
        }
    }

    /// Applies an operator whose right operand is an array, or several matches in its place.
    fn compare_with_array(
        &mut self,
        comparison: &'a Comparison,
        operator: Operator,
        current: Node<'a>,
    ) -> Result<bool, Stop> {
        let right = self.evaluate(&comparison.right, current)?.joined(self.budget)?;
        self.any(&comparison.left, current, &mut |walk, left| {
            // As in Redis, an empty array is even a subset of a missing value.
            if operator == Operator::SubsetOf && left.kind() == Kind::Array && left.count() == 0 {
                return Ok(true);
            }
            let Some(right) = right.single() else { return Ok(false) };
            passes(left, operator, right, &mut walk.patterns, walk.budget)
        })
    }

    /// Evaluates `!=`, see [`Meaning`].
    fn differs(&mut self, comparison: &'a Comparison, current: Node<'a>) -> Result<bool, Stop> {
        let mut has_equal = false;
        let mut has_unequal = false;
        self.any(&comparison.left, current, &mut |walk, left| {
            walk.any(&comparison.right, current, &mut |walk, right| {
                let is_equal = are_equal(left, right, false, walk.budget)?;
                has_equal |= is_equal;
                has_unequal |= !is_equal;
                Ok(has_equal && has_unequal)
            })
        })?;
        self.budget.is_ambiguous |= has_equal == has_unequal;
        Ok(if self.budget.meaning == Meaning::EarlierShoal { has_unequal } else { !has_equal })
    }

    /// Whether one of the values of an operand passes a test. Literals and paths need no list for this.
    fn any(
        &mut self,
        operand: &'a Expression,
        current: Node<'a>,
        test: Test<'_, 'a, 'b>,
    ) -> Result<bool, Stop> {
        let query = match operand {
            Expression::Literal(value) => return test(self, value.node()),
            Expression::Query(query) => query,
            _ => return self.any_computed(operand, current, test),
        };
        match self.follow(self.start(query, current), &query.steps, &mut |walk, node| {
            if test(walk, node)? { Err(Stop::Enough) } else { Ok(()) }
        }) {
            Err(Stop::Enough) => Ok(true),
            result => result.map(|()| false),
        }
    }

    fn any_computed(
        &mut self,
        operand: &'a Expression,
        current: Node<'a>,
        test: Test<'_, 'a, 'b>,
    ) -> Result<bool, Stop> {
        for node in self.evaluate(operand, current)?.operands() {
            if test(self, node)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn call_all(
        &mut self,
        first: &'a Expression,
        calls: &'a [Call],
        current: Node<'a>,
    ) -> Result<Values<'a>, Stop> {
        let mut result = self.evaluate(first, current)?;
        for Call { function, arguments } in calls {
            let mut others = Vec::new();
            for argument in arguments {
                others.push(self.evaluate(argument, current)?);
            }
            result = call(*function, result, &others, &mut self.patterns, self.budget)?;
        }
        Ok(result)
    }

    fn field_or_names(&mut self, tilde: &'a Tilde, current: Node<'a>) -> Result<Values<'a>, Stop> {
        let parents = self.collect(&[self.start(&tilde.parents, current)], &tilde.parents.steps)?;
        let fields = self.collect(&parents, slice::from_ref(&tilde.field))?;
        if !fields.is_empty() {
            return Ok(Values::Nodes(fields));
        }
        let objects = self.collect(&parents, slice::from_ref(&tilde.object))?;
        names(&Values::Nodes(objects), self.budget)
    }

    fn collect(&mut self, starts: &[Node<'a>], steps: &'a [PathSegment]) -> Result<Vec<Node<'a>>, Stop> {
        let mut nodes = Vec::new();
        for start in starts {
            self.follow(*start, steps, &mut |walk, node| {
                // The length of the path limits the memory for the first matches of all its operands.
                if !nodes.is_empty() {
                    walk.budget.spend_on_match(MATCH_STEPS)?;
                }
                nodes.push(node);
                Ok(())
            })?;
        }
        Ok(nodes)
    }

    fn start(&self, query: &Query, current: Node<'a>) -> Node<'a> {
        if query.is_absolute { self.root } else { current }
    }
}
