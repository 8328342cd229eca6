//! JSON output. Each reply becomes valid JSON: an error is `{"error":"…"}`, and infinite numbers are strings.

use super::OutputFormat;
use super::write_separated;
use shoal_protocol::quoting::quote;
use shoal_protocol::value::Value;

/// How strings are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strings {
    /// Strings are escaped as JSON requires. A byte that is not part of UTF-8 becomes the character with its
    /// number.
    Plain,
    /// Quoted as for people, with the backslashes doubled, so that any bytes fit into ASCII.
    Quoted,
}

impl Strings {
    /// The kind that belongs to an output format.
    pub(crate) fn of(format: OutputFormat) -> Self {
        if format == OutputFormat::QuotedJson { Self::Quoted } else { Self::Plain }
    }
}

pub(crate) fn write(value: &Value, strings: Strings, out: &mut Vec<u8>) {
    match value {
        Value::Error(text) => {
            out.extend_from_slice(b"{\"error\":");
            write_string(text, strings, out);
            out.push(b'}');
        }
        Value::Simple(text) | Value::Bulk(text) | Value::Verbatim { text, .. } => {
            write_string(text, strings, out);
        }
        Value::Integer(number) => out.extend_from_slice(number.to_string().as_bytes()),
        Value::Double(text) if !text.parse().is_ok_and(f64::is_finite) => {
            write_string(text.as_bytes(), strings, out);
        }
        Value::Double(text) | Value::BigNumber(text) => out.extend_from_slice(text.as_bytes()),
        Value::Null(_) => out.extend_from_slice(b"null"),
        Value::Boolean(truth) => out.extend_from_slice(if *truth { b"true" } else { b"false" }),
        Value::Array(elements) | Value::Set(elements) | Value::Push(elements) => {
            out.push(b'[');
            write_separated(elements, b",", out, |element, out| write(element, strings, out));
            out.push(b']');
        }
        Value::Map(pairs) => {
            out.push(b'{');
            write_separated(pairs, b",", out, |(key, value), out| {
                write_key(key, strings, out);
                out.push(b':');
                write(value, strings, out);
            });
            out.push(b'}');
        }
    }
}

/// Writes the key of an object. A key must be a string, so other values are put in quotes.
fn write_key(key: &Value, strings: Strings, out: &mut Vec<u8>) {
    let start = out.len();
    write(key, strings, out);
    if out.get(start) != Some(&b'"') {
        let text = out.split_off(start);
        write_string(&text, Strings::Plain, out);
    }
}

fn write_string(text: &[u8], strings: Strings, out: &mut Vec<u8>) {
    out.push(b'"');
    if strings == Strings::Quoted {
        let quoted = quote(text);
        write_escaped(&quoted.as_bytes()[1..quoted.len() - 1], out);
    } else {
        for chunk in text.utf8_chunks() {
            write_escaped(chunk.valid().as_bytes(), out);
            for byte in chunk.invalid() {
                out.extend_from_slice(format!("\\u{byte:04x}").as_bytes());
            }
        }
    }
    out.push(b'"');
}

fn write_escaped(text: &[u8], out: &mut Vec<u8>) {
    for &byte in text {
        match byte {
            b'\\' | b'"' => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            0..=0x1f => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            _ => out.push(byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(value: &Value, strings: Strings) -> String {
        let mut out = Vec::new();
        write(value, strings, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn strings_are_escaped_in_two_ways() {
        let value = Value::Bulk("ü\"\\\n\u{1}".as_bytes().to_vec());
        assert_eq!(shown(&value, Strings::Plain), "\"ü\\\"\\\\\\n\\u0001\"");
        assert_eq!(shown(&value, Strings::Quoted), r#""\\xc3\\xbc\\\"\\\\\\n\\x01""#);
    }

    #[test]
    fn keys_are_strings() {
        let map = Value::Map(vec![
            (Value::Integer(1), Value::Array(vec![Value::Boolean(true), Value::Integer(2)])),
            (Value::Bulk(b"k".to_vec()), Value::Map(vec![])),
        ]);
        assert_eq!(shown(&map, Strings::Plain), r#"{"1":[true,2],"k":{}}"#);
    }

    #[test]
    fn every_reply_is_valid_json() {
        let bulk = |bytes: &[u8]| Value::Bulk(bytes.to_vec());
        for (value, expected) in [
            (Value::Array(vec![Value::Error(b"ERR".to_vec())]), r#"[{"error":"ERR"}]"#),
            (Value::Double("-inf".to_owned()), r#""-inf""#),
            (Value::Double("nan".to_owned()), r#""nan""#),
            (bulk(b"a\xf0\""), r#""a\u00f0\"""#),
            (Value::Map(vec![(Value::Array(vec![bulk(b"a")]), Value::Integer(1))]), r#"{"[\"a\"]":1}"#),
        ] {
            assert_eq!(shown(&value, Strings::Plain), expected);
            let quoted = shown(&value, Strings::Quoted);
            assert!(serde_json::from_str::<serde_json::Value>(&quoted).is_ok(), "{quoted}");
        }
    }
}
