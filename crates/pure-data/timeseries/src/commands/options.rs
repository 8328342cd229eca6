//! The options of the commands that create or alter a series.
//!
//! As in Redis, each option is searched among all words, and its first place counts. Some libraries rely on
//! that, because they send further options after LABELS. There, a client's option must be in upper case, so
//! that a label such as `retention` deletes no samples. Unknown words are ignored.
//!
//! Redis takes options in any case, and passes its commands on unchanged. So the commands of a primary or a
//! file follow that rule, and Shoal passes on only commands that both rules read in the same way.

use crate::errors;
use crate::labels::Labels;
use crate::settings::{CHUNK_MAX_BYTES, CHUNK_MIN_BYTES, Policy, Settings};
use shoal_protocol::number::DoubleText;
use shoal_protocol::{Arguments, ErrorReply};
use shoal_store::KeyContext;

/// The options of [`settings`].
const SETTINGS: [&str; 6] =
    ["RETENTION", "ENCODING", "UNCOMPRESSED", "CHUNK_SIZE", "DUPLICATE_POLICY", "IGNORE"];

/// The spelling of an option after LABELS.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spelling {
    UpperCase,
    AnyCase,
}

impl Spelling {
    /// Reads options by the rule for the sender of a command.
    #[inline]
    pub fn read<T>(
        context: &KeyContext<'_, '_>,
        read: impl Fn(Self) -> Result<T, ErrorReply>,
    ) -> Result<T, ErrorReply> {
        // Redis would have refused a label such as `encoding utf8`. So an earlier Shoal has sent it.
        if context.access.from_primary
            && let Ok(options) = read(Self::AnyCase)
        {
            return Ok(options);
        }
        read(Self::UpperCase)
    }
}

/// The words after a keyword.
#[inline]
pub(super) fn after<'a>(
    mut arguments: Arguments<'a>,
    keyword: &str,
    spelling: Spelling,
) -> Option<Arguments<'a>> {
    let mut needs_upper_case = false;
    loop {
        let word = arguments.take_optional()?;
        if word == keyword.as_bytes() || !needs_upper_case && word.eq_ignore_ascii_case(keyword.as_bytes()) {
            return Some(arguments);
        }
        needs_upper_case |= spelling == Spelling::UpperCase && word.eq_ignore_ascii_case(b"LABELS");
    }
}

/// Whether Redis would take a label for a setting.
pub(super) fn has_ambiguous_label(arguments: Arguments<'_>) -> bool {
    let has = |keyword, spelling| after(arguments, keyword, spelling).is_some();
    SETTINGS.into_iter().any(|keyword| has(keyword, Spelling::AnyCase) && !has(keyword, Spelling::UpperCase))
}

/// The words for all settings. They must precede LABELS, so that no label takes their place.
pub(super) fn text_of(settings: &Settings) -> String {
    format!(
        "RETENTION {} ENCODING {} CHUNK_SIZE {} DUPLICATE_POLICY {} IGNORE {} {}",
        settings.retention_ms,
        settings.encoding_name(),
        settings.chunk_bytes,
        settings.policy.map_or("block", Policy::name),
        settings.ignored_time_ms,
        DoubleText::shortest(settings.ignored_difference).as_bytes().escape_ascii(),
    )
}

/// Applies the options to some settings.
pub(super) fn settings(
    arguments: Arguments<'_>,
    mut settings: Settings,
    spelling: Spelling,
) -> Result<Settings, ErrorReply> {
    if let Some(mut rest) = after(arguments, "RETENTION", spelling) {
        settings.retention_ms = rest.take_i64().map_err(|_| errors::BAD_RETENTION)?;
        if settings.retention_ms < 0 {
            return Err(errors::NEGATIVE_RETENTION);
        }
    }
    if let Some(mut rest) = after(arguments, "ENCODING", spelling) {
        let choice = rest.take_choice([("COMPRESSED", true), ("UNCOMPRESSED", false)]);
        settings.is_compressed = choice.ok_or(errors::BAD_ENCODING)?;
    } else if after(arguments, "UNCOMPRESSED", spelling).is_some() {
        settings.is_compressed = false;
    }
    if let Some(mut rest) = after(arguments, "CHUNK_SIZE", spelling) {
        let bytes = u32::try_from(rest.take_i64().map_err(|_| errors::BAD_CHUNK_SIZE)?).ok();
        let is_valid =
            |bytes: &u32| (CHUNK_MIN_BYTES..=CHUNK_MAX_BYTES).contains(bytes) && bytes.is_multiple_of(8);
        settings.chunk_bytes = bytes.filter(is_valid).ok_or(errors::WRONG_CHUNK_SIZE)?;
    }
    settings.policy = policy(arguments, "DUPLICATE_POLICY", spelling)?.or(settings.policy);
    if let Some(mut rest) = after(arguments, "IGNORE", spelling) {
        settings.ignored_time_ms = rest.take_i64().map_err(|_| errors::BAD_IGNORE)?;
        settings.ignored_difference = rest.take_f64().map_err(|_| errors::BAD_IGNORE)?;
        if settings.ignored_time_ms < 0 || settings.ignored_difference < 0.0 {
            return Err(errors::NEGATIVE_IGNORE);
        }
    }
    Ok(settings)
}

#[inline]
pub(super) fn policy(
    arguments: Arguments<'_>,
    keyword: &str,
    spelling: Spelling,
) -> Result<Option<Policy>, ErrorReply> {
    let Some(mut rest) = after(arguments, keyword, spelling) else { return Ok(None) };
    Policy::named(rest.take_optional().ok_or(errors::NO_POLICY)?).map(Some).ok_or(errors::UNKNOWN_POLICY)
}

/// The pairs after LABELS. A value must not have the signs of a list in a filter.
pub(super) fn labels(arguments: Arguments<'_>) -> Result<Option<Labels>, ErrorReply> {
    let Some(rest) = after(arguments, "LABELS", Spelling::AnyCase) else { return Ok(None) };
    let mut pairs = rest.rest().step_by(2).zip(rest.rest().skip(1).step_by(2));
    let labels = Labels::new(pairs.clone());
    let is_valid = |(name, value): (&[u8], &[u8])| {
        !name.is_empty() && !value.is_empty() && !value.iter().any(|byte| b"(),".contains(byte))
    };
    if labels.is_some() && pairs.all(is_valid) { Ok(labels) } else { Err(errors::BAD_LABELS) }
}
