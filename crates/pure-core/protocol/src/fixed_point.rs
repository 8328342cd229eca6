//! Numbers with a fixed count of digits after the point, as `printf` prints them.
//! The formatting of the standard library takes several times as long.

use std::fmt::Write as _;

/// The most digits after the point. A mantissa of 64 bits times this power of ten fits into 128 bits.
pub const DIGITS_MAX: u32 = 17;

/// Appends a number with this many digits after the point, from 1 to [`DIGITS_MAX`].
pub fn push_f64(text: &mut String, value: f64, digits: u32) {
    const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;
    /// The biased exponent of numbers whose last bit means 1.
    const WHOLE: u64 = 1023 + FRACTION_BITS as u64;
    let bits = value.abs().to_bits();
    let exponent = bits >> FRACTION_BITS;
    let fraction = bits & ((1 << FRACTION_BITS) - 1);
    let Some(shift) = WHOLE.checked_sub(exponent) else {
        let _ = write!(text, "{value:.*}", digits as usize);
        return;
    };
    if value.is_sign_negative() {
        text.push('-');
    }
    // Zero and the numbers without a leading bit are far below the last digit, with or without this bit.
    push_fraction(text, fraction | 1 << FRACTION_BITS, shift, digits);
}

/// Appends `mantissa / 2^shift`, rounded to this many digits after the point, ties to even.
pub fn push_fraction(text: &mut String, mantissa: u64, shift: u64, digits: u32) {
    debug_assert!((1..=DIGITS_MAX).contains(&digits));
    let unit = 10_u64.pow(digits);
    let shift = shift.min(127) as u32;
    let mut whole = mantissa.unbounded_shr(shift);
    let scaled = u128::from(mantissa - whole.unbounded_shl(shift)) * u128::from(unit);
    let mut fraction = (scaled >> shift) as u64;
    let twice_rest = (scaled & ((1 << shift) - 1)) << 1;
    fraction += u64::from(twice_rest + u128::from(fraction & 1) > 1 << shift);
    if fraction == unit {
        whole += 1;
        fraction = 0;
    }
    push_parts(text, whole, fraction, digits);
}

/// Appends `scaled / 10^digits` with this many digits after the point.
#[inline]
pub fn push_scaled(text: &mut String, scaled: u64, digits: u32) {
    let unit = 10_u64.pow(digits);
    push_parts(text, scaled / unit, scaled % unit, digits);
}

#[inline]
fn push_parts(text: &mut String, whole: u64, fraction: u64, digits: u32) {
    text.push_str(itoa::Buffer::new().format(whole));
    text.push('.');
    // The leading one keeps the zeros after the point.
    text.push_str(&itoa::Buffer::new().format(10_u64.pow(digits) + fraction)[1..]);
}

/// Removes the zeros at the end of a number with a point, then a final point, and the sign of a zero.
pub fn trim(text: &str) -> &str {
    match text.trim_end_matches('0').trim_end_matches('.') {
        "-0" => "0",
        trimmed => trimmed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn texts_are_those_of_the_standard_library(
            value in prop_oneof![any::<f64>(), -200.0..200.0, (-9999..9999).prop_map(|count| f64::from(count) / 64.0)],
            digits in 1..=DIGITS_MAX,
        ) {
            let mut text = String::new();
            push_f64(&mut text, value, digits);
            prop_assert_eq!(text, format!("{value:.*}", digits as usize));
        }
    }
}
