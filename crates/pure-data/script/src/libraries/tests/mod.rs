//! Tables of scripts and their expected results. All results come from Redis 7.0.15, which has the same
//! libraries as 7.2.

mod bit;
mod cjson;
mod cmsgpack;
mod structs;

use crate::tests::Fixture;
use shoal_protocol::value::{Decoder, Value};

/// Runs scripts one after another in the same interpreter.
fn check(cases: &[(&str, &str)]) {
    let mut fixture = Fixture::new();
    for (source, expected) in cases {
        let reply = fixture.run_bytes(source.as_bytes(), &[], &[], false);
        let mut decoder = Decoder::new();
        decoder.feed(&reply);
        let Ok(Some(value)) = decoder.next_value() else { panic!("{source}: {}", reply.escape_ascii()) };
        assert_eq!(show(&value), *expected, "{source}");
    }
}

/// Returns a reply as short text, for example `[1, "text", nil]`. Errors lose the name of the script.
fn show(value: &Value) -> String {
    match value {
        Value::Integer(value) => value.to_string(),
        Value::Null(_) => "nil".to_owned(),
        Value::Array(values) => {
            let values: Vec<String> = values.iter().map(show).collect();
            format!("[{}]", values.join(", "))
        }
        Value::Error(text) => {
            let text = show_bytes(text);
            text.split(" script: ").next().unwrap_or_default().to_owned()
        }
        other => format!("\"{}\"", show_bytes(other.as_bytes().unwrap_or_default())),
    }
}

/// Returns bytes as text, with hexadecimal escapes for bytes that are not printable.
fn show_bytes(bytes: &[u8]) -> String {
    bytes
        .iter()
        .map(|byte| match byte {
            b' '..=b'~' => char::from(*byte).to_string(),
            byte => format!("\\x{byte:02x}"),
        })
        .collect()
}
