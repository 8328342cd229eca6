//! The arithmetic for numbers that fit into 128 bits on their way. Each function returns `None` for other numbers.

use super::{Kind, LongDouble};

/// The most digits of a text, and the most after its point.
const DIGITS_MAX: usize = 38;
const FRACTION_DIGITS_MAX: usize = 19;
/// Results with exponents within this bound are neither too large nor too small.
const EXPONENT_BOUND: i64 = 1000;

/// The powers that fit into 64 bits.
pub const POWERS_OF_TEN: [u64; FRACTION_DIGITS_MAX + 1] = {
    let (mut powers, mut at) = ([1; FRACTION_DIGITS_MAX + 1], 1);
    while at < powers.len() {
        (powers[at], at) = (10 * powers[at - 1], at + 1);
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
    let (power, first) = (u128::from(10_u64.checked_pow(decimals as u32)?), number.leading_zeros());
    let (upper, rest) = ((number << first) / power, (number << first) % power);
    let second = upper.leading_zeros().min(63);
    let quotient =
        (upper << second) | ((rest << second) / power) | u128::from(!(rest << second).is_multiple_of(power));
    Some(finite(quotient, -i64::from(first + second)))
}

/// Like [`decimal`], with one division.
#[inline]
pub(super) fn short_decimal(number: u64, decimals: usize) -> Option<Kind> {
    let power = *POWERS_OF_TEN.get(decimals)?;
    let (up, down) = (number.leading_zeros().min(63), power.leading_zeros());
    let (number, power) = (u128::from(number << up), u128::from(power << down));
    // The quotient has 64 bits. Two more say how the remainder compares with a half.
    let shift = 63 + u32::from(number < power);
    let quotient = (number << shift) / power;
    let twice = 2 * ((number << shift) - quotient * power);
    let bits = quotient << 2 | u128::from(twice >= power) << 1 | u128::from(twice != 0 && twice != power);
    Some(finite(bits, i64::from(down) - i64::from(up + shift + 2)))
}

pub(super) fn sum(left: &LongDouble, right: &LongDouble) -> Option<LongDouble> {
    let shortest = |number: &LongDouble| match number.kind {
        Kind::Finite { mantissa: 0, .. } => Some((0, 0)),
        Kind::Finite { mantissa, exponent } if exponent.abs() < EXPONENT_BOUND => {
            let zeros = mantissa.trailing_zeros();
            let size = i128::from(mantissa >> zeros);
            Some((if number.negative { -size } else { size }, exponent + i64::from(zeros)))
        }
        _ => None,
    };
    let (left, right) = (shortest(left)?, shortest(right)?);
    let lowest = left.1.min(right.1);
    let align = |(number, exponent): (i128, i64)| {
        let shift = (exponent - lowest) as u32;
        (shift + 1 < number.unsigned_abs().leading_zeros()).then(|| number << shift)
    };
    let sum = align(left)?.checked_add(align(right)?)?;
    Some(LongDouble { negative: sum < 0, kind: finite(sum.unsigned_abs(), lowest) })
}

fn finite(number: u128, exponent: i64) -> Kind {
    let (mantissa, exponent) = round(number, exponent);
    Kind::Finite { mantissa, exponent }
}

/// Returns the mantissa and the exponent of the nearest number to `number * 2^exponent`, ties to even.
pub(super) fn round(number: u128, exponent: i64) -> (u64, i64) {
    if number == 0 {
        return (0, 0);
    }
    let zeros = number.leading_zeros();
    let (upper, lower) = (((number << zeros) >> 64) as u64, (number << zeros) as u64);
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
        fn results_are_those_for_any_size(left in NUMBER, right in NUMBER) {
            let digits = left.trim_start_matches('-').as_bytes();
            prop_assert_eq!(parse_decimal(digits), crate::long_double::parse_decimal(digits));
            let [left, right] = [left, right].map(|text| LongDouble::parse(text.as_bytes()).unwrap());
            prop_assert_eq!(left.plus(&right), left.plus_of_any_size(&right));
        }
    }
}
