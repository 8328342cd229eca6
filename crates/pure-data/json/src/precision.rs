//! The types of floats that FPHA names, and that typed arrays in files have.
//!
//! A number of such a type becomes a double. In a file, that double has exactly its value. Fewer digits would
//! change data, because Redis 8.8 also chooses a small type without FPHA, if the type loses nothing.

use crate::number::parse_float;
use arrayvec::ArrayString;
use shoal_store::Access;
use std::fmt::Write;

/// This many digits tell all numbers of 16 bits apart.
const HALF_DIGITS_MAX: usize = 5;
/// From here on, the text of a double has an exponent.
const EXPONENT_FROM: f64 = 1e16;

/// The effect of FPHA on a number.
#[derive(Clone, Copy, Debug)]
pub struct Rounding {
    pub precision: Precision,
    pub digits: Digits,
}

/// The double that represents a rounded number. Replicas and files get that double instead of FPHA, so a
/// command of Shoal with this option is one of an earlier release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Digits {
    /// As in Redis: the fewest digits that give the same number again, but all digits of a whole number.
    Shown,
    /// The fewest digits, as in Shoal 0.3.0.
    Fewest,
    /// The exact value, as in Shoal 0.4.0. A command of Redis then gives the same document as its `DUMP`.
    Exact,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    Half,
    Brain,
    Single,
    Double,
}

impl Rounding {
    pub fn new(precision: Precision, access: &Access) -> Self {
        let digits = match access {
            Access { from_release_0_3: true, .. } => Digits::Fewest,
            Access { from_primary: true, .. } => Digits::Exact,
            _ => Digits::Shown,
        };
        Self { precision, digits }
    }

    /// Returns `None` if the number is out of range.
    pub fn apply(self, number: f64) -> Option<f64> {
        let rounded = Some(self.precision.round(number)).filter(|rounded| rounded.is_finite())?;
        let is_whole = rounded.fract() == 0.0 && rounded.abs() < EXPONENT_FROM;
        Some(match self.digits {
            Digits::Exact => rounded,
            Digits::Shown if is_whole => rounded,
            Digits::Shown | Digits::Fewest => self.precision.shorten(rounded),
        })
    }
}

impl Precision {
    pub const KEYWORDS: [(&str, Self); 4] =
        [("FP16", Self::Half), ("BF16", Self::Brain), ("FP32", Self::Single), ("FP64", Self::Double)];

    /// The error for a number that the type cannot hold.
    pub fn range_error(self) -> &'static str {
        match self {
            Self::Half => "value out of range for F16",
            Self::Brain => "value out of range for BF16",
            Self::Single => "value out of range for F32",
            Self::Double => "value out of range for F64",
        }
    }

    /// The number that has these bits.
    pub fn decode(self, bits: u64) -> f64 {
        match self {
            Self::Double => f64::from_bits(bits),
            Self::Single => f32::from_bits(bits as u32).into(),
            Self::Brain => f32::from_bits((bits as u32) << 16).into(),
            Self::Half => {
                let exponent = (bits >> 10 & 31) as i32;
                let fraction = (bits & 1023) as f64;
                let magnitude = match exponent {
                    0 => fraction * power_of_two(-24),
                    31 => f64::INFINITY,
                    _ => (1024.0 + fraction) * power_of_two(exponent - 25),
                };
                if bits & 0x8000 == 0 { magnitude } else { -magnitude }
            }
        }
    }

    /// The double with the fewest digits that rounds to this number of the type.
    fn shorten(self, rounded: f64) -> f64 {
        match self {
            Self::Double => rounded,
            Self::Single => parse_float(ryu::Buffer::new().format_finite(rounded as f32).as_bytes()),
            Self::Half | Self::Brain => {
                let mut candidates = (0..HALF_DIGITS_MAX).map(|decimals| with_decimals(rounded, decimals));
                candidates.find(|candidate| self.round(*candidate) == rounded).unwrap_or(rounded)
            }
        }
    }

    /// The nearest number of this type, or infinity.
    fn round(self, number: f64) -> f64 {
        let (fraction_bits, exponent_max) = match self {
            Self::Half => (10, 15),
            Self::Brain => (7, 127),
            Self::Single => return (number as f32).into(),
            Self::Double => return number,
        };
        let exponent = (number.to_bits() >> 52 & 0x7ff) as i32 - 1023;
        let unit = power_of_two(exponent.clamp(1 - exponent_max, exponent_max) - fraction_bits);
        let rounded = (number / unit).round_ties_even() * unit;
        if rounded.abs() < power_of_two(exponent_max + 1) { rounded } else { f64::INFINITY }
    }
}

fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((exponent + 1023) as u64) << 52)
}

/// Rounds a number to this many decimals after its first digit.
fn with_decimals(number: f64, decimals: usize) -> f64 {
    let mut text = ArrayString::<24>::new();
    write!(text, "{number:.decimals$e}").map_or(number, |()| parse_float(text.as_bytes()))
}
