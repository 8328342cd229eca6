//! Comparisons and conversions for AROP.

use super::{Kind, LongDouble, divide_to_even, small};
use num_bigint::BigUint;

pub use small::{POWERS_OF_TEN, binary_fraction};

/// The significant digits of a text.
const DIGITS: i64 = 17;

/// The nearest number to `digits / 10^decimals`. `None` for more than 19 decimals.
#[inline]
pub fn of_decimal(negative: bool, digits: u64, decimals: usize) -> Option<LongDouble> {
    small::short_decimal(digits, decimals).map(|kind| LongDouble { negative, kind })
}

/// The double that is nearest to a result of [`of_decimal`].
/// `None` for zero, and halfway between two doubles, because the decimal may be beside that.
#[inline]
pub fn nearest_double(value: &LongDouble) -> Option<f64> {
    /// The bits that a double lacks.
    const EXTRA_BITS: u32 = 11;
    let Kind::Finite { mantissa, exponent } = value.kind else { return None };
    if mantissa == 0 || mantissa % (1 << EXTRA_BITS) == 1 << (EXTRA_BITS - 1) {
        return None;
    }
    // The first bit of the mantissa, and a carry of the rounding, go into the exponent.
    let rounded = ((mantissa >> (EXTRA_BITS - 1)) + 1) >> 1;
    let size = (u64::try_from(exponent + 63 + 1022).ok()? << 52) + rounded;
    Some(f64::from_bits(size | u64::from(value.negative) << 63))
}

/// The value divided by `2^times`. The result must not be among the smallest numbers.
pub fn halved(mut value: LongDouble, times: i64) -> LongDouble {
    if let Kind::Finite { exponent, .. } = &mut value.kind {
        *exponent -= times;
    }
    value
}

/// Converts a double that is a number. The result is always exact.
#[inline]
pub fn of_double(value: f64) -> LongDouble {
    let (mantissa, exponent) = split(value);
    let (mantissa, exponent) = small::round(mantissa.into(), exponent);
    let kind = if value.is_finite() { Kind::Finite { mantissa, exponent } } else { Kind::Infinite };
    LongDouble { negative: value.is_sign_negative(), kind }
}

/// The mantissa of a finite double, and the exponent of its last bit.
pub(super) fn split(value: f64) -> (u64, i64) {
    let bits = value.abs().to_bits();
    let fraction = bits & ((1 << 52) - 1);
    let exponent = (bits >> 52) as i64;
    if exponent == 0 { (fraction, -1074) } else { (fraction | 1 << 52, exponent - 1075) }
}

/// The value without its fraction. `None` outside the range of 64-bit integers.
pub fn truncated(value: &LongDouble) -> Option<i64> {
    let Kind::Finite { mantissa, exponent } = value.kind else { return None };
    let size = if exponent > 0 {
        i128::from(mantissa) << exponent.min(63)
    } else {
        i128::from(mantissa) >> (-exponent).min(64)
    };
    i64::try_from(if value.negative { -size } else { size }).ok()
}

/// The text that `printf` prints for `%.17Lg`.
pub fn text(value: &LongDouble) -> String {
    let sign = if value.negative { "-" } else { "" };
    let Kind::Finite { mantissa, exponent } = value.kind else { return format!("{sign}inf") };
    if mantissa == 0 {
        return format!("{sign}0");
    }
    // The power of ten of the first digit. The estimate can be too low.
    let mut power =
        ((exponent + i64::from(mantissa.ilog2())) as f64 * std::f64::consts::LOG10_2).floor() as i64;
    let digits = loop {
        let scale = |power: i64| BigUint::from(10_u8).pow(power.max(0) as u32);
        let shift = DIGITS - 1 - power;
        let digits = divide_to_even(&(scale(shift) * mantissa), &scale(-shift), -exponent).to_string();
        if digits.len() as i64 <= DIGITS {
            break digits;
        }
        power += 1;
    };
    let with_point = |whole: &str, fraction: &str| match fraction.trim_end_matches('0') {
        "" => format!("{sign}{whole}"),
        fraction => format!("{sign}{whole}.{fraction}"),
    };
    match power {
        0..DIGITS => with_point(&digits[..=power as usize], &digits[power as usize + 1..]),
        -4..0 => with_point("0", &("0".repeat((-power - 1) as usize) + &digits)),
        _ => format!("{}e{power:+03}", with_point(&digits[..1], &digits[1..])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_protocol::number::DoubleText;

    proptest! {
        #[test]
        fn decimals_have_their_nearest_doubles(negative: bool, digits: u64, shift in 0..64, decimals in 0..20_usize) {
            let text = format!("{}{}e-{decimals}", if negative { "-" } else { "" }, digits >> shift);
            let found = nearest_double(&of_decimal(negative, digits >> shift, decimals).unwrap());
            prop_assert!(found.is_none_or(|double| Ok(double) == text.parse()), "{}", text);
        }

        #[test]
        fn doubles_keep_their_properties(one in prop_oneof![any::<f64>(), -1e3..1e3, -1e19..1e19], other: f64) {
            let long = of_double(one);
            prop_assert_eq!(text(&long), format!("{:?}", DoubleText::with_17_digits(one)));
            prop_assert_eq!(long.is_less_than(&of_double(other)), one < other);
            prop_assert_eq!(truncated(&long), i64::try_from(one as i128).ok());
        }
    }
}
