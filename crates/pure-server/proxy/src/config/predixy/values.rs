//! Numbers, times and sizes. As in predixy, the text after a number counts only if it is a unit.

use super::lines::Entry;
use crate::config::ConfigError;
use std::ops::RangeInclusive;

/// The number at the beginning of a text, and the rest.
fn leading_number(text: &str) -> Option<(u64, &str)> {
    let end = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    Some((digits.parse().ok()?, rest.trim()))
}

pub fn number(entry: &Entry, allowed: RangeInclusive<u32>) -> Result<u32, ConfigError> {
    let text = entry.text()?;
    let number =
        leading_number(text).ok_or_else(|| entry.error(format!("is '{text}', which is not a number")))?;
    let number = u32::try_from(number.0).ok().filter(|number| allowed.contains(number));
    number.ok_or_else(|| entry.error(format!("must be from {} to {}", allowed.start(), allowed.end())))
}

pub fn boolean(entry: &Entry) -> Result<bool, ConfigError> {
    match entry.text()?.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        other => Err(entry.error(format!("is '{other}', which is not true or false"))),
    }
}

/// A time in milliseconds. Parts of a millisecond count as one.
pub fn duration_ms(entry: &Entry) -> Result<u64, ConfigError> {
    let text = entry.text()?;
    let ms = leading_number(text).and_then(|(number, unit)| match unit {
        "" | "s" => number.checked_mul(1000),
        "ms" | "m" => Some(number),
        "us" | "u" => Some(number.div_ceil(1000)),
        _ => None,
    });
    ms.ok_or_else(|| entry.error(format!("is '{text}', which is not a time like 1, 1s, 500ms or 500us")))
}

/// A number without anything behind it.
pub fn plain_number(text: &str) -> Option<u32> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// A size in bytes.
pub fn size(entry: &Entry) -> Result<u64, ConfigError> {
    let text = entry.text()?;
    bytes(text).ok_or_else(|| entry.error(format!("is '{text}', which is not a size like 100M or 2G")))
}

/// The number of bytes in a text like `100M`.
pub fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = leading_number(text)?;
    let shift = match unit.to_ascii_uppercase().as_str() {
        "" | "B" => 0,
        "K" | "KB" => 10,
        "M" | "MB" => 20,
        "G" | "GB" => 30,
        _ => return None,
    };
    number.checked_mul(1 << shift)
}
