//! Replaces the characters of a text that would break the format of INFO.

use std::borrow::Cow;

/// Replaces each control character and line end with `_`, as the cluster bus does in the name of a zone.
/// A text of a user could otherwise add fields to INFO.
pub fn one_line(text: &str) -> Cow<'_, str> {
    replacing(text, breaks_line)
}

/// Like [`one_line`], for a value in a list such as `name=…,status=ok`. A comma would add an item.
pub fn list_value(text: &str) -> Cow<'_, str> {
    replacing(text, |letter| breaks_line(letter) || letter == ',')
}

/// Like [`one_line`], for the name of a field. A colon would end the name.
pub(crate) fn field_name(text: &str) -> Cow<'_, str> {
    replacing(text, |letter| breaks_line(letter) || letter == ':')
}

fn breaks_line(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}')
}

fn replacing(text: &str, is_unfit: fn(char) -> bool) -> Cow<'_, str> {
    if text.contains(is_unfit) { text.replace(is_unfit, "_").into() } else { text.into() }
}
