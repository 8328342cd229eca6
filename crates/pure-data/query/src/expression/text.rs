//! The functions on texts. Offsets and lengths count bytes.

use super::functions::{Call, Computed};
use crate::value::{Value, with_exact_text, with_number_text};
use std::borrow::Cow;
use std::collections::BTreeSet;

const SPLIT_BYTE_NS: usize = 10;

pub fn upper(call: &mut Call<'_>) -> Computed {
    Ok(change_case(call.value(0), str::to_uppercase))
}

pub fn lower(call: &mut Call<'_>) -> Computed {
    Ok(change_case(call.value(0), str::to_lowercase))
}

pub fn count_occurrences(call: &mut Call<'_>) -> Computed {
    Ok(Value::Number(memchr::memmem::find_iter(call.text(0)?, call.text(1)?).count() as f64))
}

/// A negative offset counts from the end. A negative count leaves out bytes at the end.
pub fn substring(call: &mut Call<'_>) -> Computed {
    let position = |number: f64, length: usize| {
        let number = number.trunc();
        let position = if number < 0.0 { length as f64 + number } else { number };
        (position >= 0.0).then(|| (position as usize).min(length))
    };
    let text = call.text(0)?;
    let rest = &text[position(call.number(1)?, text.len()).unwrap_or(text.len())..];
    Ok(Value::text(&rest[..position(call.number(2)?, rest.len()).unwrap_or(0)]))
}

pub fn format(call: &mut Call<'_>) -> Computed {
    let mut pattern = call.text(0)?.iter();
    let mut arguments = call.arguments.iter().skip(1);
    let mut out = Vec::new();
    while let Some(&byte) = pattern.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        match pattern.next() {
            Some(b'%') => out.push(b'%'),
            Some(b's') => {
                let text =
                    print(arguments.next().ok_or("SEARCH_PARSE_ARGS Not enough arguments for format")?);
                call.meter.reserve(text.len())?;
                out.extend_from_slice(&text);
            }
            Some(_) => return Err("SEARCH_PARSE_ARGS Unknown format specifier passed".into()),
            None => return Err("SEARCH_PARSE_ARGS Bad format string!".into()),
        }
    }
    Ok(Value::Text(out))
}

pub fn split(call: &mut Call<'_>) -> Computed {
    let separators: BTreeSet<_> = characters(call.text_or(1, b",")?).collect();
    let padding: BTreeSet<_> = characters(call.text_or(2, b" ")?).collect();
    let mut rest = call.text(0)?;
    let mut parts = Vec::new();
    call.meter.work(rest.len() * SPLIT_BYTE_NS);
    while !rest.is_empty() {
        let skipped = characters(rest).take_while(|next| separators.contains(next) || padding.contains(next));
        rest = &rest[skipped.flatten().count()..];
        let length = characters(rest).take_while(|next| !separators.contains(next)).flatten().count();
        let trailing = characters(&rest[..length]).rev().take_while(|last| padding.contains(last));
        if length > 0 {
            let part = Value::text(&rest[..length - trailing.flatten().count()]);
            call.meter.reserve(part.size_bytes())?;
            parts.push(part);
        }
        rest = &rest[length..];
    }
    Ok(Value::List(parts))
}

pub fn print(value: &Value) -> Cow<'_, [u8]> {
    match value.plain() {
        Value::Text(text) => Cow::Borrowed(text),
        Value::Number(number) => Cow::Owned(with_number_text(*number, <[u8]>::to_vec)),
        Value::Exact(number, rest) => Cow::Owned(with_exact_text(*number, *rest, <[u8]>::to_vec)),
        Value::Null => Cow::Borrowed(b"(null)"),
        _ => Cow::Borrowed(b""),
    }
}

fn change_case(value: &Value, change: fn(&str) -> String) -> Value {
    let Some(text) = value.as_text() else { return Value::Null };
    let mut out = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        out.extend_from_slice(change(chunk.valid()).as_bytes());
        out.extend_from_slice(chunk.invalid());
    }
    Value::Text(out)
}

/// The bytes of each character of UTF-8. The text can be invalid.
fn characters(text: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    text.chunk_by(|last, next| !last.is_ascii() && matches!(next, 0x80..0xc0))
}
