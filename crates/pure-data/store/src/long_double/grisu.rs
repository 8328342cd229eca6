//! The text of a double in an array of Redis 8.8.
//!
//! Redis stores a string as a double if the double prints as that string again, and its files have only the
//! double. Its digits are not always the fewest. So only the same algorithm gives the string back: Grisu2,
//! from Florian Loitsch, "Printing floating-point numbers quickly and accurately with integers" (2010).

use super::general::{POWERS_OF_TEN, split};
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

/// The double as which Redis stores a string, if it does.
/// Redis needs the two lowest bits of the double for itself.
pub fn stored_double(string: &[u8]) -> Option<f64> {
    if string.len() > TEXT_MAX_BYTES || !matches!(string, [b'0'..=b'9' | b'-', ..]) {
        return None;
    }
    let double =
        parse_f64(string).filter(|double| double.to_bits().is_multiple_of(4) && string.contains(&b'.'))?;
    (text(double).as_slice() == string).then_some(double)
}

/// Whether Redis stores a fraction as `double`, which is the nearest one.
/// `None` if only [`stored_double`] can tell.
#[inline]
pub fn is_stored(double: f64, all_digits: u64, decimals: usize) -> Option<bool> {
    /// Smaller numbers may have an exponent in their text.
    const PLAIN_MIN: f64 = 1e-3;
    /// From this size on, a number with more decimals than these has an exponent in its text.
    const LARGE: (f64, usize) = (1e4, 6);
    if !double.to_bits().is_multiple_of(4) || double.abs() >= LARGE.0 && decimals > LARGE.1 {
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

/// The numbers that round to a double, multiplied by a power of ten.
#[derive(Clone, Copy)]
struct Interval {
    upper: u64,
    width: u64,
    /// From the double to the upper border.
    distance: u64,
    /// The number of bits behind the point.
    bits: u32,
    power: i64,
}

impl Interval {
    #[inline]
    fn around(value: f64) -> Self {
        let (mantissa, exponent) = split(value);
        // Below a power of two, the next double is nearer.
        let shift = (2 * mantissa + 1).leading_zeros();
        let middle = mantissa << (shift + 1);
        let half = 1 << shift;
        let lower = middle - if mantissa == 1 << 52 { half / 2 } else { half };
        let upper = middle + half;
        let exponent = exponent - 1 - i64::from(shift);

        let estimate = (-(exponent + POWER_COUNT) as f64 * std::f64::consts::LOG10_2) as i64;
        let powers = &*POWERS;
        let mut step = ((estimate - FIRST_POWER) / POWER_STEP) as usize;
        let bits = loop {
            match -(exponent + powers[step].1 + 64) {
                bits if bits > *FRACTION_BITS.end() => step += 1,
                bits if bits < *FRACTION_BITS.start() => step -= 1,
                bits => break bits as u32,
            }
        };
        let scale =
            |number: u64| ((u128::from(number) * u128::from(powers[step].0) + (1 << 63)) >> 64) as u64;
        let upper = scale(upper) - 1;
        let power = FIRST_POWER + step as i64 * POWER_STEP;
        Self { upper, width: upper - scale(lower) - 1, distance: upper - scale(middle), bits, power }
    }

    /// The fewest digits of the upper border that give a number in the interval, and the number of digits
    /// behind the point. The paper takes one digit after the other. It is faster to take enough at once, and
    /// to drop those that are not needed.
    #[inline]
    fn shortest(self) -> (u64, i64) {
        let mut unit = 1_u128 << self.bits;
        let is_whole = u128::from(self.upper) & (unit - 1) <= u128::from(self.width);
        let enough = || (1_u64 << (self.bits - self.width.ilog2())).ilog10() + 1;
        let mut places = if is_whole { 0 } else { i64::from(enough()) };
        let factor = u128::from(POWERS_OF_TEN[places as usize]);
        let upper = u128::from(self.upper) * factor;
        let width = u128::from(self.width) * factor;
        let mut digits = (upper >> self.bits) as u64;
        let mut rest = upper & (unit - 1);
        // Only a whole number may be on the lower border.
        let end = width + u128::from(is_whole);
        for (step, count) in [(1_000_000, 6), (10, 1)] {
            while let more = rest + u128::from(digits % step) * unit
                && more < end
            {
                digits /= step;
                rest = more;
                unit *= u128::from(step);
                places -= count;
            }
        }
        // Lower the last digit while that brings the number nearer to the double.
        let distance = u128::from(self.distance) * factor;
        while rest < distance && width - rest >= unit && 2 * rest + unit < 2 * distance {
            digits -= 1;
            rest += unit;
        }
        (digits, places)
    }
}

/// The digits of a finite double that is not zero, and the power of ten of the last digit.
fn digits(value: f64) -> (u64, i64) {
    let interval = Interval::around(value);
    let (digits, places) = interval.shortest();
    (digits, -places - interval.power)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The method of the paper.
    fn digit_by_digit(Interval { upper, width, distance, bits, .. }: Interval) -> (u64, i64) {
        let [mut rest, mut width, mut distance] = [upper, width, distance].map(u128::from);
        let mut digits = 0;
        let mut power = i64::from((upper >> bits).checked_ilog10().unwrap_or(0));
        let unit = loop {
            let unit = 10_u128.pow(power.max(0) as u32) << bits;
            digits = digits * 10 + (rest / unit) as u64;
            rest %= unit;
            if rest < width || rest == width && power >= 0 {
                break unit;
            }
            if power <= 0 {
                rest *= 10;
                width *= 10;
                distance *= 10;
            }
            power -= 1;
        };
        while rest < distance && width - rest >= unit && 2 * rest + unit < 2 * distance {
            digits -= 1;
            rest += unit;
        }
        (digits, -power)
    }

    proptest! {
        #[test]
        fn digits_are_those_of_the_paper(bits in 1..f64::MAX.to_bits(), short in 1..99_999_u32, power in -30..30) {
            let short = format!("{short}e{power}").parse().unwrap();
            for value in [f64::from_bits(bits), f64::from_bits(1 + bits % 9999), short] {
                let interval = Interval::around(value);
                prop_assert_eq!(interval.shortest(), digit_by_digit(interval));
            }
        }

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
