//! The values in rows, and their order.

use crate::wire::{Input, put_bytes};
use shoal_index::Cell;
use shoal_protocol::number::{DoubleText, parse_f64};
use std::cmp::Ordering;
use std::ops::RangeInclusive;

/// Redis prints fractions with this precision.
pub const DIGITS: usize = 12;
/// In this range, several 64-bit integers have the same double.
const LARGE_INTEGERS: RangeInclusive<f64> = (1_u64 << f64::MANTISSA_DIGITS) as f64..=u64::MAX as f64;

#[derive(Clone, Debug, Default)]
pub enum Value {
    /// A reply leaves the property out.
    #[default]
    Missing,
    Null,
    Number(f64),
    /// A number of a document, which replies do not round. A large integer is the sum of both parts.
    Exact(f64, i16),
    Text(Vec<u8>),
    List(Vec<Value>),
    Map(Vec<(Vec<u8>, Value)>),
    Fields(Fields),
    /// The first match of a JSON path for computing, and all matches for the reply.
    Matches(Box<(Value, Value)>),
    /// The scalars of FORMAT EXPAND keep their types in the reply.
    Integer(i64),
    Double(f64),
    Boolean(bool),
}

/// All names and values of a hash, in one allocation.
#[derive(Clone, Debug, Default)]
pub struct Fields(pub Vec<u8>);

impl Value {
    pub fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(text.as_ref().to_vec())
    }

    /// A number that was read from this text.
    pub fn exact(number: f64, text: &[u8]) -> Self {
        let rest = || {
            let integer: i128 = str::from_utf8(text).ok()?.parse().ok()?;
            integer.checked_sub(number as i128)?.try_into().ok()
        };
        Self::Exact(number, if is_large_integer(number) { rest().unwrap_or(0) } else { 0 })
    }

    pub fn truth(is_true: bool) -> Self {
        Self::Number(f64::from(is_true))
    }

    /// The value for computing.
    pub fn plain(&self) -> &Self {
        if let Self::Matches(pair) = self { &pair.0 } else { self }
    }

    pub fn is_absent(&self) -> bool {
        matches!(self.plain(), Self::Missing | Self::Null)
    }

    pub fn is_nan(&self) -> bool {
        matches!(self, Self::Number(number) if number.is_nan())
    }

    pub fn is_true(&self) -> bool {
        match self.plain() {
            Self::Number(number) | Self::Exact(number, _) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(list) => !list.is_empty(),
            _ => false,
        }
    }

    /// An empty text counts as 0, as in Redis.
    pub fn to_number(&self) -> Option<f64> {
        match self.plain() {
            Self::Number(number) | Self::Exact(number, _) => Some(*number),
            Self::Text(text) if text.is_empty() => Some(0.0),
            Self::Text(text) => parse_f64(text),
            _ => None,
        }
    }

    pub fn as_text(&self) -> Option<&[u8]> {
        if let Self::Text(text) = self.plain() { Some(text) } else { None }
    }

    /// The elements of a list, or the value itself.
    pub fn elements(&self) -> &[Self] {
        match self.plain() {
            Self::List(list) => list,
            other => std::slice::from_ref(other),
        }
    }

    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.heap_bytes()
    }

    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Text(bytes) | Self::Fields(Fields(bytes)) => bytes.len(),
            Self::List(list) => list.iter().map(Self::size_bytes).sum(),
            Self::Map(pairs) => {
                pairs.iter().map(|(name, value)| size_of::<Vec<u8>>() + name.len() + value.size_bytes()).sum()
            }
            Self::Matches(pair) => pair.0.size_bytes() + pair.1.size_bytes(),
            _ => 0,
        }
    }

    /// Compares numbers as doubles, like the index.
    pub fn cmp_rounded(&self, other: &Self) -> Ordering {
        match (self.plain(), other.plain()) {
            (Self::Number(left) | Self::Exact(left, _), Self::Number(right) | Self::Exact(right, _)) => {
                compare_numbers(*left, *right)
            }
            (Self::Text(left), Self::Text(right)) => left.cmp(right),
            (Self::List(left), Self::List(right)) => left.cmp(right),
            (Self::Map(left), Self::Map(right)) => left.cmp(right),
            (left, right) => left.rank().cmp(&right.rank()),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Number(_) | Self::Exact(..) => 0,
            Self::Text(_) => 1,
            Self::List(_) => 2,
            Self::Map(_) => 3,
            _ => 4,
        }
    }
}

impl From<Cell<'_>> for Value {
    fn from(cell: Cell<'_>) -> Self {
        match cell {
            Cell::Missing => Self::Missing,
            Cell::Number(number) => Self::Number(number),
            Cell::Text(text) => Self::text(text),
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        let rest = |value: &Self| if let Self::Exact(_, rest) = value.plain() { *rest } else { 0 };
        self.cmp_rounded(other).then_with(|| rest(self).cmp(&rest(other)))
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Fields {
    /// Appends a name or a value.
    pub fn push(&mut self, text: &[u8]) {
        put_bytes(text, &mut self.0);
    }

    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut input = Input::new(&self.0);
        std::iter::from_fn(move || Some((input.bytes()?, input.bytes()?)))
    }
}

/// A total order in which both zeros are equal, and NaN is last.
#[inline]
pub fn compare_numbers(left: f64, right: f64) -> Ordering {
    left.partial_cmp(&right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
}

/// Whether the number can be a rounded 64-bit integer.
pub fn is_large_integer(number: f64) -> bool {
    LARGE_INTEGERS.contains(&number.abs())
}

/// Prints the parts of a [`Value::Exact`]. The text is that of Redis, unless that text loses digits.
pub fn with_exact_text<R>(number: f64, rest: i16, use_text: impl FnOnce(&[u8]) -> R) -> R {
    if is_large_integer(number) {
        return use_text(itoa::Buffer::new().format(number as i128 + i128::from(rest)).as_bytes());
    }
    with_number_text(number, |text| {
        if parse_f64(text) == Some(number) {
            use_text(text)
        } else {
            use_text(DoubleText::shortest(number).as_bytes())
        }
    })
}

/// Prints a number as Redis does in rows.
pub fn with_number_text<R>(number: f64, use_text: impl FnOnce(&[u8]) -> R) -> R {
    let integer = number as i64;
    if integer as f64 == number && integer != i64::MAX {
        use_text(itoa::Buffer::new().format(integer).as_bytes())
    } else if number.is_nan() {
        use_text(b"nan")
    } else {
        use_text(DoubleText::with_digits(number, DIGITS).as_bytes())
    }
}
