//! Numbers as text, in the forms that commands accept and print.

use std::fmt;
use std::num::IntErrorKind;

/// Reads a signed 64-bit integer in its canonical form.
/// Spaces, a plus sign, leading zeros and `-0` are not allowed.
pub fn parse_i64(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', rest @ ..] => (true, rest),
        _ => (false, text),
    };
    let value = parse_digits(digits)?;
    match (negative, value) {
        (false, value) => i64::try_from(value).ok(),
        (true, 0) => None,
        (true, value) if value <= i64::MIN.unsigned_abs() => Some(0i64.wrapping_sub_unsigned(value)),
        _ => None,
    }
}

/// Reads an unsigned 64-bit integer as `strtoull` does, but without leading spaces.
/// A negative number wraps around.
pub fn parse_wrapping_u64(text: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(text).ok()?;
    match text.strip_prefix('-') {
        Some(digits) if !digits.starts_with('+') => digits.parse().ok().map(u64::wrapping_neg),
        _ => text.parse().ok(),
    }
}

/// Reads a cursor as `strtoul` does. An empty cursor is zero. A sign and leading spaces are allowed.
pub fn parse_cursor(text: &[u8]) -> Option<u64> {
    if text.is_empty() { Some(0) } else { parse_wrapping_u64(text.trim_ascii_start()) }
}

/// The number at the beginning of `text`, as C's `atoi` and `strtoll` read it, saturating.
pub fn leading_integer(text: &[u8]) -> i64 {
    let text = text.trim_ascii_start();
    let (negative, digits) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    let mut number: i64 = 0;
    for digit in digits.iter().take_while(|byte| byte.is_ascii_digit()) {
        number = number.saturating_mul(10).saturating_add(i64::from(digit - b'0'));
    }
    if negative { -number } else { number }
}

/// The longest decimal form of an unsigned 64-bit integer.
const MAX_DIGITS: usize = 20;

fn parse_digits(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() || digits.len() > MAX_DIGITS || (digits[0] == b'0' && digits.len() > 1) {
        return None;
    }
    digits.iter().try_fold(0u64, |value, byte| {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value.checked_mul(10)?.checked_add(u64::from(digit))
    })
}

/// Reads a double as `strtod` does. The text must not contain anything else.
/// Decimal and hexadecimal numbers, `inf` and `infinity` are allowed, each with an optional sign.
///
/// `nan` and surrounding spaces are rejected. So are finite numbers that a double can only represent as
/// infinity or zero.
pub fn parse_f64(text: &[u8]) -> Option<f64> {
    if let Some(value) = parse_short_decimal(text) {
        return Some(value);
    }
    let text = std::str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let value = match unsigned.get(..2) {
        Some("0x" | "0X") => {
            parse_hexadecimal(&unsigned[2..])?.copysign(if text.starts_with('-') { -1.0 } else { 1.0 })
        }
        _ => text.parse().ok()?,
    };
    if value.is_normal() {
        return Some(value);
    }
    let is_named = !unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.');
    let mantissa = unsigned.split(['e', 'E']).next().unwrap_or(unsigned);
    let lost_all = value == 0.0 && mantissa.bytes().any(|byte| matches!(byte, b'1'..=b'9'));
    (!value.is_nan() && (is_named || (value.is_finite() && !lost_all))).then_some(value)
}

/// Reads a number of at most 15 characters that has only digits and perhaps a point. The digits and the power
/// of ten are then exact doubles, so their quotient is rounded correctly (Clinger, 1990).
#[inline]
fn parse_short_decimal(text: &[u8]) -> Option<f64> {
    const EXACT_DIGITS: usize = 15;
    if text.len() > EXACT_DIGITS || !text.first()?.is_ascii_digit() {
        return None;
    }
    let mut digits = 0_i64;
    let mut decimals = None;
    for (index, byte) in text.iter().enumerate() {
        match byte {
            b'0'..=b'9' => digits = digits * 10 + i64::from(byte - b'0'),
            b'.' if decimals.is_none() => decimals = Some(text.len() - 1 - index),
            _ => return None,
        }
    }
    Some(decimals.map_or(digits as f64, |decimals| digits as f64 / POWERS_OF_TEN[decimals] as i64 as f64))
}

