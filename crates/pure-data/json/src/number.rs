//! Numbers and their arithmetic.

use crate::value::packed;
use num_bigint::BigInt;
use shoal_protocol::ErrorReply;
use std::borrow::Cow;
use std::cmp::Ordering;

const OVERFLOW: ErrorReply = ErrorReply::new("ERR numeric overflow");
const NOT_FINITE: ErrorReply = ErrorReply::new("ERR result is not a number");

/// A number in the range of a double. Redis could not load a larger one.
#[derive(Clone, Debug, PartialEq)]
pub enum Number<'a> {
    Integer(i64),
    Float(f64),
    /// The text of an integer beyond 64 bits.
    Big(Cow<'a, [u8]>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Add,
    Multiply,
    Power,
}

impl<'a> Number<'a> {
    /// The nearest double.
    pub fn to_f64(&self) -> f64 {
        match self {
            Self::Integer(integer) => *integer as f64,
            Self::Float(float) => *float,
            Self::Big(text) => parse_float(text),
        }
    }

    /// Reads the canonical text of an integer. Returns `None` beyond the range of a double.
    pub(crate) fn of_digits(text: Cow<'a, [u8]>) -> Option<Self> {
        match shoal_protocol::number::parse_i64(&text) {
            Some(integer) => Some(Self::Integer(integer)),
            None => parse_float(&text).is_finite().then_some(Self::Big(text)),
        }
    }

    pub(crate) fn of_big(integer: &BigInt) -> Option<Self> {
        Self::of_digits(integer.to_string().into_bytes().into())
    }

    /// Reads a packed value, if it is a number.
    #[inline]
    pub(crate) fn unpack(bytes: &'a [u8]) -> Option<Self> {
        match bytes[0] & 0xf0 {
            packed::INTEGER => Some(Self::Integer(packed::read_integer(bytes))),
            packed::FLOAT if bytes[0] != packed::NULL => {
                Some(Self::Float(parse_float(&packed::float_text(bytes))))
            }
            packed::BIG => Some(Self::Big(bytes[2..].into())),
            _ => None,
        }
    }

    pub(crate) fn pack(&self, out: &mut Vec<u8>) {
        match self {
            Self::Integer(integer) => out.extend_from_slice(&packed::integer(*integer)),
            Self::Float(float) => out.extend_from_slice(&packed::float(*float)),
            Self::Big(text) => {
                out.extend(packed::with_length(packed::BIG, text.len()));
                out.extend_from_slice(text);
            }
        }
    }

    /// Compares two integers exactly, and other numbers as doubles.
    pub(crate) fn compare(&self, other: &Number<'_>) -> Ordering {
        if let (Self::Integer(one), Number::Integer(other)) = (self, other) {
            return one.cmp(other);
        }
        let roughly = self.to_f64().partial_cmp(&other.to_f64()).unwrap_or(Ordering::Equal);
        roughly.then_with(|| self.to_big().zip(other.to_big()).map_or(Ordering::Equal, |(a, b)| a.cmp(&b)))
    }

    /// Returns `None` for a float.
    pub(crate) fn to_big(&self) -> Option<BigInt> {
        match self {
            Self::Integer(integer) => Some((*integer).into()),
            Self::Float(_) => None,
            Self::Big(text) => BigInt::parse_bytes(text, 10),
        }
    }
}

impl Operation {
    /// The result for two integers is exact, even if it needs more than 64 bits.
    #[inline]
    pub fn apply(self, left: &Number<'_>, right: &Number<'_>) -> Result<Number<'static>, ErrorReply> {
        if let Number::Integer(left) = *left
            && let Number::Integer(right) = *right
        {
            let result = match self {
                Self::Add => left.checked_add(right),
                Self::Multiply => left.checked_mul(right),
                // Redis refuses a negative exponent for these integers.
                Self::Power => left.checked_pow(u32::try_from(right).or(Err(OVERFLOW))?),
            };
            if let Some(result) = result {
                return Ok(Number::Integer(result));
            }
        }
        self.apply_to_others(left, right)
    }

    fn apply_to_others(self, left: &Number<'_>, right: &Number<'_>) -> Result<Number<'static>, ErrorReply> {
        let has_float = matches!(left, Number::Float(_)) || matches!(right, Number::Float(_));
        let integers = if has_float { None } else { left.to_big().zip(right.to_big()) };
        let result = match (self, integers) {
            (Self::Add, Some((left, right))) => return Number::of_big(&(left + right)).ok_or(OVERFLOW),
            (Self::Multiply, Some((left, right))) => return Number::of_big(&(left * right)).ok_or(OVERFLOW),
            (Self::Power, Some((left, right))) if right >= BigInt::ZERO => {
                return exact_power(&left, &right).ok_or(OVERFLOW);
            }
            (Self::Add, None) => left.to_f64() + right.to_f64(),
            (Self::Multiply, None) => left.to_f64() * right.to_f64(),
            (Self::Power, _) => left.to_f64().powf(right.to_f64()),
        };
        if result.is_finite() { Ok(Number::Float(result)) } else { Err(NOT_FINITE) }
    }
}

/// Reads the valid text of a number. A very large one becomes infinite.
pub(crate) fn parse_float(text: &[u8]) -> f64 {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN)
}

/// Returns `None` beyond the range of a double, before the result takes much memory.
fn exact_power(base: &BigInt, exponent: &BigInt) -> Option<Number<'static>> {
    let bits_max = 2 * f64::MAX_EXP as u64;
    let exponent =
        u32::try_from(exponent).ok().filter(|exponent| base.bits() * u64::from(*exponent) <= bits_max)?;
    Number::of_big(&base.pow(exponent))
}
