//! AROP, which reduces a range to one number. Elements that are not numbers are skipped.

use super::{read_range, take_range};
use crate::context::KeyContext;
use crate::long_double::general::{self, POWERS_OF_TEN};
use crate::long_double::{LongDouble, grisu};
use crate::types::Array;
use crate::types::array::{Cell, Content, Fraction};
use shoal_protocol::number::whole;
use shoal_protocol::{Arguments, Outcome, Reply, errors};
use std::ops::{ControlFlow, Range};

/// Doubles hold all integers up to this size.
const EXACT_MAX: u64 = 1 << f64::MANTISSA_DIGITS;
/// The unit of a quick sum is `2^-UNIT_BITS`.
const UNIT_BITS: usize = 4;
/// Two numbers have the order of their estimates if those differ by more than this share.
const ESTIMATE_ERROR_MAX: f64 = 1e-14;
/// The negative powers of ten, for estimates.
const TENTHS: [f64; POWERS_OF_TEN.len()] = {
    let mut tenths = [1.0; POWERS_OF_TEN.len()];
    let mut at = 0;
    while at < tenths.len() {
        tenths[at] = 1.0 / POWERS_OF_TEN[at] as f64;
        at += 1;
    }
    tenths
};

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
    let key = arguments.take()?;
    let (range, _) = take_range(&mut arguments)?;
    let operation = arguments.take_choice(OPERATIONS).ok_or("ERR unknown operation")?;
    let wanted = match (operation, arguments.remaining()) {
        (Operation::Match, 1) => Cell::new(arguments.take()?),
        (Operation::Match, _) => return Err("ERR MATCH requires a value argument".into()),
        (_, 0) => Cell::default(),
        _ => return Err(errors::wrong_arity("arop")),
    };
    let indexes = range.end - range.start;
    read_range(
        context,
        key,
        |_| indexes,
        |array, reply| {
            let cells = Cells { array, range };
            let add = |count: &mut i64, one| *count += one;
            match operation {
                Operation::Sum => reply.or_null(cells.sum(), Number::write),
                Operation::Min => reply.or_null(cells.extreme(-1.0, Number::min), Number::write),
                Operation::Max => reply.or_null(cells.extreme(1.0, Number::max), Number::write),
                Operation::And => {
                    reply.or_null(cells.reduce(integer_of, |all, one| *all &= one), Reply::integer);
                }
                Operation::Or => {
                    reply.or_null(cells.reduce(integer_of, |all, one| *all |= one), Reply::integer);
                }
                Operation::Xor => {
                    reply.or_null(cells.reduce(integer_of, |all, one| *all ^= one), Reply::integer);
                }
                Operation::Match => {
                    reply.integer(cells.reduce(|cell| Some(i64::from(*cell == wanted)), add).unwrap_or(0));
                }
                Operation::Used => reply.integer(cells.reduce(|_| Some(1), add).unwrap_or(0)),
            }
        },
    )
}

struct Cells<'a> {
    array: Option<&'a Array>,
    range: Range<u64>,
}

impl Cells<'_> {
    /// Adds the first numbers as multiples of a small unit, as long as that is exact.
    fn sum(mut self) -> Option<Number> {
        let mut units = 0_i64;
        let mut is_empty = true;
        let mut rest = self.range.end;
        self.array?.walk(self.range.clone(), false, |index, cell| {
            let Some(sum) = units_of(cell).and_then(|more| units.checked_add(more)) else {
                rest = index;
                return ControlFlow::Break(());
            };
            units = sum;
            is_empty = false;
            ControlFlow::Continue(())
        });
        self.range.start = rest;
        self.continued((!is_empty).then(|| Number::of_units(units)), Number::of, Number::add)
    }

    /// The greatest number if `sign` is 1, and the least if it is -1.
    /// Only the candidates need their exact values.
    fn extreme(self, sign: f64, combine: fn(&mut Number, Number)) -> Option<Number> {
        let mut bound = f64::NEG_INFINITY;
        let mut best = None;
        self.array?.walk(self.range, false, |_, cell| {
            match estimate_of(cell).map(|estimate| estimate * sign) {
                Some(estimate) if estimate < bound => return ControlFlow::Continue(()),
                Some(estimate) => bound = estimate - estimate.abs() * ESTIMATE_ERROR_MAX,
                None => {}
            }
            consider(&mut best, cell, combine);
            ControlFlow::Continue(())
        });
        best
    }

    fn reduce<T>(self, value_of: impl Fn(&Cell) -> Option<T>, combine: impl Fn(&mut T, T)) -> Option<T> {
        self.continued(None, value_of, combine)
    }

    /// Combines the values in ascending order, which decides how a sum is rounded.
    fn continued<T>(
        self,
        mut result: Option<T>,
        value_of: impl Fn(&Cell) -> Option<T>,
        combine: impl Fn(&mut T, T),
    ) -> Option<T> {
        self.array?.walk(self.range, false, |_, cell| {
            merge(&mut result, value_of(cell), &combine);
            ControlFlow::Continue(())
        });
        result
    }
}