/// The powers of ten whose product with the mantissa of a double has less than 128 bits.
const POWERS_OF_TEN: [u128; 22] = {
    let mut powers = [1; 22];
    let mut index = 1;
    while index < powers.len() {
        powers[index] = powers[index - 1] * 10;
        index += 1;
    }
    powers
};

/// Reads a bound of a score range as `strtod` does. Leading spaces are skipped, and an empty text is zero.
/// Numbers that are too large become infinite, and numbers that are too small become zero.
pub fn parse_f64_leniently(text: &[u8]) -> Option<f64> {
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    if text.is_empty() {
        return Some(0.0);
    }
    let start = text.iter().position(|byte| !is_space(byte))?;
    let text = &text[start..];
    parse_f64(text).or_else(|| {
        let value: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
        (!value.is_nan()).then_some(value)
    })
}

/// Reads the number at the start of a text, as `strtod` does, and returns it with the length of its text.
/// Leading spaces are not skipped. Large numbers are infinite, and small ones are zero.
pub fn parse_f64_prefix(text: &[u8]) -> Option<(f64, usize)> {
    let sign_length = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let unsigned = &text[sign_length..];
    let begins_with =
        |name: &[u8]| unsigned.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name));
    let (value, length) = if begins_with(b"infinity") {
        (f64::INFINITY, 8)
    } else if begins_with(b"inf") {
        (f64::INFINITY, 3)
    } else if begins_with(b"nan") {
        (f64::NAN, 3 + nan_detail_length(&unsigned[3..]))
    } else if begins_with(b"0x")
        && let Some(length) = number_length(&unsigned[2..], u8::is_ascii_hexdigit, b'p')
    {
        let digits = std::str::from_utf8(&unsigned[2..2 + length]).ok()?;
        (parse_hexadecimal(digits)?, 2 + length)
    } else {
        let length = number_length(unsigned, u8::is_ascii_digit, b'e')?;
        (std::str::from_utf8(&unsigned[..length]).ok()?.parse().ok()?, length)
    };
    let value = if text[0] == b'-' { -value } else { value };
    Some((value, sign_length + length))
}

/// The length of a number, with an optional point and an optional exponent.
/// `None` if the text does not begin with a number.
fn number_length(text: &[u8], is_digit: fn(&u8) -> bool, exponent_mark: u8) -> Option<usize> {
    let count = |from: usize, is_digit: fn(&u8) -> bool| {
        text.get(from..).unwrap_or_default().iter().take_while(|byte| is_digit(byte)).count()
    };
    let whole = count(0, is_digit);
    let mut length = whole;
    let mut digits = whole;
    if text.get(whole) == Some(&b'.') {
        let fraction = count(whole + 1, is_digit);
        digits += fraction;
        length += 1 + fraction;
    }
    if digits == 0 {
        return None;
    }
    if text.get(length).is_some_and(|byte| byte.eq_ignore_ascii_case(&exponent_mark)) {
        let sign_length = usize::from(matches!(text.get(length + 1), Some(b'+' | b'-')));
        let exponent = count(length + 1 + sign_length, u8::is_ascii_digit);
        if exponent > 0 {
            length += 1 + sign_length + exponent;
        }
    }
    Some(length)
}

/// The length of the part in parentheses that may follow `nan`.
fn nan_detail_length(text: &[u8]) -> usize {
    let is_detail = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    match text.split_first() {
        Some((b'(', rest)) => {
            let length = rest.iter().take_while(|byte| is_detail(byte)).count();
            if rest.get(length) == Some(&b')') { length + 2 } else { 0 }
        }
        _ => 0,
    }
}

