//! AROP, which reduces a range to one number. Elements that are not numbers are skipped.

use super::take_range;
use crate::context::KeyContext;
use crate::long_double::{LongDouble, general, grisu};
use crate::types::Array;
use crate::types::array::{Cell, Content, Fraction};
use shoal_protocol::number::whole;
use shoal_protocol::{Arguments, Outcome, Reply, errors};
use std::ops::{ControlFlow, Range};

/// Doubles hold all integers up to this size.
const EXACT_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Sum,
    Min,
    Max,
    And,
    Or,
    Xor,
    Match,
    Used,
}

const OPERATIONS: [(&str, Operation); 8] = [
    ("SUM", Operation::Sum),
    ("MIN", Operation::Min),
    ("MAX", Operation::Max),
    ("AND", Operation::And),
    ("OR", Operation::Or),
    ("XOR", Operation::Xor),
    ("MATCH", Operation::Match),
    ("USED", Operation::Used),
];

pub(crate) fn arop(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (key, (range, _)) = (arguments.take()?, take_range(&mut arguments)?);
    let operation = arguments.take_choice(OPERATIONS).ok_or("ERR unknown operation")?;
    let wanted = match (operation, arguments.remaining()) {
        (Operation::Match, 1) => Cell::new(arguments.take()?),
        (Operation::Match, _) => return Err("ERR MATCH requires a value argument".into()),
        (_, 0) => Cell::default(),
        _ => return Err(errors::wrong_arity("arop")),
    };
    context.read(key, |array: Option<&Array>, reply| {
        let cells = Cells { array, range };
        let add = |count: &mut i64, one| *count += one;
        match operation {
            Operation::Sum => reply.or_null(cells.reduce(Number::of, Number::add), Number::write),
            Operation::Min => reply.or_null(cells.reduce(Number::of, Number::min), Number::write),
            Operation::Max => reply.or_null(cells.reduce(Number::of, Number::max), Number::write),
            Operation::And => reply.or_null(cells.reduce(integer_of, |all, one| *all &= one), Reply::integer),
            Operation::Or => reply.or_null(cells.reduce(integer_of, |all, one| *all |= one), Reply::integer),
            Operation::Xor => reply.or_null(cells.reduce(integer_of, |all, one| *all ^= one), Reply::integer),
            Operation::Match => {
                reply.integer(cells.reduce(|cell| Some(i64::from(*cell == wanted)), add).unwrap_or(0));
            }
            Operation::Used => reply.integer(cells.reduce(|_| Some(1), add).unwrap_or(0)),
        }
    })
}

struct Cells<'a> {
    array: Option<&'a Array>,
    range: Range<u64>,
}

impl Cells<'_> {
    /// Combines the values in ascending order, which decides how a sum is rounded.
    fn reduce<T>(self, value_of: impl Fn(&Cell) -> Option<T>, combine: impl Fn(&mut T, T)) -> Option<T> {
        let mut result = None;
        self.array?.walk(self.range, false, |_, cell| {
            match (&mut result, value_of(cell)) {
                (Some(earlier), Some(value)) => combine(earlier, value),
                (None, value) => result = value,
                (_, None) => {}
            }
            ControlFlow::Continue(())
        });
        result
    }
}

#[inline]
fn integer_of(cell: &Cell) -> Option<i64> {
    match cell.content() {
        Content::Integer(integer) => Some(integer),
        _ => general::truncated(&Number::of(cell)?.long()?),
    }
}

/// A `long double`, with which Redis computes. It is a double while that is exact, because doubles are faster.
enum Number {
    Double(f64),
    Long(LongDouble),
    /// The sum of both infinities.
    Undefined,
}

impl Number {
    #[inline]
    fn of(cell: &Cell) -> Option<Self> {
        match cell.content() {
            Content::Integer(integer) if integer.unsigned_abs() <= EXACT_MAX => {
                Some(Self::Double(integer as f64))
            }
            Content::Integer(integer) => Some(Self::Long(LongDouble::from_i64(integer))),
            Content::Fraction(fraction) => {
                exactly(fraction).map(Self::Double).or_else(|| Self::rounded(cell, fraction))
            }
            Content::Bytes(bytes) => Self::parse(bytes),
        }
    }

    /// Redis stores some texts as doubles, and computes with those.
    #[inline(never)]
    fn parse(text: &[u8]) -> Option<Self> {
        if !matches!(text.first()?, b'0'..=b'9' | b'+' | b'-' | b'.' | b'i' | b'I') {
            return None;
        }
        grisu::stored_double(text).map(Self::Double).or_else(|| LongDouble::parse(text).map(Self::Long))
    }

    /// Like [`Number::parse`], but most fractions need no text.
    #[inline(never)]
    fn rounded(cell: &Cell, Fraction { is_negative, digits, decimals }: Fraction) -> Option<Self> {
        let Some(long) = general::of_decimal(is_negative, digits, decimals) else {
            return cell.with_bytes(Self::parse);
        };
        let stored = general::may_round_to_even_bits(&long).then(|| cell.with_bytes(grisu::stored_double));
        Some(stored.flatten().map_or(Self::Long(long), Self::Double))
    }

    #[inline]
    fn long(&self) -> Option<LongDouble> {
        match self {
            Self::Double(double) => Some(general::of_double(*double)),
            Self::Long(long) => Some(long.clone()),
            Self::Undefined => None,
        }
    }

    #[inline]
    fn add(&mut self, other: Self) {
        if let (Self::Double(left), Self::Double(right)) = (&mut *self, &other) {
            let sum = *left + right;
            if sum - *left == *right && sum - right == *left {
                *left = sum;
                return;
            }
        }
        let sum = self.long().zip(other.long()).and_then(|(left, right)| left.plus(&right));
        *self = sum.map_or(Self::Undefined, Self::Long);
    }

    #[inline(always)]
    fn is_below(&self, other: &Self) -> bool {
        let rank = |number: &Self| number.long().as_ref().map(general::rank);
        match (self, other) {
            (Self::Double(left), Self::Double(right)) => left < right,
            _ => rank(self) < rank(other),
        }
    }

    #[inline]
    fn min(&mut self, other: Self) {
        if other.is_below(self) {
            *self = other;
        }
    }

    #[inline]
    fn max(&mut self, other: Self) {
        if self.is_below(&other) {
            *self = other;
        }
    }

    fn write(reply: &mut Reply<'_>, number: Self) {
        if let Self::Double(double) = number
            && let Some(integer) =
                whole(double).filter(|integer| (1..=EXACT_MAX).contains(&integer.unsigned_abs()))
        {
            return reply.bulk_integer(integer);
        }
        reply.bulk(number.long().as_ref().map_or_else(|| "nan".to_owned(), general::text).as_bytes());
    }
}

/// The fraction as a double, if that needs no rounding.
#[inline]
fn exactly(Fraction { is_negative, digits, decimals }: Fraction) -> Option<f64> {
    let fives = 5_u64.pow(decimals as u32);
    let size = (digits / fives) as f64 / f64::from(1 << decimals);
    (digits <= EXACT_MAX && digits.is_multiple_of(fives)).then_some(if is_negative { -size } else { size })
}
