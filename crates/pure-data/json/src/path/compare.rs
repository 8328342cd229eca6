//! Compares values.

use super::pattern::{Dialect, Patterns};
use super::syntax::Operator;
use crate::limits::{Budget, STEP_BYTES, Stop};
use crate::value::{Children, Content, Key, Kind, Node};
use std::cmp::Ordering;

/// Applies an operator to two values. Types that do not suit the operator fail, unless it is a negation.
pub fn passes(
    left: Node<'_>,
    operator: Operator,
    right: Node<'_>,
    patterns: &mut Patterns,
    budget: &mut Budget,
) -> Result<bool, Stop> {
    Ok(match operator {
        Operator::Matches => match (left.string(), right.string()) {
            (Some(text), Some(pattern)) => patterns.is_match(Dialect::Operator, pattern, text, budget)?,
            _ => false,
        },
        Operator::Equal => are_equal(left, right, false, budget)?,
        Operator::NotEqual => !are_equal(left, right, false, budget)?,
        Operator::Less => order(left, right, budget)?.is_some_and(Ordering::is_lt),
        Operator::LessOrEqual => order(left, right, budget)?.is_some_and(Ordering::is_le),
        Operator::Greater => order(left, right, budget)?.is_some_and(Ordering::is_gt),
        Operator::GreaterOrEqual => order(left, right, budget)?.is_some_and(Ordering::is_ge),
        Operator::In => contains(right, left, budget)?,
        Operator::NotIn => !contains(right, left, budget)?,
        Operator::SubsetOf => has_element(left, right, false, budget)? == Some(false),
        Operator::AnyOf => has_element(left, right, true, budget)? == Some(true),
        Operator::NoneOf => has_element(left, right, true, budget)? != Some(true),
        Operator::Size => match (length(left, budget)?, right.number()) {
            (Some(length), Some(size)) => length as f64 == size.to_f64().trunc(),
            _ => false,
        },
        Operator::Empty => match (length(left, budget)?, right.content()) {
            (Some(length), Content::Boolean(is_empty)) => (length == 0) == is_empty,
            _ => false,
        },
    })
}

/// The number of characters in a string, or of children in a container. Other values have no length.
pub fn length(node: Node<'_>, budget: &mut Budget) -> Result<Option<usize>, Stop> {
    let Some(text) = node.string() else { return Ok(node.kind().is_container().then(|| node.count())) };
    budget.spend(text.len() / STEP_BYTES)?;
    // In UTF-8, these are the first bytes of characters.
    Ok(Some(text.iter().filter(|byte| **byte & 0xc0 != 0x80).count()))
}

/// Whether two values are equal. The order of fields does not matter. With `is_strict`, 1 differs from 1.0.
pub fn are_equal(
    left: Node<'_>,
    right: Node<'_>,
    is_strict: bool,
    budget: &mut Budget,
) -> Result<bool, Stop> {
    if let Some(is_equal) = are_equal_without_children(left, right, is_strict, budget)? {
        return Ok(is_equal);
    }
    let mut elements = right.elements_from(0);
    for child in &mut left.children() {
        let Some(other) = counterpart(right, &mut elements, child.name, budget)? else { return Ok(false) };
        if !are_equal(child.node, other, is_strict, budget)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns `None` if the children decide. This function keeps the stack frames of [`are_equal`] small.
fn are_equal_without_children(
    left: Node<'_>,
    right: Node<'_>,
    is_strict: bool,
    budget: &mut Budget,
) -> Result<Option<bool>, Stop> {
    budget.spend(1)?;
    let kind = left.kind();
    if kind != right.kind() && (is_strict || kind.is_container()) || left.count() != right.count() {
        return Ok(Some(false));
    }
    if kind.is_container() {
        Ok(None)
    } else {
        Ok(Some(order(left, right, budget)? == Some(Ordering::Equal)))
    }
}

/// The field with this name, or the next element of an array.
fn counterpart<'a>(
    container: Node<'a>,
    elements: &mut Children<'a>,
    name: &[u8],
    budget: &mut Budget,
) -> Result<Option<Node<'a>>, Stop> {
    if container.kind() == Kind::Array {
        return Ok(elements.next().map(|child| child.node));
    }
    budget.spend(1 + name.len() / STEP_BYTES)?;
    Ok(container.find(Key::Name(name)).map(|(_, node)| node))
}

/// The order of two scalars. Values of different types have none.
fn order(left: Node<'_>, right: Node<'_>, budget: &mut Budget) -> Result<Option<Ordering>, Stop> {
    let (order, bytes) = match (left.content(), right.content()) {
        (Content::Null, Content::Null) => (Ordering::Equal, 0),
        (Content::Boolean(left), Content::Boolean(right)) => (left.cmp(&right), 0),
        (Content::String(left), Content::String(right)) => (left.cmp(right), left.len().min(right.len())),
        // Reading a digit takes longer than comparing a byte.
        (Content::Number(one), Content::Number(other)) => {
            (one.compare(&other), 4 * (left.size_bytes() + right.size_bytes()))
        }
        _ => return Ok(None),
    };
    budget.spend(bytes / STEP_BYTES)?;
    Ok(Some(order))
}

/// Whether the value is an array with this element.
fn contains(array: Node<'_>, wanted: Node<'_>, budget: &mut Budget) -> Result<bool, Stop> {
    for child in array.elements_from(0) {
        if are_equal(child.node, wanted, false, budget)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether `array` has an element that `other` has too, or lacks if `is_shared` is false. Returns `None`
/// unless both values are arrays.
fn has_element(
    array: Node<'_>,
    other: Node<'_>,
    is_shared: bool,
    budget: &mut Budget,
) -> Result<Option<bool>, Stop> {
    if array.kind() != Kind::Array || other.kind() != Kind::Array {
        return Ok(None);
    }
    for child in array.children() {
        budget.spend(1)?;
        if contains(other, child.node, budget)? == is_shared {
            return Ok(Some(true));
        }
    }
    Ok(Some(false))
}
