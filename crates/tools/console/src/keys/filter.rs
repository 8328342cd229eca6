//! The search inside a value, and the limits of one request.

use super::page::Searched;
use crate::text::{SHOWN_BYTES_MAX, bytes_of, elements, pattern_bytes};
use serde::Deserialize;
use shoal_protocol::glob::{self, Case};
use shoal_protocol::value::Value;
use std::time::{Duration, Instant};

/// A request ends after this number of elements, or after this time. The page asks again if it wants more.
const ELEMENTS_MAX: u64 = 10_000;
const TIME_MAX: Duration = Duration::from_millis(300);
const FILTER_BYTES_MAX: usize = 256;

/// A pattern as for MATCH. A filter without `*` matches each element that contains it.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Filter(pub Vec<u8>);

/// The progress of a search in one request.
pub(super) struct Progress {
    /// The number of elements that earlier requests have passed.
    first: u64,
    pub searched: Searched,
    end: Instant,
}

impl TryFrom<String> for Filter {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut pattern = pattern_bytes(&text);
        if pattern.len() > FILTER_BYTES_MAX {
            return Err(format!("a filter can have at most {FILTER_BYTES_MAX} bytes"));
        }
        if !pattern.contains(&b'*') {
            pattern = containing(&pattern);
        }
        Ok(Self(pattern))
    }
}

/// The pattern for all texts that contain this one.
/// The page shows a backslash as two, so one and two mean the same.
fn containing(mut text: &[u8]) -> Vec<u8> {
    let mut pattern = vec![b'*'];
    while let Some(&byte) = text.first() {
        text = text.strip_prefix(br"\\").unwrap_or(&text[1..]);
        pattern.extend(br"\?[".contains(&byte).then_some(b'\\'));
        pattern.push(byte);
    }
    pattern.push(b'*');
    pattern
}

impl Progress {
    pub fn new(first: u64, is_exact: bool) -> Self {
        let searched = Searched { elements: first, is_exact, partly: 0 };
        Self { first, searched, end: Instant::now() + TIME_MAX }
    }

    pub fn may_continue(&self) -> bool {
        self.searched.elements - self.first < ELEMENTS_MAX && Instant::now() < self.end
    }

    /// Counts an element, and returns whether it matches. Of a long element, `cut.lua` gives only the start.
    pub fn examine(&mut self, filter: Option<&Filter>, element: &Value) -> bool {
        self.searched.elements += 1;
        let Some(Filter(pattern)) = filter else { return true };
        let (bytes, is_cut) = match elements(element) {
            [_, start] => (bytes_of(start), true),
            _ => (bytes_of(element), bytes_of(element).len() > SHOWN_BYTES_MAX),
        };
        // Only a pattern with an open end can match by the start of an element.
        let matches = (!is_cut || pattern.ends_with(b"*"))
            && glob::matches(pattern, &bytes[..bytes.len().min(SHOWN_BYTES_MAX)], Case::Sensitive);
        self.searched.partly += u64::from(is_cut && !matches);
        matches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_matches_anywhere_and_a_pattern_as_a_whole() {
        for (filter, element, expected) in [
            ("li", b"alice".as_slice(), true),
            ("li*", b"alice", false),
            ("a?i*", b"alice", true),
            ("t?id=", b"/cart?id=5", true),
            ("a?i", b"alice", false),
            (r#"["a"#, br#"{"tags":["a"]}"#, true),
            (r"C:\temp", br"C:\temp", true),
            (r"\xff", b"a\xffb", true),
            (r"C:\", br"C:\temp", true),
            (r"C:\\", br"C:\temp", true),
        ] {
            let filter = Filter::try_from(filter.to_owned()).unwrap();
            assert_eq!(Progress::new(0, true).examine(Some(&filter), &Value::Bulk(element.into())), expected);
        }
        assert!(Filter::try_from("a".repeat(FILTER_BYTES_MAX)).is_ok());
        assert!(Filter::try_from("a".repeat(FILTER_BYTES_MAX + 1)).is_err());
    }
}