/// Reads a hexadecimal number after `0x`. It has a mantissa with an optional point, and an optional binary
/// exponent after `p`.
fn parse_hexadecimal(text: &str) -> Option<f64> {
    /// With a larger exponent, every possible mantissa gives infinity or zero.
    const EXPONENT_MAX: i64 = 1 << 20;
    /// The number of bits that are kept exactly. Later bits only decide how a tie is rounded.
    const KEPT_BITS: u32 = 60;
    let (digits, exponent) = match text.split_once(['p', 'P']) {
        Some((digits, exponent)) => {
            let exponent = match exponent.parse::<i64>() {
                Ok(exponent) => exponent.clamp(-EXPONENT_MAX, EXPONENT_MAX),
                Err(error) if *error.kind() == IntErrorKind::PosOverflow => EXPONENT_MAX,
                Err(error) if *error.kind() == IntErrorKind::NegOverflow => -EXPONENT_MAX,
                Err(_) => return None,
            };
            (digits, exponent)
        }
        None => (text, 0),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.len() + fraction.len() == 0 {
        return None;
    }
    let mut mantissa = 0u64;
    let mut shift = exponent - 4 * fraction.len() as i64;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if mantissa >> KEPT_BITS == 0 {
            mantissa = mantissa << 4 | digit;
        } else {
            mantissa |= u64::from(digit != 0);
            shift += 4;
        }
    }
    Some(scale(mantissa, shift))
}

/// Returns `mantissa * 2^exponent`. It is rounded once, with ties to even.
fn scale(mantissa: u64, exponent: i64) -> f64 {
    /// The exponent of the last bit of the smallest numbers.
    const EXPONENT_MIN: i64 = -1074;
    const MANTISSA_BITS: i64 = 53;
    if mantissa == 0 {
        return 0.0;
    }
    let bits = 64 - i64::from(mantissa.leading_zeros());
    let dropped = (bits - MANTISSA_BITS).max(EXPONENT_MIN - exponent).max(0);
    let kept = if dropped > bits {
        0
    } else if dropped == 0 {
        mantissa
    } else {
        let floor = mantissa.checked_shr(dropped as u32).unwrap_or(0);
        let half = 1u64 << (dropped - 1);
        let rest = mantissa - floor.checked_shl(dropped as u32).unwrap_or(0);
        floor + u64::from(rest > half || (rest == half && floor & 1 == 1))
    };
    // The kept bits fit exactly into a double, and multiplying by powers of two is exact.
    // Several steps are needed, because each factor must be a finite double.
    let mut value = kept as f64;
    let mut left = (exponent + dropped).clamp(-4000, 4000);
    while left != 0 {
        let step = left.clamp(-1000, 1000);
        value *= 2f64.powi(step as i32);
        left -= step;
    }
    value
}

#[derive(Clone, Copy)]
pub struct DoubleText {
    bytes: [u8; DoubleText::MAX_BYTES],
    length: u8,
}

impl DoubleText {
    /// The maximum length. A text has a sign, 17 digits, and the zeros or the exponent.
    const MAX_BYTES: usize = 40;

    /// Formats a double as Redis 7.2 does in replies. Integers of up to 62 bits have all their digits.
    /// Other numbers are those of [`DoubleText::with_fewest_digits`].
    pub fn shortest(value: f64) -> Self {
        let Some(integer) = whole(value).filter(|integer| *integer != 0) else {
            return Self::with_fewest_digits(value);
        };
        let mut text = Self { bytes: [0; Self::MAX_BYTES], length: 0 };
        text.push(itoa::Buffer::new().format(integer).as_bytes());
        text
    }

    /// Formats a double with the fewest digits that give the same double again, and with an exponent if that
    /// is shorter. The other texts are `inf`, `-inf` and `nan`. Redis 7.2 uses this form in digests.
    pub fn with_fewest_digits(value: f64) -> Self {
        let mut text = Self { bytes: [0; Self::MAX_BYTES], length: 0 };
        if value == 0.0 {
            text.push(if value.is_sign_negative() { b"-0" } else { b"0" });
        } else if !value.is_finite() {
            text.push(not_finite(value));
        } else {
            text.push_shortest(value);
        }
        text
    }

