//! Comparisons and conversions for AROP.

use super::{Kind, LongDouble, divide_to_even, small};
use num_bigint::BigUint;

/// The significant digits of a text.
const DIGITS: i64 = 17;

/// The nearest number to `digits / 10^decimals`. `None` for more than 19 decimals.
#[inline]
pub fn of_decimal(negative: bool, digits: u64, decimals: usize) -> Option<LongDouble> {
    small::decimal(digits.into(), decimals).map(|kind| LongDouble { negative, kind })
}

/// Whether the double that is nearest to the value has zeros as its two lowest bits. In doubt, the answer is true.
#[inline]
pub fn may_round_to_even_bits(value: &LongDouble) -> bool {
    /// The bits that a double lacks.
    const EXTRA_BITS: u32 = 11;
    let Kind::Finite { mantissa, .. } = value.kind else { return true };
    let mantissa = mantissa << mantissa.leading_zeros().min(63);
    mantissa.wrapping_add(1 << (EXTRA_BITS - 1)) % (4 << EXTRA_BITS) <= 1 << EXTRA_BITS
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
    let (fraction, exponent) = (bits & ((1 << 52) - 1), (bits >> 52) as i64);
    if exponent == 0 { (fraction, -1074) } else { (fraction | 1 << 52, exponent - 1075) }
}

/// A number that orders as the value does.
#[inline]
pub fn rank(value: &LongDouble) -> i128 {
    let size = match value.kind {
        Kind::Infinite => i128::MAX,
        Kind::Finite { mantissa: 0, .. } => 0,
        Kind::Finite { mantissa, exponent } => {
            let zeros = mantissa.leading_zeros();
            i128::from(exponent - i64::from(zeros) + (1 << 15)) << 64 | i128::from(mantissa << zeros)
        }
    };
    if value.negative { -size } else { size }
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
        fn doubles_keep_their_properties(one in prop_oneof![any::<f64>(), -1e3..1e3, -1e19..1e19], other: f64) {
            let long = of_double(one);
            prop_assert_eq!(text(&long), format!("{:?}", DoubleText::with_17_digits(one)));
            prop_assert_eq!(rank(&long) < rank(&of_double(other)), one < other);
            prop_assert_eq!(truncated(&long), i64::try_from(one as i128).ok());
        }
    }
}
