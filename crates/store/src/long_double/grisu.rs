//! The text of a double in an array of Redis 8.8.
//!
//! Redis stores a string as a double if the double prints as that string again, and its files have only the double. Its digits are
//! not always the fewest. So only the same algorithm gives the string back: Grisu2, from Florian Loitsch, "Printing floating-point
//! numbers quickly and accurately with integers" (2010).

use super::general::split;
use super::{Kind, LongDouble};
use arrayvec::ArrayVec;
use shoal_protocol::number::{DoubleText, parse_f64, whole};
use std::sync::LazyLock;

/// The longest [`DoubleText`], with a point and a zero.
const TEXT_MAX_BYTES: usize = 42;
/// The table has every eighth power of ten from this one on.
const FIRST_POWER: i64 = -348;
const POWER_STEP: i64 = 8;
const POWER_COUNT: i64 = 87;
/// After scaling, a number has this many bits behind the point.
const FRACTION_BITS: std::ops::RangeInclusive<i64> = 32..=60;

/// Mantissas of 64 bits, with their binary exponents.
static POWERS: LazyLock<Vec<(u64, i64)>> = LazyLock::new(|| {
    let powers = (0..POWER_COUNT).map(|step| format!("1e{}", FIRST_POWER + step * POWER_STEP));
    let parts = |number: LongDouble| match number.kind {
        Kind::Finite { mantissa, exponent } => Some((mantissa, exponent)),
        Kind::Infinite => None,
    };
    powers.filter_map(|text| LongDouble::parse(text.as_bytes()).and_then(parts)).collect()
});

/// The double as which Redis stores a string, if it does. Redis needs the two lowest bits of the double for itself.
pub fn stored_double(string: &[u8]) -> Option<f64> {
    if string.len() > TEXT_MAX_BYTES || !matches!(string, [b'0'..=b'9' | b'-', ..]) {
        return None;
    }
    let double =
        parse_f64(string).filter(|double| double.to_bits().is_multiple_of(4) && string.contains(&b'.'))?;
    (text(double).as_slice() == string).then_some(double)
}

/// Whether Redis stores a fraction as `double`, which is the nearest one. `None` if only [`stored_double`] can tell.
#[inline]
pub fn is_stored(double: f64, all_digits: u64, decimals: usize) -> Option<bool> {
    /// Smaller numbers may have an exponent in their text.
    const PLAIN_MIN: f64 = 1e-3;
    if !double.to_bits().is_multiple_of(4) {
        return Some(false);
    }
    (double.abs() >= PLAIN_MIN && whole(double).is_none())
        .then(|| digits(double) == (all_digits, -(decimals as i64)))
}

/// The string that Redis stores as this double.
pub fn text(value: f64) -> ArrayVec<u8, TEXT_MAX_BYTES> {
    let plain = if !value.is_finite() || whole(value).is_some() {
        DoubleText::shortest(value)
    } else {
        let (digits, last_power) = digits(value);
        DoubleText::of_digits(value < 0.0, digits, last_power as i32)
    };
    let mut text = ArrayVec::try_from(plain.as_bytes()).unwrap_or_default();
    if text.iter().all(|byte| matches!(byte, b'-' | b'0'..=b'9')) {
        text.extend(*b".0");
    }
    text
}

/// The digits of a finite double that is not zero, and the power of ten of the last digit.
fn digits(value: f64) -> (u64, i64) {
    let (mantissa, exponent) = split(value);
    // The borders of the numbers that round to the value. Below a power of two, the next double is nearer.
    let shift = (2 * mantissa + 1).leading_zeros();
    let (middle, half) = (mantissa << (shift + 1), 1 << shift);
    let (lower, upper) = (middle - if mantissa == 1 << 52 { half / 2 } else { half }, middle + half);
    let exponent = exponent - 1 - i64::from(shift);

    let estimate = (-(exponent + POWER_COUNT) as f64 * std::f64::consts::LOG10_2) as i64;
    let mut step = ((estimate - FIRST_POWER) / POWER_STEP) as usize;
    let bits = loop {
        match -(exponent + POWERS[step].1 + 64) {
            bits if bits > *FRACTION_BITS.end() => step += 1,
            bits if bits < *FRACTION_BITS.start() => step -= 1,
            bits => break bits,
        }
    };
    let scale = |number: u64| (u128::from(number) * u128::from(POWERS[step].0) + (1 << 63)) >> 64;
    let mut rest = scale(upper) - 1;
    let (mut width, mut distance) = (rest - scale(lower) - 1, rest - scale(middle));

    // Take digits of the upper border, until the number is between the borders.
    let mut power = i64::from(((rest >> bits) as u64).checked_ilog10().unwrap_or(0));
    let (mut digits, mut step_size) = (0, 10_u64.pow(power as u32));
    let unit = loop {
        let (whole, unit) = ((rest >> bits) as u64, u128::from(step_size) << bits);
        let digit = if power > 0 { whole / step_size } else { whole };
        (digits, rest) = (digits * 10 + digit, rest - u128::from(digit) * unit);
        if rest < width || rest == width && power >= 0 {
            break unit;
        }
        if power > 0 {
            step_size /= 10;
        } else {
            (rest, width, distance) = (rest * 10, width * 10, distance * 10);
        }
        power -= 1;
    };
    // Lower the last digit while that brings the number nearer to the value.
    while rest < distance && width - rest >= unit && 2 * rest + unit < 2 * distance {
        (digits, rest) = (digits - 1, rest + unit);
    }
    (digits, power - (FIRST_POWER + step as i64 * POWER_STEP))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_text_gives_its_double_again(bits: u64) {
            let value = f64::from_bits(bits);
            let back: f64 = str::from_utf8(&text(value)).unwrap().parse().unwrap();
            prop_assert!(back == value || value.is_nan());
        }
    }

    #[test]
    fn texts_are_those_of_redis() {
        for expected in [
            "0.0",
            "-0.0",
            "100.0",
            "-2.5",
            "1e+20",
            "9223372036854776000.0",
            "9.5367431640625e-7",
            "inf",
            "24990142431418.937",
            "-2.5695481692586083e+5",
        ] {
            assert_eq!(text(expected.parse().unwrap()).as_slice(), expected.as_bytes());
        }
    }
}