    /// Like [`DoubleText::with_fewest_digits`], with at most 19 given digits.
    /// The last digit has the value `10^last_power`.
    pub fn of_digits(is_negative: bool, digits: u64, last_power: i32) -> Self {
        let mut text = Self { bytes: [0; Self::MAX_BYTES], length: 0 };
        text.push(if is_negative { b"-" } else { b"" });
        text.push_digits(itoa::Buffer::new().format(digits).as_bytes(), last_power);
        text
    }

    /// A double as `printf` prints it for `%.17g`.
    pub fn with_17_digits(value: f64) -> Self {
        Self::with_digits(value, SIGNIFICANT_MAX)
    }

    /// A double as `printf` prints it for `%.*g` with this number of digits, from 1 to 17.
    pub fn with_digits(value: f64, digits_max: usize) -> Self {
        let digits_max = digits_max.clamp(1, SIGNIFICANT_MAX);
        let mut text = Self { bytes: [0; Self::MAX_BYTES], length: 0 };
        if !value.is_finite() {
            text.push(not_finite(value));
            return text;
        }
        let (negative, digits, count, exponent) = decompose(format_args!("{value:.*e}", digits_max - 1));
        let significant = digits[..count].iter().rposition(|digit| *digit != b'0').map_or(1, |last| last + 1);
        let digits = &digits[..significant];
        if negative {
            text.push(b"-");
        }
        if !(-4..digits_max as i32).contains(&exponent) {
            text.push_scientific(digits, exponent, 2);
        } else {
            text.push_fixed(digits, exponent - (significant as i32 - 1));
        }
        text
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }

    fn push(&mut self, piece: &[u8]) {
        let room = Self::MAX_BYTES - usize::from(self.length);
        let piece = &piece[..piece.len().min(room)];
        self.bytes[usize::from(self.length)..][..piece.len()].copy_from_slice(piece);
        self.length += piece.len() as u8;
    }

    fn push_zeros(&mut self, count: i32) {
        (0..count).for_each(|_| self.push(b"0"));
    }

    fn push_shortest(&mut self, value: f64) {
        if value < 0.0 {
            self.push(b"-");
        }
        if let Some((digits, last_power)) = shortest_fraction(value) {
            return self.push_digits(itoa::Buffer::new().format(digits).as_bytes(), last_power);
        }
        let (_, digits, count, exponent) = decompose(format_args!("{value:e}"));
        self.push_digits(&digits[..count], exponent - (count as i32 - 1));
    }

    /// Appends digits by the rule of the conversion routine in Redis 7.2.
    /// The digits and the power of ten of the last digit decide which of three forms is used.
    fn push_digits(&mut self, digits: &[u8], last_power: i32) {
        let count = digits.len() as i32;
        let exponent = last_power + count - 1;
        let whole_is_short = last_power >= 0 && exponent.abs() < count + 7;
        let fraction_is_short = last_power < 0 && (last_power > -7 || exponent.abs() < 4);
        if whole_is_short || fraction_is_short {
            self.push_fixed(digits, last_power);
        } else {
            self.push_scientific(digits, exponent, 1);
        }
    }

    /// Appends digits without an exponent. The last digit has the value `10^last_power`.
    fn push_fixed(&mut self, digits: &[u8], last_power: i32) {
        let point = digits.len() as i32 + last_power;
        if last_power >= 0 {
            self.push(digits);
            self.push_zeros(last_power);
        } else if point <= 0 {
            self.push(b"0.");
            self.push_zeros(-point);
            self.push(digits);
        } else {
            let (whole, fraction) = digits.split_at(point as usize);
            self.push(whole);
            self.push(b".");
            self.push(fraction);
        }
    }

    fn push_scientific(&mut self, digits: &[u8], exponent: i32, exponent_digits: usize) {
        let (first, rest) = digits.split_at(1);
        self.push(first);
        if !rest.is_empty() {
            self.push(b".");
            self.push(rest);
        }
        self.push(if exponent < 0 { b"e-" } else { b"e+" });
        let mut buffer = itoa::Buffer::new();
        let exponent = buffer.format(exponent.unsigned_abs());
        self.push_zeros(exponent_digits as i32 - exponent.len() as i32);
        self.push(exponent.as_bytes());
    }
}

