//! Compares values.

use crate::limits::{Budget, STEP_BYTES, Stop};
use crate::value::{Content, Key, Kind, Node};
use std::cmp::Ordering;

/// The order of two scalars. Values of different types have none.
pub fn order(left: Node<'_>, right: Node<'_>, budget: &mut Budget) -> Result<Option<Ordering>, Stop> {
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

/// Whether two values are equal. The order of members does not matter. With `is_strict`, 1 differs from 1.0.
pub fn are_equal(
    left: Node<'_>,
    right: Node<'_>,
    is_strict: bool,
    budget: &mut Budget,
) -> Result<bool, Stop> {
    budget.spend(1)?;
    let kind = left.kind();
    if kind != right.kind() && (is_strict || kind.is_container()) || left.count() != right.count() {
        return Ok(false);
    }
    if !kind.is_container() {
        return Ok(order(left, right, budget)? == Some(Ordering::Equal));
    }
    for (child, beside) in left.children().zip(right.children()) {
        let mut other = Some(beside.node);
        if kind == Kind::Object {
            budget.spend(1 + child.name.len() / STEP_BYTES)?;
            other = right.find(Key::Name(child.name)).map(|(_, node)| node);
        }
        if !other.map_or(Ok(false), |other| are_equal(child.node, other, is_strict, budget))? {
            return Ok(false);
        }
    }
    Ok(true)
}
