//! The arithmetic for numbers that fit into 128 bits on their way.
//! Each function returns `None` for other numbers.

use super::{Kind, LongDouble};

/// The most digits of a text, and the most after its point.
const DIGITS_MAX: usize = 38;
const FRACTION_DIGITS_MAX: usize = 19;
/// Results with exponents within this bound are neither too large nor too small.
const EXPONENT_BOUND: i64 = 1000;

/// The powers that fit into 64 bits.
pub const POWERS_OF_TEN: [u64; FRACTION_DIGITS_MAX + 1] = {
    let mut powers = [1; FRACTION_DIGITS_MAX + 1];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = 10 * powers[at - 1];
        at += 1;
    }
    powers
};

/// Reads digits with an optional point.
pub(super) fn parse_decimal(text: &[u8]) -> Option<Kind> {
    let point = text.iter().position(|&byte| byte == b'.');
    let (whole, fraction) = point.map_or((text, &[][..]), |at| (&text[..at], &text[at + 1..]));
    if !(1..=DIGITS_MAX).contains(&(whole.len() + fraction.len())) || fraction.len() > FRACTION_DIGITS_MAX {
        return None;
    }
    let add = |number: u128, byte: &u8| byte.is_ascii_digit().then(|| number * 10 + u128::from(byte - b'0'));
    let number = whole.iter().chain(fraction).try_fold(0, add)?;
    decimal(number, fraction.len())
}

/// The nearest number to `number / 10^decimals`.
fn decimal(number: u128, decimals: usize) -> Option<Kind> {
    if number == 0 || decimals == 0 {
        return Some(finite(number, 0));
    }
    // Two divisions give more than 65 bits. A last bit for the remainder then decides a tie correctly.
    let power = u128::from(10_u64.checked_pow(decimals as u32)?);
    let first = number.leading_zeros();
    let upper = (number << first) / power;
    let rest = (number << first) % power;
    let second = upper.leading_zeros().min(63);
    let quotient =
        (upper << second) | ((rest << second) / power) | u128::from(!(rest << second).is_multiple_of(power));
    Some(finite(quotient, -i64::from(first + second)))
}

/// Like [`decimal`], with one division.
#[inline]
pub(super) fn short_decimal(number: u64, decimals: usize) -> Option<Kind> {
    let power = *POWERS_OF_TEN.get(decimals)?;
    if number == 0 {
        return Some(finite(0, 0));
    }
    let up = number.leading_zeros();
    let down = power.leading_zeros();
    let number = number << up;
    let power = power << down;
    // With this shift, the quotient has exactly 64 bits.
    let shift = 63 + u32::from(number < power);
    let shifted = u128::from(number) << shift;
    let quotient = (shifted / u128::from(power)) as u64;
    let rest = (shifted as u64).wrapping_sub(quotient.wrapping_mul(power));
    let exponent = i64::from(down) - i64::from(up + shift);
    let rounded = quotient.checked_add(u64::from(rest + (quotient & 1) > power - rest));
    let (mantissa, exponent) = rounded.map_or((1 << 63, exponent + 1), |mantissa| (mantissa, exponent));
    Some(Kind::Finite { mantissa, exponent })
}

#[inline]
pub(super) fn sum(left: &LongDouble, right: &LongDouble) -> Option<LongDouble> {
    let parts = |number: &LongDouble| match number.kind {
        Kind::Finite { mantissa, exponent } if exponent.abs() < EXPONENT_BOUND => {
            Some((mantissa, exponent, number.negative))
        }
        _ => None,
    };
    let left = parts(left)?;
    let right = parts(right)?;
    let (high, low) = if left.1 < right.1 { (right, left) } else { (left, right) };
    let shift = (high.1 - low.1) as u32;
    if shift + 2 > u64::BITS + high.0.leading_zeros() {
        return None;
    }
    let low_part = if high.2 == low.2 { i128::from(low.0) } else { -i128::from(low.0) };
    let sum = (i128::from(high.0) << shift) + low_part;
    Some(LongDouble { negative: sum != 0 && (sum < 0) != high.2, kind: finite(sum.unsigned_abs(), low.1) })
}

/// `digits / 10^decimals` as a multiple of `2^-decimals`, if it is one.
#[inline]
pub fn binary_fraction(digits: u64, decimals: usize) -> Option<u64> {
    /// For each power of five: its inverse modulo `2^64`, and the greatest quotient. They replace a division.
    const INVERSES: [(u64, u64); POWERS_OF_TEN.len()] = {
        const INVERSE_OF_FIVE: u64 = 0xCCCC_CCCC_CCCC_CCCD;
        let mut inverses = [(1_u64, u64::MAX); POWERS_OF_TEN.len()];
        let mut at = 1;
        while at < inverses.len() {
            inverses[at] = (inverses[at - 1].0.wrapping_mul(INVERSE_OF_FIVE), inverses[at - 1].1 / 5);
            at += 1;
        }
        inverses
    };
    let &(inverse, greatest) = INVERSES.get(decimals)?;
    Some(digits.wrapping_mul(inverse)).filter(|&quotient| quotient <= greatest)
}

#[inline]
fn finite(number: u128, exponent: i64) -> Kind {
    let (mantissa, exponent) = round(number, exponent);
    Kind::Finite { mantissa, exponent }
}

/// Returns the mantissa and the exponent of the nearest number to `number * 2^exponent`, ties to even.
#[inline]
pub(super) fn round(number: u128, exponent: i64) -> (u64, i64) {
    if number == 0 {
        return (0, 0);
    }
    let zeros = number.leading_zeros();
    let upper = ((number << zeros) >> 64) as u64;
    let lower = (number << zeros) as u64;
    let exponent = exponent + 64 - i64::from(zeros);
    match upper.checked_add(u64::from(lower > (1 << 63) - (upper & 1))) {
        Some(mantissa) => (mantissa, exponent),
        None => (1 << 63, exponent + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const NUMBER: &str = "-?([0-9]{1,19}(\\.[0-9]{0,19})?|[09]{1,19}\\.[09]{0,19}|[0-9]{1,3}\\.[0257]{1,3})";

    proptest! {
        #[test]
        fn one_division_is_enough(number: u64, shift in 0..=64_u32, decimals in 0..=FRACTION_DIGITS_MAX) {
            let number = number.checked_shr(shift).unwrap_or(0);
            prop_assert_eq!(short_decimal(number, decimals), decimal(number.into(), decimals));
        }

        #[test]
        fn inverses_divide(number: u64, factors in 0..20_u32, decimals in 0..=FRACTION_DIGITS_MAX) {
            let number = number - number % 5_u64.pow(factors);
            let fives = 5_u64.pow(decimals as u32);
            prop_assert_eq!(binary_fraction(number, decimals), number.is_multiple_of(fives).then_some(number / fives));
        }

        #[test]
        fn results_are_those_for_any_size(left in NUMBER, right in NUMBER) {
            let digits = left.trim_start_matches('-').as_bytes();
            prop_assert_eq!(parse_decimal(digits), crate::long_double::parse_decimal(digits));
            let [left, right] = [left, right].map(|text| LongDouble::parse(text.as_bytes()).unwrap());
            prop_assert_eq!(left.plus(&right), left.plus_of_any_size(&right));
        }
    }
}
