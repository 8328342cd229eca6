//! The text form of entry ids.
//!
//! An id is `ms-sequence` or only `ms`. Numbers are read as by `strtoull`.
//! So leading zeros, spaces and signs are accepted in the same cases as in Redis.

use crate::types::stream::StreamId;
use shoal_protocol::{ErrorReply, number};

const INVALID_ID: ErrorReply = ErrorReply::new("ERR Invalid stream ID specified as stream command argument");
const INVALID_START: ErrorReply = ErrorReply::new("ERR invalid start ID for the interval");
const INVALID_END: ErrorReply = ErrorReply::new("ERR invalid end ID for the interval");
/// The maximum length of an id. Longer words are invalid.
const ID_MAX_BYTES: usize = 127;

/// The id argument of XADD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WantedId {
    /// `*`, an id from the clock.
    Any,
    /// `ms-*`, the next id in this millisecond.
    At(u64),
    Exactly(StreamId),
}

impl WantedId {
    /// Reads an id for XADD.
    pub(super) fn parse(word: &[u8]) -> Result<Self, ErrorReply> {
        match word {
            b"*" => Ok(Self::Any),
            _ => match word.strip_suffix(b"-*") {
                Some(ms) if word.len() <= ID_MAX_BYTES => unsigned(ms).map(Self::At).ok_or(INVALID_ID),
                _ => strict(word).map(Self::Exactly),
            },
        }
    }
}

/// Reads an id. A missing sequence number is 0.
pub(super) fn strict(word: &[u8]) -> Result<StreamId, ErrorReply> {
    parse(word, 0).ok_or(INVALID_ID)
}

/// Same as [`strict`], but `-` and `+` are the lowest and the highest id.
pub(super) fn with_extremes(word: &[u8], missing_sequence: u64) -> Result<StreamId, ErrorReply> {
    match word {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => parse(word, missing_sequence).ok_or(INVALID_ID),
    }
}

/// Reads the first id of an interval. A leading `(` excludes the id.
pub(super) fn interval_start(word: &[u8]) -> Result<StreamId, ErrorReply> {
    match word {
        [b'(', excluded @ ..] if !excluded.is_empty() => strict(excluded)?.next().ok_or(INVALID_START),
        _ => with_extremes(word, 0),
    }
}

/// Reads the last id of an interval. A leading `(` excludes the id.
pub(super) fn interval_end(word: &[u8]) -> Result<StreamId, ErrorReply> {
    match word {
        [b'(', excluded @ ..] if !excluded.is_empty() => {
            parse(excluded, u64::MAX).ok_or(INVALID_ID)?.previous().ok_or(INVALID_END)
        }
        _ => with_extremes(word, u64::MAX),
    }
}

fn parse(word: &[u8], missing_sequence: u64) -> Option<StreamId> {
    if word.len() > ID_MAX_BYTES {
        return None;
    }
    let Some(dash) = word.iter().position(|byte| *byte == b'-') else {
        return Some(StreamId::new(unsigned(word)?, missing_sequence));
    };
    Some(StreamId::new(unsigned(&word[..dash])?, unsigned(&word[dash + 1..])?))
}

fn unsigned(text: &[u8]) -> Option<u64> {
    if let Some(value) = number::parse_i64(text) {
        return u64::try_from(value).ok();
    }
    let start = text.iter().position(|byte| !matches!(byte, b' ' | b'\t'..=b'\r'))?;
    number::parse_wrapping_u64(&text[start..])
}
