//! Errors with the codes of Redis 8.8.

use shoal_protocol::ErrorReply;
use std::fmt::Display;

const SHOWN_MAX_BYTES: usize = 128;

pub type Parsed<T> = Result<T, ErrorReply>;

pub fn error(code: &str, text: impl Display) -> ErrorReply {
    format!("SEARCH_{code} {text}").replace(['\r', '\n'], " ").into()
}

pub fn bad_arguments(text: impl Display) -> ErrorReply {
    error("PARSE_ARGS", text)
}

pub fn over_limit(text: impl Display) -> ErrorReply {
    error("LIMIT_OVER", text)
}

/// The beginning of a client's word, for a message.
pub fn shown(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(SHOWN_MAX_BYTES)]).into_owned()
}

/// A word in upper case, for comparisons with keywords.
pub fn keyword(word: &[u8]) -> String {
    shown(word).to_ascii_uppercase()
}
