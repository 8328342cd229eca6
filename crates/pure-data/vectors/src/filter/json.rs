//! Reads the top-level fields of attributes. Any text is allowed as attributes, and the fields before its
//! first error count.

use super::{DEPTH_MAX, Value};
use std::borrow::Cow;

/// The names of the fields, each with the text of its value.
pub(super) fn fields(mut text: &[u8]) -> impl Iterator<Item = (Cow<'_, [u8]>, &[u8])> {
    let mut separator = b'{';
    std::iter::from_fn(move || {
        take_sign(&mut text, std::mem::replace(&mut separator, b','))?;
        let name = take_raw(&mut text).filter(|name| name[0] == b'"')?;
        take_sign(&mut text, b':')?;
        Some((unquote(name), take_raw(&mut text)?))
    })
}

/// Reads a value that [`fields`] has returned. Filters cannot use objects, or lists that contain one.
pub(super) fn value(raw: &[u8]) -> Option<Value<'_>> {
    nested_value(raw, 0)
}

/// Skips a sign, and the spaces around it.
pub(super) fn take_sign(text: &mut &[u8], sign: u8) -> Option<()> {
    *text = text.trim_ascii_start().strip_prefix(&[sign])?.trim_ascii_start();
    Some(())
}

/// The length of the string at the start, with its quotes. The first byte decides the kind of quote.
pub(super) fn quoted_length(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    while *text.get(at)? != text[0] {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    Some(at + 1)
}

/// Removes the quotes of a string, and decodes its escapes.
pub(super) fn unquote(quoted: &[u8]) -> Cow<'_, [u8]> {
    let mut rest = &quoted[1..quoted.len() - 1];
    if !rest.contains(&b'\\') {
        return Cow::Borrowed(rest);
    }
    let mut text = Vec::with_capacity(rest.len());
    loop {
        for letter in char::decode_utf16(std::iter::from_fn(|| take_code_unit(&mut rest))) {
            text.extend(letter.unwrap_or(char::REPLACEMENT_CHARACTER).encode_utf8(&mut [0; 4]).bytes());
        }
        let (byte, length) = match rest {
            [] => return Cow::Owned(text),
            [b'\\', b'b', ..] => (8, 2),
            [b'\\', b'f', ..] => (12, 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', byte, ..] => (*byte, 2),
            [byte, ..] => (*byte, 1),
        };
        text.push(byte);
        rest = &rest[length..];
    }
}

pub(super) fn number(text: &[u8]) -> Option<Value<'static>> {
    std::str::from_utf8(text).ok()?.parse().ok().map(Value::Number)
}

pub(super) fn keyword(word: &[u8]) -> Option<Value<'static>> {
    match word {
        b"null" => Some(Value::Null),
        b"true" => Some(Value::Number(1.0)),
        b"false" => Some(Value::Number(0.0)),
        _ => None,
    }
}

/// The longest start of a text whose bytes all fit.
pub(super) fn run(text: &[u8], fits: impl Fn(&u8) -> bool) -> &[u8] {
    &text[..text.iter().take_while(|byte| fits(byte)).count()]
}

fn take_code_unit(text: &mut &[u8]) -> Option<u16> {
    let (digits, rest) = text.strip_prefix(b"\\u")?.split_at_checked(4)?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok().inspect(|_| *text = rest)
}

fn nested_value(mut raw: &[u8], depth: usize) -> Option<Value<'_>> {
    match raw.first()? {
        b'"' => Some(Value::Text(unquote(raw))),
        b'[' if depth < DEPTH_MAX => {
            let mut items = Vec::new();
            take_sign(&mut raw, b'[')?;
            while take_sign(&mut raw, b']').is_none() {
                if !items.is_empty() {
                    take_sign(&mut raw, b',')?;
                }
                items.push(nested_value(take_raw(&mut raw)?, depth + 1)?);
            }
            Some(Value::List(items))
        }
        _ => keyword(raw).or_else(|| number(raw)),
    }
}

/// Takes the text of one value. It is never empty.
fn take_raw<'a>(text: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = match text.first()? {
        b'"' => quoted_length(text)?,
        b'[' => bracketed_length(text, b']')?,
        b'{' => bracketed_length(text, b'}')?,
        b'0'..=b'9' | b'-' | b'+' => {
            run(text, |byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')).len()
        }
        _ => Some(run(text, u8::is_ascii_alphanumeric)).filter(|word| keyword(word).is_some())?.len(),
    };
    text.split_off(..length)
}

fn bracketed_length(text: &[u8], closing: u8) -> Option<usize> {
    let mut at = 1;
    let mut depth = 1_usize;
    while depth > 0 {
        let byte = *text.get(at)?;
        depth = depth + usize::from(byte == text[0]) - usize::from(byte == closing);
        at += if byte == b'"' { quoted_length(&text[at..])? } else { 1 };
    }
    Some(at)
}
