//! The expressions of `VSIM … FILTER`.
//!
//! [`Filter::accepts`] reads the JSON text of an element, and defines the result.
//! A [`Sieve`] decides most elements much faster, from [`Columns`] with eight bytes for each field.

mod columns;
mod json;
mod parse;
mod sieve;

pub(crate) use columns::Columns;
pub(crate) use sieve::{BLOCK_ROWS, Sieve};

use shoal_protocol::number::parse_f64_leniently;
use std::borrow::Cow;

/// The deepest nesting in a filter, and of lists in attributes.
const DEPTH_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct Filter<'a> {
    root: Expression<'a>,
    /// The distinct names that [`Expression::Field`] refers to.
    fields: Vec<&'a [u8]>,
    token_count: usize,
    text_bytes: usize,
}

#[derive(Debug)]
enum Expression<'a> {
    Constant(Value<'a>),
    Field(usize),
    Not(Box<Self>),
    /// One or more operators of the same precedence, applied from the left.
    /// So a long chain needs no deep recursion.
    Chain(Box<Self>, Vec<(Operator, Self)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// A constant or a field. Booleans are the numbers 0 and 1.
#[derive(Clone, Debug, PartialEq)]
enum Value<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    List(Vec<Self>),
}

impl Filter<'_> {
    /// Whether attributes pass. They fail if they lack any field of the filter, even behind `or` or `not`.
    pub fn accepts(&self, attributes: &[u8]) -> bool {
        let read = |name: &&[u8]| json::value(json::fields(attributes).find(|(other, _)| other == name)?.1);
        let values: Option<Vec<_>> = self.fields.iter().map(read).collect();
        !attributes.is_empty() && values.is_some_and(|values| self.root.evaluate(&values).is_true())
    }

    /// The approximate time of [`Filter::accepts`].
    pub fn accepts_ns(&self, attributes: &[u8]) -> usize {
        100 + self.text_bytes + attributes.len() * self.token_count / 2
    }
}

impl Expression<'_> {
    fn evaluate<'v>(&'v self, fields: &'v [Value<'v>]) -> Cow<'v, Value<'v>> {
        match self {
            Self::Constant(value) => Cow::Borrowed(value),
            Self::Field(index) => Cow::Borrowed(&fields[*index]),
            Self::Not(inner) => Cow::Owned(Value::Number((!inner.evaluate(fields).is_true()).into())),
            Self::Chain(first, rest) => {
                rest.iter().fold(first.evaluate(fields), |left, (operator, right)| {
                    Cow::Owned(Value::Number(operator.apply(&left, &right.evaluate(fields))))
                })
            }
        }
    }
}

impl Operator {
    fn apply(self, left: &Value<'_>, right: &Value<'_>) -> f64 {
        match self {
            Self::Or => (left.is_true() || right.is_true()).into(),
            Self::And => (left.is_true() && right.is_true()).into(),
            Self::Equal => left.equals(right).into(),
            Self::Unequal => (!left.equals(right)).into(),
            Self::In => right.contains(left).into(),
            Self::Less => (left.number() < right.number()).into(),
            Self::AtMost => (left.number() <= right.number()).into(),
            Self::Greater => (left.number() > right.number()).into(),
            Self::AtLeast => (left.number() >= right.number()).into(),
            Self::Add => left.number() + right.number(),
            Self::Subtract => left.number() - right.number(),
            Self::Multiply => left.number() * right.number(),
            Self::Divide => left.number() / right.number(),
            Self::Remainder => left.number() % right.number(),
            Self::Power => left.number().powf(right.number()),
        }
    }
}

impl Value<'_> {
    fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(_) => true,
        }
    }

    fn number(&self) -> f64 {
        /// A longer text is never a number. So a comparison with each item of a list stays quick.
        const DIGITS_MAX: usize = 255;
        match self {
            Self::Number(number) => *number,
            Self::Text(text) if text.len() <= DIGITS_MAX => parse_f64_leniently(text).unwrap_or(0.0),
            _ => 0.0,
        }
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Value::Text(_), Value::Text(_)) | (Value::Null, _) | (_, Value::Null) => self == other,
            _ => self.number() == other.number(),
        }
    }

    fn contains(&self, part: &Value<'_>) -> bool {
        match (self, part) {
            (Value::List(items), _) => items.iter().any(|item| item.equals(part)),
            (Value::Text(text), Value::Text(part)) => memchr::memmem::find(text, part).is_some(),
            _ => false,
        }
    }
}
