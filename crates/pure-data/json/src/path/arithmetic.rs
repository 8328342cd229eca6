//! The functions of numbers in expressions. Each returns `None` if its result is not a finite number.

use super::syntax::{Aggregate, Binary, Unary};
use crate::number::{Number, Operation};
use crate::value::{Kind, Node};
use std::cmp::Ordering;

pub fn unary<'a>(function: Unary, number: Number<'a>) -> Option<Number<'a>> {
    match (function, number) {
        (Unary::Minus, number) => negate(&number),
        (Unary::Plus, number) => Some(number),
        // As in Redis, the other functions give no integer beyond 64 bits.
        (_, Number::Big(_)) => None,
        (Unary::Absolute, Number::Integer(integer)) => integer.checked_abs().map(Number::Integer),
        (Unary::Absolute, Number::Float(float)) => Some(Number::Float(float.abs())),
        (Unary::Ceiling, Number::Float(float)) => Some(Number::Float(float.ceil())),
        (Unary::Floor, Number::Float(float)) => Some(Number::Float(float.floor())),
        (Unary::Ceiling | Unary::Floor, integer) => Some(integer),
    }
}

pub fn binary(function: Binary, left: &Number<'_>, right: &Number<'_>) -> Option<Number<'static>> {
    match function {
        Binary::Add => Operation::Add.apply(left, right).ok(),
        Binary::Subtract => Operation::Add.apply(left, &negate(right)?).ok(),
        Binary::Multiply => Operation::Multiply.apply(left, right).ok(),
        Binary::Divide => finite(left.to_f64() / right.to_f64()),
        Binary::Remainder if right.to_f64() == 0.0 => None,
        Binary::Remainder => match (left, right) {
            (Number::Integer(left), Number::Integer(right)) => {
                Some(Number::Integer(left.wrapping_rem(*right)))
            }
            (Number::Float(_), _) | (_, Number::Float(_)) => finite(left.to_f64() % right.to_f64()),
            _ => Number::of_big(&(left.to_big()? % right.to_big()?)),
        },
    }
}

/// Returns `None` unless the value is an array with only numbers, and has at least one.
pub fn aggregate(function: Aggregate, array: Node<'_>) -> Option<Number<'_>> {
    if array.kind() != Kind::Array {
        return None;
    }
    let mut numbers = array.children().map(|child| child.node.number());
    let first = numbers.next()??;
    let count = array.count() as f64;
    match function {
        Aggregate::Minimum | Aggregate::Maximum => {
            let better = if function == Aggregate::Minimum { Ordering::Less } else { Ordering::Greater };
            numbers.try_fold(first, |best, number| {
                number.map(|number| if number.compare(&best) == better { number } else { best })
            })
        }
        Aggregate::Sum => numbers.try_fold(first, |sum, number| binary(Binary::Add, &sum, &number?)),
        Aggregate::Average => finite(aggregate(Aggregate::Sum, array)?.to_f64() / count),
        Aggregate::Deviation => {
            let mean = aggregate(Aggregate::Average, array)?.to_f64();
            let squares = numbers.flatten().chain([first]).map(|number| (number.to_f64() - mean).powi(2));
            finite((squares.sum::<f64>() / count).sqrt())
        }
    }
}

fn negate(number: &Number<'_>) -> Option<Number<'static>> {
    Operation::Multiply.apply(number, &Number::Integer(-1)).ok()
}

fn finite(number: f64) -> Option<Number<'static>> {
    number.is_finite().then_some(Number::Float(number))
}
