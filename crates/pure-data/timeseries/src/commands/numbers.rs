//! Parses the times and values of new samples.

use crate::{Sample, errors};
use shoal_protocol::ErrorReply;
use shoal_protocol::number::{parse_f64, parse_i64};
use shoal_store::KeyContext;

/// The word for the time of the server.
pub(super) const NOW: &[u8] = b"*";

const NAN_WORDS: [&[u8]; 3] = [b"nan", b"-nan", b"+nan"];
/// A 1 in each byte of a word.
const EACH_BYTE: u64 = u64::MAX / 0xff;

#[inline(always)]
pub(super) fn parse_sample(
    context: &KeyContext<'_, '_>,
    time: &[u8],
    value: &[u8],
) -> Result<Sample, ErrorReply> {
    let value = match parse_f64(value) {
        Some(number) if number.is_finite() => number,
        _ if NAN_WORDS.iter().any(|nan| value.eq_ignore_ascii_case(nan)) => f64::NAN,
        _ => parse_tiny(value).ok_or(errors::BAD_VALUE)?,
    };
    Ok(Sample { time_ms: parse_time(context, time)?, value })
}

/// The text of a valid value for replicas, if one could refuse the client's text. Redis refuses `.5` and
/// `+1`, and Shoal 0.3.0 refuses `1e-999`.
#[inline]
pub(super) fn respelled(word: &[u8]) -> Option<String> {
    let unsigned = word.strip_prefix(b"-").unwrap_or(word);
    let has_odd_start = matches!(unsigned, [b'+' | b'.', ..] | [b'0', b'0'..=b'9' | b'x' | b'X', ..]);
    let has_bare_point = |at: usize| !unsigned.get(at + 1).is_some_and(u8::is_ascii_digit);
    let is_odd = has_odd_start
        || unsigned.iter().position(|byte| *byte == b'.').is_some_and(has_bare_point)
        || unsigned.contains(&b'-') && parse_f64(word).is_none();
    is_odd.then(|| parse_f64(word).or_else(|| parse_tiny(word)))?.map(|number| format!("{number:e}"))
}

/// As in Redis, a value that is too small for a double becomes 0.
#[cold]
fn parse_tiny(word: &[u8]) -> Option<f64> {
    str::from_utf8(word).ok()?.parse().ok().filter(|number| *number == 0.0)
}

/// Parses [`NOW`], or a time in the form in which a reply shows it.
#[inline(always)]
pub(super) fn parse_time(context: &KeyContext<'_, '_>, word: &[u8]) -> Result<i64, ErrorReply> {
    if word == NOW {
        return Ok(context.now.unix_ms() as i64);
    }
    match parse_long(word).or_else(|| parse_i64(word)) {
        Some(time_ms @ 0..) => Ok(time_ms),
        Some(_) => Err(errors::NEGATIVE_TIME),
        None => Err(errors::BAD_TIME),
    }
}

/// Parses 9 to 16 digits, eight at once. Usual times have 13, and a loop over them is a tenth of TS.ADD.
#[inline]
fn parse_long(word: &[u8]) -> Option<i64> {
    if !(9..=16).contains(&word.len()) || word[0] == b'0' {
        return None;
    }
    let digits = |bytes: &[u8; 8]| u64::from_le_bytes(*bytes) ^ (EACH_BYTE * u64::from(b'0'));
    let high = digits(word.first_chunk()?) << (8 * (16 - word.len()));
    let low = digits(word.last_chunk()?);
    let above_nine = |digits: u64| (digits | digits.wrapping_add(EACH_BYTE * 6)) & (EACH_BYTE * 0xf0);
    let number = |digits: u64| {
        let pairs = (digits * 10 + (digits >> 8)) & 0x00ff_00ff_00ff_00ff;
        let fours = (pairs.wrapping_mul(100) + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
        (fours.wrapping_mul(10_000) + (fours >> 32)) & 0xffff_ffff
    };
    (above_nine(high) | above_nine(low) == 0)
        .then(|| (number(high) * 100_000_000 + number(low)).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_times_are_parsed_as_other_integers() {
        for digits in [b"9999999999999999", b"1029384756120934"] {
            for length in 9..=16 {
                for (at, byte) in (0..length).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
                    let mut word = digits[..length].to_vec();
                    word[at] = byte;
                    assert_eq!(parse_long(&word), parse_i64(&word).filter(|time_ms| *time_ms > 0));
                }
            }
        }
    }
}