/// Few elements come here. The loop over all others is faster without this code.
#[inline(never)]
fn consider(best: &mut Option<Number>, cell: &Cell, combine: fn(&mut Number, Number)) {
    merge(best, Number::of(cell), combine);
}

#[inline]
fn merge<T>(result: &mut Option<T>, value: Option<T>, combine: impl Fn(&mut T, T)) {
    match (result, value) {
        (Some(earlier), Some(value)) => combine(earlier, value),
        (result @ None, value) => *result = value,
        (_, None) => {}
    }
}

#[inline]
fn integer_of(cell: &Cell) -> Option<i64> {
    match cell.content() {
        Content::Integer(integer) => Some(integer),
        Content::Fraction(Fraction { is_negative, digits, decimals }) => {
            let size = POWERS_OF_TEN.get(decimals).map_or(0, |power| digits / power).cast_signed();
            Some(if is_negative { -size } else { size })
        }
        Content::Bytes(bytes) => general::truncated(&Number::parse(bytes)?.long()?),
    }
}

/// The number as a multiple of `2^-UNIT_BITS`, if it is one. A negative zero is not.
#[inline]
fn units_of(cell: &Cell) -> Option<i64> {
    match cell.content() {
        Content::Integer(integer) => integer.checked_mul(1 << UNIT_BITS),
        Content::Fraction(Fraction { is_negative, digits, decimals }) => {
            let unit = 1 << UNIT_BITS.checked_sub(decimals)?;
            let size = general::binary_fraction(digits, decimals)?.cast_signed() * unit;
            (size > 0 || !is_negative).then_some(if is_negative { -size } else { size })
        }
        Content::Bytes(_) => None,
    }
}

#[inline]
fn estimate_of(cell: &Cell) -> Option<f64> {
    match cell.content() {
        Content::Integer(integer) => Some(integer as f64),
        Content::Fraction(Fraction { is_negative, digits, decimals }) => {
            let size = digits.cast_signed() as f64 * TENTHS.get(decimals)?;
            Some(if is_negative { -size } else { size })
        }
        Content::Bytes(_) => None,
    }
}

/// A `long double`, with which Redis computes. It is a double while that is exact, because doubles are
/// faster.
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

    fn of_units(units: i64) -> Self {
        if units.unsigned_abs() <= EXACT_MAX {
            return Self::Double(units as f64 / f64::from(1 << UNIT_BITS));
        }
        Self::Long(general::halved(LongDouble::from_i64(units), UNIT_BITS as i64))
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
        let quickly = || {
            let long = general::of_decimal(is_negative, digits, decimals)?;
            let double = general::nearest_double(&long)?;
            Some(if grisu::is_stored(double, digits, decimals)? {
                Self::Double(double)
            } else {
                Self::Long(long)
            })
        };
        quickly().or_else(|| cell.with_bytes(Self::parse))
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
        let rank = |number: &Self| number.long().as_ref().map(LongDouble::rank);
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
    let multiple = general::binary_fraction(digits, decimals).filter(|&multiple| multiple <= EXACT_MAX)?;
    let size = multiple as f64 / f64::from(1 << decimals);
    Some(if is_negative { -size } else { size })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn text() -> impl Strategy<Value = String> {
        prop_oneof![
            "-?(0|[1-9][0-9]{0,18})",
            "-?(0|[1-9][0-9]{0,14})\\.(0|5|25|75|0625|50000)",
            "-?(0|[1-9][0-9]{0,3})\\.0{0,5}[0-9]{1,17}",
            "-?(1\\.00000000000000[0-9]{2}|9[0-9]{15}\\.[059]|0\\.99999999999999[0-9]{3})",
            "x|1e3|inf",
            (-1.0..1.0, -4..17)
                .prop_map(|(double, power): (f64, _)| format!("{:?}", double * 10_f64.powi(power))),
        ]
    }

    proptest! {
        #[test]
        fn shortcuts_give_the_results_of_the_texts(texts in prop::collection::vec(text(), 1..6)) {
            let mut array = Array::default();
            for (index, text) in (0..).zip(&texts) {
                let cell = Cell::new(text.as_bytes());
                let exact = Number::parse(text.as_bytes());
                prop_assert_eq!(integer_of(&cell), exact.and_then(|exact| general::truncated(&exact.long()?)));
                array.set(index, cell);
            }
            let cells = || Cells { array: Some(&array), range: 0..9 };
            let value = |number: Option<Number>| number?.long().map(|long| (long.rank(), general::text(&long)));
            let exact = |combine: fn(&mut Number, Number)| cells().reduce(|cell| cell.with_bytes(Number::parse), combine);
            prop_assert_eq!(value(cells().sum()), value(exact(Number::add)));
            prop_assert_eq!(value(cells().extreme(-1.0, Number::min)), value(exact(Number::min)));
            prop_assert_eq!(value(cells().extreme(1.0, Number::max)), value(exact(Number::max)));
        }
    }
}
