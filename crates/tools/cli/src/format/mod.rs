//! Formats replies as text. Each output format has its own module.

pub(crate) mod csv;
pub(crate) mod json;
pub(crate) mod raw;

use shoal_protocol::value::Value;
use shoal_terminal::replies as tty;

/// The forms in which replies are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OutputFormat {
    /// For people, with numbers, quotes and types.
    Tty,
    /// The bytes as the server sent them.
    #[default]
    Raw,
    /// Comma-separated values.
    Csv,
    /// JSON in UTF-8.
    Json,
    /// JSON in ASCII. Other bytes are escaped as in [`OutputFormat::Tty`].
    QuotedJson,
}

impl OutputFormat {
    pub(crate) fn is_json(self) -> bool {
        matches!(self, Self::Json | Self::QuotedJson)
    }
}

/// The separators of raw output.
#[derive(Clone, Debug)]
pub(crate) struct Delimiters {
    /// Between the elements of one reply (`-d`).
    pub element: Vec<u8>,
    /// After each reply (`-D`).
    pub reply: Vec<u8>,
}

impl Default for Delimiters {
    fn default() -> Self {
        Self { element: b"\n".to_vec(), reply: b"\n".to_vec() }
    }
}

/// The messages of client-side caching, in one line.
pub(crate) fn write_invalidation(keys: &[Value], out: &mut Vec<u8>) {
    out.extend_from_slice(b"-> invalidate: ");
    write_separated(keys, b", ", out, |key, out| {
        out.extend([b"'", key.as_bytes().unwrap_or_default(), b"'"].concat());
    });
    out.push(b'\n');
}

/// Appends each item with `write`, and `separator` between two of them.
fn write_separated<T>(items: &[T], separator: &[u8], out: &mut Vec<u8>, write: impl Fn(&T, &mut Vec<u8>)) {
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.extend_from_slice(separator);
        }
        write(item, out);
    }
}

/// Formats a reply, including its line end or delimiter.
pub(crate) fn format_reply(value: &Value, format: OutputFormat, delimiters: &Delimiters) -> Vec<u8> {
    let mut out = Vec::new();
    match format {
        OutputFormat::Tty => tty::write(value, "", &mut out),
        OutputFormat::Raw => {
            raw::write(value, &delimiters.element, &mut out);
            out.extend_from_slice(&delimiters.reply);
        }
        OutputFormat::Csv => {
            csv::write(value, &mut out);
            out.push(b'\n');
        }
        OutputFormat::Json | OutputFormat::QuotedJson => {
            json::write(value, json::Strings::of(format), &mut out);
            out.push(b'\n');
        }
    }
    out
}
