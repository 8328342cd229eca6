//! The fuzz target for filters and attributes.

use crate::filter::{BLOCK_ROWS, Columns, Filter, Sieve};

/// Checks that the columns never contradict the text of attributes.
/// The first line is a filter, and each other line has the attributes of one element.
///
/// # Panics
/// The two results differ.
pub fn fuzz_vector_filter(data: &[u8]) {
    let mut lines = data.split(|byte| *byte == b'\n');
    let Some(Ok(filter)) = lines.next().map(Filter::parse) else { return };
    let texts: Vec<_> = lines.take(BLOCK_ROWS).collect();
    let mut columns = Columns::default();
    texts.iter().enumerate().for_each(|(row, text)| columns.set(row, texts.len(), text));
    let verdicts = Sieve::new(&filter).judge(&columns, 0..texts.len());
    for (row, text) in texts.iter().enumerate() {
        let opposite = if filter.accepts(text) { verdicts.failing } else { verdicts.passing };
        assert_eq!(opposite & (1 << row), 0, "row {row} of {}", data.escape_ascii());
    }
}
