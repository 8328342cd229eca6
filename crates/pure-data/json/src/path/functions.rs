//! The functions of RFC 9535 and of Redis 8.10.
//!
//! A call gives no value if its arguments have the wrong number or type. Only the budget causes errors.

use super::arithmetic::{aggregate, binary, unary};
use super::compare::length;
use super::pattern::{Dialect, Patterns};
use super::syntax::{Aggregate, Function};
use super::values::{Values, array_of};
use crate::limits::{Budget, STEP_BYTES, Stop};
use crate::number::Number;
use crate::value::{Key, Kind, Node, Value, packed};

/// The steps for a call, without those for the size of its arguments.
const CALL_STEPS: usize = 2;

/// Calls a function. `others` has the arguments after the first one.
pub fn call<'a>(
    function: Function,
    first: Values<'a>,
    others: &[Values<'a>],
    patterns: &mut Patterns,
    budget: &mut Budget,
) -> Result<Values<'a>, Stop> {
    budget.spend(CALL_STEPS)?;
    // These functions take several matches as the elements of an array.
    let needs_array =
        matches!(function, Function::First | Function::Last | Function::Index | Function::Aggregate(_));
    let first = if needs_array { first.joined(budget)? } else { first };
    Ok(match (function, first.single(), others) {
        (Function::Count, _, []) => Values::of_count(Some(first.count())),
        (Function::Keys, _, []) => names(&first, budget)?,
        (Function::Concat, ..) => concat(&first, others, budget)?,
        (Function::Append, _, [_, ..]) => append(&first, others, budget)?,
        (Function::Match | Function::Search, _, [pattern]) => {
            let dialect = if function == Function::Match { Dialect::Match } else { Dialect::Search };
            Values::of_boolean(has_match(dialect, &first, pattern, patterns, budget)?)
        }
        (Function::Value, Some(_), []) => first,
        (Function::Length, Some(node), []) => Values::of_count(length(node, budget)?),
        (Function::First, Some(array), []) => element(array, 0, budget)?,
        (Function::Last, Some(array), []) => element(array, -1, budget)?,
        (Function::Index, Some(array), [index]) => match number(index, budget)? {
            Some(index) => element(array, index.to_f64() as i64, budget)?,
            None => Values::NOTHING,
        },
        (Function::Unary(function), _, []) => {
            Values::of_number(number(&first, budget)?.and_then(|number| unary(function, number)))
        }
        (Function::Binary(function), _, [right]) => {
            let numbers = number(&first, budget)?.zip(number(right, budget)?);
            Values::of_number(numbers.and_then(|(left, right)| binary(function, &left, &right)))
        }
        (Function::Aggregate(function), Some(array), []) => summarize(function, array, budget)?,
        _ => Values::NOTHING,
    })
}

/// The names of the fields in all objects.
pub fn names(objects: &Values<'_>, budget: &mut Budget) -> Result<Values<'static>, Stop> {
    let fields = objects.operands().filter(|node| node.kind() == Kind::Object).flat_map(Node::children);
    array_of(fields.map(|field| Value::of_string(field.name)), budget).map(Values::List)
}

/// The elements of a single array, or else all matches, and then the further arguments.
fn append(first: &Values<'_>, others: &[Values<'_>], budget: &mut Budget) -> Result<Values<'static>, Stop> {
    if first.operands().next().is_none() {
        return Ok(Values::NOTHING);
    }
    let mut added = Vec::new();
    for argument in others {
        added.push(match argument.single() {
            Some(node) => copy(node, budget)?,
            None if argument.count() == 0 => return Ok(Values::NOTHING),
            None => array_of(argument.operands().map(Node::to_value), budget)?,
        });
    }
    let list = match first.single().filter(|node| node.kind() == Kind::Array) {
        Some(array) => array_of(array.children().map(|child| child.node.to_value()).chain(added), budget),
        None => array_of(first.operands().map(Node::to_value).chain(added), budget),
    };
    list.map(Values::List)
}

fn concat(first: &Values<'_>, others: &[Values<'_>], budget: &mut Budget) -> Result<Values<'static>, Stop> {
    let mut joined = Vec::new();
    for argument in [first].into_iter().chain(others) {
        let Some(text) = argument.single().and_then(Node::string) else { return Ok(Values::NOTHING) };
        budget.spend_on_memory(text.len())?;
        joined.extend_from_slice(text);
    }
    Ok(Values::Computed(Value::of_string(&joined)))
}

fn has_match(
    dialect: Dialect,
    texts: &Values<'_>,
    pattern: &Values<'_>,
    patterns: &mut Patterns,
    budget: &mut Budget,
) -> Result<bool, Stop> {
    let Some(pattern) = pattern.single().and_then(Node::string) else { return Ok(false) };
    for text in texts.operands().filter_map(Node::string) {
        if patterns.is_match(dialect, pattern, text, budget)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn element(array: Node<'_>, index: i64, budget: &mut Budget) -> Result<Values<'static>, Stop> {
    budget.spend_on_search(array.count())?;
    match array.find(Key::Index(index)) {
        Some((_, node)) => copy(node, budget).map(Values::Computed),
        None => Ok(Values::NOTHING),
    }
}

fn summarize(function: Aggregate, array: Node<'_>, budget: &mut Budget) -> Result<Values<'static>, Stop> {
    let mut numbers = Vec::new();
    for child in array.elements_from(0) {
        let Some(number) = child.node.number() else { return Ok(Values::NOTHING) };
        budget.spend(1 + child.node.size_bytes() / 4)?;
        numbers.push(number.to_f64());
    }
    Ok(Values::of_number(aggregate(function, &numbers)))
}

/// Reads a number. The budget pays for a calculation with its digits.
fn number<'v>(values: &'v Values<'_>, budget: &mut Budget) -> Result<Option<Number<'v>>, Stop> {
    let Some(node) = values.single() else { return Ok(None) };
    let Some(number) = node.number() else { return Ok(None) };
    budget.spend(node.size_bytes() / 2)?;
    Ok(Some(number))
}

/// Copies a packed value, and shares a larger one.
fn copy(node: Node<'_>, budget: &mut Budget) -> Result<Value, Stop> {
    budget.spend_on_match(1 + node.size_bytes().min(packed::LENGTH_MAX) / STEP_BYTES)?;
    Ok(node.to_value())
}