impl fmt::Debug for DoubleText {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&String::from_utf8_lossy(self.as_bytes()))
    }
}

/// The double as an integer, if it is a whole number of at most 62 bits.
#[inline]
pub fn whole(value: f64) -> Option<i64> {
    const BOUND: f64 = (i64::MAX / 2) as f64;
    let integer = value as i64;
    ((-BOUND..=BOUND).contains(&value) && integer as f64 == value).then_some(integer)
}

/// The fewest digits that give the magnitude of this double again, and the power of ten of the last digit.
/// `None` unless the magnitude is between about 2^-17 and 2^52. In this range, integers of 128 bits compute
/// the digits exactly.
///
/// The double is scaled so that its neighbours are 1 to 10 away. The numbers that round to it then include at
/// most one multiple of ten, which has the fewest digits. Otherwise the nearest integer has. Source:
/// Raffaello Giulietti, "The Schubfach way to render doubles" (2020). Ties round up, as in the standard
/// library.
fn shortest_fraction(value: f64) -> Option<(u64, i32)> {
    const FRACTION_BITS: u32 = 52;
    const EXPONENT_BIAS: u32 = 1023;
    /// The base 10 logarithm of 2, in units of 1/4096.
    const LOG10_OF_2: u32 = 1233;
    let bits = value.abs().to_bits();
    // The magnitude is `mantissa / 2^shift`.
    let mantissa = bits & ((1 << FRACTION_BITS) - 1) | 1 << FRACTION_BITS;
    let shift = (EXPONENT_BIAS + FRACTION_BITS)
        .checked_sub((bits >> FRACTION_BITS) as u32)
        .filter(|shift| *shift > 0)?;
    let decimals = shift * LOG10_OF_2 / 4096 + 1;
    let power = *POWERS_OF_TEN.get(decimals as usize)?;
    let scaled = u128::from(mantissa) * power;
    let lowest = ((scaled - power / 2) >> shift) as u64 + 1;
    let highest = ((scaled + power / 2) >> shift) as u64;
    let mut digits = highest / 10;
    let mut last_power = 1 - decimals as i32;
    if digits * 10 < lowest {
        return Some((((scaled >> (shift - 1)) as u64).div_ceil(2), last_power - 1));
    }
    for (zeros, factor) in [(8, 100_000_000), (4, 10_000), (2, 100), (1, 10)] {
        if digits.is_multiple_of(factor) {
            digits /= factor;
            last_power += zeros;
        }
    }
    Some((digits, last_power))
}

fn not_finite(value: f64) -> &'static [u8] {
    match value {
        f64::INFINITY => b"inf",
        f64::NEG_INFINITY => b"-inf",
        _ => b"nan",
    }
}

/// The most digits of a double in scientific form.
const SIGNIFICANT_MAX: usize = 17;

