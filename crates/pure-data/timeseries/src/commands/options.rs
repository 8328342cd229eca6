//! The options of the commands that create or alter a series.
//!
//! As in Redis, each option is searched among all words, and its first place counts. Some libraries rely on
//! that, because they send further options after LABELS. There, an option must be in upper case, so that a
//! label such as `retention` deletes no samples. Unknown words are ignored.

use crate::errors;
use crate::labels::Labels;
use crate::settings::{CHUNK_MAX_BYTES, CHUNK_MIN_BYTES, Policy, Settings};
use shoal_protocol::{Arguments, ErrorReply};

/// The words after a keyword.
#[inline]
pub(super) fn after<'a>(mut arguments: Arguments<'a>, keyword: &str) -> Option<Arguments<'a>> {
    let mut is_in_labels = false;
    loop {
        let word = arguments.take_optional()?;
        if word == keyword.as_bytes() || !is_in_labels && word.eq_ignore_ascii_case(keyword.as_bytes()) {
            return Some(arguments);
        }
        is_in_labels |= word.eq_ignore_ascii_case(b"LABELS");
    }
}

/// Applies the options to some settings.
pub(super) fn settings(arguments: Arguments<'_>, mut settings: Settings) -> Result<Settings, ErrorReply> {
    if let Some(mut rest) = after(arguments, "RETENTION") {
        settings.retention_ms = rest.take_i64().ok().filter(|own| *own >= 0).ok_or(errors::BAD_RETENTION)?;
    }
    if let Some(mut rest) = after(arguments, "ENCODING") {
        let choice = rest.take_choice([("COMPRESSED", true), ("UNCOMPRESSED", false)]);
        settings.is_compressed = choice.ok_or(errors::BAD_ENCODING)?;
    } else if after(arguments, "UNCOMPRESSED").is_some() {
        settings.is_compressed = false;
    }
    if let Some(mut rest) = after(arguments, "CHUNK_SIZE") {
        let bytes = u32::try_from(rest.take_i64().map_err(|_| errors::BAD_CHUNK_SIZE)?).ok();
        let is_valid =
            |bytes: &u32| (CHUNK_MIN_BYTES..=CHUNK_MAX_BYTES).contains(bytes) && bytes.is_multiple_of(8);
        settings.chunk_bytes = bytes.filter(is_valid).ok_or(errors::WRONG_CHUNK_SIZE)?;
    }
    settings.policy = policy(arguments, "DUPLICATE_POLICY")?.or(settings.policy);
    if let Some(mut rest) = after(arguments, "IGNORE") {
        settings.ignored_time_ms = rest.take_i64().map_err(|_| errors::BAD_IGNORE)?;
        settings.ignored_difference = rest.take_f64().map_err(|_| errors::BAD_IGNORE)?;
        if settings.ignored_time_ms < 0 || settings.ignored_difference < 0.0 {
            return Err(errors::NEGATIVE_IGNORE);
        }
    }
    Ok(settings)
}

#[inline]
pub(super) fn policy(arguments: Arguments<'_>, keyword: &str) -> Result<Option<Policy>, ErrorReply> {
    let Some(mut rest) = after(arguments, keyword) else { return Ok(None) };
    Policy::named(rest.take_optional().ok_or(errors::NO_POLICY)?).map(Some).ok_or(errors::UNKNOWN_POLICY)
}

/// The pairs after LABELS. A value must not have the signs of a list in a filter.
pub(super) fn labels(arguments: Arguments<'_>) -> Result<Option<Labels>, ErrorReply> {
    let Some(rest) = after(arguments, "LABELS") else { return Ok(None) };
    let mut pairs = rest.rest().step_by(2).zip(rest.rest().skip(1).step_by(2));
    let labels = Labels::new(pairs.clone());
    let is_valid = |(name, value): (&[u8], &[u8])| {
        !name.is_empty() && !value.is_empty() && !value.iter().any(|byte| b"(),".contains(byte))
    };
    if labels.is_some() && pairs.all(is_valid) { Ok(labels) } else { Err(errors::BAD_LABELS) }
}
