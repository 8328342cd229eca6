//! The pages of a value, as the browser gets them.

use crate::text::{SHOWN_BYTES_MAX, bytes_of, count, escape, shown_start};
use serde::Serialize;
use shoal_protocol::value::Value;

/// The number of fields of a stream's entry that are shown.
const FIELDS_MAX: usize = 32;

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Page {
    Text {
        text: String,
        /// The offset of the first byte, and of the byte after the last one.
        range: (u64, u64),
        total_bytes: u64,
        next: Option<String>,
    },
    Rows {
        columns: &'static [&'static str],
        rows: Vec<Vec<String>>,
        /// The row and the column of each cell that shows only the start of its element.
        cut: Vec<(usize, usize)>,
        next: Option<String>,
        /// `None` without a filter.
        searched: Option<Searched>,
        /// For each row of a hash, the milliseconds until its field expires. A negative number means that the
        /// field has no expiry, and `None` that it is unknown. Empty for other types.
        ttls_ms: Vec<Option<i64>>,
    },
}

/// The part of a value that a filter has seen.
#[derive(Clone, Copy, Serialize)]
pub(super) struct Searched {
    /// The number of elements, with those of earlier pages.
    pub elements: u64,
    /// HSCAN and SSCAN do not say how many elements they have passed.
    pub is_exact: bool,
    /// The number of long elements of this page whose start does not match. Their rest is unknown.
    pub partly: u64,
}

pub(super) struct Cell {
    pub text: String,
    is_cut: bool,
}

impl Page {
    /// Shows the bytes that begin at the offset `first` of a longer text.
    pub fn text(mut bytes: &[u8], first: u64, total_bytes: u64) -> Self {
        let has_more = !bytes.is_empty() && first + (bytes.len() as u64) < total_bytes;
        // A character that the end of the page cuts belongs to the next page.
        if let Some(error) =
            str::from_utf8(bytes).err().filter(|error| has_more && error.error_len().is_none())
        {
            bytes = &bytes[..error.valid_up_to()];
        }
        let end = first + bytes.len() as u64;
        let next = has_more.then(|| end.to_string());
        Self::Text { text: escape(bytes, true), range: (first, end), total_bytes, next }
    }

    pub fn rows(columns: &'static [&'static str], cells: Vec<Vec<Cell>>, next: Option<String>) -> Self {
        let mut cut = Vec::new();
        for (row, cells) in cells.iter().enumerate() {
            cut.extend(
                cells.iter().enumerate().filter(|(_, cell)| cell.is_cut).map(|(column, _)| (row, column)),
            );
        }
        let rows = cells.into_iter().map(|row| row.into_iter().map(|cell| cell.text).collect()).collect();
        Self::Rows { columns, rows, cut, next, searched: None, ttls_ms: Vec::new() }
    }

    pub fn after_search(mut self, progress: Option<Searched>) -> Self {
        if let Self::Rows { searched, .. } = &mut self {
            *searched = progress;
        }
        self
    }

    pub fn with_ttls(mut self, found_ms: Vec<Option<i64>>) -> Self {
        if let Self::Rows { ttls_ms, .. } = &mut self {
            *ttls_ms = found_ms;
        }
        self
    }
}

impl Cell {
    /// Shows a number, a string, or the length and the start of a string from `cut.lua`.
    pub fn new(value: &Value) -> Self {
        let (start, length) = match (value, value.as_elements()) {
            (Value::Integer(number), _) => return Self { text: number.to_string(), is_cut: false },
            (_, Some([length, start])) => (bytes_of(start), count(Some(length))),
            _ => (bytes_of(value), bytes_of(value).len() as u64),
        };
        Self { text: shown_start(start, length), is_cut: length > SHOWN_BYTES_MAX as u64 }
    }

    pub fn of_position(position: u64) -> Self {
        Self { text: position.to_string(), is_cut: false }
    }

    /// Shows the fields and values of a stream's entry, one pair in each line.
    pub fn of_fields(fields: &[Value]) -> Self {
        let cells: Vec<Self> = fields.iter().take(2 * FIELDS_MAX).map(Self::new).collect();
        let mut lines: Vec<String> = cells
            .as_chunks()
            .0
            .iter()
            .map(|[name, value]| format!("{}: {}", name.text, value.text))
            .collect();
        let hidden = (fields.len() - cells.len()) / 2;
        lines.extend((hidden > 0).then(|| format!("… ({hidden} more fields)")));
        Self { text: lines.join("\n"), is_cut: hidden > 0 || cells.iter().any(|cell| cell.is_cut) }
    }
}
