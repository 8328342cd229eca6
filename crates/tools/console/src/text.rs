//! Converts between the bytes of servers and the text of the page.

use serde::{Deserialize, Serialize};
use shoal_planner::text::is_hidden;
use shoal_protocol::quoting::quote;
use shoal_protocol::value::Value;
use std::fmt::Write;

/// The maximum number of bytes of a name or an element that the page gets.
pub(crate) const SHOWN_BYTES_MAX: usize = 1024;
/// The page can open keys whose names have at most this length.
pub(crate) const KEY_BYTES_MAX: usize = 8192;

/// The name of a key, a prefix or a group.
#[derive(Serialize)]
pub(crate) struct Name {
    /// The name for people.
    name: String,
    /// The name for requests. `None` if the name is very long.
    id: Option<String>,
}

/// Bytes that a request gives as the `id` of a [`Name`].
#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Id(pub Vec<u8>);

/// Bytes that a request gives in the form of [`escape`].
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Text(pub Vec<u8>);

impl Name {
    pub fn new(name: &[u8]) -> Self {
        Self { name: shown(name), id: (name.len() <= KEY_BYTES_MAX).then(|| hex(name)) }
    }
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl TryFrom<String> for Id {
    type Error = &'static str;

    fn try_from(digits: String) -> Result<Self, Self::Error> {
        from_hex(digits.as_bytes()).map(Self).ok_or("an id must consist of pairs of hexadecimal digits")
    }
}

impl TryFrom<String> for Text {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut bytes = Vec::new();
        let mut rest = text.as_bytes();
        loop {
            let (byte, length) = match rest {
                [] => return Ok(Self(bytes)),
                [b'\\', b'\\', ..] => (Some(b'\\'), 2),
                [b'\\', b'x', high, low, ..] => (from_hex(&[*high, *low]).and_then(|mut one| one.pop()), 4),
                [b'\\', ..] => (None, 1),
                [byte, ..] => (Some(*byte), 1),
            };
            bytes.push(byte.ok_or(r"write a backslash as \\, and a byte as \xff")?);
            rest = &rest[length..];
        }
    }
}

/// Writes bytes as text. Invalid UTF-8, invisible characters and those that reorder text become `\xNN`. A
/// backslash is doubled, so different bytes give different texts. Line ends and tabs stay if `keeps_lines` is
/// set.
pub(crate) fn escape(bytes: &[u8], keeps_lines: bool) -> String {
    let mut text = String::new();
    let add_bytes = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            let _ = write!(text, "\\x{byte:02x}");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                '\n' | '\t' if keeps_lines => text.push(character),
                _ if is_hidden(character) => {
                    add_bytes(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(character),
            }
        }
        add_bytes(&mut text, chunk.invalid());
    }
    text
}

/// Writes bytes in quotes as `shoal cli` does, but keeps the visible characters of UTF-8.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    let add_bytes = |text: &mut String, bytes: &[u8]| {
        let escaped = quote(bytes);
        text.push_str(&escaped[1..escaped.len() - 1]);
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match is_hidden(character) || matches!(character, '"' | '\\') {
                true => add_bytes(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes()),
                false => text.push(character),
            }
        }
        add_bytes(&mut text, chunk.invalid());
    }
    text + "\""
}

/// Writes a name or an element in one line of limited length.
pub(crate) fn shown(bytes: &[u8]) -> String {
    shown_start(bytes, bytes.len() as u64)
}

/// Like [`shown`], if `bytes` may be only the start of a text of this length.
pub(crate) fn shown_start(bytes: &[u8], length: u64) -> String {
    let text = escape(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)], false);
    if length > SHOWN_BYTES_MAX as u64 { format!("{text}… ({length} bytes)") } else { text }
}

/// Turns each `\xNN` of a pattern into its byte. Other backslashes stay, because they belong to the pattern.
pub(crate) fn pattern_bytes(pattern: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = pattern.as_bytes();
    while !rest.is_empty() {
        let escaped = rest.strip_prefix(b"\\x").and_then(|digits| from_hex(digits.get(..2)?));
        let length = if escaped.is_some() {
            4
        } else if rest.starts_with(b"\\\\") {
            2
        } else {
            1
        };
        bytes.extend(escaped.as_deref().unwrap_or(&rest[..length]));
        rest = &rest[length..];
    }
    bytes
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn from_hex(digits: &[u8]) -> Option<Vec<u8>> {
    let digit = |digit: Option<&u8>| char::from(*digit?).to_digit(16);
    digits.chunks(2).map(|pair| u8::try_from(digit(pair.first())? * 16 + digit(pair.get(1))?).ok()).collect()
}

/// The elements of an array. Other replies have none.
pub(crate) fn elements(reply: &Value) -> &[Value] {
    reply.as_elements().unwrap_or_default()
}

/// The bytes of a string. Other replies have none.
pub(crate) fn bytes_of(reply: &Value) -> &[u8] {
    reply.as_bytes().unwrap_or_default()
}

/// The text of a field of a map. Empty if the field is missing.
pub(crate) fn field_text(reply: &Value, name: &str) -> String {
    reply.field(name).map(|value| shown(bytes_of(value))).unwrap_or_default()
}

/// The value of a number that is not negative. Other replies give 0.
pub(crate) fn count(reply: Option<&Value>) -> u64 {
    reply.and_then(Value::as_integer).and_then(|number| number.try_into().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_become_visible_text() {
        assert_eq!(shown(b"<b>\xc3\xa4\xff\0\n\\xff"), r"<b>ä\xff\x00\x0a\\xff");
        assert_eq!(shown("a\u{202e}b".as_bytes()), r"a\xe2\x80\xaeb");
        assert_eq!(escape(b"a\n\tb\r", true), "a\n\tb\\x0d");
        assert_eq!(quoted(b"\xc3\xbc \"\\\n\xc3\xe2\x80\xae"), r#""ü \"\\\n\xc3\xe2\x80\xae""#);
        assert_eq!(shown(&[b'a'; SHOWN_BYTES_MAX]).len(), SHOWN_BYTES_MAX);
        assert!(shown(&[b'a'; SHOWN_BYTES_MAX + 1]).ends_with("a… (1025 bytes)"));
    }

    #[test]
    fn patterns_and_ids_give_the_bytes_back() {
        assert_eq!(pattern_bytes(r"a\xff\\xff\*\xz\x"), b"a\xff\\\\xff\\*\\xz\\x");
        assert_eq!(from_hex(hex(b"\0\xffa").as_bytes()).unwrap(), b"\0\xffa");
        assert_eq!((from_hex(b"f"), from_hex(b"+f"), from_hex("ä".as_bytes())), (None, None, None));
        assert!(
            Name::new(&[0; KEY_BYTES_MAX]).id.is_some() && Name::new(&[0; KEY_BYTES_MAX + 1]).id.is_none()
        );
    }

    #[test]
    fn escaped_text_gives_the_bytes_back() {
        let read = |text: &str| Text::try_from(text.to_owned()).map(|text| text.0);
        let bytes: Vec<u8> = (0..=u8::MAX).chain("\\x41\\\\ä\u{202e}\r\n".bytes()).collect();
        for keeps_lines in [false, true] {
            assert_eq!(read(&escape(&bytes, keeps_lines)).as_ref(), Ok(&bytes));
        }
        for text in ["\\", r"\n", r"\x4", r"\x4g", r"\xä", r"\\\a"] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
