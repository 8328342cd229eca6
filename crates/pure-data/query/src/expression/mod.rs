//! The expressions of APPLY and FILTER.
//!
//! A missing property makes the result missing. Only `exists`, `case`, `&&` and `||` give a value for it.

mod functions;
mod parse;
mod text;
mod time;

use crate::limits::Meter;
use crate::pipeline::Slot;
use crate::value::Value;
use functions::{Body, Function};
use shoal_protocol::ErrorReply;
use std::borrow::Cow;
use std::cmp::Ordering;

const OPERAND_NS: usize = 40;
const NOT_A_NUMBER: ErrorReply =
    ErrorReply::new("SEARCH_NUMERIC_VALUE_INVALID Could not convert value to a number");

#[derive(Clone, Debug)]
pub struct Expression {
    root: Node,
    /// The slots that the expression reads.
    pub inputs: Vec<Slot>,
    /// The work for one row with short texts.
    pub work_ns: usize,
    /// The text, with the values of its parameters.
    pub size_bytes: usize,
}

/// Gives slots to the names in an expression.
pub trait Names {
    fn property(&mut self, name: &[u8]) -> Result<Slot, ErrorReply>;
    fn matched_terms(&mut self) -> Result<Slot, ErrorReply>;
}

#[derive(Clone, Debug)]
enum Node {
    Literal(Value),
    Property(Slot),
    Not(Box<Node>),
    /// The operators apply from left to right. So a long sum is not a deep tree.
    Chain(Box<Node>, Vec<(Operator, Node)>),
    Call(&'static Function, Vec<Node>),
}

#[derive(Clone, Copy, Debug)]
enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Order(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

type Evaluated<'a> = Result<Cow<'a, Value>, ErrorReply>;

impl Expression {
    /// Computes the value for a row. The caller reserves the memory of the result.
    pub fn evaluate<'a>(&'a self, values: &'a [Value], meter: &mut Meter) -> Evaluated<'a> {
        meter.work(self.work_ns);
        let used_bytes = meter.used_bytes();
        let result = self.root.evaluate(values, meter);
        meter.release_to(used_bytes);
        result
    }
}

impl Node {
    fn evaluate<'a>(&'a self, values: &'a [Value], meter: &mut Meter) -> Evaluated<'a> {
        match self {
            Self::Literal(value) => Ok(Cow::Borrowed(value)),
            Self::Property(slot) => {
                let value = values.get(*slot).unwrap_or(&Value::Missing);
                meter.work(value.heap_bytes());
                Ok(Cow::Borrowed(value))
            }
            Self::Not(inner) => Ok(Cow::Owned(match &*inner.evaluate(values, meter)? {
                Value::Missing => Value::Missing,
                value => Value::truth(!value.is_true()),
            })),
            Self::Chain(first, rest) => {
                let mut left = first.evaluate(values, meter)?;
                for (operator, right) in rest {
                    left = Cow::Owned(match operator {
                        Operator::Or if left.is_true() => Value::truth(true),
                        Operator::And if !left.is_true() => Value::truth(false),
                        _ => operator.apply(left.plain(), right.evaluate(values, meter)?.plain())?,
                    });
                }
                Ok(left)
            }
            Self::Call(function, nodes) => call(function, nodes, values, meter),
        }
    }
}

impl Operator {
    fn apply(self, left: &Value, right: &Value) -> Result<Value, ErrorReply> {
        Ok(match self {
            Self::Or | Self::And => Value::truth(right.is_true()),
            _ if matches!(left, Value::Missing) || matches!(right, Value::Missing) => Value::Missing,
            Self::Equal => Value::truth(compare(left, right) == Some(Ordering::Equal)),
            Self::NotEqual => Value::truth(compare(left, right) != Some(Ordering::Equal)),
            _ if left.is_absent() || right.is_absent() => Value::Missing,
            Self::Order(_) if left.is_nan() || right.is_nan() => Value::truth(false),
            Self::Order(holds) => Value::truth(holds(compare(left, right).ok_or(NOT_A_NUMBER)?)),
            Self::Arithmetic(compute) => {
                let (left, right) = left.to_number().zip(right.to_number()).ok_or(NOT_A_NUMBER)?;
                Value::Number(compute(left, right))
            }
        })
    }
}

fn call<'a>(function: &Function, nodes: &'a [Node], values: &'a [Value], meter: &mut Meter) -> Evaluated<'a> {
    if let (Body::Case, [condition, first, second]) = (&function.body, nodes) {
        let chosen = if condition.evaluate(values, meter)?.is_true() { first } else { second };
        return chosen.evaluate(values, meter);
    }
    let mut arguments = Vec::with_capacity(nodes.len());
    for node in nodes {
        arguments.push(node.evaluate(values, meter)?);
    }
    let used_bytes = meter.used_bytes();
    let result = function.call(&arguments, meter)?;
    meter.release_to(used_bytes);
    meter.reserve(result.heap_bytes())?;
    Ok(Cow::Owned(result))
}

/// Compares a text with a number as numbers, or returns `None`.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    Some(match (left, right) {
        (Value::Number(_) | Value::Exact(..), Value::Text(text)) => {
            compare(left, &Value::exact(right.to_number()?, text))?
        }
        (Value::Text(_), Value::Number(_) | Value::Exact(..)) => compare(right, left)?.reverse(),
        // A computed number is rounded, so only two exact ones can differ in their last digits.
        (Value::Exact(..), Value::Exact(..)) => left.cmp(right),
        _ => left.cmp_rounded(right),
    })
}