/// Sign, digits, number of digits and decimal exponent of a finite double in scientific form.
fn decompose(scientific: fmt::Arguments<'_>) -> (bool, [u8; SIGNIFICANT_MAX], usize, i32) {
    struct Parts {
        negative: bool,
        digits: [u8; SIGNIFICANT_MAX],
        count: usize,
        in_exponent: bool,
        exponent_negative: bool,
        exponent: i32,
    }
    impl fmt::Write for Parts {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for byte in text.bytes() {
                match byte {
                    b'-' if self.in_exponent => self.exponent_negative = true,
                    b'-' => self.negative = true,
                    b'e' => self.in_exponent = true,
                    b'0'..=b'9' if self.in_exponent => {
                        self.exponent = self.exponent * 10 + i32::from(byte - b'0');
                    }
                    b'0'..=b'9' if self.count < SIGNIFICANT_MAX => {
                        self.digits[self.count] = byte;
                        self.count += 1;
                    }
                    _ => {}
                }
            }
            Ok(())
        }
    }
    let mut parts = Parts {
        negative: false,
        digits: [0; SIGNIFICANT_MAX],
        count: 0,
        in_exponent: false,
        exponent_negative: false,
        exponent: 0,
    };
    let written = fmt::write(&mut parts, scientific);
    debug_assert!(written.is_ok(), "writing into an array does not fail");
    let exponent = if parts.exponent_negative { -parts.exponent } else { parts.exponent };
    (parts.negative, parts.digits, parts.count, exponent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn fractions_have_the_digits_of_the_standard_library(
            value in prop_oneof![
                // Mantissas that end with many zeros give ties and powers of two.
                (1006..1075_u64, 0..1_u64 << 52, 0..53).prop_map(|(exponent, mantissa, zeros)| {
                    f64::from_bits(exponent << 52 | mantissa >> zeros << zeros)
                }),
                (1..1_000_000, 0..6).prop_map(|(digits, decimals)| f64::from(digits) / 10_f64.powi(decimals)),
            ],
        ) {
            let (digits, last_power) = shortest_fraction(value).unwrap();
            let (_, expected, count, exponent) = decompose(format_args!("{value:e}"));
            prop_assert_eq!(digits.to_string().into_bytes(), &expected[..count]);
            prop_assert_eq!(last_power, exponent - (count as i32 - 1));
        }

        #[test]
        fn decimals_are_read_as_in_the_standard_library(text in "[0-9]{0,9}\\.{0,2}[0-9]{0,9}") {
            prop_assert_eq!(parse_f64(text.as_bytes()), text.parse().ok());
        }
    }

    #[test]
    fn integers_have_one_form() {
        for (text, value) in [
            ("0", Some(0)),
            ("7", Some(7)),
            ("-7", Some(-7)),
            ("9223372036854775807", Some(i64::MAX)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
            ("-9223372036854775809", None),
            ("18446744073709551616", None),
            ("-0", None),
            ("00", None),
            ("+1", None),
            (" 1", None),
            ("1 ", None),
            ("", None),
            ("-", None),
            ("1a", None),
        ] {
            assert_eq!(parse_i64(text.as_bytes()), value, "{text:?}");
        }
        assert_eq!(parse_digits(b"18446744073709551615"), Some(u64::MAX));
        assert_eq!(parse_digits(b"-1"), None);
    }

    #[test]
    fn doubles() {
        assert_eq!(parse_f64(b"3.5e2"), Some(350.0));
        assert_eq!(parse_f64(b"-inf"), Some(f64::NEG_INFINITY));
        assert_eq!(parse_f64(b"nan"), None);
        assert_eq!(parse_f64(b"1e400"), None);
        assert_eq!(parse_f64(b" 1"), None);
        assert_eq!(parse_f64(b""), None);
        for (text, value) in [
            ("+inf", Some(f64::INFINITY)),
            ("-Infinity", Some(f64::NEG_INFINITY)),
            ("0x1p4", Some(16.0)),
            ("-0X.8", Some(-0.5)),
            ("0x100000000000008000000000001", Some(2.0282409603651675e31)),
            ("0x1p-1074", Some(5e-324)),
            ("0x1p-1080", None),
            ("0x1p2000", None),
            ("0x", None),
            ("0xg", None),
            ("1e-400", None),
            ("0e-400", Some(0.0)),
            ("1e-310", Some(1e-310)),
            ("1.", Some(1.0)),
            ("000123", Some(123.0)),
            ("999999999999999", Some(999_999_999_999_999.0)),
            (".5", Some(0.5)),
            (".", None),
            ("1e", None),
            ("-nan", None),
        ] {
            assert_eq!(parse_f64(text.as_bytes()), value, "{text}");
        }
        for (text, value) in [
            ("", Some(0.0)),
            (" 5", Some(5.0)),
            ("5 ", None),
            ("1e400", Some(f64::INFINITY)),
            ("1e-400", Some(0.0)),
            ("nan", None),
            (" ", None),
        ] {
            assert_eq!(parse_f64_leniently(text.as_bytes()), value, "{text:?}");
        }
    }

    #[test]
    fn a_number_at_the_start_of_a_text() {
        for (text, value) in [
            ("12,", Some((12.0, 2))),
            ("-0.5e1x", Some((-5.0, 6))),
            ("1.e", Some((1.0, 2))),
            (".5e+", Some((0.5, 2))),
            ("+.", None),
            ("", None),
            ("-", None),
            ("x", None),
            ("1e999", Some((f64::INFINITY, 5))),
            ("-1e-999", Some((-0.0, 7))),
            ("0x", Some((0.0, 1))),
            ("0x.8p1p", Some((1.0, 6))),
            ("0xfp", Some((15.0, 3))),
            ("0x1p99999999999999999999", Some((f64::INFINITY, 24))),
            ("0x1p-99999999999999999999", Some((0.0, 25))),
            ("InfinitY", Some((f64::INFINITY, 8))),
            ("-infinite", Some((f64::NEG_INFINITY, 4))),
        ] {
            assert_eq!(parse_f64_prefix(text.as_bytes()), value, "{text}");
        }
        for (text, length) in [("nan", 3), ("-NaN(a_1)x", 9), ("nan(", 3), ("nan(-)", 3)] {
            let (value, found) = parse_f64_prefix(text.as_bytes()).unwrap();
            assert!(value.is_nan() && found == length, "{text}");
        }
    }

    #[test]
    fn doubles_print_with_fewer_digits() {
        for (value, digits, expected) in [
            (2.5, 1, "2"),
            (12_345_678_901_234.5, 14, "12345678901234"),
            (12_345_678_901_235.5, 14, "12345678901236"),
            (123_456.0, 3, "1.23e+05"),
            (0.000_099_996, 4, "0.0001"),
            (99.96, 3, "100"),
            (999.6, 3, "1e+03"),
            (-0.0, 14, "-0"),
        ] {
            assert_eq!(DoubleText::with_digits(value, digits).as_bytes(), expected.as_bytes(), "{value}");
        }
    }

    #[test]
    fn doubles_print_as_in_redis() {
        // The first form is that of Redis 7.2, the second that of `printf("%.17g")`.
        for (value, shortest, seventeen) in [
            (0.0, "0", "0"),
            (-0.0, "-0", "-0"),
            (3.0, "3", "3"),
            (-17.0, "-17", "-17"),
            (3.1, "3.1", "3.1000000000000001"),
            (-0.5, "-0.5", "-0.5"),
            (0.1, "0.1", "0.10000000000000001"),
            (1e17, "100000000000000000", "1e+17"),
            (1e19, "1e+19", "1e+19"),
            (1.5e300, "1.5e+300", "1.5000000000000001e+300"),
            (123456789012345678901234.0, "123456789012345690000000", "1.2345678901234569e+23"),
            (0.0001, "0.0001", "0.0001"),
            (0.00012345678, "1.2345678e-4", "0.00012345678000000001"),
            (0.0012345678, "0.0012345678", "0.0012345678000000001"),
            (1e-7, "1e-7", "9.9999999999999995e-08"),
            (5e-324, "5e-324", "4.9406564584124654e-324"),
            (1234567.891, "1234567.891", "1234567.8910000001"),
            (f64::MAX, "1.7976931348623157e+308", "1.7976931348623157e+308"),
            (f64::INFINITY, "inf", "inf"),
            (f64::NEG_INFINITY, "-inf", "-inf"),
        ] {
            let text = |text: DoubleText| String::from_utf8(text.as_bytes().to_vec()).unwrap();
            assert_eq!(text(DoubleText::shortest(value)), shortest);
            assert_eq!(text(DoubleText::with_17_digits(value)), seventeen);
        }
        for (value, expected) in [
            (100.0, "100"),
            (1e7, "10000000"),
            (1e8, "1e+8"),
            (1.23e9, "1230000000"),
            (1e17, "1e+17"),
            (-1234567890123456789.0, "-1234567890123456800"),
            (1.1, "1.1"),
            (0.0, "0"),
            (-0.0, "-0"),
        ] {
            assert_eq!(DoubleText::with_fewest_digits(value).as_bytes(), expected.as_bytes(), "{value}");
        }
    }
}
